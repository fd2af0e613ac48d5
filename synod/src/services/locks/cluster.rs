//! How a client reaches a cluster that grants locks.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use synod_lease::table::{Claim, Id, Operation, Refused};
use synod_locks::internal::{Answer, Grants, POLL, Unanswered, unavailable};
use synod_locks::{LockError, LockHolder, LockPage};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::request::{Answers, LockRequest, MAX_OPERATIONS};
use super::table::{LockCommand, LockReply};
use crate::base::retry::{DEFAULT_TIMEOUT, Retry};
use crate::net::rpc::{Link, Response, Rpc, until_final};

/// How many requests may wait for the next message.
const QUEUE: usize = 1024;
/// How many long polls for queued claims can be in flight at once.
const WAITING: usize = 8;

/// The client's side of locks that the leader of a cluster grants.
pub(super) struct Cluster {
    rpc: Arc<dyn Rpc>,
    operations: Outbox<Operation>,
    waiting: Outbox<Id>,
}

impl Cluster {
    pub(crate) fn new(link: &Link) -> Self {
        let operations = Outbox::new(Arc::clone(&link.rpc), LockRequest::Do, 1);
        let waiting = Outbox::new(Arc::clone(&link.rpc), LockRequest::Wait, WAITING);
        Self { rpc: Arc::clone(&link.rpc), operations, waiting }
    }

    async fn query(&self, query: impl Fn() -> LockCommand) -> Result<LockReply, LockError> {
        match self.read(&LockRequest::Query(query())).await {
            Response::Done(reply) => {
                postcard::from_bytes::<Option<_>>(&reply).ok().flatten().ok_or_else(unexpected)
            }
            response => Err(unavailable(&response)),
        }
    }

    async fn read(&self, request: &LockRequest) -> Response {
        match request.encode() {
            Ok(request) => until_final(&*self.rpc, &request, DEFAULT_TIMEOUT).await,
            Err(error) => Response::Refused(error.to_string()),
        }
    }
}

#[async_trait]
impl Grants for Cluster {
    async fn ask(&self, _name: &str, operation: Operation) -> Answer {
        // Check the operation here, because the service would refuse the whole batch that contains it.
        if let Err(refused) = operation.check() {
            return Ok(Err(refused));
        }
        self.operations.ask(operation).await?.ok_or_else(unknown)
    }

    async fn wait(&self, _name: &str, id: Id) -> Answer {
        let waits = Claim { id, token: None, ttl: Duration::ZERO };
        Ok(self.waiting.ask(id).await?.unwrap_or(Ok(waits)))
    }

    async fn find(&self, name: &str) -> Result<Vec<LockHolder>, LockError> {
        match self.query(|| LockCommand::Find(name.to_owned())).await? {
            LockReply::Found(holders) => Ok(holders),
            _ => Err(unexpected()),
        }
    }

    async fn list(&self, after: Option<String>, limit: usize) -> Result<LockPage, LockError> {
        match self.read(&LockRequest::List { after, limit }).await {
            Response::Done(page) => postcard::from_bytes(&page).map_err(|_| unexpected()),
            response => Err(unavailable(&response)),
        }
    }

    async fn await_holders(&self, name: &str, known: &[LockHolder]) {
        let request = LockRequest::AwaitHolders(name.to_owned(), known.to_vec());
        if !matches!(send_request(&*self.rpc, &request).await, Response::Done(_)) {
            sleep(POLL).await;
        }
    }

    async fn save(&self, _name: &str, id: Id, number: u64, value: Vec<u8>) -> Answer {
        let answer = exchange(&*self.rpc, &LockRequest::Save(id, number, value)).await?.pop().flatten();
        answer.ok_or_else(unknown)
    }

    async fn saved(&self, name: &str) -> Result<Option<Vec<u8>>, LockError> {
        match self.query(|| LockCommand::Saved(name.to_owned())).await? {
            LockReply::Saved(value) => Ok(value),
            _ => Err(unexpected()),
        }
    }
}

/// Sends requests to the leader in batches. While the limit of messages is in flight, new requests queue up and then share one message.
struct Outbox<T> {
    rpc: Arc<dyn Rpc>,
    combine: fn(Vec<T>) -> LockRequest,
    /// How many messages can be in flight.
    messages: usize,
    /// The queue of the sender task. That task ends with its tokio runtime, and a request from the next runtime starts a new one.
    queue: Mutex<Option<mpsc::Sender<Queued<T>>>>,
}

type Queued<T> = (T, oneshot::Sender<Result<Option<Result<Claim, Refused>>, Unanswered>>);

impl<T: Send + 'static> Outbox<T> {
    fn new(rpc: Arc<dyn Rpc>, combine: fn(Vec<T>) -> LockRequest, messages: usize) -> Self {
        Self { rpc, combine, messages, queue: Mutex::new(None) }
    }

    async fn ask(&self, request: T) -> Result<Option<Result<Claim, Refused>>, Unanswered> {
        let (to, answer) = oneshot::channel();
        let stopped = || "the runtime has ended".to_owned();
        self.queue().send((request, to)).await.map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }

    fn queue(&self) -> mpsc::Sender<Queued<T>> {
        let mut queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        queue.take_if(|queue| queue.is_closed());
        let start = || {
            let (queue, queued) = mpsc::channel(QUEUE);
            tokio::spawn(send(Arc::clone(&self.rpc), self.combine, self.messages, queued));
            queue
        };
        queue.get_or_insert_with(start).clone()
    }
}

async fn send<T: Send + 'static>(
    rpc: Arc<dyn Rpc>,
    combine: fn(Vec<T>) -> LockRequest,
    messages: usize,
    mut queued: mpsc::Receiver<Queued<T>>,
) {
    let mut sent = JoinSet::new();
    loop {
        while sent.len() >= messages {
            sent.join_next().await;
        }
        let mut batch = Vec::new();
        if queued.recv_many(&mut batch, MAX_OPERATIONS).await == 0 {
            return;
        }
        let (requests, callers): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
        let (rpc, request) = (Arc::clone(&rpc), combine(requests));
        sent.spawn(async move {
            let answers = exchange(&*rpc, &request).await;
            for (at, caller) in callers.into_iter().enumerate() {
                let answer = answers.as_ref().map(|answers| answers.get(at).cloned().flatten());
                // The caller may have gone.
                let _ = caller.send(answer.map_err(Clone::clone));
            }
        });
    }
}

async fn exchange(rpc: &dyn Rpc, request: &LockRequest) -> Result<Answers, Unanswered> {
    match send_request(rpc, request).await {
        Response::Done(answers) => Ok(postcard::from_bytes(&answers).map_err(|error| error.to_string())?),
        response => Err(Unanswered { error: unavailable(&response), is_final: !response.is_temporary() }),
    }
}

fn unknown() -> Unanswered {
    "the outcome is unknown".to_owned().into()
}

async fn send_request(rpc: &dyn Rpc, request: &LockRequest) -> Response {
    let request = match request.encode() {
        Ok(request) => request,
        Err(error) => return Response::Refused(error.to_string()),
    };
    let response = Retry::within(DEFAULT_TIMEOUT).attempt(rpc.request(request)).await;
    response.unwrap_or_else(|| Response::InDoubt("there was no response in time".to_owned()))
}

fn unexpected() -> LockError {
    unavailable(&"unexpected response")
}
