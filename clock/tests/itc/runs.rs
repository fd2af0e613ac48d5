//! Random runs of many peers, compared with causal histories and with the paper's equations.

use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use synod_clock::Causality;
use synod_clock::itc::{History, Stamp};

use super::paper;

/// The numbers select peers, modulo the number of peers at that moment.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Fork(usize),
    Event(usize),
    /// The second retires into the first.
    Join(usize, usize),
    Message(usize, usize),
}

/// Creates this many peers by forking, and then takes any steps.
pub(crate) fn runs(peers: impl Strategy<Value = usize>, most: usize) -> impl Strategy<Value = Vec<Step>> {
    let fork = || (0..usize::MAX).prop_map(Step::Fork);
    let forks = peers.prop_flat_map(move |peers| prop::collection::vec(fork(), peers - 1));
    let step = (0..10u8, 0..usize::MAX, 0..usize::MAX).prop_map(|(kind, one, two)| match kind {
        0 => Step::Fork(one),
        1 => Step::Join(one, two),
        2..5 => Step::Message(one, two),
        _ => Step::Event(one),
    });
    (forks, prop::collection::vec(step, 0..most)).prop_map(|(forks, steps)| [forks, steps].concat())
}

/// What a naive clock does wrong.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Mistake {
    None,
    /// A number instead of a history: every peer is a seed, whose tree never branches.
    Scalar,
    ForkCopies,
    JoinForgets,
    ReceiptIsNoEvent,
}

fn fork(stamp: &mut Stamp, mistake: Mistake) -> Stamp {
    match mistake {
        Mistake::Scalar => {
            let mut seed = Stamp::seed();
            seed.merge(stamp.peek());
            seed
        }
        Mistake::ForkCopies => Stamp::decode(&stamp.encode()).unwrap(),
        _ => stamp.fork().unwrap(),
    }
}

fn compare(left: &History, right: &History) -> Causality {
    assert_eq!(left.is_within(right), left.compare(right).is_within());
    assert_eq!(left.partial_cmp(right), left.compare(right).ordering());
    left.compare(right)
}

/// The numbers of events.
type Past = std::collections::BTreeSet<usize>;

/// After every step, compares the peer that acted with all other peers and with all messages sent so far.
fn agrees_with_causal_histories(steps: &[Step], mistake: Mistake) -> Result<(), TestCaseError> {
    let mut peers = vec![(Stamp::seed(), Past::new())];
    let mut sent: Vec<(History, Past)> = Vec::new();
    for (number, step) in steps.iter().enumerate() {
        let count = peers.len();
        let moved = match *step {
            Step::Fork(peer) => {
                let (stamp, past) = &mut peers[peer % count];
                let new = (fork(stamp, mistake), past.clone());
                peers.push(new);
                count
            }
            Step::Join(one, two) if count > 1 && one % count != two % count => {
                let (other, others) = peers.swap_remove(two % count);
                let place = if one % count == count - 1 { two % count } else { one % count };
                match mistake {
                    Mistake::Scalar | Mistake::ForkCopies => peers[place].0.merge(other.peek()),
                    Mistake::JoinForgets => {}
                    _ => peers[place].0.join(other).unwrap(),
                }
                peers[place].1.extend(others);
                place
            }
            Step::Message(from, to) => {
                let (stamp, past) = &mut peers[from % count];
                stamp.event().unwrap();
                past.insert(2 * number);
                sent.push((stamp.peek().clone(), past.clone()));
                let (seen, carried) = sent[to % sent.len()].clone();
                let (stamp, past) = &mut peers[to % count];
                if mistake == Mistake::ReceiptIsNoEvent {
                    stamp.merge(&seen);
                } else {
                    stamp.receive(&seen).unwrap();
                }
                past.extend(carried);
                past.insert(2 * number + 1);
                to % count
            }
            Step::Event(peer) | Step::Join(peer, _) => {
                let (stamp, past) = &mut peers[peer % count];
                stamp.event().unwrap();
                past.insert(2 * number);
                peer % count
            }
        };
        let seen: Vec<(History, &Past)> =
            peers.iter().map(|(stamp, past)| (stamp.peek().clone(), past)).collect();
        let (stamp, past) = &seen[moved];
        let all = seen.iter().map(|(other, others)| (other, *others)).chain(sent.iter().map(|(o, p)| (o, p)));
        for (other, others) in all {
            let truth = Causality::from_inclusion(past.is_subset(others), others.is_subset(past));
            prop_assert_eq!(compare(stamp, other), truth, "at step {}", number);
            prop_assert_eq!(compare(other, stamp), truth.reverse(), "at step {}", number);
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(Config::with_cases(48))]
    #[synod_slow::slow]
    #[test]
    fn clock_p26_agrees_with_causal_histories(steps in runs(2..=64usize, 120)) {
        agrees_with_causal_histories(&steps, Mistake::None)?;
    }
}

proptest! {
    #[synod_slow::slow]
    #[test]
    fn clock_p26_few_peers_agree_with_causal_histories(steps in runs(2..=5usize, 80)) {
        agrees_with_causal_histories(&steps, Mistake::None)?;
    }

    /// Stamps are not only correct: their trees and their encoding are exactly those of the paper.
    #[synod_slow::slow]
    #[test]
    fn clock_p26_stamps_and_encodings_equal_the_papers(steps in runs(1..=24usize, 100)) {
        let mut peers = vec![(Stamp::seed(), paper::Stamp::seed())];
        for step in steps {
            let count = peers.len();
            match step {
                Step::Fork(peer) => {
                    let (stamp, reference) = &mut peers[peer % count];
                    let new = (stamp.fork().unwrap(), reference.fork());
                    peers.push(new);
                }
                Step::Join(one, two) if one % count != two % count => {
                    let (other, other_reference) = peers.swap_remove(two % count);
                    let place = if one % count == count - 1 { two % count } else { one % count };
                    peers[place].0.join(other).unwrap();
                    peers[place].1.join(&other_reference);
                }
                Step::Message(from, to) => {
                    let sent = peers[from % count].0.peek().clone();
                    let sent_reference = peers[from % count].1.event.clone();
                    let (stamp, reference) = &mut peers[to % count];
                    let before = stamp.peek().clone();
                    stamp.merge(&sent);
                    let expected = paper::leq(&reference.event, &sent_reference);
                    prop_assert_eq!(before.is_within(&sent), expected);
                    reference.event = paper::join(&reference.event, &sent_reference);
                }
                Step::Event(peer) | Step::Join(peer, _) => {
                    let (stamp, reference) = &mut peers[peer % count];
                    stamp.event().unwrap();
                    reference.event();
                }
            }
            for (stamp, reference) in &peers {
                prop_assert_eq!(stamp.to_string(), reference.to_string());
            }
        }
        for (stamp, reference) in peers {
            prop_assert_eq!(stamp.encode(), reference.encode());
            prop_assert_eq!(&Stamp::decode(&stamp.encode()).unwrap(), &stamp);
            let history = stamp.peek();
            prop_assert_eq!(&History::decode(&history.encode()).unwrap(), history);
        }
    }
}

#[synod_slow::slow]
#[test]
fn clock_p26_the_check_finds_naive_versions() {
    for mistake in [Mistake::Scalar, Mistake::ForkCopies, Mistake::JoinForgets, Mistake::ReceiptIsNoEvent] {
        let check = |steps: Vec<Step>| agrees_with_causal_histories(&steps, mistake);
        let broken = TestRunner::deterministic().run(&runs(2..=5usize, 60), check);
        assert!(broken.is_err(), "the check does not find {mistake:?}");
    }
}
