//! Our generators, with Twitter's layout: 10 bits for the node, 12 for the sequence.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use synod_idgen::generator::{Exhausted, Generator, Options};
use synod_idgen::layout::Twitter;
use synod_idgen::node::NodeId;
use synod_idgen::wall::TimeSource;

/// Waits for the next millisecond when the current one is used up. This is the default.
pub(super) fn waiting<W: TimeSource>(wall: W) -> Result<Generator<Twitter, W>> {
    Ok(Generator::with_clock(unused_node()?, wall)?)
}

/// Borrows from the next milliseconds. The limit is high, since a benchmark keeps asking for more ids than fit.
pub(super) fn borrowing<W: TimeSource>(wall: W) -> Result<Generator<Twitter, W>> {
    let day = Duration::from_secs(86_400);
    let options = Options { exhausted: Exhausted::Borrow(day), ..Options::default() };
    Ok(Generator::builder(unused_node()?).options(options).build(wall)?)
}

/// Generators of one node share their position, so one that borrows would make the others wait.
fn unused_node() -> Result<NodeId<Twitter>> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    Ok(NodeId::new(NEXT.fetch_add(1, Ordering::Relaxed))?)
}
