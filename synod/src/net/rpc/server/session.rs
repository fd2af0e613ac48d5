//! The node's side of one connection: works on its requests concurrently, within the limits.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{AbortHandle, Abortable, BoxFuture, Either, abortable};
use futures_util::stream::{FuturesUnordered, SelectAll, StreamExt as _};
use tokio::task::unconstrained;
use tokio::time::{Interval, MissedTickBehavior, interval};
use tokio_util::codec::LengthDelimitedCodecError;

use super::batch::{Gathered, RunningBatch};
use super::budget::{Activity, Budget, Share};
use super::queries::{Queries, Reservation};
use crate::base::message::{Request, Response};
use crate::net::rpc::route::ANY_CALL;
use crate::net::rpc::wire::{DEFAULT_GROUP, Frame, HEARTBEAT, MAX_RESPONSE_BYTES, Wire};
use crate::net::rpc::{Authorize, Calls, Denial, Rpc};
use crate::net::security::Caller;

/// After this many heartbeat intervals, a connection is closed if it is unused, or if its client takes no responses.
const MAX_STALLED_TICKS: u32 = 80;
/// After this many intervals, a stuck connection is closed if it holds more than its share of the bytes while the node is over its limit.
/// The connection of a peer with TLS only loses its replies.
const MAX_EXCESSIVE_TICKS: u32 = 2;
/// A connection isn't read while it has this many requests in progress, or this many bytes of requests and unsent responses.
const MAX_REQUESTS: usize = 16_384;
const MAX_BYTES: usize = 16 << 20;
/// Responses are encoded while less than this waits for the socket.
const WRITE_BYTES: usize = 1 << 20;
/// What a request in progress costs besides its bytes, roughly.
const REQUEST_BYTES: usize = 512;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Call,
    Query(Reservation),
    Watch,
    Other,
}

/// A call to a group other than the default one. Each group has its own limit, and a slow group must not block the connection. So the
/// request counts towards the connection's limits only during the tick in which it began.
#[derive(Clone, Copy)]
struct InGroup {
    bytes: usize,
    tick: u64,
}

/// What the session counts for a request until its response is queued.
#[derive(Clone, Copy)]
struct Ticket {
    id: u64,
    bytes: usize,
    in_group: Option<InGroup>,
    kind: Kind,
}

/// How many further requests a connection may take, and how many bytes they may cost.
struct Room {
    requests: usize,
    bytes: usize,
}

impl Room {
    fn is_empty(&self) -> bool {
        self.requests == 0 || self.bytes == 0
    }

    /// Counts a request of this length, and returns whether it fits.
    fn take(&mut self, len: usize) -> bool {
        let left = self.requests.checked_sub(1).zip(self.bytes.checked_sub(len + REQUEST_BYTES));
        left.map(|left| (self.requests, self.bytes) = left).is_some()
    }
}

/// A request in progress.
struct Running<'a> {
    ticket: Ticket,
    response: Either<BoxFuture<'a, Response>, Abortable<BoxFuture<'a, Response>>>,
}

/// A request that has ended. It has no response if it was cancelled.
type Finished = (Ticket, Option<Response>);

impl Future for Running<'_> {
    type Output = Finished;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Finished> {
        let response = match &mut self.response {
            Either::Left(response) => Some(ready!(response.poll_unpin(cx))),
            Either::Right(cancellable) => ready!(cancellable.poll_unpin(cx)).ok(),
        };
        Poll::Ready((self.ticket, response))
    }
}

