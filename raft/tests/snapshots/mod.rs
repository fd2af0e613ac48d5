//! How snapshots travel in parts, and how much of the log stays.

use synod_raft::{Command, Message};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term};
use synod_transport::machine::{Input, Refusal, Role};
use synod_transport::store::SnapshotMeta;
use synod_transport::store::snapshot::Chunk;

use crate::common::*;

/// A snapshot of ten bytes with the entries up to this one.
fn snapshot(index: u64) -> SnapshotMeta {
    SnapshotMeta { at: Position::new(1, index), len: 10, ..SnapshotMeta::default() }
}

fn part(index: u64, offset: u64) -> Message {
    Message::Snapshot { term: Term::new(1), chunk: Box::new(Chunk { snapshot: snapshot(index), offset }) }
}

fn stored(node: &mut Node, index: u64, stored: u64) -> Out {
    node.step(Input::Snapshot { snapshot: snapshot(index), stored })
}

fn reply(index: u64, stored: u64) -> Message {
    Message::SnapshotStored { term: Term::new(1), at: LogIndex::new(index), stored }
}

#[test]
fn a_follower_asks_for_one_part_after_the_other() {
    let mut follower = node(1).start();
    follower.deliver(2, heartbeat(1, 0, 1));
    follower.persist();
    assert!(follower.deliver(2, part(7, 0)).store_chunk);
    assert_eq!(stored(&mut follower, 7, 4).to(2), [reply(7, 4)]);
    assert_eq!(stored(&mut follower, 6, 4).to(2), [], "another snapshot, whose transfer was given up");
    let again = follower.deliver(2, part(7, 0));
    assert_eq!((again.store_chunk, again.to(2)), (false, vec![reply(7, 4)]), "it has this part");
    assert!(follower.deliver(2, part(7, 4)).store_chunk);
    assert_eq!(follower.commit(), 0);
    let mut whole = stored(&mut follower, 7, 10);
    whole.and(follower.persist());
    assert_eq!(whole.opened, [(2, appended(1, 7))]);
    assert_eq!((follower.commit(), follower.last()), (7, (1, 7)));
    // The latest snapshot begins again.
    assert!(follower.deliver(2, part(9, 0)).store_chunk);
    assert_eq!(stored(&mut follower, 7, 10).to(2), [], "an old report ends no newer transfer");
    assert!(follower.deliver(2, part(9, 0)).store_chunk);
}

/// The snapshot that a leader sends to a follower whose log is empty.
fn sent(leader: &mut Node) -> Option<u64> {
    for refused in (0..=leader.last().1).rev() {
        let answer = leader.deliver(3, conflict(leader.term(), refused, (0, 0))).to(3);
        if let Some(Message::Snapshot { chunk, .. }) = answer.first() {
            return Some(chunk.snapshot.at.index.get());
        }
    }
    None
}

#[test]
fn a_leader_sends_its_latest_snapshot() {
    let short = || node(1).config(|config| config.keep_entries = 0).log(&[1, 1, 1, 1]).lead();
    let mut leader = short();
    leader.ack(2, 5);
    leader.snapshot(3);
    assert_eq!(sent(&mut leader.clone()), Some(3));
    leader.snapshot(5);
    assert_eq!(sent(&mut leader.clone()), Some(5));
    // The driver may report an old one again.
    leader.store_snapshot(snapshot(3));
    assert_eq!(sent(&mut leader), Some(5));
}

/// A leader with 17 entries, the last 16 of which have this many bytes together, takes a snapshot of all. Returns how many entries it keeps.
fn kept(keep_entries: u64, keep_bytes: u64, bytes: u64) -> u64 {
    let mut setup = node(1).config(|config| config.keep_entries = keep_entries);
    setup = setup.config(|config| config.keep_bytes = keep_bytes);
    let mut leader = setup.lead();
    leader.step(Input::Propose { tag: Tag::new(1), count: 16, bytes });
    leader.persist();
    leader.ack(2, 17);
    leader.snapshot(17);
    leader.persist();
    assert!(leader.snapshot(17).write.is_none(), "there is nothing more to purge");
    17 - leader.raft.log().base().index.get()
}

