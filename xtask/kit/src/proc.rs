//! Reads what a process uses from Linux's `/proc`. On other systems, every function fails.

use std::time::Duration;

use anyhow::{Context as _, Result};

/// The resolution of [`cpu_time`].
pub const CLOCK_TICK: Duration = Duration::from_millis(10);

/// The user and system time, including that of threads that have ended.
pub fn cpu_time(pid: u32) -> Result<Duration> {
    let stat = read(pid, "stat")?;
    // Fields 14 and 15. The second is the name, which may contain spaces.
    let (_, fields) = stat.rsplit_once(") ").context("unexpected format of /proc")?;
    Ok(CLOCK_TICK * fields.split(' ').skip(11).take(2).map(str::parse::<u32>).sum::<Result<u32, _>>()?)
}

/// The resident set.
pub fn resident_kib(pid: u32) -> Result<u64> {
    status(pid, "VmRSS")
}

/// The largest resident set so far. Of the kernel's page cache, it includes only mapped files.
pub fn peak_kib(pid: u32) -> Result<u64> {
    status(pid, "VmHWM")
}

/// A number in the file `status`, such as `Threads`.
pub fn status(pid: u32, name: &str) -> Result<u64> {
    let status = read(pid, "status")?;
    let value =
        status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.split_whitespace().next());
    Ok(value.with_context(|| format!("process {pid} has no {name}"))?.parse()?)
}

/// The number of open files and sockets.
pub fn descriptors(pid: u32) -> Result<u64> {
    Ok(std::fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64)
}

/// Any file of the process, such as `net/snmp`.
pub fn read(pid: u32, file: &str) -> Result<String> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/{file}"));
    text.with_context(|| format!("process {pid} has ended, or this isn't Linux"))
}
