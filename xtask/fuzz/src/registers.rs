//! A node of registers that receives any input that a decoder accepts, from its peers and its callers.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use bytes::Bytes;
use synod_membership::configuration::{Configuration, History};
use synod_paxos::registers::{Change, Command, Message, News, Registers};
use synod_transport::ids::{Ballot, NodeId, Position, Tag, WriteId};
use synod_transport::machine::{Effects, Event, Input, Machine as _, Message as _};
use synod_transport::store::{Cell, LogSummary, Receipt};
use synod_transport::time::Instant;
use synod_transport::wire::Writer;

use crate::driver::{members, voters};
use crate::paxos_machine::ballot;
use crate::paxos_messages::REGISTER_KINDS;
use crate::tape::Tape;

const OWN: NodeId = NodeId::new(1);

/// The input contains the size of a cluster, and then everything that happens to one of its nodes, including restarts. The node never panics,
/// never stops, and can always start from what it has written.
pub fn register_machine(data: &[u8]) {
    run(data);
}

/// Returns how many commands were completed.
fn run(data: &[u8]) -> usize {
    let mut tape = Tape::new(data);
    let founders = History::new(Position::ZERO, voters(1 + u64::from(tape.below(3))));
    let start = |stored: &LogSummary| Registers::new(OWN, founders.clone(), 7, stored).expect("a member");
    let mut execution = Execution {
        node: start(&LogSummary::default()),
        stored: LogSummary::default(),
        cells: BTreeMap::new(),
        now: Instant::ZERO,
        written: WriteId::ZERO,
        own: VecDeque::new(),
        last: Message::new(REGISTER_KINDS[0], 1, Bytes::new()),
        done: 0,
    };
    for _ in 0..200 {
        if tape.is_over() {
            break;
        }
        let command = |command| Input::Command { tag: Tag::ZERO, command };
        match tape.below(12) {
            0 => {
                execution.now = execution.now.plus(Duration::from_millis(u64::from(tape.byte()) * 25));
                execution.step(Input::Wake);
            }
            1 => {
                (execution.node, execution.written) = (start(&execution.stored), WriteId::ZERO);
                execution.own.clear();
                execution.step(Input::Wake);
            }
            2 | 3 => {
                execution.step(command(Command::Register(vec![tape.below(3)].into(), change(&mut tape))));
            }
            4 => {
                let (based_on, goal) = (tape.number(execution.last.version), members(&mut tape));
                execution.step(command(Command::Reconfigure { based_on, goal }));
            }
            5 => execution.step(Input::Persisted(Receipt::attest(execution.written))),
            _ => {
                let (from, message) =
                    (NodeId::new(2 + u64::from(tape.below(4))), execution.message(&mut tape));
                execution.deliver(from, message);
            }
        }
        execution.deliver_own();
    }
    execution.done
}

fn change(tape: &mut Tape<'_>) -> Change {
    match tape.below(3) {
        0 => Change::Read,
        1 => Change::Write(value(tape)),
        _ => Change::CompareAndSet { expect: value(tape), new: value(tape) },
    }
}

/// Nothing, a few bytes, or a view: the highest id, the members, and perhaps their successors.
fn value(tape: &mut Tape<'_>) -> Option<Bytes> {
    match tape.below(8) {
        0 => None,
        len @ 1..=5 => Some(Bytes::copy_from_slice(tape.bytes(usize::from(len) - 1))),
        choice => {
            let mut out = Writer::default();
            out.u64(tape.number(3));
            (5..choice).for_each(|_| members(tape).encode(&mut out));
            Some(out.take())
        }
    }
}

/// A node and its driver, whose disk syncs at once.
struct Execution {
    node: Registers<History>,
    stored: LogSummary,
    cells: BTreeMap<Bytes, Cell>,
    now: Instant,
    written: WriteId,
    /// What the node has sent to itself.
    own: VecDeque<Message>,
    /// The last message that it has sent to a peer.
    last: Message,
    done: usize,
}

impl Execution {
    /// Usually about the same register and ballot as the node's last message.
    fn message(&self, tape: &mut Tape<'_>) -> Message {
        let kind = REGISTER_KINDS[usize::from(tape.below(11))];
        let version = if tape.byte() < 192 { self.last.version } else { tape.number(self.last.version) };
        let key = match tape.byte() {
            0..=191 => self.last.key.clone(),
            len => Bytes::copy_from_slice(tape.bytes(usize::from(len % 3))),
        };
        let (ballot, accepted) = (ballot(tape, self.last.ballot), ballot(tape, Ballot::ZERO));
        Message {
            kind,
            version,
            key,
            ballot,
            accepted,
            accepted_in: tape.number(version),
            value: value(tape),
        }
    }

    fn deliver(&mut self, from: NodeId, message: Message) {
        let cell = if message.wants_next_cell() {
            self.cells.range::<Bytes, _>((Excluded(&message.key), Unbounded)).next().map(|(_, cell)| cell)
        } else {
            self.cells.get(&message.key)
        };
        let cell = cell.cloned().unwrap_or_else(|| Cell::empty(message.key.clone()));
        self.step(Input::Message { from, message, bytes: 0, cell: Some(&cell) });
    }

    fn deliver_own(&mut self) {
        for _ in 0..100_000 {
            let Some(message) = self.own.pop_front() else { return };
            self.deliver(OWN, message);
        }
        panic!("a node talks to itself forever");
    }

    fn step(&mut self, input: Input<'_, Message, Command<Configuration>>) {
        let mut effects = Effects::default();
        assert_eq!(self.node.step(self.now, input, &mut effects), Ok(()));
        assert!(effects.cells.is_empty() || effects.write.is_some(), "cells belong to a write");
        if let Some(write) = effects.write {
            assert_eq!(write.id, self.written.next(), "writes must be numbered without gaps");
            self.written = write.id;
            self.stored.hard_state = write.hard_state.or(self.stored.hard_state);
        }
        self.cells.extend(effects.cells.into_iter().map(|cell| (cell.key.clone(), cell)));
        self.cells.retain(|_, cell| !cell.is_empty());
        let all = Receipt::attest(self.written);
        let opened = effects.sealed.into_iter().map(|it| it.open(&all).expect("it waits for a real write"));
        for sent in effects.send.into_iter().chain(opened) {
            if sent.to == OWN {
                self.own.push_back(sent.message);
            } else {
                self.last = sent.message;
            }
        }
        let is_done = |event: &&Event<_>| matches!(event, Event::News { news: News::Done { .. }, .. });
        self.done += effects.events.iter().filter(is_done).count();
    }
}

/// A single node that writes, restarts, reads and grows, and one of three that writes.
pub fn register_machine_seeds() -> Vec<Vec<u8>> {
    let write = [2, 0, 1, 2, b'x'];
    // From node 2, with the version, key and ballot of the request.
    let answer = |kind: u8| [6, 0, kind, 0, 0, 0, 0, 0, 0];
    let whole: Vec<u8> = (0..=255).collect();
    vec![
        [&[0][..], &write, &[1, 2, 0, 0, 4, 1, 1], &answer(9), &answer(9)].concat(),
        [&[2][..], &write, &answer(3), &answer(5)].concat(),
        whole.iter().rev().copied().collect(),
        whole,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_contain_commands_that_complete() {
        let done: Vec<usize> = register_machine_seeds().iter().map(|seed| run(seed)).collect();
        assert_eq!(done[..2], [2, 1]);
    }
}
