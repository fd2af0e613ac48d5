//! A node that answers isn't healthy for that reason.

use std::time::Duration;

use synod::groups::GroupSpec;
use synod::testing::Cluster;
use synod::{Client, MemoryStorage, Protocol, Start};

use super::{all_grow_to, builder, create, eventually, name, settled_on};
use crate::compose::{Length, List, PROTOCOLS};
use crate::support::{Hosts, assert_says, pass, simulate, soon};

type Fault = fn(&MemoryStorage);

const HANG: Duration = Duration::from_secs(3600);
const SECOND: Duration = Duration::from_secs(1);
/// Each fault of a disk, and what a node says about it.
const FAULTS: [(Fault, &str); 2] =
    [(|it| it.set_full(true), "disk is full"), (|it| it.set_sync_time(HANG), "sync is overdue")];

async fn three(protocol: Protocol) -> Cluster<List> {
    simulate(3, move |it| builder(it).options(|it| it.protocol = protocol)).await
}

#[tokio::test(start_paused = true)]
async fn a_node_can_stop_only_if_the_others_can_store() {
    for (protocol, (fault, cause)) in PROTOCOLS.into_iter().zip(FAULTS) {
        let mut cluster = three(protocol).await;
        let admin = cluster.remote().admin();
        admin.can_stop(&[3]).await.unwrap();
        fault(cluster.storage(1));
        assert_says(admin.can_stop(&[3]).await.unwrap_err(), cause);
        assert_says(format!("{:?}", cluster.node(1).admin().details().await.unwrap()), cause);
        admin.can_stop(&[2]).await.unwrap();
        replace(&mut cluster, 1).await;
        admin.can_stop(&[3]).await.unwrap();
    }
}

/// Follows "Replace a node" in the manual.
async fn replace(cluster: &mut Cluster<List>, at: usize) {
    let (admin, id) = (cluster.remote().admin(), cluster.node(at).identity().id.get());
    eventually(async || admin.can_stop(&[id]).await.is_ok()).await;
    cluster.wipe(at);
    soon(cluster.restart(at)).await.unwrap();
    eventually(async || cluster.node(at).check_ready().await.is_ok()).await;
}

