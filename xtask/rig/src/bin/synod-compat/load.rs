//! Clients that write all the time, and remember what was acknowledged. Every write has a key of its own, which is also its value.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::cluster::{Node, client, retry, shards_client};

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
}

impl Writer<'_> {
    /// Returns the version.
    fn put(self, key: &str) -> Result<u64> {
        match self {
            Self::Http(node) => {
                let (status, response) = node.request("PUT", &format!("/kv/{key}"), key.as_bytes())?;
                ensure!(status == 200, "{response}");
                let body: Value = serde_json::from_str(body(&response))?;
                body.get("version").and_then(Value::as_u64).context("no version")
            }
            Self::Program(programs, nodes) => Ok(client(programs, nodes, &["put", key, key])?
                .trim()
                .trim_start_matches("version ")
                .parse()?),
            Self::Shards(programs, nodes) => shards_client(programs, nodes, "put", &[key, key]).map(|_| 0),
        }
    }
}

pub(crate) struct Load<'a> {
    pub(crate) writers: Vec<Writer<'a>>,
    /// The number of the writer, the key and the version.
    acknowledged: Mutex<Vec<(usize, String, u64)>>,
    is_over: AtomicBool,
}

impl<'a> Load<'a> {
    pub(crate) fn new(writers: Vec<Writer<'a>>) -> Self {
        Self { writers, acknowledged: Mutex::default(), is_over: AtomicBool::new(false) }
    }

    /// Runs all writers as long as `work`.
    pub(crate) fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        std::thread::scope(|scope| {
            for (number, writer) in self.writers.iter().enumerate() {
                scope.spawn(move || {
                    for count in (0u64..).take_while(|_| !self.is_over.load(Ordering::Relaxed)) {
                        let key = format!("{number}-{count}");
                        // Writes fail while nodes are down. `wait_for_writes` notices if they never succeed.
                        if let Ok(version) = writer.put(&key) {
                            self.acknowledged().push((number, key, version));
                        }
                        std::thread::sleep(PAUSE);
                    }
                });
            }
            let result = work();
            self.is_over.store(true, Ordering::Relaxed);
            result
        })
    }

    /// Waits until each writer has a few more acknowledgements.
    pub(crate) fn wait_for_writes(&self) -> Result<()> {
        let before = self.acknowledged().len();
        self.writers.iter().enumerate().try_for_each(|(number, writer)| {
            retry(|| {
                let count = self.acknowledged().iter().skip(before).filter(|write| write.0 == number).count();
                ensure!(count >= 3, "this client can't write: {writer:?}");
                Ok(())
            })
        })
    }

    /// Checks that a node has every acknowledged write with its version, and returns their number.
    pub(crate) fn verify(&self, node: &Node) -> Result<usize> {
        let acknowledged = self.acknowledged();
        retry(|| node.check_current())?;
        for (_, key, version) in acknowledged.iter() {
            let (_, response) = node.request("GET", &format!("/kv/{key}?consistency=stale"), b"")?;
            let is_there = response.contains(&format!("etag: \"{version}\"")) && body(&response) == key;
            ensure!(is_there, "node {} has lost version {version} of {key}: {response}", node.id);
        }
        Ok(acknowledged.len())
    }

    /// Checks that the groups have every acknowledged write, and returns their number.
    pub(crate) fn verify_shards(&self, programs: &Path, nodes: &[Node]) -> Result<usize> {
        let acknowledged = self.acknowledged();
        for (_, key, _) in acknowledged.iter() {
            let value = retry(|| shards_client(programs, nodes, "get", &[key]))?;
            ensure!(value.trim() == key, "the key {key} has the value {value:?}");
        }
        Ok(acknowledged.len())
    }

    fn acknowledged(&self) -> MutexGuard<'_, Vec<(usize, String, u64)>> {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn body(response: &str) -> &str {
    response.split_once("\r\n\r\n").map_or("", |(_, body)| body)
}
