//! Starts programs, waits for them, and leaves none behind.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{SignalKind, signal};
pub use xtask::tools::output;

/// For anything that is waited for. A busy machine needs most of it.
const TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Dropping it kills the process.
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Appends the output to `log`.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self> {
        Self::spawn(command.stdin(Stdio::null()).stdout(append(log)?), log)
    }

    /// Leaves the output where the command has it. `name` is for error messages.
    pub fn attached(command: &mut Command, name: &str) -> Result<Self> {
        let child =
            command.stdin(Stdio::null()).spawn().with_context(|| format!("cannot start {command:?}"))?;
        Ok(Self { child, log: name.into() })
    }

    /// Appends only the standard error to `log`.
    pub fn with_pipes(command: &mut Command, log: &Path) -> Result<(Self, ChildStdin, ChildStdout)> {
        let mut process = Self::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()), log)?;
        let (input, output) =
            process.child.stdin.take().zip(process.child.stdout.take()).context("no pipes")?;
        Ok((process, input, output))
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal, unless it has ended.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        if self.ended()?.is_none() {
            kill_process(Pid::from_child(&self.child), signal)?;
        }
        Ok(())
    }

    /// How it has ended, if it has.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Waits for its end, or for an [interrupt](catch_interrupts).
    pub fn wait(mut self) -> Result<ExitStatus> {
        loop {
            let ended = self.ended()?;
            ensure!(!IS_INTERRUPTED.load(Ordering::Relaxed), "interrupted");
            match ended {
                Some(status) => return Ok(status),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// Fails if it has ended.
    pub fn ensure_running(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            Some(status) => bail!("the process of {} has ended ({status})", self.log.display()),
            None => Ok(()),
        }
    }

    /// Sends SIGTERM, and expects a clean exit.
    pub fn terminate(mut self) -> Result<()> {
        self.ensure_running()?;
        self.signal(Signal::TERM)?;
        let status = eventually("a clean exit", || self.child.try_wait()?.context("it still runs"))?;
        ensure!(status.success(), "the process of {} has ended ({status})", self.log.display());
        Ok(())
    }

    fn spawn(command: &mut Command, log: &Path) -> Result<Self> {
        let child =
            command.stderr(append(log)?).spawn().with_context(|| format!("cannot start {command:?}"))?;
        Ok(Self { child, log: log.to_owned() })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!("cannot end process {}: {error}", self.child.id());
        }
    }
}

/// The body of a successful response. `curl` starts that program.
pub fn fetch(mut curl: Command, url: &str, arguments: &[&str]) -> Result<String> {
    curl.args(["--disable", "--silent", "--show-error", "--fail-with-body", "--globoff", "--noproxy", "*"]);
    output(curl.args(["--connect-timeout", "2", "--max-time", "60"]).args(arguments).arg(url))
}

/// Repeats an attempt until it succeeds.
pub fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    loop {
        ensure!(!IS_INTERRUPTED.load(Ordering::Relaxed), "interrupted");
        match attempt() {
            Err(_) if begun.elapsed() < TIMEOUT => std::thread::sleep(POLL_INTERVAL),
            result => return result.with_context(|| format!("waited {TIMEOUT:?} for {what}")),
        }
    }
}

/// Runs a part of a check, and prints how long it took.
pub fn step<T>(what: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    let output = work().with_context(|| what.to_owned())?;
    println!("{:6.1} s  {what}", begun.elapsed().as_secs_f64());
    Ok(output)
}

/// Turns SIGINT and SIGTERM into an error of [`eventually`], so that processes and namespaces are removed.
pub fn catch_interrupts() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut interrupt = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
    let mut terminate = runtime.block_on(async { signal(SignalKind::terminate()) })?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
        });
        IS_INTERRUPTED.store(true, Ordering::Relaxed);
    });
    Ok(())
}

/// Opens a log file.
pub fn append(log: &Path) -> Result<File> {
    File::options()
        .create(true)
        .append(true)
        .open(log)
        .with_context(|| format!("cannot open {}", log.display()))
}