/// Gives the default group and `groups` others one command each, and fills the disks of all `nodes`.
async fn filled(nodes: usize, groups: usize, protocol: Protocol) -> (Cluster<List>, Vec<Client<List>>) {
    let cluster = simulate(nodes, move |it| builder(it).options(|it| it.protocol = protocol)).await;
    let mut clients = create(&cluster.remote().groups(), groups).await;
    clients.push(cluster.remote().client());
    clients[groups].call(&0).await.unwrap();
    (0..nodes).for_each(|at| cluster.storage(at).set_full(true));
    pass(10 * SECOND).await;
    for client in &clients {
        assert_says(client.call(&0).await.unwrap_err(), "full");
    }
    (cluster, clients)
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn all_disks_fill_and_each_node_is_replaced() {
    for (protocol, nodes) in PROTOCOLS.into_iter().flat_map(|it| [(it, 3), (it, 5)]) {
        let (mut cluster, clients) = filled(nodes, 4, protocol).await;
        for at in 0..nodes {
            replace(&mut cluster, at).await;
        }
        all_grow_to(&clients, 2).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn all_disks_fill_and_each_node_is_replaced_under_a_new_name() {
    for protocol in PROTOCOLS {
        let (cluster, _) = filled(3, 2, protocol).await;
        let mut nodes = Vec::new();
        for old in 1..=3 {
            let new = builder(MemoryStorage::new()).options(|it| it.protocol = protocol);
            let new = new.network(cluster.network(0).host()).listen(format!("127.0.0.1:{}", 7003 + old));
            let new = soon(new.start(Start::join(["127.0.0.1:7003"]))).await.unwrap();
            eventually(async || new.check_ready().await.is_ok()).await;
            eventually(async || new.admin().can_stop(&[old]).await.is_ok()).await;
            new.admin().remove(old).await.unwrap();
            nodes.push(new);
        }
        let open = async |at| nodes[0].groups().open(&name(at)).await.unwrap();
        all_grow_to(&[nodes[0].client(), open(0).await, open(1).await], 2).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn full_disks_excuse_no_stop_or_removal_that_makes_things_worse() {
    let damage: (Fault, _) = (|it| it.set_log_damaged(true), "damaged");
    for (protocol, (fault, cause)) in PROTOCOLS.into_iter().zip([FAULTS[1], damage]) {
        let (cluster, _) = filled(3, 0, protocol).await;
        let admin = cluster.remote().admin();
        admin.transfer(Some(1)).await.unwrap();
        fault(cluster.storage(1));
        assert_says(admin.can_stop(&[3]).await.unwrap_err(), cause);
        assert_says(admin.remove(3).await.unwrap_err(), cause);
        admin.can_stop(&[2]).await.unwrap();
        admin.remove(2).await.unwrap();
        admin.remove(3).await.unwrap();
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_only_node_with_room_can_stop_unless_a_group_writes_through_it() {
    for (protocol, groups) in PROTOCOLS.into_iter().zip([0, 1]) {
        let (cluster, clients) = filled(3, groups, protocol).await;
        cluster.storage(0).set_full(false);
        pass(10 * SECOND).await;
        all_grow_to(&clients[..groups], 2).await;
        assert_eq!(cluster.remote().admin().can_stop(&[1]).await.is_ok(), groups == 0);
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_is_promoted_and_leads_once_its_disk_has_room() {
    for protocol in PROTOCOLS {
        let hosts =
            Hosts::in_memory(&synod::testing::MemoryNetwork::seeded(1), move |it| it.protocol = protocol);
        let voter = hosts.start::<List>(0, Start::Create).await;
        let learner = hosts.builder(1, List::default()).options(|it| it.votes = false);
        let (learner, admin) = (learner.start(hosts.entry(1)).await.unwrap(), voter.admin());
        for is_transfer in [false, true] {
            let ask =
                async || if is_transfer { admin.transfer(Some(2)).await } else { admin.promote(2).await };
            hosts.memories[1].set_full(true);
            assert_says(ask().await.unwrap_err(), "disk is full");
            hosts.memories[1].set_full(false);
            ask().await.unwrap();
        }
        eventually(async || learner.call(&0).await.is_ok()).await;
        assert_eq!(learner.status().leader, Some(2));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_can_stop_once_the_voter_that_was_down_runs_and_its_only_copies_have_moved() {
    for protocol in PROTOCOLS {
        let mut cluster = three(protocol).await;
        let (admin, groups) = (cluster.remote().admin(), cluster.remote().groups());
        let alone = groups.create("alone", GroupSpec::new("list").replicas(1)).await.unwrap();
        let id = alone.replicas[0].node.unwrap();
        let other = usize::try_from(id % 3).unwrap();
        cluster.crash(other);
        assert_says(admin.can_stop(&[id]).await.unwrap_err(), "for its quorum");
        cluster.restart(other).await.unwrap();
        pass(5 * SECOND).await;
        assert_says(admin.can_stop(&[id]).await.unwrap_err(), "last good copy");
        groups.drain(id).await.unwrap();
        admin.can_stop(&[id]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_can_stop_once_the_others_have_replaced_their_damaged_files() {
    let cluster = three(Protocol::Raft).await;
    let admin = cluster.remote().admin();
    admin.can_stop(&[3]).await.unwrap();
    cluster.storage(1).set_log_damaged(true);
    assert_says(admin.can_stop(&[3]).await.unwrap_err(), "on node 2, a file");
    pass(SECOND).await;
    admin.can_stop(&[3]).await.unwrap();
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_healthy_leader_does_not_hand_over_to_a_node_that_cannot_store() {
    for (protocol, (fault, cause)) in PROTOCOLS.into_iter().flat_map(|it| FAULTS.map(|fault| (it, fault))) {
        let cluster = three(protocol).await;
        let admin = cluster.remote().admin();
        admin.transfer(Some(1)).await.unwrap();
        fault(cluster.storage(1));
        assert_says(admin.transfer(Some(2)).await.unwrap_err(), cause);
        assert_eq!(cluster.leader().await, 0);
        admin.transfer(Some(3)).await.unwrap();
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_group_needs_a_node_that_the_default_group_can_spare() {
    for (fault, cause) in FAULTS {
        let cluster = simulate(5, builder).await;
        let (admin, groups) = (cluster.remote().admin(), cluster.remote().groups());
        create(&groups, 1).await;
        let mut nodes =
            Vec::from_iter(settled_on(&groups, |_| true).await[0].replicas.iter().filter_map(|it| it.node));
        nodes.sort_unstable();
        fault(cluster.storage(usize::try_from(nodes[2]).unwrap() - 1));
        let refusal = admin.can_stop(&nodes[..1]).await.unwrap_err();
        assert_says(&refusal, cause);
        assert_says(refusal, &name(0));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_cannot_stop_while_it_alone_reaches_the_others() {
    let cluster = three(Protocol::Raft).await;
    cluster.network(1).reject(cluster.network(2));
    pass(SECOND).await;
    assert_says(cluster.remote().admin().can_stop(&[1]).await.unwrap_err(), "reach each other");
    cluster.remote().admin().can_stop(&[2]).await.unwrap();
    cluster.network(1).heal();
    eventually(async || cluster.remote().admin().can_stop(&[1]).await.is_ok()).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn no_change_of_members_leaves_a_quorum_that_cannot_store() {
    let faults: [fn(&mut Hosts); 5] = [
        |it| it.crash(1),
        |it| it.memories[1].set_full(true),
        |it| it.memories[1].set_sync_time(HANG),
        |it| {
            it.memories[0].set_full(true);
            it.memories[1].set_sync_time(HANG);
        },
        |it| {
            it.memories[0].set_log_damaged(true);
            it.memories[1].set_full(true);
        },
    ];
    for (protocol, fault) in PROTOCOLS.into_iter().flat_map(|it| faults.map(|fault| (it, fault))) {
        let mut hosts =
            Hosts::in_memory(&synod::testing::MemoryNetwork::seeded(1), move |it| it.protocol = protocol);
        let voter = hosts.start::<List>(0, Start::Create).await;
        let _learner = hosts
            .builder(1, List::default())
            .options(|it| it.votes = false)
            .start(hosts.entry(1))
            .await
            .unwrap();
        pass(SECOND).await;
        fault(&mut hosts);
        pass(Duration::from_millis(300)).await;
        let promote = async || voter.admin().with_timeout(10 * SECOND).promote(2).await.unwrap_err();
        if hosts.memories[0].is_damaged() {
            assert_says(promote().await, "damaged");
            pass(SECOND).await;
        }
        assert_says(promote().await, "node 2");
        hosts.memories[0].set_full(false);
        pass(2 * SECOND).await;
        assert_eq!(voter.call(&0).await, Ok(1));
        voter.admin().remove(2).await.unwrap();
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn clients_move_on_from_any_node_whose_disk_hangs() {
    for (at, protocol) in (0..3).zip(PROTOCOLS.into_iter().cycle()) {
        let cluster = three(protocol).await;
        let mut writers = create(&cluster.remote().groups(), 3).await;
        let mut readers = writers.clone();
        for group in 0..3 {
            readers.push(cluster.node(at).groups().open(&name(group)).await.unwrap());
        }
        writers.push(cluster.remote().client());
        writers[3].call(&0).await.unwrap();
        all_grow_to(&writers, 2).await;
        cluster.storage(at).set_sync_time(HANG);
        for writer in &writers {
            assert_eq!(writer.call(&0).await, Ok(3), "node {at}");
        }
        for reader in readers.iter().chain([&cluster.node(at).client().clone()]) {
            assert_eq!(reader.ask(&Length).await.or(reader.ask(&Length).await), Ok(3), "node {at}");
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_host_that_has_booted_once_without_its_volume_gets_its_vote_back() {
    for protocol in PROTOCOLS {
        let mut hosts =
            Hosts::in_memory(&synod::testing::MemoryNetwork::seeded(1), move |it| it.protocol = protocol);
        let start = async |hosts: &Hosts, at| {
            soon(hosts.builder(at, List::default()).group_kind("list", List::default).start(hosts.entry(at)))
                .await
                .unwrap()
        };
        let nodes = [start(&hosts, 0).await, start(&hosts, 1).await, start(&hosts, 2).await];
        // A group with its only replica on the volume keeps that node a member.
        for at in 0..6 {
            nodes[0].groups().create(&name(at), GroupSpec::new("list").replicas(1)).await.unwrap();
        }
        let members = async || {
            Vec::from_iter(
                nodes[0].admin().overview().await.unwrap().members.iter().map(|it| (it.id, it.votes)),
            )
        };
        hosts.crash(2);
        let volume = std::mem::take(&mut hosts.memories[2]);
        let _interim = start(&hosts, 2).await;
        eventually(async || members().await == [(1, true), (2, true), (3, false), (4, true)]).await;
        nodes[0].groups().create(&name(6), GroupSpec::new("list").replicas(1)).await.unwrap();
        pass(10 * SECOND).await;
        hosts.crash(2);
        hosts.memories[2] = volume;
        let back = start(&hosts, 2).await;
        eventually(async || members().await == [(1, true), (2, true), (3, true)]).await;
        eventually(async || back.check_ready().await.is_ok()).await;
        assert!(back.groups().nodes().await.unwrap().iter().all(|it| !it.is_draining));
        for at in 0..7 {
            assert_eq!(back.groups().open::<List>(&name(at)).await.unwrap().call(&0).await, Ok(1));
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_new_group_avoids_a_node_whose_disk_hangs() {
    let cluster = three(Protocol::Raft).await;
    let groups = cluster.node(0).groups();
    create(&groups, 1).await;
    cluster.storage(2).set_sync_time(HANG);
    cluster.node(0).call(&0).await.unwrap();
    pass(5 * SECOND).await;
    for at in 1..4 {
        let group = groups.create(&name(at), GroupSpec::new("list").replicas(1)).await.unwrap();
        assert_ne!(group.replicas[0].node, Some(3));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_a_voter_that_is_far_behind_but_not_for_one_that_lacks_a_few_entries() {
    for (protocol, missed) in PROTOCOLS.into_iter().flat_map(|it| [(it, 5), (it, 1000)]) {
        // A follower gets one entry in each round trip.
        let narrow = move |it: &mut synod::NodeOptions| {
            (it.protocol, it.consensus.max_batch, it.consensus.max_messages_in_flight) = (protocol, 1, 1);
        };
        let cluster = crate::support::simulate_with::<List>(3, narrow).await;
        let admin = cluster.node(0).admin();
        cluster.network(1).isolate();
        for _ in 0..missed {
            cluster.node(0).call(&0).await.unwrap();
        }
        cluster.network(0).set_latency(SECOND / 20);
        cluster.network(0).heal();
        assert!(cluster.node(1).status().committed < cluster.node(0).status().committed);
        if missed > 5 {
            assert_says(admin.can_stop(&[3]).await.unwrap_err(), "far behind");
            admin.can_stop(&[2]).await.unwrap();
            pass(120 * SECOND).await;
        }
        admin.can_stop(&[3]).await.unwrap();
        cluster.node(2).stop().await;
        cluster.node(1).call(&0).await.unwrap();
    }
}
