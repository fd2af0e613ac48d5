//! The driver's side of the network: frames to and from the machine, and parts of snapshots.

use core::task::{Context, Poll};

use synod_transport::host::HostError;
use synod_transport::ids::NodeId;
use synod_transport::machine::Machine;
use synod_transport::net::{Class, Closed, Frame, Inbound, SendError, Transport};
use synod_transport::service::Service;
use synod_transport::store::LogStore;
use synod_transport::time::Instant;

use super::Driver;
use crate::error::NodeError;
use crate::status::Counters;
use crate::timer::Timer;

impl<M, S, N, V> Driver<M, S, N, V>
where
    M: Machine,
    S: LogStore,
    N: Transport + Inbound,
    V: Service + Send + 'static,
{
    /// Passes received frames to the machine. This reads the clock after taking the frames, because the process may be paused at any moment, and
    /// leases require that no frame or read is handled as if it had arrived before a pause.
    pub(super) fn take_frames(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<bool, NodeError> {
        if !self.host.has_room() {
            return Ok(false);
        }
        if let Some(early) = self.snapshots.early.release() {
            self.frames.insert(0, early);
        }
        if self.frames.is_empty() {
            match self.network.poll_recv(cx, &mut self.frames, self.options.max_batch) {
                Poll::Ready(Err(Closed)) => return Err(Closed.into()),
                Poll::Ready(Ok(_)) | Poll::Pending => {}
            }
        }
        if self.frames.is_empty() {
            return Ok(false);
        }
        let now = timer.now();
        // A report that waits for its turn is older than these frames.
        if self.hurry_failover(now)? {
            return Ok(true);
        }
        let mut taken = 0;
        let mut outcome = Ok(());
        for received in &mut self.frames {
            if !self.host.has_room() {
                break;
            }
            taken += 1;
            if self.snapshots.early.hold::<M::Message>(received, self.options.max_chunks) {
                continue;
            }
            self.counters.frames_in += 1;
            self.counters.bytes_in += received.bytes.len() as u64;
            match self.host.receive(now, received.from, core::mem::take(&mut received.bytes)) {
                Ok(()) => {}
                Err(error) if error.is_transient() => {
                    self.counters.frames_unreadable += 1;
                    tracing::warn!(node = %self.host.machine().id(), %error, "dropped a frame");
                }
                Err(error) => {
                    outcome = Err(error.into());
                    break;
                }
            }
        }
        self.frames.drain(..taken);
        outcome.map(|()| taken > 0)
    }

    /// Tells the machine that a peer is down, but only after all buffered frames. A late frame would make the peer look alive again.
    pub(super) fn take_peer_down(&mut self, now: Instant, cx: &mut Context<'_>) -> Result<bool, HostError> {
        if !self.frames.is_empty() || !self.host.has_room() {
            return Ok(false);
        }
        let Poll::Ready(peer) = self.network.poll_peer_down(cx) else { return Ok(false) };
        self.snapshots.early.forget(peer);
        // A timeout follows each report. A replica that waits for its turn loses the reports about other peers, which are only hints for a leader.
        let is_leader = self.role.2 == Some(peer);
        if !(is_leader || self.timeout_at() <= now) || self.elections.poll_turn(cx, now) {
            self.host.peer_down(now, peer)?;
        } else if is_leader {
            self.elections.down = Some(peer);
        }
        Ok(true)
    }

    pub(super) fn pass_snapshots(&mut self, now: Instant, cx: &mut Context<'_>) -> Result<bool, NodeError> {
        let Self { host, network, counters, options, snapshots, requests, .. } = self;
        let asked = snapshots.take_caller(host, cx, &mut requests.snapshots);
        let mut closed = false;
        let busy = snapshots.run(host, now, cx, options, |to, class, frame| {
            let sent = counters.frames_out;
            closed |= send(network, counters, to, class, frame);
            counters.frames_out > sent
        })?;
        let served = snapshots.serve_callers(host, now);
        if closed { Err(Closed.into()) } else { Ok(asked || busy || served) }
    }

    pub(super) fn send_frames(&mut self) -> Result<(), NodeError> {
        let Self { host, network, counters, options, .. } = self;
        let mut closed = false;
        host.drain_frames(options.max_frame_bytes, |to, class, frame| {
            closed |= send(network, counters, to, class, frame);
        });
        if closed { Err(Closed.into()) } else { Ok(()) }
    }
}

/// Passes a frame to the network. If the network rejects it, the frame is lost, and the protocol will send it again. Returns
/// whether the network is closed.
fn send<N: Transport>(
    network: &mut N,
    counters: &mut Counters,
    to: NodeId,
    class: Class,
    frame: Frame,
) -> bool {
    counters.bytes_out += frame.len() as u64;
    match network.try_send(to, class, frame) {
        Ok(()) => counters.frames_out += 1,
        Err(SendError::Full(_)) => counters.frames_dropped_full += 1,
        Err(SendError::Closed) => return true,
        Err(error) => {
            counters.frames_refused += 1;
            tracing::warn!(%to, ?class, %error, "the network rejected a frame");
        }
    }
    false
}
