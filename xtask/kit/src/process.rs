//! Starts programs, waits for them, and leaves none behind.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
#[cfg(unix)]
pub use rustix::process::Signal;

use crate::wait::{TIMEOUT, Wait, ensure_not_interrupted, eventually};

/// How much of a log an error message shows.
const TAIL_LINES: usize = 20;

/// A child process. Dropping it kills the process.
#[derive(Debug)]
pub struct Process {
    child: Child,
    program: PathBuf,
    log: Option<PathBuf>,
}

impl Process {
    /// Leaves all three streams where the command has them.
    pub fn spawn(command: &mut Command) -> Result<Self> {
        let child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        Ok(Self { child, program: command.get_program().into(), log: None })
    }

    /// Gives the process no input, and appends its standard output and error to `log`.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self> {
        let mut process =
            Self::spawn(command.stdin(Stdio::null()).stdout(append(log)?).stderr(append(log)?))?;
        process.log = Some(log.to_owned());
        Ok(process)
    }

    /// Leaves only the standard error where the command has it.
    pub fn with_pipes(command: &mut Command) -> Result<(Self, ChildStdin, ChildStdout)> {
        let mut process = Self::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let (input, output) =
            process.child.stdin.take().zip(process.child.stdout.take()).context("no pipes")?;
        Ok((process, input, output))
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// How the process has ended, if it has.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Fails with the end of the log if the process has ended.
    pub fn ensure_running(&mut self) -> Result<()> {
        self.ended()?.map_or(Ok(()), |status| Err(self.failure(status)))
    }

    /// The whole log, including what earlier processes wrote to the same file.
    pub fn printed(&self) -> Result<String> {
        let log = self.log.as_ref().context("the process has no log")?;
        Ok(String::from_utf8_lossy(&fs::read(log)?).into_owned())
    }

    /// Returns the first line of the log that contains `text`. Fails at once if the process ends without printing it.
    pub fn wait_for_line(&mut self, text: &str) -> Result<String> {
        eventually(&format!("{text:?} from {}", self.program.display()), || {
            let (running, printed) = (self.ensure_running(), self.printed()?);
            match (printed.lines().find(|line| line.contains(text)), running) {
                (Some(line), _) => Ok(Ok(line.to_owned())),
                (None, Err(ended)) => Ok(Err(ended)),
                (None, Ok(())) => Err(anyhow!("it has printed {printed:?}")),
            }
        })?
    }

    /// Sends a signal, unless the process has ended.
    #[cfg(unix)]
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        if self.ended()?.is_none() {
            rustix::process::kill_process(rustix::process::Pid::from_child(&self.child), signal)?;
        }
        Ok(())
    }

    /// Sends SIGTERM, and expects a clean exit.
    #[cfg(unix)]
    pub fn terminate(&mut self) -> Result<()> {
        self.ensure_running()?;
        self.signal(Signal::TERM)?;
        self.finish()
    }

    /// Sends SIGKILL, and waits for the exit.
    pub fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        Ok(self.child.wait().map(drop)?)
    }

    /// Waits for the exit. With `Duration::MAX`, only an [interrupt](crate::wait::interrupt) ends the wait early.
    pub fn wait(&mut self, timeout: Duration) -> Result<ExitStatus> {
        let what = format!("the end of {}", self.program.display());
        let status =
            Wait::within(timeout).eventually(&what, || self.ended().transpose().context("it still runs"))?;
        ensure_not_interrupted().and(status)
    }

    /// Expects a clean exit within [`TIMEOUT`].
    pub fn finish(&mut self) -> Result<()> {
        let status = self.wait(TIMEOUT)?;
        if status.success() { Ok(()) } else { Err(self.failure(status)) }
    }

    fn failure(&self, status: ExitStatus) -> anyhow::Error {
        let ended = format!("{} has ended ({status})", self.program.display());
        let Some(log) = &self.log else { return anyhow!(ended) };
        let printed = self.printed().unwrap_or_else(|error| error.to_string());
        let tail = printed.lines().skip(printed.lines().count().saturating_sub(TAIL_LINES));
        anyhow!("{ended}; {} ends with:\n{}", log.display(), Vec::from_iter(tail).join("\n"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("cannot end process {}: {error}", self.id());
        }
    }
}

/// A process that reads and writes lines. Dropping it kills the process.
#[derive(Debug)]
pub struct Piped {
    /// For signals and the exit status.
    pub process: Process,
    input: ChildStdin,
    lines: Receiver<io::Result<String>>,
}

impl Piped {
    /// Leaves the standard error where the command has it.
    pub fn start(command: &mut Command) -> Result<Self> {
        let (process, input, output) = Process::with_pipes(command)?;
        let (sender, lines) = channel();
        std::thread::spawn(move || BufReader::new(output).lines().try_for_each(|line| sender.send(line)));
        Ok(Self { process, input, lines })
    }

    /// Writes a line to the standard input.
    pub fn send(&mut self, line: &str) -> Result<()> {
        Ok(self.input.write_all(format!("{line}\n").as_bytes())?)
    }

    /// The next line of the standard output. The timeout may be `Duration::MAX`.
    pub fn receive(&mut self, timeout: Duration) -> Result<String> {
        let line = self.lines.recv_timeout(timeout);
        Ok(line.with_context(|| format!("no line from {}", self.process.program.display()))??)
    }

    /// Returns the next line that contains `text`, within [`TIMEOUT`].
    pub fn wait_for_line(&mut self, text: &str) -> Result<String> {
        let begun = Instant::now();
        loop {
            let line = self.receive(TIMEOUT.saturating_sub(begun.elapsed()))?;
            if line.contains(text) {
                return Ok(line);
            }
        }
    }
}

/// Runs a command without input, and returns its standard output. If it fails, the error has all that it printed.
pub fn output(command: &mut Command) -> Result<String> {
    let ran = command.stdin(Stdio::null()).output().with_context(|| format!("cannot start {command:?}"))?;
    let printed = String::from_utf8_lossy(&ran.stdout).into_owned();
    let errors = String::from_utf8_lossy(&ran.stderr);
    ensure!(ran.status.success(), "{command:?} has failed: {} {}", printed.trim(), errors.trim());
    Ok(printed)
}

/// Opens a log file.
pub fn append(log: &Path) -> Result<File> {
    let file = File::options().create(true).append(true).open(log);
    file.with_context(|| format!("cannot open {}", log.display()))
}
