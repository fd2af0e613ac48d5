//! The times in the README of `synod-gossip` hold during deploys, and however many members have gone before.

use core::time::Duration;

use synod_membership::gossip::{Command, News, State};
use synod_transport::ids::NodeId;

use super::fleet::Fleet;
use super::group::Said;
use super::{Rule, require};

pub(super) const RULES: [Rule; 8] = [
    ("members that leave together are gone within a second", || mass_departures(30, 1)),
    ("a lost goodbye is repeated", a_lost_goodbye),
    ("values outlive members that leave together", values_outlive_departures),
    ("a newcomer that leaves doesn't send old values back", a_short_stay),
    ("old news don't bring back members that have left together", old_news_after_departures),
    ("an instance finds a late seed within a second", a_late_seed),
    ("a node has all values when it has joined, although messages get lost", a_lossy_join),
    ("a seed that has just started doesn't complete a join", a_join_through_an_empty_seed),
];

pub(crate) const SLOW_RULES: [Rule; 9] = [
    ("most of 100 members leave within a second", || mass_departures(100, 2)),
    ("each step of a rolling deploy is known within a second", rolling_deploys),
    ("a restart and new metadata are known within a second", restarts_and_metadata),
    ("the only seed is found within a second, however many have gone", the_seed_returns),
    ("a seed that restarts unnoticed is found within 10 s", the_seed_returns_unnoticed),
    ("a partition heals within 20 s, however many have gone", partitions),
    ("a crash is known within 15 s, however many have gone", crashes),
    ("the rest of a group notices within 3 minutes that most have crashed", mass_crashes),
    ("a group is quiet again after a deploy", quiet_after_a_deploy),
];

/// How many members have come and gone before a test, and how.
const PASTS: [(usize, State); 3] = [(0, State::Left), (40, State::Left), (40, State::Dead)];

/// Runs a check on groups of these sizes, with each past.
fn after_each_past(
    sizes: &[usize],
    runs: u64,
    check: impl Fn(&mut Fleet, u64) -> Result<(), String>,
) -> Result<(), String> {
    for (size, (count, state)) in sizes.iter().flat_map(|size| PASTS.map(|past| (*size, past))) {
        for run in 0..runs {
            let mut fleet = Fleet::new(size, run);
            fleet.churn(count, state);
            let outcome = fleet.agrees_after(60, "the churn").and_then(|()| check(&mut fleet, run));
            outcome.map_err(|it| format!("{size} members, {count} {state}, run {run}: {it}"))?;
        }
    }
    Ok(())
}

fn mass_departures(size: usize, runs: u64) -> Result<(), String> {
    for (run, (staying, gap_ms)) in (0..runs).flat_map(|run| [(3, 0), (1, 3)].map(|it| (run, it))) {
        let mut fleet = Fleet::new(size, run);
        for id in 1..=size as u64 - staying {
            fleet.group.run_for(Duration::from_millis(gap_ms));
            fleet.end(id, State::Left);
        }
        fleet.agrees_after(1, "the departures")?;
        fleet.group.news.clear();
        fleet.group.run(30);
        let later = &fleet.group.news;
        require(later.is_empty(), || format!("later, nodes report {later:?}"))?;
    }
    Ok(())
}

fn a_lost_goodbye() -> Result<(), String> {
    let mut fleet = Fleet::new(3, 0);
    // Node 2 confirms both goodbyes, but can't pass them on.
    fleet.group.divide(&[1], &[2, 3]);
    fleet.end(3, State::Left);
    fleet.group.run_for(Duration::from_millis(50));
    fleet.group.heal();
    fleet.group.cut(2, 1);
    fleet.group.run_for(Duration::from_millis(450));
    let state = fleet.group.state(1, 3);
    require(state == Some(State::Left), || format!("node 3 is {state:?}"))
}

