//! Clients that write all the time, and remember what was acknowledged. Every write has a key of its own, which is also its value.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use synod_rig::process::alongside;

use crate::cluster::{Node, WAIT, client, shards_client};

const PAUSE: Duration = Duration::from_millis(100);

/// How a client reaches the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Writer<'a> {
    /// Through one node, which forwards writes to the leader.
    Http(&'a Node),
    /// With the `synod-kv-client` in this directory.
    Program(&'a Path, &'a [Node]),
    /// With the `synod-shards` in this directory, which has no versions.
    Shards(&'a Path, &'a [Node]),
    /// Through the `synod-booking` on one node. A key names a venue and a seat, and the version is the id of its hold.
    Booking(&'a Node),
}

impl Writer<'_> {
    /// Returns the version.
    fn put(self, key: &str) -> Result<u64> {
        match self {
            Self::Http(node) => {
                let response = node.request(&format!("PUT /kv/{key}"), key.as_bytes())?;
                let body: Value = serde_json::from_str(&response.ok()?)?;
                body.get("version").and_then(Value::as_u64).context("no version")
            }
            Self::Program(programs, nodes) => Ok(client(programs, nodes, &["put", key, key])?
                .trim()
                .trim_start_matches("version ")
                .parse()?),
            Self::Shards(programs, nodes) => shards_client(programs, nodes, "put", &[key, key]).map(|_| 0),
            Self::Booking(node) => {
                let (venue, seat) = key.split_once('-').context("no seat")?;
                Ok(node
                    .request(&format!("POST /{venue}/seats/{seat}/hold"), key.as_bytes())?
                    .ok()?
                    .parse()?)
            }
        }
    }
}

pub(crate) struct Load<'a> {
    pub(crate) writers: Vec<Writer<'a>>,
    /// The number of the writer, the key and the version.
    acknowledged: Mutex<Vec<(usize, String, u64)>>,
}

impl<'a> Load<'a> {
    pub(crate) fn new(writers: Vec<Writer<'a>>) -> Self {
        Self { writers, acknowledged: Mutex::default() }
    }

    /// Runs all writers as long as `work`.
    pub(crate) fn during(&self, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let write = |(number, writer): (usize, &Writer<'_>), is_over: &AtomicBool| {
            for count in (0u64..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                let key = format!("{number}-{count}");
                // Writes fail while nodes are down. `wait_for_writes` notices if they never succeed.
                if let Ok(version) = writer.put(&key) {
                    self.acknowledged().push((number, key, version));
                }
                std::thread::sleep(PAUSE);
            }
            Ok(())
        };
        alongside(self.writers.iter().enumerate(), write, work).map(drop)
    }

    /// Waits until each writer has a few more acknowledgements.
    pub(crate) fn wait_for_writes(&self) -> Result<()> {
        let before = self.acknowledged().len();
        self.writers.iter().enumerate().try_for_each(|(number, writer)| {
            WAIT.eventually("writes", || {
                let count = self.acknowledged().iter().skip(before).filter(|write| write.0 == number).count();
                ensure!(count >= 3, "this client can't write: {writer:?}");
                Ok(())
            })
        })
    }

    /// Checks that a node has every acknowledged write with its version, and returns their number.
    pub(crate) fn verify(&self, node: &Node) -> Result<usize> {
        let acknowledged = self.acknowledged();
        WAIT.eventually("a current node", || node.check_current())?;
        for (_, key, version) in acknowledged.iter() {
            let response = node.request(&format!("GET /kv/{key}?consistency=stale"), b"")?;
            let is_there =
                response.header("etag") == Some(&format!("\"{version}\"")) && response.body == *key;
            ensure!(is_there, "node {} has lost version {version} of {key}: {response:?}", node.id);
        }
        Ok(acknowledged.len())
    }

    /// Checks that the groups have every acknowledged write, and returns their number.
    pub(crate) fn verify_shards(&self, programs: &Path, nodes: &[Node]) -> Result<usize> {
        let acknowledged = self.acknowledged();
        for (_, key, _) in acknowledged.iter() {
            let value = WAIT.eventually("a read", || shards_client(programs, nodes, "get", &[key]))?;
            ensure!(value.trim() == key, "the key {key} has the value {value:?}");
        }
        Ok(acknowledged.len())
    }

    /// Checks that the venues have every acknowledged hold, and returns their number.
    pub(crate) fn verify_holds(&self, node: &Node) -> Result<usize> {
        let acknowledged = self.acknowledged();
        for (venue, key, hold) in acknowledged.iter() {
            let confirm = || node.request(&format!("POST /{venue}/holds/{hold}/confirm"), b"")?.ok();
            WAIT.eventually("a confirmation", confirm)
                .with_context(|| format!("the hold on {key} is lost"))?;
        }
        Ok(acknowledged.len())
    }

    fn acknowledged(&self) -> MutexGuard<'_, Vec<(usize, String, u64)>> {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
