// Adds to Wine 8 what Windows 10 has and our programs use, so that they run unchanged. .ci/cross installs this as bcryptprimitives.dll,
// which Wine lacks and every Rust program loads.

#define _WIN32_WINNT 0x0a00
#include <windows.h>

#include <ntsecapi.h>

// From the Windows SDK. Older headers of MinGW lack them.
enum { RENAME_INFO_EX = 22, REPLACE_IF_EXISTS = 1, POSIX_SEMANTICS = 2 };
typedef struct {
    DWORD flags;
    HANDLE root;
    DWORD name_bytes;
    WCHAR name[];
} RenameInfo;

enum { LONGEST_PATH = 4096, LINUX_RENAME = 82 };

__declspec(dllexport) BOOL WINAPI ProcessPrng(BYTE *bytes, SIZE_T len) {
    return len <= MAXDWORD && RtlGenRandom(bytes, (ULONG)len);
}

static BOOL fail(DWORD error) {
    SetLastError(error);
    return FALSE;
}

// An allocation below the length truncates the file. A larger one has no effect that a program can see, unless the disk is full.
static BOOL allocate(HANDLE file, const FILE_ALLOCATION_INFO *info) {
    LARGE_INTEGER len;
    if (!GetFileSizeEx(file, &len)) return FALSE;
    FILE_END_OF_FILE_INFO end = {info->AllocationSize};
    return end.EndOfFile.QuadPart >= len.QuadPart || SetFileInformationByHandle(file, FileEndOfFileInfo, &end, sizeof end);
}

// Replaces a file that may be open, as NTFS does. Wine refuses that, so this asks Linux.
static BOOL replace(HANDLE file, const RenameInfo *info) {
    WCHAR from[LONGEST_PATH], to[LONGEST_PATH] = {0};
    DWORD len = GetFinalPathNameByHandleW(file, from, LONGEST_PATH, 0);
    if (len == 0 || len >= LONGEST_PATH || info->name_bytes >= sizeof to) return fail(ERROR_BAD_PATHNAME);
    memcpy(to, info->name, info->name_bytes);

    // Windows replaces only a file that everybody has opened with FILE_SHARE_DELETE.
    DWORD share = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
    HANDLE target = CreateFileW(to, DELETE, share, NULL, OPEN_EXISTING, 0, NULL);
    if (target == INVALID_HANDLE_VALUE) return FALSE;
    CloseHandle(target);

    char *(*unix_name)(const WCHAR *) = (void *)GetProcAddress(GetModuleHandleA("kernel32"), "wine_get_unix_file_name");
    char *unix_from = unix_name(from), *unix_to = unix_name(to);
    long long result = LINUX_RENAME;
    __asm__ volatile("syscall" : "+a"(result) : "D"(unix_from), "S"(unix_to) : "rcx", "r11", "memory");
    HeapFree(GetProcessHeap(), 0, unix_from);
    HeapFree(GetProcessHeap(), 0, unix_to);
    return result == 0 || fail(ERROR_ACCESS_DENIED);
}

static BOOL WINAPI set_file_information(HANDLE file, FILE_INFO_BY_HANDLE_CLASS class, void *info, DWORD len) {
    if (SetFileInformationByHandle(file, class, info, len)) return TRUE;
    if (class == FileAllocationInfo && GetLastError() == ERROR_CALL_NOT_IMPLEMENTED) return allocate(file, info);
    if ((int)class == RENAME_INFO_EX && ((RenameInfo *)info)->flags == (REPLACE_IF_EXISTS | POSIX_SEMANTICS)) return replace(file, info);
    return FALSE;
}

// Redirects the program's calls of SetFileInformationByHandle, in its table of imports.
BOOL WINAPI DllMain(HINSTANCE library, DWORD reason, void *reserved) {
    (void)library, (void)reserved;
    if (reason != DLL_PROCESS_ATTACH) return TRUE;
    void *original = GetProcAddress(GetModuleHandleA("kernel32"), "SetFileInformationByHandle");
    BYTE *program = (BYTE *)GetModuleHandleA(NULL);
    IMAGE_NT_HEADERS *headers = (void *)(program + ((IMAGE_DOS_HEADER *)program)->e_lfanew);
    IMAGE_IMPORT_DESCRIPTOR *imports = (void *)(program + headers->OptionalHeader.DataDirectory[IMAGE_DIRECTORY_ENTRY_IMPORT].VirtualAddress);
    for (; imports->Name; imports++) {
        for (void **function = (void *)(program + imports->FirstThunk); *function; function++) {
            DWORD protection;
            if (*function != original) continue;
            if (!VirtualProtect(function, sizeof *function, PAGE_READWRITE, &protection)) return FALSE;
            *function = set_file_information;
            VirtualProtect(function, sizeof *function, protection, &protection);
        }
    }
    return TRUE;
}