pub(super) struct Session<'a> {
    wire: Wire,
    handler: &'a dyn Rpc,
    authorize: Authorize,
    from: SocketAddr,
    caller: Caller,
    /// The owner of the caller's sessions, or why it may make no calls.
    owner: Result<Option<String>, Denial>,
    running: FuturesUnordered<Running<'a>>,
    /// The calls that this step has received, by group.
    gathered: BTreeMap<u64, Gathered<Ticket>>,
    batches: SelectAll<RunningBatch<'a, Ticket>>,
    /// How many requests are in `running`, `gathered` and `batches`.
    open: usize,
    /// Requests are always polled to their end, because they hold places in the node's queues. Their responses wait here.
    finished: VecDeque<Finished>,
    /// The bytes that are counted for the open requests and those in `finished`.
    held_bytes: usize,
    queries: Queries<'a>,
    /// The bytes of this tick's requests [in groups](InGroup), and how many of any tick are running.
    group_bytes: usize,
    group_requests: usize,
    tick_count: u64,
    /// The running requests, except calls. Calls are too many to track, and cancelling one would save nothing.
    cancellable: BTreeMap<u64, AbortHandle>,
    share: Share<'a>,
    /// The number of open watches, and its peak since the last tick. The peak stays reserved, so that a watch keeps its slot between long polls.
    watches: (usize, usize),
    activity: Activity,
    is_busy: bool,
    ticks: Interval,
    /// What had been sent at the last tick, and for how many ticks that hasn't changed.
    sent: u64,
    stalled_ticks: u32,
    excessive_ticks: u32,
    received: (u64, usize),
}

impl<'a> Session<'a> {
    pub(super) fn new(
        wire: Wire,
        handler: &'a dyn Rpc,
        authorize: Authorize,
        (from, caller): (SocketAddr, Caller),
        budget: &'a Budget,
        activity: Activity,
    ) -> Self {
        let mut ticks = interval(HEARTBEAT);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let owner = authorize(&caller, ANY_CALL.clone()).map(|call| match call {
            Request::CallAs { owner, .. } => Some(owner),
            _ => None,
        });
        Self {
            owner,
            received: wire.received(),
            wire,
            authorize,
            handler,
            from,
            caller,
            running: FuturesUnordered::new(),
            gathered: BTreeMap::new(),
            batches: SelectAll::new(),
            open: 0,
            finished: VecDeque::new(),
            held_bytes: 0,
            queries: Queries::new(budget),
            group_bytes: 0,
            group_requests: 0,
            tick_count: 0,
            cancellable: BTreeMap::new(),
            share: Share::new(budget),
            watches: (0, 0),
            activity,
            is_busy: false,
            ticks,
            sent: 0,
            stalled_ticks: 0,
            excessive_ticks: 0,
        }
    }

    /// Does everything that is ready, and returns whether all requests are answered.
    pub(super) fn step(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        while self.has_room() {
            let polled = self.wire.poll_receive(cx).map_err(|error| self.unreadable(error));
            let Poll::Ready(frame) = polled? else { break };
            let bytes = frame.len();
            self.receive(Frame::decode_shared(frame)?, bytes)?;
        }
        while let Some((group, calls)) = self.gathered.pop_first() {
            self.start_calls(group, calls);
        }
        self.start_queries();
        let was_full = !self.has_room();
        // Poll outside tokio's cooperative budget. Once that is used up, each further request would be polled in vain, in every step.
        let mut reply_bytes = 0;
        while let Poll::Ready(Some(finished)) = unconstrained(self.running.next()).poll_unpin(cx) {
            reply_bytes += self.hold(finished);
            // Yield to other tasks after many reply bytes, because thousands of watches may each copy the same long change.
            if reply_bytes > MAX_BYTES {
                cx.waker().wake_by_ref();
                break;
            }
        }
        while let Poll::Ready(Some((tickets, some))) = self.batches.poll_next_unpin(cx) {
            for (at, response) in some {
                tickets.get(at).map_or(Ok(()), |ticket| self.respond(*ticket, response))?;
            }
        }
        while self.ticks.poll_tick(cx).is_ready() {
            self.tick()?;
        }
        let is_sent = self.send(cx)?;
        let has_started = self.start_queries();
        self.set_busy(self.open > 0);
        if self.has_room() && was_full || has_started {
            cx.waker().wake_by_ref();
        }
        Ok(is_sent && self.open == 0)
    }

    /// Returns whether all responses have left.
    fn send(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        loop {
            while self.wire.queued() < WRITE_BYTES {
                let Some(finished) = self.finished.pop_front() else { break };
                self.finish(finished)?;
            }
            let is_sent = self.wire.poll_send(cx)?.is_ready();
            if !is_sent || self.finished.is_empty() {
                return Ok(is_sent);
            }
        }
    }

