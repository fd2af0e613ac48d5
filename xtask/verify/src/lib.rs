//! What the checkers of every protocol share. A new protocol adds only what is specific to it.

pub mod coverage;
pub mod refine;
pub mod registry;
pub mod script;
mod under_test;

pub use synod_plant as plant;
pub use under_test::UnderTest;
