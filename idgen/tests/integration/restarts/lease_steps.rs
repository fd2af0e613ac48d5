//! Single steps of a leased node (P32).

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use synod_idgen::generator::GeneratorError;
use synod_idgen::layout::Position;
use synod_idgen::machine::{
    Grant, GrantOptions, Granted, GrantedError, MemGrants, MemGrantsError, NodeGrants,
};
use synod_transport::time::Instant;
use synod_transport::time::TimeSource;

use crate::fakes::{Answer, ManualClock, NOON, Relayed, Small};

const TERM_MS: u64 = 10_000;
const WINDOW_MS: u64 = 2_000;

fn exact() -> GrantOptions {
    GrantOptions { drift_ppm: 0, ..GrantOptions::default() }
}

type Grantor = MemGrants<Small, ManualClock>;
type Tenant = Granted<Small, ManualClock, Grantor, ManualClock>;

/// A grantor and its clock.
struct Setup {
    ticks: ManualClock,
    grantor: Grantor,
}

impl Setup {
    fn new(nodes: u32) -> Self {
        let ticks = ManualClock::ticking();
        let grantor = MemGrants::new(0..=nodes - 1, Duration::from_millis(TERM_MS), ticks.clone());
        Self { ticks, grantor }
    }
    fn start(&self, wall: &ManualClock) -> Result<Tenant, GrantedError<MemGrantsError>> {
        Granted::start(self.grantor.clone(), wall.clone(), self.ticks.clone(), exact())
    }
    fn advance(&self, ms: u64) {
        self.ticks.advance(ms);
    }
    /// The grantor, whose answers to renewals are changed on their way.
    fn on_renewal(
        &self,
        change: impl Fn(&mut Grant<Small>),
    ) -> impl NodeGrants<Small, Error = MemGrantsError> {
        Relayed(self.grantor.clone(), move |answer, grant| {
            if answer == Answer::Renewed {
                change(grant);
            }
        })
    }
}

#[test]
fn idgen_p32_there_is_no_id_after_a_grant_has_ended() {
    let (setup, wall) = (Setup::new(1), ManualClock::at(NOON));
    let mut tenant = setup.start(&wall).unwrap();
    let ids = tenant.generator().clone();
    assert_eq!(tenant.left(), Duration::from_millis(TERM_MS));
    setup.advance(TERM_MS - 1);
    let last = ids.try_next().unwrap();
    setup.advance(1);
    assert_eq!(ids.try_next(), Err(GeneratorError::NotHeld));
    assert!(matches!(ids.reserve(3), Err(GeneratorError::NotHeld)));
    assert_eq!(
        tenant.renew(),
        Err(GrantedError::Over { node: 0 }),
        "too late, even if nobody else has the node"
    );
    // Even if the clock goes back, the grant has ended.
    setup.ticks.0.set(0);
    assert_eq!(ids.try_next(), Err(GeneratorError::NotHeld));
    setup.ticks.0.set(TERM_MS);

    // The clock of the next holder is behind. It still starts above the old ceiling.
    wall.back(30_000);
    let refused = setup.start(&wall);
    assert!(matches!(refused, Err(GrantedError::Future { node: 0, .. })));
    setup.advance(TERM_MS);
    wall.advance(25_000);
    let next = setup.start(&wall).unwrap();
    let first = next.generator().try_next().unwrap();
    assert!(first > last);
    assert!(first.position() >= Position::at(Duration::from_millis(NOON + WINDOW_MS)));
}

#[test]
fn idgen_p32_a_holder_that_does_not_notice_the_end_repeats_nothing() {
    let (setup, wall) = (Setup::new(1), ManualClock::at(NOON));
    // Its monotonic clock has stopped, so it always believes that it holds the node.
    let still = ManualClock::ticking();
    let mut old = Granted::start(setup.grantor.clone(), wall.clone(), still, exact()).unwrap();
    setup.advance(TERM_MS);
    let mut new = setup.start(&wall).unwrap();
    let (mut given, mut late) = (Vec::new(), 0);
    for _ in 0..4_000 {
        let of_old = old.generator().try_next();
        late += u32::from(of_old.is_ok());
        given.extend(of_old);
        given.extend(new.generator().try_next());
        if new.due_in().is_zero() {
            new.renew().unwrap();
        }
        wall.advance(1);
    }
    assert_eq!(old.generator().try_next(), Err(GeneratorError::Ceiling));
    let refused = GrantedError::Grantor(MemGrantsError::Over { node: 0, turn: 1 });
    assert_eq!(old.renew(), Err(refused), "the node belongs to turn 2, so turn 1 gets no new ceiling");
    let count = given.len();
    given.sort_unstable();
    given.dedup();
    assert_eq!(given.len(), count);
    assert!(late == WINDOW_MS as u32 && count > 4_000, "both must make ids: {late} of {count}");
}

