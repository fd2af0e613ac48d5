//! No recovery or restore leaves two clusters behind, or nodes that wait for one that is gone.

use std::time::Duration;

use futures_util::future::join_all;
use synod::{Node, Protocol, Start};
use tempfile::TempDir;

use super::hosts::{
    FIRST, Host, PEERS, Starting, assert_formed, assert_refused, assert_waiting, hosts_with, running,
};
use super::{PROTOCOLS, Sum, SumNode, Total, pass, soon};
use crate::support::free_address;

/// A cluster of three with the sum 5, and a directory with its `backup`.
pub(super) async fn backed_up(protocol: Protocol) -> (Vec<Host>, Vec<SumNode>, TempDir) {
    let (hosts, directory) = (hosts_with(protocol, 3), tempfile::tempdir().unwrap());
    let nodes = running(hosts.iter().map(Host::bootstrap)).await;
    nodes[0].call(&5).await.unwrap();
    nodes[0].admin().backup(directory.path().join("backup")).await.unwrap();
    pass(Duration::from_secs(1)).await;
    (hosts, nodes, directory)
}

pub(super) async fn restore(hosts: &mut [Host], directory: &TempDir) {
    for host in hosts {
        host.wipe();
        host.builder().restore(directory.path().join("backup")).await.unwrap();
    }
}

