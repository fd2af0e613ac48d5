//! Answers the clients of locks, on the leader.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use synod_lease::grantor::Renewal;
use synod_lease::table::{Claim, Id, MAX_TTL, Operation, Refused};
use synod_locks::LockHolder;
use synod_locks::internal::{RESERVED, holders, is_exempt, is_minimum_hold, page};
use synod_node::Consistency;
use synod_service::App as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::measure::{Asked, measure};
use super::request::{Answers, LockRequest, MAX_OPERATIONS};
use super::suspension::{self, Suspension};
use super::table::{LockCommand, LockReply, LockTable};
use crate::base::environment::Environment;
use crate::net::rpc::Response;
use crate::services::shared_log::SharedLog;

/// How many renewals may wait for the next round.
const QUEUE: usize = 4096;
/// How long a request waits for a grant or for other holders.
const LONG_POLL: Duration = Duration::from_millis(500);
/// How often a request that waits for other holders checks them.
const HOLDERS_TICK: Duration = Duration::from_millis(20);

type Answer = Option<Result<Claim, Refused>>;

pub(crate) struct LockServer {
    log: Arc<SharedLog>,
    renewals: mpsc::Sender<Asked>,
    /// Cancelled by the first request. A cluster that has no locks writes nothing about them.
    in_use: CancellationToken,
    /// The shortest TTL that is accepted: three election timeouts. Two thirds of a TTL are left when a renewal is due, and an election usually
    /// takes less than two timeouts.
    min_ttl: Duration,
    suspension: Suspension,
}

impl LockServer {
    /// Also returns the task that measures leases.
    pub(crate) fn new(
        log: Arc<SharedLog>,
        environment: Environment,
        max_ttl: Option<Duration>,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let ((renewals, asked), in_use) = (mpsc::channel(QUEUE), CancellationToken::new());
        let suspension = Suspension::new(Arc::clone(&log), environment.clone(), in_use.clone(), max_ttl);
        let task = measure(Arc::clone(&log), environment, in_use.clone(), asked);
        (Self { min_ttl: 3 * log.group.election_timeout, log, renewals, in_use, suspension }, task)
    }

    pub(crate) async fn watch_suspension(&self) {
        self.suspension.watch().await;
    }

    pub(crate) async fn request(&self, request: &[u8]) -> Result<Response, Response> {
        let term = self.log.group.require_leader()?;
        let request = postcard::from_bytes(request)
            .map_err(|error| Response::Unsupported(format!("unknown request for locks: {error}")))?;
        let answered = self.log.group.during(term, self.answer(request)).await;
        answered.ok_or_else(|| Response::InDoubt("the leader has changed".to_owned()))?
    }

    async fn answer(&self, request: LockRequest) -> Result<Response, Response> {
        self.log.require_locks().await?;
        let answers: Answers = match request {
            LockRequest::Query(query) => {
                let reply =
                    self.log.read_locks(Consistency::Linearizable, |locks| locks.query(query)).await?;
                return Ok(Response::postcard(&reply));
            }
            LockRequest::List { after, limit } => {
                let list = move |locks: &LockTable| page(&locks.table, after.as_deref(), limit);
                return Ok(Response::postcard(&self.log.read_locks(Consistency::Linearizable, list).await?));
            }
            LockRequest::AwaitHolders(name, known) => {
                timeout(LONG_POLL, self.await_holders(name, known)).await.unwrap_or(Ok(()))?;
                return Ok(Response::postcard(&()));
            }
            LockRequest::Resume(after) => {
                return self.suspension.end_after(after).await.map(|()| Response::postcard(&()));
            }
            LockRequest::Do(operations)
                if !operations.is_empty() && operations.iter().all(|it| self.is_too_long(it)) =>
            {
                let most = self.suspension.max_ttl.unwrap_or_default();
                return Err(Response::Refused(format!(
                    "the TTL plus the lock delay exceeds the cluster's `max_lock_ttl` of {most:?}"
                )));
            }
            LockRequest::Do(operations) if operations.len() <= MAX_OPERATIONS => {
                if self.suspension.is_in_force().await? {
                    self.execute_suspended(operations).await?
                } else {
                    join_all(operations.into_iter().map(|operation| self.execute(operation))).await
                }
            }
            LockRequest::Wait(ids) if ids.len() <= MAX_OPERATIONS => {
                if self.suspension.is_in_force().await? {
                    // Only claims from the lost cluster can be waiting.
                    return Ok(Response::postcard(&vec![Answer::Some(Err(Refused::Ended)); ids.len()]));
                }
                // End the long poll well within the TTL: a waiting claim expires too, and only the next request renews it.
                match timeout(LONG_POLL.min(self.min_ttl / 3), self.first_grants(&ids)).await {
                    Ok(answers) => answers,
                    Err(_) => return Ok(Response::postcard(&vec![Answer::None; ids.len()])),
                }
            }
            LockRequest::Save(id, number, value) => {
                vec![self.propose(LockCommand::Save(id, number, value)).await]
            }
            _ => {
                return Err(Response::Refused(format!(
                    "a request has more than {MAX_OPERATIONS} operations"
                )));
            }
        };
        // If no outcome is known, fail the whole request, so that the client can try another node.
        if answers.iter().all(Option::is_none) {
            return Err(Response::InDoubt("the outcome is unknown".to_owned()));
        }
        Ok(Response::postcard(&answers))
    }

