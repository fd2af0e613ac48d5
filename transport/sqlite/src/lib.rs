#![doc = include_str!("../README.md")]

mod app;
mod database;
mod error;
mod functions;
mod guard;
mod snapshot;
mod syntax;
mod table;
mod transaction;

pub use app::{Context, SqlApp, Sqlite};
pub use error::Error;
pub use rusqlite;
pub use transaction::Transaction;
