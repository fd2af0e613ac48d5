//! No message is longer than `Options::message_bytes`, however much the nodes know.

use core::time::Duration;

use synod_membership::gossip::{Command, MAX_KEY, MAX_KEYS, MAX_VALUE, Packet, State};
use synod_transport::ids::NodeId;
use synod_transport::machine::{Effects, Input, Machine as _, Message as _};
use synod_transport::rng::Rng;
use synod_transport::time::Instant;
use synod_transport::wire::Reader;

use super::group::{Group, Said, encoded};
use super::{Rule, require};

pub(super) const RULES: [Rule; 7] = [
    ("a change costs each member little more than its value", costs_of_a_change),
    ("a lost change is repaired without the other values", costs_of_a_repair),
    ("values pass to and from a member of release 7", release_7),
    ("a newcomer gets many values in datagrams", many_values),
    ("a newcomer gets all values although the end of each burst is lost", short_bursts),
    ("nodes compare many members in datagrams", many_members),
    ("a page of a digest is answered only for its own range", pages),
];

/// Two nodes that have stopped talking about their values.
fn with_values(count: usize, key_bytes: usize, value_bytes: usize) -> Group {
    let mut group = Group::new(2);
    group.datagram_bytes = Some(1350);
    for key in 0..count {
        let key = format!("{key:0key_bytes$}").into();
        group.command(1, Command::Set { key, value: vec![7; value_bytes].into() });
    }
    group.run(60);
    group
}

fn has_values(group: &Group, count: usize) -> Result<(), String> {
    require(group.oversized == 0, || format!("{} messages were too long", group.oversized))?;
    let known = group.node(3).values().count();
    require(known == count, || format!("the newcomer has {known} of {count} values"))
}

fn many_values() -> Result<(), String> {
    for (count, key_bytes, value_bytes) in [(140, 3, 500), (MAX_KEYS, MAX_KEY, MAX_VALUE)] {
        let mut group = with_values(count, key_bytes, value_bytes);
        group.start(3, 10, |options| options.metadata = vec![1; 512].into());
        group.run_for(Duration::from_millis(10));
        has_values(&group, count)?;
        group.agree()?;
    }
    Ok(())
}

fn short_bursts() -> Result<(), String> {
    let mut group = with_values(40, 2, 500);
    group.burst = 8;
    group.trouble = Some(Rng::new(1));
    group.start(3, 10, |_| {});
    group.run(60);
    has_values(&group, 40)
}

/// Tells a node of members that don't run.
fn invent(group: &mut Group, to: u64, ids: impl Iterator<Item = u64>) {
    let said: Vec<_> =
        ids.map(|about| Said { about, incarnation: 1, change: 0, state: State::Alive }).collect();
    group.tell(99, to, &said);
}

/// Nodes 1 and 2 know these members, and have stopped talking about them. Then node 2 finds its seed.
fn meet(one: impl Iterator<Item = u64>, two: impl Iterator<Item = u64>) -> Group {
    let mut group = Group::new(0);
    group.datagram_bytes = Some(1200);
    group.divide(&[1], &[2]);
    for id in [1, 2] {
        group.start(id, 10, |options| options.message_bytes = 1200);
    }
    invent(&mut group, 1, one);
    invent(&mut group, 2, two);
    group.run(10);
    group.heal();
    group.sent = 0;
    // The answer to a ping that looks for lost members.
    group.deliver(1, 2, &[1, 0, 0, 0, 0]);
    group.run_for(Duration::from_millis(10));
    group
}

fn many_members() -> Result<(), String> {
    let mut group = meet((100..900).step_by(2), (51..951).step_by(2));
    // Release d5204a4 sends its whole digest in one message.
    let lines = (2000..2400_u64).flat_map(|id| [&id.to_le_bytes()[..], &[0; 13]].concat());
    let digest: Vec<u8> = [4].into_iter().chain([0; 8]).chain(400_u32.to_le_bytes()).chain(lines).collect();
    group.deliver(2, 1, &digest);
    require(group.oversized == 0, || format!("{} messages were too long", group.oversized))?;
    let alive = |id| group.node(id).members().filter(|it| it.state == State::Alive).map(|it| it.id);
    let missing =
        [(1, 2), (2, 1)].map(|(a, b)| alive(a).filter(|id| group.node(b).member(*id).is_none()).count());
    require(missing == [0, 0], || format!("the nodes lack {missing:?} members"))
}

