//! Bugs that other gossip libraries had, and recorded messages.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use synod_membership::gossip::{Change, Command, Gossip, News, Options, Packet, State};
use synod_transport::ids::NodeId;
use synod_transport::machine::{Input, Message as _};
use synod_transport::store::MemLogStore;
use synod_transport::wire::Reader;
use synod_transport::{Output, RawNode};

use crate::rules::group::{Group, Said, encoded};

fn said(state: State, about: u64, change: u32) -> Said {
    Said { about, incarnation: 10, change, state }
}

#[test]
fn f06_dead_counts_more_than_alive_if_the_version_is_the_same() {
    let mut group = Group::new(3);
    for state in [State::Alive, State::Dead, State::Alive] {
        group.tell(2, 1, &[said(state, 9, 0)]);
    }
    // It gets a moment to object.
    assert_eq!(group.state(1, 9), Some(State::Suspect));
    group.run(2);
    for state in [State::Dead, State::Suspect, State::Alive] {
        group.tell(2, 1, &[said(state, 9, 0)]);
    }
    assert_eq!(group.state(1, 9), Some(State::Dead));
}

#[test]
fn f07_a_node_objects_to_a_suspicion_that_seems_to_come_from_itself() {
    let mut group = Group::new(3);
    group.tell(1, 1, &[said(State::Suspect, 1, 0)]);
    assert_eq!(group.state(1, 1), Some(State::Alive));
    group.run(5);
    group.agree().unwrap();
}

#[test]
fn f12_a_forgotten_member_that_is_still_mentioned_dies_again() {
    let mut group = Group::new(4);
    group.crash(4);
    group.run(20);
    group.command(1, Command::Forget(NodeId::new(4)));
    assert_eq!(group.state(1, 4), None);
    // Somebody who was cut off still believes that it is alive.
    group.tell(2, 1, &[said(State::Alive, 4, 0)]);
    group.run(30);
    assert_ne!(group.state(1, 4), Some(State::Alive));
    group.agree().unwrap();
}

#[test]
fn f15_a_node_that_hears_nobody_does_not_come_and_go() {
    for can_send in [false, true] {
        let mut group = Group::new(6);
        for other in 1..6 {
            let (from, to) = if can_send { (other, 6) } else { (6, other) };
            group.cut(from, to);
        }
        group.run(600);
        let states: Vec<_> = (1..6).map(|other| group.state(other, 6)).collect();
        assert_eq!(states, [Some(State::Dead); 5], "can send: {can_send}");
        let returns = group.changes(6).into_iter().filter(|(_, _, change)| *change == Change::Joined);
        assert_eq!(returns.count(), 0, "can send: {can_send}");
        group.heal();
        group.run(40);
        group.agree().unwrap();
    }
}

#[test]
fn recorded_messages_keep_their_encoding_and_meaning() {
    let mut group = Group::new(0);
    group.start(9, 10, |_| {});
    let mut kinds = BTreeSet::new();
    for line in include_str!("d5204a4.txt").lines().skip(1) {
        let [from, kind, hex] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let bytes: Bytes = (0..hex.len()).step_by(2).map(byte).collect();
        let packet = Packet::decode(&mut Reader::new(bytes.clone())).unwrap();
        assert_eq!((packet.name(), encoded(&packet)), (kind, bytes));
        kinds.insert(kind);
        group.step(9, Input::message(NodeId::new(from.parse().unwrap()), packet));
    }
    assert_eq!(kinds.len(), 7);
    let node = group.node(9);
    let members = node.members().map(|it| (it.address.to_string(), &it.metadata[..], it.state));
    let expected = [
        ("10.0.0.1:1", "", State::Alive),
        ("[fd00::2]:2", "m", State::Alive),
        // It gets a moment to object.
        ("10.0.0.1:3", "", State::Suspect),
        ("10.0.0.1:9", "", State::Alive),
    ];
    let expected =
        expected.map(|(address, metadata, state)| (address.to_owned(), metadata.as_bytes(), state));
    assert_eq!(members.collect::<Vec<_>>(), expected);
    assert_eq!(node.values().count(), 1);
}

#[test]
fn raw_nodes_share_a_value() {
    let mut nodes = [1, 2].map(|id| {
        let mut options = Options::new(NodeId::new(id), Duration::from_secs(1), ([10, 0, 0, 1], 7000).into());
        options.seeds = vec![NodeId::new(1)];
        (id, RawNode::with_machine(Gossip::new(options), MemLogStore::new()).unwrap())
    });
    nodes[0].1.command(Duration::ZERO, Command::Set { key: "key".into(), value: "value".into() }).unwrap();
    let mut heard = Vec::new();
    for (now, at) in (0..100).map(Duration::from_millis).zip([0, 1].into_iter().cycle()) {
        let [(id, node), (other_id, other)] = nodes.get_disjoint_mut([at, 1 - at]).unwrap();
        node.tick(now).unwrap();
        while let Some(output) = node.next_output().unwrap() {
            match output {
                Output::Send { to, frame } if to == *other_id => other.receive(now, *id, frame).unwrap(),
                Output::News { news: News::Value(entry), .. } => heard.push((*id, entry.value)),
                _ => {}
            }
        }
    }
    assert_eq!(heard, [(2, "value".into())]);
}
