//! A cluster stops for a restore or a recovery that has replaced it by a fact, and for no other.

use std::time::Duration;

use futures_util::future::join_all;
use synod::{NodeBuilder, Protocol, Start};

use super::hosts::{Host, PEERS, Starting, assert_formed, assert_refused, assert_waiting, running};
use super::restores::{backed_up, restore};
use super::{PROTOCOLS, Sum, SumNode, Total, assert_says, pass, soon};

/// Two clusters meet well within this time.
pub(super) const MEETING: Duration = Duration::from_secs(10);
const NEW_SITE: [&str; 3] = ["db-2:7000", "db-3:7000", "db-4:7000"];

pub(super) fn named(host: &Host) -> NodeBuilder<Sum> {
    host.builder().advertise(format!("{}:7000", host.name))
}

fn join_only(host: &Host) -> Starting {
    tokio::spawn(host.builder().options(|it| it.join_only = true).bootstrap(PEERS))
}

pub(super) async fn assert_stopped(nodes: &[SumNode]) {
    for node in nodes {
        assert_says(soon(node.stopped()).await.unwrap(), "another cluster. First save");
    }
}

/// Starts a restored or recovered node by a declaration, while it and the other hosts refuse each other's connections.
pub(super) async fn start_unseen(hosts: &[Host], at: usize, list: &[&str]) -> SumNode {
    let own = &hosts[at].network;
    hosts.iter().filter(|it| it.name != hosts[at].name).for_each(|it| own.reject(&it.network));
    let node = hosts[at].declared(tokio::spawn(named(&hosts[at]).bootstrap([list.join(",")]))).await;
    own.heal();
    node
}

fn cut_uplink(hosts: &[Host]) {
    for (old, new) in hosts[..2].iter().flat_map(|old| hosts[2..].iter().map(move |new| (old, new))) {
        old.network.cut(&new.network);
        new.network.cut(&old.network);
    }
}

