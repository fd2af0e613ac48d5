//! Ids and clocks on `wasm32-unknown-unknown`. `.ci/wasm` builds this program with and without the feature `js`, and `run.mjs` calls it.

use std::time::Duration;

use synod_clock::hybrid::{Millis48, Options};
use synod_clock::{HybridClock, HybridError};
use synod_idgen::generator::GeneratorError;
use synod_idgen::layout::Twitter;
use synod_idgen::random::RandomError;
use synod_idgen::wall::{System, from_fn};
use synod_idgen::{Generator, Ksuid, NodeId, Snowflake, Ulid, Uuid, ulid::UlidGenerator, uuid::V7Generator};
use wasm_bindgen::prelude::wasm_bindgen;

/// A generator whose clock has stopped must give up, although it can't sleep.
fn waiting_ends() {
    let stopped = from_fn(|| Duration::from_secs(1_800_000_000));
    let ids = Generator::with_clock(NodeId::<Twitter>::new(7).unwrap(), stopped).unwrap();
    let error = (0..5000).find_map(|_| ids.next().err());
    assert!(matches!(error, Some(GeneratorError::Stalled { .. })), "{error:?}");
}

fn main() {
    #[wasm_bindgen]
    extern "C" {
        #[wasm_bindgen(js_namespace = console)]
        fn error(text: &str);
    }
    std::panic::set_hook(Box::new(|panic| error(&panic.to_string())));
}

#[cfg(feature = "js")]
mod js {
    use std::collections::BTreeSet;

    use synod_clock::source::{monotonic_ns, realtime};

    use super::*;

    /// More values than fit a Snowflake's millisecond, or a block of random bits.
    fn increase<T: Ord>(make: impl Fn() -> T) -> bool {
        (0..10_000).map(|_| make()).collect::<Vec<_>>().is_sorted_by(|a, b| a < b)
    }

    #[wasm_bindgen]
    pub fn with_clock_and_random_bits(now_ms: f64) {
        let started = monotonic_ns();
        let (snowflake, clock) = (Snowflake::new(7).unwrap(), HybridClock::system());
        let times = [
            Uuid::try_now_v7().unwrap().time().unwrap(),
            Ulid::try_new().unwrap().time(),
            Ksuid::try_new().unwrap().time(),
            V7Generator::new().try_next().unwrap().time().unwrap(),
            UlidGenerator::new().try_next().unwrap().time(),
            snowflake.next().unwrap().time(),
            clock.now().unwrap().wall(),
            HybridClock::<_, Millis48>::with_options(System, Options::default()).now().unwrap().wall(),
            realtime().since(synod_clock::UnixTime::EPOCH),
        ];
        let now = Duration::from_millis(now_ms as u64);
        assert!(times.iter().all(|time| time.abs_diff(now).as_secs() < 600), "{times:?}");

        assert!(increase(Uuid::now_v7) && increase(Ulid::new) && increase(Ksuid::new));
        assert!(increase(|| snowflake.next().unwrap()) && increase(|| clock.now().unwrap()));
        assert_eq!((0..1000).map(|_| Uuid::new_v4()).collect::<BTreeSet<_>>().len(), 1000);
        let sent = clock.now().unwrap();
        let received: Result<_, HybridError> = HybridClock::system().recv(sent);
        assert!(received.unwrap() > sent);

        // Each block takes a whole millisecond, so the next one has to wait.
        let blocks = [(); 3].map(|()| snowflake.reserve_next(4096).unwrap().next().unwrap().tick());
        assert!(blocks.is_sorted_by(|a, b| a < b));
        waiting_ends();
        a_keeper_needs_no_thread();
        assert!(monotonic_ns() > started);
    }

    fn a_keeper_needs_no_thread() {
        use synod_transport::ceiling::{Durable, Keeper, KeeperError};
        use synod_transport::store::MemStateStore;

        let ids = || Snowflake::new(7).unwrap();
        let keeper = Keeper::start(ids(), MemStateStore::new(), Default::default()).unwrap();
        assert_eq!(keeper.shared().next().unwrap().node().get(), 7);
        assert!(matches!(Durable::start(ids(), MemStateStore::new()), Err(KeeperError::Thread(_))));
    }

    /// Called before all others, while the host has no `crypto`.
    #[wasm_bindgen]
    pub fn without_random_bits() {
        assert_eq!(Uuid::try_now_v7(), Err(RandomError::System));
    }
}

#[cfg(not(feature = "js"))]
#[wasm_bindgen]
pub fn without_clock() {
    use synod_idgen::generator::BuildError;

    // The program has enabled the backend of `getrandom` itself, which was the only way in d5204a4.
    assert_ne!(Uuid::new_v4(), Uuid::new_v4());
    let errors = [Uuid::try_now_v7().err(), Ulid::try_new().err(), Ksuid::try_new().err()];
    assert_eq!(errors, [Some(RandomError::Unsupported); 3]);
    assert!(V7Generator::new().try_next().is_err() && UlidGenerator::new().try_next().is_err());
    assert_eq!(Snowflake::new(7).err(), Some(BuildError::NoClock));
    assert_eq!(HybridClock::system().now(), Err(HybridError::NoClock));
    // Its range includes every reading in nanoseconds.
    let long = HybridClock::<_, Millis48>::with_options(System, Options::default());
    assert_eq!(long.now(), Err(HybridError::NoClock));

    let own = HybridClock::new(from_fn(|| Duration::from_secs(1_800_000_000)));
    assert_eq!(own.now().unwrap().wall().as_secs(), 1_800_000_000);
    waiting_ends();
}