#[test]
fn the_newest_entries_stay_unless_they_are_too_long() {
    assert_eq!(kept(8, 1 << 20, 16_000), 8);
    assert_eq!(kept(100, 1 << 20, 16_000), 17, "the log has no more");
    assert_eq!(kept(0, 1 << 20, 16_000), 0);
    assert_eq!(kept(8, 450_000, 1_600_000), 4, "half as many, until they fit");
    // Nothing is known about parts of the log that are shorter than 64 KiB.
    assert_eq!(kept(8, 16_000, 16_000), 8);
    assert_eq!(kept(8, 15_999, 16_000), 0);
}

#[test]
fn a_leader_sends_one_part_after_the_other() {
    let mut leader = node(1).config(|config| config.keep_entries = 0).log(&[1, 1, 1, 1]).lead();
    leader.ack(2, 5);
    leader.snapshot(5);
    assert_eq!(sent(&mut leader), Some(5));
    let offset = |leader: &mut Node, at: u64, stored: u64| {
        let at = LogIndex::new(at);
        let answer =
            leader.deliver(3, Message::SnapshotStored { term: Term::new(leader.term()), at, stored });
        answer.to(3).iter().find_map(|message| match message {
            Message::Snapshot { chunk, .. } => Some(chunk.offset),
            _ => None,
        })
    };
    assert_eq!(offset(&mut leader, 5, 4), Some(4));
    assert_eq!(offset(&mut leader, 5, 4), None, "the answer arrives twice");
    assert_eq!(offset(&mut leader, 3, 9), None, "an answer about another snapshot");
    assert_eq!(offset(&mut leader, 5, 8), Some(8));
    assert_eq!(offset(&mut leader, 5, 4), None, "an old answer");
    assert_eq!(offset(&mut leader, 5, 8), None, "the old answer has changed nothing");
    assert!(leader.ack(3, 0).to(3).is_empty(), "an old acknowledgement of entries");
    leader.propose(1, 1);
    leader.persist();
    leader.ack(2, 6);
    leader.snapshot(6);
    assert_eq!(offset(&mut leader, 5, 9), Some(0), "the peer's part of the older snapshot is useless now");
    assert_eq!(offset(&mut leader, 5, 9), None);
    assert_eq!(offset(&mut leader, 6, 4), Some(4));
}

/// The offset of the next part that the leader sends to node 3 by itself.
fn repeated(leader: &mut Node) -> Option<u64> {
    (0..5).flat_map(|_| leader.time_out().to(3)).find_map(|message| match message {
        Message::Snapshot { chunk, .. } => Some(chunk.offset),
        _ => None,
    })
}

#[test]
fn a_lost_part_is_repeated_and_a_follower_that_has_restarted_begins_again() {
    let mut leader = node(1).config(|config| config.keep_entries = 0).plain().lead();
    leader.ack(2, 1);
    leader.snapshot(1);
    assert_eq!(repeated(&mut leader), Some(0));
    assert_eq!(leader.deliver(3, reply(1, 4)).to(3), [part(1, 4)]);
    assert_eq!(repeated(&mut leader), Some(4));
    assert_eq!(leader.deliver(3, reply(1, 0)).to(3), [], "this could also be an old answer");
    leader.deliver(3, heartbeat_reply(1, 0));
    assert_eq!(repeated(&mut leader), Some(0));
    assert_eq!(leader.deliver(3, reply(1, 4)).to(3), [part(1, 4)]);
}

