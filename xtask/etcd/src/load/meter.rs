//! Measures time, CPU time and memory, the last two in Linux's `/proc`.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use crate::load::job::Report;

/// The unit of CPU times in `/proc`.
const CLOCK_TICK_US: f64 = 10_000.0;

pub(crate) struct Meter<'a> {
    servers: &'a [u32],
    begun: Instant,
    server_cpu_us: f64,
    client_cpu_us: f64,
}

impl<'a> Meter<'a> {
    pub(crate) fn start(servers: &'a [u32]) -> Result<Self> {
        let server_cpu_us = servers.iter().map(|pid| cpu_us(*pid)).sum::<Result<_>>()?;
        Ok(Self { servers, server_cpu_us, client_cpu_us: cpu_us(std::process::id())?, begun: Instant::now() })
    }

    pub(crate) fn seconds(&self) -> f64 {
        self.begun.elapsed().as_secs_f64()
    }

    pub(crate) fn finish(self, calls: usize, mut latencies: Vec<Duration>) -> Result<Report> {
        let (seconds, end, calls) = (self.seconds(), Self::start(self.servers)?, calls as f64);
        latencies.sort_unstable();
        let percentile = |percent: usize| {
            let latency = latencies.get(latencies.len() * percent / 100).context("no call has ended")?;
            anyhow::Ok(latency.as_secs_f64() * 1e3)
        };
        let largest = |field| {
            self.servers.iter().try_fold(0.0, |most, pid| memory_mib(*pid, field).map(|it| it.max(most)))
        };
        Ok(Report {
            rate: calls / seconds,
            p50_ms: percentile(50)?,
            p99_ms: percentile(99)?,
            server_cpu_us: (end.server_cpu_us - self.server_cpu_us) / calls,
            client_cpu_us: (end.client_cpu_us - self.client_cpu_us) / calls,
            memory_mib: largest("VmRSS:")?,
            peak_memory_mib: largest("VmHWM:")?,
        })
    }
}

fn cpu_us(pid: u32) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).context("a node has ended")?;
    // The times are the fields 14 and 15. The second field is the name, which may contain spaces.
    let fields = stat.rsplit_once(") ").context("unexpected format of /proc")?.1.split(' ');
    Ok(fields.skip(11).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()? * CLOCK_TICK_US)
}

fn memory_mib(pid: u32, field: &str) -> Result<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).context("a node has ended")?;
    let kib = status.split_once(field).and_then(|(_, rest)| rest.split_whitespace().next());
    Ok(kib.context("a node has ended")?.parse::<f64>()? / 1024.0)
}
