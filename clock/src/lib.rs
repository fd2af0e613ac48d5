#![doc = include_str!("../README.md")]
//! ## Modules
//!
//! In reading order. Each module starts with the problem that it solves.
//!
//! | what happened before what? | |
//! |---|---|
//! | [`Causality`] | the four possible answers: equal, before, after, concurrent |
//! | [`lamport`] | a single number, for a total order that agrees with causality |
//! | [`vector`] | a number for each process, for exact causality |
//! | [`itc`] | the same for processes that come and go and have no ids |
//! | [`bloom`] | the same in a fixed amount of space, with a small probability of errors |
//! | **what time is it, and how accurate is that?** | |
//! | [`hybrid`] | timestamps that follow causality and stay close to the wall clock |
//! | [`interval`] | intervals that contain the true time; commit wait |
//! | `ntp` (feature `ntp`) | an NTP client without a socket |
//! | `smear` (feature `smear`) | leap seconds spread over a day |
//! | [`drift`] | a monitor for the clocks of other nodes |
//! | `source` (feature `std`) | the system's clocks, and stopwatches |
//!
//! ## JSON
//!
//! In JSON, 64-bit integers are strings, because many parsers round above 2⁵³; numbers are accepted only below that. csv, TOML and YAML
//! may contain numbers of any size, and binary formats use a tuple of one number. Node ids serialize as their own type decides, so use strings for large ones.
//!
//! A cell of csv or a parameter of a query string holds only a type that is a string in JSON, and so does the key of a JSON object. Don't put an `itc` type into
//! a flattened field of a csv row: csv takes its digits for a number, and reading fails. quick-xml flattens nested lists, so it writes `VectorClock`, `PrunedClock` and `Siblings`,
//! but reading them fails.
//!
//! | type | in JSON |
//! |---|---|
//! | `UnixTime`, `smear::TaiTime`, `lamport::LamportClock`, `vector::Epoch` | `"1483228836500000000"` |
//! | `hybrid::Timestamp`, `hybrid::NodeTimestamp` | `"2024-01-01T00:00:00.000000Z#0042"`, `{"stamp":"…","node":3}` |
//! | `Causality`, `drift::Level` | `"before"`, `"good"` |
//! | `lamport::LamportStamp` | `{"time":"3","node":"b"}` |
//! | `vector::VectorClock` | `[["A","2"],["B","3"]]`, without duplicates |
//! | `vector::DenseClock` | `{"epoch":"7","counters":["0","1"]}` |
//! | `vector::PrunedClock` | `{"entries":[["A","2","2"]],"ceiling":"3"}`, where an entry has the id and the lower and upper bound of the counter |
//! | `vector::Dot`, `vector::Siblings` | `{"id":"A","counter":"1"}`, `{"context":[["A","1"]],"versions":[[{"id":"A","counter":"1"},"milk"]]}` |
//! | `itc::Stamp`, `itc::History` | `"8990"`, their encoding |
//! | `bloom::BloomClock` | `{"hashes":1,"cells":["0","1"]}`, with the same size as the type |
//! | `interval::Interval` | `{"earliest":"-1","latest":"5"}` |
//! | `smear::Smeared` | `{"time":"3","part":0,"parts":1}` |
//! | `drift::Observation`, `drift::Report` | `{"at":"0","offset_ns":"-5","error_ns":"500"}`, `{"last":{…},"observations":3,"drift_ppb":"80000","drift_error_ppb":"0","level":"good"}` |
//!
//! The feature `schemars` implements `JsonSchema` for `UnixTime`, `TaiTime`, `Timestamp`, `NodeTimestamp`, `LamportStamp` and `Interval`.
//!
//! ## Databases
//!
//! With the feature `sqlx` or `rusqlite`, these types are query parameters and column values. `sqlx-postgres` adds arrays. Each column sorts like its values.
//!
//! | type | PostgreSQL | SQLite | content |
//! |---|---|---|---|
//! | `UnixTime`, `smear::TaiTime` | `bigint` | `INTEGER` | nanoseconds |
//! | `SqlTimestamp`, which wraps a `UnixTime` | `timestamptz` | `TEXT` | the database's own type for times; PostgreSQL keeps only microseconds |
//! | `hybrid::Timestamp` | `bytea` | `BLOB` | `to_bytes`; as a `bigint`, the default resolution would turn negative in 2041 |
//! | `hybrid::NodeTimestamp<u64>` | `bytea` | `BLOB` | `to_bytes` |
//!
//! `UnixTime` also reads `timestamptz`, `timestamp`, their arrays, and with rusqlite the text of SQLite's date and time functions. A time without
//! an offset is UTC, `infinity` is `UnixTime::MAX`, and a time outside 1677 to 2262 is an error. For arrays and unprepared queries, use `sqlx-postgres`.
#![cfg_attr(not(feature = "std"), no_std)]

extern crate alloc;

pub mod bloom;
#[doc(hidden)]
pub mod causality;
#[cfg(any(feature = "sqlx", feature = "rusqlite"))]
mod columns;
pub mod drift;
pub mod hybrid;
pub mod interval;
pub mod itc;
pub mod lamport;
#[cfg(feature = "ntp")]
pub mod ntp;
#[cfg(feature = "serde")]
mod number;
#[cfg(feature = "schemars")]
mod schema;
#[cfg(feature = "smear")]
pub mod smear;
#[cfg(feature = "std")]
pub mod source;
mod sync;
#[cfg(feature = "std")]
mod system_time;
mod unix;
pub mod vector;

#[doc(inline)]
pub use causality::Causality;
#[cfg(any(feature = "sqlx-postgres", feature = "rusqlite"))]
pub use columns::timestamp::SqlTimestamp;
#[doc(no_inline)]
#[cfg(feature = "durable")]
pub use hybrid::Durable;
pub use hybrid::{HybridClock, HybridError, NodeTimestamp, Timestamp};
pub use lamport::{LamportClock, LamportStamp};
pub use unix::UnixTime;
#[doc(no_inline)]
pub use vector::VectorClock;
