//! What a group of gossiping nodes must get right.
//!
//! Bugs that real systems had. The id is part of a rule's or a test's name.
//!
//! - F1: a restarted node has a lower incarnation and stays dead (memberlist 311, 345)
//! - F2: a late message revives a dead member (al8n/memberlist 197)
//! - F3: changed metadata cause no event; very short periods leave no time to refute (al8n/memberlist 165)
//! - F4: two clusters mix, although their names differ (al8n/memberlist 157)
//! - F5: a rumour about a removed member adds it again (atomix 962)
//! - F6: alive replaces dead in the same incarnation (ringpop-node 15)
//! - F7: a suspicion seems to come from the node itself (serf 336)
//! - F8: two nodes keep declaring each other dead (foca 25)
//! - F9: a probe of the previous process is held against the new one (foca 0.17.1)
//! - F10: a goodbye is ignored because a failure was noticed first (consul 3706)
//! - F11: a NaN spreads to the whole cluster (consul 3023)
//! - F12: a forgotten member comes back because somebody still mentions it (chitchat 155)
//! - F13: each side of a partition removes the other (akka 25632)
//! - F14: a restarted member waits until its old process is declared dead (scalecube 132)
//! - F15: a node with a one-way connection comes and goes, and so does everything that depends on it (Rapid, section 7)
//! - F16: a connection that opens revives a dead peer. Here: hints can only start a probe (pragmatica 245)
//! - F17: a paused process declares everybody dead (Lifeguard)
//! - F18: small groups get no protection from a single wrong accuser (memberlist)
//! - F19: a refutation waits behind thousands of other updates (memberlist)

use core::time::Duration;

use bytes::Bytes;
use synod_membership::detector::{Accusations, Detector as _};
use synod_membership::gossip::{Change, Command, News, State};
use synod_transport::ids::NodeId;
use synod_transport::machine::Message as _;
use synod_transport::time::Instant;
use synod_transport::wire::{Reader, Writer};

use super::group::{Group, Said};
use super::{Rule, require};

pub(super) const RULES: [Rule; 25] = [
    ("f01: a node returns although its clock was set back", f01_a_clock_set_back),
    ("f02: old news never replace newer ones", f02_old_news),
    ("f03: new metadata are reported", f03_new_metadata),
    ("f04: other clusters are ignored", f04_other_clusters),
    ("f05: only a live member can be added", f05_only_live_members_are_added),
    ("f08: two nodes find each other again", f08_two_nodes_find_each_other),
    ("f09: a restart during a test isn't held against the new process", f09_a_restart_during_a_test),
    ("f10: a goodbye counts more than a failure", f10_a_goodbye_counts_more),
    ("f14: a restart is noticed at once", f14_a_restart_is_noticed),
    ("f15: a one-way link doesn't disturb the group for long", f15_a_one_way_link),
    ("f16: a hint starts a test", f16_a_hint_starts_a_test),
    ("f17: a paused node blames nobody", f17_a_paused_node),
    ("f18: one of three nodes can't condemn another one quickly", f18_three_nodes),
    ("f19: an objection goes before all other news", f19_an_objection_goes_first),
    ("a crash is found and told to everybody", a_crash_is_found),
    ("a broken link is bridged by others", a_broken_link),
    ("a node with problems doubts itself", a_node_doubts_itself),
    ("divided groups become one again", divided_groups_reunite),
    ("a partition turns nobody against its own side", nobody_blames_its_own_side),
    ("a short partition is over soon", a_short_partition),
    ("groups that never met become one", strangers_meet),
    ("news that got lost are repeated", lost_news),
    ("a goodbye is heard at once", a_goodbye),
    ("one of two processes with the same id stops", two_processes),
    ("values reach everybody, and the newest wins", values),
];

fn alive(about: u64, incarnation: u64, change: u32) -> Said {
    Said { about, incarnation, change, state: State::Alive }
}

fn f01_a_clock_set_back() -> Result<(), String> {
    let mut group = Group::new(3);
    group.crash(3);
    group.run(60);
    group.start(3, 1, |_| {});
    group.run(5);
    group.agree()
}

