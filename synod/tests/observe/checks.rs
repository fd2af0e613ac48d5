//! The health checks and the page, on a simulated cluster.

use std::time::Duration;

use futures_util::future::join_all;
use synod::http::router;
use synod::testing::Cluster;
use tokio::time::Instant;

use super::{Sum, get, pass};
use crate::support::simulate;

fn answer(status: u16, body: &str) -> (u16, String) {
    (status, format!("{body}\n"))
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn readiness_needs_a_quorum_and_liveness_does_not() {
    let mut cluster = Cluster::start(3, Sum::default).await.unwrap();
    pass(Duration::from_secs(10)).await;
    let routers = [0, 1, 2].map(|at| router(cluster.node(at)));
    for router in &routers {
        assert_eq!(get(router, "/readyz").await, answer(200, "ok"));
    }
    cluster.crash(1);
    cluster.crash(2);
    pass(Duration::from_millis(300)).await;
    let begun = Instant::now();
    let answers = join_all((0..500).map(|_| get(&routers[0], "/readyz"))).await;
    assert!(
        answers.iter().all(|(status, _)| *status == 503) && begun.elapsed() < Duration::from_millis(1100)
    );
    pass(Duration::from_secs(10)).await;
    assert_eq!(
        get(&routers[0], "/readyz").await,
        answer(503, "there is no leader; a quorum may be unreachable")
    );
    assert_eq!(get(&routers[0], "/livez").await, answer(200, "ok"));
    cluster.restart(1).await.unwrap();
    pass(Duration::from_secs(10)).await;
    assert_eq!(get(&routers[0], "/readyz").await, answer(200, "ok"));
}

#[tokio::test(start_paused = true)]
async fn many_checks_share_one_read() {
    let cluster = Cluster::start(1, Sum::default).await.unwrap();
    let (node, router) = (cluster.node(0), router(cluster.node(0)));
    pass(Duration::from_millis(10)).await;
    let before = node.handle().status().counters.linearizable_reads;
    assert!(join_all((0..500).map(|_| get(&router, "/readyz"))).await.iter().all(|it| it.0 == 200));
    assert_eq!(node.handle().status().counters.linearizable_reads, before + 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_is_not_ready_at_once_and_not_live_afterwards() {
    let cluster = Cluster::start(3, Sum::default).await.unwrap();
    let (node, router) = (cluster.node(0), router(cluster.node(0)));
    assert_eq!(get(&router, "/readyz").await, answer(200, "ok"));
    cluster.network(0).set_latency(Duration::from_millis(20));
    let stopping = async {
        pass(Duration::from_millis(1)).await;
        assert_eq!(get(&router, "/readyz").await, answer(503, "the node is stopping"));
        assert_eq!(get(&router, "/livez").await, answer(200, "ok"));
    };
    tokio::join!(node.stop(), stopping);
    for path in ["/livez", "/readyz", "/"] {
        assert_eq!(get(&router, path).await, answer(503, "the node has stopped"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_router_does_not_keep_its_node_running() {
    let cluster = Cluster::start(1, Sum::default).await.unwrap();
    let (mut status, router) = (cluster.node(0).handle().watch(), router(cluster.node(0)));
    drop(cluster);
    pass(Duration::from_secs(1)).await;
    assert!(status.borrow_and_update().stopped);
    assert_eq!(get(&router, "/livez").await, answer(503, "the node has stopped"));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_page_of_a_follower_shows_members_and_locks_with_and_without_a_quorum() {
    let mut cluster = Cluster::start(3, Sum::default).await.unwrap();
    let (router, locks) = (router(cluster.node(1)), cluster.node(1).locks());
    let mut held = vec![locks.lock("<script>alert(1)</script>").await.unwrap()];
    for number in 0..100 {
        held.push(locks.lock(&format!("job {number}")).await.unwrap());
    }
    pass(Duration::from_secs(2)).await;
    let (status, page) = get(&router, "/").await;
    assert!(status == 200 && page.contains("<b>Ready</b>") && page.contains("id=leader>node 1"), "{page}");
    assert_eq!(page.matches("<td>connected<td class=number>0").count(), 2, "{page}");
    assert!(page.matches("<td>exclusive").count() == 100 && page.contains("There are more"), "{page}");
    cluster.crash(0);
    cluster.crash(2);
    pass(Duration::from_secs(10)).await;
    let (status, page) = get(&router, "/").await;
    assert!(status == 200 && page.contains("Not ready") && page.contains("id=leader>none"), "{page}");
    assert_eq!(page.matches("<b>unreachable</b><td class=number>unknown").count(), 2, "{page}");
    assert!(page.contains("&#60;script&#62;alert(1)") && !page.contains("<script"), "{page}");
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_probe_waits_for_repairs_and_the_page_names_the_groups_at_risk() {
    let build = |storage| synod::Node::builder(storage, Sum::default()).group_kind("sum", Sum::default);
    let mut cluster = simulate(3, build).await;
    cluster.node(0).groups().create("<i>", "sum").await.unwrap();
    cluster.wipe(2);
    pass(Duration::from_secs(2)).await;
    let (_, page) = get(&router(cluster.node(1)), "/").await;
    assert!(page.contains("&#60;i&#62;</bdi><td>yes<td class=number>2 of 3"), "{page}");

    cluster.restart(2).await.unwrap();
    let router = router(cluster.node(2));
    assert_eq!(get(&router, "/readyz").await.0, 503);
    pass(Duration::from_secs(10)).await;
    assert_eq!(get(&router, "/readyz").await, answer(200, "ok"));
    assert!(get(&router, "/").await.1.contains("<dt>Under-replicated<dd>0"));
}
