//! An operator skips a step of a restore, or goes on after an error.

use std::time::Duration;

use synod::{DataDirectory, Node, NodeOptions, Protocol, Start};
use synod_kit::Wait;
use tokio::io::AsyncWriteExt as _;

use super::hosts::{FIRST, Host, PEERS, assert_formed, assert_waiting, hosts, ip, running};
use super::restores::{backed_up, restore};
use super::{PROTOCOLS, SumNode, assert_says, pass, soon};
use crate::support::free_address;

const MINUTE: Duration = Duration::from_secs(60);

async fn details(node: &SumNode) -> String {
    format!("{:?}", node.admin().details().await.unwrap())
}

#[tokio::test(start_paused = true)]
async fn old_nodes_stop_next_to_the_restored_cluster_and_keep_their_data() {
    for protocol in PROTOCOLS {
        let (mut hosts, old, directory) = backed_up(protocol).await;
        old[0].call(&100).await.unwrap();
        hosts.iter_mut().for_each(Host::crash);
        restore(&mut hosts[..1], &directory).await;
        let restored = hosts[0].declared(hosts[0].bootstrap()).await;
        for _ in 0..2 {
            for starting in [hosts[1].bootstrap(), hosts[2].bootstrap()] {
                let why = match starting.await.unwrap() {
                    Ok(node) => soon(node.stopped()).await.unwrap(),
                    Err(error) => error.to_string(),
                };
                assert_says(why, "db-0:7000 belongs to another cluster");
            }
        }
        assert_eq!(restored.call(&1).await, Ok(6));
        hosts[0].wipe();
        let mut waiting = [hosts[1].bootstrap(), hosts[2].bootstrap()];
        assert_waiting(&mut waiting[..1]).await;
        assert_eq!(
            running(waiting.into_iter().chain([hosts[0].bootstrap()])).await[0].call(&1).await,
            Ok(106)
        );
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restore_without_a_list_stops_a_returning_original_only_under_the_name_of_a_member() {
    for is_on_a_member in [false, true] {
        let (mut hosts, original, directory) = backed_up(Protocol::Raft).await;
        restore(&mut hosts[2..], &directory).await;
        if !is_on_a_member {
            (hosts[2].name, hosts[2].ip) = ("trial".to_owned(), ip(9));
        }
        let name = format!("{}:7000", hosts[2].name);
        hosts[2].network.isolate();
        let starting = tokio::spawn(hosts[2].builder().advertise(name).start(Start::Existing));
        let restored = if is_on_a_member {
            hosts[2].declared(starting).await
        } else {
            running([starting]).await.remove(0)
        };
        hosts[2].network.heal();
        pass(MINUTE).await;
        assert_eq!(original[0].call(&1).await.is_ok(), !is_on_a_member);
        assert_eq!(restored.call(&1).await, Ok(6));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn no_empty_cluster_follows_a_failed_restore_or_recovery() {
    for recovers in [false, true] {
        let (mut hosts, _old, directory) = backed_up(Protocol::Raft).await;
        let [backup, cut, data] = ["backup", "cut", "data"].map(|it| directory.path().join(it));
        std::fs::write(&cut, &std::fs::read(&backup).unwrap()[..100]).unwrap();
        hosts.iter_mut().for_each(Host::wipe);
        let on_disk = || crate::support::local::<super::Sum>(&data).network(hosts[0].network.clone());
        for builder in [hosts[0].builder(), on_disk()] {
            assert!(if recovers {
                builder.recover().await.is_err()
            } else {
                builder.restore(&cut).await.is_err()
            });
        }
        assert_says(
            on_disk().start(Start::Bootstrap).await.unwrap_err(),
            "repeat it, or empty the directory",
        );
        on_disk().restore(&backup).await.unwrap();
        let mut others = [hosts[1].bootstrap(), hosts[2].bootstrap()];
        assert_says(hosts[0].bootstrap().await.unwrap().unwrap_err(), "repeat it, or empty the directory");
        assert_waiting(&mut others).await;
        hosts[0].builder().restore(&backup).await.unwrap();
        assert_formed(&running([hosts[0].bootstrap()].into_iter().chain(others)).await).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_says_that_its_cluster_has_outgrown_its_list() {
    let hosts = hosts(2);
    // Only etcd and earlier releases let such a cluster grow.
    let start = async |at: usize| {
        soon(synod::internal::start_like_etcd(hosts[at].builder()).bootstrap(FIRST)).await.unwrap()
    };
    let first = start(0).await;
    assert!(!details(&first).await.contains("join_only"));
    let second = start(1).await;
    pass(Duration::from_secs(1)).await;
    assert_says(details(&first).await, "join_only");
    assert!(!details(&second).await.contains("join_only"));

    first.stop().await;
    let first = soon(hosts[0].builder().bootstrap(FIRST)).await.unwrap();
    pass(Duration::from_secs(1)).await;
    assert_says(details(&first).await, "join_only");

    first.stop().await;
    let first = soon(hosts[0].builder().options(|it| it.join_only = true).bootstrap(FIRST)).await.unwrap();
    pass(MINUTE).await;
    assert!(!details(&first).await.contains("join_only"));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_cluster_says_that_its_locks_wait_for_an_operator() {
    let (mut hosts, _old, directory) = backed_up(Protocol::Raft).await;
    hosts.iter_mut().for_each(Host::crash);
    restore(&mut hosts[..1], &directory).await;
    let node = hosts[0].declared(hosts[0].bootstrap()).await;
    assert_says(node.locks().try_lock("job").await.unwrap_err(), "resume-locks");
    assert_says(details(&node).await, "resume-locks");
    node.admin().resume_locks(Duration::ZERO).await.unwrap();
    pass(MINUTE).await;
    assert!(!details(&node).await.contains("resume-locks"));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_that_may_only_join_waits_for_its_cluster_after_a_power_cut() {
    for list in [FIRST, PEERS] {
        let mut hosts = hosts(3);
        let named = |host: &Host| host.builder().advertise(format!("{}:7000", host.name));
        let nodes = running(
            hosts.iter().map(|it| tokio::spawn(synod::internal::start_like_etcd(named(it)).bootstrap(list))),
        )
        .await;
        nodes[0].call(&5).await.unwrap();
        pass(Duration::from_secs(6)).await;
        hosts.iter_mut().for_each(Host::crash);
        let volumes = Vec::from_iter(hosts.iter_mut().map(|it| std::mem::take(&mut it.storage)));
        let start = |host: &Host| tokio::spawn(named(host).options(|it| it.join_only = true).bootstrap(list));
        let mut starting = Vec::from_iter(hosts.iter().map(start));
        assert_waiting(&mut starting[..1]).await;
        for at in 1..3 {
            starting[at].abort();
            hosts[at].crash();
            hosts[at].storage = volumes[at].clone();
            starting[at] = start(&hosts[at]);
        }
        let nodes = running(starting).await;
        assert_formed(&nodes).await;
        assert!(!details(&nodes[0]).await.contains("join_only"));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_cluster_grants_locks_after_its_longest_ttl() {
    let (mut hosts, _old, directory) = backed_up(Protocol::Paxos).await;
    hosts.iter_mut().for_each(Host::crash);
    restore(&mut hosts[..1], &directory).await;
    let node = hosts[0]
        .declared(tokio::spawn(
            hosts[0].builder().options(|it| it.max_lock_ttl = Some(MINUTE)).bootstrap(PEERS),
        ))
        .await;
    pass(MINUTE * 3 / 4).await;
    assert_says(node.locks().try_lock("job").await.unwrap_err(), "may still be running");
    pass(MINUTE / 4).await;
    let _lock = node.locks().try_lock("job").await.unwrap();
    assert_says(node.locks().with_ttl(2 * MINUTE).try_lock("long job").await.unwrap_err(), "max_lock_ttl");
}

#[synod_slow::slow]
#[tokio::test]
async fn a_bare_service_does_not_promote_a_learner_that_has_just_stopped() {
    let (root, addresses) = (tempfile::tempdir().unwrap(), [free_address(), free_address()]);
    let [mut first, mut second] = ["1", "2"].map(|it| DataDirectory::open(root.path().join(it)).unwrap());
    first.bootstrap(addresses[0]).unwrap();
    let voter = Node::start(first, (), NodeOptions::new(addresses[0])).await.unwrap();
    let write = async || voter.handle().propose(vec![1].into()).await;
    Wait::DEFAULT.until_async(async || write().await.is_ok()).await;
    let identity = voter.add_learner(second.store(), addresses[1]).await.unwrap();
    second.join(identity).unwrap();
    let learner = Node::start(second, (), NodeOptions::new(addresses[1])).await.unwrap();
    Wait::DEFAULT.until_async(async || learner.status().committed == voter.status().committed).await;
    learner.stop().await;
    pass(Duration::from_millis(300)).await;
    assert_says(soon(voter.promote(2)).await.unwrap_err(), "2");
    soon(write()).await.unwrap();
    voter.stop().await;
}

#[tokio::test]
async fn a_list_with_the_port_of_a_web_server_fails_at_once() {
    let (web, own) = (tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(), free_address());
    let (list, mut open) = ([own, web.local_addr().unwrap()], Vec::new());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = web.accept().await {
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            open.push(stream);
        }
    });
    let storage = synod::MemoryStorage::new();
    let builder = || Node::builder(storage.clone(), super::Sum(0)).listen(own);
    assert_says(
        soon(builder().bootstrap(list.map(|it| it.to_string()))).await.unwrap_err(),
        "correct the list",
    );
    assert_eq!(soon(builder().bootstrap([own.to_string()])).await.unwrap().call(&1).await, Ok(1));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restore_on_a_new_host_stops_nobody_whatever_it_lists() {
    for list in [["db-0:7000", "db-1:7000", "new:7000"], ["db-0:7000", "db-1:7000", "db-2:7000"]] {
        let (mut hosts, _old, directory) = backed_up(Protocol::Raft).await;
        hosts.iter_mut().for_each(Host::crash);
        restore(&mut hosts[2..], &directory).await;
        (hosts[2].name, hosts[2].ip) = ("new".to_owned(), ip(9));
        let restored =
            hosts[2].declared(tokio::spawn(hosts[2].builder().advertise("new:7000").bootstrap(list))).await;
        let old = running([hosts[0].bootstrap(), hosts[1].bootstrap()]).await;
        pass(MINUTE / 4).await;
        old[0].check_ready().await.unwrap();
        restored.check_ready().await.unwrap();
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_trial_with_a_copied_list_never_stops_a_single_node() {
    let (mut hosts, directory) = (hosts(2), tempfile::tempdir().unwrap());
    let original = soon(hosts[0].builder().bootstrap(FIRST)).await.unwrap();
    original.admin().backup(directory.path().join("backup")).await.unwrap();
    original.stop().await;
    restore(&mut hosts[1..], &directory).await;
    let _trial =
        hosts[1].declared(tokio::spawn(hosts[1].builder().advertise("db-1:7000").bootstrap(FIRST))).await;
    let original = soon(hosts[0].builder().bootstrap(FIRST)).await.unwrap();
    pass(MINUTE).await;
    assert_eq!(original.call(&1).await, Ok(1));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn new_nodes_stay_out_of_a_cluster_with_another_name() {
    for running_name in ["shop", ""] {
        let mut hosts = hosts(3);
        let named =
            |host: &Host, name: &str| host.builder().options(|it| it.cluster_name = Some(name.to_owned()));
        let first =
            soon(named(&hosts[0], running_name).advertise("db-0:7000").start(Start::Create)).await.unwrap();
        let mut strangers = [1, 2].map(|at| tokio::spawn(named(&hosts[at], "test").bootstrap(PEERS)));
        assert_waiting(&mut strangers).await;
        assert_eq!(first.members().iter().count(), 1);
        strangers.iter().for_each(tokio::task::JoinHandle::abort);
        hosts[1..].iter_mut().for_each(Host::wipe);

        let _heir = soon(hosts[1].builder().bootstrap(PEERS)).await.unwrap();
        let join =
            |name| soon(named(&hosts[2], name).advertise("db-2:7000").start(Start::join(["db-1:7000"])));
        assert_says(join("test").await.unwrap_err(), &format!("has the cluster name {running_name:?}"));
        join(running_name).await.unwrap();
    }
}
