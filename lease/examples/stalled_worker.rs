//! A worker stalls while it holds a lock, and wakes up when somebody else has it.
//!
//! ```sh
//! cargo run -p synod-lease --example stalled_worker
//! ```

use std::error::Error;
use std::time::Duration;

use synod_lease::fence::{Gate, Stale};
use synod_lease::holder::{Holder, Options, State};
use synod_lease::{Lease, Local};
use synod_transport::store::MemStateStore;
use synod_transport::time::{ManualTime, TimeSource as _};

const TTL: Duration = Duration::from_secs(10);

/// A file that only the holder of the lock may change.
#[derive(Default)]
struct Report {
    gate: Gate,
    lines: Vec<String>,
}

impl Report {
    fn append(&mut self, token: u64, line: &str) -> Result<(), Stale> {
        self.gate.admit(token)?;
        self.lines.push(line.to_owned());
        Ok(())
    }
}

/// A worker with the lock.
struct Worker {
    holder: Holder,
    token: u64,
}

fn start(
    locks: &mut Local<MemStateStore, &ManualTime>,
    clock: &ManualTime,
    name: &str,
) -> Result<Worker, Box<dyn Error>> {
    let sent = clock.monotonic();
    let Lease { token, ttl, .. } = locks.acquire("report", name, TTL)?;
    println!("{name} has the lock, with token {token}");
    Ok(Worker { holder: Holder::new(sent.into(), ttl, Options::default()), token })
}

fn main() -> Result<(), Box<dyn Error>> {
    let clock = ManualTime::default();
    // This store suits a demonstration only: its tokens start again with each process.
    let mut locks = Local::with_clock(MemStateStore::default(), &clock)?;
    let mut report = Report::default();

    let first = start(&mut locks, &clock, "worker 1")?;
    report.append(first.token, "worker 1 begins")?;
    if let Err(refused) = start(&mut locks, &clock, "worker 2") {
        println!("worker 2 has to wait: {refused}");
    }

    println!("worker 1 stalls for a minute");
    clock.advance(Duration::from_secs(60));
    let second = start(&mut locks, &clock, "worker 2")?;
    report.append(second.token, "worker 2 begins")?;

    // Worker 1 would notice that it has lost the lock, if it looked.
    assert_eq!(first.holder.state(clock.monotonic().into()), State::Lost);
    // But it was paused right after it had looked. The report doesn't accept its line.
    if let Err(stale) = report.append(first.token, "worker 1 continues") {
        println!("worker 1 is rejected: {stale}");
    }
    assert_eq!(report.lines, ["worker 1 begins", "worker 2 begins"]);
    Ok(())
}
