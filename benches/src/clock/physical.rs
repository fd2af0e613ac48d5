//! Bounded time compared with the system call that it saves, and with the bare clocks that it is made of.
//!
//! `adjtimex` tells how far the kernel's clock may be off. Where nothing synchronises the machine's clock, the kernel
//! does not know. To measure the same everywhere, the clock here makes that call and then assumes a bound of one
//! millisecond.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use synod_clock::interval::{BoundError, BoundedTime as _, Fixed, Kernel, KernelClock, KernelReading, Linux};
use synod_clock::ntp::{Client, ClientOptions};
use synod_clock::source::{
    Clamped, Coarse, Stopwatch, boot_ns, monotonic_ns, raw_ns, realtime, realtime_coarse,
};
use synod_transport::time::TimeSource as _;

use crate::case::{Case, in_turns, repeat};
use crate::figure::{Figure, Row};

pub(super) fn figures() -> Result<Vec<Figure>> {
    in_turns(all()?, 25)
}

fn all() -> Result<Vec<Case>> {
    let bounded = Kernel::new(Synchronised);
    ensure!(bounded.now().is_ok(), "a bound of one millisecond is rejected");
    let tick_ns = i64::try_from(Coarse.lag().as_nanos() / 2).unwrap_or(i64::MAX);
    let clamped = Clamped::new(realtime, realtime_coarse, 4 * tick_ns);
    let fixed = Fixed::new(realtime, Duration::from_millis(1));
    let client = Client::new(ClientOptions::default(), 1, raw_ns(), realtime());
    let start = Stopwatch::now();
    Ok(vec![
        bounds("synod-clock, kernel", move || bounded.now().is_ok()),
        bounds("synod-clock, fixed", move || fixed.now().is_ok()),
        bounds("synod-clock, NTP reading", move || client.reading(raw_ns())),
        // A system call is slow.
        case("bounded time", "adjtimex", 2000, || Linux.ask()),
        clock("SystemTime::now", SystemTime::now),
        clock("CLOCK_REALTIME", realtime),
        clock("CLOCK_REALTIME_COARSE", realtime_coarse),
        clock("CLOCK_MONOTONIC", monotonic_ns),
        clock("CLOCK_BOOTTIME", boot_ns),
        clock("CLOCK_MONOTONIC_RAW", raw_ns),
        clock("synod-clock, stopwatch", move || start.longest(Stopwatch::now())),
        clock("synod-clock, clamped", move || clamped.reading()),
    ])
}

fn bounds<T>(name: &str, operation: impl Fn() -> T + Sync + 'static) -> Case {
    case("bounded time", name, 50_000, operation)
}

fn clock<T>(name: &str, operation: impl Fn() -> T + Sync + 'static) -> Case {
    case("bare clocks", name, 50_000, operation)
}

fn case<T>(
    bench: &'static str,
    name: &str,
    operations: u64,
    operation: impl Fn() -> T + Sync + 'static,
) -> Case {
    Case::shared(Row::new(bench, name), operations, || (), repeat(move || Some(operation())))
}

/// The kernel's clock, as if it were synchronised to a millisecond.
struct Synchronised;

impl KernelClock for Synchronised {
    #[inline]
    fn counter_ns(&self) -> u64 {
        boot_ns()
    }

    fn ask(&self) -> Result<KernelReading, BoundError> {
        Linux.ask().map(|reading| KernelReading {
            maximum_error_ns: 1_000_000,
            synchronised: true,
            ..reading
        })
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_case_can_be_measured() {
        crate::case::assert_measurable(super::all().unwrap());
    }
}
