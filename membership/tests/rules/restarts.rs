//! A new process takes over the address or the id of a crashed one.

use core::time::Duration;

use synod_membership::gossip::{Command, News, Options, State};
use synod_transport::ids::NodeId;

use super::group::{Group, Said};
use super::{Rule, require};

pub(super) const RULES: [Rule; 11] = [
    ("a new id at the address of a crashed member doesn't keep it alive", || reused_address(0)),
    ("a late answer from a reused address isn't taken for a helper's", || reused_address(400)),
    ("an answer from a reused address doesn't confirm a goodbye", a_goodbye_to_a_reused_address),
    ("a write after a restart replaces the value of another member", a_write_before_the_first_sync),
    ("a restarted member's writes aren't taken for those of its earlier process", own_value_turns_up),
    ("a write of a lone node spreads at once, and later writes replace it", a_write_while_alone),
    ("a write spreads although its node's sync never ends", a_sync_that_never_ends),
    ("a node that leaves passes on more writes than fit its goodbye", many_writes_before_a_goodbye),
    ("a node that is its own seed doesn't sync with itself", own_seed),
    ("new metadata win although the incarnation is the same", metadata_after_a_restart),
    ("the only seed is found soon after it has left and restarted", only_seed_returns),
];

pub(super) fn set(group: &mut Group, id: u64, value: &'static str) -> Result<(), String> {
    let answer = group.command(id, Command::Set { key: "key".into(), value: value.into() });
    require(answer == Some(News::Done), || format!("{answer:?}"))?;
    know(group, &[id], value)
}

pub(super) fn know(group: &Group, ids: &[u64], value: &str) -> Result<(), String> {
    ids.iter().try_for_each(|id| {
        let known = group.node(*id).values().find(|it| it.key == "key");
        require(known.is_some_and(|it| it.value == value), || {
            format!("node {id} has {known:?}, not {value:?}")
        })
    })
}

/// After 300 ms, a node asks helpers. The process at the old address is one of them.
fn reused_address(delay_ms: u64) -> Result<(), String> {
    for size in [2, 3, 4] {
        let mut group = Group::new(size);
        group.crash(size);
        group.heirs.insert(size, (9, Duration::from_millis(delay_ms)));
        let address = group.node(1).member(NodeId::new(size)).ok_or("unknown")?.address;
        group.start(9, 10, |options| options.address = address);
        group.run(12);
        group.agree()?;
        let states: Vec<_> = (1..size).map(|id| group.state(id, size)).collect();
        require(states.iter().all(|it| *it == Some(State::Dead)), || format!("of {size} nodes: {states:?}"))?;
    }
    Ok(())
}

fn a_goodbye_to_a_reused_address() -> Result<(), String> {
    let mut group = Group::new(2);
    group.crash(2);
    group.heirs.insert(2, (9, Duration::ZERO));
    group.start(9, 10, |options| options.seeds.clear());
    group.command(1, Command::Leave);
    let is_done = |group: &Group| group.news.iter().any(|it| it.2 == News::Done);
    group.run_for(Duration::from_millis(100));
    require(!is_done(&group), || "only a stranger has heard the goodbye".to_owned())?;
    group.run(1);
    require(is_done(&group), || "the node never stops".to_owned())
}

fn a_write_before_the_first_sync() -> Result<(), String> {
    // Without seeds, the node has to wait until it is probed.
    for (writer, new, incarnation, has_seeds) in
        [(3, "new", 11, true), (3, "", 1, false), (2, "new", 11, true), (2, "", 10, false)]
    {
        let mut group = Group::new(3);
        for old in ["older", "old"] {
            set(&mut group, writer, old)?;
        }
        group.run(5);
        group.start(3, incarnation, |options| options.seeds.retain(|_| has_seeds));
        set(&mut group, 3, new)?;
        group.news.clear();
        group.run(10);
        know(&group, &[1, 2, 3], new)?;
        group.know_the_same()?;
        let stale = group.news.iter().find(|it| matches!(&it.2, News::Value(entry) if entry.value != new));
        require(stale.is_none(), || format!("the old value was reported: {stale:?}"))?;
        set(&mut group, 1, "newest")?;
        group.run(5);
        know(&group, &[1, 2, 3], "newest")?;
    }
    a_short_visit()?;
    a_write_just_after_another(|_| {})
}