fn pages() -> Result<(), String> {
    let group = meet(100..700, 100..700);
    // Eleven pages, and at most one answer and its answer for each.
    require(group.sent <= 33, || format!("{} messages between nodes that know nearly the same", group.sent))
}

/// The bytes of ten periods in which this happens.
fn bytes_of(group: &mut Group, act: impl FnOnce(&mut Group)) -> usize {
    (group.datagram_bytes, group.sent_bytes) = (Some(1350), 0);
    act(group);
    group.run(10);
    group.sent_bytes
}

/// With 40 members, most get the change through another one.
fn costs_of_a_change() -> Result<(), String> {
    for size in [3_u8, 40] {
        let mut group = Group::new(size.into());
        let quiet = bytes_of(&mut group, |_| {});
        let mut informed = 0;
        let busy = bytes_of(&mut group, |group| {
            group.command(1, Command::Set { key: "key".into(), value: vec![7; 100].into() });
            group.run_for(Duration::from_millis(5));
            informed = (1..=size).filter(|id| group.node((*id).into()).values().count() == 1).count();
        });
        let each = busy.saturating_sub(quiet) / usize::from(size - 1);
        require(informed == usize::from(size) && each <= 300, || {
            format!("{informed} of {size}, with {each} bytes each")
        })?;
    }
    Ok(())
}

fn costs_of_a_repair() -> Result<(), String> {
    let mut group = with_values(100, 3, 500);
    let bytes = bytes_of(&mut group, |group| {
        group.cut(1, 2);
        group.command(1, Command::Set { key: "007".into(), value: "new".into() });
        group.heal();
    });
    group.know_the_same()?;
    require(bytes < 10_000, || format!("{bytes} bytes"))
}

/// A message of release 7 with this body and one entry of member 2. Its note is left empty.
fn of_release_7(
    body: &[u8],
    key: &str,
    value: &str,
    version: u64,
    set_by: u64,
) -> Input<'static, Packet, Command> {
    let text = |it: &str| [&[u8::try_from(it.len()).expect("short"), 0], it.as_bytes()].concat();
    let note = [&[1, 0][..], &[0xff; 8], &[0; 12], &[3, 4], &[0; 8]].concat();
    let entry =
        [vec![1, 0], text(key), text(value), version.to_le_bytes().into(), set_by.to_le_bytes().into()]
            .concat();
    let bytes = [&7_u128.to_le_bytes()[..], &[0; 8], body, &note, &entry].concat();
    Input::message(NodeId::new(2), Packet::decode(&mut Reader::new(bytes.into())).expect("valid"))
}

fn release_7() -> Result<(), String> {
    let (news, digest) = ([6], [&[4][..], &[1; 8], &[0; 4]].concat());
    let mut group = Group::new(1);
    group.command(1, Command::Set { key: "ours".into(), value: "from the new release".into() });
    for (value, version) in [("new", 2), ("outdated", 1)] {
        group.step(1, of_release_7(&news, "theirs", value, version, 2));
    }
    let values = Vec::from_iter(group.node(1).values().map(|it| it.value.clone()));
    require(values == ["from the new release", "new"], || format!("{values:?}"))?;

    let (mut node, mut effects) = (group.node(1).clone(), Effects::default());
    let deletes = of_release_7(&digest, "theirs", "", 3, u64::MAX);
    node.step(Instant::from_millis(20_001), deletes, &mut effects).expect("no broken invariant");
    let mut answers =
        effects.send.iter().filter(|it| it.message.name() == "Delta").map(|it| encoded(&it.message));
    let has_ours = answers.any(|it| it.windows(20).any(|it| it == b"from the new release"));
    require(has_ours && node.values().count() == 1, || format!("{:?}", effects.send))
}
