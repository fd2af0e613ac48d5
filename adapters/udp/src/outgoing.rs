//! Large frames on their way to others. While there are frames for a peer and class, a task sends one after the other.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use synod_transport::ids::NodeId;
use synod_transport::net::{Class, Frame, SendError};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::shared::{Shared, Transfers};
use crate::stream::{self, Header};

type Lane = (NodeId, Class);

pub(crate) struct Outgoing {
    queues: Arc<Queues>,
    tasks: JoinSet<()>,
    runtime: Handle,
}

impl Outgoing {
    pub(crate) fn new(shared: Arc<Shared>, runtime: Handle) -> Self {
        let transfers = Transfers::new(shared.options.max_transfers);
        let queues = Arc::new(Queues { shared, transfers, state: Mutex::default() });
        Self { queues, tasks: JoinSet::new(), runtime }
    }

    pub(crate) fn push(&mut self, to: NodeId, class: Class, frame: Frame) -> Result<(), SendError> {
        let lane = (to, class);
        if self.queues.push(lane, frame)? {
            while self.tasks.try_join_next().is_some() {}
            let task = self.queues.shared.peers.track(Arc::clone(&self.queues).send_all(lane));
            self.tasks.spawn_on(task, &self.runtime);
        }
        Ok(())
    }

    pub(crate) fn poll_ready(&self, cx: &Context<'_>, to: NodeId, class: Class) -> Poll<()> {
        let mut state = self.queues.lock();
        if self.queues.has_room(&state, (to, class)) {
            return Poll::Ready(());
        }
        if !state.senders.iter().any(|waker| waker.will_wake(cx.waker())) {
            state.senders.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Drops all waiting frames, and wakes everyone who waits for room.
    pub(crate) async fn shutdown(&mut self) {
        self.tasks.shutdown().await;
        let state = core::mem::take(&mut *self.queues.lock());
        state.senders.into_iter().for_each(Waker::wake);
    }
}

struct Queues {
    shared: Arc<Shared>,
    transfers: Transfers,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// There is one while a task sends its frames.
    queues: BTreeMap<Lane, Queue>,
    /// Who waits for room in any queue.
    senders: Vec<Waker>,
}

#[derive(Default)]
struct Queue {
    frames: VecDeque<Frame>,
    bytes: usize,
}

impl Queues {
    /// Returns whether a new task must send this frame.
    fn push(&self, lane: Lane, frame: Frame) -> Result<bool, SendError> {
        let mut state = self.lock();
        if !self.has_room(&state, lane) {
            return Err(SendError::Full(lane.0));
        }
        let is_new = !state.queues.contains_key(&lane);
        let queue = state.queues.entry(lane).or_default();
        queue.bytes += frame.len();
        queue.frames.push_back(frame);
        Ok(is_new)
    }

    /// The next frame to send. If there is none, the task must end.
    fn pop(&self, lane: Lane) -> Option<Frame> {
        let mut state = self.lock();
        let queue = state.queues.get_mut(&lane)?;
        let frame = queue.frames.pop_front();
        match &frame {
            Some(frame) => queue.bytes -= frame.len(),
            None => drop(state.queues.remove(&lane)),
        }
        let senders = core::mem::take(&mut state.senders);
        drop(state);
        senders.into_iter().for_each(Waker::wake);
        frame
    }

    /// Drops all waiting frames, and returns their number. Otherwise, each of them could wait for a peer that is gone.
    fn clear(&self, lane: Lane) -> u64 {
        let mut state = self.lock();
        state.queues.get_mut(&lane).map_or_default(core::mem::take).frames.len() as u64
    }

    async fn send_all(self: Arc<Self>, lane: Lane) {
        let (to, class) = lane;
        while let Some(frame) = self.pop(lane) {
            let mut lost = 0;
            if let Err(error) = self.send(to, class, frame).await {
                tracing::debug!(?to, ?class, "a large frame was not received: {error}");
                lost = 1 + self.clear(lane);
            }
            self.shared.counters.count(|stats| {
                stats.large_sent += u64::from(lost == 0);
                stats.large_lost += lost;
            });
        }
    }

    async fn send(&self, to: NodeId, class: Class, frame: Frame) -> io::Result<()> {
        let Shared { options, keys, peers, .. } = &*self.shared;
        let _transfer = self.transfers.start(class).await?;
        let address = peers.get(to).ok_or(io::ErrorKind::NotFound)?;
        // Encrypt first, because that time would otherwise count towards the receiver's timeout for the handshake.
        let (key, is_encrypted, mut bytes) = (keys.signing(), keys.encrypts(), Vec::new());
        if is_encrypted {
            key.encrypt(stream::FRAME, &frame, &mut bytes)?;
        }
        let frame = if is_encrypted { bytes.into() } else { frame.join() };
        let connect = async {
            let mut stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            let challenge = stream::read_challenge(&mut stream).await?;
            io::Result::Ok((stream, challenge))
        };
        let (mut stream, challenge) = timeout(options.handshake_timeout, connect).await??;
        let (port, len) = (options.listen.port(), u32::try_from(frame.len()).map_err(io::Error::other)?);
        let header = Header { from: options.id, class, port, len, is_encrypted };
        let sending = stream::send(&mut stream, &key, options.cluster, challenge, &header, &frame);
        timeout(options.transfer_timeout, sending).await?
    }

    fn has_room(&self, state: &State, lane: Lane) -> bool {
        state.queues.get(&lane).is_none_or(|queue| queue.bytes < self.shared.options.queue_bytes)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