fn f02_old_news() -> Result<(), String> {
    let dead = |incarnation| Said { state: State::Dead, ..alive(9, incarnation, 0) };
    let said = [alive(9, 1, 0), dead(1), dead(10), alive(9, 2, 0), alive(9, 10, 0)];
    // Every order that begins with a live member ends the same way.
    for start in 1..said.len() {
        let mut group = Group::new(3);
        group.tell(2, 1, &said[..1]);
        group.tell(2, 1, &[Said { state: State::Suspect, ..said[0] }]);
        group.run(2);
        let (end, begin) = said[1..].split_at(start - 1);
        group.tell(2, 1, &[begin, end].concat());
        let state = group.state(1, 9);
        require(state != Some(State::Alive), || format!("after {begin:?} and {end:?}, it is {state:?}"))?;
    }
    Ok(())
}

fn f03_new_metadata() -> Result<(), String> {
    let mut group = Group::new(3);
    let answer = group.command(1, Command::SetMetadata(Bytes::from_static(b"zone a")));
    require(answer == Some(News::Done), || format!("{answer:?}"))?;
    group.run(5);
    let changes = group.changes(1);
    let updates = changes.iter().filter(|(_, _, change)| *change == Change::Updated).count();
    require(updates == 2, || format!("both others should report it: {changes:?}"))
}

fn f04_other_clusters() -> Result<(), String> {
    let mut group = Group::new(3);
    group.start(4, 10, |options| options.cluster.0 = 8);
    group.start(5, 10, |options| options.cluster.0 = 8);
    group.run(100);
    let known = [group.state(1, 4), group.state(4, 1), group.state(4, 5)];
    require(known == [None; 3], || format!("nodes of different clusters know each other: {known:?}"))
}

fn f05_only_live_members_are_added() -> Result<(), String> {
    let mut group = Group::new(3);
    for state in [State::Suspect, State::Dead, State::Left] {
        group.tell(2, 1, &[Said { state, ..alive(9, 1, 0) }]);
        let known = group.state(1, 9);
        require(known.is_none(), || format!("{state:?} has added a member: {known:?}"))?;
    }
    Ok(())
}

fn f08_two_nodes_find_each_other() -> Result<(), String> {
    let mut group = Group::new(2);
    group.divide(&[1], &[2]);
    group.run(600);
    group.heal();
    group.run(40);
    group.agree()?;
    let objections = |id| group.node(id).member(NodeId::new(id)).map_or(u32::MAX, |it| it.version.change);
    require(objections(1) < 5 && objections(2) < 5, || "they keep declaring each other dead".to_owned())
}

fn f09_a_restart_during_a_test() -> Result<(), String> {
    let mut group = Group::new(2);
    // Node 2 restarts while node 1 waits for an answer, and node 1 hears of it from somebody else.
    group.cut(1, 2);
    while group.lost_pings == 0 {
        group.run_for(Duration::from_millis(10));
    }
    group.tell(3, 1, &[alive(2, 11, 0)]);
    group.run_for(Duration::from_millis(700));
    let state = group.state(1, 2);
    require(state == Some(State::Alive), || format!("the new process is {state:?}"))
}

fn f10_a_goodbye_counts_more() -> Result<(), String> {
    let (dead, left) = ([State::Dead, State::Left], [State::Left, State::Dead]);
    for order in [dead, left] {
        let mut group = Group::new(3);
        group.tell(2, 1, &[alive(9, 1, 0)]);
        group.tell(2, 1, &order.map(|state| Said { state, ..alive(9, 1, 0) }));
        let state = group.state(1, 9);
        require(state == Some(State::Left), || format!("after {order:?}, it is {state:?}"))?;
    }
    Ok(())
}

fn f14_a_restart_is_noticed() -> Result<(), String> {
    let mut group = Group::new(5);
    group.crash(5);
    // It doesn't even know whom to ask.
    group.start(5, 11, |options| options.seeds.clear());
    group.run(2);
    let changes = group.changes(5);
    let restarts = changes.iter().filter(|(_, _, change)| *change == Change::Restarted).count();
    require(restarts == 4, || format!("all others should report the restart: {changes:?}"))
}

