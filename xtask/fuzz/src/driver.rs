//! Drives a node of Raft or Multi-Paxos with any input, and checks the rules that both protocols share.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use synod_membership::configuration::{Change, Configuration, History, Member, Request, StoreId};
use synod_transport::ids::{LogIndex, NodeId, Position, Term, WriteId};
use synod_transport::log::{Runs, Span};
use synod_transport::machine::{Effects, Fatal, Input, Machine, Message as _};
use synod_transport::replication::{ReplicatedLog, TermLog};
use synod_transport::store::SnapshotMeta;
use synod_transport::store::snapshot::Chunk;
use synod_transport::time::Instant;

use crate::tape::Tape;

const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

pub(crate) type AnyInput<L> = Input<'static, <L as Machine>::Message, <L as Machine>::Command>;

pub(crate) struct Driver<L: Machine> {
    pub(crate) node: L,
    pub(crate) effects: Effects<L::Message, L::News>,
    /// The newest write that the node requested, and the newest one that it knows to be durable.
    pub(crate) written: WriteId,
    pub(crate) durable: WriteId,
    /// For Paxos: the number in its last poll, question or heartbeat. A fuzzer couldn't guess it.
    pub(crate) question: u64,
    now: Instant,
    applied: LogIndex,
    /// The part of a snapshot that the driver is storing.
    storing: Option<Chunk>,
}

impl<L: ReplicatedLog<History>> Driver<L> {
    pub(crate) fn new(node: L) -> Self {
        Self {
            node,
            effects: Effects::default(),
            written: WriteId::ZERO,
            durable: WriteId::ZERO,
            question: 0,
            now: Instant::ZERO,
            applied: LogIndex::ZERO,
            storing: None,
        }
    }

    /// Returns the node in its last state. `check_sent` sees the effects of each step.
    pub(crate) fn run(
        mut self,
        tape: &mut Tape<'_>,
        input: fn(&mut Self, &mut Tape<'_>) -> AnyInput<L>,
        check_sent: fn(&mut Self),
    ) -> L {
        for _ in 0..400 {
            if tape.is_over() {
                break;
            }
            let next = input(&mut self, tape);
            if let Err(fatal) = self.step(next) {
                for _ in 0..2 {
                    let next = input(&mut self, tape);
                    assert_eq!(self.step(next), Err(fatal), "a node continued after a fatal error");
                }
                break;
            }
            check_sent(&mut self);
            self.effects.send.clear();
            self.effects.sealed.clear();
            self.effects.events.clear();
        }
        self.node
    }

    pub(crate) fn wake_later(&mut self, tape: &mut Tape<'_>) -> AnyInput<L> {
        self.now = self.now.plus(Duration::from_millis(u64::from(tape.byte()) * 10));
        Input::Wake
    }

    pub(crate) fn wake_on_time(&mut self) -> AnyInput<L> {
        self.now = self.effects.wake_at.max(self.now);
        Input::Wake
    }

    /// The driver has taken a snapshot of what it has applied.
    pub(crate) fn own_snapshot(&self, tape: &mut Tape<'_>) -> AnyInput<L> {
        let index = LogIndex::new(tape.number(self.applied.get())).min(self.applied);
        let Some(term) = self.node.log().term_at(index) else { return Input::Wake };
        let (at, len) = (Position { term, index }, tape.byte().into());
        let configuration = self.node.configuration_at(index);
        Input::Snapshot { snapshot: SnapshotMeta { at, len, checksum: 0, configuration }, stored: len }
    }

    /// The driver has stored some bytes of a peer's snapshot.
    pub(crate) fn stored_chunk(&mut self, tape: &mut Tape<'_>) -> AnyInput<L> {
        let Some(Chunk { snapshot, offset }) = self.storing.take() else { return Input::Wake };
        let stored = offset.saturating_add(tape.byte().into()).min(snapshot.len);
        Input::Snapshot { snapshot, stored }
    }

    fn step(&mut self, input: AnyInput<L>) -> Result<(), Fatal> {
        let mut chunk = None;
        match &input {
            Input::Persisted(receipt) => self.durable = self.durable.max(receipt.through()),
            Input::Message { message, .. } => chunk = message.chunk().cloned(),
            _ => {}
        }
        let (term, commit) = (self.node.term(), self.node.commit());
        self.node.step(self.now, input, &mut self.effects)?;
        assert_eq!(self.node.check_invariants(), Ok(()));
        assert!(self.node.term() >= term, "the term or the promised ballot decreased");
        assert!(self.node.commit() >= commit, "the commit index decreased");
        if std::mem::take(&mut self.effects.store_chunk) {
            self.storing = chunk;
        }
        if let Some(write) = self.effects.write.take() {
            assert_eq!(write.id, self.written.next(), "writes must be numbered without gaps");
            self.written = write.id;
        }
        assert!(self.effects.sealed.iter().all(|sealed| sealed.after() <= self.written));
        let (through, commit) = (self.effects.apply_through, self.node.commit());
        assert!((self.applied..=commit).contains(&through), "an uncommitted entry would be applied");
        self.applied = through;
        Ok(())
    }
}

pub(crate) fn voters(count: u64) -> Configuration {
    let members = (1..=count).map(|id| (NodeId::new(id), Member::voter(StoreId(id), ADDRESS)));
    Configuration::new(members).expect("valid members")
}

/// One to five voters.
pub(crate) fn members(tape: &mut Tape<'_>) -> Configuration {
    voters(1 + u64::from(tape.below(5)))
}

/// A change of the members that an operator could request.
pub(crate) fn change(history: &History, tape: &mut Tape<'_>) -> Request {
    let (based_on, members) = history.latest();
    let id = NodeId::new(tape.number(2));
    let change = match tape.below(6) {
        0 => Change::AddLearner { id: members.next_id(), store: StoreId(id.get()), address: ADDRESS },
        1 => Change::Promote(id),
        2 => Change::Demote(id),
        3 => Change::RemoveLearner(id),
        4 => Change::SetVoters { voters: [id, NodeId::new(1)].into(), leaves_itself: tape.flag() },
        _ => Change::LeaveJoint,
    };
    Request { based_on, change }
}

/// Usually a position in the log or close to its end, but sometimes any other.
pub(crate) fn position(log: &TermLog, tape: &mut Tape<'_>) -> Position {
    let last = log.last();
    let index = LogIndex::new(tape.number(last.index.get()));
    let held = log.term_at(index).filter(|_| tape.byte() < 192);
    Position { term: held.unwrap_or_else(|| Term::new(tape.number(last.term.get()))), index }
}

/// Any entries that a decoder accepts: terms rise, and the last index fits into 64 bits.
pub(crate) fn span(log: &TermLog, tape: &mut Tape<'_>) -> Span {
    let after = position(log, tape);
    let mut runs = Runs::none();
    let mut term = after.term.get();
    for _ in 0..tape.below(5) {
        let count = 1 + u32::from(tape.below(4));
        let fits = after.index.get().checked_add(u64::from(runs.count()) + u64::from(count)).is_some();
        if !fits || !runs.push(Term::new(term), count) {
            break;
        }
        term = tape.number(term).max(term);
    }
    Span { after, runs }
}
