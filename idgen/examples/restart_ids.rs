//! Ids don't repeat after a restart, even if the process crashed and the clock was set back.
//!
//! A keeper stores a ceiling in a file before ids reach it, and after a restart, ids continue there. This example also
//! shows what happens if the clock was wrong once, so that the stored ceiling is far in the future.
//!
//! `cargo run -p synod-idgen --example restart_ids [folder]`

use std::cell::Cell;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_idgen::generator::{Generator, GeneratorError};
use synod_idgen::keeper::{Keeper, KeeperError, KeeperOptions};
use synod_idgen::layout::{Id, Position, Twitter};
use synod_idgen::node::NodeId;
use synod_idgen::wall::TimeSource;
use synod_transport::time::Instant;
use synod_wal::FileStateStore;

const NOON: Duration = Duration::from_secs(1_767_268_800); // 2026-01-01 12:00
const SECOND: Duration = Duration::from_secs(1);

/// A clock that is set by hand. A real service uses `wall::System`.
struct Hands(Cell<Duration>);

impl Hands {
    fn advance(&self, by: Duration) {
        self.0.set(self.0.get() + by);
    }
}

impl TimeSource for Hands {
    fn wall(&self) -> Duration {
        self.0.get()
    }
    fn monotonic(&self) -> Instant {
        Instant::ZERO
    }
}

type Process = Keeper<Generator<Twitter, Hands>, FileStateStore>;

fn start(folder: &Path, wall: Duration) -> Result<Process, Box<dyn Error>> {
    let builder = Generator::builder(NodeId::new(7)?);
    let store = FileStateStore::open(folder)?;
    Ok(Keeper::start(builder.build(Hands(Cell::new(wall)))?, store, KeeperOptions::default())?)
}

/// Makes an id every 100 ms, and extends the ceiling when it is due.
fn work(process: &mut Process, count: u32) -> Result<Id<Twitter>, Box<dyn Error>> {
    let mut last = process.shared().next()?;
    for _ in 0..count {
        process.shared().clock().advance(SECOND / 10);
        // A real service uses `Durable`, whose thread does this.
        if process.due_in().is_zero() {
            process.extend()?;
        }
        last = process.shared().next()?;
    }
    Ok(last)
}

fn run(folder: &Path) -> Result<(), Box<dyn Error>> {
    let mut first = start(folder, NOON)?;
    let before = work(&mut first, 30)?;
    println!("first run:    last id {before}, ceiling {:?}", first.shared().ceiling().time() - NOON);
    drop(first); // like a crash: nothing is written at the end

    // Now the clock is set back by three seconds.
    let mut second = start(folder, NOON)?;
    let ahead = second.ahead();
    let after = second.shared().next()?;
    println!("second run:   first id {after}, {ahead:?} ahead of the clock");
    assert!(after > before, "an id was repeated");
    work(&mut second, 60)?;
    println!("              after six seconds: {:?} ahead of the clock", second.ahead());
    assert_eq!(second.ahead(), Duration::ZERO);
    drop(second);

    // Start once while the clock shows next week. This stores a ceiling of next week.
    let week = Duration::from_secs(7 * 86_400);
    drop(start(folder, NOON + week)?);
    match start(folder, NOON + 10 * SECOND) {
        Ok(_) => return Err("a ceiling in the next week was accepted".into()),
        Err(error) => {
            println!("then:         {error}");
            assert!(matches!(error.downcast_ref(), Some(KeeperError::<GeneratorError>::Future { .. })));
        }
    }

    // If you are sure that no id from next week is left anywhere, you can overrule the ceiling.
    let mut store = FileStateStore::open(folder)?;
    let generator = Generator::builder(NodeId::<Twitter>::new(7)?).build(Hands(Cell::new(NOON)))?;
    let options = KeeperOptions::default();
    let stored = Keeper::inspect(&generator, &store, &options)?.ok_or("nothing is stored")?;
    println!("              stored: {:?} after noon", stored.time() - NOON);
    Keeper::overrule(&generator, &mut store, &options, Position::at(NOON + 10 * SECOND))?;
    drop(store);
    let third = start(folder, NOON + 10 * SECOND)?;
    println!("third run:    first id {}", third.shared().next()?);
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    match std::env::args_os().nth(1) {
        Some(folder) => run(&PathBuf::from(folder)),
        None => run(tempfile::tempdir()?.path()),
    }
}

#[test]
fn ids_do_not_repeat() -> Result<(), Box<dyn Error>> {
    run(tempfile::tempdir()?.path())
}
