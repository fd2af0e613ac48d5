// The first program of the README needs a database, so `xtask/databases` runs them all.
#![cfg_attr(not(doctest), doc = include_str!("../README.md"))]
#![cfg_attr(doctest, doc = "See the README.")]

pub mod cas;
mod clock;
pub mod fence;
pub mod grantor;
pub mod holder;
pub mod local;
pub mod table;
pub mod wheel;