/// The two old nodes are cut off with the sum 105. The recovered one has two new hosts, and the sum 6.
async fn two_sites(protocol: Protocol) -> (Vec<Host>, Vec<SumNode>, Vec<SumNode>) {
    let (mut hosts, mut old, _) = backed_up(protocol).await;
    hosts.extend([hosts[0].another(3), hosts[0].another(4)]);
    cut_uplink(&hosts);
    hosts[2].crash();
    old.pop();
    assert_eq!(old[0].call(&100).await, Ok(105));
    hosts[2].builder().recover().await.unwrap();
    let starting = Vec::from_iter(hosts[2..].iter().map(|it| tokio::spawn(it.builder().bootstrap(NEW_SITE))));
    hosts[2].declare_lost().await.unwrap();
    let new = running(starting).await;
    assert_eq!(new[1].call(&1).await, Ok(6));
    (hosts, old, new)
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_old_site_stops_when_its_uplink_returns_and_its_data_can_be_saved() {
    for protocol in PROTOCOLS {
        let (mut hosts, old, new) = two_sites(protocol).await;
        hosts[0].network.heal();
        assert_stopped(&old).await;
        assert_eq!(new[2].call(&1).await, Ok(7));

        cut_uplink(&hosts);
        let existing = tokio::spawn(named(&hosts[1]).start(Start::Existing));
        let mut restarted = [hosts[0].bootstrap(), existing];
        assert_waiting(&mut restarted).await;
        hosts[0].network.heal();
        soon(join_all(restarted)).await.into_iter().for_each(|it| assert_refused(it.unwrap()));

        let mut spare = hosts[0].another(5);
        spare.storage = std::mem::take(&mut hosts[0].storage);
        spare.builder().recover().await.unwrap();
        let saved = soon(spare.builder().bootstrap(["db-5:7000"])).await.unwrap();
        assert_eq!(saved.ask(&Total).await, Ok(105));
        let joined = soon(named(&hosts[0]).bootstrap(NEW_SITE)).await.unwrap();
        assert_eq!(joined.call(&1).await, Ok(8));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_recovery_still_wins_after_a_power_cut_and_a_new_disk_in_its_host() {
    let (mut hosts, old, _) = two_sites(Protocol::Raft).await;
    pass(MEETING).await;
    hosts[2..].iter_mut().for_each(Host::crash);
    hosts[2].wipe();
    let new = running(hosts[2..].iter().map(|it| tokio::spawn(it.builder().bootstrap(NEW_SITE)))).await;
    hosts[0].network.heal();
    assert_stopped(&old).await;
    assert_eq!(new[0].call(&1).await, Ok(7));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_later_of_two_recoveries_wins() {
    let (mut hosts, _old, first) = two_sites(Protocol::Paxos).await;
    pass(Duration::from_secs(1)).await;
    hosts[4].crash();
    hosts[4].builder().recover().await.unwrap();
    let second = start_unseen(&hosts, 4, &NEW_SITE).await;
    cut_uplink(&hosts);
    assert_stopped(&first[..2]).await;

    // The host of the first recovery joins the second, and then gets its earlier volume back.
    let earlier = std::mem::take(&mut hosts[2].storage);
    hosts[3].wipe();
    let _joined = running(hosts[2..4].iter().map(|it| tokio::spawn(it.builder().bootstrap(NEW_SITE)))).await;
    hosts[2].crash();
    hosts[2].storage = earlier;
    assert_refused(soon(hosts[2].builder().bootstrap(NEW_SITE)).await);
    assert_eq!(second.call(&1).await, Ok(7));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn either_side_can_be_kept_with_join_only() {
    for (protocol, keeps_old) in PROTOCOLS.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let (mut hosts, old, directory) = backed_up(protocol).await;
        let cluster = old[0].identity().cluster;
        hosts.iter_mut().for_each(Host::crash);
        restore(&mut hosts[..1], &directory).await;
        let _restored = hosts[0].declared(join_only(&hosts[0])).await;
        for node in running(hosts[1..].iter().map(join_only)).await {
            soon(node.stopped()).await.unwrap();
        }
        hosts.iter_mut().for_each(Host::crash);
        let volume = hosts[0].storage.clone();
        hosts[if keeps_old { 0..1 } else { 1..3 }].iter_mut().for_each(Host::wipe);
        let nodes = running(hosts.iter().map(join_only)).await;
        assert_formed(&nodes).await;
        assert_eq!(nodes[0].identity().cluster == cluster, keeps_old);
        if keeps_old {
            // The discarded restore has replaced a former member, and not the current one.
            hosts[0].crash();
            hosts[0].storage = volume;
            assert_refused(soon(join_only(&hosts[0])).await.unwrap());
            pass(MEETING).await;
            assert_eq!(nodes[1].call(&1).await, Ok(9));
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_trial_that_lists_the_original_disturbs_neither_its_restart_nor_a_replacement() {
    for protocol in PROTOCOLS {
        let (mut hosts, _, directory) = backed_up(protocol).await;
        hosts.iter_mut().for_each(Host::crash);
        let mut trial = [hosts[0].another(3)];
        restore(&mut trial, &directory).await;
        let start = || tokio::spawn(trial[0].builder().bootstrap([PEERS[0], "db-3:7000"]));
        let copy = trial[0].declared(start()).await;
        let mut original = running(hosts.iter().map(Host::bootstrap)).await;
        pass(MEETING).await;
        assert_eq!(original[0].ask(&Total).await, Ok(5));
        hosts[2].wipe();
        original[2] = running([hosts[2].bootstrap()]).await.remove(0);
        assert_formed(&original).await;
        copy.stop().await;
        assert_eq!(running([start()]).await[0].call(&100).await, Ok(105));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_trial_on_the_host_of_a_removed_member_stops_not_even_a_node_that_has_missed_the_removal() {
    let (mut hosts, nodes, directory) = backed_up(Protocol::Raft).await;
    hosts.push(hosts[0].another(3));
    let fourth = soon(named(&hosts[3]).bootstrap(PEERS)).await.unwrap();
    pass(Duration::from_secs(1)).await;
    hosts[2].crash();
    let leaving = fourth.identity().id.get();
    let fifth = hosts[0].another(4);
    let learner = soon(named(&fifth).options(|it| it.votes = false).bootstrap(PEERS)).await.unwrap();
    nodes[0].admin().remove(nodes[2].identity().id.get()).await.unwrap();
    // From here on, the learner misses everything.
    hosts[..2].iter().chain([&hosts[3]]).for_each(|it| it.network.reject(&fifth.network));
    nodes[0].admin().remove(leaving).await.unwrap();
    hosts[3].wipe();
    let mut trial = [hosts[0].another(3)];
    restore(&mut trial, &directory).await;
    let trial = soon(trial[0].builder().bootstrap(["db-3:7000"])).await.unwrap();
    pass(MEETING).await;
    fifth.network.heal();
    pass(MEETING).await;
    assert_eq!((learner.call(&1).await, trial.call(&2).await), (Ok(6), Ok(7)));
}

/// Host 3 has replaced host 2 while host 0 was down. Returns the cluster's nodes, and the trial on host 2.
async fn trial_after_a_missed_replacement(protocol: Protocol) -> (Vec<Host>, Vec<SumNode>, SumNode) {
    let (mut hosts, mut nodes, directory) = backed_up(protocol).await;
    hosts.push(hosts[0].another(3));
    hosts[0].crash();
    // As a voter, it would turn the replacement into a removal, which a dead voter forbids.
    let fourth = soon(named(&hosts[3]).options(|it| it.votes = false).bootstrap(PEERS)).await.unwrap();
    fourth.admin().replace(nodes[2].identity().id.get(), fourth.identity().id.get()).await.unwrap();
    restore(&mut hosts[2..3], &directory).await;
    let trial = soon(hosts[2].builder().bootstrap(["db-2:7000"])).await.unwrap();

    // The returning node meets the trial first, and the only voter that it knows is silent.
    hosts[1].crash();
    hosts[3].network.isolate();
    nodes.push(fourth);
    (hosts, nodes, trial)
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_trial_on_a_replaced_host_spares_a_node_that_returns_while_another_is_down() {
    for protocol in PROTOCOLS {
        let (hosts, _nodes, trial) = trial_after_a_missed_replacement(protocol).await;
        let returning = hosts[0].bootstrap();
        pass(MEETING).await;
        hosts[3].network.heal();
        let returned = running([returning]).await;
        pass(MEETING).await;
        assert_eq!((returned[0].call(&1).await, trial.call(&2).await), (Ok(6), Ok(7)));
    }
}

/// Host 3 has joined the cluster, and is then restored from a backup that names it.
async fn restored_fourth_host(list: &[&str]) -> (Vec<Host>, Vec<SumNode>, SumNode) {
    let (mut hosts, old, directory) = backed_up(Protocol::Raft).await;
    hosts.push(hosts[0].another(3));
    let _fourth = soon(named(&hosts[3]).bootstrap(PEERS)).await.unwrap();
    pass(MEETING).await;
    std::fs::remove_file(directory.path().join("backup")).unwrap();
    old[0].admin().backup(directory.path().join("backup")).await.unwrap();
    restore(&mut hosts[3..], &directory).await;
    let restored = start_unseen(&hosts, 3, list).await;
    (hosts, old, restored)
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_cluster_that_was_restored_on_new_hosts_forgets_the_old_ones() {
    let (mut old, _, directory) = backed_up(Protocol::Raft).await;
    old.iter_mut().for_each(Host::crash);
    let mut hosts = [3, 4, 5].map(|it| old[0].another(it));
    let start = |it: &Host| tokio::spawn(it.builder().bootstrap(["db-3:7000", "db-4:7000", "db-5:7000"]));
    restore(&mut hosts[..1], &directory).await;
    let _restored = running(hosts.iter().map(start)).await;
    pass(MEETING).await;
    hosts[0].crash();
    hosts[1..].iter_mut().for_each(Host::wipe);
    hosts[0].builder().recover().await.unwrap();
    assert_eq!(running(hosts.iter().map(start)).await[0].call(&1).await, Ok(6));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_that_an_outdated_backup_lets_start_stops_nobody_and_yields() {
    for protocol in PROTOCOLS {
        let (mut hosts, old, directory) = backed_up(protocol).await;
        hosts.push(hosts[0].another(3));
        let _fourth = soon(named(&hosts[3]).bootstrap(PEERS)).await.unwrap();
        pass(MEETING).await;
        restore(&mut hosts[3..], &directory).await;
        hosts[3].network.isolate();
        let restored = soon(hosts[3].builder().bootstrap(["db-3:7000"])).await.unwrap();
        hosts[3].network.heal();
        assert_stopped(&[restored]).await;
        assert_eq!(old[0].call(&1).await, Ok(6));
        assert_refused(soon(hosts[3].builder().bootstrap(["db-3:7000"])).await);
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_single_node_with_another_cluster_name_serves_at_the_address_of_a_dead_member() {
    for (is_restored, starts_unseen) in [(false, true), (false, false), (true, false)] {
        let (mut hosts, nodes, directory) = backed_up(Protocol::Raft).await;
        hosts[2].wipe();
        if is_restored {
            restore(&mut hosts[2..], &directory).await;
        }
        if starts_unseen {
            hosts[2].network.isolate();
        }
        let builder = hosts[2].builder().options(|it| it.cluster_name = Some("test".to_owned()));
        let single = soon(builder.bootstrap(["db-2:7000"])).await.unwrap();
        hosts[2].network.heal();
        pass(MEETING).await;
        assert_eq!(single.call(&100).await, Ok(if is_restored { 105 } else { 100 }));
        assert_eq!(nodes[0].call(&1).await, Ok(6));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_single_node_at_the_address_of_a_member_stops_until_it_has_another_name() {
    let (mut hosts, nodes, _) = backed_up(Protocol::Raft).await;
    hosts[2].wipe();
    hosts[2].network.isolate();
    let single = soon(named(&hosts[2]).start(Start::Bootstrap)).await.unwrap();
    assert_eq!(single.call(&100).await, Ok(100));
    hosts[2].network.heal();
    assert_stopped(&[single]).await;
    assert_refused(soon(named(&hosts[2]).start(Start::Bootstrap)).await);
    let renamed = named(&hosts[2]).options(|it| it.cluster_name = Some("test".to_owned()));
    let single = soon(renamed.start(Start::Bootstrap)).await.unwrap();
    pass(MEETING).await;
    assert_eq!((single.call(&1).await, nodes[0].call(&1).await), (Ok(101), Ok(6)));
}

#[tokio::test(start_paused = true)]
async fn a_restore_uses_a_directory_in_which_a_node_has_only_waited() {
    let (mut hosts, _old, directory) = backed_up(Protocol::Raft).await;
    let [backup, data] = ["backup", "data"].map(|it| directory.path().join(it));
    hosts[..2].iter_mut().for_each(Host::wipe);
    // This node has asked to join a cluster that has no quorum.
    let asking = join_only(&hosts[0]);
    pass(Duration::from_secs(2)).await;
    asking.abort();
    hosts.iter_mut().for_each(Host::crash);
    hosts[0].builder().restore(&backup).await.unwrap();
    assert_eq!(hosts[0].declared(join_only(&hosts[0])).await.ask(&Total).await, Ok(5));

    tokio::time::resume();
    drop(synod::DataDirectory::open(&data).unwrap());
    let on_disk = || crate::support::local::<Sum>(&data);
    on_disk().restore(&backup).await.unwrap();
    assert_says(on_disk().restore(&backup).await.unwrap_err(), "not empty");
    assert_eq!(on_disk().start(Start::Existing).await.unwrap().ask(&Total).await, Ok(5));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_old_site_can_be_kept_although_the_new_one_has_another_list() {
    let (mut hosts, old, _new) = two_sites(Protocol::Raft).await;
    hosts[0].network.heal();
    assert_stopped(&old).await;
    hosts[2..].iter_mut().for_each(Host::wipe);
    for node in &running(hosts.iter().map(join_only)).await {
        assert_eq!(node.ask(&Total).await, Ok(105));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn stopped_nodes_wait_for_a_restored_host_that_they_never_listed_until_it_is_declared_lost() {
    let (mut hosts, old, _restored) = restored_fourth_host(&PEERS).await;
    assert_stopped(&old).await;
    assert_refused(soon(hosts[0].bootstrap()).await.unwrap());
    hosts[3].crash();
    let mut waiting = Vec::from_iter(hosts[..3].iter().map(Host::bootstrap));
    assert_waiting(&mut waiting).await;
    for host in &hosts[..3] {
        host.declare_lost().await.unwrap();
    }
    let old = running(waiting).await;
    assert_eq!(old[0].call(&1).await, Ok(6));

    // The later declaration wins.
    assert_refused(soon(named(&hosts[3]).bootstrap(PEERS)).await);
    pass(MEETING).await;
    assert_eq!(old[0].call(&1).await, Ok(7));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn an_old_node_that_reaches_no_voter_prevents_no_declaration_and_stops() {
    let (mut hosts, _old, _) = backed_up(Protocol::Raft).await;
    let fourth = hosts[0].another(3);
    let learner = soon(named(&fourth).options(|it| it.votes = false).bootstrap(PEERS)).await.unwrap();
    pass(MEETING).await;
    hosts.iter_mut().for_each(Host::crash);
    hosts[0].builder().recover().await.unwrap();
    let mut recovered = [tokio::spawn(hosts[0].builder().bootstrap([PEERS[0], "db-3:7000"]))];
    assert_waiting(&mut recovered).await;
    let [recovered] = recovered;
    let recovered = hosts[0].declared(recovered).await;
    assert_stopped(&[learner]).await;
    assert_eq!(recovered.call(&1).await, Ok(6));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_recovered_node_that_lists_only_itself_stops_the_old_site_when_that_returns() {
    let (mut hosts, old, _) = backed_up(Protocol::Raft).await;
    cut_uplink(&hosts);
    hosts[2].crash();
    hosts[2].builder().recover().await.unwrap();
    let recovered = hosts[2].declared(tokio::spawn(hosts[2].builder().bootstrap(["db-2:7000"]))).await;
    hosts[2].network.heal();
    assert_stopped(&old[..2]).await;
    assert_eq!(recovered.call(&1).await, Ok(6));
}
