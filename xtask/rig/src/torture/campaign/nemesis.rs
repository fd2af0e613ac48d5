//! Decides what breaks when.
//!
//! A round has one fault, and usually a second one that overlaps it. After it, the cluster must become healthy, so a failure points to its
//! cause. The first faults are drawn without replacement, so a short run has many kinds.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use synod::transport::rng::Rng;

use super::journal::Recorder;
use super::kind::{Fault, Kind};
use super::scene::{Heal, Injected, RECOVERY_TIMEOUT, Scene};
use super::{accidents, faults, groups, stalls};
use crate::process::name;
use crate::torture::cluster::{Cluster, Formation, leader};
use crate::torture::disk::pick;
use crate::torture::host::Host;

/// Between two rounds.
const CALM: Duration = Duration::from_millis(500);
/// How often a slow recovery says what it waits for.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Nemesis<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) recorder: &'a Recorder,
    /// The further groups that the clients use.
    pub(super) groups: &'a [String],
}

impl Nemesis<'_> {
    /// Ends early if the cluster doesn't recover.
    pub(super) fn run(mut self, kinds: &[Kind], rng: &mut Rng) -> Result<()> {
        let mut deck = Vec::new();
        while let Some(formation) = self.recover()?.filter(|_| !self.recorder.stage.left().is_zero()) {
            if deck.is_empty() {
                deck = kinds.to_vec();
            }
            let first = deck.swap_remove(usize::try_from(rng.below(deck.len() as u64))?);
            let seconds =
                Vec::from_iter(kinds.iter().copied().filter(|it| it.can_be_second() && *it != first));
            let second = pick(&seconds, rng).copied().filter(|_| first.allows_second() && rng.below(4) > 0);
            // What a round draws depends on the state of the cluster, and must not change later rounds.
            self.round(&formation, first, second, &mut rng.fork(0))?;
        }
        Ok(())
    }

    fn round(
        &mut self,
        formation: &Formation,
        first: Kind,
        second: Option<Kind>,
        rng: &mut Rng,
    ) -> Result<()> {
        let victim = choose(formation, None, rng)?;
        let mut begun = vec![self.inject(formation, first, victim, rng)?];
        self.wait(Duration::from_millis(rng.between(0, 1000)))?;
        if let Some(second) = second {
            // A process has one fault at a time.
            let other = choose(formation, (!second.is_of_network()).then_some(victim), rng)?;
            begun.push(self.inject(formation, second, other, rng)?);
        }
        self.wait(Duration::from_millis(rng.between(1000, 3500)))?;
        begun.into_iter().rev().try_for_each(|it| self.end(it))
    }

    pub(super) fn end(&mut self, (mut fault, heal): (Fault, Heal)) -> Result<()> {
        let (kind, now) = (name(&fault.kind), self.recorder.stage.at());
        self.cluster.mark(&format!("{:.2} s: ending {kind}", now.as_secs_f64()))?;
        heal(self.cluster).with_context(|| format!("cannot end {kind}"))?;
        fault.end = self.recorder.stage.at();
        self.recorder.journal().faults.push(fault);
        Ok(())
    }

    pub(super) fn inject(
        &mut self,
        formation: &Formation,
        kind: Kind,
        victim: Host,
        rng: &mut Rng,
    ) -> Result<(Fault, Heal)> {
        let begin = self.recorder.stage.at();
        let (recorder, groups) = (self.recorder, self.groups);
        let mut scene =
            Scene { cluster: self.cluster, recorder, groups, formation, victim, rng: rng.fork(0) };
        let Injected { description, heal } =
            injector(kind)(&mut scene).with_context(|| format!("cannot begin {}", name(&kind)))?;
        self.recorder.stage.say(format_args!("{:13} {description}", name(&kind)));
        self.cluster.mark(&format!("{:.2} s: {} {description}", begin.as_secs_f64(), name(&kind)))?;
        Ok((Fault { kind, begin, end: begin, description }, heal))
    }

    /// `None` if the cluster doesn't become healthy, or a client doesn't find back to it.
    pub(super) fn recover(&mut self) -> Result<Option<Formation>> {
        let (recorder, names, since) = (self.recorder, self.groups, self.recorder.stage.nanos());
        self.wait(CALM)?;
        let healthy = |cluster: &mut Cluster| {
            cluster.rejoin_removed()?;
            let formation = cluster.formation()?;
            for (client, last) in &recorder.journal().last_writes {
                ensure!(*last > since, "client {client} can't write");
            }
            ensure!(recorder.journal().grants_locks(), "no lock was granted since the restore");
            if !names.is_empty() {
                groups::ensure_healthy(cluster, &formation, names)?;
            }
            Ok(formation)
        };
        let mut next_report = Instant::now() + REPORT_INTERVAL;
        let formation = self.cluster.within(RECOVERY_TIMEOUT, |cluster| {
            healthy(cluster).inspect_err(|error| {
                if Instant::now() > next_report {
                    recorder.stage.say(format_args!("waiting       {error:#}"));
                    next_report = Instant::now() + REPORT_INTERVAL;
                }
            })
        })?;
        let unhealthy = |error| format!("not healthy {RECOVERY_TIMEOUT:?} after the last fault: {error:#}");
        self.cluster.problems.extend(formation.as_ref().err().map(unhealthy));
        for host in self.cluster.hosts() {
            let node = self.cluster.node(host);
            (node.may_exit, node.exits) = (false, Vec::new());
        }
        let (stage, mut journal) = (&recorder.stage, recorder.journal());
        for problem in self.cluster.problems.drain(..) {
            stage.say(format_args!("PROBLEM       {problem}"));
            journal.node_problems.push(format!("by {:.1} s: {problem}", stage.at().as_secs_f64()));
        }
        journal.recoveries += usize::from(formation.is_ok());
        Ok(formation.ok())
    }

    pub(super) fn wait(&mut self, time: Duration) -> Result<()> {
        self.recorder.stage.tick(self.recorder.journal().history.len() as u64);
        self.cluster.wait(time)
    }
}

/// The leader is hit more often than the others.
pub(super) fn choose(formation: &Formation, spared: Option<Host>, rng: &mut Rng) -> Result<Host> {
    let hosts = formation.keys().copied().chain(leader(formation)).filter(|host| Some(*host) != spared);
    pick(&Vec::from_iter(hosts), rng).copied().context("there are no members")
}

fn injector(kind: Kind) -> fn(&mut Scene<'_>) -> Result<Injected> {
    match kind {
        Kind::Kill => faults::kill,
        Kind::KillAll => faults::kill_all,
        Kind::Stop => faults::stop,
        Kind::Pause => faults::pause,
        Kind::Partition => faults::partition,
        Kind::CutLink => faults::cut_link,
        Kind::OneWay => faults::one_way,
        Kind::SlowLink => faults::slow_link,
        Kind::LossyLink => faults::lossy_link,
        Kind::ClockJump => faults::clock_jump,
        Kind::SlowDisk => faults::slow_disk,
        Kind::FullDisk => faults::full_disk,
        Kind::FailingDisk => faults::failing_disk,
        Kind::BitFlip => accidents::bit_flip,
        Kind::Wipe => accidents::wipe,
        Kind::LostDatabase => accidents::lose_databases,
        Kind::Copy => accidents::copy,
        Kind::Replace => accidents::replace,
        Kind::ForgetfulFirewall => stalls::forgetful_firewall,
        Kind::BlockedLog => stalls::blocked_log,
    }
}
