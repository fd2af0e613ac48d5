//! A join is finished only by a committed configuration.

use std::time::Duration;

use super::hosts::{Host, PEERS, Starting, hosts_with, members, running, voters};
use super::{PROTOCOLS, pass};

fn join(host: &Host, votes: bool) -> Starting {
    let builder = host.builder().advertise("db-3:7000").options(|it| it.votes = votes);
    tokio::spawn(builder.bootstrap(PEERS))
}

/// The old leader still reaches the new node, which thus sees changes that the next leader undoes.
#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_replacement_is_completed_although_the_leader_loses_its_quorum_meanwhile() {
    for (protocol, votes) in PROTOCOLS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut hosts = hosts_with(protocol, 4);
        let nodes = running(hosts[..3].iter().map(Host::bootstrap)).await;
        let _former = running([join(&hosts[3], false)]).await;
        pass(Duration::from_secs(2)).await;
        nodes[0].admin().transfer(Some(1)).await.unwrap();
        hosts[3].wipe();
        let starting = join(&hosts[3], votes);
        while members(&nodes[0]).await.len() < 5 {
            pass(Duration::from_millis(1)).await;
        }
        // Two round trips commit the new member.
        pass(Duration::from_millis(8)).await;
        hosts[1..3].iter().for_each(|voter| hosts[0].network.cut(&voter.network));
        pass(Duration::from_secs(5)).await;
        hosts[0].network.heal();
        let _successor = running([starting]).await;
        pass(Duration::from_secs(5)).await;
        let expected = [voters(3), vec![("db-3:7000".to_owned(), votes)]].concat();
        assert_eq!(members(&nodes[0]).await, expected, "{protocol}");
    }
}
