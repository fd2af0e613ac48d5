//! Selects the servers to believe (RFC 5905 §11.2).
//!
//! Servers can be wrong, so we ask several and look for agreement. Each server claims an interval: its offset, plus or
//! minus its root distance. RFC 5905 looks for the point where most of these intervals overlap. A server whose own
//! offset lies outside the overlap is a *falseticker*. Of the remaining servers, the outliers are dropped and the
//! others are averaged.
//!
//! The average is a good estimate, but the overlap is no error bound: a lying server can make it as narrow as it likes
//! by claiming a small interval within the honest ones. All we know is that the true offset lies within the intervals
//! of most servers, provided that most are truthful. So the bound stated here covers every point that the intervals of
//! a majority may share (Marzullo, "Maintaining the time in a distributed system", 1984).

use alloc::vec::Vec;

use super::filter::square;
use crate::unix::clamp_i64;

/// The claim of one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Candidate {
    /// The server, as any number you choose.
    pub server: usize,
    /// How far the server is ahead.
    pub offset_ns: i64,
    /// How far the true offset may be from that. At least 1.
    pub root_distance_ns: i64,
    /// How much the server's samples differ from each other.
    pub jitter_ns: i64,
    /// The number of hops between the server and a reference clock. Servers with a lower stratum are preferred.
    pub stratum: u8,
}

impl Candidate {
    /// A server that has not answered. It cannot be selected, but it counts when we determine what a majority is.
    pub const fn absent(server: usize) -> Self {
        Self { server, offset_ns: 0, root_distance_ns: 0, jitter_ns: 0, stratum: u8::MAX }
    }

    const fn low_ns(&self) -> i64 {
        self.offset_ns.saturating_sub(self.root_distance_ns)
    }

    const fn high_ns(&self) -> i64 {
        self.offset_ns.saturating_add(self.root_distance_ns)
    }
}

/// Which servers qualify, and how many are averaged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SelectOptions {
    /// Servers with a larger root distance do not qualify (MAXDIST), in nanoseconds: 1.5 s.
    pub maximum_distance_ns: i64,
    /// Shorter delays count as this long (MINDISP), in nanoseconds: 10 ms.
    pub minimum_distance_ns: i64,
    /// Outliers are dropped only while there are more servers than this (NMIN): 3.
    pub averaged: usize,
    /// How many servers must agree before they are believed (NSANE). 0, the default, means a majority of all servers,
    /// including those that have not answered. With a smaller number, a lying server that answers first is believed,
    /// and the stated bound may be wrong.
    pub agreeing: usize,
}

impl Default for SelectOptions {
    fn default() -> Self {
        Self { maximum_distance_ns: 1_500_000_000, minimum_distance_ns: 10_000_000, averaged: 3, agreeing: 0 }
    }
}

impl SelectOptions {
    /// How many of this many servers must agree.
    pub(super) const fn needed(&self, servers: usize) -> usize {
        if self.agreeing == 0 { servers / 2 + 1 } else { self.agreeing }
    }

    /// Whether a server takes part in the selection.
    pub(super) fn qualifies(&self, candidate: &Candidate) -> bool {
        (1..=self.maximum_distance_ns).contains(&candidate.root_distance_ns)
    }
}

/// What most servers agree on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Selection {
    /// The lower end of the bound: the true offset is not smaller, provided that most servers are truthful.
    pub low_ns: i64,
    /// The upper end of the bound.
    pub high_ns: i64,
    /// The average offset of the survivors, weighted by the inverse of their root distances.
    pub offset_ns: i64,
    /// How much the survivors differ from the first of them.
    pub jitter_ns: i64,
    /// The servers that were averaged, the best one first.
    pub survivors: Vec<usize>,
    /// The servers whose offset lies outside the overlap of most claims. This is an estimate, which the bound does not
    /// rely on.
    pub falsetickers: Vec<usize>,
}

impl Selection {
    /// How far the true offset may be from [`offset_ns`](Self::offset_ns), provided that most of all servers are
    /// truthful.
    pub const fn error_ns(&self) -> i64 {
        let (above, below) =
            (self.high_ns.saturating_sub(self.offset_ns), self.offset_ns.saturating_sub(self.low_ns));
        if above > below { above } else { below }
    }
}

