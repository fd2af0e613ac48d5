//! The hybrid logical clock compared with `uhlc` and `hlc-gen`, and with bare readings of the system's clocks.
//!
//! `uhlc` takes its clock as a function, so it is measured with the coarse clock as well.

use std::fmt::Display;
use std::hint::black_box;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail};
use hlc_gen::HlcGenerator;
use rustix::time::{ClockId, clock_gettime};
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_bench_cores::callgrind::instructions_per_op;
use synod_benches::figure::Row;
use synod_benches::micro::{self, Criterion, Group, group, must, shared, single};
use synod_benches::runner::{in_turns, print};
use synod_clock::hybrid::{HybridClock, NodeTimestamp, TimeSource, Timestamp};
use synod_transport::time::{Coarse, ManualTime, System};
use uhlc::{HLC, HLCBuilder, NTP64};

/// A reading costs nothing, so what remains is the cost of the clock itself.
const FROZEN: &str = "hybrid now, frozen time";

pub(crate) fn now(criterion: &mut Criterion) {
    let (mut system, hlc_gen) = (group(criterion, "hybrid now, system time", 1), HlcGenerator::default());
    with_source(&mut system, System, uhlc::system_time_clock);
    shared(&mut system, "hlc-gen", || must(hlc_gen.next_timestamp()));
    system.finish();
    let coarse = || Duration::from_nanos(Coarse.wall_ns()).into();
    with_source(&mut group(criterion, "hybrid now, coarse source", 1), Coarse, coarse);
    with_source(&mut group(criterion, FROZEN, 1), ManualTime::default(), uhlc::zero_clock);
}

fn with_source(group: &mut Group<'_>, ours: impl TimeSource + Sync, theirs: fn() -> NTP64) {
    let (clock, uhlc) = (HybridClock::<_>::new(ours), HLCBuilder::new().with_clock(theirs).build());
    shared(group, "synod-clock", || must(clock.now()));
    shared(group, "uhlc", || uhlc.new_timestamp());
}

/// Only frozen clocks can be counted, since programs read the system's clocks differently under valgrind.
pub(crate) fn instructions() -> Result<()> {
    print(&in_turns(&Row::table(FROZEN), 1, &[("synod-clock", 0), ("uhlc", 1)], |row, number| {
        let arguments = |operations| vec![format!("--only={number}"), format!("--operations={operations}")];
        Ok(vec![row.figure("instructions per op", instructions_per_op(100_000, arguments)?, "1")])
    })?)
}

pub(crate) fn run_frozen(number: usize, operations: u64) -> Result<()> {
    let clock = HybridClock::<_>::new(ManualTime::default());
    let uhlc = HLCBuilder::new().with_clock(uhlc::zero_clock).build();
    match number {
        0 => (0..operations).for_each(|_| _ = black_box(must(clock.now()))),
        1 => (0..operations).for_each(|_| _ = black_box(uhlc.new_timestamp())),
        _ => bail!("there is no clock with this number"),
    }
    Ok(())
}

/// Observing a timestamp that is older than the clock.
pub(crate) fn observe(criterion: &mut Criterion) -> Result<()> {
    let group = &mut group(criterion, "hybrid observe, older", 1);
    let (clock, uhlc, hlc_gen) = (HybridClock::<_>::new(System), HLC::default(), HlcGenerator::default());
    let old = Timestamp::from_wall(clock.wall() - Duration::from_secs(1)).context("no timestamp")?;
    clock.now()?;
    shared(group, "synod-clock", || must(clock.observe(black_box(old))));
    let (old, _newer) = (uhlc.new_timestamp(), uhlc.new_timestamp());
    shared(group, "uhlc", || must(uhlc.update_with_timestamp(black_box(&old)).ok()));
    let old = hlc_gen.next_timestamp().context("no timestamp")?;
    shared(group, "hlc-gen", || must(hlc_gen.update(black_box(&old)).ok()));
    Ok(())
}

/// A stamp with its node. uhlc's text has a decimal number instead of a date, which is its fastest form.
pub(crate) fn text(criterion: &mut Criterion) {
    fn measure<T: Display + FromStr + Serialize + DeserializeOwned>(
        group: &mut Group<'_>,
        name: &str,
        stamp: &T,
    ) {
        let text = stamp.to_string();
        single(group, name, "to text", || black_box(stamp).to_string());
        single(group, name, "from text", || must(black_box(&text).parse::<T>().ok()));
        micro::serde(group, name, stamp);
    }
    let (group, node) = (&mut group(criterion, "hybrid stamp", 1), 4711_u64);
    measure(group, "synod-clock", &NodeTimestamp::new(must(HybridClock::system().now()), node));
    measure(group, "uhlc", &HLCBuilder::new().with_id(must(node.try_into().ok())).build().new_timestamp());
}

/// What every clock of this kind needs at least: a reading and an atomic operation.
pub(crate) fn bare(criterion: &mut Criterion) {
    let (group, last) = (&mut group(criterion, "bare readings and atomics", 1), AtomicU64::new(0));
    shared(group, "SystemTime::now", SystemTime::now);
    shared(group, "CLOCK_REALTIME_COARSE", || clock_gettime(ClockId::RealtimeCoarse));
    shared(group, "CLOCK_REALTIME, compare_exchange", || swap(&last, System.wall_ns()));
    shared(group, "CLOCK_REALTIME_COARSE, compare_exchange", || swap(&last, Coarse.wall_ns()));
    shared(group, "fetch_add", || last.fetch_add(1, Ordering::Relaxed));
    shared(group, "compare_exchange", || swap(&last, 0));
}

/// Stores the reading, or the last value plus one if that is greater.
fn swap(last: &AtomicU64, reading: u64) -> bool {
    let seen = last.load(Ordering::Relaxed);
    let next = reading.max(seen + 1);
    last.compare_exchange(seen, next, Ordering::Relaxed, Ordering::Relaxed).is_ok()
}
