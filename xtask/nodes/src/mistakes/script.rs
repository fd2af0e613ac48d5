//! The manual's procedures, and how a careless operator changes them.

use synod_transport::rng::Rng;

use crate::hosts::VOTERS;

/// The founders, and a spare host.
pub(super) const HOSTS: usize = VOTERS + 1;

/// What happens on one host.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Stop the node if `can-stop` permits it.
    Stop,
    Kill,
    Start,
    /// Wait a while for the node to become ready.
    Wait,
    Remove,
    Wipe,
    /// Unmount the volume, or mount it again.
    ToggleVolume,
    Restore,
    RestoreTruncated,
    Recover,
    DeclareLost,
    FillDisk,
    HangDisk,
    FreeDisk,
}

/// A procedure with skipped, repeated and swapped steps, and with faults of disks in between.
pub(super) fn careless(rng: &mut Rng) -> Vec<(Step, usize)> {
    let mut steps = Vec::new();
    for step in procedure(rng) {
        match rng.below(10) {
            0 => {}
            1 => steps.extend([step; 2]),
            2 => steps.insert(steps.len().saturating_sub(1 + pick(rng, 3)), step),
            _ => steps.push(step),
        }
        let fault = [Step::FillDisk, Step::HangDisk, Step::FreeDisk].get(pick(rng, 24));
        steps.extend(fault.map(|it| (*it, pick(rng, HOSTS))));
    }
    steps
}

fn procedure(rng: &mut Rng) -> Vec<(Step, usize)> {
    use Step::{
        DeclareLost, Kill, Recover, Remove, Restore, RestoreTruncated, Start, Stop, ToggleVolume, Wait, Wipe,
    };
    let first = pick(rng, VOTERS);
    let (one, others, spare) = (&[first], &[(first + 1) % VOTERS, (first + 2) % VOTERS], &[VOTERS]);
    let on = |hosts: &[usize], steps: &[Step]| {
        Vec::from_iter(hosts.iter().flat_map(|at| steps.iter().map(|it| (*it, *at))))
    };
    // A step for several hosts is one line of a script, so it is also forgotten as a whole.
    let clear: &[Step] = if rng.below(2) == 0 { &[Kill] } else { &[Kill, Wipe] };
    let rebuild = |steps| {
        [
            on(others, clear),
            on(one, steps),
            on(one, if clear.len() == 1 { &[Start, DeclareLost, Wait] } else { &[Start] }),
            on(others, &[Start]),
            on(one, &[Wait, Stop, Start]),
        ]
        .concat()
    };
    match rng.below(10) {
        0 | 1 => [on(one, &[Stop, Start, Wait]), on(others, &[Stop, Start, Wait])].concat(),
        2 => on(others, &[Stop, Wipe, Start, Wait]),
        3 => [on(spare, &[Start, Wait]), on(one, &[Remove, Stop]), on(others, &[Stop, Start])].concat(),
        4 => [on(&[first; 2], &[Kill, ToggleVolume, Start, Wait]), on(others, &[Stop, Start])].concat(),
        5 | 6 => rebuild(&[Kill, Wipe, Restore][..]),
        7 => rebuild(&[Kill, Wipe, RestoreTruncated]),
        _ => rebuild(&[Kill, Recover]),
    }
}

fn pick(rng: &mut Rng, count: usize) -> usize {
    usize::try_from(rng.below(count as u64)).unwrap_or(0)
}