/// Selects the servers that agree with each other. `None` if too few do. Takes n² steps for n candidates.
pub fn select(candidates: &[Candidate], options: &SelectOptions) -> Option<Selection> {
    let fit: Vec<Candidate> = candidates.iter().filter(|it| options.qualifies(it)).copied().collect();
    let overlap = intersect(&fit)?;
    let absent = candidates.len() - fit.len();
    let servers = fit.len() + absent;
    let majority = servers / 2 + 1;
    // An absent server might claim anything, so it supports every offset.
    let (low_ns, high_ns) = shared(&fit, majority.saturating_sub(absent).max(1))?;
    let (mut survivors, liars): (Vec<Candidate>, Vec<Candidate>) =
        fit.into_iter().partition(|it| (overlap.0..=overlap.1).contains(&it.offset_ns));
    let weight = |it: &Candidate| {
        i128::from(it.stratum) * i128::from(options.maximum_distance_ns) + i128::from(it.root_distance_ns)
    };
    if survivors.len() < options.needed(servers) {
        return None;
    }
    survivors.sort_by_key(weight);
    cluster(&mut survivors, options.averaged.max(1));
    let first = *survivors.first()?;
    Some(Selection {
        low_ns,
        high_ns,
        offset_ns: mean(&survivors)?,
        jitter_ns: spread(&survivors, &first),
        survivors: survivors.iter().map(|it| it.server).collect(),
        falsetickers: liars.iter().map(|it| it.server).collect(),
    })
}

/// An end of a claim, or its middle.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    Lower,
    Middle,
    Upper,
}

/// Finds the overlap of all claims but a few false ones, for the smallest number of false ones that works and is not a
/// majority. The overlap must also contain the middles of that many claims (RFC 5905 §11.2.1, A.5.5.1).
fn intersect(claims: &[Candidate]) -> Option<(i64, i64)> {
    let mut edges: Vec<(i64, Edge)> = Vec::with_capacity(claims.len() * 3);
    for claim in claims {
        edges.push((claim.low_ns(), Edge::Lower));
        edges.push((claim.offset_ns, Edge::Middle));
        edges.push((claim.high_ns(), Edge::Upper));
    }
    edges.sort_unstable();
    (0..claims.len().div_ceil(2)).find_map(|false_ones| {
        let wanted = claims.len() - false_ones;
        let (low, outside_below) = scan(edges.iter(), Edge::Lower, wanted)?;
        let (high, outside_above) = scan(edges.iter().rev(), Edge::Upper, wanted)?;
        // Two claims that touch in a single point overlap too.
        (outside_below + outside_above <= false_ones && low <= high).then_some((low, high))
    })
}

/// The smallest interval that contains every point shared by at least `wanted` claims.
fn shared(claims: &[Candidate], wanted: usize) -> Option<(i64, i64)> {
    let ends = claims.iter().flat_map(|it| [(it.low_ns(), Edge::Lower), (it.high_ns(), Edge::Upper)]);
    let mut edges: Vec<(i64, Edge)> = ends.collect();
    edges.sort_unstable();
    let (low, _) = scan(edges.iter(), Edge::Lower, wanted)?;
    let (high, _) = scan(edges.iter().rev(), Edge::Upper, wanted)?;
    Some((low, high))
}

/// Walks along the edges until `wanted` claims are open. Returns that position and the number of middles passed.
fn scan<'a>(
    edges: impl Iterator<Item = &'a (i64, Edge)>,
    opening: Edge,
    wanted: usize,
) -> Option<(i64, usize)> {
    let (mut open, mut middles) = (0_usize, 0);
    for (at, edge) in edges {
        match edge {
            Edge::Middle => middles += 1,
            edge if *edge == opening => open += 1,
            _ => open = open.saturating_sub(1),
        }
        if open >= wanted {
            return Some((*at, middles));
        }
    }
    None
}

/// Repeatedly drops the server that differs most from the others, until `averaged` are left or the servers differ less
/// from each other than the samples of a single server do (RFC 5905 §11.2.2).
fn cluster(survivors: &mut Vec<Candidate>, averaged: usize) {
    // For each server, the sum of its squared differences from all others. Updating the sums keeps this at n² steps.
    let mut sums: Vec<u128> = survivors.iter().map(|it| squares(survivors, it)).collect();
    while survivors.len() > averaged {
        let most = sums.iter().enumerate().max_by_key(|(_, sum)| **sum);
        let steadiest = survivors.iter().map(|it| it.jitter_ns).min();
        let (Some((at, sum)), Some(steadiest)) = (most, steadiest) else { return };
        if root_mean(*sum, survivors.len()) <= steadiest {
            return;
        }
        sums.remove(at);
        let gone = survivors.remove(at);
        for (sum, it) in sums.iter_mut().zip(survivors.iter()) {
            *sum -= square(it.offset_ns.saturating_sub(gone.offset_ns));
        }
    }
}

