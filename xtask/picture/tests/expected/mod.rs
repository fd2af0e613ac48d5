//! What a page must show, computed without a browser and independently of the page's own code.
#![allow(dead_code, unused_imports, reason = "each of the two test programs uses a part")]

mod causes;
mod contrast;
mod simulations;
mod window;

pub(crate) use causes::Causes;
pub(crate) use contrast::{contrast, variables};
pub(crate) use simulations::{
    long_simulation, planted_simulation, quiet_simulation, short_simulation, simulation, unusual_runs,
};
pub(crate) use window::{Axis, Window};
