//! When the leader's process dies, nobody waits for the election timeout of a second. Time is virtual.

use std::time::Duration;

use synod::NodeOptions;
use synod::testing::Cluster;
use tokio::time::Instant;

use super::{List, PROTOCOLS, cluster_of};
use crate::support::{pass, simulate_with};

/// Kills the leader, and returns how long the next write takes.
async fn outage(cluster: &mut Cluster<List>) -> Duration {
    let client = cluster.remote().client::<List>();
    client.call(&1).await.unwrap();
    let (leader, start) = (cluster.leader().await, Instant::now());
    cluster.crash(leader);
    client.call(&2).await.unwrap();
    let outage = start.elapsed();
    cluster.restart(leader).await.unwrap();
    pass(Duration::from_secs(2)).await;
    outage
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_killed_leader_is_replaced_at_once() {
    for protocol in PROTOCOLS {
        for nodes in [3, 5] {
            let mut cluster = cluster_of(nodes, protocol).await;
            cluster.network(0).set_latency(Duration::from_millis(1));
            for _ in 0..5 {
                let outage = outage(&mut cluster).await;
                assert!(outage < Duration::from_millis(200), "{protocol:?}, {nodes} nodes: {outage:?}");
            }
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_leader_lease_is_waited_out_but_no_longer() {
    for protocol in PROTOCOLS {
        let options =
            move |it: &mut NodeOptions| (it.protocol, it.consensus.lease_drift_ppm) = (protocol, Some(1000));
        let mut cluster = simulate_with(3, options).await;
        for _ in 0..5 {
            let outage = outage(&mut cluster).await.as_millis();
            assert!((900..1250).contains(&outage), "{protocol:?}: {outage} ms");
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_killed_follower_disturbs_nobody() {
    for protocol in PROTOCOLS {
        let mut cluster = cluster_of::<List>(3, protocol).await;
        let leader = cluster.leader().await;
        let before = cluster.node(leader).status();
        cluster.crash((leader + 1) % 3);
        pass(Duration::from_secs(5)).await;
        let after = cluster.node((leader + 2) % 3).status();
        assert_eq!((after.term, after.leader), (before.term, before.leader), "{protocol:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_voter_is_not_removed_right_after_another_has_crashed() {
    for protocol in PROTOCOLS {
        let mut cluster = cluster_of::<List>(3, protocol).await;
        let leader = cluster.leader().await;
        let (running, crashed) = ((leader + 1) % 3, (leader + 2) % 3);
        let [running_id, crashed_id] = [running, crashed].map(|at| cluster.node(at).identity().id.get());
        cluster.crash(crashed);
        let node = cluster.node(leader);
        let error = node.admin().with_timeout(Duration::from_secs(3)).remove(running_id).await.unwrap_err();
        node.client().call(&1).await.unwrap();
        assert!(error.to_string().contains(&format!("node {crashed_id} does not answer")), "{error}");
        node.admin().remove(crashed_id).await.unwrap();
        node.admin().remove(running_id).await.unwrap();
        assert_eq!(node.client().call(&2).await.unwrap(), 2, "{protocol:?}");
    }
}

/// To the follower, this looks exactly like the leader's death.
#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_follower_that_loses_its_connections_does_not_disturb_a_healthy_leader() {
    for protocol in PROTOCOLS {
        for nodes in [3, 5] {
            let cluster = cluster_of::<List>(nodes, protocol).await;
            let leader = cluster.leader().await;
            let before = cluster.node(leader).status();
            (1..=nodes / 2)
                .for_each(|at| cluster.network((leader + at) % nodes).reject(cluster.network(leader)));
            pass(Duration::from_millis(100)).await;
            assert_eq!(cluster.node((leader + 1) % nodes).status().leader, None, "it has noticed");
            pass(Duration::from_secs(3)).await;
            cluster.network(0).heal();
            pass(Duration::from_secs(2)).await;
            for at in 0..nodes {
                let after = cluster.node(at).status();
                assert_eq!(
                    (after.term, after.leader),
                    (before.term, before.leader),
                    "{protocol:?}, {nodes} nodes"
                );
            }
        }
    }
}
