//! Wrong, outdated or excessive input, and random faults. None of it may have lasting consequences.

use core::time::Duration;
use std::net::{Ipv6Addr, SocketAddrV6};

use synod_membership::gossip::{Change, Command, MAX_KEYS, News, State};
use synod_transport::ids::NodeId;
use synod_transport::rng::Rng;

use super::group::{Group, Said};
use super::{Rule, require};

pub(super) const RULES: [Rule; 11] = [
    ("f01: news of several earlier processes don't stop a node", f01_several_earlier_processes),
    ("f15: lost messages rarely make a node look dead", f15_lost_messages),
    ("f16: hints don't keep a node from testing others", f16_many_hints),
    ("f17: a second accuser is not mistaken for a pause", f17_a_second_accuser),
    ("after random faults, all nodes soon agree", random_faults),
    ("a node that has stopped refuses commands", stopped_nodes_refuse),
    ("the zone of an address stays on its computer", a_zone),
    ("all nodes keep the same values if there are too many", too_many_values),
    ("even the longest period ends", the_longest_period),
    ("the longest news fit into the shortest messages", the_shortest_messages),
    ("a node can object to the highest version", the_highest_version),
];

fn said(state: State, about: u64, incarnation: u64, change: u32) -> Said {
    Said { about, incarnation, change, state }
}

fn f01_several_earlier_processes() -> Result<(), String> {
    let mut group = Group::new(2);
    group.start(3, 1, |_| {});
    for incarnation in [20, 40] {
        group.tell(1, 3, &[said(State::Dead, 3, incarnation, 0)]);
    }
    group.run(20);
    group.agree()
}

fn f15_lost_messages() -> Result<(), String> {
    let mut failed = 0;
    for seed in 0..20 {
        let mut group = Group::new(5);
        group.trouble = Some(Rng::new(seed));
        group.run(100);
        failed += (1..=5).flat_map(|id| group.changes(id)).filter(|it| it.2 == Change::Failed).count();
    }
    require(failed < 5, || format!("{failed} times, a running node was declared dead"))
}

fn f16_many_hints() -> Result<(), String> {
    let mut group = Group::new(4);
    for _ in 0..100 {
        group.command(1, Command::Test(NodeId::new(2)));
    }
    group.cut(1, 3);
    group.run(8);
    require(group.lost_pings > 0, || "node 3 was not tested".to_owned())?;
    let answer = group.command(1, Command::Test(NodeId::new(1)));
    require(matches!(answer, Some(News::Rejected(_))), || format!("a node tests itself: {answer:?}"))
}

fn f17_a_second_accuser() -> Result<(), String> {
    for size in 5..=12 {
        let mut group = Group::new(size);
        group.crash(size);
        group.run(30);
        let health: Vec<_> = group.news.iter().filter(|it| matches!(it.2, News::Health(_))).collect();
        require(health.is_empty(), || format!("nodes doubt themselves: {health:?}"))?;
    }
    // The second accuser comes after the shortest timeout.
    let mut group = Group::new(3);
    group.divide(&[1], &[2, 3]);
    group.run(10);
    let before = group.node(1).health();
    group.tell(2, 1, &[said(State::Suspect, 2, 10, 0), said(State::Suspect, 3, 10, 0)]);
    group.run_for(Duration::from_millis(1));
    let after = group.node(1).health();
    require(after == before, || format!("the health has gone from {before} to {after}"))
}

fn random_faults() -> Result<(), String> {
    (0..100).try_for_each(|seed| {
        let mut group = after_faults(seed);
        for _ in 0..100 {
            group.run(1);
            if group.agree().and_then(|()| group.know_the_same()).is_ok() {
                return Ok(());
            }
        }
        group.agree().and_then(|()| group.know_the_same()).map_err(|it| format!("seed {seed}: {it}"))
    })
}

/// A group in which messages got lost, links broke, and nodes stopped and started. Now everything works again.
fn after_faults(seed: u64) -> Group {
    let mut rng = Rng::new(seed);
    let size = rng.between(2, 7);
    let mut group = Group::new(size);
    group.trouble = Some(rng.fork(1));
    for time in 2..rng.between(5, 20) {
        let (one, other) = (rng.between(1, size), rng.between(1, size));
        let value = time.to_string();
        match rng.below(9) {
            0 => group.crash(one),
            1 => group.start(one, 1, |_| {}),
            2 => group.start(one, time * 10, |options| options.metadata = value.into()),
            3 => group.cut(one, other),
            4 => group.divide(
                &[one, other],
                &(1..=size).filter(|id| ![one, other].contains(id)).collect::<Vec<_>>(),
            ),
            5 => group.heal(),
            6 => group.pause(one, rng.below(20)),
            7 => drop(group.command(one, Command::SetMetadata(value.into()))),
            _ => drop(group.command(one, Command::Set { key: "key".into(), value: value.into() })),
        }
        group.run_for(Duration::from_millis(rng.below(10_000)));
    }
    group.heal();
    group.trouble = None;
    // Without them, others couldn't join.
    for seed in [1, 2] {
        group.start(seed, 1000, |_| {});
    }
    group
}

fn stopped_nodes_refuse() -> Result<(), String> {
    let mut group = Group::new(2);
    group.command(2, Command::Leave);
    let while_leaving = group.refuses(2, Command::Leave);
    group.run(5);
    let afterwards = group.refuses(2, Command::Leave);
    require(while_leaving && afterwards, || "a command is never answered".to_owned())
}

fn a_zone() -> Result<(), String> {
    let mut group = Group::new(1);
    let address = SocketAddrV6::new(Ipv6Addr::LOCALHOST, 7000, 0, 3);
    group.start(2, 10, |options| options.address = address.into());
    let own = group.node(2).member(NodeId::new(2)).map(|it| it.address);
    require(own == Some((Ipv6Addr::LOCALHOST, 7000).into()), || format!("others can't use {own:?}"))
}

fn too_many_values() -> Result<(), String> {
    let mut group = Group::new(5);
    (1..5).for_each(|id| group.divide(&[id], &Vec::from_iter(id + 1..=5)));
    for id in 1..=5 {
        for key in 0..MAX_KEYS {
            let key = format!("{key} {id}").into();
            group.command(id, Command::Set { key, value: "x".into() });
        }
    }
    group.heal();
    group.run(60);
    let count = group.node(1).values().count();
    require(count == 4 * MAX_KEYS, || format!("{count} values"))?;
    let answer = group.command(1, Command::Set { key: "0".into(), value: "x".into() });
    require(matches!(answer, Some(News::Rejected(_))), || format!("one more: {answer:?}"))?;
    group.know_the_same()
}

fn the_longest_period() -> Result<(), String> {
    let mut group = Group::new(0);
    for id in [1, 2] {
        group.start(id, 10, |options| options.period = Duration::MAX);
    }
    group.run(100_000);
    group.agree()?;
    group.crash(2);
    group.run(100_000);
    group.agree()
}

fn the_shortest_messages() -> Result<(), String> {
    let mut group = Group::new(3);
    group.start(1, 11, |options| options.message_bytes = 0);
    group.command(1, Command::SetMetadata(vec![b'x'; 512].into()));
    group.run(5);
    let before = group.sent;
    group.run(100);
    let sent = group.sent - before;
    require(sent < 1000, || format!("{sent} messages in 100 s, so the news don't fit"))
}

fn the_highest_version() -> Result<(), String> {
    let mut group = Group::new(3);
    for id in [1, 2] {
        group.tell(3, id, &[said(State::Suspect, 1, 10, u32::MAX)]);
    }
    group.run(40);
    group.agree()
}
