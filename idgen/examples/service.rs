//! A service with eight threads that make ids. After a restart, no id repeats.
//!
//! `NODE_ID=web-7 cargo run -p synod-idgen --example service [folder]`

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;
use std::time::Duration;

use synod_idgen::generator::{Generator, GeneratorError};
use synod_idgen::keeper::Durable;
use synod_idgen::layout::{Id, Twitter};
use synod_idgen::machine::from_environment;
use synod_idgen::node::NodeId;
use synod_idgen::wall::{System, TimeSource, from_fn};
use synod_wal::FileStateStore;

/// Milliseconds count from November 2023, until 2093.
type Shop = Twitter<1_700_000_000_000>;
type OrderId = Id<Shop>;

const THREADS: usize = 8;
const ORDERS: usize = 500;

/// Simulates the handlers of requests. Each only needs the generator.
fn orders(ids: &Generator<Shop, impl TimeSource + Sync>) -> Result<BTreeSet<OrderId>, GeneratorError> {
    std::thread::scope(|scope| {
        let handler = || (0..ORDERS).map(|_| ids.next()).collect::<Vec<_>>();
        let handlers = [(); THREADS].map(|()| scope.spawn(handler));
        handlers
            .into_iter()
            .flat_map(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

fn run(node: NodeId<Shop>, folder: &Path) -> Result<(), Box<dyn Error>> {
    let mut before: Option<OrderId> = None;
    // Before each restart, the clock is set back a little further. A real service uses `System` as it is.
    for run in 0..3 {
        let clock = from_fn(move || System.wall() - Duration::from_millis(100) * run);
        let ids = Durable::start(Generator::builder(node).build(clock)?, FileStateStore::open(folder)?)?;
        let orders = orders(&ids)?;
        ids.close()?;
        let (first, last) = (orders.first().copied(), orders.last().copied());
        println!("run {run}: {} ids; the last is {last:?}", orders.len());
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
