//! A library without the standard library. The compiler only accepts this panic handler if no dependency has another.
#![no_std]

extern crate alloc;

use core::time::Duration;

use synod_idgen::generator::{Generator, GeneratorError};
use synod_idgen::layout::{Id, Twitter};
use synod_idgen::node::NodeId;
use synod_idgen::wall;

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    loop {}
}

/// Makes an id with the clock of a board, and another with a buffer.
pub fn ids(
    node: NodeId<Twitter>,
    board_clock: fn() -> Duration,
) -> Option<Result<[Id<Twitter>; 2], GeneratorError>> {
    let generator = Generator::with_clock(node, wall::from_fn(board_clock)).ok()?;
    let first = generator.try_next();
    Some(first.and_then(|first| Ok([first, generator.buffered(16).try_next()?])))
}
