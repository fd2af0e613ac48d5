//! What can happen to a group, and how to measure it.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use synod_transport::rng::Rng;

use super::fleet::{Fleet, MILLISECOND, Node, SECOND, Verdict};
use crate::measure::number;

/// The longest wait for a group to settle.
const PATIENCE: u64 = 900 * SECOND;

/// Starts a group, and waits until all nodes know each other and have nothing more to tell.
pub fn settled<N: Node>(nodes: u64, seed: u64) -> Result<Fleet<N>> {
    let mut fleet = Fleet::start(nodes, seed);
    wait(&mut fleet, 5 * SECOND, |fleet| fleet.is_quiet() && fleet.agrees())?;
    fleet.verdicts.clear();
    Ok(fleet)
}

/// Runs until the condition holds, which is checked this often.
fn wait<N: Node>(fleet: &mut Fleet<N>, step: u64, is_done: impl Fn(&Fleet<N>) -> bool) -> Result<()> {
    let limit = fleet.now() + PATIENCE;
    while !is_done(fleet) {
        ensure!(fleet.now() < limit, "the group has not settled within {} s", PATIENCE / SECOND);
        fleet.run_until(fleet.now() + step);
    }
    Ok(())
}

/// What followed a crash, in seconds after it.
#[derive(Clone, Copy, Debug)]
pub struct Crash {
    /// Somebody noticed. `foca` reports only members that it considers dead.
    pub noticed: f64,
    /// Everybody knew that the node was dead.
    pub known: f64,
}

/// Crashes some nodes of a group, about one per second.
pub fn crashes<N: Node>(nodes: u64, count: u64, seed: u64) -> Result<Vec<Crash>> {
    let mut fleet = settled::<N>(nodes, seed)?;
    let mut rng = Rng::new(seed);
    let mut begun = Vec::new();
    for crashed in 1..=count {
        fleet.run_until(fleet.now() + rng.below(2 * SECOND));
        fleet.crash(crashed);
        begun.push((crashed, fleet.now()));
    }
    wait(&mut fleet, 5 * SECOND, Fleet::agrees)?;
    let after = |crashed, begun| {
        let about = fleet.verdicts.iter().filter(|(time, _, about, _)| *about == crashed && *time >= begun);
        let noticed = about.clone().map(|(time, ..)| *time).next()?;
        // Only the first verdict of each node counts.
        let mut informed = BTreeSet::new();
        let new = about.filter(|(_, by, _, verdict)| *verdict == Verdict::Down && informed.insert(*by));
        let known = new.map(|(time, ..)| *time).max()?;
        let seconds = |time| number(time - begun) / number(SECOND);
        Some(Crash { noticed: seconds(noticed), known: seconds(known) })
    };
    Ok(begun.into_iter().filter_map(|(crashed, begun)| after(crashed, begun)).collect())
}

/// How a group began whose nodes all started at once.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    /// Seconds until every node knew all others.
    pub seconds: f64,
    /// Megabytes that the seed had sent and received until then.
    pub seed_megabytes: f64,
}

/// Starts all nodes at once. They join through the first one.
pub fn start<N: Node>(nodes: u64, seed: u64) -> Result<Start> {
    let mut fleet = Fleet::<N>::start(nodes, seed);
    wait(&mut fleet, SECOND / 4, Fleet::agrees)?;
    let seconds = number(fleet.now()) / number(SECOND);
    Ok(Start { seconds, seed_megabytes: number(fleet.traffic(1)) / 1e6 })
}

/// What a group did while some of its members were slow.
#[derive(Clone, Copy, Debug)]
pub struct Trouble {
    /// How often a node declared a healthy one dead.
    pub wrong_verdicts: u64,
    /// All messages.
    pub messages: u64,
}

/// Some nodes can send and receive only for a moment, again and again, for two minutes.
pub fn slow_members<N: Node>(nodes: u64, slow: u64, pause: u64, seed: u64) -> Result<Trouble> {
    let mut fleet = settled::<N>(nodes, seed)?;
    let messages = fleet.messages;
    let end = fleet.now() + 120 * SECOND;
    while fleet.now() < end {
        for id in 1..=slow {
            fleet.slow_down(id, pause);
        }
        fleet.run_until(fleet.now() + pause + 100 * MILLISECOND);
    }
    let is_wrong = |about: u64, verdict| about > slow && verdict == Verdict::Down;
    let wrong = fleet.verdicts.iter().filter(|(_, _, about, verdict)| is_wrong(*about, *verdict));
    Ok(Trouble { wrong_verdicts: wrong.count() as u64, messages: fleet.messages - messages })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::ours::Ours;
    use crate::membership::peer_foca::Peer;

    fn check<N: Node>() {
        assert!(start::<N>(20, 1).unwrap().seconds < 20.0);
        let crashes = crashes::<N>(20, 2, 1).unwrap();
        assert_eq!(crashes.len(), 2);
        for Crash { noticed, known } in crashes {
            assert!(0.0 < noticed && noticed <= known && known < 60.0, "{noticed} {known}");
        }
        assert_eq!(slow_members::<N>(20, 0, SECOND, 1).unwrap().wrong_verdicts, 0);
    }

    #[test]
    fn every_implementation_forms_a_group_and_finds_crashed_members() {
        check::<Ours<true>>();
        check::<Ours<false>>();
        check::<Peer>();
    }

    #[test]
    fn plain_swim_blames_healthy_members_while_others_are_slow() {
        assert!(slow_members::<Ours<false>>(20, 5, 30 * SECOND, 1).unwrap().wrong_verdicts > 0);
    }
}
