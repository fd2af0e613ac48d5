//! A cluster grows from one node, and that node is replaced.

use std::time::Duration;

use synod::internal::start_like_etcd;
use synod::{Protocol, Start};
use tokio::time::Instant;

use super::hosts::{
    FIRST, Host, PEERS, assert_formed, assert_refused, assert_waiting, hosts_with, members, running,
};
use super::meetings::named;
use super::{PROTOCOLS, SumNode, Total, assert_says, pass, soon};

/// A cluster with the sum 5 that has grown from a node whose list names only itself, as in etcd and in release 7. Returns that list too.
async fn grown(
    protocol: Protocol,
    count: u8,
    has_names: bool,
) -> (Vec<Host>, Vec<SumNode>, [&'static str; 1]) {
    let (hosts, mut nodes) = (hosts_with(protocol, count), Vec::new());
    let list = if has_names { FIRST } else { ["10.0.0.1:7000"] };
    for host in &hosts {
        let (name, begun) = (has_names.then(|| format!("{}:7000", host.name)), Instant::now());
        let builder = name.into_iter().fold(host.builder(), synod::NodeBuilder::advertise);
        nodes.push(soon(start_like_etcd(builder).bootstrap(list)).await.unwrap());
        assert!(nodes.len() > 1 || begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
    }
    nodes[0].call(&5).await.unwrap();
    (hosts, nodes, list)
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_founder_that_could_create_a_second_cluster_admits_nobody_until_its_settings_change() {
    for (protocol, has_list) in PROTOCOLS.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut hosts = hosts_with(protocol, 3);
        let alone = async |host: &Host| match has_list {
            true => soon(host.builder().bootstrap(FIRST)).await,
            false => soon(named(host).start(Start::Bootstrap)).await,
        };
        let first = alone(&hosts[0]).await.unwrap();
        assert_eq!(first.call(&5).await, Ok(5));
        assert_says(
            soon(hosts[1].bootstrap()).await.unwrap().unwrap_err(),
            "restart it with all voters in `bootstrap`",
        );
        first.stop().await;
        let nodes = running(hosts.iter().map(Host::bootstrap)).await;
        assert_formed(&nodes).await;

        hosts.iter_mut().for_each(Host::crash);
        assert_says(alone(&hosts[0]).await.unwrap_err(), "these settings would create a second cluster");
        hosts[0].wipe();
        let mut starting = [hosts[0].bootstrap()];
        assert_waiting(&mut starting).await;
        let nodes = running(starting.into_iter().chain(hosts[1..].iter().map(Host::bootstrap))).await;
        assert_eq!(nodes[0].call(&1).await, Ok(9));
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_created_only_once() {
    let hosts = hosts_with(Protocol::Raft, 2);
    let first = soon(named(&hosts[0]).start(Start::Create)).await.unwrap();
    let second = soon(named(&hosts[1]).start(Start::join(PEERS))).await.unwrap();
    assert_eq!(second.call(&5).await, Ok(5));
    first.stop().await;
    assert_says(soon(named(&hosts[0]).start(Start::Create)).await.unwrap_err(), "`Start::Existing`");
    assert_eq!(soon(named(&hosts[0]).start(Start::Existing)).await.unwrap().call(&1).await, Ok(6));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_replaced_node_whose_list_names_only_itself_joins_the_cluster_that_has_grown_from_it() {
    for (protocol, has_names) in PROTOCOLS.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let (mut hosts, mut nodes, list) = grown(protocol, 3, has_names).await;
        for (sum, downtime_ms) in (6..).zip([0, 130, 5000]) {
            hosts[0].wipe();
            pass(Duration::from_millis(downtime_ms)).await;
            nodes[0] = soon(hosts[0].builder().bootstrap(list)).await.unwrap();
            assert_eq!(nodes[0].call(&1).await, Ok(sum));
            pass(Duration::from_secs(2)).await;
            let votes: Vec<_> = members(&nodes[1]).await.into_iter().map(|(_, votes)| votes).collect();
            assert_eq!(votes, [true; 3]);
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_replaced_first_node_waits_for_a_survivor_without_a_quorum_also_after_a_restart() {
    for protocol in PROTOCOLS {
        let (mut hosts, _old, list) = grown(protocol, 2, true).await;
        hosts[0].wipe();
        let mut starting = [tokio::spawn(hosts[0].builder().bootstrap(list))];
        assert_waiting(&mut starting).await;
        starting[0].abort();
        hosts.iter_mut().for_each(Host::crash);
        starting = [tokio::spawn(hosts[0].builder().bootstrap(list))];
        assert_waiting(&mut starting).await;
        let survivor = || hosts[1].builder().advertise("db-1:7000");
        survivor().recover().await.unwrap();
        let survivor = tokio::spawn(survivor().bootstrap(list));
        assert_formed(&running(starting.into_iter().chain([survivor])).await).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_replaced_first_node_stops_and_stays_down_if_it_hears_of_the_cluster_only_after_it_has_created_another()
 {
    for protocol in PROTOCOLS {
        let (mut hosts, mut nodes, list) = grown(protocol, 3, true).await;
        hosts[0].wipe();
        hosts[0].network.isolate();
        let second = soon(hosts[0].builder().bootstrap(list)).await.unwrap();
        hosts[0].network.heal();
        assert_says(soon(second.stopped()).await.unwrap(), "belongs to another cluster");
        assert_refused(soon(hosts[0].builder().bootstrap(list)).await);
        hosts[0].wipe();
        nodes[0] = soon(hosts[0].builder().bootstrap(list)).await.unwrap();
        assert_formed(&nodes).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_stale_record_draws_no_unrelated_node_into_a_cluster() {
    for protocol in PROTOCOLS {
        let mut hosts = hosts_with(protocol, 4);
        let nodes = running(hosts[..3].iter().map(Host::bootstrap)).await;
        nodes[0].call(&5).await.unwrap();
        hosts[2].crash();
        hosts[3].ip = hosts[2].ip;
        let stranger = soon(hosts[3].builder().bootstrap(["db-3:7000"])).await.unwrap();
        pass(Duration::from_secs(2)).await;
        assert_eq!(stranger.ask(&Total).await, Ok(0));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_first_node_that_has_heard_of_no_cluster_joins_a_recovered_survivor() {
    for protocol in PROTOCOLS {
        let (mut hosts, _old, list) = grown(protocol, 2, true).await;
        hosts[1].crash();
        hosts[0].wipe();
        let survivor = || hosts[1].builder().advertise("db-1:7000");
        survivor().recover().await.unwrap();
        let survivor = soon(survivor().bootstrap(list)).await.unwrap();
        assert_formed(&[soon(hosts[0].builder().bootstrap(list)).await.unwrap(), survivor]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_that_reuses_one_name_of_another_stays_apart() {
    let mut hosts = hosts_with(Protocol::Raft, 4);
    let old = running(hosts[..3].iter().map(Host::bootstrap)).await;
    old[0].call(&5).await.unwrap();
    hosts[2].wipe();
    let new =
        running(hosts[2..].iter().map(|it| tokio::spawn(it.builder().bootstrap(["db-2:7000", "db-3:7000"]))))
            .await;
    assert_eq!(new[0].ask(&Total).await, Ok(0));
}
