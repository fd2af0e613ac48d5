//! Copies of a data directory are refused and disturb nobody, but a node can move.

use std::time::Duration;

use futures_util::future::try_join_all;
use synod::membership::gossip::State;
use synod::testing::MemoryNetwork;
use synod::transport::ids::NodeId;
use synod::transport::store::StateStore as _;
use synod::{Consistency, Protocol, Registers, Start, StartError};
use synod_wal::FileStateStore;

use super::{Sum, soon};
use crate::support::{Hosts, PROTOCOLS, SumNode, assert_says, copy, pass, private_addresses};

/// Real directories, on a network in memory and in virtual time.
struct Site {
    hosts: Hosts,
}

fn address(host: usize) -> String {
    format!("127.0.0.1:{}", 7001 + host)
}

impl Site {
    /// Starts nodes on the first hosts, in directories with the same numbers.
    async fn start(protocol: Protocol, count: usize) -> (Self, Vec<SumNode>) {
        let site =
            Self { hosts: Hosts::on_disk(&MemoryNetwork::seeded(1), move |it| it.protocol = protocol) };
        let start = |at: usize| site.builder(&at.to_string(), at).bootstrap((0..count).map(address));
        let nodes = soon(try_join_all((0..count).map(start))).await.unwrap();
        assert_eq!(nodes[0].call(&1).await, Ok(1));
        (site, nodes)
    }

    fn builder(&self, dir: &str, host: usize) -> synod::NodeBuilder<Sum> {
        self.hosts.builder_in(self.hosts.path(dir).into(), host, Sum::default()).gossip("")
    }

    async fn restart(&self, dir: &str, host: usize) -> Result<SumNode, StartError> {
        soon(self.builder(dir, host).start(Start::Existing)).await
    }

    fn copy(&self, from: usize, to: &str) {
        copy(&self.hosts.path(from), &self.hosts.path(to));
    }

    async fn refusal(&self, dir: &str, host: usize) -> String {
        self.restart(dir, host).await.unwrap_err().to_string()
    }
}

/// All nodes run at their addresses, know that of each other, and serve.
async fn assert_healthy(nodes: &[SumNode]) {
    pass(Duration::from_secs(15)).await;
    for node in nodes {
        soon(node.call(&1)).await.unwrap();
        let gossip = node.gossip().unwrap();
        for other in nodes {
            let id: NodeId = other.identity().id;
            assert_eq!(node.members().get(id).unwrap().address, other.address());
            let expected = (id, other.address(), State::Alive);
            let list: Vec<_> = gossip.list().iter().map(|it| (it.id, it.address, it.state)).collect();
            assert!(list.contains(&expected), "{} knows {list:?}", node.address());
        }
    }
}

