//! What typed commands with sessions add to a protocol: a client, the leader's validation, and three replicas. There is no log and no runtime.

use std::future::{pending, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_service::{Answer, App, Ask, CallError, Client, Cluster, Replica};
use synod_transport::ids::Position;
use synod_transport::log::{Entry, EntryKind};
use synod_transport::service::Service as _;
use synod_transport::time::Instant;

use crate::cluster::{NODES, command};

/// Counts the bytes of all commands.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct ByteCount(pub u64);

/// The command of [`ByteCount`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Command {
    /// Adds the length of the payload.
    Add {
        /// Any bytes.
        payload: Bytes,
    },
}

impl App for ByteCount {
    type Command = Command;
    type Reply = u64;

    fn apply(&mut self, Command::Add { payload }: Command, _index: u64) -> u64 {
        self.0 += payload.len() as u64;
        self.0
    }
}

/// Lets `callers` tasks send `commands` commands in all, each with `payload` bytes. Every turn applies one command of each caller.
pub fn typed_loop(payload: usize, callers: u64, commands: u64) -> Result<()> {
    let (batch, each) = (Arc::new(Batch::default()), commands / callers);
    let client = Client::<ByteCount>::new(batch.clone());
    let caller = async || {
        let add = Command::Add { payload: command(payload) };
        for _ in 0..each {
            client.call(&add).await?;
        }
        Ok::<_, CallError>(())
    };
    let mut tasks = Vec::from_iter((0..callers).map(|_| Box::pin(caller())));
    let mut replicas = (0..NODES).map(|_| Replica::new(ByteCount(0))).collect::<Result<Vec<_>, _>>()?;
    batch.lock().push(Replica::<ByteCount>::migration());
    while !tasks.is_empty() {
        let mut failure = None;
        tasks.retain_mut(|task| match task.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => {
                failure = failure.take().or(result.err());
                false
            }
            Poll::Pending => true,
        });
        failure.map_or(Ok(()), Err)?;
        let Turn { entries, replies, .. } = &mut *batch.lock();
        for (replica, leads) in replicas.iter_mut().zip([false, false, true]) {
            replies.clear();
            let apply = if leads { Replica::apply } else { Replica::apply_unanswered };
            apply(replica, entries, replies)?;
        }
        entries.clear();
    }
    let (counts, sent) =
        (Vec::from_iter(replicas.iter().map(|it| it.app().0)), callers * each * payload as u64);
    ensure!(counts == [sent; NODES], "the replicas have counted {counts:?} bytes instead of {sent}");
    Ok(())
}

#[derive(Default)]
struct Batch(Mutex<Turn>);

/// The requests of this turn, and the replies to those of the last one.
#[derive(Default)]
struct Turn {
    last: u64,
    entries: Vec<Entry>,
    replies: Vec<Bytes>,
}

impl Batch {
    fn lock(&self) -> MutexGuard<'_, Turn> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Turn {
    /// Returns where its reply will be.
    fn push(&mut self, payload: Bytes) -> usize {
        self.last += 1;
        self.entries.push(Entry { position: Position::new(1, self.last), kind: EntryKind::Command, payload });
        self.entries.len() - 1
    }
}

#[async_trait::async_trait]
impl Cluster for Batch {
    async fn ask(&self, ask: &Ask) -> Answer {
        let Ask::Call(request) = ask else { return Answer::Refused("only commands are counted".to_owned()) };
        if let Err(why) = Replica::<ByteCount>::validate(request) {
            return Answer::Refused(why);
        }
        let (at, mut is_applied) = (self.lock().push(request.clone()), false);
        poll_fn(|_| if std::mem::replace(&mut is_applied, true) { Poll::Ready(()) } else { Poll::Pending })
            .await;
        let reply = self.lock().replies.get_mut(at).map(std::mem::take);
        reply.map_or_else(|| Answer::Refused("a reply is missing".to_owned()), Answer::Done)
    }

    fn now(&self) -> Instant {
        Instant::ZERO
    }

    async fn sleep(&self, _: Duration) {
        pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_replica_counts_the_commands_of_every_caller() {
        assert_eq!(super::typed_loop(64, 8, 80).map_err(|error| error.to_string()), Ok(()));
    }
}