fn values_outlive_departures() -> Result<(), String> {
    for (run, gap_ms) in (0..).zip([0, 0, 0, 3, 3, 3]) {
        let mut fleet = Fleet::new(20, run);
        // So the last member misses the broadcast.
        fleet.group.cut(1, 20);
        for key in 0..10 {
            fleet.group.command(1, Command::Set { key: vec![key].into(), value: vec![0; 512].into() });
        }
        for id in 1..20 {
            fleet.end(id, State::Left);
            fleet.group.run_for(Duration::from_millis(gap_ms));
        }
        fleet.group.run(1);
        let known = fleet.group.node(20).values().count();
        require(known == 10, || format!("{known} of 10 values are left"))?;
    }
    Ok(())
}

fn old_news_after_departures() -> Result<(), String> {
    let mut fleet = Fleet::new(1, 0);
    let all =
        |state| (100..200).map(|about| Said { about, incarnation: 1, change: 0, state }).collect::<Vec<_>>();
    for state in [State::Alive, State::Left, State::Alive] {
        fleet.group.tell(2, 1, &all(state));
        fleet.group.run(5);
    }
    fleet.agrees_after(0, "old news")?;
    fleet.group.run(70);
    let known = fleet.group.node(1).members().count();
    let forgotten = fleet.group.news.iter().filter(|it| matches!(it.2, News::Forgotten(_))).count();
    require((known, forgotten) == (33, 68), || format!("{known} are known, and {forgotten} forgotten"))
}

fn a_late_seed() -> Result<(), String> {
    let mut fleet = Fleet::new(1, 0);
    fleet.end(1, State::Dead);
    fleet.add();
    fleet.group.run(100);
    fleet.start_seed(None);
    fleet.agrees_after(1, "the seed's start")
}

/// A seed that has stopped talking about its 20 values, which fill ten messages.
fn seed_with_values() -> Fleet {
    let mut fleet = Fleet::new(2, 0);
    for key in 0..20 {
        fleet.group.command(1, Command::Set { key: vec![key].into(), value: vec![0; 512].into() });
    }
    fleet.group.run(30);
    fleet
}

/// Fails unless a node joins within this time, and has that many values at that moment.
fn joins(fleet: &mut Fleet, id: u64, limit_ms: u64, values: usize) -> Result<(), String> {
    let is_joined = (0..limit_ms).any(|_| {
        fleet.group.run_for(Duration::from_millis(1));
        fleet.group.node(id).is_joined()
    });
    let known = fleet.group.node(id).values().count();
    require(is_joined && known == values, || format!("joined: {is_joined}, with {known} values"))
}

fn a_lossy_join() -> Result<(), String> {
    let mut fleet = seed_with_values();
    let id = fleet.add();
    joins(&mut fleet, id, 5, 20)?;
    fleet.group.run(30);
    fleet.group.burst = 6;
    let id = fleet.add();
    joins(&mut fleet, id, 1900, 20)?;
    // The values never arrive.
    fleet.group.datagram_bytes = Some(500);
    let id = fleet.add();
    fleet.group.run(1);
    require(!fleet.group.node(id).is_joined(), || "it has joined at once without values".to_owned())?;
    joins(&mut fleet, id, 1300, 0)
}

fn a_join_through_an_empty_seed() -> Result<(), String> {
    let mut fleet = seed_with_values();
    fleet.group.heirs.insert(1, (1, Duration::from_millis(50)));
    for (id, other) in [(3, 4), (4, 3)] {
        fleet.group.start(id, 10, |options| options.seeds = [other, 1].map(NodeId::new).into());
    }
    joins(&mut fleet, 4, 500, 20)
}

fn a_short_stay() -> Result<(), String> {
    let mut fleet = seed_with_values();
    let id = fleet.add();
    fleet.group.run_for(Duration::from_millis(10));
    fleet.group.sent = 0;
    fleet.end(id, State::Left);
    let sent = fleet.group.sent;
    // Each gets a goodbye and a summary.
    require(sent == 4, || format!("{sent} messages say goodbye to two members"))
}