async fn copies_of_running_nodes_are_refused(protocol: Protocol, count: usize) {
    let (site, nodes) = Site::start(protocol, count).await;
    let term = nodes[0].handle().status().term;
    // One of them leads.
    for at in 0..count {
        let name = format!("copy of {at}");
        site.copy(at, &name);
        for _ in 0..3 {
            let error = site.refusal(&name, 3).await;
            assert!(error.contains("copy") && error.contains(&address(at)), "{error}");
        }
    }
    assert_healthy(&nodes).await;
    assert_eq!(nodes[0].handle().status().term, term);
    // The original has gone on, so the copy can't take its place later.
    nodes[0].stop().await;
    site.refusal("copy of 0", 0).await;
    site.restart("0", 0).await.unwrap();
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_copy_of_a_running_node_is_refused_however_often_it_starts() {
    copies_of_running_nodes_are_refused(Protocol::Raft, 3).await;
    copies_of_running_nodes_are_refused(Protocol::Paxos, 3).await;
    copies_of_running_nodes_are_refused(Protocol::Raft, 1).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_that_is_removed_while_it_joins_and_gets_a_new_id_takes_no_member_for_a_copy() {
    for protocol in PROTOCOLS {
        let (site, mut nodes) = Site::start(protocol, 3).await;
        let joiner = soon(site.builder("3", 3).start(Start::join([address(0)]))).await.unwrap();
        // The members tell it their progress meanwhile.
        pass(Duration::from_secs(15)).await;
        let old = joiner.identity().id;
        joiner.stop().await;
        drop(joiner);
        soon(nodes[0].admin().remove(old.get())).await.unwrap();
        // The record of a join that hasn't caught up yet: its version, the seeds, whether it wants a vote, and whether it has the data.
        let unfinished = postcard::to_extend(&(vec![address(0)], true, false), vec![1]).unwrap();
        let identity = site.hosts.path("3/identity");
        FileStateStore::open(identity).unwrap().set("joining", &unfinished).unwrap();

        nodes.push(site.restart("3", 3).await.unwrap());
        assert_ne!(nodes[3].identity().id, old);
        pass(Duration::from_secs(15)).await;
        for node in &nodes {
            soon(node.call(&1)).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_peer_that_reaches_the_original_is_enough() {
    let (site, nodes) = Site::start(Protocol::Raft, 3).await;
    site.copy(0, "copy");
    [1, 3].into_iter().for_each(|host| site.hosts.networks[0].cut(&site.hosts.networks[host]));
    assert!(site.refusal("copy", 3).await.contains(&address(0)));
    site.hosts.networks[0].heal();
    assert_healthy(&nodes).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_copy_waits_out_a_brief_partition_of_the_original() {
    let (site, nodes) = Site::start(Protocol::Raft, 3).await;
    site.copy(0, "copy");
    // The copy and node 1 are a majority on their side.
    for (one, other) in [(0, 1), (0, 3), (2, 1), (2, 3)] {
        site.hosts.networks[one].cut(&site.hosts.networks[other]);
    }
    let (error, ()) = tokio::join!(site.refusal("copy", 3), async {
        pass(Duration::from_secs(4)).await;
        site.hosts.networks[0].heal();
    });
    assert!(error.contains(&address(0)), "{error}");
    assert_healthy(&nodes).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_copy_that_has_started_alone_stops_when_it_meets_the_others() {
    let (site, nodes) = Site::start(Protocol::Paxos, 3).await;
    site.copy(0, "copy");
    site.hosts.networks[3].isolate();
    let copy = site.restart("copy", 3).await.unwrap();
    site.hosts.networks[3].heal();
    assert_says(soon(copy.stopped()).await.unwrap(), &address(0));
    assert_healthy(&nodes).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_moves_and_its_old_directory_is_refused() {
    for protocol in PROTOCOLS {
        let (site, mut nodes) = Site::start(protocol, 3).await;
        nodes[0].stop().await;
        site.copy(0, "moved");
        nodes[0] = site.restart("moved", 3).await.unwrap();
        assert_healthy(&nodes).await;
        // Both have the same incarnation now.
        assert!(site.refusal("0", 0).await.contains(&address(3)));
        assert_healthy(&nodes).await;
    }
}

/// The old host says nothing, and its connections stay open. If it was only cut off, it finds its place taken.
#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_returns_elsewhere_while_its_old_connections_are_half_open() {
    let (site, mut nodes) = Site::start(Protocol::Raft, 3).await;
    site.hosts.networks[0].isolate();
    pass(Duration::from_secs(6)).await;
    site.copy(0, "moved");
    let old = std::mem::replace(&mut nodes[0], site.restart("moved", 3).await.unwrap());
    assert_eq!(soon(nodes[0].call(&1)).await, Ok(2));
    site.hosts.networks[0].heal();
    assert_says(soon(old.stopped()).await.unwrap(), &address(3));
    assert_healthy(&nodes).await;
}

/// The backup is from the last run, so its next incarnation is new. No leader remembers what the node had acknowledged.
#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_backup_is_refused_after_the_whole_cluster_has_restarted() {
    for protocol in PROTOCOLS {
        let (site, nodes) = Site::start(protocol, 3).await;
        site.copy(0, "backup");
        nodes[2].stop().await;
        assert_eq!(soon(nodes[0].call(&1)).await, Ok(2));
        nodes[0].stop().await;
        nodes[1].stop().await;
        // Alone, it can start as often as it likes.
        for _ in 0..2 {
            site.restart("backup", 0).await.unwrap().stop().await;
        }
        let witness = site.restart("1", 1).await.unwrap();
        assert_says(site.refusal("backup", 0).await, "has lost entries");
        let _original = site.restart("0", 0).await.unwrap();
        assert_eq!(soon(witness.call(&1)).await, Ok(3));
        assert_eq!(soon(witness.read(Consistency::Linearizable, |sum| sum.0)).await, Ok(3));
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn registers_refuse_copies_and_backups_but_can_move() {
    let (data, [list @ .., spare]) = (tempfile::tempdir().unwrap(), private_addresses::<4>());
    let dir = |name: &str| data.path().join(name);
    let open = |number: u64| Registers::open(dir(&number.to_string()), number, list);
    let start = async |name, address| soon(Registers::join(dir(name), 1, address, list)).await;
    let (one, two) = soon(async { tokio::try_join!(open(1), open(2)) }).await.unwrap();
    one.set("key", "old").await.unwrap();
    ["copy", "backup"].into_iter().for_each(|name| copy(&dir("1"), &dir(name)));
    for _ in 0..2 {
        let error = start("copy", spare).await.unwrap_err().to_string();
        assert!(error.contains("copy") && error.contains(&list[0].to_string()), "{error}");
    }
    one.set("key", "new").await.unwrap();
    one.stop().await;
    two.stop().await;

    // Together with node 3, the backup would return the old value.
    let (two, _three) = soon(async { tokio::try_join!(open(2), open(3)) }).await.unwrap();
    assert_says(start("backup", list[0]).await.unwrap_err(), "has lost its data");

    copy(&dir("1"), &dir("moved"));
    let moved = start("moved", spare).await.unwrap();
    soon(async { while moved.get("key").await != Ok(Some("new".into())) {} }).await;
    assert!(start("1", list[0]).await.unwrap_err().to_string().contains(&spare.to_string()));
    assert_eq!(two.get("key").await, Ok(Some("new".into())));
}
