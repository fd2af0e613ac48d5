//! A new node replaces the member that has advertised the same `host:port`, and no other.

use std::net::Ipv4Addr;
use std::time::Duration;

use synod::Start;

use super::hosts::{Host, Starting, hosts_with, members, running, voters};
use super::{PROTOCOLS, Total, pass, soon};

const FIVE: [&str; 1] = ["db-0:7000 db-1:7000 db-2:7000 db-3:7000 db-4:7000"];

/// Starts a node that resolves its own name to 127.0.1.1, as on Debian. The other hosts get its real address.
async fn start_on_debian(host: &Host) -> Starting {
    let builder = host.builder().advertise(format!("{}:7000", host.name));
    host.network.set_records(&host.name, [Ipv4Addr::new(127, 0, 1, 1).into()]);
    let starting = tokio::spawn(builder.bootstrap(FIVE));
    pass(Duration::from_millis(1)).await;
    host.network.set_records(&host.name, [host.ip]);
    starting
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_rebooting_node_stays_a_member_although_all_hosts_resolve_their_own_name_to_loopback() {
    for protocol in PROTOCOLS {
        let (mut hosts, mut starting) = (hosts_with(protocol, 5), Vec::new());
        for host in &hosts {
            starting.push(start_on_debian(host).await);
        }
        let mut nodes = running(starting).await;
        assert!(nodes.iter().all(|node| node.address().to_string() == "127.0.1.1:7000"));
        pass(Duration::from_secs(3)).await;
        for node in &nodes {
            let (listed, own) = (node.members(), node.identity().id);
            for (other, host) in nodes.iter().map(|it| it.identity().id).zip(&hosts).filter(|it| it.0 != own)
            {
                assert_eq!(listed.get(other).unwrap().address.ip(), host.ip, "{protocol}");
            }
        }
        // In the first turn, an operator has removed the former self. In the second one, the node that has joined before leads.
        for (sum, (leader, replaced, rebooting)) in (1..).zip([(1, 4, 3), (6, 1, 2)]) {
            assert_eq!(nodes[0].call(&1).await, Ok(sum));
            nodes[0].admin().transfer(Some(leader)).await.unwrap();
            hosts[rebooting].crash();
            hosts[replaced].wipe();
            if sum == 1 {
                nodes[0].admin().remove(5).await.unwrap();
            }
            nodes[replaced] = running([start_on_debian(&hosts[replaced]).await]).await.remove(0);
            pass(Duration::from_secs(3)).await;
            assert_eq!(members(&nodes[0]).await, voters(5), "{protocol}");
            nodes[rebooting] = running([start_on_debian(&hosts[rebooting]).await]).await.remove(0);
            assert_eq!(nodes[rebooting].ask(&Total).await, Ok(sum));
            assert!(nodes[replaced].is_joined());
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_without_a_name_replaces_no_member_that_has_one_and_has_left_it_an_address() {
    for protocol in PROTOCOLS {
        let mut hosts = hosts_with(protocol, 4);
        let nodes = running(hosts[..3].iter().map(Host::bootstrap)).await;
        hosts[2].crash();
        hosts[3].ip = hosts[2].ip;
        let learner = hosts[3].builder().options(|it| it.votes = false);
        let _learner = soon(learner.start(Start::join(["db-0:7000"]))).await.unwrap();
        pass(Duration::from_secs(3)).await;
        assert_eq!(members(&nodes[0]).await, [voters(3), vec![("none".to_owned(), false)]].concat());
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_member_that_has_advertised_an_ip_address_is_replaced_there_also_after_the_others_have_restarted() {
    let seeds = ["10.0.0.1:7000"];
    for (protocol, name) in PROTOCOLS.into_iter().flat_map(|it| [(it, None), (it, Some("db-2:7000"))]) {
        let (mut hosts, mut nodes) = (hosts_with(protocol, 3), Vec::new());
        for (host, start) in hosts.iter().zip([Start::Create, Start::join(seeds), Start::join(seeds)]) {
            nodes.push(soon(host.builder().start(start)).await.unwrap());
        }
        pass(Duration::from_secs(1)).await;
        hosts[2].wipe();
        for (host, node) in hosts.iter_mut().zip(&mut nodes).take(2) {
            host.crash();
            *node = soon(host.builder().start(Start::Existing)).await.unwrap();
        }
        let builder = name.into_iter().fold(hosts[2].builder(), synod::NodeBuilder::advertise);
        let node = soon(builder.start(Start::join(seeds))).await.unwrap();
        soon(node.wait_for_members(|it| it.is_retired(3.into()) && it.votes(4.into()))).await;
    }
}
