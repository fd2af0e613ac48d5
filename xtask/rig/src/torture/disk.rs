//! The disk of a host, and how it breaks. It is a tmpfs, so filling it is quick and harms nobody else.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use synod::transport::rng::Rng;
use synod_kit::{Process, output};

use crate::process::eventually;
use crate::torture::host::Host;

const SIZE_BYTES: u64 = 2 << 30;
const BLOCK_BYTES: usize = 4096;
const BALLAST: &str = "ballast";
const MARKER_MAGIC: &[u8] = b"synodsn\x02";
const DATABASES: &str = "replica-state";

pub(crate) fn mount(host: Host) -> Result<()> {
    fs::create_dir_all(host.disk())?;
    mount_with(host, &format!("size={SIZE_BYTES}"))
}

/// Leaves no byte free, as another program would. The disk shrinks first, which saves memory.
pub(crate) fn fill(host: Host) -> Result<()> {
    // This fails if the node has just written more.
    eventually("a smaller disk", || {
        mount_with(host, &format!("remount,size={}", used_bytes(host)? + (1 << 20)))
    })?;
    let mut ballast = File::create(host.disk().join(BALLAST))?;
    loop {
        match ballast.write_all(&[0; BLOCK_BYTES]) {
            Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
            other => other?,
        }
    }
}

pub(crate) fn free(host: Host) -> Result<()> {
    fs::remove_file(host.disk().join(BALLAST))?;
    mount_with(host, &format!("remount,size={SIZE_BYTES}"))
}

/// Changes every sync of a process, until the result is dropped. `effect` is in the words of strace, which appends each sync to `log`.
pub(crate) fn tamper_with_syncs(process: u32, effect: &str, log: &Path) -> Result<Process> {
    let mut strace = Command::new("strace");
    strace.args(["-f", "-qq", "-e", "signal=none", "-e", "trace=fsync,fdatasync", "-e"]);
    strace.arg(format!("inject=fsync,fdatasync:{effect}")).args(["-p", &process.to_string()]);
    let strace = Process::start(&mut strace, log)?;
    eventually("strace", || {
        let status = synod_kit::proc::read(process, "status")?;
        // A sync may have failed at once, and ended the process.
        let is_attached = !status.contains("TracerPid:\t0\n") || status.contains("State:\tZ");
        ensure!(is_attached, "it hasn't attached; see {}", log.display());
        Ok(())
    })?;
    Ok(strace)
}

/// Flips a bit in some file of a data directory, and returns the file and the offset. The log is as likely as all small files together.
pub(crate) fn flip_bit(data: &Path, rng: &mut Rng) -> Result<(PathBuf, u64)> {
    let mut directories: BTreeMap<_, Vec<_>> = BTreeMap::new();
    // A node never reads what it has set aside.
    let is_spared = |path: &Path| ["damaged", DATABASES].iter().any(|it| path.starts_with(data.join(it)));
    for path in files(data)?.into_iter().filter(|it| !is_spared(it)) {
        let written = written_ranges(&fs::read(&path)?);
        if !written.is_empty() {
            directories.entry(path.parent().map(Path::to_owned)).or_default().push((path, written));
        }
    }
    let directories = Vec::from_iter(directories.into_values());
    let (path, written) = pick(&directories, rng).and_then(|it| pick(it, rng)).context("there is no data")?;
    let range = pick(written, rng).context("the file is empty")?;
    let (offset, mut byte) = (range.start + rng.below(range.end - range.start), [0]);
    let file = File::options().read(true).write(true).open(path)?;
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[byte[0] ^ (1 << rng.below(8))], offset)?;
    Ok((path.clone(), offset))
}

/// Whether a snapshot in this directory is a marker. A temporary file doesn't count, because the next start deletes it.
pub fn has_marker(snapshots: &Path) -> Result<bool> {
    let published = files(snapshots)?.into_iter().filter(|it| it.extension().is_none_or(|it| it != "tmp"));
    let contents: Result<Vec<_>, _> = published.map(fs::read).collect();
    Ok(contents?.iter().any(|it| it.starts_with(MARKER_MAGIC)))
}

/// Removes all databases of a stopped node, or overwrites the files of the default group's.
pub(crate) fn lose_databases(data: &Path, is_corrupt: bool) -> Result<()> {
    if !is_corrupt {
        return Ok(fs::remove_dir_all(data.join(DATABASES))?);
    }
    let own = files(&data.join(DATABASES).join("default"))?;
    Ok(own.iter().try_for_each(|path| fs::write(path, [0xa5; BLOCK_BYTES]))?)
}

/// Copies a directory, without the preallocated space in its files.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<()> {
    output(Command::new("cp").args(["--archive", "--sparse=always"]).arg(from).arg(to)).map(drop)
}

/// The files below a directory that aren't empty, in order.
pub fn files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            found.extend(files(&entry.path())?);
        } else if entry.metadata()?.len() > 0 {
            found.push(entry.path());
        }
    }
    found.sort();
    Ok(found)
}

pub(crate) fn pick<'a, T>(items: &'a [T], rng: &mut Rng) -> Option<&'a T> {
    items.get(usize::try_from(rng.below(items.len().max(1) as u64)).ok()?)
}

/// Each block up to its last byte that isn't zero. That leaves out preallocated space.
fn written_ranges(bytes: &[u8]) -> Vec<Range<u64>> {
    let blocks = (0..).step_by(BLOCK_BYTES).zip(bytes.chunks(BLOCK_BYTES));
    // Comparing whole blocks first is much faster.
    let blocks = blocks.filter(|(_, block)| ![0; BLOCK_BYTES].starts_with(block));
    blocks
        .filter_map(|(start, block)| Some(start..start + 1 + block.iter().rposition(|it| *it != 0)? as u64))
        .collect()
}

fn used_bytes(host: Host) -> Result<u64> {
    let space = rustix::fs::statvfs(host.disk())?;
    Ok((space.f_blocks - space.f_bfree) * space.f_frsize)
}

fn mount_with(host: Host, options: &str) -> Result<()> {
    output(Command::new("mount").args(["--no-mtab", "-t", "tmpfs", "-o", options, "tmpfs"]).arg(host.disk()))
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preallocated_space_is_never_damaged() {
        let mut bytes = vec![0; 3 * BLOCK_BYTES + 10];
        assert_eq!(written_ranges(&bytes), []);
        (bytes[5], bytes[2 * BLOCK_BYTES]) = (1, 1);
        assert_eq!(written_ranges(&bytes), [0..6, 8192..8193]);
    }
}
