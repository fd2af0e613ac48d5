#![doc = include_str!("../README.md")]
//!
//! This library needs no browser. It computes what a page must show, independently of the page's own code.

mod causes;
mod contrast;
mod simulations;
mod window;

pub use causes::Causes;
pub use contrast::{contrast, variables};
pub use simulations::{
    long_simulation, planted_simulation, quiet_simulation, short_simulation, simulation, unusual_runs,
};
pub use window::{Axis, Window};
