//! Our generators, with Twitter's layout: 10 bits for the node, 12 for the sequence.

use std::time::Duration;

use anyhow::Result;
use synod_idgen::generator::{Exhausted, Generator, Options};
use synod_idgen::layout::Twitter;
use synod_idgen::node::NodeId;
use synod_idgen::wall::TimeSource;

/// Waits for the next millisecond when the current one is used up. This is the default.
pub(super) fn waiting<W: TimeSource>(wall: W) -> Result<Generator<Twitter, W>> {
    Ok(Generator::with_clock(NodeId::new(1)?, wall)?)
}

/// Borrows from the next milliseconds. The limit is high, since a benchmark keeps asking for more ids than fit.
pub(super) fn borrowing<W: TimeSource>(wall: W) -> Result<Generator<Twitter, W>> {
    let day = Duration::from_secs(86_400);
    let options = Options { exhausted: Exhausted::Borrow(day), ..Options::default() };
    Ok(Generator::builder(NodeId::new(1)?).options(options).build(wall)?)
}
