//! Planted faults, kept out of the product.
//!
//! A checker that never fails proves nothing, so we break each protocol on purpose and demand that the checkers notice.
//! The published source must not contain such hooks. Instead, a fault is an *edit*: a function, a piece of its text, and
//! what to write in its place. A build script copies the product's source and applies every edit as
//!
//! ```text
//! if synod_plant::is_active(3) { replacement } else { original }
//! ```
//!
//! so one copy contains all faults, and each can be switched on at run time with [`with`]. An edit that no longer matches fails the build.
//!
//! - [`faults!`] declares a list of faults. The build script and the checkers both include it.
//! - [`SourceCopy`] writes the edited copy, and [`copy_program`] that of a server, whose fault is active in the whole process.
//! - [`with`] runs code with one fault active on this thread.

mod active;
mod copy;
mod edit;
mod list;
mod program;

pub use active::{is_active, with};
pub use copy::SourceCopy;
pub use edit::{Edit, EditError};
pub use list::PlantedFault;
pub use program::{FAULT_VARIABLE, copy_program};