    /// Waits until one of these claims is granted or refused. Returns the answers of all claims that are decided by then.
    async fn first_grants(&self, ids: &[Id]) -> Answers {
        let waits = ids.iter().enumerate().map(|(at, id)| async move { (at, self.renew(*id, true).await) });
        let ready = waits.collect::<FuturesUnordered<_>>().ready_chunks(MAX_OPERATIONS).next().await;
        let mut ready: std::collections::BTreeMap<_, _> = ready.into_iter().flatten().collect();
        (0..ids.len()).map(|at| ready.remove(&at).flatten()).collect()
    }

    async fn await_holders(&self, name: String, known: Vec<LockHolder>) -> Result<(), Response> {
        let wanted = Arc::new((name, known));
        loop {
            let wanted = Arc::clone(&wanted);
            if self
                .log
                .read_locks(Consistency::Stale, move |locks| holders(&locks.table, &wanted.0) != wanted.1)
                .await?
            {
                return Ok(());
            }
            sleep(HOLDERS_TICK).await;
        }
    }

    /// Executes operations during a suspension. Requests for locks stay unanswered, so that clients repeat them, and no claim from the lost
    /// cluster is renewed.
    async fn execute_suspended(&self, operations: Vec<Operation>) -> Result<Answers, Response> {
        let is_withheld =
            |it: &Operation| matches!(it, Operation::Acquire(wanted) if !is_exempt(&wanted.owner));
        let execute = |operation| async move {
            Ok(match operation {
                _ if is_withheld(&operation) => None,
                Operation::Renew(id) | Operation::Transfer { id, .. }
                    if !self.suspension.exempts(id).await? =>
                {
                    Some(Err(Refused::Ended))
                }
                operation => self.execute(operation).await,
            })
        };
        if operations.iter().all(is_withheld) {
            return Err(Response::NotDone(suspension::WHY.to_owned()));
        }
        join_all(operations.into_iter().map(execute)).await.into_iter().collect()
    }

    async fn execute(&self, operation: Operation) -> Answer {
        match operation {
            Operation::Acquire(wanted) if wanted.name == RESERVED => {
                Some(Err(Refused::Held { by: "Synod".to_owned(), within: MAX_TTL }))
            }
            // No answer has room for the reason, so the client repeats the operation until it comes alone.
            operation if self.is_too_long(&operation) => None,
            Operation::Renew(id) => self.renew(id, false).await,
            Operation::Revoke(id) => self.revoke(id).await,
            Operation::Acquire(wanted) if wanted.ttl < self.min_ttl => {
                Some(Err(Refused::TooShort { least: self.min_ttl }))
            }
            operation => self.propose(LockCommand::Do(operation)).await,
        }
    }

    fn is_too_long(&self, operation: &Operation) -> bool {
        let (Operation::Acquire(wanted), Some(most)) = (operation, self.suspension.max_ttl) else {
            return false;
        };
        wanted.ttl.saturating_add(wanted.lock_delay) > most && !is_exempt(&wanted.owner)
    }

    async fn renew(&self, id: Id, waits: bool) -> Answer {
        self.in_use.cancel();
        let (answer, renewal) = oneshot::channel();
        self.renewals.send(Asked { id, waits, answer }).await.ok()?;
        match renewal.await.ok()? {
            Ok(Renewal::Renewed(claim)) => Some(Ok(claim)),
            Ok(Renewal::Ask(operation)) => self.propose(LockCommand::Do(operation)).await,
            Err(refused) => Some(Err(refused)),
        }
    }

    /// The leader logs the end of a minimum hold as a release, which earlier versions apply alike.
    async fn revoke(&self, id: Id) -> Answer {
        let read = move |locks: &LockTable| {
            locks.table.get(id).is_some_and(|it| is_minimum_hold(it.name(), it.owner()))
        };
        let is_hold = self.log.read_locks(Consistency::Linearizable, read).await.ok()?;
        self.propose(LockCommand::Do(if is_hold { Operation::Release(id) } else { Operation::Revoke(id) }))
            .await
    }

    async fn propose(&self, command: LockCommand) -> Answer {
        self.in_use.cancel();
        match self.log.propose_lock(command).await {
            Ok(LockReply::Done(done)) => Some(done),
            _ => None,
        }
    }
}
