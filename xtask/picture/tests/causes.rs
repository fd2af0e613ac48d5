//! The happened-before relation, found by following causes step by step, without vector clocks.

use std::collections::BTreeSet;

use synod_picture::Run;

/// Each direct cause with its effect, in the order of the causes. A cause comes before its effect, so one pass follows all chains.
pub(crate) struct Causes(BTreeSet<(usize, usize)>);

impl Causes {
    /// Finds them in a run. A step can be caused by the previous step of its lane, a message, or the call of a client.
    pub(crate) fn of(run: &Run) -> Self {
        let mut last = vec![None; run.lanes.len()];
        let steps =
            run.steps.iter().enumerate().filter_map(|(at, it)| Some((last[it.lane].replace(at)?, at)));
        let messages = run.arrows.iter().filter_map(|arrow| arrow.from.1.zip(arrow.to.1));
        Self(steps.chain(messages).chain(run.links.iter().copied()).filter(|(from, to)| from < to).collect())
    }

    /// All steps that happened before this one.
    pub(crate) fn past(&self, step: usize) -> BTreeSet<usize> {
        follow(self.0.iter().rev().map(|(cause, effect)| (*effect, *cause)), step)
    }

    /// All steps that happened after this one.
    pub(crate) fn future(&self, step: usize) -> BTreeSet<usize> {
        follow(self.0.iter().copied(), step)
    }
}

fn follow(edges: impl Iterator<Item = (usize, usize)>, start: usize) -> BTreeSet<usize> {
    let mut reached = BTreeSet::new();
    for (from, to) in edges {
        if from == start || reached.contains(&from) {
            reached.insert(to);
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_picture::{Arrow, Fate, Step};

    #[test]
    fn a_message_leads_from_one_lane_to_another() {
        let step = |lane| Step { lane, number: 1, at: 0, lines: Vec::new() };
        let arrow = Arrow {
            from: (0, Some(1)),
            to: (1, Some(3)),
            fate: Fate::Delivered,
            copy: false,
            kind: String::new(),
            brief: String::new(),
        };
        // Steps 0, 1 and 4 are on the first lane, and 2 and 3 on the second. Step 1 sends a message to step 3.
        let steps = [0, 0, 1, 1, 0].map(step).to_vec();
        let lanes = vec![0, 1].into_iter().map(lane).collect();
        let run = Run { steps, lanes, arrows: vec![arrow], ..Run::default() };
        let causes = Causes::of(&run);
        assert_eq!(causes.past(3), BTreeSet::from([0, 1, 2]));
        assert_eq!(causes.future(0), BTreeSet::from([1, 3, 4]));
        assert_eq!(causes.future(2), BTreeSet::from([3]));
        assert_eq!(causes.past(4), BTreeSet::from([0, 1]));
    }

    fn lane(id: u64) -> synod_picture::Lane {
        synod_picture::Lane { kind: synod_picture::LaneKind::Node, id, name: String::new(), uncertainty: 0 }
    }
}
