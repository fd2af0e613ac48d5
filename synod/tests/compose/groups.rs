//! Many groups on the same nodes.

mod disks;
mod faults;
mod fences;
mod handover;
mod health;
mod life;
mod moves;
mod parts;
mod restore;
mod safety;

use std::time::Duration;

use synod::groups::{GroupInfo, GroupOptions, GroupSpec, Groups, ReplicaState};
use synod::testing::Cluster;
use synod::{Client, Node, NodeBuilder, Storage};
use synod_kit::Wait;

use super::{Length, List, PROTOCOLS};
use crate::support::simulate;

fn builder(storage: impl Into<Storage>) -> NodeBuilder<List> {
    Node::builder(storage, List::default()).group_kind("list", List::default)
}

async fn cluster_with(nodes: usize, change: fn(&mut GroupOptions)) -> Cluster<List> {
    simulate(nodes, move |it| builder(it).options(|it| change(&mut it.groups))).await
}

async fn cluster(nodes: usize) -> Cluster<List> {
    cluster_with(nodes, |_| ()).await
}

/// Groups of both protocols in turn, with one command each.
async fn create(groups: &Groups, count: usize) -> Vec<Client<List>> {
    let mut clients = Vec::new();
    for (at, protocol) in (0..count).zip(PROTOCOLS.iter().cycle()) {
        groups.create(&name(at), GroupSpec::new("list").protocol(*protocol)).await.unwrap();
        let client = groups.open::<List>(&name(at)).await.unwrap();
        assert_eq!(client.call(&0).await, Ok(1));
        clients.push(client);
    }
    clients
}

fn name(at: usize) -> String {
    format!("group {at:04}")
}

/// Each group takes a command, which makes its list this long.
async fn all_grow_to(clients: &[Client<List>], length: usize) {
    for (at, client) in clients.iter().enumerate() {
        assert_eq!(client.call(&0).await, Ok(length), "group {at}");
        assert_eq!(client.ask(&Length).await, Ok(length), "group {at}");
    }
}

async fn eventually(holds: impl AsyncFnMut() -> bool) {
    Wait::DEFAULT.every(Duration::from_millis(250)).until_async(holds).await;
}

/// Waits until all groups have three active replicas on such nodes.
async fn settled_on(groups: &Groups, is_allowed: impl Fn(u64) -> bool) -> Vec<GroupInfo> {
    let is_settled = |group: &GroupInfo| {
        let mut replicas = group.replicas.iter();
        replicas.len() == 3
            && replicas.all(|it| it.state == ReplicaState::Active && it.node.is_some_and(&is_allowed))
    };
    eventually(async || groups.list().await.unwrap().iter().all(is_settled)).await;
    groups.list().await.unwrap()
}
