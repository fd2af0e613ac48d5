//! An unmodified control plane of Kubernetes works on three nodes that suffer faults, also after an import from etcd.
//!
//! A watch that bypasses the watch cache must have no gap. That cache forgets its events when it lists again, so a watch through it may skip events,
//! but only after the API server has answered 410 Gone. Compaction is off from the import until the faults are over, because a slow start would
//! otherwise discard the revisions from before the import.

pub(crate) mod control_plane;
mod events;
mod import;
mod stream;
mod watcher;
mod workload;

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::Result;
use synod_etcd_check::cluster::{Cluster, FAULTS, Fault, Server, Spec};
use synod_etcd_check::process::{alongside, step};
use synod_etcd_check::{Run, Scenario, tools};

use control_plane::{Api, ControlPlane, version};
use stream::Stream;
use watcher::Resource;

/// Watches of ConfigMaps go straight to etcd, so that they can resume after every fault. Secrets take the usual path.
const UNCACHED: Resource = Resource { name: "configmaps", is_cached: false };
const CACHED: Resource = Resource { name: "secrets", is_cached: true };

/// A revision stays readable for one interval, so a watcher may lag by that much.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(20);
/// How long a fault lasts at least. A partitioned node of etcd ends its watches after about three seconds.
const FAULT_TIME: Duration = Duration::from_secs(8);

#[derive(clap::Args)]
pub(crate) struct Kubernetes {
    /// Run only this part [default: both].
    part: Option<Part>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Part {
    /// Kubernetes starts on an empty cluster.
    Fresh,
    /// Kubernetes starts on etcd, and moves.
    Import,
}

impl Scenario for Kubernetes {
    fn prepare(&self, _run: &Run) -> Result<()> {
        tools::kubernetes("kubectl").map(drop)
    }

    fn run(&self, run: &Run) -> Result<()> {
        for (name, server) in run.servers()? {
            for part in self.part.map_or(vec![Part::Fresh, Part::Import], |only| vec![only]) {
                let name = format!("{part:?}-{name}").to_lowercase();
                println!("{name}");
                check(&run.directory.join(name), &server, part)?;
            }
        }
        Ok(())
    }
}

fn check(directory: &Path, server: &Server, part: Part) -> Result<()> {
    let api = &Api::create(directory)?;
    let first = if part == Part::Import { &Server::Etcd } else { server };
    let mut cluster = step("start three nodes", || start(&directory.join("first"), first))?;
    let mut plane = step("start Kubernetes", || start_plane(api, &cluster, COMPACTION_INTERVAL))?;
    step("two Deployments get their Pods", || {
        ["kept", "doomed"].into_iter().try_for_each(|namespace| workload::deploy(api, namespace))?;
        ["kept", "doomed"].into_iter().try_for_each(|namespace| workload::scale(api, namespace, 3))
    })?;
    let large = step("store an object of 1.5 MB", || workload::store_large_object(api))?;
    if part == Part::Import {
        step("the API server compacts etcd", || workload::await_compaction(api, large))?;
    }
    let mut streams = [Stream::start(api, UNCACHED)?, Stream::start(api, CACHED)?];

    if part == Part::Import {
        // etcd can't import. Keeping its cluster still tests the rest of this part.
        let is_synod = matches!(server, Server::Synod { .. });
        let target = is_synod.then(|| start(&directory.join("second"), server)).transpose()?;
        while_writing(&mut streams, || workload::create_event(api, "imported").map(drop))?;
        plane.ensure_running()?;
        drop(plane);
        if let (Server::Synod { program, .. }, Some(target)) = (server, target) {
            step("stop Kubernetes, and import its etcd", || import::run(program, &cluster, &target))?;
            cluster = target;
        }
        // A slow start would compact the revisions from which the watches must continue.
        plane = step("start Kubernetes without compaction", || start_plane(api, &cluster, Duration::ZERO))?;
        step("watch from a resource version before that", || streams[0].replay())?;
    }

    let before_faults = version(&workload::create_event(api, "under-faults")?)?;
    suffer_faults(api, &mut cluster, &mut streams)?;
    step("the namespace is deleted", || workload::await_deletion(api, "doomed"))?;
    step("the large object is intact", || workload::check_large_object(api, large))?;
    step("the watch cache gets progress notifications", || workload::check_progress(api))?;
    step("Events expire on time", || {
        workload::watch_expiry(api)?;
        ["imported", "under-faults"].into_iter().try_for_each(|name| workload::await_expiry(api, name))
    })?;
    if part == Part::Import {
        plane.ensure_running()?;
        drop(plane);
        plane = step("start Kubernetes with compaction", || start_plane(api, &cluster, COMPACTION_INTERVAL))?;
    }
    step("the API server compacts", || workload::await_compaction(api, before_faults))?;
    streams.iter().for_each(|stream| println!("          {}", stream.summary()));
    plane.ensure_running().and(cluster.ensure_running())
}

fn start(directory: &Path, server: &Server) -> Result<Cluster> {
    // With frequent snapshots, a wiped or partitioned node can't always catch up from the log.
    let flags = vec!["--snapshot-count=50".to_owned()];
    Cluster::start(directory, Spec { namespaces: true, tls: true, flags, ..Spec::new(server.clone(), 3) })
}

/// An interval of zero turns compaction off.
fn start_plane(api: &Api, cluster: &Cluster, compaction_interval: Duration) -> Result<ControlPlane> {
    let flags = [
        format!("--watch-cache-sizes={}#0", UNCACHED.name),
        format!("--event-ttl={}s", workload::EVENT_TTL.as_secs()),
        format!("--etcd-compaction-interval={}s", compaction_interval.as_secs()),
    ];
    ControlPlane::start(api, cluster, &flags)
}

/// During each fault the Deployment must get another Pod. The deletion of the namespace begins before the first.
fn suffer_faults(api: &Api, cluster: &mut Cluster, streams: &mut [Stream<'_>]) -> Result<()> {
    let [kill, wipe, _, partition] = FAULTS;
    let faults = [
        ("leader", wipe),
        ("leader", partition),
        ("leader", kill),
        ("follower", wipe),
        ("follower", partition),
        ("follower", kill),
    ];
    api.delete("/api/v1/namespaces/doomed")?;
    for (replicas, (role, Fault { name, inject, repair })) in (4..).zip(faults) {
        let suffer = || {
            let node = (cluster.leader()? + usize::from(role == "follower")) % 3;
            let end = Instant::now() + FAULT_TIME;
            inject(cluster, node)?;
            workload::scale(api, "kept", replicas)?;
            std::thread::sleep(end.saturating_duration_since(Instant::now()));
            repair(cluster, node)?;
            cluster.wait_until_ready()
        };
        step(&format!("{name} the {role}, and scale to {replicas} Pods"), || while_writing(streams, suffer))?;
    }
    Ok(())
}

/// Each stream writes and watches on a thread of its own until `work` is done.
fn while_writing(streams: &mut [Stream<'_>], work: impl FnOnce() -> Result<()>) -> Result<()> {
    alongside(streams, |it, is_done| it.write_until(|| is_done.load(Ordering::Relaxed)), work).map(drop)
}