/// Exactly one of the hosts starts. The others join it once they are empty.
async fn assert_one_cluster(hosts: &mut [Host], starting: Vec<Starting>) {
    let (mut nodes, mut joining) = (Vec::new(), Vec::new());
    for (host, started) in hosts.iter_mut().zip(soon(join_all(starting)).await) {
        match started.unwrap() {
            Ok(node) => nodes.push(node),
            refused => {
                assert_refused(refused);
                host.wipe();
                joining.push(host.bootstrap());
            }
        }
    }
    assert_eq!(nodes.len(), 1);
    nodes.extend(running(joining).await);
    assert_formed(&nodes).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn empty_nodes_that_wait_for_a_lost_quorum_join_the_recovered_survivor() {
    for protocol in PROTOCOLS {
        let (mut hosts, _old, _) = backed_up(protocol).await;
        hosts[..2].iter_mut().for_each(Host::wipe);
        let mut starting = [hosts[0].bootstrap(), hosts[1].bootstrap()];
        assert_waiting(&mut starting).await;
        hosts[2].crash();
        hosts[2].builder().recover().await.unwrap();
        assert_formed(&running(starting.into_iter().chain([hosts[2].bootstrap()])).await).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn one_backup_on_all_hosts_gives_one_cluster_whenever_they_start() {
    for (protocol, gap_ms) in PROTOCOLS.into_iter().flat_map(|it| [0, 3, 9, 5000].map(|gap| (it, gap))) {
        let ((mut hosts, _old, directory), mut starting) = (backed_up(protocol).await, Vec::new());
        restore(&mut hosts, &directory).await;
        for host in &hosts {
            starting.push(host.bootstrap());
            pass(Duration::from_millis(gap_ms)).await;
        }
        assert_one_cluster(&mut hosts, starting).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn restored_nodes_wait_while_a_partition_hides_them_from_each_other() {
    for protocol in PROTOCOLS {
        let (mut hosts, _old, directory) = backed_up(protocol).await;
        restore(&mut hosts, &directory).await;
        hosts.iter().for_each(|host| host.network.isolate());
        // All of them listen before the first one has looked up its peers. In memory, a closed port is never silent.
        hosts[0].network.set_lookup_time(Duration::from_millis(10));
        let mut starting: Vec<_> = hosts.iter().map(Host::bootstrap).collect();
        assert_waiting(&mut starting).await;
        hosts[0].network.heal();
        assert_one_cluster(&mut hosts, starting).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn only_one_of_several_recovered_survivors_starts_also_without_a_list() {
    for (protocol, has_list) in PROTOCOLS.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let (mut hosts, _old, _) = backed_up(protocol).await;
        for host in &mut hosts {
            host.crash();
            host.builder().recover().await.unwrap();
        }
        let start = |host: &Host| match has_list {
            true => host.bootstrap(),
            false => {
                tokio::spawn(host.builder().advertise(format!("{}:7000", host.name)).start(Start::Existing))
            }
        };
        let starting = hosts.iter().map(start).collect();
        assert_one_cluster(&mut hosts, starting).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restore_on_a_new_host_does_not_start_next_to_the_old_cluster_in_its_list() {
    for keeps_both in [false, true] {
        let (mut hosts, old, directory) = backed_up(Protocol::Raft).await;
        let mut new = [hosts[0].another(3)];
        restore(&mut new, &directory).await;
        assert_refused(soon(new[0].bootstrap()).await.unwrap());
        if keeps_both {
            let copy = soon(new[0].builder().bootstrap(["db-3:7000"])).await.unwrap();
            assert_eq!((copy.call(&1).await, old[1].ask(&Total).await), (Ok(6), Ok(5)));
            continue;
        }
        // It can't know that the old nodes were emptied until they say so.
        hosts.iter_mut().for_each(Host::wipe);
        let start = |it: &Host| tokio::spawn(it.builder().bootstrap([PEERS[0], "db-3:7000"]));
        let mut restored = [start(&new[0])];
        assert_waiting(&mut restored).await;
        assert_formed(&running(restored.into_iter().chain(hosts.iter().map(start))).await).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_node_does_not_restart_after_another_one_has_started_meanwhile() {
    for protocol in PROTOCOLS {
        let (mut hosts, _old, directory) = backed_up(protocol).await;
        restore(&mut hosts, &directory).await;
        hosts[0].declared(hosts[0].bootstrap()).await.stop().await;
        let _second = hosts[1].declared(hosts[1].bootstrap()).await;
        assert_refused(soon(hosts[0].bootstrap()).await.unwrap());
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_declaration_starts_a_restored_node_whose_peers_are_gone_and_is_needed_once() {
    for protocol in PROTOCOLS {
        let (mut hosts, _old, directory) = backed_up(protocol).await;
        restore(&mut hosts[..1], &directory).await;
        for host in &mut hosts[1..] {
            host.wipe();
            host.network.set_records(&host.name, []);
        }
        let mut waiting = [hosts[0].bootstrap()];
        assert_waiting(&mut waiting).await;
        let [waiting] = waiting;
        hosts[0].declared(waiting).await.stop().await;
        for list in [FIRST, PEERS] {
            let node = soon(hosts[0].builder().bootstrap(list)).await.unwrap();
            assert_eq!(node.ask(&Total).await, Ok(5));
            node.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_backup_in_three_directories_gives_one_cluster_on_real_sockets() {
    for protocol in PROTOCOLS {
        let (data, peers) = (tempfile::tempdir().unwrap(), [(); 3].map(|()| free_address().to_string()));
        let node = |name: &str| {
            Node::builder(data.path().join(name), Sum::default()).options(|it| it.protocol = protocol)
        };
        let old = node("old").listen("127.0.0.1:0").start(Start::Bootstrap).await.unwrap();
        old.admin().backup(data.path().join("backup")).await.unwrap();
        old.stop().await;
        for name in ["0", "1", "2"] {
            node(name).restore(data.path().join("backup")).await.unwrap();
        }
        let start =
            |at: usize| tokio::spawn(node(&at.to_string()).listen(&peers[at]).bootstrap(peers.clone()));
        let started = soon(join_all((0..3).map(start))).await.into_iter().map(Result::unwrap);
        let (nodes, refused): (Vec<_>, Vec<_>) = started.partition(Result::is_ok);
        assert_eq!(nodes.len(), 1);
        refused.into_iter().for_each(assert_refused);
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_copy_that_was_refused_does_not_start_while_the_winner_is_down() {
    for protocol in PROTOCOLS {
        let (mut hosts, _old, directory) = backed_up(protocol).await;
        restore(&mut hosts, &directory).await;
        let _winner = hosts[0].declared(hosts[0].bootstrap()).await;
        assert_refused(soon(hosts[1].bootstrap()).await.unwrap());
        hosts[0].crash();
        let mut again = [hosts[1].bootstrap()];
        assert_waiting(&mut again).await;
        let _winner = running([hosts[0].bootstrap()]).await;
        assert_refused(soon(join_all(again)).await.remove(0).unwrap());
    }
}
