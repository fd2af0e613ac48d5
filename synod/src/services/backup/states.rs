//! Moves the state of an application into a backup, or out of one, without a cluster.

use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::Path;

use synod_service::internal::StateHooks as _;
use synod_service::internal::{first_snapshot, skip_head};
use synod_service::{App, Format, Frozen, StoreError};
use synod_transport::ids::ClusterId;
use synod_transport::store::snapshot::crc32c;

use super::error::BackupError;
use super::file::{BackupFile, BackupInfo, End, Saved, Unfinished};
use crate::base::environment::{Environment, wall_time};
use crate::base::message::backup::Origin;
use crate::base::message::rivalry::Hosts;
use crate::base::protocol::{Protocol, ProtocolTag};
use crate::replica::assembly::Engine;

/// The term and the index of a first state. Index zero would mean that there is no state.
const FIRST: u64 = 1;
const BUFFER_BYTES: usize = 256 << 10;

/// Writes a backup with this state, to begin a cluster or a group with existing data. [`restore`](crate::backup::restore) makes the first node of a
/// cluster from it, which runs `protocol` and grants locks at once. [`Groups::import`](crate::groups::Groups::import) makes a group from it.
///
/// This blocks. The file has mode 0600, and gets its name only after it was synced and read back.
///
/// # Errors
/// [`BackupError::Exists`], [`BackupError::State`] or [`BackupError::Io`]. No file is left then.
pub fn create<A: App>(
    path: impl AsRef<Path>,
    app: &A,
    protocol: Protocol,
) -> Result<BackupInfo, BackupError> {
    write_first_state(path.as_ref(), (A::VERSION, app.hooks().freeze_as(Format::Cbor)), protocol, &[])
}

/// Like [`create`], for the state of a cluster that has run. `hosts` is what [`hosts`](crate::internal::hosts) has returned there, or empty.
///
/// # Errors
/// Like [`create`].
pub fn create_from_hosts<A: App>(
    path: &Path,
    app: &A,
    protocol: Protocol,
    hosts: &[u8],
) -> Result<BackupInfo, BackupError> {
    write_first_state(path, (A::VERSION, app.hooks().freeze_as(Format::Cbor)), protocol, hosts)
}

/// Reads the application's state in a backup: that of the group with this name, or with `None` that of the default group. The bytes are those from
/// [`State::freeze`](crate::State::freeze), for example for `synod_sqlite::export`. They have no sessions, timers, locks or registers.
///
/// This blocks, and verifies the state's checksum first.
///
/// # Errors
/// [`BackupError::NoSuchGroup`], [`BackupError::Damaged`] and the like.
pub fn read_state(path: impl AsRef<Path>, group: Option<&str>) -> Result<Box<dyn Read + Send>, BackupError> {
    open_state(path.as_ref(), group)
}

/// Whether a backup of this cluster is from [`create`], so that no cluster has run with its state.
pub(super) fn is_first_state(cluster: ClusterId) -> bool {
    cluster == ProtocolTag::of(cluster).apply(ClusterId(0))
}

fn write_first_state(
    path: &Path,
    (version, state): (u32, Result<Frozen, StoreError>),
    protocol: Protocol,
    hosts: &[u8],
) -> Result<BackupInfo, BackupError> {
    let unwritable = |error: &dyn std::fmt::Display| BackupError::State(error.to_string());
    let decoded = (!hosts.is_empty())
        .then(|| Hosts::decode(hosts).ok_or_else(|| unwritable(&"its list of members is wrong")));
    let hosts = decoded.transpose()?;
    let snapshot =
        state.and_then(|state| first_snapshot(version, FIRST, state)).map_err(|it| unwritable(&it))?;
    let file = Unfinished::create(path, Environment::default().random().map_err(BackupError::io(path))?)?;
    let mut appender = Appender { file: &file, len: 0, checksum: 0 };
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, &mut appender);
    let written = snapshot(&mut out).and_then(|()| out.flush());
    drop(out.into_parts());
    written.map_err(|error| error.downcast().unwrap_or_else(|error| unwritable(&error)))?;
    let cluster = Engine::of(protocol).tag.apply(hosts.as_ref().map_or(ClusterId(0), Hosts::cluster)).0;
    let origin = Origin { cluster, term: FIRST, index: FIRST, time_us: wall_time() };
    let saved = Saved { origin, len: appender.len, checksum: appender.checksum };
    file.finish(&saved, End::after(&saved), hosts.as_ref())
}

fn open_state(path: &Path, group: Option<&str>) -> Result<Box<dyn Read + Send>, BackupError> {
    let backup = BackupFile::open(path)?;
    let section = match group {
        Some(name) => backup.find_group(name)?.1,
        None => backup.read(&backup.state, |_, _| Ok(())).map(|()| backup.state)?,
    };
    let mut state = BufReader::with_capacity(BUFFER_BYTES, backup.into_reader(&section)?);
    skip_head(&mut state).map_err(BackupError::io(path))?;
    Ok(Box::new(state))
}

/// Writes the default group's state.
struct Appender<'a> {
    file: &'a Unfinished,
    len: u64,
    checksum: u32,
}

impl Write for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(self.len, bytes).map_err(io::Error::other)?;
        (self.len, self.checksum) = (self.len + bytes.len() as u64, crc32c(self.checksum, bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
