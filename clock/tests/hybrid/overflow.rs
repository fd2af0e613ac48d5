//! What happens when the logical part is full.

use std::time::Duration;

use synod_clock::hybrid::{
    HybridClock, HybridError, Micros, Millis42, Millis48, Ntp64, Options, Resolution, Timestamp,
};

use crate::hybrid::source::{MILLI, NOW, TestSource, boundless};

/// Asks for more stamps than a tick has while the wall clock stands still. Each stamp must be one more than the last.
fn overflows<L: Resolution>(extra: u64) {
    let clock = HybridClock::<_, L>::with_options(TestSource::at(NOW), boundless());
    let first = clock.now().unwrap();
    assert_eq!(first.logical(), 0);
    let count = Timestamp::<L>::MAX_LOGICAL + 1 + extra;
    let mut last = first;
    for _ in 0..count {
        let stamp = clock.now().unwrap();
        assert_eq!(stamp.as_u64(), last.as_u64() + 1);
        last = stamp;
    }
    assert_eq!((last.physical(), last.logical()), (first.physical() + 1, extra));
    assert_eq!(clock.statistics().carried, 1);
}

#[synod_slow::slow]
#[test]
fn clock_p18_a_full_logical_part_carries_in_every_resolution() {
    overflows::<Micros>(5);
    overflows::<Millis48>(5);
    overflows::<Millis42>(5); // 4 194 304 stamps in one millisecond
    overflows::<Ntp64>(5);
}

#[test]
fn clock_p18_carrying_ends_with_an_error_at_the_maximum_lead() {
    let source = TestSource::at(NOW);
    let options = Options { max_lead: Duration::from_micros(3), ..boundless() };
    let clock = HybridClock::<_>::with_options(source.clone(), options);
    let mut last = clock.now().unwrap();
    let lead = loop {
        match clock.now() {
            Ok(stamp) => last = stamp,
            Err(error) => break error,
        }
    };
    // Four ticks are full: the current one and three more.
    assert_eq!(last, Timestamp::from_parts(NOW + 3, 4095).unwrap());
    let micros = Duration::from_micros;
    assert_eq!(lead, HybridError::Lead { lead: micros(4), max: micros(3) });
    assert_eq!((clock.last(), clock.lead()), (last, micros(3)));
    assert_eq!((clock.statistics().carried, clock.statistics().lead_reached), (3, 1));
    // When the wall clock moves on, so does the hybrid clock.
    source.advance(1);
    assert_eq!(clock.now(), Ok(Timestamp::from_parts(NOW + 4, 0).unwrap()));
    source.advance(MILLI);
    assert_eq!(clock.now(), Ok(Timestamp::from_parts(NOW + 1 + MILLI, 0).unwrap()));
    assert_eq!(clock.lead(), Duration::ZERO);
}

#[test]
fn clock_p18_the_full_logical_part_of_a_remote_stamp_carries_too() {
    let clock = HybridClock::<_>::new(TestSource::at(NOW));
    let full = Timestamp::from_parts(NOW + 7, 4095).unwrap();
    assert_eq!(clock.recv(full), Ok(Timestamp::from_parts(NOW + 8, 0).unwrap()));
    assert_eq!(clock.statistics().carried, 1);
}
