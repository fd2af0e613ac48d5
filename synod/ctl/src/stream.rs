//! Backups in pipes. A backup's header is written last, and a backup is verified before it is used, so it passes through a temporary file.

use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal as _, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use clap::builder::{PathBufValueParser, TypedValueParser};
use tempfile::TempDir;
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows::{ctrl_break, ctrl_c};
use tokio::task::spawn_blocking;

use crate::output::PipeClosed;

/// Whether this argument stands for the standard input or output.
pub(crate) fn is_standard(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Parses a path for which `-` has no meaning.
pub(crate) fn real_path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| match is_standard(&path) {
        true => Err("this can't be the standard input or output; for the name `-`, write `./-`"),
        false => Ok(path),
    })
}

/// Whether the path is `-` or a pipe, as from `<(gunzip -c monday.gz)`. Whoever opens any other path reports its errors.
pub(crate) fn is_stream(path: &Path) -> bool {
    #[cfg(unix)]
    if path.metadata().is_ok_and(|it| std::os::unix::fs::FileTypeExt::is_fifo(&it.file_type())) {
        return true;
    }
    is_standard(path)
}

/// Runs `work` until it ends or a termination signal arrives. A signal drops the future, which removes its temporary files.
pub(crate) async fn until_signal<T>(what: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
    #[cfg(windows)]
    let (mut interrupt, mut terminate) = (ctrl_c()?, ctrl_break()?);
    #[cfg(unix)]
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        done = work => done,
        _ = interrupt.recv() => bail!("{what} was interrupted"),
        _ = terminate.recv() => bail!("{what} was terminated"),
    }
}

/// Lets `write` create a file, and copies it to the standard output. Nothing is output if `write` fails.
pub(crate) async fn to_stdout<T>(write: impl AsyncFnOnce(&Path) -> Result<T>) -> Result<T> {
    ensure!(
        !io::stdout().is_terminal(),
        "a backup isn't written to a terminal; redirect the standard output, or name a file"
    );
    let directory = private_directory()?;
    let path = directory.path().join("backup");
    let written = write(&path).await?;
    let file = File::open(&path).with_context(|| format!("reading {}", path.display()))?;
    match spawn_blocking(move || output(file)).await? {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Err(PipeClosed.into()),
        copied => copied.map(|()| written).context("copying the backup to the standard output"),
    }
}

/// A temporary copy of a [stream](is_stream).
pub(crate) struct Spooled {
    pub(crate) path: PathBuf,
    _directory: TempDir,
}

impl Spooled {
    pub(crate) async fn from(stream: &Path) -> Result<Self> {
        ensure!(
            !(is_standard(stream) && io::stdin().is_terminal()),
            "a backup isn't read from a terminal; redirect the standard input, or name a file"
        );
        let (directory, stream) = (private_directory()?, stream.to_owned());
        let path = directory.path().join("piped-input");
        let mut file = File::create_new(&path).with_context(|| format!("creating {}", path.display()))?;
        let copy = move || {
            let mut input: Box<dyn Read> = match is_standard(&stream) {
                true => Box::new(io::stdin()),
                false => {
                    Box::new(File::open(&stream).with_context(|| format!("opening {}", stream.display()))?)
                }
            };
            io::copy(&mut input, &mut file)
                .with_context(|| format!("copying the backup to {}", path.display()))?;
            anyhow::Ok(path)
        };
        Ok(Self { path: spawn_blocking(copy).await??, _directory: directory })
    }
}

fn private_directory() -> Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    #[cfg(unix)]
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    builder.prefix("synodctl-").tempdir().context("a piped backup needs a temporary file; set TMPDIR")
}

/// Copies `file` to the standard output. On Unix, syncs that if it is a file, because some file systems report errors only then.
fn output(mut file: File) -> io::Result<()> {
    #[cfg(unix)]
    let mut out = File::from(std::os::fd::AsFd::as_fd(&io::stdout()).try_clone_to_owned()?);
    #[cfg(windows)]
    let mut out = File::from(std::os::windows::io::AsHandle::as_handle(&io::stdout()).try_clone_to_owned()?);
    io::copy(&mut file, &mut out)?;
    if cfg!(unix) && out.metadata()?.is_file() { out.sync_all() } else { Ok(()) }
}
