//! The situations.

use std::time::Duration;

use crate::torture::control::Engine;

const NEW: bool = true;
const LAGGING: bool = false;
const SNAPSHOT: bool = true;
const LOG: bool = false;

/// The node, what it fetches, MiB, Mbit/s, and the round trip in ms.
const SITUATIONS: [(bool, bool, u64, u64, u64); 9] = [
    (NEW, SNAPSHOT, 20, 20, 0),
    (LAGGING, LOG, 10, 8, 0),
    (LAGGING, SNAPSHOT, 4, 2, 200),
    (LAGGING, LOG, 4, 2, 200),
    (NEW, LOG, 3, 2, 0),
    (NEW, LOG, 16, 100, 50),
    (LAGGING, SNAPSHOT, 32, 1000, 0),
    (NEW, SNAPSHOT, 32, 1000, 200),
    (LAGGING, LOG, 32, 1000, 200),
];

#[derive(Clone, Copy)]
pub(super) struct Row {
    pub(super) engine: Engine,
    /// Otherwise it is a member that was down.
    pub(super) is_new: bool,
    pub(super) by_snapshot: bool,
    pub(super) mebibytes: u64,
    pub(super) megabits: u64,
    pub(super) round_trip: Duration,
}

pub(super) fn all(engines: &[Engine]) -> Vec<Row> {
    let row = |engine, (is_new, by_snapshot, mebibytes, megabits, milliseconds)| Row {
        engine,
        is_new,
        by_snapshot,
        mebibytes,
        megabits,
        round_trip: Duration::from_millis(milliseconds),
    };
    SITUATIONS.into_iter().flat_map(|it| engines.iter().map(move |engine| row(*engine, it))).collect()
}

impl Row {
    pub(super) fn payload_bytes(&self) -> u64 {
        self.mebibytes << 20
    }

    /// How long the payload alone takes at the link's rate.
    pub(super) fn ideal_time(&self) -> Duration {
        Duration::from_micros(self.payload_bytes() * 8 / self.megabits)
    }

    pub(super) fn timeout(&self) -> Duration {
        self.ideal_time() * 2 + Duration::from_secs(40)
    }
}