    fn has_room(&mut self) -> bool {
        !self.is_excessive() && self.finished.is_empty() && !self.own_room().is_empty()
    }

    /// What is left of the limits of this connection.
    fn own_room(&self) -> Room {
        Room {
            requests: MAX_REQUESTS.saturating_sub(self.open - self.group_requests),
            bytes: MAX_BYTES.saturating_sub(self.held_bytes + self.group_bytes + self.wire.queued()),
        }
    }

    /// What is left of all limits. It may be less than [`has_room`](Self::has_room) would admit request by request, but never more.
    fn room(&mut self) -> Room {
        self.count_bytes();
        let (own, is_exempt) = (self.own_room(), self.caller.is_authenticated_peer());
        Room { bytes: if is_exempt { own.bytes } else { own.bytes.min(self.share.room()) }, ..own }
    }

    /// Whether the connection holds too many bytes to be read. A peer's connection is exempt, because it carries the requests of many clients.
    fn is_excessive(&mut self) -> bool {
        self.count_bytes();
        self.share.is_excessive() && !self.caller.is_authenticated_peer()
    }

    fn count_bytes(&mut self) {
        self.share.set_bytes(self.held_bytes + self.wire.queued() + self.wire.received().1);
    }

    fn set_busy(&mut self, is_busy: bool) {
        if std::mem::replace(&mut self.is_busy, is_busy) != is_busy {
            self.activity.set_busy(is_busy);
        }
    }

    fn unreadable(&self, error: io::Error) -> io::Error {
        let is_too_long =
            error.get_ref().is_some_and(<dyn Error + Send + Sync>::is::<LengthDelimitedCodecError>);
        if is_too_long && !self.wire.is_probed() {
            self.note("request_bytes", "a request is over the size limit");
        }
        error
    }

    fn receive(&mut self, frame: Frame, bytes: usize) -> io::Result<()> {
        let (id, response) = match frame {
            Frame::Request { id, group, request: Request::Call(request) } if self.owner.is_ok() => {
                self.gather_calls(group, (id, bytes), request);
                return Ok(());
            }
            Frame::Request { id, group, request } => match self.start(id, group, request, bytes) {
                Ok(()) => return Ok(()),
                Err(refusal) => (id, refusal),
            },
            Frame::Unreadable { id } => {
                let why = "this node runs an older version, and doesn't know the request";
                (id, Response::Unsupported(why.to_owned()))
            }
            Frame::Cancel { id } => {
                self.cancellable.get(&id).inspect(|request| request.abort());
                self.queries.cancel(id);
                // The client expects a sign of life after each request.
                return self.wire.queue_frame(&Frame::Heartbeat);
            }
            _ => return Ok(()),
        };
        self.wire.queue_frame(&Frame::Response { id, response })
    }

    fn start(&mut self, id: u64, group: u64, request: Request, bytes: usize) -> Result<(), Response> {
        let request = (self.authorize)(&self.caller, request)
            .map_err(|it| it.to_string())
            .map_err(|why| Response::Denied(self.note("role", why)))?;
        let kind = match request {
            Request::Call(_) | Request::CallAs { .. } => Kind::Call,
            Request::Watch { .. } => self.admit_watch()?,
            Request::Query(_) | Request::Stale(_) => {
                let is_queued = self.queries.push((group, id), request, bytes + REQUEST_BYTES);
                let busy =
                    || self.note("queued_bytes", "the connection has reached its limit of open queries");
                return if is_queued { Ok(()) } else { Err(Response::Busy(busy())) };
            }
            _ => Kind::Other,
        };
        let ticket = self.count(id, group, kind, bytes);
        self.run(ticket, group, request);
        Ok(())
    }

