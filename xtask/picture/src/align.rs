//! Relates the clocks of several processes to each other.
//!
//! Each trace has its own monotonic clock, and the wall-clock time at its start. A message cannot arrive before it was sent.
//! So messages limit the difference between two clocks, from both sides if there are messages in both directions. We use the
//! wall-clock time where the messages allow it. The range that they allow is the uncertainty.
//!
//! A node reads its clock only once per round. Messages can therefore contradict each other by the length of a round, which is
//! added to the uncertainty.
#![expect(clippy::indexing_slicing, reason = "clocks are numbered by the caller, not by a trace")]

/// A message between two clocks, with the time of sending and the time of arrival.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Crossing {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) sent: i128,
    pub(crate) came: i128,
}

/// The offset to add to a clock, and the uncertainty of the sum in both directions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Aligned {
    pub(crate) offset: i128,
    pub(crate) uncertainty: u64,
}

/// According to the messages, clock `a` is ahead of clock `b` by at most `bounds[a][b]`.
type Bounds = Vec<Vec<Option<i128>>>;

/// Aligns clocks with these wall-clock times at their start. The first clock with a message is the reference. Clocks without
/// messages use their wall-clock time. Takes cubic time.
pub(crate) fn align(walls: &[i128], crossings: &[Crossing]) -> Vec<Aligned> {
    let mut bounds = vec![vec![None; walls.len()]; walls.len()];
    for crossing in crossings {
        tighten(&mut bounds[crossing.from][crossing.to], crossing.came - crossing.sent);
    }
    let round = contradiction(&bounds);
    let bounds = shortest(&bounds, round);
    let measure = crossings.iter().map(|it| it.from.min(it.to)).min().unwrap_or(0);
    let aligned = |clock: usize| {
        let said = walls[clock];
        if clock == measure {
            return Aligned { offset: said, uncertainty: nanos(round) };
        }
        // offset + came >= first + sent, and vice versa.
        let most = bounds[clock][measure].map(|slack| walls[measure] + slack);
        let least = bounds[measure][clock].map(|slack| walls[measure] - slack);
        let offset = match (least, most) {
            (Some(least), Some(most)) if least <= most => said.clamp(least, most),
            (Some(least), _) => said.max(least),
            (None, Some(most)) => said.min(most),
            (None, None) => said,
        };
        let off = |edge: Option<i128>| edge.map(|edge| (edge - offset).abs());
        let worst = off(least).into_iter().chain(off(most)).max().unwrap_or(0);
        Aligned { offset, uncertainty: nanos(worst) }
    };
    (0..walls.len()).map(aligned).collect()
}

pub(crate) fn nanos(it: i128) -> u64 {
    u64::try_from(it.max(0)).unwrap_or(u64::MAX)
}

/// How much each bound must be relaxed until none contradicts another.
fn contradiction(bounds: &Bounds) -> i128 {
    let holds = |round| shortest(bounds, round).iter().enumerate().all(|(at, row)| row[at].unwrap_or(0) >= 0);
    if holds(0) {
        return 0;
    }
    // No two times differ by more than this.
    let (mut less, mut enough) = (0, i128::from(u64::MAX));
    while less + 1 < enough {
        let middle = less + (enough - less) / 2;
        if holds(middle) { enough = middle } else { less = middle }
    }
    enough
}

/// Relaxes each bound by `round`, and returns the bounds through any number of other clocks (Floyd-Warshall).
fn shortest(bounds: &Bounds, round: i128) -> Bounds {
    let (count, mut bounds) = (bounds.len(), bounds.clone());
    bounds.iter_mut().flatten().flatten().for_each(|bound| *bound += round);
    for via in 0..count {
        for a in 0..count {
            for b in 0..count {
                if let (Some(first), Some(second)) = (bounds[a][via], bounds[via][b]) {
                    tighten(&mut bounds[a][b], first + second);
                }
            }
        }
    }
    bounds
}

fn tighten(bound: &mut Option<i128>, most: i128) {
    *bound = Some(bound.map_or(most, |known| known.min(most)));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crossing(from: usize, to: usize, sent: i128, came: i128) -> Crossing {
        Crossing { from, to, sent, came }
    }

    #[test]
    fn the_wall_clock_is_used_if_messages_allow_it() {
        // Both clocks begin at 0. By the wall clock, the second one began 100 later. A message takes 10, and an answer 20.
        let messages = [crossing(0, 1, 500, 410), crossing(1, 0, 450, 570)];
        let aligned = align(&[0, 100], &messages);
        assert_eq!(aligned[0], Aligned { offset: 0, uncertainty: 0 });
        // The possible range is 90 to 120.
        assert_eq!(aligned[1], Aligned { offset: 100, uncertainty: 20 });
    }

    #[test]
    fn a_wall_clock_that_contradicts_messages_is_corrected_as_little_as_possible() {
        let messages = [crossing(0, 1, 500, 410), crossing(1, 0, 450, 570)];
        assert_eq!(align(&[0, 5], &messages)[1], Aligned { offset: 90, uncertainty: 30 });
        assert_eq!(align(&[0, 900], &messages)[1], Aligned { offset: 120, uncertainty: 30 });
    }

    #[test]
    fn contradictory_messages_increase_the_uncertainty() {
        // According to both clocks, it arrived 7 before it was sent.
        let messages = [crossing(0, 1, 100, 93), crossing(1, 0, 100, 93)];
        let aligned = align(&[0, 0], &messages);
        assert_eq!(aligned[1], Aligned { offset: 0, uncertainty: 0 });
        assert_eq!(aligned[0].uncertainty, 7);
    }

    #[test]
    fn a_clock_without_messages_uses_its_wall_clock_time() {
        assert_eq!(align(&[3, 8], &[]), [3, 8].map(|offset| Aligned { offset, uncertainty: 0 }));
        assert!(align(&[], &[]).is_empty());
        // The first clock has no messages, so it cannot be the reference.
        let messages = [crossing(1, 2, 500, 410), crossing(2, 1, 450, 570)];
        assert_eq!(align(&[7, 0, 5], &messages)[2], Aligned { offset: 90, uncertainty: 30 });
        assert_eq!(align(&[7, 0, 5], &messages)[0], Aligned { offset: 7, uncertainty: 0 });
    }

    #[test]
    fn clocks_can_be_related_through_a_third_one() {
        // Clocks 0 and 2 are only related through clock 1.
        let messages =
            [crossing(0, 1, 0, 10), crossing(1, 0, 0, 10), crossing(1, 2, 0, 5), crossing(2, 1, 0, 5)];
        assert_eq!(align(&[0, 0, 40], &messages)[2], Aligned { offset: 15, uncertainty: 30 });
    }
}
