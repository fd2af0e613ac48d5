//! Clients that compete for one lock, and write while they believe that they hold it.

use std::time::Duration;

use anyhow::Result;
use synod::{CallError, Client, Lock, Remote};
use tokio::time::{sleep, timeout};

use super::args::Plant;
use super::journal::{Recorder, Tenure};
use crate::app::{Command, Store};

pub(super) const COUNT: u64 = 2;
/// The shortest that a cluster allows.
const TTL: Duration = Duration::from_secs(3);
const STEP: Duration = Duration::from_millis(200);
const STEPS: usize = 3;
/// In one of so many tenures, the first client freezes for longer than its lease, between a check and a write.
const FREEZE_EVERY: u64 = 4;

#[tokio::main(flavor = "current_thread")]
pub(super) async fn run(id: u64, remote: &Remote, plant: Option<Plant>, recorder: &Recorder) -> Result<()> {
    let (locks, client) = (remote.locks().named(format!("client {id}")).with_ttl(TTL), remote.client());
    let (holder, mut tenures) = (Holder { client: client.with_timeout(TTL), plant, recorder }, 0);
    while !recorder.stage.is_over() {
        match timeout(TTL * 2, locks.lock("guard")).await {
            Ok(Ok(lock)) => {
                holder.work(&lock, id == 0 && tenures % FREEZE_EVERY == 0).await;
                tenures += 1;
                // Otherwise it expires.
                drop(timeout(TTL, lock.release()).await);
            }
            // The checks notice if nobody ever gets it.
            Ok(Err(_)) | Err(_) => sleep(STEP).await,
        }
    }
    Ok(())
}

struct Holder<'a> {
    client: Client<Store>,
    plant: Option<Plant>,
    recorder: &'a Recorder,
}

impl Holder<'_> {
    async fn work(&self, lock: &Lock, freezes: bool) {
        let (token, from, mut until) = (lock.token(), self.recorder.stage.nanos(), None);
        for step in 0..STEPS {
            let now = self.recorder.stage.nanos();
            if lock.check(Duration::ZERO).is_err() {
                break;
            }
            until = Some(now);
            if freezes && step == 0 {
                // This also stops the task that renews the lease.
                std::thread::sleep(TTL * 3 / 2);
            }
            self.write(lock).await;
            sleep(STEP).await;
        }
        self.recorder.journal().tenures.extend(until.map(|until| Tenure { token, from, until }));
    }

    async fn write(&self, lock: &Lock) {
        let command = Command::Guarded { token: lock.token() };
        let reply = match self.plant {
            Some(Plant::NoFence) => self.client.call(&command).await,
            _ => self.client.call_fenced(lock, &command).await,
        };
        match reply {
            Ok(reply) => self.recorder.journal().guarded.push((lock.token(), reply.token)),
            Err(error) => self.recorder.journal().fenced += usize::from(error == CallError::Fenced),
        }
    }
}