    /// Starts waiting queries, unless earlier replies are still in the way. Returns whether it started any.
    fn start_queries(&mut self) -> bool {
        if !self.finished.is_empty() || self.wire.queued() >= WRITE_BYTES {
            return false;
        }
        let mut last = None;
        while let Some((id, query, reservation)) = self.queries.pop(last.unwrap_or(DEFAULT_GROUP)) {
            let ticket = self.count(id, reservation.group, Kind::Query(reservation), 0);
            self.run(ticket, reservation.group, query);
            last = Some(reservation.group);
        }
        last.is_some()
    }

    /// Gathers a call, and those to the same group that have arrived right after it and fit into the limits.
    fn gather_calls(&mut self, group: u64, (id, bytes): (u64, usize), request: Bytes) {
        let mut calls = self.gathered.remove(&group).unwrap_or_default();
        calls.tickets.push(self.count(id, group, Kind::Call, bytes));
        let whole = 0..request.len();
        calls.requests.extend(request, [whole]);
        let mut room = self.room();
        if let Some((buffer, more)) = self.wire.take_calls(group, |bytes| room.take(bytes)) {
            calls.tickets.extend(more.iter().map(|it| self.count(it.id, group, Kind::Call, it.frame_bytes)));
            calls.requests.extend(buffer, more.into_iter().map(|it| it.request));
        }
        self.gathered.insert(group, calls);
    }

    fn start_calls(&mut self, group: u64, Gathered { tickets, requests }: Gathered<Ticket>) {
        let owner = self.owner.as_ref().ok().cloned().flatten();
        let other = Some(group).filter(|it| *it != DEFAULT_GROUP);
        let calls = Calls { group: other, owner: owner.as_deref(), ..Calls::new(&requests) };
        if let Some(responses) = (requests.len() > 1).then(|| self.handler.call_all(calls)).flatten() {
            return self.batches.push(RunningBatch { tickets: tickets.into(), responses });
        }
        for (ticket, shared) in tickets.into_iter().zip(requests.iter()) {
            let request = Bytes::copy_from_slice(shared);
            let call = match owner.clone() {
                Some(owner) => Request::CallAs { owner, request },
                None => Request::Call(request),
            };
            self.run(ticket, group, call);
        }
    }

    /// Counts a request against the limits.
    fn count(&mut self, id: u64, group: u64, kind: Kind, bytes: usize) -> Ticket {
        let (mut bytes, mut in_group) = (bytes + REQUEST_BYTES, None);
        if matches!(kind, Kind::Query(_)) {
            // `Queries` has counted it.
            bytes = 0;
        } else if group != DEFAULT_GROUP && kind == Kind::Call {
            in_group = Some(InGroup { bytes, tick: self.tick_count });
            self.group_bytes += std::mem::take(&mut bytes);
            self.group_requests += 1;
        }
        self.held_bytes += bytes;
        self.open += 1;
        self.set_busy(true);
        Ticket { id, bytes, in_group, kind }
    }

    fn run(&mut self, ticket: Ticket, group: u64, request: Request) {
        let request =
            if group == DEFAULT_GROUP { request } else { Request::InGroup(group, Box::new(request)) };
        let response = self.handler.request(request);
        let response = if ticket.kind == Kind::Call {
            Either::Left(response)
        } else {
            let (response, handle) = abortable(response);
            self.cancellable.insert(ticket.id, handle);
            Either::Right(response)
        };
        self.running.push(Running { ticket, response });
    }

    fn admit_watch(&mut self) -> Result<Kind, Response> {
        let (count, limit) = (self.watches.0 + 1, self.share.budget.limits.watchers);
        if !self.share.reserve_watchers(count) {
            let why = format!("the node has reached its limit of {limit} watchers");
            return Err(Response::Busy(self.note("watchers", why)));
        }
        self.watches = (count, self.watches.1.max(count));
        Ok(Kind::Watch)
    }

    /// Responds to a call. A short reply goes straight to the socket's buffer, unless earlier responses wait for room.
    fn respond(&mut self, ticket: Ticket, response: Response) -> io::Result<()> {
        let has_room = self.finished.is_empty() && self.wire.queued() < WRITE_BYTES;
        match response {
            Response::Done(reply) if has_room && reply.len() <= REQUEST_BYTES => {
                self.end(ticket);
                self.held_bytes -= ticket.bytes;
                self.wire.queue_reply(ticket.id, &reply)
            }
            response => {
                self.hold((ticket, Some(response)));
                Ok(())
            }
        }
    }

