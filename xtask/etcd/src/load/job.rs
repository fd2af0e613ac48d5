//! What the harness asks for, and what it gets.

use serde::{Deserialize, Serialize};

/// One run of the client.
#[derive(Serialize, Deserialize)]
pub struct Job {
    /// The leader's client address, without a scheme.
    pub address: String,
    /// The process ids of all nodes.
    pub servers: Vec<u32>,
    /// What to send.
    pub work: Work,
}

/// A workload. All but the first need the keys that it creates.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Work {
    /// 64 callers put every key once, and then random keys, `puts` times in all. After every `compact_every` puts, a compaction keeps only
    /// that many revisions.
    Fill { puts: usize, compact_every: usize },
    /// Each caller repeats the operation on random keys of its own, and waits for each response.
    Calls { operation: Operation, callers: usize, connections: usize, seconds: f64 },
    /// One caller puts a watched key, and waits for all events. The latency is the time from the request to each event.
    Watch { watchers: usize, share_key: bool, seconds: f64 },
    /// Ten puts every 10 ms, four watchers of all keys, and a compaction every 10,000 revisions. The latency is that of the puts.
    Steady { intervals: u32, seconds: u32 },
}

/// A call about one key.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Operation {
    /// Replaces the value.
    Put,
    /// Kubernetes' transaction: a put if the key's revision is the known one, and otherwise a read. Each must succeed.
    Swap,
    /// A linearizable read.
    Read,
}

/// What was measured.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Report {
    /// Calls per second.
    pub rate: f64,
    /// The median latency.
    pub p50_ms: f64,
    /// The 99th percentile of the latency.
    pub p99_ms: f64,
    /// User and system time of all nodes together, per call.
    pub server_cpu_us: f64,
    /// User and system time of this client, per call.
    pub client_cpu_us: f64,
    /// The largest resident set among the nodes, at the end.
    pub memory_mib: f64,
    /// The largest resident set that a node has had since its start.
    pub peak_memory_mib: f64,
}
