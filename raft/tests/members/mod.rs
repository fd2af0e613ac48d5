//! Changes of the members, as callers see them.

use synod_membership::configuration::{Change, Configuration};
use synod_raft::News;
use synod_transport::ids::{LogIndex, NodeId, Position, Tag};
use synod_transport::machine::{Event, Machine as _, Refusal};

use crate::common::*;

/// The members that a node reports.
fn reported(out: &Managed) -> Vec<(Position, Configuration)> {
    let news = out.events.iter().filter_map(|event| match event {
        Event::News { answers: None, news: News::Members { at, configuration } } => {
            Some((*at, configuration.clone()))
        }
        _ => None,
    });
    news.collect()
}

/// A leader of three voters that has committed its first entry.
fn leader(change: impl FnOnce(&mut synod_raft::Config)) -> Node<synod_membership::configuration::History> {
    let mut leader = managed(1, &[1, 2, 3], &[4]).config(change).lead();
    leader.acks(&[2, 4], 1);
    leader
}

#[test]
fn a_leader_is_busy_during_a_change_and_during_a_transfer() {
    let busy = [Event::Refused { tag: Tag::new(60), reason: Refusal::Busy }];
    let mut changing = leader(|_| ());
    assert_eq!(changing.change(add(5)).answer(), None);
    assert_eq!(changing.change(add(6)).events, busy);
    let mut leaving = leader(|_| ());
    leaving.transfer(2);
    assert_eq!(leaving.change(add(5)).events, busy);
}

/// Node 3 has been silent since the election, so a cluster of nodes 1 and 3 could not commit anything.
#[test]
fn a_change_needs_members_that_answer() {
    let mut quiet = leader(|config| config.check_quorum = true);
    quiet.ack(2, 1);
    for _ in 0..2 {
        quiet.advance(1000);
        quiet.ack(2, 1);
    }
    let refused = quiet.change(set_voters(&[1, 3]));
    assert!(matches!(refused.answer(), Some(News::Refused(_))), "{:?}", refused.events);
    // Without check-quorum, nobody knows who answers.
    let mut unaware = leader(|config| config.check_quorum = false);
    assert_eq!(unaware.change(set_voters(&[1, 3])).answer(), None);
}

#[test]
fn every_new_list_of_members_is_reported_once() {
    let mut leader = leader(|_| ());
    let changed = reported(&leader.change(Change::RemoveLearner(NodeId::new(4))));
    assert_eq!(
        changed,
        [(Position::new(1, 2), configuration(&[1, 2, 3], &[]).reserve_ids_below(NodeId::new(5)))]
    );
    assert_eq!(reported(&leader.advance(100)), []);
    let stored = |index| leader.raft.configuration_at(LogIndex::new(index)).map(|(at, _)| at);
    assert_eq!((stored(1), stored(2)), (Some(Position::ZERO), Some(Position::new(1, 2))));
    // A new leader replaces the entry, so the old list applies again.
    let undone = reported(&leader.deliver(2, append(2, (1, 1), &[2], 1)));
    assert_eq!(undone, [(Position::ZERO, configuration(&[1, 2, 3], &[4]))]);
}
