//! Without the feature `std`, the crate only needs `core` and `alloc`. To check that, this compiles a library with its own panic
//! handler. If anything used the standard library, there would be two panic handlers, which is an error.

use std::path::Path;
use std::process::Command;

/// Compiles the library with these features of our crate. Returns the compiler's messages.
fn complaint(name: &str, features: &str) -> String {
    let ours = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::create_dir_all(&folder).unwrap();
    // Use the versions of the workspace.
    std::fs::copy(ours.join("../Cargo.lock"), folder.join("Cargo.lock")).unwrap();
    let (path, library) = (ours.display(), ours.join("tests/no_std/lib.rs"));
    let manifest = format!(
        "[package]\nname = '{name}'\nedition = '2024'\n[lib]\npath = '{}'\n[workspace]\n[dependencies.synod-idgen]\n\
         path = '{path}'\ndefault-features = false\nfeatures = [{features}]\n",
        library.display()
    );
    std::fs::write(folder.join("Cargo.toml"), manifest).unwrap();
    let check = ["check", "--quiet", "--offline", "--color=never", "--target-dir", "../no_std"];
    let mut command = Command::new(env!("CARGO"));
    command.args(check).current_dir(&folder).env_remove("RUSTFLAGS").env_remove("CARGO_TARGET_DIR");
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.success(), said.is_empty(), "{said}");
    said
}

#[test]
fn core_and_alloc_are_enough() {
    assert_eq!(complaint("bare", "'generators'"), "");
    assert_eq!(complaint("bare-serde", "'generators', 'serde'"), "");
}

#[synod_slow::slow]
#[test]
fn the_check_notices_the_standard_library() {
    let said = complaint("with-std", "'generators', 'std'");
    assert!(said.contains("found duplicate lang item `panic_impl`"), "{said}");
}
