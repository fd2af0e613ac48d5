//! What tests, checks and benchmarks share. It doesn't depend on `synod`, so the tests of every crate can use it.

pub mod interleave;
pub mod ports;
