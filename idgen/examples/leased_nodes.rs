//! Processes lease their nodes. A lease expires, somebody else gets the node, and one process does not notice that its
//! lease has ended.
//!
//! The grantor here is in memory. In a real system, you implement `NodeGrants` over a lease service. It has three
//! methods.
//!
//! `cargo run -p synod-idgen --example leased_nodes`

use std::cell::Cell;
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use synod_idgen::generator::GeneratorError;
use synod_idgen::layout::Twitter;
use synod_idgen::machine::{GrantOptions, Granted, GrantedError, MemGrants};
use synod_idgen::wall::TimeSource;
use synod_transport::time::Instant;

const TERM: Duration = Duration::from_secs(10);
const NOON: Duration = Duration::from_secs(1_767_268_800); // 2026-01-01 12:00

/// A clock that is set by hand. A real service uses `wall::System`. Clones are the same clock.
#[derive(Clone, Default)]
struct Hands(Rc<Cell<Duration>>);

impl Hands {
    fn at(time: Duration) -> Self {
        Self(Rc::new(Cell::new(time)))
    }
    fn advance(&self, by: Duration) {
        self.0.set(self.0.get() + by);
    }
}

impl TimeSource for Hands {
    fn wall(&self) -> Duration {
        self.0.get()
    }
    fn monotonic(&self) -> Instant {
        Instant::ZERO.plus(self.wall())
    }
}

fn run() -> Result<(), Box<dyn Error>> {
    let time = Hands::default();
    let grantor = MemGrants::<Twitter, _>::new(0..=1, TERM, time.clone());
    let start = |wall: &Hands, own_time: &Hands| {
        Granted::start(grantor.clone(), wall.clone(), own_time.clone(), GrantOptions::default())
    };

    // Two processes lease a node each. There are no others.
    let wall = Hands::at(NOON);
    let mut a = start(&wall, &time)?;
    let b = start(&wall, &time)?;
    println!("a has node {}, b has node {}", a.node(), b.node());
    if let Err(error) = start(&wall, &time) {
        println!("a third process gets none: {error}");
    }

    // a renews its lease. b sleeps.
    let of_b = b.generator().try_next()?;
    for _ in 0..12 {
        time.advance(TERM / 10);
        wall.advance(TERM / 10);
        if a.due_in().is_zero() {
            a.renew()?;
        }
        a.generator().try_next()?;
    }
    let refused = b.generator().try_next();
    println!(
        "a continues; b wakes up and fails: {}",
        refused.as_ref().map_or_else(ToString::to_string, ToString::to_string)
    );
    assert_eq!(refused, Err(GeneratorError::NotHeld));

    // c gets b's node. Its wall clock is a minute behind b's, and its monotonic clock has stopped.
    let behind = Hands::at(NOON);
    let still = Hands::default();
    let mut c = start(&behind, &still)?;
    let of_c = c.generator().try_next()?;
    println!("c has node {}, turn {}: its id {of_c} is greater than b's {of_b}", c.node(), c.grant().turn);
    assert!(c.node() == of_b.node() && of_c > of_b);

    // So c never notices that its lease ends. Meanwhile, d gets the node. Still, no id repeats.
    time.advance(2 * TERM);
    let d = start(&wall, &time)?;
    let (late, of_d) = (c.generator().try_next()?, d.generator().try_next()?);
    println!("c still makes {late}; d has turn {} and makes {of_d}", d.grant().turn);
    assert!(late.node() == of_d.node() && late.position() < d.grant().floor && of_d > late);
    let refused = c.renew();
    assert!(matches!(refused, Err(GrantedError::Grantor(_))));
    println!("c can't renew: {}", refused.err().map_or_else(String::new, |error| error.to_string()));
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    run()
}

#[test]
fn ids_do_not_repeat() -> Result<(), Box<dyn Error>> {
    run()
}
