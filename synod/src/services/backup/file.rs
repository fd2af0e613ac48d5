//! The file of a backup. Integers are little-endian.
//!
//! ```text
//!   0  8  magic "synodbak"
//!   8  4  format version: 3 if the cluster's hosts are known, or else 2 if there are groups, or else 1
//!  12  4  CRC-32C of bytes 16..68
//!  16 16  the cluster, whose id also names its protocol. It has nothing else if no cluster has run with the state
//!  32 16  the leader's term, and the index of the last command
//!  48  8  the leader's wall clock, in microseconds since 1970
//!  56  8  length of the state
//!  64  4  CRC-32C of the state
//!  68     the state, as in a snapshot: sessions, locks, registers and the application
//! ```
//!
//! From version 2, the state is followed by the number of groups in 8 bytes, and by each of them in any order:
//!
//! ```text
//!   0  4  CRC-32C of bytes 4..40
//!   4  8  the group's id in the catalog, which is part of the state above
//!  12 16  its leader's term and commit index
//!  28  8  length of its state, or 0 if it was deleted during the backup
//!  36  4  CRC-32C of its state
//!  40     its state
//! ```
//!
//! Version 3 ends with the cluster's [`Hosts`]: their length and their CRC-32C in 4 bytes each, and then the value in postcard.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use synod_transport::ids::{ClusterId, Position};
use synod_transport::store::private;
use synod_transport::store::snapshot::crc32c;
use synod_transport::wire::{Reader, WireError, Writer};

use super::error::BackupError;
use crate::base::message::backup::Origin;
use crate::base::message::rivalry::Hosts;
use crate::base::os;
use crate::services::builtin::read_catalog;
use crate::services::groups::catalog::{Definition, Key};

const MAGIC: [u8; 8] = *b"synodbak";
const VERSION: u32 = 1;
const WITH_GROUPS: u32 = 2;
const WITH_HOSTS: u32 = 3;
const MAX_HOSTS_BYTES: usize = 64 << 10;
const HEAD_BYTES: u64 = 68;
const COUNT_BYTES: u64 = 8;
const GROUP_HEAD_BYTES: usize = 40;
/// A term, index or time at or above this counts as damage. No cluster gets this far, and the restored one needs room to continue.
const IMPOSSIBLE: u64 = 1 << 57;
const READ_BYTES: usize = 256 << 10;

/// What a backup contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BackupInfo {
    /// The cluster that it was taken from.
    pub cluster: ClusterId,
    /// The leader's term, and the index of the last command in the backup.
    pub last: Position,
    /// When it was taken, by the leader's clock.
    pub taken: SystemTime,
    /// The size of the default group's state, in bytes.
    pub state_bytes: u64,
    /// How many other [groups](crate::groups) have their state in the backup.
    pub groups: u64,
    /// The size of those states together, in bytes.
    pub group_bytes: u64,
}

impl BackupInfo {
    pub(crate) fn all_bytes(&self) -> u64 {
        self.state_bytes + self.group_bytes
    }
}

/// A backup with valid headers and the right length. All methods block.
pub(crate) struct BackupFile {
    path: PathBuf,
    file: File,
    pub(crate) state: Section,
    /// The states of the other groups, by group id.
    pub(crate) groups: BTreeMap<u64, Section>,
    pub(crate) info: BackupInfo,
    pub(super) hosts: Option<Hosts>,
}

/// One state in a backup.
#[derive(Clone, Copy)]
pub(crate) struct Section {
    /// `None` for the default group.
    group: Option<u64>,
    pub(crate) last: Position,
    offset: u64,
    pub(crate) len: u64,
    pub(crate) checksum: u32,
}

impl Section {
    /// Whether its group was deleted during the backup.
    pub(crate) fn is_tombstone(&self) -> bool {
        self.len == 0
    }
}

impl BackupFile {
    pub(crate) fn open(path: &Path) -> Result<Self, BackupError> {
        let failed = BackupError::io(path);
        // Opening a pipe would block.
        if !fs::metadata(path).map_err(&failed)?.is_file() {
            return Err(BackupError::NotABackup(path.to_owned()));
        }
        let (file, mut head) = (File::open(path).map_err(&failed)?, Vec::new());
        (&file).take(HEAD_BYTES).read_to_end(&mut head).map_err(&failed)?;
        let (info, checksum, version) = decode(path, &head)?;
        let len = file.metadata().map_err(&failed)?.len();
        let found = len.saturating_sub(HEAD_BYTES);
        if found < info.state_bytes || (found > info.state_bytes && version == VERSION) {
            let what = if found < info.state_bytes { "truncated" } else { "too long" };
            let why = format!("it is {what}, with {found} bytes of state instead of {}", info.state_bytes);
            return Err(BackupError::Damaged(path.to_owned(), why));
        }
        let state =
            Section { group: None, last: info.last, offset: HEAD_BYTES, len: info.state_bytes, checksum };
        let mut backup =
            Self { path: path.to_owned(), file, state, groups: BTreeMap::new(), info, hosts: None };
        if version == VERSION {
            return Ok(backup);
        }
        let mut end = backup.find_groups(len)?;
        if version == WITH_HOSTS {
            end = backup.find_hosts(end, len)?;
        }
        if end < len || version == WITH_GROUPS && backup.groups.is_empty() {
            return Err(backup.damaged(&format!("it is too long for {} groups", backup.groups.len())));
        }
        Ok(backup)
    }

