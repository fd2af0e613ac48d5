//! A node that starts never stops a cluster that works.

use std::time::Duration;

use synod::{Protocol, Start};

use super::hosts::{FIRST, Host, PEERS, Starting, assert_formed, assert_waiting, hosts, running};
use super::restores::{backed_up, restore};
use super::takeovers::{MEETING, assert_stopped, named};
use super::{PROTOCOLS, SumNode, Total, assert_says, pass, soon};

/// Host 0 has been emptied and restored. The others have acknowledged a write since the backup.
async fn restored_member(protocol: Protocol) -> (Vec<Host>, Vec<SumNode>) {
    let (mut hosts, mut old, directory) = backed_up(protocol).await;
    hosts[0].wipe();
    old.remove(0);
    assert_eq!(old[0].call(&100).await, Ok(105));
    restore(&mut hosts[..1], &directory).await;
    (hosts, old)
}

/// The node waits while the old cluster serves, and starts with the sum 5 once that is stopped.
async fn assert_waits_for(old: &[SumNode], starting: Starting) -> Vec<SumNode> {
    let mut starting = [starting];
    assert_waiting(&mut starting).await;
    for node in old {
        assert_eq!(node.ask(&Total).await, Ok(105));
    }
    for node in old {
        node.stop().await;
    }
    let started = running(starting).await;
    assert_eq!(started[0].ask(&Total).await, Ok(5));
    started
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_member_waits_until_its_working_cluster_is_stopped() {
    for protocol in PROTOCOLS {
        let (mut hosts, old) = restored_member(protocol).await;
        let restored = assert_waits_for(&old, hosts[0].bootstrap()).await;
        hosts[1..].iter_mut().for_each(Host::wipe);
        assert_formed(&[restored, running(hosts[1..].iter().map(Host::bootstrap)).await].concat()).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_member_also_waits_if_it_lists_no_other_member() {
    for (protocol, has_list) in PROTOCOLS.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let (hosts, old) = restored_member(protocol).await;
        let starting = match has_list {
            true => tokio::spawn(hosts[0].builder().bootstrap(FIRST)),
            false => tokio::spawn(named(&hosts[0]).start(Start::Bootstrap)),
        };
        assert_waits_for(&old, starting).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_recovered_member_asks_the_members_in_its_data_although_they_cannot_reach_it_yet() {
    for protocol in PROTOCOLS {
        let (mut hosts, old, _) = backed_up(protocol).await;
        hosts[0].crash();
        assert_eq!(old[1].call(&100).await, Ok(105));
        hosts[0].builder().recover().await.unwrap();
        // The host has a new address, and its name still leads to the old one.
        let moved = named(&hosts[0]).listen("10.0.0.9:7000");
        assert_waits_for(&old[1..], tokio::spawn(moved.start(Start::Existing))).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_quorum_that_has_yet_to_elect_its_leader_goes_on() {
    for protocol in PROTOCOLS {
        let (mut hosts, _) = restored_member(protocol).await;
        hosts[1..].iter_mut().for_each(Host::crash);
        let slow = |it: &Host| it.builder().options(|it| it.consensus.election_timeout = MEETING);
        let old = running(hosts[1..].iter().map(|it| tokio::spawn(slow(it).bootstrap(PEERS)))).await;
        assert_eq!(old[0].status().leader, None);
        assert_waits_for(&old, tokio::spawn(hosts[0].builder().bootstrap(FIRST))).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_waiting_node_takes_neither_a_restart_nor_a_partition_for_a_stop() {
    for list in [PEERS, FIRST] {
        let (mut hosts, mut old) = restored_member(Protocol::Raft).await;
        let mut starting = [tokio::spawn(hosts[0].builder().bootstrap(list))];
        assert_waiting(&mut starting).await;

        hosts[1].crash();
        assert_waiting(&mut starting).await;
        starting[0].abort();
        hosts[0].crash();
        starting = [tokio::spawn(hosts[0].builder().bootstrap(list))];
        assert_waiting(&mut starting).await;
        old[0] = running([hosts[1].bootstrap()]).await.remove(0);

        hosts[0].network.isolate();
        assert_waiting(&mut starting).await;
        hosts[0].network.heal();
        let [starting] = starting;
        assert_waits_for(&old, starting).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_quorum_that_returns_in_time_goes_on() {
    let (mut hosts, mut old) = restored_member(Protocol::Raft).await;
    hosts[1].crash();
    pass(MEETING).await;
    // The last old node learns of the takeover, and waits for newer members before it stops.
    let starting = hosts[0].bootstrap();
    pass(Duration::from_secs(3)).await;
    old[0] = running([hosts[1].bootstrap()]).await.remove(0);
    assert_waits_for(&old, starting).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_trial_waits_when_it_gets_the_address_or_the_name_of_a_member() {
    for has_moved in [true, false] {
        let (hosts, old) = restored_member(Protocol::Raft).await;
        let with_name = |name: &str| hosts[0].builder().options(|it| it.cluster_name = Some(name.to_owned()));
        let trial = match has_moved {
            true => soon(hosts[0].builder().listen("10.0.0.1:7001").bootstrap(["10.0.0.1:7001"])).await,
            false => soon(with_name("trial").bootstrap(FIRST)).await,
        };
        pass(MEETING).await;
        trial.unwrap().stop().await;

        let mut restarted = Vec::new();
        for (node, host) in old.iter().zip(&hosts[1..]) {
            node.stop().await;
            let builder = host.builder().options(|it| it.cluster_name = Some("production".to_owned()));
            restarted.push(soon(builder.bootstrap(PEERS)).await.unwrap());
        }
        assert_waits_for(&restarted, tokio::spawn(with_name("production").bootstrap(PEERS))).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_member_starts_next_to_an_old_node_without_a_quorum_and_stops_it() {
    for (protocol, list) in PROTOCOLS.into_iter().flat_map(|it| [(it, PEERS), (it, FIRST)]) {
        let (mut hosts, old) = restored_member(protocol).await;
        hosts[1].wipe();
        pass(MEETING).await;
        let restored = soon(hosts[0].builder().bootstrap(list)).await.unwrap();
        assert_stopped(&old[1..]).await;
        assert_eq!(restored.call(&1).await, Ok(6));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn an_old_site_that_was_down_at_the_first_start_stops_although_it_boots_first_later() {
    let (mut hosts, _) = restored_member(Protocol::Raft).await;
    hosts[1..].iter_mut().for_each(Host::crash);
    // This is the manual's way past silent peers. The next start has the usual list again.
    assert_eq!(soon(hosts[0].builder().bootstrap(FIRST)).await.unwrap().call(&1).await, Ok(6));
    hosts[0].crash();
    let old = running(hosts[1..].iter().map(Host::bootstrap)).await;
    assert_eq!(old[0].ask(&Total).await, Ok(105));
    let restored = running([hosts[0].bootstrap()]).await;
    assert_stopped(&old).await;
    assert_eq!(restored[0].ask(&Total).await, Ok(6));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_address_behind_a_name_identifies_no_member() {
    // First the member has a name and the restored node has none, and then the other way round.
    for (old_list, new_list) in
        [(PEERS, ["10.0.0.1:7000"]), (["10.0.0.1:7000 10.0.0.2:7000 10.0.0.3:7000"], FIRST)]
    {
        let (mut hosts, directory) = (hosts(3), tempfile::tempdir().unwrap());
        let start = |it: &Host| tokio::spawn(it.builder().bootstrap(old_list));
        let old = running(hosts.iter().map(start)).await;
        old[0].admin().backup(directory.path().join("backup")).await.unwrap();
        pass(MEETING).await;
        restore(&mut hosts[..1], &directory).await;
        let trial = soon(hosts[0].builder().bootstrap(new_list)).await.unwrap();
        pass(MEETING).await;
        assert_eq!((old[1].call(&1).await, trial.call(&2).await), (Ok(1), Ok(2)));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_host_that_boots_on_the_data_of_an_earlier_trial_stops_nobody() {
    let (mut hosts, _) = restored_member(Protocol::Raft).await;
    hosts.iter_mut().for_each(Host::crash);
    let volumes = Vec::from_iter(hosts[1..].iter_mut().map(|it| std::mem::take(&mut it.storage)));
    assert_formed(&running(hosts.iter().map(Host::bootstrap)).await).await;

    hosts.iter_mut().for_each(Host::crash);
    hosts[1..].iter_mut().zip(volumes).for_each(|(host, volume)| host.storage = volume);
    let nodes = running(hosts.iter().map(Host::bootstrap)).await;
    pass(MEETING).await;
    assert_eq!(nodes[1].call(&1).await, Ok(106));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn an_emptied_member_creates_no_cluster_unless_the_old_one_is_lost_or_has_another_name() {
    for is_lost in [true, false] {
        let (mut hosts, old, _) = backed_up(Protocol::Raft).await;
        hosts[0].wipe();
        assert_says(soon(named(&hosts[0]).start(Start::Bootstrap)).await.unwrap_err(), "join through db-");
        assert_eq!(old[1].call(&1).await, Ok(6));
        if is_lost {
            hosts[1].wipe();
            pass(MEETING).await;
        }
        let builder = named(&hosts[0]).options(|it| it.cluster_name = (!is_lost).then(|| "new".to_owned()));
        assert_eq!(soon(builder.start(Start::Bootstrap)).await.unwrap().call(&1).await, Ok(1));
    }
}
