//! Databases, local errors and timers in `synod::sim`.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use synod::sim::Simulation;

use super::ledger::Probe;
use crate::compose::timers::{Alarms, Command, Rung};

#[synod_slow::slow]
#[test]
fn a_simulated_node_retries_local_errors_and_continues_with_its_own_database() {
    static PROBE: LazyLock<Probe> = LazyLock::new(Probe::default);
    Simulation::of(|| PROBE.ledger().failing_every(7)).seeds(0..8).run(
        2,
        |client, _| async move {
            for entry in 0..20 {
                client.call(&entry).await.unwrap();
            }
        },
        |_, ledger| assert_eq!(ledger.content.entries.len(), 40),
    );
    assert!(PROBE.reopened() > 0, "no node has restarted with data");
    assert_eq!(PROBE.directories(), Vec::<PathBuf>::new());
}

const DELAY: Duration = Duration::from_millis(700);

#[synod_slow::slow]
#[test]
fn each_simulated_timer_fires_once_and_never_early() {
    Simulation::of(Alarms::default).seeds(0..10).run(
        2,
        |client, _| async move {
            for _ in 0..10 {
                client.call(&Command::Set(DELAY, 1)).await.unwrap();
            }
            // Queries add nothing to the log.
            while client.ask(&Rung).await.unwrap().len() < 20 {}
        },
        |_, alarms| assert!(alarms.0.len() == 20 && alarms.0.iter().all(|it| *it >= DELAY), "{:?}", alarms.0),
    );
}