    /// Verifies the checksums of all states. `progress` gets the total bytes verified so far.
    pub(crate) fn verify(&self, progress: &mut dyn FnMut(u64)) -> Result<(), BackupError> {
        let mut done = 0;
        for section in [&self.state].into_iter().chain(self.groups.values()) {
            self.read(section, |_, chunk| {
                done += chunk.len() as u64;
                progress(done);
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Passes on each chunk of a state with its offset, and then compares the checksum.
    pub(crate) fn read(
        &self,
        section: &Section,
        mut each: impl FnMut(u64, &[u8]) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let (mut done, mut checksum) = (0, 0);
        while done < section.len {
            let chunk = self.chunk(section, done, READ_BYTES)?;
            each(done, &chunk)?;
            (done, checksum) = (done + chunk.len() as u64, crc32c(checksum, &chunk));
        }
        match section.group {
            _ if checksum == section.checksum => Ok(()),
            None => Err(self.damaged("the state's checksum is wrong")),
            Some(id) => Err(self.damaged(&format!("the checksum of group {id} is wrong"))),
        }
    }

    /// Reads part of a state, without verifying a checksum.
    pub(super) fn chunk(
        &self,
        section: &Section,
        offset: u64,
        max_bytes: usize,
    ) -> Result<Vec<u8>, BackupError> {
        let left = usize::try_from(section.len.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut chunk = vec![0; left.min(max_bytes)];
        os::read_exact_at(&self.file, &mut chunk, section.offset + offset)
            .map_err(BackupError::io(&self.path))?;
        Ok(chunk)
    }

    /// The definition and the state of the group with this name. It verifies only that state and the default one, which has the catalog.
    pub(super) fn find_group(&self, name: &str) -> Result<(Definition, Section), BackupError> {
        self.read(&self.state, |_, _| Ok(()))?;
        (&self.file).seek(SeekFrom::Start(self.state.offset)).map_err(BackupError::io(&self.path))?;
        let catalog = read_catalog(&mut (&self.file).take(self.state.len))?;
        let found = catalog.by_name(name).and_then(|(id, record)| Some((record, *self.groups.get(&id)?)));
        let (record, section) = found
            .filter(|(_, section)| !section.is_tombstone())
            .ok_or_else(|| BackupError::NoSuchGroup(self.path.clone(), name.to_owned()))?;
        self.read(&section, |_, _| Ok(()))?;
        Ok((record.definition.clone(), section))
    }

    /// Reads a state, without verifying its checksum.
    pub(super) fn into_reader(mut self, section: &Section) -> Result<io::Take<File>, BackupError> {
        self.file.seek(SeekFrom::Start(section.offset)).map_err(BackupError::io(&self.path))?;
        Ok(self.file.take(section.len))
    }

    /// Reads the headers of the groups, in a file of this length. Returns where the groups end.
    fn find_groups(&mut self, len: u64) -> Result<u64, BackupError> {
        let start = HEAD_BYTES + self.state.len;
        let (count, mut next) = (u64::from_le_bytes(self.bytes_at(start)?), start + COUNT_BYTES);
        for _ in 0..count {
            let head: [u8; GROUP_HEAD_BYTES] = self.bytes_at(next)?;
            let (id, section) = decode_group(&head, next + GROUP_HEAD_BYTES as u64)
                .filter(|(id, _)| !self.groups.contains_key(id))
                .ok_or_else(|| self.damaged(&format!("the header of a group at offset {next} is wrong")))?;
            next = section.offset.saturating_add(section.len);
            if next > len {
                return Err(self.damaged(&format!("it is truncated within group {id}")));
            }
            self.info.groups += u64::from(!section.is_tombstone());
            self.info.group_bytes += section.len;
            self.groups.insert(id, section);
        }
        Ok(next)
    }

    /// Reads the hosts at this offset, in a file of this length. Returns where they end.
    fn find_hosts(&mut self, offset: u64, len: u64) -> Result<u64, BackupError> {
        let (size, checksum) = (self.bytes_at(offset)?, self.bytes_at(offset + 4)?);
        let (size, checksum) = (u32::from_le_bytes(size).into(), u32::from_le_bytes(checksum));
        let section = Section { group: None, last: Position::ZERO, offset: offset + 8, len: size, checksum };
        if section.offset + size > len {
            return Err(self.damaged("it is truncated within its list of members"));
        }
        let bytes = self.chunk(&section, 0, MAX_HOSTS_BYTES)?;
        let hosts = Hosts::decode(&bytes).filter(|_| crc32c(0, &bytes) == checksum);
        self.hosts = Some(hosts.ok_or_else(|| self.damaged("its list of members is wrong"))?);
        Ok(section.offset + size)
    }

    fn bytes_at<const N: usize>(&self, offset: u64) -> Result<[u8; N], BackupError> {
        let mut bytes = [0; N];
        match os::read_exact_at(&self.file, &mut bytes, offset) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                Err(self.damaged("it is truncated after the default group's state"))
            }
            read => read.map(|()| bytes).map_err(BackupError::io(&self.path)),
        }
    }

    fn damaged(&self, why: &str) -> BackupError {
        BackupError::Damaged(self.path.clone(), why.to_owned())
    }
}

/// A state that has arrived, with its leader's checksum.
pub(super) struct Saved {
    pub(super) origin: Origin,
    pub(super) len: u64,
    pub(crate) checksum: u32,
}

impl Saved {
    /// Stands for a group that was deleted during the backup. No real state is empty.
    pub(super) const DELETED: Self =
        Self { origin: Origin { cluster: 0, term: 0, index: 0, time_us: 0 }, len: 0, checksum: 0 };
}

/// What an [`Unfinished`] backup has so far. A failed attempt may have written more.
#[derive(Clone, Copy)]
pub(super) struct End {
    groups: u64,
    /// The total size of all states so far.
    pub(super) state_bytes: u64,
}

impl End {
    pub(super) fn after(default: &Saved) -> Self {
        Self { groups: 0, state_bytes: default.len }
    }

    /// Where the state of the next group is [written](Unfinished::write).
    pub(super) fn next_state(self) -> u64 {
        self.next_group() + GROUP_HEAD_BYTES as u64
    }

    fn next_group(self) -> u64 {
        self.state_bytes + COUNT_BYTES + self.groups * GROUP_HEAD_BYTES as u64
    }
}

/// A backup under a temporary name. Dropping it removes that name. All methods block.
pub(super) struct Unfinished {
    path: PathBuf,
    temporary: PathBuf,
    file: File,
}

impl Unfinished {
    pub(super) fn create(path: &Path, random: u64) -> Result<Self, BackupError> {
        let failed = BackupError::io(path);
        // The process may change its working directory.
        let absolute = std::path::absolute(path).map_err(&failed)?;
        match fs::symlink_metadata(path) {
            Ok(_) => return Err(BackupError::Exists(path.to_owned())),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed(error)),
            Err(_) if path.to_string_lossy().ends_with(std::path::is_separator) => {
                return Err(failed(io::Error::new(ErrorKind::InvalidInput, "a backup needs a file name")));
            }
            Err(_) => {}
        }
        let temporary = absolute.with_file_name(format!("backup-{random:016x}.synod.tmp"));
        let file = private::open_options().write(true).create_new(true).open(&temporary);
        Ok(Self { file: file.map_err(failed)?, path: absolute, temporary })
    }

    /// Writes a chunk at `offset`, which counts from the start of the default group's state.
    pub(super) fn write(&self, offset: u64, chunk: &[u8]) -> Result<(), BackupError> {
        os::write_all_at(&self.file, chunk, HEAD_BYTES + offset).map_err(BackupError::io(&self.path))
    }

    /// Adds the header of a group, whose state is at [`End::next_state`].
    pub(super) fn add_group(&self, end: End, id: u64, state: &Saved) -> Result<End, BackupError> {
        self.write(end.next_group(), &encode_group(id, state))?;
        Ok(End { groups: end.groups + 1, state_bytes: end.state_bytes + state.len })
    }

    /// Adds the header, syncs, reads everything back, and gives the file its name.
    pub(super) fn finish(
        &self,
        default: &Saved,
        end: End,
        hosts: Option<&Hosts>,
    ) -> Result<BackupInfo, BackupError> {
        let (failed, mut version, mut len) = (BackupError::io(&self.path), VERSION, default.len);
        if end.groups > 0 || hosts.is_some() {
            self.write(default.len, &end.groups.to_le_bytes())?;
            (version, len) = (WITH_GROUPS, end.next_group());
        }
        if let Some(hosts) = hosts {
            let bytes = postcard::to_stdvec(hosts).map_err(|error| failed(io::Error::other(error)))?;
            let size = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
            let section = [&size.to_le_bytes()[..], &crc32c(0, &bytes).to_le_bytes(), &bytes].concat();
            self.write(len, &section)?;
            (version, len) = (WITH_HOSTS, len + section.len() as u64);
        }
        // Truncate the file, because a failed attempt may have written more.
        self.file.set_len(HEAD_BYTES + len).map_err(&failed)?;
        os::write_all_at(&self.file, &encode(version, default), 0).map_err(&failed)?;
        self.file.sync_all().map_err(&failed)?;
        let written = BackupFile::open(&self.temporary)?;
        written.verify(&mut |_| ())?;
        rename_new(&self.temporary, &self.path).map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => BackupError::Exists(self.path.clone()),
            _ => failed(error),
        })?;
        let directory = self.path.parent().unwrap_or(&self.path);
        os::sync(directory).map_err(BackupError::io(directory))?;
        Ok(written.info)
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(error) =
            fs::remove_file(&self.temporary).err().filter(|it| it.kind() != ErrorKind::NotFound)
        {
            tracing::warn!(%error, "cannot remove {}", self.temporary.display());
        }
    }
}

