//! Applications on several nodes: joining, voting, clients everywhere, replacing a node.
#![cfg(feature = "raft")]

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::membership::autopilot::Goal;
use synod::membership::configuration::Configuration;
use synod::transport::ids::NodeId;
use synod::{Admin, AdminError, App, Consistency, Node, NodeOptions, Protocol, Start, StartError, connect};
use tokio::time::timeout;

use crate::support::{Sum, SumNode, open};

async fn start(path: &Path, start: Start) -> SumNode {
    start_with(Protocol::Raft, path, start).await
}

async fn start_with(protocol: Protocol, path: &Path, start: Start) -> SumNode {
    open::<Sum>(path).options(|options| options.protocol = protocol).start(start).await.unwrap()
}

/// Waits until a node knows that these members vote, and no others.
async fn voters(node: &SumNode, expected: &[u64]) {
    let votes = |members: &Configuration| -> Vec<u64> {
        members.iter().map(|(id, _)| id).filter(|id| members.votes(*id)).map(NodeId::get).collect()
    };
    let wait =
        timeout(Duration::from_secs(60), node.wait_for_members(|members| votes(members) == expected)).await;
    assert!(wait.is_ok(), "{:?} vote instead of {expected:?}", votes(&node.members()));
}

#[synod_slow::slow]
#[tokio::test]
async fn nodes_join_vote_and_are_replaced_while_clients_go_on() {
    join_vote_and_replace(Protocol::Raft).await;
}

#[cfg(feature = "paxos")]
#[synod_slow::slow]
#[tokio::test]
async fn nodes_of_multi_paxos_do_the_same() {
    join_vote_and_replace(Protocol::Paxos).await;
}

async fn join_vote_and_replace(protocol: Protocol) {
    let data = tempfile::tempdir().unwrap();
    let folder = |name: &str| data.path().join(name);
    let first = start_with(protocol, &folder("1"), Start::Bootstrap).await;
    let client = first.client();
    assert_eq!(client.call(&1).await, Ok(1), "a single node works");

    let seeds = Start::join([first.address().to_string()]);
    let second = start_with(protocol, &folder("2"), seeds.clone()).await;
    let third = start_with(protocol, &folder("3"), seeds.clone()).await;
    voters(&first, &[1, 2, 3]).await;
    voters(&third, &[1, 2, 3]).await;
    // Every node finds the leader for its clients, and so do clients elsewhere.
    assert_eq!(second.client().call(&10).await, Ok(11));
    assert_eq!(third.client().query(&0).await, Ok(11));
    let remote = connect::<Sum>([second.address().to_string(), third.address().to_string()]);
    assert_eq!(remote.call(&100).await, Ok(111));

    // Node 1 loses its disk. Its address is new, and it joins again as another node.
    first.stop().await;
    drop((first, client));
    let fourth = start_with(protocol, &folder("4"), seeds_of(&[&second, &third])).await;
    voters(&fourth, &[1, 2, 3, 4]).await;
    fourth.admin().replace(1, 4).await.unwrap();
    voters(&fourth, &[2, 3, 4]).await;
    assert_eq!(remote.call(&1000).await, Ok(1111));
    assert_eq!(fourth.read(Consistency::Linearizable, |sum| sum.0).await.unwrap(), 1111);

    let admin = Admin::connect([third.address().to_string()]);
    admin.transfer(Some(3)).await.unwrap();
    let overview = admin.overview().await.unwrap();
    assert_eq!(overview.leader, 3);
    assert!(overview.members.iter().all(|member| member.votes) && overview.members.len() == 3);
    assert!(matches!(admin.promote(1).await, Err(AdminError::Refused(_))));
    assert!(matches!(admin.replace(3, 3).await, Err(AdminError::Refused(_))));

    // The old node 1 comes back, and learns that it is gone.
    let ghost = start_with(protocol, &folder("1"), seeds_of(&[&second, &third])).await;
    let reason = timeout(Duration::from_secs(60), ghost.stopped()).await.unwrap();
    assert!(reason.is_some_and(|reason| reason.contains("removed")));
}

