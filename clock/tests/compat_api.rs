//! Programs for the release 9390a1f. Lines that end in `// edited` follow `docs/upgrade-9390a1f.md`.
#![allow(deprecated, reason = "these are old programs")]

use std::time::Duration;

use synod_clock::UnixTime;
use synod_clock::causality::Causality;
use synod_clock::drift::{DriftMonitor, DriftOptions, Metrics, Table};
use synod_clock::hybrid::{
    self, HybridClock, Keeper, KeeperOptions, Layout, Micros, Options, Physical, Seam, Timestamp,
};
use synod_clock::interval::{self, BoundedTime, Interval};
use synod_clock::smear::{Leap, LeapTable};
use synod_clock::source::ManualTime;
use synod_clock::vector::VectorClock;
use synod_transport::store::MemStateStore;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Crystal;

impl Layout for Crystal {
    const LOGICAL_BITS: u32 = 16;
    const TICKS_PER_SECOND: u64 = 32_768;
}

#[test]
fn a_hybrid_clock_takes_the_old_sources_and_layouts() {
    fn check<P: Physical, L: Layout>(source: P) {
        assert_eq!(source.wall_ns(), 5_000_000_000);
        let clock = HybridClock::<P, L>::with_options(source, Options::default());
        assert_eq!(clock.now().map(Timestamp::wall), Ok(Duration::from_secs(5)));
    }
    let time = ManualTime::default();
    time.advance(Duration::from_secs(5));
    check::<_, Crystal>(Seam(&time));
    check::<hybrid::FromFn<_>, Micros>(hybrid::from_fn(|| Duration::from_secs(5)));
}

#[test]
fn a_bound_is_overruled_by_name() {
    let (mut store, bound) = (MemStateStore::new(), <Timestamp>::from_u64(4711));
    hybrid::overrule(&mut store, "hybrid-clock", bound).unwrap();
    let clock = HybridClock::new(hybrid::from_fn(|| Duration::ZERO));
    let keeper = Keeper::start(clock, store, KeeperOptions::default()).unwrap(); // edited
    assert_eq!((keeper.started_at(), keeper.clock().now()), (bound, Ok(bound)));
}

#[test]
fn renamed_types_and_constants_keep_their_meaning() {
    assert_eq!(VectorClock::<u8>::new().compare(&VectorClock::new()), Causality::Equal);
    assert_eq!((synod_clock::itc::MAX_DEPTH, synod_clock::ntp::MAXIMUM_SLEW_PPB), (1024, 500_000));

    let before = UnixTime::from_secs(86_400);
    assert!(LeapTable::new(37, &[Leap { before, added: true }], UnixTime::MAX).is_ok());

    let bounded: interval::FromFn<_> = interval::from_fn(|| Ok(Interval::around(before, 7)));
    assert_eq!([bounded, bounded].map(|it| it.now()), [Ok(Interval::around(before, 7)); 2]);

    let monitor = DriftMonitor::<u8>::new(DriftOptions::default());
    let (table, metrics): (Table<'_, u8>, Metrics<'_, u8>) = (monitor.table(), monitor.metrics());
    assert!(table.to_string().starts_with("peer") && metrics.to_string().contains("offset_seconds"));
}