/// Renames a file, and fails if the new name exists. Falls back to a hard link, which leaves the old name in place, where there is no such
/// rename (NFS, Windows).
fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    #[cfg(any(target_os = "linux", target_os = "macos"))]
    {
        use rustix::fs::{CWD, RenameFlags, renameat_with};
        use rustix::io::Errno;

        match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
            Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {}
            renamed => return Ok(renamed?),
        }
    }
    fs::hard_link(from, to)
}

fn encode(version: u32, &Saved { origin, len, checksum }: &Saved) -> Vec<u8> {
    let mut fields = Writer::default();
    fields.u128(origin.cluster);
    for field in [origin.term, origin.index, origin.time_us, len] {
        fields.u64(field);
    }
    fields.u32(checksum);
    let fields = fields.take();
    [MAGIC.as_slice(), &version.to_le_bytes(), &crc32c(0, &fields).to_le_bytes(), &fields].concat()
}

fn encode_group(id: u64, &Saved { origin, len, checksum }: &Saved) -> Vec<u8> {
    let mut fields = Writer::default();
    for field in [id, origin.term, origin.index, len] {
        fields.u64(field);
    }
    fields.u32(checksum);
    let fields = fields.take();
    [crc32c(0, &fields).to_le_bytes().as_slice(), &fields].concat()
}