fn own_value_turns_up() -> Result<(), String> {
    // With one old write, the versions are equal.
    for (writes, seconds) in [(1, 1), (3, 1), (1, 10), (3, 10)] {
        let mut group = Group::new(3);
        group.divide(&[1], &[2, 3]);
        (0..writes).try_for_each(|_| set(&mut group, 3, "old"))?;
        group.run(2);
        // The new process syncs with node 1, which has never heard of the key.
        group.heal();
        group.divide(&[2], &[1, 3]);
        group.suspend(2, |group| {
            group.start(3, 11, |_| {});
            group.run(2);
            set(group, 3, "new").map(|()| group.run(seconds))
        })?;
        group.heal();
        group.run(30);
        know(&group, &[1, 2, 3], "new")?;
    }
    Ok(())
}

fn a_write_while_alone() -> Result<(), String> {
    let mut group = Group::new(1);
    set(&mut group, 1, "first")?;
    group.start(2, 10, |_| {});
    group.run_for(Duration::from_millis(10));
    know(&group, &[2], "first")?;
    set(&mut group, 2, "second")?;
    group.run(5);
    know(&group, &[1, 2], "second")
}

/// The network loses every message with a long value, so node 3 never knows the same as the others.
fn stuck_newcomer() -> Result<Group, String> {
    let mut group = Group::new(2);
    group.command(1, Command::Set { key: "other".into(), value: vec![0; 512].into() });
    group.run(5);
    group.datagram_bytes = Some(500);
    group.start(3, 10, |_| {});
    group.tell(1, 3, &[1, 2].map(|about| Said { about, incarnation: 10, change: 0, state: State::Alive }));
    set(&mut group, 3, "new")?;
    Ok(group)
}

fn a_sync_that_never_ends() -> Result<(), String> {
    let mut group = stuck_newcomer()?;
    group.run_for(Duration::from_millis(100));
    know(&group, &[1, 2, 3], "new")
}

fn many_writes_before_a_goodbye() -> Result<(), String> {
    let mut group = Group::new(2);
    for key in 0..10 {
        group.command(2, Command::Set { key: vec![key].into(), value: vec![0; 512].into() });
    }
    group.command(2, Command::Leave);
    group.run(2);
    let known = group.node(1).values().count();
    require(known == 10, || format!("{known} of 10 values have arrived"))
}

/// Node 1 has set the key twice, and all have stopped talking about it.
fn with_old_value() -> Result<Group, String> {
    let mut group = Group::new(3);
    ["older", "old"].into_iter().try_for_each(|old| set(&mut group, 1, old))?;
    group.run(5);
    Ok(group)
}

fn a_short_visit() -> Result<(), String> {
    let mut group = with_old_value()?;
    // The new process knows a member, but has lost the rest of its sync.
    group.start(3, 11, |options| options.seeds.clear());
    group.tell(1, 3, &[Said { about: 1, incarnation: 10, change: 0, state: State::Alive }]);
    set(&mut group, 3, "new")?;
    group.command(3, Command::Leave);
    group.run(5);
    know(&group, &[1, 2], "new")
}

fn own_seed() -> Result<(), String> {
    let mut group = Group::new(0);
    group.start(3, 10, |options| options.seeds.push(NodeId::new(3)));
    group.run(5);
    require(!group.node(3).is_joined(), || "the node has joined, although nobody else runs".to_owned())?;
    a_write_just_after_another(|options| options.seeds.push(NodeId::new(3)))
}

fn a_write_just_after_another(change: fn(&mut Options)) -> Result<(), String> {
    let mut group = with_old_value()?;
    set(&mut group, 1, "recent")?;
    group.run_for(Duration::from_millis(5));
    group.heirs.insert(3, (3, Duration::from_millis(50)));
    group.start(3, 11, change);
    set(&mut group, 3, "new")?;
    group.run(10);
    know(&group, &[1, 2, 3], "new")
}

fn metadata_after_a_restart() -> Result<(), String> {
    let mut group = Group::new(3);
    group.command(3, Command::SetMetadata("old".into()));
    group.run(5);
    group.start(3, 10, |_| {});
    group.command(3, Command::SetMetadata("new".into()));
    group.run(5);
    group.know_the_same()
}

fn only_seed_returns() -> Result<(), String> {
    let mut group = Group::new(3);
    group.command(1, Command::Leave);
    group.run(2);
    group.start(1, 11, |options| options.seeds.clear());
    group.run(8);
    require(group.state(1, 3) == Some(State::Alive), || "the seed is still alone".to_owned())
}