#[test]
fn idgen_p32_renewing_extends_the_grant_and_raises_the_ceiling() {
    let (setup, wall) = (Setup::new(2), ManualClock::at(NOON));
    let mut tenant = setup.start(&wall).unwrap();
    for _ in 0..1_000 {
        let due = tenant.due_in();
        if due.is_zero() {
            tenant.renew().unwrap();
            assert!(!tenant.due_in().is_zero());
        } else {
            let ms = u64::try_from(due.as_millis()).unwrap();
            setup.advance(ms);
            wall.advance(ms);
            tenant.generator().try_next().unwrap();
        }
    }
    assert_eq!(tenant.grant().turn, 1);
    assert!(setup.ticks.0.get() > 40 * TERM_MS);
}

#[test]
fn idgen_p32_a_node_has_one_holder_and_is_free_after_its_release() {
    let (setup, wall) = (Setup::new(2), ManualClock::at(NOON));
    let (first, second) = (setup.start(&wall).unwrap(), setup.start(&wall).unwrap());
    assert_ne!(first.node(), second.node());
    assert!(matches!(setup.start(&wall), Err(GrantedError::Grantor(MemGrantsError::NoneFree))));
    let ids = first.generator().clone();
    let last = ids.try_next().unwrap();
    let node = first.node();
    first.release().unwrap();
    assert_eq!(
        ids.try_next(),
        Err(GeneratorError::NotHeld),
        "everybody who shares the generator must notice"
    );
    let third = setup.start(&wall).unwrap();
    assert_eq!((third.node(), third.grant().turn), (node, 2));
    assert!(third.generator().try_next().unwrap() > last);
}

#[test]
fn idgen_p32_terms_are_shortened_for_a_slow_clock() {
    let (setup, wall) = (Setup::new(1), ManualClock::at(NOON));
    let own = ManualClock::ticking();
    let options = GrantOptions { drift_ppm: 100_000, ..GrantOptions::default() };
    let tenant = Granted::start(setup.grantor.clone(), wall.clone(), own.clone(), options).unwrap();
    // This clock runs at nine tenths of the grantor's speed.
    own.0.set(TERM_MS * 9 / 10);
    setup.advance(TERM_MS);
    assert_eq!(tenant.generator().try_next(), Err(GeneratorError::NotHeld));
}

#[test]
fn idgen_p32_terms_are_shortened_for_old_readings() {
    /// Readings are exact while the grantor is asked, and 8 ms old otherwise.
    #[derive(Clone)]
    struct Old(ManualClock, Rc<Cell<u64>>);
    impl TimeSource for Old {
        fn wall(&self) -> Duration {
            Duration::from_millis(self.0.0.get() - self.1.get())
        }
        fn lag(&self) -> Duration {
            Duration::from_millis(8)
        }
        fn monotonic(&self) -> Instant {
            Instant::ZERO.plus(self.wall())
        }
    }
    for renewals in [0, 2] {
        let (setup, wall, old) = (Setup::new(1), ManualClock::at(NOON), Rc::new(Cell::new(0)));
        let clock = Old(setup.ticks.clone(), Rc::clone(&old));
        let mut tenant = Granted::start(setup.grantor.clone(), wall.clone(), clock, exact()).unwrap();
        for _ in 0..renewals {
            old.set(8);
            setup.advance(TERM_MS / 2);
            old.set(0);
            tenant.renew().unwrap();
        }
        old.set(8);
        setup.advance(TERM_MS - 1);
        assert!(tenant.generator().try_next().is_ok());
        setup.advance(1);
        let late = tenant.generator().try_next();
        assert_eq!(late, Err(GeneratorError::NotHeld), "the grant must not outlast the grantor's term");
    }
}

#[test]
fn idgen_p32_a_term_starts_before_the_grantor_is_asked() {
    const DELAY_MS: u64 = 3_000;
    for renewals in [0, 2] {
        let (setup, wall) = (Setup::new(1), ManualClock::at(NOON));
        // Its answers take a long time to arrive.
        let grantor = Relayed(setup.grantor.clone(), |_, _| setup.advance(DELAY_MS));
        let mut tenant = Granted::start(grantor, wall.clone(), setup.ticks.clone(), exact()).unwrap();
        (0..renewals).for_each(|_| tenant.renew().unwrap());
        setup.advance(TERM_MS - DELAY_MS - 1);
        assert!(tenant.generator().try_next().is_ok());
        setup.advance(1);
        assert_eq!(
            tenant.generator().try_next(),
            Err(GeneratorError::NotHeld),
            "the node is already free: {renewals}"
        );
        assert!(setup.start(&wall).is_ok());
    }
}

