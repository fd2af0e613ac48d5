//! Many simulated processes with leased nodes (P32). They crash, sleep and lose answers, and their clocks step back or
//! run at the wrong speed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use synod_idgen::generator::{Backward, Options};
use synod_idgen::layout::{Id, Position};
use synod_idgen::machine::{Grant, GrantOptions, GrantTimer, Granted, MemGrants, NodeGrants};
use synod_idgen::node::Ownership;
use synod_transport::rng::Rng;

use crate::disk::{Failures, plan};
use crate::fakes::{ManualClock, NOON, Small};

/// The rules, or one that is broken on purpose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rule {
    AllKept,
    /// A new holder starts at the time of its clock.
    NoFloor,
    /// Ids have no ceiling, so only the grant limits them.
    NoCeiling,
    /// Anybody can raise a ceiling, not only the newest turn.
    NoTurns,
    /// Holders don't notice that their grant has ended, as if their clocks had stopped.
    NoHold,
}

/// The newest turn and the greatest ceiling of each node.
type Record = RefCell<BTreeMap<u32, (u64, Position<Small>)>>;

/// A grantor that sometimes can't be reached, and whose answers may get lost.
#[derive(Clone)]
struct Remote {
    grantor: MemGrants<Small, ManualClock>,
    record: Rc<Record>,
    failures: Failures,
    rule: Rule,
}

impl Remote {
    fn note(&self, grant: &Grant<Small>) {
        let mut record = self.record.borrow_mut();
        let entry = record.entry(grant.node.get()).or_insert((0, Position::ZERO));
        *entry = (entry.0.max(grant.turn), entry.1.max(grant.ceiling));
    }
}

impl NodeGrants<Small> for Remote {
    type Error = ();

    fn acquire(&mut self, wanted: Position<Small>) -> Result<Grant<Small>, ()> {
        let mut grant = self.failures.run(|| self.grantor.acquire(wanted)).ok_or(())?.map_err(drop)?;
        self.note(&grant);
        match self.rule {
            Rule::NoFloor => grant.floor = Position::ZERO,
            Rule::NoCeiling => grant.ceiling = Position::END,
            Rule::AllKept | Rule::NoTurns | Rule::NoHold => {}
        }
        Ok(grant)
    }

    fn renew(&mut self, grant: &Grant<Small>, wanted: Position<Small>) -> Result<Grant<Small>, ()> {
        let wanted = if self.rule == Rule::NoCeiling { grant.floor } else { wanted };
        let renewed = self.failures.run(|| self.grantor.renew(grant, wanted)).ok_or(())?;
        let ceiling = |own| if self.rule == Rule::NoCeiling { Position::END } else { own };
        match renewed {
            Ok(renewed) => Ok(Grant { ceiling: ceiling(renewed.ceiling), ..renewed }),
            Err(_) if self.rule == Rule::NoTurns => {
                Ok(Grant { ceiling: grant.ceiling.max(wanted), ..*grant })
            }
            Err(_) => Err(()),
        }
    }

    fn release(&mut self, grant: &Grant<Small>) -> Result<(), ()> {
        self.failures.run(|| self.grantor.release(grant)).ok_or(())?.map_err(drop)
    }
}

type Tenant = Granted<Small, ManualClock, Remote, ManualClock>;

struct Process {
    wall: ManualClock,
    pace: u64,
    failures: Failures,
    tenant: Option<Tenant>,
}

/// Which ids were made on each node, and in which turn.
#[derive(Default)]
struct Nodes {
    given: BTreeMap<Id<Small>, u64>,
    repeats: u32,
    out_of_order: u32,
    overlaps: u32,
}

impl Nodes {
    fn push(&mut self, id: Id<Small>, turn: u64, newest: u64) {
        self.overlaps += u32::from(turn < newest);
        if self.given.insert(id, turn).is_some() {
            self.repeats += 1;
            return;
        }
        // On one node, ids with greater positions must not belong to earlier turns.
        let same = |other: &&Id<Small>| other.node() == id.node();
        let before = self.given.range(..id).rev().take(64).find(|(other, _)| same(other));
        let after = self.given.range(id..).skip(1).take(64).find(|(other, _)| same(other));
        let is_wrong =
            before.is_some_and(|(_, other)| *other > turn) || after.is_some_and(|(_, other)| *other < turn);
        self.out_of_order += u32::from(is_wrong);
    }
}

const TERM_MS: u64 = 200;

