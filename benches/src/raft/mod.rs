//! Our consensus protocols next to their peers, in the cluster of [`synod_bench_cores`].

mod peer_omnipaxos;
mod peer_raft_rs;
mod raw_nodes;
pub mod suite;

use anyhow::Result;
use synod_bench_cores::Calls::{PerBatch, PerCommand};
use synod_bench_cores::ours;
pub use synod_bench_cores::{Cluster, NODES, closed_loop, command};
use synod_paxos::log::MultiPaxos;
use synod_raft::Raft;

use peer_omnipaxos::Omnipaxos;
use peer_raft_rs::RaftRs;
use raw_nodes::RawNodes;

/// Starts a cluster and elects its leader, given the bytes of a command and the number of commands in flight.
type Start = fn(usize, u64) -> Result<Box<dyn Cluster>>;

/// Each implementation, with its name for `--only` and its name in figures. The peers' interfaces require a call per command.
const CONTENDERS: &[(&str, &str, Start)] = &[
    ("raft-single", "synod-raft, a call per command", |bytes, _| ours::<Raft>(bytes, PerCommand)),
    ("raft-batched", "synod-raft, a call per batch", |bytes, _| ours::<Raft>(bytes, PerBatch)),
    ("raft-raw", "synod-raft, RawNode", |bytes, _| Ok(Box::new(RawNodes::<Raft>::new(bytes)?))),
    ("paxos-single", "synod-paxos, a call per command", |bytes, _| ours::<MultiPaxos>(bytes, PerCommand)),
    ("paxos-batched", "synod-paxos, a call per batch", |bytes, _| ours::<MultiPaxos>(bytes, PerBatch)),
    ("paxos-raw", "synod-paxos, RawNode", |bytes, _| Ok(Box::new(RawNodes::<MultiPaxos>::new(bytes)?))),
    // Unlike its default, messages have up to 1 MiB.
    ("raft-rs-default", "raft-rs 0.7, default", |bytes, _| Ok(Box::new(RaftRs::new(false, bytes)?))),
    ("raft-rs-batch-append", "raft-rs 0.7, batch_append", |bytes, _| Ok(Box::new(RaftRs::new(true, bytes)?))),
    ("omnipaxos", "omnipaxos 0.2.4", |bytes, _| Ok(Box::new(Omnipaxos::new(bytes, 1)?))),
    // Until a batch is full or its timer fires, a command is only buffered.
    ("omnipaxos-batched", "omnipaxos 0.2.4, batch_size", |bytes, window| {
        Ok(Box::new(Omnipaxos::new(bytes, window)?))
    }),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_nodes_apply_every_command() {
        for (_, name, start) in CONTENDERS {
            for window in [1, 7, 300] {
                let mut cluster = start(64, window).unwrap();
                closed_loop(cluster.as_mut(), window, 1000).unwrap();
                closed_loop(cluster.as_mut(), window, 500).unwrap();
                assert_eq!(cluster.applied(), [1500; NODES], "{name}");
                assert!(cluster.messages() > 0);
            }
        }
    }
}