    /// Stops counting a request as open. Its bytes count until its response is queued.
    fn end(&mut self, ticket: Ticket) {
        self.open -= 1;
        if let Some(InGroup { bytes, tick }) = ticket.in_group {
            self.group_requests -= 1;
            self.group_bytes -= if tick == self.tick_count { bytes } else { 0 };
        } else if let Kind::Query(reservation) = ticket.kind {
            self.queries.release(reservation);
        }
    }

    /// Holds a response until the socket has room. If the node is over its byte limit, `InDoubt` replaces a long reply. Returns the reply's length.
    fn hold(&mut self, (mut ticket, mut response): Finished) -> usize {
        self.end(ticket);
        let mut len = 0;
        if let Some(Response::Done(reply)) = &response {
            len = reply.len();
            if matches!(ticket.kind, Kind::Query(_)) {
                self.queries.note_reply(len);
            }
            if len > REQUEST_BYTES && !self.has_room_for_reply(len) {
                let why = self.note("queued_bytes", "the node has reached its limit of queued bytes");
                response = Some(Response::InDoubt(why));
            } else {
                ticket.bytes += len;
                self.held_bytes += len;
            }
        }
        self.finished.push_back((ticket, response));
        len
    }

    fn has_room_for_reply(&mut self, len: usize) -> bool {
        self.count_bytes();
        if self.finished.is_empty() { self.share.has_room_for(len) } else { !self.share.is_excessive() }
    }

    fn finish(&mut self, (Ticket { id, bytes, kind, .. }, response): Finished) -> io::Result<()> {
        self.held_bytes -= bytes;
        self.watches.0 -= usize::from(kind == Kind::Watch);
        self.cancellable.remove(&id);
        let Some(response) = response else { return Ok(()) };
        let Err(len) = self.wire.queue_within(&Frame::Response { id, response }, MAX_RESPONSE_BYTES)? else {
            return Ok(());
        };
        let why = format!("a reply of {len} bytes is over the limit of {MAX_RESPONSE_BYTES}");
        let response = if kind == Kind::Call { Response::InDoubt(why) } else { Response::Refused(why) };
        self.wire.queue_frame(&Frame::Response { id, response })
    }

    fn tick(&mut self) -> io::Result<()> {
        let (sent, received) = (self.wire.sent(), self.wire.received());
        (self.group_bytes, self.tick_count) = (0, self.tick_count + 1);
        self.stalled_ticks = if sent == self.sent { self.stalled_ticks + 1 } else { 0 };
        if self.stalled_ticks > MAX_STALLED_TICKS {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the connection is idle, or its client hangs",
            ));
        }
        // An excessive connection isn't read, so only a finished request or a write to the socket could free its bytes.
        let is_stuck = if self.wire.queued() > 0 { sent == self.sent } else { self.open == 0 };
        self.excessive_ticks = if self.is_excessive() && is_stuck { self.excessive_ticks + 1 } else { 0 };
        if self.excessive_ticks > MAX_EXCESSIVE_TICKS {
            return Err(io::Error::other(
                self.note("queued_bytes", "it holds more than its share of the queued bytes"),
            ));
        }
        self.share.keep_watchers(self.watches.1);
        self.watches.1 = self.watches.0;
        if received == self.received {
            self.wire.release_buffers();
        }
        // A long request on a slow link is work in progress, too.
        let is_working = self.open > 0 || (self.wire.is_receiving() && received != self.received);
        (self.sent, self.received) = (sent, received);
        if is_working && self.wire.queued() == 0 {
            self.wire.queue_frame(&Frame::Heartbeat)?;
        }
        Ok(())
    }

    fn note(&self, reason: &'static str, why: impl Into<String>) -> String {
        let why = why.into();
        self.share.budget.refusals.note(reason, self.from, &why);
        why
    }
}
