//! Decides which procedure the operator follows when, and watches what the operator can't see.
//!
//! A round has one or two procedures, and then the cluster must become healthy. No check runs between the two, so only the probes and
//! `synodctl` keep the operator from going on too early. A round may begin with an accident that the operator isn't told about.
//!
//! Faults strike during the first 15 s of each step, and the step must then succeed within a minute. The
//! clients stop before a restore or a recovery, so even those procedures must not lose an acknowledged write.

use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use anyhow::{Result, anyhow};
use synod::transport::rng::Rng;

use super::args::{Args, Plant};
use super::groups;
use super::journal::Recorder;
use super::load::Load;
use super::nemesis::{Nemesis, choose};
use super::operator::Operator;
use super::site::{NotYet, Site};
use crate::process::name;
use crate::torture::cluster::{Cluster, is_removed_by_autopilot};
use crate::torture::control::{Options, Request};
use crate::torture::disk::pick;
use crate::torture::host::Host;

/// How often each node is asked whether it is ready, and in which cluster.
const READINESS_INTERVAL: Duration = Duration::from_millis(250);

/// Ends early if a procedure doesn't finish, or the cluster doesn't recover.
pub(super) fn run(args: &Args, mut nemesis: Nemesis<'_>, load: &mut Load, rng: &mut Rng) -> Result<()> {
    let recorder = nemesis.recorder.fork();
    let watchers =
        Vec::from_iter(nemesis.cluster.hosts().into_iter().map(|it| watch_readiness(it, &recorder)));
    let accidents = Vec::from_iter(args.kinds().into_iter().filter(|it| !it.passes()));
    let (mut deck, mut is_stuck) = (Vec::new(), false);
    // However slow the host is, one procedure runs.
    let goes_on = || !recorder.stage.left().is_zero() || recorder.journal().procedures.is_empty();
    while let Some(formation) = nemesis.recover()? {
        if is_stuck || !goes_on() {
            break;
        }
        let mut procedures = Vec::new();
        for _ in 0..rng.between(1, 2) {
            if deck.is_empty() {
                deck = args.procedures();
            }
            procedures.push(deck.swap_remove(usize::try_from(rng.below(deck.len() as u64))?));
        }
        // What a round draws depends on the state of the cluster, and must not change later rounds.
        let (accident, mut rng) = (pick(&accidents, rng).filter(|_| rng.below(2) == 0), rng.fork(0));
        if let Some(kind) = accident {
            let begun = nemesis.inject(&formation, *kind, choose(&formation, None, &mut rng)?, &mut rng)?;
            nemesis.end(begun)?;
        }
        if args.plant == Some(Plant::SecondCluster) {
            start_alone(nemesis.cluster)?;
        }
        let mut operator = Operator::new(Site::new(args, &mut nemesis, load, rng.fork(0)), args, rng);
        let done = procedures.into_iter().take_while(|_| goes_on()).try_for_each(|it| {
            operator.follow(it).map_err(|error| error.context(name(&it)))?;
            *recorder.journal().procedures.entry(name(&it)).or_default() += 1;
            Ok(())
        });
        for error in [done, operator.finish()].into_iter().filter_map(Result::err) {
            if !error.is::<NotYet>() {
                return Err(error);
            }
            recorder.stage.say(format_args!("PROBLEM       {error:#}"));
            recorder.journal().operator_problems.push(format!("{error:#}"));
            is_stuck = true;
        }
    }
    probe_groups(nemesis.cluster, nemesis.groups, &recorder);
    recorder.stage.call_off();
    watchers.into_iter().try_for_each(|it| it.join().map_err(|_| anyhow!("a watcher has panicked")))
}

/// The autopilot removes nodes that were down for long, and a node can't start on a full disk. A running node must survive one.
pub(super) fn is_excused(options: &Options, error: &str) -> bool {
    let of_a_start =
        ["no space left on the device. A new log needs", "doesn't accept this node: the store is full"];
    let of_a_restored_start = ["cannot recover the group", "the store is full"];
    is_removed_by_autopilot(options, error)
        || of_a_start.iter().any(|it| error.contains(it))
        || of_a_restored_start.iter().all(|it| error.contains(it))
}

fn watch_readiness(host: Host, recorder: &Recorder) -> JoinHandle<()> {
    let recorder = recorder.clone();
    spawn(move || {
        while !recorder.stage.is_over() {
            let asked = recorder.stage.nanos();
            // Any error means that it isn't ready.
            if let Ok(cluster) = host.ask(&Request::ReadyIn) {
                let (answered, mut journal) = (recorder.stage.nanos(), recorder.journal());
                // A slow answer must not make the interval longer than it was.
                let (first, last) = journal.clusters.entry(cluster).or_insert((answered, asked));
                (*first, *last) = (answered.min(*first), asked.max(*last));
            }
            sleep(READINESS_INTERVAL);
        }
    })
}

/// Names the groups that are lost, if any member can still tell.
fn probe_groups(cluster: &Cluster, names: &[String], recorder: &Recorder) {
    let answer = cluster.members.iter().find_map(|host| groups::stuck(*host, names).ok());
    if let Some(stuck) = answer {
        let mut journal = recorder.journal();
        (journal.probed_groups, journal.stuck_groups) = (names.len(), stuck);
    }
}

/// The planted fault: a spare host gets a `bootstrap` that lists only itself.
fn start_alone(cluster: &mut Cluster) -> Result<()> {
    let Some(spare) = cluster.hosts().into_iter().rfind(|it| !cluster.members.contains(it)) else {
        return Ok(());
    };
    let members = std::mem::replace(&mut cluster.members, vec![spare]);
    cluster.start(spare)?;
    cluster.members = members;
    Ok(())
}