/// Each step starts some instances, and stops as many old ones as soon as the new ones have joined. The seed is replaced last.
fn rolling_deploys() -> Result<(), String> {
    for (size, surge) in [(3, 1), (10, 1), (30, 8), (30, 29)] {
        let mut fleet = Fleet::new(size, 0);
        for deploy in 0..4 {
            let seed = fleet.group.heirs[&1].0;
            let old: Vec<u64> = fleet.running.iter().copied().filter(|id| *id != seed).collect();
            for step in old.chunks(surge) {
                step.iter().for_each(|_| _ = fleet.add());
                fleet.group.run_for(Duration::from_millis(5));
                step.iter().for_each(|id| fleet.end(*id, State::Left));
                fleet.agrees_after(1, &format!("replacing {step:?} in deploy {deploy}"))?;
            }
            fleet.end(seed, State::Left);
            fleet.agrees_after(1, "the seed's goodbye")?;
            fleet.start_seed(None);
            fleet.agrees_after(1, "the seed's start")?;
        }
    }
    Ok(())
}

fn restarts_and_metadata() -> Result<(), String> {
    let check = |fleet: &mut Fleet, _| {
        for id in [2, 3] {
            for metadata in ["starting", "ready"] {
                fleet.group.command(id, Command::SetMetadata(metadata.into()));
            }
            fleet.group.run(1);
            fleet.knows_latest(id)?;
            fleet.end(id, State::Dead);
            fleet.start(id);
            fleet.agrees_after(1, "a restart")?;
            fleet.knows_latest(id)?;
        }
        Ok(())
    };
    after_each_past(&[3, 30], 1, check)?;
    check(&mut Fleet::new(100, 0), 0)
}

fn the_seed_returns() -> Result<(), String> {
    after_each_past(&[2, 3, 10], 2, |fleet, _| {
        for (state, seconds) in [(State::Left, 1), (State::Left, 200), (State::Dead, 30), (State::Dead, 200)]
        {
            fleet.end(1, state);
            fleet.agrees_after(seconds, "the seed's end")?;
            fleet.start_seed(Some(1));
            fleet.agrees_after(1, "the seed's start")?;
        }
        Ok(())
    })
}

fn the_seed_returns_unnoticed() -> Result<(), String> {
    after_each_past(&[2, 3, 10], 3, |fleet, _| {
        fleet.end(1, State::Dead);
        fleet.start_seed(Some(1));
        // The next probe finds it, and of two members each probes the other in every period.
        fleet.agrees_after(if fleet.running.len() == 2 { 2 } else { 10 }, "the seed's restart")?;
        fleet.knows_latest(1)
    })
}

/// In odd runs the seed has left, so the sides know only each other's dead members.
fn partitions() -> Result<(), String> {
    let check = |fleet: &mut Fleet, run| {
        if run % 2 == 1 {
            fleet.end(1, State::Left);
        }
        let running = fleet.running.clone();
        for (at, seconds) in [(1, 10), (1, 200), (running.len() / 2, 30), (running.len() / 2, 200)] {
            let (one, other) = running.split_at(at);
            fleet.group.divide(one, other);
            fleet.group.run(seconds);
            fleet.group.heal();
            fleet.agrees_after(20, &format!("a partition of {at} for {seconds} s"))?;
            fleet.group.run(60);
        }
        Ok(())
    };
    after_each_past(&[3, 5, 12], 2, check)?;
    check(&mut Fleet::new(100, 0), 0)
}

fn crashes() -> Result<(), String> {
    let check = |fleet: &mut Fleet, _| {
        fleet.end(2, State::Dead);
        fleet.agrees_after(15, "a crash")
    };
    after_each_past(&[2, 3, 10, 30], 1, check)?;
    check(&mut Fleet::new(100, 0), 0)
}

fn mass_crashes() -> Result<(), String> {
    (0..5).try_for_each(|run| {
        let mut fleet = Fleet::new(30, run);
        (4..=30).for_each(|id| fleet.end(id, State::Dead));
        fleet.agrees_after(180, "27 crashes")
    })
}

fn quiet_after_a_deploy() -> Result<(), String> {
    let mut fleet = Fleet::new(10, 0);
    fleet.churn(40, State::Left);
    fleet.group.run(100);
    fleet.group.sent = 0;
    fleet.group.run(200);
    let (sent, known) = (fleet.group.sent, fleet.group.node(1).member(NodeId::new(50)).is_some());
    require(known && sent <= 4200, || format!("10 members have sent {sent} messages in 200 periods"))
}
