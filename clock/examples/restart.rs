//! Restarts a process after its wall clock was set back, without repeating a stamp.
//!
//! The keeper stores an upper bound in a file before any stamp reaches it. After a restart, the clock continues from
//! there. Jumps of the wall clock are refused, so that a wrong time far in the future is never stored.
//!
//! `cargo run -p synod-clock --example restart [folder]`

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_clock::hybrid::{
    HybridClock, HybridError, JumpPolicy, Jumps, Keeper, KeeperOptions, Micros, Options, Timestamp,
};
use synod_transport::time::ManualTime;
use synod_wal::FileStateStore;

/// The example sets the wall clock by hand. A service would use `HybridClock::system()` and `Durable`.
type Process = Keeper<HybridClock<ManualTime>, FileStateStore>;

const NOON: u64 = 1_704_110_400_000_000_000;
const SECOND: u64 = 1_000_000_000;
const HOUR: u64 = 3_600 * SECOND;

fn start(folder: &Path, wall_ns: u64) -> Result<Process, Box<dyn Error>> {
    let time = ManualTime::default();
    time.set_wall(Duration::from_nanos(wall_ns));
    let limits =
        Options { jumps: Jumps { policy: JumpPolicy::Refuse, ..Jumps::default() }, ..Options::default() };
    let store = FileStateStore::open(folder)?;
    let process =
        Keeper::start(HybridClock::<_, Micros>::with_options(time, limits), store, KeeperOptions::default())?;
    Ok(process)
}

/// Lets time pass.
fn pass(process: &Process, span: Duration) {
    process.shared().source().advance(span);
}

/// Stamps an event every 100 ms, and extends the bound when necessary.
fn work(process: &mut Process, events: u32) -> Result<Timestamp, Box<dyn Error>> {
    let mut last = process.shared().now()?;
    for _ in 0..events {
        pass(process, Duration::from_millis(100));
        // A service would do this in a separate task, which sleeps for the time that `due_in` returns.
        if process.due_in().is_zero() {
            process.extend()?;
        }
        last = process.shared().now()?;
    }
    Ok(last)
}

fn run(folder: &Path) -> Result<(), Box<dyn Error>> {
    let mut first = start(folder, NOON)?;
    let before = work(&mut first, 30)?;
    println!("first run:     last stamp {before}, bound {}", first.shared().bound());
    drop(first); // like a crash: nothing is written at the end

    // In the meantime, the wall clock was set back by two seconds.
    let mut second = start(folder, NOON + SECOND)?;
    let after = second.shared().now()?;
    println!("second run:    first stamp {after}, {:?} ahead of the wall clock", second.shared().lead());
    assert!(after > before, "a stamp was repeated");

    // Other nodes would reject stamps that are so far ahead, so wait before sending the first message.
    let mut waited = Duration::ZERO;
    while let Some(left) = second.shared().remaining(second.started_at()) {
        pass(&second, left);
        waited += left;
    }
    println!("               caught up with the wall clock after {waited:?}");
    second.extend()?;
    let last = work(&mut second, 10)?;

    // The wall clock is wrong by a week. This affects neither a stamp nor the file.
    let good = second.shared().wall();
    let set = |wall: Duration| -> Result<(), Box<dyn Error>> {
        second.shared().source().set_wall(Duration::from_nanos(u64::try_from(wall.as_nanos())?));
        Ok(())
    };
    set(good + Duration::from_secs(7 * 24 * 3_600))?;
    let refused = second.shared().now();
    println!("a week ahead:  {}", refused.map_or_else(|error| error.to_string(), |stamp| stamp.to_string()));
    assert!(matches!(refused, Err(HybridError::Jumped { .. })));
    set(good)?;
    assert!(second.shared().now()? > last);
    drop(second);

    // The clock does not start if the wall clock is an hour behind the stored bound.
    match start(folder, NOON - HOUR) {
        Ok(_) => Err("the clock started although it cannot give any stamps".into()),
        Err(error) => {
            println!("an hour back:  {error}");
            Ok(())
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    match std::env::args_os().nth(1) {
        Some(folder) => run(&PathBuf::from(folder)),
        None => run(tempfile::tempdir()?.path()),
    }
}

#[test]
fn clock_example_restart() -> Result<(), Box<dyn Error>> {
    run(tempfile::tempdir()?.path())
}
