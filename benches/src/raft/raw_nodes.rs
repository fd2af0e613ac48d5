//! Our protocols in a user's own event loop. Unlike the peers, a [`RawNode`] also encodes and decodes its messages.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use synod_transport::quorum::Static;
use synod_transport::replication::ReplicatedLog;
use synod_transport::store::MemLogStore;
use synod_transport::{Output, RawNode};

use super::{Cluster, NODES, command};

pub(super) struct RawNodes<M: ReplicatedLog<Static>> {
    nodes: Vec<RawNode<M, MemLogStore>>,
    /// The frames for each node, with their senders.
    inboxes: [VecDeque<(u64, Bytes)>; NODES],
    applied: [u64; NODES],
    messages: u64,
    command: Bytes,
    now: Duration,
    has_leader: bool,
}

impl<M: ReplicatedLog<Static>> RawNodes<M> {
    /// Only the first node gets ticks, so it becomes the leader.
    pub(super) fn new(payload: usize) -> Result<Self> {
        let ids = (1..).take(NODES);
        let nodes = ids.clone().map(|id| RawNode::new(id, ids.clone(), MemLogStore::new()));
        let mut it = Self {
            nodes: nodes.collect::<Result<_, _>>()?,
            inboxes: Default::default(),
            applied: [0; NODES],
            messages: 0,
            command: command(payload),
            now: Duration::ZERO,
            has_leader: false,
        };
        for _ in 0..100 {
            it.turn()?;
            if it.has_leader {
                return Ok(Self { messages: 0, ..it });
            }
        }
        bail!("the raw nodes elected nobody")
    }

    /// One node handles its frames, and then its outputs are carried out.
    fn run(&mut self, at: usize) -> Result<()> {
        let node = self.nodes.get_mut(at).context("three nodes")?;
        for (from, frame) in self.inboxes.get_mut(at).context("three inboxes")?.drain(..) {
            node.receive(self.now, from, frame)?;
        }
        while let Some(output) = node.next_output()? {
            match output {
                Output::Send { to, frame } => {
                    let inbox = self.inboxes.get_mut(usize::try_from(to)? - 1).context("an unknown node")?;
                    inbox.push_back((at as u64 + 1, frame));
                    self.messages += 1;
                }
                Output::Apply { .. } => *self.applied.get_mut(at).context("three counters")? += 1,
                Output::Leader { leader, .. } => self.has_leader = leader == Some(1),
                Output::Refused { reason, .. } => bail!("a command was refused: {reason:?}"),
                _ => {}
            }
        }
        Ok(())
    }
}

impl<M: ReplicatedLog<Static>> Cluster for RawNodes<M> {
    fn propose(&mut self, count: u64) -> Result<()> {
        let leader = self.nodes.first_mut().context("three nodes")?;
        for _ in 0..count {
            leader.propose(self.now, self.command.clone())?;
        }
        Ok(())
    }

    fn turn(&mut self) -> Result<()> {
        let before = self.messages;
        (0..NODES).chain([0]).try_for_each(|at| self.run(at))?;
        if self.messages == before {
            // A real loop would now sleep until the next timer.
            let first = self.nodes.first_mut().context("three nodes")?;
            self.now = self.now.max(first.next_tick());
            first.tick(self.now)?;
        }
        Ok(())
    }

    fn applied(&self) -> [u64; NODES] {
        self.applied
    }

    fn messages(&self) -> u64 {
        self.messages
    }
}
