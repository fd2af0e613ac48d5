//! One node that hosts everything, on any parts.

mod clients;
mod clocks;
mod custom_log;
mod divergence;
mod failover;
mod firewall;
mod groups;
mod handover;
mod latency;
mod lifecycle;
mod parts;
mod preference;
mod services;
mod slow_disks;
mod slow_links;
mod stalls;
pub(crate) mod timers;
mod versions;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::testing::Cluster;
use synod::{App, Node, NodeOptions, Protocol, Queries, Query, Replica};

use crate::support::{PROTOCOLS, set_timeouts, simulate_with, soon, voters};

/// Appends numbers, and replies with the new length.
#[derive(Clone, Default, Serialize, Deserialize)]
struct List(Vec<u64>);

type ListNode = Node<Replica<List>>;

impl App for List {
    type Command = u64;
    type Reply = usize;

    fn apply(&mut self, number: u64, _index: u64) -> usize {
        self.0.push(number);
        self.0.len()
    }

    fn queries(queries: &mut Queries<Self>) {
        queries.add::<Length>().add::<Above>().add::<Slow>().add::<Which>();
    }
}

#[derive(Serialize, Deserialize)]
struct Length;

impl Query<List> for Length {
    const NAME: &str = "length";
    type Reply = usize;

    fn run(self, list: &List) -> usize {
        list.0.len()
    }
}

/// Tells the replicas of one process apart.
#[derive(Serialize, Deserialize)]
struct Which;

impl Query<List> for Which {
    const NAME: &str = "which";
    type Reply = usize;

    fn run(self, list: &List) -> usize {
        std::ptr::from_ref(list).addr()
    }
}

#[derive(Serialize, Deserialize)]
struct Above(u64);

impl Query<List> for Above {
    const NAME: &str = "above";
    type Reply = Vec<u64>;

    fn run(self, list: &List) -> Vec<u64> {
        list.0.iter().copied().filter(|number| *number > self.0).collect()
    }
}

/// Keeps the application busy for this long.
#[derive(Serialize, Deserialize)]
struct Slow(Duration);

impl Query<List> for Slow {
    const NAME: &str = "slow";
    type Reply = Duration;

    fn run(self, _: &List) -> Duration {
        let (_sender, never) = std::sync::mpsc::channel::<()>();
        never.recv_timeout(self.0).unwrap_err();
        self.0
    }
}

fn quick(options: &mut NodeOptions) {
    set_timeouts(options, 400, 40);
}

/// Nodes in memory, with the default timeouts.
async fn cluster_of<A: App + Default>(nodes: usize, protocol: Protocol) -> Cluster<A> {
    simulate_with(nodes, move |it| it.protocol = protocol).await
}

/// Lets paused time pass, and checks that the future doesn't end meanwhile.
async fn stays_pending(time: Duration, future: impl Future) {
    assert!(tokio::time::timeout(time, future).await.is_err(), "it has ended");
}
