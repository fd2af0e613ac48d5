//! What applications store and send: serde shapes, changes of their types, limits, and the comparison of states.

pub(crate) mod changes;
mod comparing;
mod failures;
pub(crate) mod shapes;
mod streaming;
mod support;