/// The root mean square of the differences between one server and the others.
fn spread(all: &[Candidate], from: &Candidate) -> i64 {
    root_mean(squares(all, from), all.len())
}

fn squares(all: &[Candidate], from: &Candidate) -> u128 {
    all.iter().map(|it| square(it.offset_ns.saturating_sub(from.offset_ns))).sum()
}

fn root_mean(squares: u128, all: usize) -> i64 {
    let others = u128::try_from(all.saturating_sub(1).max(1)).unwrap_or(1);
    i64::try_from((squares / others).isqrt()).unwrap_or(i64::MAX)
}

/// The average, weighted by the inverse of the root distance (RFC 5905 §11.2.3).
fn mean(survivors: &[Candidate]) -> Option<i64> {
    let first = survivors.first()?.offset_ns;
    // Weights have at most 51 bits, so the sum of thousands of weighted differences fits into 128 bits.
    let weight = |it: &Candidate| i128::from((1_i64 << 50) / it.root_distance_ns.max(1)) + 1;
    let total: i128 = survivors.iter().map(weight).sum();
    let sum: i128 =
        survivors.iter().map(|it| weight(it) * (i128::from(it.offset_ns) - i128::from(first))).sum();
    Some(clamp_i64(i128::from(first) + sum / total.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn claim(server: usize, offset_ns: i64, root_distance_ns: i64) -> Candidate {
        Candidate { server, offset_ns, root_distance_ns, jitter_ns: 0, stratum: 2 }
    }

    #[test]
    fn a_thousand_wide_claims_do_not_overflow() {
        let ends = [i64::MIN, i64::MAX, 0];
        let claims: Vec<_> = (0..1000).map(|it| claim(it, ends[it % 3], i64::MAX)).collect();
        let options = SelectOptions { maximum_distance_ns: i64::MAX, ..SelectOptions::default() };
        assert!(select(&claims, &options).is_some_and(|it| it.low_ns <= it.offset_ns));
    }

    /// As the RFC describes it, in n³ steps.
    fn cluster_slowly(survivors: &mut Vec<Candidate>, averaged: usize) {
        while survivors.len() > averaged {
            let sums: Vec<u128> = survivors.iter().map(|it| squares(survivors, it)).collect();
            let (at, sum) = sums.iter().enumerate().max_by_key(|(_, sum)| **sum).unwrap();
            if root_mean(*sum, survivors.len()) <= survivors.iter().map(|it| it.jitter_ns).min().unwrap() {
                return;
            }
            survivors.remove(at);
        }
    }

    #[test]
    fn two_servers_that_contradict_each_other_are_not_believed() {
        let options = SelectOptions::default();
        assert_eq!(select(&[claim(0, 0, 10), claim(1, 100, 10)], &options), None);
        assert!(select(&[claim(0, 0, 10), claim(1, 100, 10), claim(2, 5, 10)], &options).is_some());
        assert_eq!(select(&[], &options), None);
    }

    #[test]
    fn a_server_whose_offset_is_outside_the_overlap_does_not_agree() {
        let options = SelectOptions::default();
        for sign in [1, -1] {
            let (wide, narrow) = (claim(0, sign * 5, 100), claim(1, 0, 3));
            assert_eq!(select(&[wide, narrow], &options), None);
            // A third server outvotes it.
            let chosen = select(&[wide, narrow, claim(2, sign, 3)], &options).unwrap();
            assert_eq!(chosen.falsetickers, [0]);
        }
    }

    #[test]
    fn a_single_server_is_believed_unless_its_distance_is_too_large() {
        let options = SelectOptions::default();
        let alone = select(&[claim(7, 42, 10)], &options).unwrap();
        assert_eq!((alone.offset_ns, alone.error_ns(), alone.survivors), (42, 10, alloc::vec![7]));
        assert_eq!(select(&[claim(0, 0, 1_500_000_001)], &options), None);
        assert_eq!(select(&[claim(7, 42, 10)], &SelectOptions { agreeing: 2, ..options }), None);
        assert_eq!(select(&[claim(0, 0, 0)], &options), None);
    }

    #[test]
    fn outliers_are_dropped_until_three_servers_are_left() {
        let claims: Vec<_> = [0, 1, 2, 40, 90].iter().enumerate().map(|(i, at)| claim(i, *at, 100)).collect();
        let chosen = select(&claims, &SelectOptions::default()).unwrap();
        assert_eq!(chosen.survivors, [0, 1, 2]);
        assert_eq!((chosen.offset_ns, chosen.falsetickers.len()), (1, 0));
        // Servers that agree exactly all stay.
        assert_eq!(select(&[claim(0, 5, 9); 6], &SelectOptions::default()).unwrap().survivors.len(), 6);
        // So do servers whose own samples differ just as much.
        let shaky: Vec<_> = claims.iter().map(|it| Candidate { jitter_ns: 500, ..*it }).collect();
        assert_eq!(select(&shaky, &SelectOptions::default()).unwrap().survivors.len(), 5);
    }

    #[test]
    fn a_lower_stratum_comes_first() {
        let claims = [claim(0, 0, 10), Candidate { stratum: 1, ..claim(1, 1, 500) }];
        assert_eq!(select(&claims, &SelectOptions::default()).unwrap().survivors, [1, 0]);
    }

    proptest! {
        #[test]
        fn clustering_drops_the_same_servers_as_the_slow_version(
            offsets in proptest::collection::vec((-1000_i64..1000, 0_i64..300), 0..40), averaged in 1_usize..6,
        ) {
            let mut quickly: Vec<_> = offsets.iter().enumerate()
                .map(|(i, (offset, jitter))| Candidate { jitter_ns: *jitter, ..claim(i, *offset, 1) }).collect();
            let mut slowly = quickly.clone();
            cluster(&mut quickly, averaged);
            cluster_slowly(&mut slowly, averaged);
            prop_assert_eq!(quickly, slowly);
        }

        /// Fewer than half of the servers lie, in any way, and some have not answered. The true offset is zero.
        #[test]
        fn clock_p29_the_bound_contains_the_true_offset_whatever_liars_claim(
            honest in proptest::collection::vec((-1000_i64..1000, 0_i64..3000), 0..8),
            liars in proptest::collection::vec((-2000_i64..2000, 1_i64..2000), 0..9),
            absent in 0_usize..4,
        ) {
            let liars = &liars[..liars.len().min((honest.len() + absent).saturating_sub(1))];
            let honest = honest.iter().map(|(offset, more)| (*offset, offset.abs() + more.saturating_sub(1).max(1)));
            let claims: Vec<_> = honest.chain(liars.iter().copied())
                .enumerate().map(|(server, (offset, distance))| claim(server, offset, distance))
                .chain((0..absent).map(|it| Candidate::absent(100 + it))).collect();
            if let Some(chosen) = select(&claims, &SelectOptions::default()) {
                prop_assert!(chosen.low_ns <= 0 && 0 <= chosen.high_ns, "{:?} of {:?}", chosen, claims);
                prop_assert!(chosen.low_ns <= chosen.offset_ns && chosen.offset_ns <= chosen.high_ns);
                prop_assert!(chosen.offset_ns.abs() <= chosen.error_ns());
            }
        }

        /// Fewer than half of the servers lie, and by a lot. The other claims contain the true offset, which is zero.
        #[test]
        fn clock_p29_the_true_offset_is_selected_if_most_servers_are_truthful(
            honest in proptest::collection::vec((-1000_i64..1000, 0_i64..500), 1..8),
            liars in proptest::collection::vec((10_000_000_i64..1_000_000_000, 1_i64..1_000_000), 0..7),
        ) {
            let liars = &liars[..liars.len().min(honest.len() - 1)];
            let honest_count = honest.len();
            let honest = honest.iter().map(|(offset, more)| (*offset, offset.abs() + more + 1));
            let claims: Vec<_> = honest.chain(liars.iter().copied())
                .enumerate().map(|(server, (offset, distance))| claim(server, offset, distance)).collect();
            if let Some(chosen) = select(&claims, &SelectOptions::default()) {
                prop_assert!(chosen.low_ns <= 0 && 0 <= chosen.high_ns, "{:?}", chosen);
                prop_assert!(chosen.low_ns <= chosen.offset_ns && chosen.offset_ns <= chosen.high_ns);
                prop_assert!(chosen.offset_ns.abs() <= chosen.error_ns());
                prop_assert!((honest_count..claims.len()).all(|liar| chosen.falsetickers.contains(&liar)));
            } else {
                // All true claims contain zero. They can only disagree if an offset lies outside what they share.
                let shared = claims[..honest_count].iter().fold((i64::MIN, i64::MAX), |(low, high), it| {
                    (low.max(it.offset_ns - it.root_distance_ns), high.min(it.offset_ns + it.root_distance_ns))
                });
                let apart = |it: &Candidate| it.offset_ns < shared.0 || shared.1 < it.offset_ns;
                prop_assert!(claims[..honest_count].iter().any(apart));
            }
        }
    }
}
