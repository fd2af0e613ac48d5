//! The suites that every own log and service should pass.

use std::path::Path;

use serde_json::json;
use synod_composed::{log::SqliteLog, state::Kv};
use synod_replica::log::{LogOptions, ThreadedLog};
use synod_transport::testing::{log_store, service};

fn open_log(directory: &Path) -> anyhow::Result<ThreadedLog> {
    let mut options = LogOptions::default();
    // Otherwise the suite's reads wouldn't reach SQLite.
    options.recent_bytes = 0;
    Ok(ThreadedLog::open_with(SqliteLog::open(&directory.join("log.db"))?, options)?)
}

#[synod_slow::slow]
#[test]
fn the_log_conforms() {
    log_store::conformance(log_store::on_disk(open_log));
}

#[synod_slow::slow]
#[test]
fn the_log_survives_kills() {
    log_store::check_kills(open_log).unwrap();
}

#[synod_slow::slow]
#[test]
fn the_state_conforms() {
    let key = |number| format!("key \"\0\n{}", number / 2);
    let command = |number| match number % 9 {
        8 => "invalid".to_owned(),
        _ => json!([key(number), format!("é\r\n{number}")]).to_string(),
    };
    let state = |kv: &Kv| Vec::from_iter((0..40).map(|number| kv.get(&key(number)).unwrap()));
    let covered = service::check(|directory| Kv::open(&directory.join("state.db")), command, state).unwrap();
    assert!(covered.snapshots && covered.persistence);
}
