//! A replica whose state differs from that of the majority. Checksums are computed on threads, so time isn't paused.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use serde::{Deserialize, Serialize};
use synod::groups::GroupSpec;
use synod::service::{Frozen, StoreError};
use synod::testing::MemoryNetwork;
use synod::{App, Client, Node, Replica, State};
use synod_kit::Wait;

use super::{PROTOCOLS, quick};
use crate::support::{Hosts, start_all};

/// Adds numbers, and `error` to each of them.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Sum {
    sum: u64,
    #[serde(skip)]
    error: Arc<AtomicU64>,
}

impl App for Sum {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, number: u64, _index: u64) -> u64 {
        self.sum += number + self.error.swap(0, Relaxed);
        self.sum
    }

    fn query(&self, _: u64) -> Option<u64> {
        Some(self.sum)
    }
}

fn incidents(hosts: &Hosts, at: usize) -> usize {
    hosts.path(at).join("damaged").read_dir().map_or(0, Iterator::count)
}

async fn client(node: &Node<Replica<Sum>>, group: Option<&str>) -> Client<Sum> {
    match group {
        Some(name) => node.groups().open(name).await.unwrap(),
        None => node.client(),
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_leader_that_differs_from_the_majority_is_rebuilt_and_so_is_its_snapshot() {
    for (protocol, group) in PROTOCOLS.into_iter().flat_map(|it| [(it, None), (it, Some("a"))]) {
        let recorder = PrometheusBuilder::new().build_recorder();
        let _installed = metrics::set_default_local_recorder(&recorder);
        let hosts = Hosts::on_disk(&MemoryNetwork::new(), move |it| {
            quick(it);
            (it.protocol, it.compare_every) = (protocol, Duration::from_secs(2));
        });
        let errors: [Arc<AtomicU64>; 3] = Default::default();
        let build = |at: usize| {
            let error = Arc::clone(&errors[at]);
            let new = move || Sum { sum: 0, error: Arc::clone(&error) };
            hosts.builder(at, new()).group_kind("sum", new)
        };
        let mut nodes = start_all(3, &build).await;
        let groups = nodes[0].groups();
        groups.create("a", GroupSpec::new("sum").protocol(protocol)).await.unwrap();
        let is_complete = async || nodes[0].admin().redundancy().await.is_ok_and(|it| it.at_risk.is_empty());
        Wait::DEFAULT.until_async(is_complete).await;
        let leader = match group {
            Some(name) => groups.leader(name).await.unwrap(),
            None => nodes[0].admin().overview().await.unwrap().leader,
        };
        let wrong = nodes.iter().position(|it| it.identity().id.get() == leader).unwrap();
        errors[wrong].store(1000, Relaxed);
        client(&nodes[wrong], group).await.call(&1).await.unwrap();
        // The snapshot purges the log, so a follower that lacked the entry would get the wrong state, and give it a majority.
        for at in (0..3).filter(|at| *at != wrong) {
            let follower = client(&nodes[at], group).await;
            Wait::DEFAULT.until_async(async || follower.query_stale(&0).await == Ok(1)).await;
        }
        // This fails if the replica has been found out already.
        drop(nodes[0].admin().snapshot(leader).await);

        let rebuilds = || {
            let text = recorder.handle().render();
            text.lines()
                .filter(|it| it.starts_with("synod_replica_rebuilds_total") && it.ends_with(" 1"))
                .count()
        };
        for _ in 0..2 {
            let (node, own) = (&nodes[wrong], client(&nodes[wrong], group).await);
            let is_rebuilt = async || {
                let is_right = node.check_ready().await.is_ok() && own.query_stale(&0).await == Ok(1);
                is_right && incidents(&hosts, wrong) > 0 && rebuilds() > 0
            };
            Wait::DEFAULT.until_async(is_rebuilt).await;
            node.stop().await;
            nodes[wrong] = build(wrong).start(hosts.entry(wrong)).await.unwrap();
        }
        assert_eq!((0..3).map(|at| incidents(&hosts, at)).sum::<usize>(), 1);
        assert_eq!(rebuilds(), 1);
        for node in &nodes {
            node.stop().await;
        }
    }
}

/// Equal states, of which one writes another snapshot.
struct Uneven(u8);

impl App for Uneven {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _index: u64) {}
}

impl State for Uneven {
    fn freeze(&self) -> Result<Frozen, StoreError> {
        let bytes = [self.0];
        Ok(Box::new(move |out| out.write_all(&bytes)))
    }

    fn restore(&mut self, _: &mut dyn std::io::Read) -> Result<(), StoreError> {
        Ok(())
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_state_whose_snapshots_may_vary_is_only_reported() {
    let hosts = Hosts::on_disk(&MemoryNetwork::new(), |it| {
        quick(it);
        it.compare_every = Duration::from_millis(500);
    });
    let nodes = start_all(3, &|at| hosts.builder(at, Uneven(u8::from(at == 0)))).await;
    Wait::DEFAULT.until_async(async || nodes[0].diverged().await.is_ok_and(|it| it.is_some())).await;
    nodes[0].client().call(&()).await.unwrap();
    nodes[0].check_ready().await.unwrap();
    assert_eq!(incidents(&hosts, 0), 0);
}
