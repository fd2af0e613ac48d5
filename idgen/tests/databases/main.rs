//! The columns and JSON Schemas of `synod-idgen` and `synod-clock`. `cargo test` doesn't build this program, because the drivers take long to compile.
//! It needs PostgreSQL with ICU collations, and creates only temporary tables.
//!
//! ```sh
//! SYNOD_POSTGRES_URL=postgres://postgres@127.0.0.1:5432/postgres cargo test -p synod-idgen --test databases --features \
//!     rusqlite/bundled,schemars,sqlx-postgres,sqlx/runtime-tokio,synod-clock/rusqlite,synod-clock/schemars,synod-clock/sqlx-postgres
//! ```
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    reason = "tests"
)]

mod postgres;
mod schema;
mod sqlite;
mod values;
