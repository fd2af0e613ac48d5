//! Executes operations on this node, for its own process and for remote clients.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;

use async_trait::async_trait;
use bytes::Bytes;
use synod_membership::configuration::Configuration;
use synod_node::{CommandError, Control};
use synod_paxos::registers::{self as paxos, Command, News};
use synod_redb::DiskStatus;
use synod_transport::machine::Refusal;
use tokio::sync::{Mutex, Semaphore};

use super::disk::OnDisk;
use crate::net::rpc::{Request, Response, Rpc};
use crate::services::registers::ChangeError;
use crate::services::registers::backend::Backend;
use crate::services::registers::operation::{Change, Operation, Outcome};

/// The number of queues for changes. Changes to the same register share a queue. With this many, changes to different registers rarely do.
const LINES: usize = 256;
/// How many reads run at once. Those of one register share a round. The protocol would refuse them beyond its own limit.
const READS: usize = 2048;

pub(super) struct Local {
    control: Control<OnDisk>,
    disk: DiskStatus,
    lines: Vec<Mutex<()>>,
    reads: Semaphore,
    hasher: RandomState,
    /// The most bytes of a key and its value.
    largest: usize,
}

impl Local {
    pub(super) fn new(control: Control<OnDisk>, disk: DiskStatus, largest: usize) -> Self {
        let lines = std::iter::repeat_with(Mutex::default).take(LINES).collect();
        Self { control, disk, lines, reads: Semaphore::new(READS), hasher: RandomState::new(), largest }
    }

    pub(super) async fn command(
        &self,
        command: Command<Configuration>,
    ) -> Result<News<Configuration>, ChangeError> {
        match self.control.command(command).await {
            Ok(News::NotMember) => Err(ChangeError::NotMember),
            Ok(news) => Ok(news),
            Err(CommandError::Refused(Refusal::Busy)) => Err(ChangeError::Busy),
            Err(_) => Err(ChangeError::Stopped),
        }
    }
}

#[async_trait]
impl Backend for Local {
    async fn execute(&self, operation: Operation) -> Result<(Option<Bytes>, bool), ChangeError> {
        // Refuse early: this node would store the value, but no message could carry it.
        if operation.len() > self.largest {
            return Err(ChangeError::TooLarge(self.largest));
        }
        let line = usize::try_from(self.hasher.hash_one(&operation.key) % LINES as u64).unwrap_or(0);
        let is_read = operation.change == Change::Read;
        let _turn = match self.lines.get(line).filter(|_| !is_read) {
            Some(line) => (Some(line.lock().await), None),
            None => (None, Some(self.reads.acquire().await.map_err(|_| ChangeError::Stopped)?)),
        };
        if !is_read && self.disk.is_full() {
            return Err(ChangeError::DiskFull);
        }
        let change = match operation.change {
            Change::Read => paxos::Change::Read,
            Change::Write(new) => paxos::Change::Write(new),
            Change::Swap { expect, new } => paxos::Change::CompareAndSet { expect, new },
        };
        match self.command(Command::Register(operation.key, change)).await? {
            News::Done { value, changed } => Ok((value, changed)),
            _ if is_read && self.disk.is_full() => Err(ChangeError::DiskFull),
            _ => Err(ChangeError::Unknown),
        }
    }
}

#[async_trait]
impl Rpc for Local {
    async fn request(&self, request: Request) -> Response {
        let Request::Register(request) = request else {
            return Response::Refused("this cluster has only registers".to_owned());
        };
        let executed = match Operation::decode(&request) {
            Ok(operation) => self.execute(operation).await,
            Err(refused) => return refused,
        };
        match executed {
            Ok((value, is_applied)) => Response::postcard(&Outcome::Done { value, is_applied }),
            Err(ChangeError::TooLarge(limit)) => Response::postcard(&Outcome::TooLarge(limit)),
            Err(error @ (ChangeError::Unknown | ChangeError::Stopped)) => {
                Response::InDoubt(error.to_string())
            }
            Err(error) => Response::NotDone(error.to_string()),
        }
    }
}
