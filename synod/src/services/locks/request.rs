//! What the clients of locks send to the leader, in postcard. Variants are only ever added at the end.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_lease::table::{Claim, Id, Operation, Refused};
use synod_locks::LockHolder;

use super::table::LockCommand;
use crate::net::rpc::Request;

/// How many operations a request contains at most.
pub(super) const MAX_OPERATIONS: usize = 128;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LockRequest {
    /// Execute all of these.
    Do(Vec<Operation>),
    /// Renew these claims, and answer once at least one of them is granted, or after a while.
    Wait(Vec<Id>),
    /// Leave a value for the next holders. The number counts the values of this holder.
    Save(Id, u64, Vec<u8>),
    /// Return the reply to a read-only command, with a linearizable read.
    Query(LockCommand),
    /// Return nothing, once this lock may have other holders than these, or after a while.
    AwaitHolders(String, Vec<LockHolder>),
    /// Return a page of the held locks, with a linearizable read.
    List { after: Option<String>, limit: usize },
    /// End the suspension of grants after this time.
    Resume(Duration),
}

impl LockRequest {
    pub(super) fn encode(&self) -> Result<Request, postcard::Error> {
        postcard::to_stdvec(self).map(|it| Request::Locks(it.into()))
    }
}

/// The answers to `Do`, `Wait` and `Save`, in order. `None` if an outcome is unknown, or if a claim still waits. It's safe to ask again.
pub(super) type Answers = Vec<Option<Result<Claim, Refused>>>;
