//! Threads wait for a lock in a queue. The lock server's state is in a file, so run this twice.
//!
//! ```sh
//! cargo run -p synod-lease --example threads
//! ```

use std::sync::{Mutex, PoisonError};
use std::thread::{scope, sleep};
use std::time::Duration;

use synod_lease::table::{Acquire, Claim, Operation};
use synod_lease::{Local, LocalError};
use synod_wal::FileStateStore;

/// All threads share this.
struct Locks {
    local: Mutex<Local<FileStateStore>>,
}

impl Locks {
    fn apply(&self, operation: &Operation) -> Result<Claim, LocalError> {
        let mut local = self.local.lock().unwrap_or_else(PoisonError::into_inner);
        local.apply(operation)
    }

    /// Joins the queue and waits for its turn. Repeating the request also renews it.
    fn wait(&self, name: &str, owner: &str) -> Result<(Claim, u64), LocalError> {
        let wanted = Acquire { wait: true, ..Acquire::new(name, owner, Duration::from_secs(1)) };
        let request = Operation::Acquire(wanted);
        loop {
            match self.apply(&request) {
                Ok(claim) => match claim.token {
                    Some(token) => return Ok((claim, token)),
                    None => sleep(Duration::from_millis(10)),
                },
                Err(LocalError::Restarted { left }) => {
                    println!("{owner} waits {left:?} for holders from before the restart");
                    sleep(left);
                }
                Err(error) => return Err(error),
            }
        }
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let store = FileStateStore::open(std::env::temp_dir().join("synod-lease-example"))?;
    let locks = Locks { local: Mutex::new(Local::open(store)?) };
    scope(|scope| {
        let workers = ["worker 1", "worker 2", "worker 3"].map(|owner| {
            let locks = &locks;
            scope.spawn(move || {
                let (claim, token) = locks.wait("report", owner)?;
                println!("{owner} has the lock, with token {token}");
                sleep(Duration::from_millis(100)); // the work, which is much shorter than the lease
                locks.apply(&Operation::Release(claim.id))
            })
        });
        for worker in workers {
            worker.join().map_err(|_| "a worker panicked")??;
        }
        Ok(())
    })
}
