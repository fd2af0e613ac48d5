//! Faults of processes, links, clocks and disks that pass, and leave all data in place.

use std::fs;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use synod_kit::Signal;

use super::scene::{Injected, Scene};
use crate::torture::cluster::Cluster;
use crate::torture::control::{Request, Status};
use crate::torture::disk;
use crate::torture::host::Host;
use crate::torture::link::{Rule, SlowLink};

pub(super) fn kill(scene: &mut Scene<'_>) -> Result<Injected> {
    let host = scene.victim;
    scene.cluster.kill(host);
    Ok(Injected::new(scene.who(), move |cluster| cluster.start(host)))
}

pub(super) fn kill_all(scene: &mut Scene<'_>) -> Result<Injected> {
    scene.formation.keys().for_each(|host| scene.cluster.kill(*host));
    Ok(Injected::new("all nodes".to_owned(), Cluster::start_members))
}

pub(super) fn stop(scene: &mut Scene<'_>) -> Result<Injected> {
    let host = scene.victim;
    if let Some(Err(error)) = scene.cluster.node(host).process.take().map(|mut it| it.terminate()) {
        scene.cluster.problems.push(format!("{host} doesn't stop cleanly: {error:#}"));
    }
    kill(scene)
}

pub(super) fn pause(scene: &mut Scene<'_>) -> Result<Injected> {
    let host = scene.victim;
    scene.cluster.signal(host, Signal::STOP)?;
    Ok(Injected::new(scene.who(), move |cluster| cluster.signal(host, Signal::CONT)))
}

pub(super) fn partition(scene: &mut Scene<'_>) -> Result<Injected> {
    let (victim, others) = (vec![scene.victim], others(scene));
    block(scene, scene.who(), &[(&victim, &others), (&others, &victim)])
}

pub(super) fn cut_link(scene: &mut Scene<'_>) -> Result<Injected> {
    let (victim, peer) = (scene.victim, scene.peer()?);
    block(scene, format!("between {} and {peer}", scene.who()), &[(&[victim], &[peer]), (&[peer], &[victim])])
}

pub(super) fn one_way(scene: &mut Scene<'_>) -> Result<Injected> {
    let (victim, others) = (vec![scene.victim], others(scene));
    match scene.rng.below(2) {
        0 => block(scene, format!("{} hears no peer", scene.who()), &[(&others, &victim)]),
        _ => block(scene, format!("no peer hears {}", scene.who()), &[(&victim, &others)]),
    }
}

pub(super) fn slow_link(scene: &mut Scene<'_>) -> Result<Injected> {
    let (megabits, round_trip) =
        (scene.rng.between(1, 20), Duration::from_millis(scene.rng.between(20, 400)));
    let link = SlowLink::create(&scene.cluster.network, scene.victim, megabits, round_trip)?;
    let description = format!("{}: {megabits} Mbit/s, round trips of {round_trip:?}", scene.who());
    Ok(Injected::new(description, |cluster| link.remove(&cluster.network)))
}

pub(super) fn lossy_link(scene: &mut Scene<'_>) -> Result<Injected> {
    let percent = scene.rng.between(5, 40);
    let rule = Rule::lose(&scene.cluster.network, scene.victim, percent)?;
    Ok(Injected::new(format!("{}: {percent} %", scene.who()), |cluster| rule.remove(&cluster.network)))
}

pub(super) fn clock_jump(scene: &mut Scene<'_>) -> Result<Injected> {
    let host = scene.victim;
    let seconds = *disk::pick(&[-86_400, -3600, -60, -5, 5, 60, 3600, 86_400], &mut scene.rng).unwrap_or(&0);
    scene.cluster.set_clock(host, seconds)?;
    if let (true, Ok(status)) = (seconds.abs() >= 60, host.ask::<Status>(&Request::Status)) {
        let offset = status.unix_time.abs_diff(SystemTime::UNIX_EPOCH.elapsed()?);
        ensure!(offset > Duration::from_secs(30), "libfaketime has no effect on {host}");
    }
    Ok(Injected::new(format!("{}: {seconds:+} s", scene.who()), move |cluster| cluster.set_clock(host, 0)))
}

pub(super) fn slow_disk(scene: &mut Scene<'_>) -> Result<Injected> {
    let ((hosts, who), delay) = (scene.one_or_all(), Duration::from_millis(scene.rng.between(200, 1500)));
    let (effect, mut tracers) = (format!("delay_exit={}", delay.as_micros()), Vec::new());
    for host in hosts {
        let log = scene.cluster.directory(host).join("slow-syncs.log");
        tracers.push(disk::tamper_with_syncs(scene.cluster.process(host)?.id(), &effect, &log)?);
    }
    Ok(Injected::new(format!("{who}: {delay:?} for each sync"), |_| {
        drop(tracers);
        Ok(())
    }))
}

pub(super) fn full_disk(scene: &mut Scene<'_>) -> Result<Injected> {
    let (hosts, who) = scene.one_or_all();
    hosts.iter().copied().try_for_each(disk::fill)?;
    Ok(Injected::new(who, |_| hosts.into_iter().try_for_each(disk::free)))
}

/// The process that is started afterwards has a good disk again.
pub(super) fn failing_disk(scene: &mut Scene<'_>) -> Result<Injected> {
    let (host, log) = (scene.victim, scene.cluster.directory(scene.victim).join("failed-syncs.log"));
    fs::write(&log, "")?;
    scene.cluster.node(host).may_exit = true;
    let tracer = disk::tamper_with_syncs(scene.cluster.process(host)?.id(), "error=EIO", &log)?;
    Ok(Injected::new(scene.who(), move |cluster| {
        // A sync of the log fails sooner or later, even if one of a snapshot came first.
        let stopped = cluster.within(Duration::from_secs(20), |it| {
            ensure!(!it.node(host).exits.is_empty(), "{host} keeps running although its syncs fail");
            Ok(())
        })?;
        drop(tracer);
        if let (Err(error), true) = (stopped, fs::read_to_string(log)?.contains("INJECTED")) {
            cluster.problems.push(error.to_string());
        }
        Ok(())
    }))
}

/// With the spare, on which a node may be joining.
fn others(scene: &Scene<'_>) -> Vec<Host> {
    scene.cluster.hosts().into_iter().filter(|host| *host != scene.victim).collect()
}

/// Drops all packets from the first hosts of each pair to the second ones.
fn block(scene: &Scene<'_>, description: String, pairs: &[(&[Host], &[Host])]) -> Result<Injected> {
    let mut rules = Vec::new();
    for (senders, receivers) in pairs {
        for receiver in *receivers {
            rules.push(Rule::deafen(&scene.cluster.network, *receiver, senders)?);
        }
    }
    Ok(Injected::new(description, |cluster| rules.into_iter().try_for_each(|it| it.remove(&cluster.network))))
}
