//! Applications that panic, aren't deterministic or are missing, and a shared log that fails.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use synod::groups::GroupSpec;
use synod::testing::MemoryNetwork;
use synod::{Node, Start};

use super::{all_grow_to, builder, create, eventually, settled_on};
use crate::compose::{List, PROTOCOLS, quick};
use crate::support::{Fragile, Hosts, POISON, assert_says, poisoned_entry, simulate, soon, start_all};

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_group_skips_the_command_on_which_it_panics() {
    for protocol in PROTOCOLS {
        let skipped = Arc::new(Mutex::new((0, 0)));
        let told = Arc::clone(&skipped);
        let build = move |storage| {
            let (group, index) = *told.lock().unwrap();
            Node::builder(storage, List::default())
                .skip_in_group(group, index)
                .group_kind("fragile", Fragile::default)
        };
        let mut cluster = simulate(3, build).await;
        let (groups, spec) = (cluster.remote().groups(), GroupSpec::new("fragile").protocol(protocol));
        let id = groups.create("broken", spec.clone()).await.unwrap().id;
        groups.create("healthy", spec).await.unwrap();
        let broken = groups.open::<Fragile>("broken").await.unwrap();
        let healthy = groups.open::<Fragile>("healthy").await.unwrap();
        for count in 1..=10 {
            assert_eq!(healthy.call(&1).await, Ok(count));
        }
        assert_eq!(broken.call(&1).await, Ok(1));
        broken.call(&POISON).await.unwrap_err();
        let mut causes = Vec::new();
        for at in 0..3 {
            causes.extend(cluster.node(at).admin().details().await.unwrap().stall);
        }
        let cause = causes.iter().find(|it| it.contains("has stopped") && it.contains("`skip_in_group`"));

        *skipped.lock().unwrap() = (id, poisoned_entry(cause.unwrap_or_else(|| panic!("{causes:?}"))));
        for at in 0..3 {
            cluster.restart(at).await.unwrap();
        }
        assert_eq!(broken.call(&1).await, Ok(2));
        assert_eq!(healthy.call(&1).await, Ok(11), "another group executes its entry with that index");
    }
}

/// Checksums are computed on threads, so time isn't paused.
#[synod_slow::slow]
#[tokio::test]
async fn the_replicas_of_a_group_compare_their_states() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let (_installed, starts) = (metrics::set_default_local_recorder(&recorder), AtomicU64::new(0));
    let build = move |storage| {
        let own = starts.fetch_add(1, Relaxed);
        let node = builder(storage).options(quick).options(|it| it.compare_every = Duration::from_millis(50));
        node.group_kind("random", move || List(vec![own]))
    };
    let cluster = simulate(3, build).await;
    let groups = cluster.remote().groups();
    let mut clients = create(&groups, 2).await;
    for protocol in PROTOCOLS {
        let name = protocol.to_string();
        groups.create(&name, GroupSpec::new("random").protocol(protocol)).await.unwrap();
        clients.push(groups.open(&name).await.unwrap());
    }
    eventually(async || {
        for client in &clients {
            client.call(&0).await.unwrap();
        }
        let text = recorder.handle().render();
        let gauges = text.lines().filter(|line| line.starts_with("synod_group_replicas_diverged"));
        // The followers of two groups, and their leaders too once others have led.
        (4..=6)
            .contains(&gauges.map(|it| it.rsplit_once(' ').unwrap().1.parse::<u64>().unwrap()).sum::<u64>())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_refused_without_its_kinds_serves_once_it_has_them() {
    let hosts = Hosts::in_memory(&MemoryNetwork::seeded(0), |_| ());
    let plain = || hosts.builder(0, List::default());
    let node = plain().group_kind("list", List::default).start(Start::Bootstrap).await.unwrap();
    let clients = create(&hosts.remote(1).groups(), 2).await;
    node.stop().await;
    assert_says(plain().start(Start::Existing).await.unwrap_err(), "add their kinds");
    let _node = plain().group_kind("list", List::default).start(Start::Existing).await.unwrap();
    all_grow_to(&clients, 2).await;
}

#[synod_slow::slow]
#[tokio::test]
async fn a_node_whose_shared_log_has_failed_serves_after_a_restart() {
    let hosts = Hosts::on_disk(&MemoryNetwork::new(), |it| {
        quick(it);
        it.disk.scrub_interval = Duration::from_millis(20);
    });
    let build = |at| hosts.builder(at, List::default()).group_kind("list", List::default);
    let nodes = start_all(3, &build).await;
    let clients = create(&nodes[0].groups(), 2).await;
    settled_on(&nodes[0].groups(), |_| true).await;
    std::fs::remove_dir_all(hosts.path("2/groups-log")).unwrap();
    all_grow_to(&clients, 2).await;
    assert_says(soon(nodes[2].stopped()).await.unwrap(), "the shared log of the groups has failed");
    let node = soon(build(2).start(Start::Existing)).await.unwrap();
    eventually(async || node.check_ready().await.is_ok()).await;
    nodes[1].stop().await;
    all_grow_to(&clients, 3).await;
}
