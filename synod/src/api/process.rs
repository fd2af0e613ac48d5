//! What the `main` function of a node needs: a log that never blocks, and signals.
//!
//! ```no_run
//! use synod::process::{Signals, init_logging};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let (_logging, signals) = (init_logging()?, Signals::catch()?);
//!     let start = synod::Node::builder("data", ()).start(synod::Start::Bootstrap);
//!     let Some(node) = signals.until_stop(start).await else { return Ok(()) };
//!     Ok(signals.run(&node?).await?)
//! }
//! ```

mod log_queue;
pub(super) mod logging;
mod signals;

pub use logging::{Logging, init_logging};
pub use signals::{NodeFailed, Signals};
