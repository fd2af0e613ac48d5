//! Measures time, CPU time and memory, the last two in Linux's `/proc`.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use synod_kit::load::percentile;
use synod_kit::proc;

use crate::load::job::Report;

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

    pub(crate) fn finish(self, calls: usize, latencies: &[Duration]) -> Result<Report> {
        let (seconds, end, calls) = (self.seconds(), Self::start(self.servers)?, calls as f64);
        let latency = |percent| percentile(latencies, percent).context("no call has ended");
        let largest = |kib: fn(u32) -> Result<u64>| {
            self.servers.iter().try_fold(0.0, |most, pid| kib(*pid).map(|it| (it as f64 / 1024.0).max(most)))
        };
        Ok(Report {
            rate: calls / seconds,
            p50_ms: latency(50.0)?.as_secs_f64() * 1e3,
            p99_ms: latency(99.0)?.as_secs_f64() * 1e3,
            server_cpu_us: (end.server_cpu_us - self.server_cpu_us) / calls,
            client_cpu_us: (end.client_cpu_us - self.client_cpu_us) / calls,
            memory_mib: largest(proc::resident_kib)?,
            peak_memory_mib: largest(proc::peak_kib)?,
        })
    }
}

fn cpu_us(pid: u32) -> Result<f64> {
    Ok(proc::cpu_time(pid)?.as_secs_f64() * 1e6)
}