#[test]
fn a_late_part_of_an_older_snapshot_does_not_restart_a_transfer() {
    let mut follower = node(1).ballot(1, None).start();
    assert!(follower.deliver(2, part(9, 0)).store_chunk);
    stored(&mut follower, 9, 4);
    let late = follower.deliver(2, part(7, 0));
    assert!(late.is_silent() && !late.store_chunk);
    assert!(follower.deliver(2, part(9, 4)).store_chunk);
    // The next leader may have only the older one.
    follower.deliver(3, heartbeat(2, 0, 1));
    follower.persist();
    let chunk = Box::new(Chunk { snapshot: snapshot(7), offset: 0 });
    assert!(follower.deliver(3, Message::Snapshot { term: Term::new(2), chunk }).store_chunk);
}

#[test]
fn old_answers_do_not_repeat_a_probe() {
    let mut leader = node(1).log(&[1]).plain().lead();
    leader.ack(3, 2);
    leader.propose(1, 1);
    let is_probe = |message: &Message| matches!(message, Message::Append { .. });
    assert!((0..5).any(|_| leader.time_out().to(3).iter().any(is_probe)), "the entry counts as lost");
    assert_eq!(leader.deliver(3, conflict(leader.term(), 2, (0, 0))).to(3), [], "it has that entry");
    assert_eq!(leader.ack(3, 2).to(3), []);
}

#[test]
fn a_candidate_that_receives_a_snapshot_follows_again_and_a_follower_keeps_its_leader() {
    let mut follower = node(1).start();
    follower.deliver(2, heartbeat(1, 0, 1));
    follower.persist();
    stored(&mut follower, 7, 10);
    assert_eq!(follower.raft.leader(), Some(NodeId::new(2)));
    follower.time_out();
    assert_eq!(follower.role(), Role::PreCandidate);
    stored(&mut follower, 9, 10);
    assert_eq!(follower.role(), Role::Follower);
}

#[test]
fn impossible_snapshots_are_ignored() {
    let mut follower = managed(1, &[1, 2, 3], &[]).start();
    follower.deliver(2, heartbeat(1, 0, 1));
    follower.persist();
    let mut offer = |index, configuration: &'static [u8]| {
        let configuration = Some((Position::new(1, 1), configuration.into()));
        let snapshot = SnapshotMeta { configuration, ..snapshot(index) };
        let chunk = Box::new(Chunk { snapshot, offset: 0 });
        follower.deliver(2, Message::Snapshot { term: Term::new(1), chunk }).store_chunk
    };
    assert!(!offer(7, b"no configuration"));
    let members = Vec::leak(encoded(&configuration(&[1, 2, 3], &[])).to_vec());
    assert!(!offer(1 << 62, members), "no log is that long");
    assert!(offer(7, members));
}

#[test]
fn only_a_leader_hands_over_and_only_to_another_voter() {
    let transfer = |node: &mut Node, to: Option<u64>| {
        let command = Command::Transfer(to.map(NodeId::new));
        node.step(Input::Command { tag: Tag::new(9), command })
    };
    let mut leader = node(1).lead();
    leader.acks(&[2, 3], 1);
    assert!(matches!(transfer(&mut leader, Some(4)).events[..], [Event::Refused { .. }]));
    assert!(matches!(transfer(&mut leader, Some(1)).events[..], [Event::Refused { .. }]));
    leader.propose(1, 1);
    leader.persist();
    leader.ack(3, 2);
    let asked = transfer(&mut leader, None).send;
    assert!(
        asked.iter().any(|(to, message)| *to == 3 && matches!(message, Message::TimeoutNow { .. })),
        "{asked:?}"
    );
    let busy = Event::Refused { tag: Tag::new(9), reason: Refusal::Busy };
    assert_eq!(transfer(&mut leader, Some(2)).events, [busy], "one after the other");
    let mut follower = node(2).start();
    assert!(matches!(transfer(&mut follower, None).events[..], [Event::Refused { .. }]));
    let mut learner = managed(3, &[1, 2], &[3]).start();
    learner.deliver(1, Message::TimeoutNow { term: Term::new(1) });
    assert_eq!(learner.role(), Role::Follower, "a learner can't take over");
}
