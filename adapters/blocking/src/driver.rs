//! The loop on a node's thread.
//!
//! ```text
//!  receipts ─▶ frames ─▶ requests ─▶ timer ─▶ frames out ─▶ apply ─▶ snapshots ─▶ status ─▶ answers ─▶ sleep, if nothing happened
//! ```
//!
//! Each source gets a bounded share of a round, so that none can starve the others. While the log store has no room, the driver takes only
//! receipts and applies entries, because any other input may cause a write.
//!
//! Each step reads the clock after it has taken its input. The process can be paused at any moment, and leases must not treat a frame or a read
//! as if it had arrived before the pause.

mod callers;
mod errand;
mod pacing;
mod snapshots;

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use synod_transport::host::Host;
use synod_transport::host::internal::accepts_copy;
use synod_transport::ids::{LogIndex, NodeId, Tag};
use synod_transport::log::EntryKind;
use synod_transport::machine::{Event, Machine};
use synod_transport::net::{Class, Closed, Frame, Inbound, Received, SendError, Transport};
use synod_transport::service::Service;
use synod_transport::store::{LogStore, SnapshotStore, StoreError};
use synod_transport::time::Instant;

use crate::control::{Commands, Mailbox};
use crate::error::NodeError;
use crate::options::Options;
use crate::shared::{Request, Shared};
use crate::status::Status;
use crate::sync::lock;
use callers::Callers;
use snapshots::Snapshots;

/// The most receipts, frames or requests in one round.
const BATCH: usize = 256;
/// About how many bytes of commands are applied in one round.
const APPLY_BYTES: usize = 256 << 10;
/// The shortest time between two timeouts, so that a machine that asks for a time in the past doesn't keep the thread busy.
const SHORTEST_SLEEP: Duration = Duration::from_millis(1);
/// Requests whose timeout has passed are removed at least this often.
const LONGEST_SLEEP: Duration = Duration::from_millis(100);

pub(crate) struct Driver<M: Machine, S, N, V> {
    host: Host<M, S>,
    network: N,
    service: V,
    snapshots: Snapshots,
    callers: Callers<V>,
    commands: Commands<M>,
    options: Options,
    shared: Arc<Shared<V>>,
    status: Status,
    origin: std::time::Instant,
    last_wake: Instant,
    last_tag: Tag,
    /// Frames that were received and wait for room in the log store, newest first.
    frames: Vec<Received>,
}

