//! The tests of `synod::lock_store` are in `tests`. This runs the programs in the README of `synod-lease`, one of which needs `DATABASE_URL`.

#[cfg(all(doctest, feature = "servers"))]
#[doc = include_str!("../../../lease/README.md")]
struct Readme;

#[cfg(all(doctest, feature = "servers"))]
#[doc = include_str!("../../../docs/postgres-lock.md")]
struct Manual;
