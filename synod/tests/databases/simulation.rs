//! Databases, local errors and timers in `synod::sim`.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use synod::App;
use synod::service::{ApplyError, Context};
use synod::sim::Simulation;

use super::ledger::Probe;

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

/// After how much time each timer has fired.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Alarms(Vec<Duration>);

#[derive(Serialize, Deserialize)]
enum Alarm {
    Set,
    Ring(SystemTime),
    Count,
}

const DELAY: Duration = Duration::from_millis(700);

impl App for Alarms {
    type Command = Alarm;
    type Reply = usize;
    const USES_TIME: bool = true;

    fn execute(&mut self, command: Alarm, cx: &mut Context<Self>) -> Result<usize, ApplyError> {
        match command {
            Alarm::Set => drop(cx.schedule(DELAY, &Alarm::Ring(cx.now()))),
            Alarm::Ring(set) => self.0.push(cx.now().duration_since(set)?),
            Alarm::Count => {}
        }
        Ok(self.0.len())
    }

    fn query(&self, _: Alarm) -> Option<usize> {
        Some(self.0.len())
    }
}

#[test]
fn each_simulated_timer_fires_once_and_never_early() {
    Simulation::of(Alarms::default).seeds(0..10).run(
        2,
        |client, _| async move {
            for _ in 0..10 {
                client.call(&Alarm::Set).await.unwrap();
            }
            // Queries add nothing to the log.
            while client.query(&Alarm::Count).await.unwrap() < 20 {}
        },
        |_, alarms| assert!(alarms.0.len() == 20 && alarms.0.iter().all(|it| *it >= DELAY), "{:?}", alarms.0),
    );
}