impl<M: Machine + 'static, S: LogStore, N: Transport + Inbound, V: Service> Driver<M, S, N, V> {
    pub(crate) fn new(
        machine: M,
        store: S,
        mut service: V,
        snapshots: Option<Box<dyn SnapshotStore + Send>>,
        network: N,
        options: Options,
        mailbox: Mailbox,
    ) -> Result<Self, NodeError> {
        let (snapshots, applied) = Snapshots::open(snapshots, &mut service, &store.summary(), &machine)?;
        check_service(&service)?;
        let mut host = Host::new(machine, store, applied);
        if !accepts_copy(&mut host, Instant::ZERO, snapshots.newest.as_ref())? {
            return Err(NodeError::LogBehind { applied, log: LogIndex::ZERO });
        }
        let status = Status::new(applied, snapshots.index());
        Ok(Self {
            host,
            network,
            service,
            snapshots,
            callers: Callers::new(),
            options,
            shared: Arc::new(Shared::new(status.clone(), Arc::clone(&mailbox.signal))),
            commands: Commands::new(mailbox),
            status,
            origin: std::time::Instant::now(),
            last_wake: Instant::ZERO,
            last_tag: Tag::ZERO,
            frames: Vec::new(),
        })
    }

    pub(crate) fn shared(&self) -> Arc<Shared<V>> {
        Arc::clone(&self.shared)
    }

    /// Runs until the node is stopped or fails. Callers that still wait notice that their channel closes.
    pub(crate) fn run(mut self) -> Result<(), NodeError> {
        let waker = Waker::from(Arc::clone(&self.shared.signal));
        let cx = &mut Context::from_waker(&waker);
        let outcome = self.run_rounds(cx);
        loop {
            match self.host.poll_store_verdict(cx) {
                Poll::Ready(stored) => return stored.map_err(NodeError::VerdictNotStored).and(outcome),
                Poll::Pending => self.shared.signal.wait(Duration::MAX),
            }
        }
    }

    fn run_rounds(&mut self, cx: &mut Context<'_>) -> Result<(), NodeError> {
        self.host.wake(self.now())?;
        while !lock(&self.shared.state).must_stop {
            let mut is_busy = self.take_receipts(cx)?;
            is_busy |= self.store_snapshots()?;
            is_busy |= self.take_frames(cx)?;
            is_busy |= self.take_requests()?;
            is_busy |= self.take_command()?;
            is_busy |= self.check_timer()?;
            self.handle_events();
            self.send_frames()?;
            is_busy |= self.apply()?;
            // Publish the status before answering, so that a caller with an answer finds it up to date.
            self.status.applied_index = self.host.applied();
            self.status.snapshot_index = self.snapshots.index();
            self.status.snapshot_error = self.snapshots.error();
            self.status.uses_markers = self.snapshots.markers.are_used();
            self.shared.publish(&self.status);
            self.callers.answer(&self.service, self.host.applied());
            self.commands.answer();
            self.snapshots.answer();
            if !is_busy {
                let due = if self.host.has_room() { self.wake_at() } else { Instant::MAX };
                self.shared.signal.wait(due.since(self.now()).min(LONGEST_SLEEP));
            }
        }
        Ok(())
    }

    fn now(&self) -> Instant {
        Instant::ZERO.plus(self.origin.elapsed())
    }

    fn wake_at(&self) -> Instant {
        self.host.wake_at().max(self.last_wake.plus(SHORTEST_SLEEP))
    }

    fn take_receipts(&mut self, cx: &mut Context<'_>) -> Result<bool, NodeError> {
        for taken in 0..BATCH {
            if self.host.poll_durable(self.now(), cx)?.is_pending() {
                return Ok(taken > 0);
            }
        }
        Ok(true)
    }

    fn store_snapshots(&mut self) -> Result<bool, NodeError> {
        let mut is_busy = false;
        while self.host.has_room() {
            let now = self.now();
            let next = self.snapshots.next_report(&mut self.host, &mut self.service, (&self.options, now));
            let Some((snapshot, stored)) = next? else { break };
            let is_whole = stored == snapshot.len;
            self.host.snapshot_stored(self.now(), snapshot, stored)?;
            if is_whole {
                snapshots::check_end(self.host.applied(), &self.host.store().summary())?;
                check_service(&self.service)?;
            }
            is_busy = true;
        }
        Ok(is_busy)
    }

    fn take_frames(&mut self, cx: &mut Context<'_>) -> Result<bool, NodeError> {
        if self.frames.is_empty() && self.host.has_room() {
            // The `Poll` can be ignored: if it is pending, `frames` stays empty.
            let _ = self.network.poll_recv(cx, &mut self.frames, BATCH)?;
            self.frames.reverse();
        }
        let mut is_busy = false;
        while self.host.has_room() {
            let Some(Received { from, bytes, .. }) = self.frames.pop() else {
                // Report a peer as down only after all buffered frames, because a late frame would make it look alive again.
                let Poll::Ready(peer) = self.network.poll_peer_down(cx) else { break };
                self.host.peer_down(self.now(), peer)?;
                return Ok(true);
            };
            is_busy = true;
            match self.host.receive(self.now(), from, bytes) {
                Err(error) if error.is_transient() => {
                    self.status.unreadable_frames += 1;
                    tracing::warn!(node = %self.host.machine().id(), %error, "dropped a frame");
                }
                received => received?,
            }
        }
        Ok(is_busy)
    }

    fn take_requests(&mut self) -> Result<bool, NodeError> {
        let now = std::time::Instant::now();
        self.callers.remove_expired(now);
        // Drop expired reads only after the lock is released, because their closures may own anything, including the `Node`.
        let mut state = lock(&self.shared.state);
        let mut expired = VecDeque::new();
        if state.requests.iter().any(|(deadline, _)| deadline.has_passed(now)) {
            (expired, state.requests) =
                state.requests.drain(..).partition(|(deadline, _)| deadline.has_passed(now));
        }
        drop(state);
        drop(expired);
        for taken in 0..BATCH {
            let has_room = self.host.has_room() && self.callers.len() < self.options.max_requests;
            let next = has_room.then(|| lock(&self.shared.state).requests.pop_front()).flatten();
            let Some((deadline, request)) = next else { return Ok(taken > 0) };
            // Handle pending events first, so that an earlier change of role doesn't fail this request.
            self.handle_events();
            self.last_tag = self.last_tag.next();
            match request {
                Request::Propose(command, reply) => {
                    self.callers.add_proposal(self.last_tag, deadline, reply);
                    self.host.propose(self.now(), self.last_tag, &mut vec![command])?;
                }
                Request::Read(read) => {
                    self.callers.add_read(self.last_tag, deadline, read);
                    self.host.read(self.now(), self.last_tag)?;
                }
                Request::Snapshot(reply) => self.snapshots.callers.push((self.host.applied(), reply)),
            }
        }
        Ok(true)
    }

    fn take_command(&mut self) -> Result<bool, NodeError> {
        let tag = self.last_tag.next();
        let next = self.host.has_room().then(|| self.commands.next(tag));
        let Some(command) = next.flatten() else { return Ok(false) };
        self.last_tag = tag;
        self.host.command(self.now(), tag, command)?;
        Ok(true)
    }

    fn check_timer(&mut self) -> Result<bool, NodeError> {
        let now = self.now();
        let is_due = self.host.has_room() && self.wake_at() <= now;
        if is_due {
            self.last_wake = now;
            self.host.wake(now)?;
        }
        Ok(is_due)
    }

    fn handle_events(&mut self) {
        let mut events = Vec::new();
        self.host.take_events(&mut events);
        for event in events {
            if let Event::Role { role, term, leader } = event {
                (self.status.role, self.status.term, self.status.leader) = (role, term, leader);
            }
            self.callers.handle(&event, self.host.machine().committed_through(), self.host.apply_through());
            self.commands.handle(event);
        }
    }

    fn send_frames(&mut self) -> Result<(), NodeError> {
        let (mut frames, mut requests) = (Vec::new(), Vec::new());
        let max_bytes = self.options.max_frame_bytes;
        self.host.drain_frames(max_bytes, |to, class, frame| frames.push((to, class, frame)));
        if let Some(error) = self.host.failed() {
            return Err(error.clone().into());
        }
        frames.into_iter().try_for_each(|(to, class, frame)| self.send(to, class, frame))?;
        self.host.take_chunk_requests(&mut requests);
        for request in requests {
            if let Some((class, frame)) =
                self.snapshots.read_chunk(request.to, &request.message, max_bytes)?
            {
                self.send(request.to, class, frame)?;
            }
        }
        Ok(())
    }

    /// A frame that the network refuses is lost, and the protocol repeats what matters.
    fn send(&mut self, to: NodeId, class: Class, frame: Frame) -> Result<(), Closed> {
        match self.network.try_send(to, class, frame) {
            Ok(()) | Err(SendError::Full(_)) => {}
            Err(SendError::Closed) => return Err(Closed),
            Err(error) => {
                if self.status.send_error.replace(error) != Some(error) {
                    tracing::warn!(node = %self.host.machine().id(), %to, %error, "the network refused a frame");
                }
            }
        }
        Ok(())
    }

    fn apply(&mut self) -> Result<bool, NodeError> {
        let (mut entries, mut replies) = (Vec::new(), Vec::<Bytes>::new());
        if !self.host.take_committed(APPLY_BYTES, &mut entries)? {
            return Ok(false);
        }
        self.snapshots.note_applied(&entries);
        entries.retain(|entry| entry.kind == EntryKind::Command);
        if !entries.is_empty() {
            self.service.apply(&entries, &mut replies).map_err(NodeError::Service)?;
        }
        if replies.len() != entries.len() {
            return Err(NodeError::Replies { commands: entries.len(), replies: replies.len() });
        }
        for (entry, reply) in entries.iter().zip(replies) {
            self.callers.applied(entry.position, reply);
        }
        Ok(true)
    }
}

/// Refuses a service that would hang on this driver.
fn check_service(service: &impl Service) -> Result<(), NodeError> {
    if service.hooks().timing().is_some() {
        return Err(NodeError::UsesTime);
    }
    service.hooks().cannot_apply().map_or(Ok(()), |cause| Err(NodeError::Service(StoreError::Stalled(cause))))
}
