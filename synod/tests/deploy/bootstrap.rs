//! The same list of host names on every node.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use synod::service::Format;
use synod::testing::MemoryNetwork;
use synod::{Consistency, MemoryStorage, Protocol, Remote, Start};
use tokio::time::timeout;

use super::hosts::{Host, PEERS, Starting, assert_waiting, hosts, ip, members, running, voters};
use super::{Sum, Total, assert_says, builder, soon};

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn every_start_order_gives_one_cluster_but_only_once_all_peers_run() {
    for (turn, order) in
        [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]].into_iter().enumerate()
    {
        let (hosts, mut starting) = (hosts(3), Vec::<Starting>::new());
        let protocol = [Protocol::Raft, Protocol::Paxos][turn % 2];
        for at in order {
            assert_waiting(&mut starting).await;
            starting.push(tokio::spawn(
                hosts[at].builder().options(|it| it.protocol = protocol).bootstrap(PEERS),
            ));
        }
        let nodes = running(starting).await;
        for (sum, node) in (1..).zip(&nodes) {
            assert_eq!(node.call(&1).await, Ok(sum));
            assert_eq!(
                node.handle().read(Consistency::Linearizable, synod::Replica::format).await,
                Ok(Format::Cbor)
            );
        }
        assert_eq!(members(&nodes[0]).await, voters(3));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn each_wiped_node_replaces_its_former_self_even_at_the_old_address_of_another() {
    let mut hosts = hosts(3);
    let mut nodes = running(hosts.iter().map(Host::bootstrap)).await;
    let mut free = ip(9);
    for (sum, at) in (1..).zip([0, 1, 2, 0]) {
        assert_eq!(nodes[at].call(&1).await, Ok(sum));
        hosts[at].wipe();
        free = std::mem::replace(&mut hosts[at].ip, free);
        nodes[at] = running([hosts[at].bootstrap()]).await.remove(0);
        assert!(nodes[at].is_joined());
        assert_eq!(members(&nodes[at]).await, voters(3));
    }
    assert_eq!(nodes[0].ask(&Total).await, Ok(4));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn wiped_nodes_create_no_second_cluster_while_a_peer_with_data_is_down_or_alone() {
    let mut hosts = hosts(3);
    running(hosts.iter().map(Host::bootstrap)).await[0].call(&5).await.unwrap();
    hosts[2].crash();
    hosts[..2].iter_mut().for_each(Host::wipe);
    let mut starting: Vec<_> = hosts[..2].iter().map(Host::bootstrap).collect();
    assert_waiting(&mut starting).await;
    let _survivor = running([hosts[2].bootstrap()]).await;
    assert_waiting(&mut starting).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn nodes_with_different_lists_create_nothing() {
    let mut hosts = hosts(3);
    let mut starting = [
        tokio::spawn(hosts[0].builder().bootstrap(["db-0:7000", "db-2:7000"])),
        tokio::spawn(hosts[1].builder().bootstrap(["db-1:7000", "db-2:7000"])),
        hosts[2].bootstrap(),
    ];
    assert_waiting(&mut starting).await;
    starting.iter().for_each(tokio::task::JoinHandle::abort);
    hosts.iter_mut().for_each(Host::crash);
    assert_eq!(members(&running(hosts.iter().map(Host::bootstrap)).await[0]).await, voters(3));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_that_is_not_in_the_list_joins() {
    let hosts = hosts(4);
    let extra = tokio::spawn(hosts[3].builder().advertise("db-3:7000").bootstrap(PEERS));
    let nodes = running(hosts[..3].iter().map(Host::bootstrap).chain([extra])).await;
    assert_eq!(members(&nodes[0]).await, voters(4));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_cluster_regroups_by_its_stored_names_after_all_addresses_have_changed() {
    let (mut hosts, mut nodes) = (hosts(3), Vec::new());
    for (host, start) in hosts.iter().zip([Start::Create, Start::join(PEERS), Start::join(PEERS)]) {
        nodes.push(host.builder().advertise(format!("{}:7000", host.name)).start(start).await.unwrap());
    }
    let client = Remote::connect_on(hosts[0].network.host(), ["db-1:7000"]).client::<Sum>();
    let v6 = |number| IpAddr::from(Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, number));
    for (sum, ips) in (1..).zip([[ip(5), ip(6), ip(7)], [ip(6), ip(7), ip(5)], [v6(1), v6(2), v6(3)]]) {
        assert_eq!(client.call(&1).await, Ok(sum));
        hosts.iter_mut().for_each(Host::crash);
        nodes.clear();
        for (host, ip) in hosts.iter_mut().zip(ips) {
            host.ip = ip;
            let builder = host.builder().advertise(format!("{}:7000", host.name));
            // The first record is stale.
            host.network.set_records(&host.name, [self::ip(99), ip]);
            nodes.push(builder.start(Start::Existing).await.unwrap());
        }
        assert_eq!(nodes[2].ask(&Total).await, Ok(sum));
    }
    assert_eq!(members(&nodes[0]).await, voters(3));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_moves_to_an_address_that_is_not_in_the_list() {
    let literal = ["10.0.0.1:7000, 10.0.0.2:7000, 10.0.0.3:7000"];
    for (peers, moved) in [(PEERS, "10.0.0.3:7005"), (literal, "10.0.0.3:7005"), (literal, "10.0.0.9:7000")] {
        let mut hosts = hosts(3);
        let nodes = running(hosts.iter().map(|host| tokio::spawn(host.builder().bootstrap(peers)))).await;
        nodes[0].call(&1).await.unwrap();
        nodes[2].stop().await;
        let node = soon(hosts[2].builder().listen(moved).bootstrap(peers)).await.unwrap();
        assert_eq!(node.call(&1).await.unwrap(), 2, "{moved}");
        soon(nodes[1].wait_for_members(|it| it.iter().any(|(_, it)| it.address.to_string() == moved))).await;
        hosts[0].crash();
        assert_eq!(nodes[1].call(&1).await.unwrap(), 3, "{moved}");
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_client_reaches_the_leader_although_its_name_leads_to_a_follower() {
    let hosts = hosts(3);
    let nodes = running(hosts.iter().map(Host::bootstrap)).await;
    nodes[0].admin().transfer(Some(1)).await.unwrap();
    hosts[0].network.set_records("db-0", [hosts[1].ip]);
    assert_eq!(Remote::connect_on(hosts[0].network.host(), PEERS).client::<Sum>().call(&1).await, Ok(1));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn nodes_that_advertise_the_same_name_dont_remove_each_other() {
    let (hosts, mut nodes) = (hosts(3), Vec::new());
    for (host, start) in hosts.iter().zip([Start::Create, Start::join(PEERS), Start::join(PEERS)]) {
        host.network.set_records("db", hosts.iter().map(|it| it.ip));
        nodes.push(host.builder().advertise("db:7000").start(start).await.unwrap());
    }
    assert!(timeout(Duration::from_secs(30), nodes[0].stopped()).await.is_err());
    assert_eq!(members(&nodes[0]).await, vec![("db:7000".to_owned(), true); 3]);
    nodes[2].stop().await;
    assert!(timeout(Duration::from_secs(30), nodes[0].stopped()).await.is_err());
    assert_eq!(members(&nodes[0]).await, vec![("db:7000".to_owned(), true); 3]);
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_name_of_several_nodes_creates_no_cluster() {
    let mut hosts = hosts(2);
    hosts[0].network.set_records("db", hosts.iter().map(|it| it.ip));
    let mut starting: Vec<_> =
        hosts.iter().map(|host| tokio::spawn(host.builder().bootstrap(["db:7000"]))).collect();
    assert_says(soon(starting.remove(0)).await.unwrap().unwrap_err(), "belongs to several nodes");
    starting[0].abort();
    hosts[1].crash();
    let start = |it: &Host| tokio::spawn(it.builder().bootstrap(["db-0:7000", "db-1:7000"]));
    assert_eq!(members(&running(hosts.iter().map(start)).await[0]).await, voters(2));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_wiped_node_does_not_take_the_name_of_a_live_one_from_a_stale_record() {
    let mut hosts = hosts(3);
    let mut nodes = running(hosts.iter().map(Host::bootstrap)).await;
    hosts[2].wipe();
    hosts[2].ip = ip(7);
    let wiped = hosts[2].builder();
    hosts[0].network.set_records("db-1", [ip(7)]);
    hosts[0].network.set_records("db-2", [ip(2)]);
    let mut starting = [tokio::spawn(wiped.bootstrap(PEERS))];
    assert_waiting(&mut starting).await;
    hosts.iter().for_each(|host| host.network.set_records(&host.name, [host.ip]));
    nodes.extend(running(starting).await);
    assert_eq!(members(&nodes[0]).await, voters(3));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_joins_although_the_leader_started_with_a_stale_record_of_itself() {
    let hosts = hosts(2);
    let first = hosts[0].builder().advertise("db-0:7000");
    hosts[0].network.set_records("db-0", [ip(9)]);
    let first = first.start(Start::Create).await.unwrap();
    hosts[0].network.set_records("db-0", [hosts[0].ip]);
    let _second =
        soon(hosts[1].builder().advertise("db-1:7000").start(Start::join(["db-0:7000"]))).await.unwrap();
    assert_eq!(members(&first).await, voters(2));
}

#[tokio::test(start_paused = true)]
async fn nodes_restart_and_clients_fail_over_while_dns_is_down() {
    let mut hosts = hosts(3);
    let nodes = running(hosts.iter().map(Host::bootstrap)).await;
    nodes[0].admin().transfer(Some(1)).await.unwrap();
    hosts[2].crash();
    let restart = hosts[2].builder();
    hosts.iter().for_each(|host| host.network.set_records(&host.name, []));
    let _restarted = soon(restart.bootstrap(PEERS)).await.unwrap();
    hosts[0].network.set_lookup_time(Duration::from_secs(600));
    hosts[0].crash();
    let seeds = hosts.iter().map(|host| format!("{}:7000", host.ip));
    let client = Remote::connect_on(hosts[1].network.host(), seeds).client::<Sum>();
    assert_eq!(client.with_timeout(Duration::from_secs(5)).call(&1).await, Ok(1));
}

#[tokio::test]
async fn a_node_that_listens_everywhere_finds_itself_in_the_list_also_after_a_restart() {
    let (network, storage) = (MemoryNetwork::new(), MemoryStorage::new());
    let everywhere = || {
        builder(&storage).network(Everywhere(network.clone())).listen("0.0.0.0:7000").options(|options| {
            options.plaintext = synod::Plaintext::AcceptTheRisk;
        })
    };
    for (sum, (list, ip)) in (1..).zip([("db-0:7000", ip(0)), ("db-0:7000", ip(1)), ("renamed:7000", ip(2))])
    {
        network.set_records(list.trim_end_matches(":7000"), [ip]);
        let node = soon(everywhere().bootstrap([list])).await.unwrap();
        assert_eq!((node.address(), node.call(&1).await), (SocketAddr::new(ip, 7000), Ok(sum)));
        node.stop().await;
    }
    assert_says(everywhere().start(Start::Existing).await.unwrap_err(), "advertise a name");
    let node = everywhere().advertise("renamed:7000").start(Start::Existing).await.unwrap();
    assert_eq!(node.call(&1).await, Ok(4));
}

/// All addresses lead to the listener on 0.0.0.0.
struct Everywhere(MemoryNetwork);

#[async_trait::async_trait]
impl synod::Network for Everywhere {
    async fn listen(&self, address: SocketAddr) -> std::io::Result<Box<dyn synod::Listener>> {
        self.0.listen(address).await
    }

    async fn connect(&self, address: SocketAddr) -> std::io::Result<Box<dyn synod::Stream>> {
        self.0.connect((Ipv4Addr::UNSPECIFIED, address.port()).into()).await
    }

    async fn resolve(&self, name: &str) -> std::io::Result<Vec<SocketAddr>> {
        self.0.resolve(name).await
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_wrong_list_is_an_error_at_once() {
    let host = hosts(1).remove(0);
    host.network.set_records("alias", [host.ip]);
    for (list, expected) in [
        (" , ", "is empty"),
        ("db-0:7000,db-1", "db-1"),
        ("http://db-0:7000", "http://"),
        ("db-0:0", "port 0"),
        ("db-0:7000,alias:7000", "twice"),
    ] {
        assert_says(soon(host.builder().bootstrap([list])).await.unwrap_err(), expected);
    }
    let learner = host.builder().options(|it| it.votes = false);
    assert_says(soon(learner.bootstrap(["db-0:7000"])).await.unwrap_err(), "all of those vote");
    let corrected = soon(host.builder().bootstrap(["db-0:7000, DB-0:7000,"])).await.unwrap();
    assert_eq!(corrected.call(&1).await, Ok(1));
}
