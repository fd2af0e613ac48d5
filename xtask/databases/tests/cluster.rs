//! Redis Cluster.

use std::time::Duration;

use synod::lock_store::{Redis, conformance};
use synod::{LockError, Locks};
use tokio::task::JoinSet;

use crate::judge::{Judge, WAIT, is_valid, soon};
use crate::server::{Kind, Server};

const TTL: Duration = Duration::from_secs(3);
const LONG: Duration = Duration::from_secs(600);

/// The first node has all slots.
async fn cluster() -> [Server; 3] {
    let node = async || {
        let bus = synod_kit::ports::reserve().unwrap().port().to_string();
        (Server::new(Kind::Redis, &["--cluster-enabled", "yes", "--cluster-port", &bus]).await, bus)
    };
    let [(first, _), second, third] = [node().await, node().await, node().await];
    first.execute("", "CLUSTER ADDSLOTSRANGE 0 16383").await;
    for (other, bus) in [&second, &third] {
        first.execute("", &format!("CLUSTER MEET 127.0.0.1 {} {bus}", other.address.port())).await;
    }
    let nodes = [first, second.0, third.0];
    for node in &nodes {
        let is_complete = |info: String| info.contains("state:ok") && info.contains("known_nodes:3");
        WAIT.until(|| {
            is_complete(node.redis("CLUSTER INFO").unwrap())
                && !node.redis("CLUSTER NODES").unwrap().contains("handshake")
        });
    }
    nodes
}

fn id(node: &Server) -> String {
    node.redis("CLUSTER MYID").unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_leads_to_the_locks() {
    let [first, second, _third] = soon(cluster()).await;
    let user = "ACL SETUSER app on >secret ~synod:locks +evalsha +script|load +info +time +hmget +hset +asking +cluster|nodes";
    let connect =
        async |node: &Server| Redis::connect(&format!("redis://app:secret@{}", node.address)).await.unwrap();
    for node in [&first, &second] {
        node.execute("", user).await;
    }
    let (one, other) = (connect(&first).await, connect(&second).await);
    assert_eq!(soon(conformance([&one, &other], first.execute("", "FLUSHALL"))).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_work_while_their_slot_moves() {
    let ([source, target, third], judge) = (soon(cluster()).await, Judge::default());
    let trusting = async |node: &Server, ttl| node.kind.locks(node.address, ttl).await.trust_server_clock();
    let holder = trusting(&third, LONG).await.lock("held").await.unwrap();
    let mut workers = JoinSet::new();
    for node in [&source, &target, &third] {
        let (locks, judge) = (trusting(node, TTL).await, judge.clone());
        workers.spawn(async move {
            loop {
                locks.run("a", async |held| judge.enter(&held)).await.unwrap();
            }
        });
    }
    let slot = source.redis("CLUSTER KEYSLOT synod:locks").unwrap();
    let assign = format!("CLUSTER SETSLOT {slot} NODE {}", id(&target));
    for (node, step) in [
        (&target, format!("CLUSTER SETSLOT {slot} IMPORTING {}", id(&source))),
        (&source, format!("CLUSTER SETSLOT {slot} MIGRATING {}", id(&target))),
        (&source, format!("MIGRATE 127.0.0.1 {} synod:locks 0 60000", target.address.port())),
        (&target, assign.clone()),
        (&source, assign),
    ] {
        node.execute("", &step).await;
        let goal = judge.holders() + 10;
        WAIT.until_async(async || {
            assert!(workers.try_join_next().is_none(), "a worker has failed after {step}");
            judge.holders() >= goal
        })
        .await;
        holder.renew().await.unwrap();
        let refused = trusting(&third, TTL).await.try_lock("held").await;
        assert!(matches!(refused, Err(LockError::Refused(_))), "{step}: {refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_follows_a_failover_away_from_the_node_in_its_url() {
    let [mut primary, replica, _third] = soon(cluster()).await;
    replica.execute("", &format!("CLUSTER REPLICATE {}", id(&primary))).await;
    WAIT.until(|| primary.redis("CLUSTER NODES").unwrap().contains("slave"));
    let store = Redis::connect(&primary.kind.url(primary.address)).await.unwrap();
    let holder = Locks::on(store).with_ttl(LONG).trust_server_clock().lock("a").await.unwrap();
    WAIT.until(|| replica.redis("DBSIZE").unwrap() == "1");
    let offset = |node: &Server| {
        let info = node.redis("INFO replication").unwrap();
        info.lines().find(|line| line.starts_with("master_repl_offset")).map(str::to_owned)
    };
    WAIT.until(|| offset(&primary) == offset(&replica));
    primary.crash();
    replica.execute("", "CLUSTER FAILOVER TAKEOVER").await;
    holder.renew().await.unwrap();
    assert!(is_valid(&holder));
}
