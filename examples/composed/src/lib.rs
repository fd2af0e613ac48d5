//! The parts that this service brings itself. `docs/compose.md` walks through them.

pub mod log;
pub mod network;
pub mod state;
