//! Three processes that can be killed and started again, and the most that any of them has used.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use synod_benches::cluster::processes::{Processes, free_addresses};

use crate::system::{Connection, System};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct Nodes {
    system: System,
    volumes: [PathBuf; 3],
    peers: Vec<String>,
    /// Where each serves HTTP.
    endpoints: Vec<String>,
    running: [Option<Processes>; 3],
    /// Of the processes that were killed.
    peak_memory: u64,
    /// The sampler ends when this is dropped.
    peak_disk: Arc<AtomicU64>,
    sampler: JoinHandle<io::Result<()>>,
}

impl Nodes {
    pub(crate) async fn start(system: System, volumes: [PathBuf; 3]) -> Result<Self> {
        let (mut peers, peak_disk) = (free_addresses(6)?, Arc::new(AtomicU64::new(0)));
        let (endpoints, peak, sampled) = (peers.split_off(3), Arc::downgrade(&peak_disk), volumes.clone());
        let sampler = thread::spawn(move || {
            while let Some(peak) = peak.upgrade() {
                peak.fetch_max(most_allocated(&sampled)?, Relaxed);
                thread::sleep(SAMPLE_INTERVAL);
            }
            Ok(())
        });
        let running = Default::default();
        let mut nodes =
            Self { system, volumes, peers, endpoints, running, peak_memory: 0, peak_disk, sampler };
        nodes.start_missing().await.map(|()| nodes)
    }

    /// Returns once all serve.
    pub(crate) async fn start_missing(&mut self) -> Result<()> {
        for (at, (running, volume)) in self.running.iter_mut().zip(&self.volumes).enumerate() {
            if running.is_none() {
                let mut command =
                    self.system.command(at, &volume.join("data"), &self.peers, &self.endpoints)?;
                running.insert(Processes::default()).start(&mut command, volume.with_extension("log"))?;
            }
        }
        self.until_ready().await
    }

    /// Returns once the others serve again.
    pub(crate) async fn kill(&mut self, at: usize) -> Result<()> {
        self.peak_memory = self.peaks()?.0;
        self.running.get_mut(at).and_then(Option::take);
        self.until_ready().await
    }

    /// Returns the most memory that a node has needed until it served again.
    pub(crate) async fn restart_all(&mut self) -> Result<u64> {
        self.peak_memory = self.peaks()?.0;
        self.running = Default::default();
        self.start_missing().await?;
        self.running_memory()
    }

    /// The most memory and disk space that any node has ever used, in bytes.
    pub(crate) fn peaks(&self) -> Result<(u64, u64)> {
        ensure!(!self.sampler.is_finished(), "the data directories can't be measured");
        Ok((self.peak_memory.max(self.running_memory()?), self.peak_disk.load(Relaxed)))
    }

    /// The most disk space that any node uses now.
    pub(crate) fn disk(&self) -> Result<u64> {
        Ok(most_allocated(&self.volumes)?)
    }

    /// The callers take turns among the nodes that run.
    pub(crate) async fn connect(&self, caller: u64) -> Result<Connection> {
        let running =
            self.running.iter().zip(self.peers.iter().zip(&self.endpoints)).filter(|it| it.0.is_some());
        let (_, (peer, endpoint)) = running.cycle().nth(usize::try_from(caller)?).context("no node runs")?;
        self.system.connect(peer, endpoint, caller).await
    }

    fn running_memory(&self) -> Result<u64> {
        self.running.iter().flatten().try_fold(0, |most, it| Ok(it.peak_memory()?.max(most)))
    }

    async fn until_ready(&mut self) -> Result<()> {
        for (running, (peer, endpoint)) in self.running.iter_mut().zip(self.peers.iter().zip(&self.endpoints))
        {
            if let Some(running) = running {
                running.until_ready(async || self.system.check_ready(peer, endpoint).await).await?;
            }
        }
        Ok(())
    }
}

fn most_allocated(volumes: &[PathBuf]) -> io::Result<u64> {
    volumes.iter().try_fold(0, |most, volume| Ok(allocated(volume)?.max(most)))
}

/// Like `du`. Files may go at any moment.
fn allocated(path: &Path) -> io::Result<u64> {
    let sum = path.symlink_metadata().and_then(|found| match found.is_dir() {
        true => path.read_dir()?.map(|entry| allocated(&entry?.path())).sum(),
        false => Ok(found.blocks() * 512),
    });
    sum.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(0) } else { Err(error) })
}
