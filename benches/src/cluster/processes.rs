//! The server processes of one system.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

/// The unit of CPU times in `/proc`.
const CLOCK_TICK: Duration = Duration::from_millis(10);
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Dropping it kills them.
#[derive(Default, Debug)]
pub struct Processes(Vec<(Child, PathBuf)>);

impl Processes {
    /// Starts another one, whose standard error goes to `log`.
    pub fn start(&mut self, command: &mut Command, log: PathBuf) -> Result<()> {
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log)?).spawn();
        self.0.push((child.with_context(|| format!("can't start {:?}", command.get_program()))?, log));
        Ok(())
    }

    /// Repeats an attempt until it succeeds. Fails at once if a process has ended.
    pub async fn until_ready<T>(&mut self, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
        let end = Instant::now() + START_TIMEOUT;
        loop {
            for (child, log) in &mut self.0 {
                if let Some(status) = child.try_wait()? {
                    bail!("a server has ended ({status}):\n{}", fs::read_to_string(log)?);
                }
            }
            match timeout(Duration::from_secs(5), attempt()).await.unwrap_or_else(|late| Err(late.into())) {
                Err(_) if Instant::now() < end => sleep(Duration::from_millis(50)).await,
                result => return result.context("the servers don't start"),
            }
        }
    }

    /// Waits until they have finished their work in the background, such as a snapshot, so that it doesn't slow down the next contender.
    pub async fn until_idle(&self) -> Result<()> {
        let end = Instant::now() + START_TIMEOUT;
        while Instant::now() < end {
            let before = self.cpu_time()?;
            sleep(20 * CLOCK_TICK).await;
            if self.cpu_time()? - before <= 3 * CLOCK_TICK {
                return Ok(());
            }
        }
        bail!("the servers are still busy after {START_TIMEOUT:?} without requests")
    }

    /// The largest resident set that any of them has had, in bytes. Of the kernel's page cache, it includes only mapped files.
    pub fn peak_memory(&self) -> Result<u64> {
        self.0.iter().try_fold(0, |most, (child, _)| {
            let status =
                fs::read_to_string(format!("/proc/{}/status", child.id())).context("this needs Linux")?;
            let kib = status.split_once("VmHWM:").and_then(|(_, rest)| rest.split_whitespace().next());
            Ok((kib.context("a server has ended")?.parse::<u64>()? << 10).max(most))
        })
    }

    /// The user and system time of all of them.
    pub fn cpu_time(&self) -> Result<Duration> {
        let mut ticks = 0;
        for (child, _) in &self.0 {
            let stat =
                fs::read_to_string(format!("/proc/{}/stat", child.id())).context("this needs Linux")?;
            // Fields 14 and 15. The second is the name, which may contain spaces.
            let (_, fields) = stat.rsplit_once(") ").context("unexpected format of /proc")?;
            ticks += fields.split(' ').skip(11).take(2).map(str::parse::<u32>).sum::<Result<u32, _>>()?;
        }
        Ok(CLOCK_TICK * ticks)
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for (child, _) in &mut self.0 {
            if let Err(error) = child.kill().and_then(|()| child.wait()) {
                eprintln!("can't end process {}: {error}", child.id());
            }
        }
    }
}

/// A directory for the data of all systems. `/tmp` may be in memory, so it is in `parent`.
pub fn data_directory(parent: &Path) -> Result<TempDir> {
    let directory = tempfile::Builder::new().prefix("synod-bench-").tempdir_in(std::path::absolute(parent)?);
    directory.with_context(|| format!("can't create a directory in {}", parent.display()))
}

/// Distinct loopback addresses that were free just now.
pub fn free_addresses(count: usize) -> Result<Vec<String>> {
    let held =
        (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<Vec<_>, _>>()?;
    held.iter().map(|listener| Ok(listener.local_addr()?.to_string())).collect()
}

/// Builds `synod-kv` with the profile of the benchmarks.
pub fn build_kv() -> Result<PathBuf> {
    let mut cargo = xtask::cargo();
    cargo.current_dir(xtask::workspace_root()?);
    cargo.args(["build", "--quiet", "--profile", "bench", "--package", "synod-kv", "--bin", "synod-kv"]);
    ensure!(cargo.status().context("can't start cargo")?.success(), "synod-kv doesn't build");
    // Cargo puts all programs of a profile into one directory.
    Ok(std::env::current_exe()?.with_file_name("synod-kv"))
}
