//! A service with eight threads that make ids, and one that extends their ceiling. After a restart, no id repeats.
//!
//! `NODE_ID=web-7 cargo run -p synod-idgen --example service [folder]`

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use synod_idgen::generator::{Exhausted, Generator, GeneratorError, Options};
use synod_idgen::keeper::{Keeper, KeeperError, KeeperOptions};
use synod_idgen::layout::{Id, Snowflake};
use synod_idgen::machine::from_environment;
use synod_idgen::node::NodeId;
use synod_idgen::wall::{System, TimeSource};
use synod_transport::time::Instant;
use synod_wal::FileStateStore;

/// Milliseconds count from November 2023, until 2093.
type Shop = Snowflake<1_700_000_000_000>;
type OrderId = Id<Shop>;

const THREADS: usize = 8;
const ORDERS: usize = 500;

/// The system's clock, set back by some time. A real service uses `System`.
#[derive(Clone, Copy)]
struct SetBack(Duration);

impl TimeSource for SetBack {
    fn wall(&self) -> Duration {
        System.wall().saturating_sub(self.0)
    }
    fn monotonic(&self) -> Instant {
        Instant::ZERO
    }
}

/// What the handlers of a service share.
struct Service {
    ids: Arc<Generator<Shop, SetBack>>,
    /// Dropping it ends the keeper's thread.
    stop: Sender<()>,
    keeper: JoinHandle<Result<(), KeeperError>>,
}

impl Service {
    fn start(node: NodeId<Shop>, folder: &Path, wall: SetBack) -> Result<Self, Box<dyn Error>> {
        let options = Options { exhausted: Exhausted::Borrow(Duration::from_secs(1)), ..Options::default() };
        let builder = Generator::builder(node).options(options);
        let store = FileStateStore::open(folder)?;
        let keeper = Keeper::start(builder, wall, store, KeeperOptions::default())?;
        println!("node {node}: ids are {:?} ahead of the clock", keeper.ahead());
        let ids = Arc::clone(keeper.generator());
        let (stop, stopped) = channel();
        Ok(Self { ids, stop, keeper: std::thread::spawn(move || keep(keeper, &stopped)) })
    }

    /// Simulates the handlers of requests. Each only needs the generator.
    fn orders(&self) -> Result<BTreeSet<OrderId>, GeneratorError> {
        let handlers: Vec<_> = (0..THREADS)
            .map(|_| {
                let ids = Arc::clone(&self.ids);
                std::thread::spawn(move || (0..ORDERS).map(|_| ids.next()).collect::<Result<Vec<_>, _>>())
            })
            .collect();
        let mut orders = BTreeSet::new();
        for handler in handlers {
            orders.extend(handler.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(orders)
    }

    fn stop(self) -> Result<(), KeeperError> {
        drop(self.stop);
        self.keeper.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Extends the ceiling whenever it is due. If the store fails, tries again: it may recover, and meanwhile ids continue
/// up to the old ceiling. All other errors are permanent.
fn keep(
    mut keeper: Keeper<Shop, SetBack, FileStateStore>,
    stopped: &Receiver<()>,
) -> Result<(), KeeperError> {
    const RETRY: Duration = Duration::from_millis(100);
    let mut pause = keeper.due_in();
    while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
        pause = match keeper.extend() {
            Ok(_) => keeper.due_in(),
            Err(KeeperError::Store(error)) => {
                eprintln!("the ceiling was not extended: {error}");
                RETRY
            }
            Err(error) => return Err(error),
        };
    }
    Ok(())
}

fn run(node: NodeId<Shop>, folder: &Path) -> Result<(), Box<dyn Error>> {
    let mut before: Option<OrderId> = None;
    // Before each restart, the clock is set back a little further.
    for seconds in 0..3 {
        let service = Service::start(node, folder, SetBack(Duration::from_secs(seconds)))?;
        let orders = service.orders()?;
        service.stop()?;
        let (first, last) = (orders.first().copied(), orders.last().copied());
        println!("run {seconds}: {} ids; the last is {last:?}", orders.len());
        assert_eq!(orders.len(), THREADS * ORDERS, "an id was repeated within a run");
        assert!(first > before, "an id of an earlier run was repeated");
        before = last;
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let node = match std::env::var_os("NODE_ID") {
        Some(_) => from_environment(|name| std::env::var(name).ok(), &["NODE_ID"])?,
        None => NodeId::new(7)?, // a real service should not have a default
    };
    match std::env::args_os().nth(1) {
        Some(folder) => run(node, Path::new(&folder)),
        None => run(node, tempfile::tempdir()?.path()),
    }
}

#[test]
fn ids_do_not_repeat() -> Result<(), Box<dyn Error>> {
    run(NodeId::new(7)?, tempfile::tempdir()?.path())
}
