//! Applications that panic or aren't deterministic.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use synod::Node;
use synod::groups::GroupSpec;

use super::{builder, create, eventually};
use crate::compose::{List, PROTOCOLS, quick};
use crate::support::{Fragile, POISON, poisoned_entry, simulate};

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