/// Runs processes that share two nodes until there were `starts` of them. The speed of honest clocks is within the
/// allowed limits. Other clocks have any speed.
fn simulate(seed: u64, starts: u64, honest: bool, rule: Rule) -> Nodes {
    let mut rng = Rng::new(seed);
    let ticks = ManualClock::ticking();
    let grantor = MemGrants::<Small, _>::new(0..=1, Duration::from_millis(TERM_MS), ticks.clone());
    let record = Rc::default();
    let mut processes: Vec<Process> = (0..3)
        .map(|_| Process {
            wall: ManualClock::at(NOON + rng.below(100)),
            pace: if rule == Rule::NoHold {
                0
            } else if honest {
                rng.between(950, 1_050)
            } else {
                rng.below(1_500)
            },
            failures: Failures::default(),
            tenant: None,
        })
        .collect();
    let (mut nodes, mut left) = (Nodes::default(), starts);
    while left > 0 {
        let process = &mut processes[rng.below(3) as usize];
        match &mut process.tenant {
            None => {
                process.failures.plan(plan(&mut rng, 5));
                let grants = Remote {
                    grantor: grantor.clone(),
                    record: Rc::clone(&record),
                    failures: process.failures.clone(),
                    rule,
                };
                let clock = ticks.paced(process.pace);
                process.tenant = Granted::start(grants, process.wall.clone(), clock, options(&mut rng)).ok();
                left -= u64::from(process.tenant.is_some());
            }
            Some(tenant) => act(&mut rng, tenant, &record, &mut nodes),
        }
        let has_ended = process.tenant.as_ref().is_some_and(|tenant| tenant.left().is_zero());
        if process.failures.has_crashed() || has_ended || rng.below(40) == 0 {
            process.tenant = None;
        }
        if rng.below(6) == 0 {
            let by = rng.below(TERM_MS / 2);
            ticks.advance(by);
            processes.iter().for_each(|process| process.wall.advance(by));
        }
        if rng.below(20) == 0 {
            processes[rng.below(3) as usize].wall.back(rng.below(500));
        }
    }
    nodes
}

fn options(rng: &mut Rng) -> GrantOptions {
    let backward = Backward::Borrow(Duration::from_millis(rng.below(3_000)));
    GrantOptions {
        generator: Options { backward, ..Options::default() },
        window: Duration::from_millis(rng.between(1, 60)),
        drift_ppm: 60_000,
    }
}

fn act(rng: &mut Rng, tenant: &mut Tenant, record: &Record, nodes: &mut Nodes) {
    match rng.below(4) {
        0 => drop(tenant.renew()),
        1 if rng.below(20) == 0 => tenant.generator().ownership().end(),
        _ => (0..rng.between(1, 6)).for_each(|_| {
            if let Ok(id) = tenant.generator().try_next() {
                let newest = record.borrow().get(&id.node().get()).map_or(0, |(turn, _)| *turn);
                nodes.push(id, tenant.grant().turn, newest);
            }
        }),
    }
}

#[test]
fn idgen_p32_a_hundred_thousand_leases_repeat_no_id() {
    let mut ids = [0, 0];
    let mut overlaps = 0;
    for seed in 0..1_000 {
        for (honest, ids) in [true, false].into_iter().zip(&mut ids) {
            let nodes = simulate(seed, 50, honest, Rule::AllKept);
            assert_eq!((nodes.repeats, nodes.out_of_order), (0, 0), "seed {seed}, honest: {honest}");
            if honest {
                assert_eq!(nodes.overlaps, 0, "seed {seed}: an id after the node belonged to somebody else");
            }
            *ids += nodes.given.len();
            overlaps += nodes.overlaps;
        }
    }
    assert!(ids[0] > 100_000 && ids[1] > 100_000, "too few ids: {ids:?}");
    assert!(
        overlaps > 100,
        "with wrong clocks, two processes should sometimes use the same node: {overlaps}"
    );
}

#[test]
fn idgen_p32_the_simulation_notices_each_broken_rule() {
    let simulations = |honest, rule| (0..200).map(move |seed| simulate(seed, 50, honest, rule));
    assert!(simulations(true, Rule::NoFloor).any(|nodes| nodes.repeats > 0), "no floor");
    assert!(simulations(false, Rule::NoCeiling).any(|nodes| nodes.repeats > 0), "no ceiling");
    assert!(simulations(false, Rule::NoTurns).any(|nodes| nodes.repeats > 0), "no turns");
    assert!(simulations(true, Rule::NoHold).any(|nodes| nodes.overlaps > 0), "no hold");
    // Ids that are late are still unique, since they are below the ceiling.
    assert!(simulations(true, Rule::NoHold).all(|nodes| (nodes.repeats, nodes.out_of_order) == (0, 0)));
}

#[test]
fn a_grant_can_be_ended_explicitly() {
    let ticks = ManualClock::ticking();
    let hold = GrantTimer::new(ticks, Duration::from_millis(5));
    assert!(hold.is_held() && hold.prolong(Duration::from_millis(3)));
    assert_eq!(hold.left(), Duration::from_millis(5), "a shorter term changes nothing");
    hold.end();
    assert!(!hold.is_held() && !hold.prolong(Duration::from_secs(9)));
}
