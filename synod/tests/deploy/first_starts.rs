//! A restored or recovered node waits for a fact, and never stops a cluster that works.

use std::time::Duration;

use synod::{Protocol, Start};

use super::hosts::{FIRST, Host, PEERS, Starting, assert_formed, assert_waiting, hosts, ip, running};
use super::meetings::{MEETING, assert_stopped, named};
use super::restores::{backed_up, restore};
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

/// The node waits while the old cluster serves, and also once that is stopped. After the declaration, it has the sum 5.
async fn assert_waits_for(old: &[SumNode], host: &Host, starting: Starting) {
    let mut starting = [starting];
    assert_waiting(&mut starting).await;
    assert_says(host.declare_lost().await.unwrap_err(), "still works on db-");
    for node in old {
        assert_eq!(node.ask(&Total).await, Ok(105));
    }
    for node in old {
        node.stop().await;
    }
    assert_waiting(&mut starting).await;
    let [starting] = starting;
    let node = host.declared(starting).await;
    assert_eq!(node.ask(&Total).await, Ok(5));
    assert_says(host.declare_lost().await.unwrap_err(), "is running");
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_member_starts_once_another_member_answers_as_empty() {
    for protocol in PROTOCOLS {
        let (mut hosts, _old) = restored_member(protocol).await;
        let mut starting = [hosts[0].bootstrap()];
        assert_waiting(&mut starting).await;
        hosts[1..].iter_mut().for_each(Host::wipe);
        assert_waiting(&mut starting).await;
        assert_formed(&running(starting.into_iter().chain([hosts[1].bootstrap()])).await).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_stale_record_that_leads_to_the_restored_member_itself_is_no_fact() {
    let (mut hosts, _) = restored_member(Protocol::Raft).await;
    hosts[1..].iter_mut().for_each(Host::crash);
    hosts[1].network.set_records(&hosts[1].name, [hosts[0].ip]);
    assert_waiting(&mut [tokio::spawn(named(&hosts[0]).start(Start::Existing))]).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_member_waits_behind_a_firewall_that_resets_its_connections() {
    for (protocol, list) in PROTOCOLS.into_iter().flat_map(|it| [(it, PEERS), (it, FIRST)]) {
        let (hosts, old) = restored_member(protocol).await;
        hosts[1..].iter().for_each(|it| it.network.reject_incoming(&hosts[0].network));
        assert_waits_for(&old, &hosts[0], tokio::spawn(hosts[0].builder().bootstrap(list))).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_member_waits_while_all_old_nodes_crash_and_return() {
    for (protocol, like_etcd) in PROTOCOLS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let (mut hosts, _old) = restored_member(protocol).await;
        let start = |host: &Host| match like_etcd {
            true => tokio::spawn(synod::internal::start_like_etcd(host.builder()).bootstrap(FIRST)),
            false => host.bootstrap(),
        };
        let mut starting = [start(&hosts[0])];
        assert_waiting(&mut starting).await;
        hosts[1..].iter_mut().for_each(Host::crash);
        assert_waiting(&mut starting).await;
        starting[0].abort();
        hosts[0].crash();
        starting = [start(&hosts[0])];
        assert_waiting(&mut starting).await;
        let (old, [starting]) = (running(hosts[1..].iter().map(Host::bootstrap)).await, starting);
        assert_waits_for(&old, &hosts[0], starting).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn like_etcd_a_member_that_nobody_calls_serves_at_once_and_stops_no_old_member() {
    for protocol in PROTOCOLS {
        let (mut hosts, _) = restored_member(protocol).await;
        hosts[1..].iter_mut().for_each(Host::crash);
        let restored =
            soon(synod::internal::start_like_etcd(hosts[0].builder()).bootstrap(FIRST)).await.unwrap();
        assert_eq!(restored.ask(&Total).await, Ok(5));
        let old = running(hosts[1..].iter().map(Host::bootstrap)).await;
        assert_stopped(&[restored]).await;
        assert_eq!(old[0].call(&1).await, Ok(106));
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
        assert_waits_for(&old, &hosts[0], starting).await;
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
        hosts[0].ip = ip(8);
        assert_waits_for(&old[1..], &hosts[0], tokio::spawn(moved.start(Start::Existing))).await;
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
        assert_waits_for(&old, &hosts[0], tokio::spawn(hosts[0].builder().bootstrap(FIRST))).await;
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
        assert_waits_for(&old, &hosts[0], starting).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_quorum_that_returns_in_time_goes_on() {
    let (mut hosts, mut old) = restored_member(Protocol::Raft).await;
    hosts[1].crash();
    pass(MEETING).await;
    let starting = hosts[0].bootstrap();
    pass(Duration::from_secs(3)).await;
    old[0] = running([hosts[1].bootstrap()]).await.remove(0);
    assert_waits_for(&old, &hosts[0], starting).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_trial_waits_when_it_gets_the_address_or_the_name_of_a_member() {
    for has_moved in [true, false] {
        let (mut hosts, directory) = (hosts(3), tempfile::tempdir().unwrap());
        let in_production =
            |it: &Host| it.builder().options(|it| it.cluster_name = Some("production".to_owned()));
        let old = running(hosts.iter().map(|it| tokio::spawn(in_production(it).bootstrap(PEERS)))).await;
        old[0].call(&5).await.unwrap();
        old[0].admin().backup(directory.path().join("backup")).await.unwrap();
        restore(&mut hosts[..1], &directory).await;
        old[1].call(&100).await.unwrap();
        let with_name = |name: &str| hosts[0].builder().options(|it| it.cluster_name = Some(name.to_owned()));
        let trial = match has_moved {
            true => soon(hosts[0].builder().listen("10.0.0.1:7001").bootstrap(["10.0.0.1:7001"])).await,
            false => soon(with_name("trial").bootstrap(FIRST)).await,
        };
        pass(MEETING).await;
        trial.unwrap().stop().await;

        assert_waits_for(&old[1..], &hosts[0], tokio::spawn(with_name("production").bootstrap(PEERS))).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn an_old_node_without_a_quorum_stops_once_the_other_hosts_run_the_new_cluster() {
    for protocol in PROTOCOLS {
        let (mut hosts, old) = restored_member(protocol).await;
        hosts[1].wipe();
        let mut starting = [hosts[0].bootstrap()];
        assert_waiting(&mut starting).await;
        assert!(!old[1].handle().status().stopped);
        let new = running(starting.into_iter().chain([hosts[1].bootstrap()])).await;
        assert_stopped(&old[1..]).await;
        assert_eq!(new[0].call(&1).await, Ok(6));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn an_old_site_that_was_down_at_the_first_start_stops_although_it_boots_first_later() {
    let (mut hosts, _) = restored_member(Protocol::Raft).await;
    hosts[1..].iter_mut().for_each(Host::crash);
    assert_eq!(hosts[0].declared(hosts[0].bootstrap()).await.call(&1).await, Ok(6));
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
async fn an_emptied_member_that_is_called_creates_no_cluster_unless_it_has_another_name() {
    for has_quorum in [true, false] {
        let (mut hosts, old, _) = backed_up(Protocol::Raft).await;
        hosts[..if has_quorum { 1 } else { 2 }].iter_mut().for_each(Host::wipe);
        for start in [Start::Bootstrap, Start::Create] {
            assert_says(soon(named(&hosts[0]).start(start)).await.unwrap_err(), "join through db-");
        }
        let builder = named(&hosts[0]).options(|it| it.cluster_name = Some("new".to_owned()));
        assert_eq!(soon(builder.start(Start::Bootstrap)).await.unwrap().call(&1).await, Ok(1));
        assert!(!old[2].handle().status().stopped);
    }
}