/// Returns the id, and the section that begins at this offset.
fn decode_group(head: &[u8], offset: u64) -> Option<(u64, Section)> {
    let mut from = Reader::new(Bytes::copy_from_slice(head));
    let mut fields = || {
        Ok::<_, WireError>((from.u32()?, [from.u64()?, from.u64()?, from.u64()?, from.u64()?], from.u32()?))
    };
    let (own, [id, term, index, len], checksum) = fields().ok()?;
    let is_possible = id > 0 && Key::new(id, 0).group() == id && term.max(index) < IMPOSSIBLE;
    let section = Section { group: Some(id), last: Position::new(term, index), offset, len, checksum };
    (is_possible && own == crc32c(0, head.get(4..)?)).then_some((id, section))
}

/// Decodes the file header, and also returns the checksum of the state and the format version. The groups aren't counted yet.
fn decode(path: &Path, head: &[u8]) -> Result<(BackupInfo, u32, u32), BackupError> {
    let damaged = |why: &str| BackupError::Damaged(path.to_owned(), why.to_owned());
    let truncated = |_: WireError| damaged("it is truncated within its header");
    let rest = head.strip_prefix(&MAGIC).ok_or_else(|| BackupError::NotABackup(path.to_owned()))?;
    let mut from = Reader::new(Bytes::copy_from_slice(rest));
    let version = match from.u32().map_err(truncated)? {
        0 => return Err(damaged("it has format version 0")),
        known @ (VERSION | WITH_GROUPS | WITH_HOSTS) => known,
        newer => return Err(BackupError::Newer(path.to_owned(), newer)),
    };
    let mut fields =
        || Ok((from.u32()?, from.u128()?, [from.u64()?, from.u64()?, from.u64()?, from.u64()?], from.u32()?));
    let (own, cluster, [term, index, time_us, state_bytes], checksum) = fields().map_err(truncated)?;
    if own != crc32c(0, head.get(16..).unwrap_or_default()) {
        return Err(damaged("the header's checksum is wrong"));
    }
    let is_possible = [term, index, time_us].iter().all(|number| *number < IMPOSSIBLE);
    let taken = UNIX_EPOCH.checked_add(Duration::from_micros(time_us)).filter(|_| is_possible);
    let taken = taken.ok_or_else(|| damaged("its term, index or time is impossible"))?;
    let (cluster, last) = (ClusterId(cluster), Position::new(term, index));
    Ok((BackupInfo { cluster, last, taken, state_bytes, groups: 0, group_bytes: 0 }, checksum, version))
}
