//! The example is the program in `main.rs`. This library only compiles the manual's smaller service on SQLite.

#[cfg(doctest)]
#[doc = include_str!("../../../docs/sqlite-service.md")]
struct Manual;