fn f15_a_one_way_link() -> Result<(), String> {
    for hears_nobody in [true, false] {
        let mut group = Group::new(5);
        for other in 1..=4 {
            let (from, to) = if hears_nobody { (other, 5) } else { (5, other) };
            group.cut(from, to);
        }
        group.run(100);
        let before = group.news.len();
        group.run(500);
        let more = &group.news[before..];
        require(more.is_empty(), || format!("the nodes keep changing their minds: {more:?}"))?;
        let states = [1, 2, 3, 4, 5].map(|about| group.state(1, about));
        let alive = Some(State::Alive);
        require(states == [alive, alive, alive, alive, Some(State::Dead)], || {
            format!("node 1 thinks: {states:?}")
        })?;
    }
    Ok(())
}

fn f16_a_hint_starts_a_test() -> Result<(), String> {
    let mut group = Group::new(30);
    group.cut(1, 30);
    group.command(1, Command::Test(NodeId::new(30)));
    group.run(1);
    require(group.lost_pings > 0, || "the member was not tested in the next period".to_owned())?;
    let answer = group.command(1, Command::Test(NodeId::new(99)));
    require(matches!(answer, Some(News::Rejected(_))), || format!("{answer:?}"))
}

fn f17_a_paused_node() -> Result<(), String> {
    let mut group = Group::new(5);
    for change in 0..5 {
        // Node 2 objects while node 1 sleeps.
        group.tell(3, 1, &[Said { state: State::Suspect, ..alive(2, 10, change) }]);
        group.pause(1, 20);
        group.run(20);
    }
    let blamed = (2..=5).flat_map(|id| group.changes(id));
    let blamed: Vec<_> = blamed.filter(|(_, by, change)| *by == 1 && *change == Change::Failed).collect();
    require(blamed.is_empty(), || format!("the paused node declared others dead: {blamed:?}"))?;
    group.agree()
}

fn f18_three_nodes() -> Result<(), String> {
    let seconds = |seconds: u64| Instant::from_millis(seconds * 1000);
    let mut suspicion = Accusations::new(3, Duration::from_secs(3), Duration::from_secs(18));
    suspicion.accused(NodeId::new(1), seconds(100));
    let alone = suspicion.deadline();
    suspicion.accused(NodeId::new(2), seconds(101));
    let deadlines = [alone, suspicion.deadline()];
    require(deadlines == [seconds(118), seconds(103)], || format!("deadlines: {deadlines:?}"))?;
    // In a real group, both others soon get no answer.
    let mut group = Group::new(3);
    group.crash(2);
    group.run(10);
    let states = [group.state(1, 2), group.state(3, 2)];
    require(states == [Some(State::Dead); 2], || format!("10 s after the crash: {states:?}"))
}

fn f19_an_objection_goes_first() -> Result<(), String> {
    let mut group = Group::new(3);
    let many: Vec<Said> = (100..3000).map(|id| alive(id, 1, 0)).collect();
    group.tell(2, 1, &many);
    group.tell(2, 1, &[Said { state: State::Dead, ..alive(1, 10, 0) }]);
    group.run(2);
    group.tell(1, 2, &[Said { state: State::Dead, ..alive(1, 10, 0) }]);
    let states = [group.state(2, 1), group.state(3, 1)];
    require(states == [Some(State::Alive); 2], || format!("the objection was not heard: {states:?}"))
}

fn a_crash_is_found() -> Result<(), String> {
    let mut group = Group::new(8);
    group.crash(3);
    group.run(20);
    let changes = group.changes(3);
    let found = changes.iter().filter(|(_, _, change)| *change == Change::Failed).count();
    require(found == 7, || format!("all others should report it: {changes:?}"))?;
    group.agree()
}

fn a_broken_link() -> Result<(), String> {
    let mut group = Group::new(4);
    group.divide(&[1], &[2]);
    group.run(200);
    let changes = [group.changes(1), group.changes(2)].concat();
    require(changes.is_empty(), || format!("others could have helped: {changes:?}"))
}

fn a_node_doubts_itself() -> Result<(), String> {
    let mut group = Group::new(6);
    group.divide(&[1], &[2, 3, 4, 5, 6]);
    group.run(8);
    let health = [1, 2].map(|id| group.node(id).health());
    require(health[0] >= 3 && health[1] <= 1, || format!("node 1 is cut off, but the health is {health:?}"))?;
    group.heal();
    group.run(100);
    require(group.node(1).health() == 0, || "it never trusts itself again".to_owned())
}

