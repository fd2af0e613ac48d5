//! Vector clocks and interval tree clocks compared with `crdts`, `vclock` and `itc`.
//!
//! Vector clocks of all crates hold the same processes with `u64` ids. Clocks are compared that differ in the last
//! process, so that every counter is looked at, and clocks that are concurrent because of the first and the last
//! process. Interval tree clocks belong to 16 peers after 400 random events and messages.

use std::collections::HashMap;
use std::hint::black_box;

use anyhow::{Context as _, Result, ensure};
use crdts::CvRDT as _;
use itc::{IntervalTreeClock as _, LessThanOrEqual as _};
use synod_benches::micro::{self, Criterion, Group, group, must, single};
use synod_clock::itc::Stamp;
use synod_clock::vector::{DenseClock, Epoch, VectorClock};

const PEERS: usize = 16;

pub(crate) fn vectors(criterion: &mut Criterion, processes: u64) {
    let group = &mut group(criterion, format!("vector clock/processes={processes}"), 1);
    // A clock, a later one, and another that is concurrent with the later one.
    let entries = [None, Some(processes - 1), Some(0)].map(|ticked| {
        (0..processes).map(move |id| (id * 7, id * 31 % 17 + 1 + u64::from(ticked == Some(id))))
    });

    let clocks = entries.clone().map(|all| must(VectorClock::try_from(Vec::from_iter(all))));
    vector(group, "synod-clock", clocks, VectorClock::compare, VectorClock::merge);

    let counters = entries.clone().map(|all| Vec::from_iter(all.map(|(_, counter)| counter)));
    let clocks = counters.map(|all| DenseClock::from_counters(Epoch(1), all));
    vector(group, "synod-clock, dense", clocks, DenseClock::compare, DenseClock::merge);

    let clocks = entries.clone().map(|all| crdts::VClock::from_iter(all.map(crdts::Dot::from)));
    vector(group, "crdts", clocks, PartialOrd::partial_cmp, |own, other| own.merge(other.clone()));

    let clocks = entries.map(|all| vclock::VClock::<u64, u64>::from(HashMap::from_iter(all)));
    vector(group, "vclock", clocks, PartialOrd::partial_cmp, vclock::VClock::merge);
}

/// Clocks of one process each meet a large one that knows them. Here the ids are names, which are costly to compare and to clone.
pub(crate) fn unequal_vectors(criterion: &mut Criterion, processes: u64) {
    const SMALL: u64 = 100;
    let group =
        &mut group(criterion, format!("vector clock, with a clock of one/processes={processes}"), SMALL);
    let entry = |id: u64| (format!("device-{id:05}"), id * 31 % 17 + 1);
    let (large, small) = ((0..processes).map(entry), (0..SMALL).map(|it| entry(it * 7919 % processes)));

    let mut own = must(VectorClock::try_from(Vec::from_iter(large.clone())));
    let others = Vec::from_iter(small.clone().map(|it| must(VectorClock::try_from(vec![it]))));
    single(group, "synod-clock", "compare", || black_box(&others).iter().filter(|it| **it < own).count());
    single(group, "synod-clock", "merge", || black_box(&others).iter().for_each(|it| own.merge(it)));

    let mut own = crdts::VClock::from_iter(large.map(crdts::Dot::from));
    let others = Vec::from_iter(small.map(|it| crdts::VClock::from(crdts::Dot::from(it))));
    single(group, "crdts", "compare", || black_box(&others).iter().filter(|it| **it < own).count());
    single(group, "crdts", "merge", || black_box(&others).iter().for_each(|it| own.merge(it.clone())));
}

pub(crate) fn serialized_vectors(criterion: &mut Criterion, processes: u64) {
    let group = &mut group(criterion, format!("vector clock, serde/processes={processes}"), 1);
    let entries = (0..processes).map(|id| (format!("device-{id:05}"), id * 7919 % 100_000 + 1));
    micro::serde(group, "synod-clock", &must(VectorClock::try_from(Vec::from_iter(entries.clone()))));
    micro::serde(group, "crdts", &crdts::VClock::from_iter(entries.map(crdts::Dot::from)));
}

fn vector<C, R, M>(
    group: &mut Group<'_>,
    name: &str,
    [mut before, after, other]: [C; 3],
    compare: fn(&C, &C) -> R,
    merge: fn(&mut C, &C) -> M,
) {
    single(group, name, "compare", || compare(black_box(&before), black_box(&after)));
    single(group, name, "compare, concurrent", || compare(black_box(&other), black_box(&after)));
    single(group, name, "merge", || merge(&mut before, black_box(&after)));
}

pub(crate) fn trees(criterion: &mut Criterion) -> Result<()> {
    let group = &mut group(criterion, format!("interval tree clock/peers={PEERS}"), 1);
    let (mut ours, mut theirs) = peers()?;
    let [first, second] = ours.first_chunk_mut().context("too few peers")?;
    let [peer, other] = theirs.first_chunk_mut().context("too few peers")?;
    let text = |stamp: &dyn std::fmt::Display| stamp.to_string().replace(' ', "");
    ensure!(text(peer) == text(first), "the stamps of the two crates differ");

    // Our stamps can't be cloned, so a join clones a history and merges it.
    let (history, message) = (first.peek().clone(), second.peek().clone());
    let join = || {
        let mut own = black_box(&history).clone();
        own.merge(black_box(&message));
        own
    };
    let joined = join();
    single(group, "synod-clock", "event", || must(first.event()));
    single(group, "synod-clock", "join", join);
    single(group, "synod-clock", "leq", || black_box(&history).is_within(black_box(&joined)));

    let (history, message, joined) = (peer.clone(), other.peek().0, peer.join(other));
    single(group, "itc", "event", || *peer = peer.event());
    single(group, "itc", "join", || black_box(&history).join(black_box(&message)));
    single(group, "itc", "leq", || black_box(&history).leq(black_box(&joined)));
    Ok(())
}

/// Stamps of both crates after the same forks, events and messages.
fn peers() -> Result<(Vec<Stamp>, Vec<itc::Stamp>)> {
    let (mut ours, mut theirs) = (vec![Stamp::seed()], vec![itc::Stamp::seed()]);
    while ours.len() < PEERS {
        let new = ours.iter_mut().map(Stamp::fork).collect::<Result<Vec<_>, _>>()?;
        ours.extend(new);
        let (kept, new): (Vec<_>, Vec<_>) = theirs.iter().map(itc::Stamp::fork).unzip();
        theirs = [kept, new].concat();
    }
    let mut rng = synod_transport::rng::Rng::new(1);
    let mut any = |bound: u64| usize::try_from(rng.below(bound));
    for _ in 0..400 {
        let (from, to) = (any(16)?, any(16)?);
        let (Some(sender), Some(peer)) = (ours.get_mut(from), theirs.get_mut(from)) else { continue };
        let sent = sender.send()?;
        *peer = peer.event();
        let peer_sent = peer.peek().0;
        if any(3)? == 0 {
            let (Some(receiver), Some(peer)) = (ours.get_mut(to), theirs.get_mut(to)) else { continue };
            receiver.receive(&sent)?;
            *peer = peer.receive(&peer_sent);
        }
    }
    Ok((ours, theirs))
}
