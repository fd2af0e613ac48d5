//! Operates any cluster that is built on synod.
fn main() {}