fn divided_groups_reunite() -> Result<(), String> {
    let mut group = Group::new(7);
    group.divide(&[1, 2, 3], &[4, 5, 6, 7]);
    group.run(300);
    let states = [group.state(1, 4), group.state(4, 1)];
    require(states == [Some(State::Dead); 2], || format!("the groups are divided, but {states:?}"))?;
    group.heal();
    group.run(25);
    group.agree()
}

fn nobody_blames_its_own_side() -> Result<(), String> {
    let sides: [&[u64]; 2] = [&[1, 2, 3, 4], &[5, 6, 7, 8]];
    for seconds in [15, 30] {
        let mut group = Group::new(8);
        group.divide(sides[0], sides[1]);
        group.run(seconds);
        group.heal();
        group.run(25);
        for (side, about) in sides.into_iter().flat_map(|side| side.iter().map(move |about| (side, *about))) {
            let mut changes = group.changes(about).into_iter();
            let wrong = changes.find(|(_, by, change)| *change == Change::Failed && side.contains(by));
            require(wrong.is_none(), || format!("{about} was never out of reach, but {wrong:?}"))?;
        }
    }
    Ok(())
}

fn a_short_partition() -> Result<(), String> {
    for size in 4..=10 {
        let mut group = Group::new(size);
        group.divide(&[1, 2], &(3..=size).collect::<Vec<_>>());
        group.run(15);
        group.heal();
        group.run(10);
        group.agree()?;
    }
    Ok(())
}

fn strangers_meet() -> Result<(), String> {
    let mut group = Group::new(2);
    group.divide(&[1, 2], &[3, 4]);
    group.start(3, 10, |_| {});
    group.start(4, 10, |options| options.seeds = vec![NodeId::new(3)]);
    group.run(100);
    group.heal();
    group.run(100);
    group.agree()
}

fn lost_news() -> Result<(), String> {
    for size in 5..=10 {
        let mut group = Group::new(size);
        // One node doesn't hear of the value until everybody has stopped talking about it.
        for id in 1..size {
            group.cut(id, size);
        }
        group.command(1, Command::Set { key: "limit".into(), value: "10".into() });
        group.run(5);
        group.heal();
        group.run(15);
        group.know_the_same()?;
    }
    Ok(())
}

fn a_goodbye() -> Result<(), String> {
    let mut group = Group::new(5);
    group.command(5, Command::Leave);
    group.run(2);
    let is_done = group.news.iter().any(|(_, id, news)| *id == 5 && *news == News::Done);
    require(is_done, || "the node doesn't know that it can stop".to_owned())?;
    group.crash(5);
    group.run(30);
    let changes = group.changes(5);
    let left = changes.iter().filter(|(_, _, change)| *change == Change::Left).count();
    require(changes.len() == 4 && left == 4, || {
        format!("all others should report only that it left: {changes:?}")
    })
}

fn two_processes() -> Result<(), String> {
    let mut group = Group::new(4);
    // The same process, but it claims to be node 3.
    group.start(5, 20, |options| options.id = NodeId::new(3));
    group.run(60);
    let stopped = group.news.iter().filter(|(_, _, news)| *news == News::Replaced).count();
    require(stopped == 1, || format!("{stopped} processes have stopped"))
}

fn values() -> Result<(), String> {
    let mut group = Group::new(5);
    let set = |value: &'static str| Command::Set { key: "limit".into(), value: value.into() };
    group.command(1, set("10"));
    group.run(5);
    group.command(2, set("20"));
    group.run(10);
    for id in 1..=5 {
        let values: Vec<_> = group.node(id).values().map(|it| it.value.clone()).collect();
        require(values == ["20"], || format!("node {id} knows {values:?}"))?;
    }
    let mut out = Writer::default();
    super::group::packet(synod_transport::ids::ClusterId(7), &[alive(1, 2, 3)]).encode(&mut out);
    let decoded = synod_membership::gossip::Packet::decode(&mut Reader::new(out.take()));
    require(decoded.is_ok(), || format!("{decoded:?}"))
}