#[test]
fn idgen_p32_a_renewal_fails_if_the_answer_arrives_after_the_end() {
    let (setup, wall) = (Setup::new(1), ManualClock::at(NOON));
    // The grantor extends the grant, but its answer takes as long as the old term.
    let slow = setup.on_renewal(|_| setup.advance(TERM_MS));
    let mut late = Granted::start(slow, wall.clone(), setup.ticks.clone(), exact()).unwrap();
    let ceiling = late.generator().ceiling();
    wall.advance(WINDOW_MS);
    assert_eq!(late.renew(), Err(GrantedError::Over { node: 0 }));
    assert_eq!((late.generator().ceiling(), late.left()), (ceiling, Duration::ZERO));
    assert_eq!(late.generator().try_next(), Err(GeneratorError::NotHeld));
}

#[test]
fn a_grantor_in_memory_follows_the_rules() {
    let mut grantor = Setup::new(2).grantor;
    let wanted = Position::at(Duration::from_millis(NOON));
    let first = grantor.acquire(wanted).unwrap();
    assert_eq!((first.turn, first.floor, first.ceiling), (1, Position::ZERO, wanted));
    let renewed = grantor.renew(&first, Position::ZERO).unwrap();
    assert_eq!(renewed.ceiling, wanted, "a ceiling never gets lower");
    let second = grantor.acquire(Position::ZERO).unwrap();
    assert_ne!(second.node, first.node);
    grantor.release(&first).unwrap();
    grantor.release(&second).unwrap();
    let over = MemGrantsError::Over { node: first.node.get(), turn: 1 };
    assert_eq!(grantor.renew(&first, wanted), Err(over), "the node was released");
    assert_eq!(grantor.release(&first), Err(over));
    let third = grantor.acquire(Position::ZERO).unwrap();
    assert_eq!((third.node, third.turn), (second.node, 2), "the node with the lowest ceiling");
    let fourth = grantor.acquire(Position::ZERO).unwrap();
    assert_eq!((fourth.node, fourth.floor), (first.node, wanted));
    assert!(fourth.ceiling > fourth.floor, "there must be room for ids");
}

#[test]
fn a_grant_without_room_for_ids_is_rejected() {
    let (setup, wall) = (Setup::new(1), ManualClock::at(NOON));
    let no_room = Relayed(setup.grantor.clone(), |_, grant| grant.floor = grant.ceiling);
    let refused = Granted::start(no_room, wall, setup.ticks.clone(), exact());
    assert_eq!(refused.map(drop), Err(GrantedError::Answer));
}

#[test]
fn an_answer_for_another_grant_is_rejected() {
    let answers: [fn(&mut Grant<Small>); 3] = [
        |grant| grant.turn += 1,
        |grant| grant.node = 1_u32.try_into().unwrap(),
        |grant| grant.ceiling = Position::ZERO,
    ];
    for answer in answers {
        let (setup, wall) = (Setup::new(2), ManualClock::at(NOON));
        let grantor = setup.on_renewal(answer);
        let mut tenant = Granted::start(grantor, wall.clone(), setup.ticks.clone(), exact()).unwrap();
        let before = *tenant.grant();
        wall.advance(WINDOW_MS);
        assert_eq!(tenant.renew(), Err(GrantedError::Answer));
        assert_eq!((*tenant.grant(), tenant.generator().ceiling()), (before, before.ceiling));
    }
}

#[test]
fn the_ceiling_is_the_one_that_was_granted_even_if_another_was_requested() {
    for by in [-1_i64, 1] {
        let (setup, wall) = (Setup::new(1), ManualClock::at(NOON));
        let change = move |grant: &mut Grant<Small>| {
            let granted = grant.ceiling.as_u64().checked_add_signed(by).unwrap();
            grant.ceiling = Position::from_u64(granted).unwrap();
        };
        let grantor = setup.on_renewal(change);
        let mut tenant = Granted::start(grantor, wall.clone(), setup.ticks.clone(), exact()).unwrap();
        wall.advance(WINDOW_MS);
        tenant.renew().unwrap();
        let wanted = Position::<Small>::at(Duration::from_millis(NOON + 2 * WINDOW_MS)).as_u64();
        assert_eq!(tenant.generator().ceiling().as_u64(), wanted.checked_add_signed(by).unwrap());
        assert_eq!(tenant.grant().ceiling, tenant.generator().ceiling());
    }
}