fn seeds_of(nodes: &[&SumNode]) -> Start {
    Start::join(nodes.iter().map(|node| node.address().to_string()))
}

#[tokio::test]
async fn a_node_starts_again_with_the_same_arguments_at_another_address() {
    let data = tempfile::tempdir().unwrap();
    let folder = |name: &str| data.path().join(name);
    let first = start(&folder("1"), Start::Bootstrap).await;
    let second = start(&folder("2"), seeds_of(&[&first])).await;
    voters(&first, &[1, 2]).await;
    assert_eq!(second.client().call(&5).await, Ok(5));
    // Both move at the same time, so neither knows where the other is, but the second can ask at the first's new address.
    second.stop().await;
    first.stop().await;
    drop((first, second));
    let first = start(&folder("1"), Start::Bootstrap).await;
    let second = start(&folder("2"), seeds_of(&[&first])).await;
    assert_eq!(second.client().call(&6).await, Ok(11));
    assert_eq!((first.identity().id.get(), second.identity().id.get()), (1, 2));
}

/// Each copy has its own order, and the application stores it.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Unordered(std::collections::HashMap<u64, u64>, Vec<u64>);

impl App for Unordered {
    type Command = u64;
    type Reply = ();

    fn apply(&mut self, key: u64, _index: u64) {
        self.0.insert(key, key);
        self.1 = self.0.keys().copied().collect();
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn nodes_notice_that_their_states_differ_and_readers_follow_changes() {
    let data = tempfile::tempdir().unwrap();
    let often = |it: &mut NodeOptions| it.compare_every = Duration::from_millis(50);
    let open = |name: &str, start| open::<Unordered>(&data.path().join(name)).options(often).start(start);
    let first = open("1", Start::Bootstrap).await.unwrap();
    let second = open("2", Start::join([first.address().to_string()])).await.unwrap();
    let (keys, mut watch) = second.read_and_watch(Consistency::Stale, |map| map.0.len()).await.unwrap();
    assert_eq!(keys, 0);
    let client = second.client();
    for key in 0..100 {
        client.call(&key).await.unwrap();
        assert_eq!(watch.next().await.unwrap().command, key);
    }
    // Each comparison is an entry in the log.
    let found = async {
        let mut status = second.handle().watch();
        loop {
            // Only a follower compares its state with another one.
            for node in [&first, &second] {
                if let Some(diverged) = node.diverged().await.unwrap() {
                    return diverged;
                }
            }
            status.changed().await.unwrap();
        }
    };
    let diverged = timeout(Duration::from_secs(60), found).await.unwrap();
    assert!(diverged.after < diverged.by);
}

/// Whoever runs the same command after losing a disk must not end up with more and more dead voters, or with other nodes that believe to
/// be removed.
#[synod_slow::slow]
#[tokio::test]
async fn nodes_that_lose_their_disk_start_again_with_the_same_arguments() {
    let data = tempfile::tempdir().unwrap();
    let addresses = synod_kit::ports::reserve_many::<3>().unwrap().map(|it| it.to_string()).to_vec();
    let open = |at: usize, start| {
        open::<Sum>(&data.path().join(at.to_string())).listen(&*addresses[at]).start(start)
    };
    let first = open(0, Start::Create).await.unwrap();
    let join = || Start::join(addresses.clone());
    let mut second = open(1, join()).await.unwrap();
    let third = open(2, join()).await.unwrap();
    voters(&first, &[1, 2, 3]).await;
    assert_eq!(third.client().call(&7).await, Ok(7));
    for successor in [4, 5] {
        second.stop().await;
        drop(second);
        std::fs::remove_dir_all(data.path().join("1")).unwrap();
        second = open(1, join()).await.unwrap();
        assert_eq!(second.read(Consistency::Stale, |sum| sum.0).await.unwrap(), 7, "it has the data");
        voters(&first, &[1, 3, successor]).await;
    }

    // The founder waits for the others, although they are down.
    first.stop().await;
    third.stop().await;
    second.stop().await;
    drop((first, second, third));
    std::fs::remove_dir_all(data.path().join("0")).unwrap();
    let (first, second, third) = tokio::join!(open(0, join()), open(1, join()), open(2, join()));
    let [first, second, third] = [first, second, third].map(Result::unwrap);
    assert_eq!(second.client().call(&1).await, Ok(8));
    assert_eq!(third.client().query(&0).await, Ok(8));
    assert_eq!(first.client().query(&0).await, Ok(8));
}

#[synod_slow::slow]
#[tokio::test]
async fn with_an_autopilot_a_spare_node_takes_the_place_of_a_dead_one() {
    let data = tempfile::tempdir().unwrap();
    let healing =
        |it: &mut NodeOptions| it.autopilot = Some(Goal { voters: 3, settling: Duration::from_secs(1) });
    let open = |name: &str, start| open::<Sum>(&data.path().join(name)).options(healing).start(start);
    let first = open("1", Start::Bootstrap).await.unwrap();
    let second = open("2", seeds_of(&[&first])).await.unwrap();
    let third = open("3", seeds_of(&[&first])).await.unwrap();
    voters(&first, &[1, 2, 3]).await;
    let fourth = open("4", seeds_of(&[&first])).await.unwrap();
    assert_eq!(fourth.client().call(&3).await, Ok(3));
    drop(second);
    voters(&fourth, &[1, 3, 4]).await;
    let is_gone = |members: &Configuration| members.get(NodeId::new(2)).is_none();
    timeout(Duration::from_secs(60), fourth.wait_for_members(is_gone)).await.unwrap();
    assert_eq!(third.client().call(&4).await, Ok(7));
}

/// The log of one protocol means nothing to another.
#[cfg(feature = "paxos")]
#[tokio::test]
async fn a_node_keeps_its_protocol() {
    let data = tempfile::tempdir().unwrap();
    let node = start_with(Protocol::Raft, data.path(), Start::Bootstrap).await;
    assert_eq!(node.client().call(&1).await, Ok(1));
    node.stop().await;
    drop(node);
    let opening = Node::builder(data.path(), Sum::default()).listen("127.0.0.1:0");
    let other = opening.options(|options| options.protocol = Protocol::Paxos).start(Start::Existing).await;
    assert!(
        matches!(other, Err(StartError::Invalid(ref why)) if why.contains("this cluster uses raft")),
        "{other:?}"
    );
    assert_eq!(start_with(Protocol::Raft, data.path(), Start::Existing).await.client().call(&1).await, Ok(2));
}

#[synod_slow::slow]
#[tokio::test]
async fn an_empty_folder_is_not_an_existing_node() {
    let data = tempfile::tempdir().unwrap();
    for path in [data.path().join("missing"), data.path().to_owned()] {
        let started = Node::builder(&path, Sum::default()).listen("127.0.0.1:0").start(Start::Existing).await;
        let error = started.unwrap_err();
        assert!(matches!(error, StartError::Missing(_)) && error.to_string().contains("replace"), "{error}");
    }
    start(data.path(), Start::Bootstrap).await.stop().await;
    let node = start(data.path(), Start::Existing).await;
    std::fs::remove_dir_all(data.path().join("log")).unwrap();
    let reason = timeout(Duration::from_secs(60), node.stopped()).await.unwrap();
    assert_eq!(reason.as_deref(), Some("the data directory is gone"));
    drop(node);
    std::fs::remove_dir_all(data.path()).unwrap();
    let wrong = Node::builder(data.path(), Sum::default()).listen("nowhere").start(Start::Bootstrap).await;
    assert!(matches!(wrong, Err(StartError::Invalid(ref why)) if why.contains("is not an address")));
    let everywhere =
        Node::builder(data.path(), Sum::default()).listen("0.0.0.0:0").start(Start::Bootstrap).await;
    assert!(matches!(everywhere, Err(StartError::Invalid(ref why)) if why.contains("others can't connect")));
}
