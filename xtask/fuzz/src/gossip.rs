//! A gossiping node that receives any messages and commands, at any time.

use std::time::Duration;

use bytes::Bytes;
use synod_membership::gossip::{Command, Gossip, News, Options, Packet, State};
use synod_transport::ids::{ClusterId, NodeId, Tag};
use synod_transport::machine::{Effects, Event, Input, Machine as _, Message as _};
use synod_transport::time::Instant;
use synod_transport::wire::{Reader, Writer};

use crate::messages::encoded;
use crate::tape::Tape;

const CLUSTER: ClusterId = ClusterId(7);
const ME: NodeId = NodeId::new(1);

/// The input contains a node's settings, and then everything that happens to it. The node never panics or grows without
/// limit, doesn't ask to be woken again and again at the same time, and knows that it is alive. Sometimes, nobody answers in the end. Then
/// it must find out that all others are dead.
pub fn gossip_machine(data: &[u8]) {
    run(data);
}

fn run(data: &[u8]) -> Execution {
    let mut tape = Tape::new(data);
    let mut options = Options::new(ME, Duration::from_millis(10), ([10, 0, 0, 1], 1).into());
    options.cluster = CLUSTER;
    options.seeds = (0..tape.below(3)).map(|id| NodeId::new(2 + u64::from(id))).collect();
    options.max_members = 1 + usize::from(tape.below(60));
    options.period = match tape.below(8) {
        0 => Duration::ZERO,
        1 => Duration::MAX,
        _ => Duration::from_secs(1),
    };
    options.lifeguard = tape.below(4) > 0;
    let (period, ends_alone) = (options.period, tape.below(8) == 0);
    let mut execution = Execution {
        node: Gossip::new(options.clone()),
        options,
        now: Instant::ZERO,
        wake_at: Instant::ZERO,
        is_over: false,
    };
    while !tape.is_over() {
        execution.happens(&mut tape);
    }
    if ends_alone && period == Duration::from_secs(1) {
        execution.stays_alone();
    }
    execution
}

struct Execution {
    node: Gossip,
    options: Options,
    now: Instant,
    wake_at: Instant,
    /// The node has left, or another process uses its id.
    is_over: bool,
}

impl Execution {
    fn happens(&mut self, tape: &mut Tape<'_>) {
        let near = |tape: &mut Tape<'_>| NodeId::new(tape.number(3));
        let command = match tape.below(32) {
            0..=5 => {
                self.now = self.wake_at.max(self.now);
                return self.step(Input::Wake);
            }
            6 => {
                let millis =
                    tape.number(self.options.period.as_millis().try_into().unwrap_or(1000)) % (1 << 40);
                self.now = self.now.plus(Duration::from_millis(millis));
                return self.step(Input::Wake);
            }
            7 => Command::Set { key: text(tape, 65), value: text(tape, 513) },
            8 => Command::SetMetadata(text(tape, 513)),
            9 => Command::Test(near(tape)),
            10 => Command::Forget(near(tape)),
            11 if tape.byte() < 8 => Command::Leave,
            12 => Command::Delete(text(tape, 65)),
            _ => {
                let from = NodeId::new(2 + u64::from(tape.below(5)));
                let message = message(tape);
                return message.into_iter().for_each(|it| self.step(Input::message(from, it)));
            }
        };
        self.step(Input::Command { tag: Tag::new(1), command });
    }

    fn step(&mut self, input: Input<'_, Packet, Command>) {
        let mut effects = Effects::default();
        let has_answer = matches!(&input, Input::Command { command, .. } if *command != Command::Leave);
        self.node.step(self.now, input, &mut effects).expect("no broken invariant");
        let answers = effects
            .events
            .iter()
            .filter(|it| matches!(it, Event::News { answers: Some(_), .. } | Event::Refused { .. }));
        assert!(answers.count() >= usize::from(has_answer), "a command was not answered");
        self.is_over |=
            effects.events.iter().any(|event| matches!(event, Event::News { news: News::Replaced, .. }));
        self.wake_at = effects.wake_at;
        assert!(self.wake_at >= self.now, "the node wants to be woken in the past");
        for sent in &effects.send {
            assert_ne!(sent.to, ME, "the node sent itself a message");
            let bytes = encoded(&sent.message);
            assert!(bytes.len() <= self.options.message_bytes, "{} bytes: {sent:?}", bytes.len());
            assert_eq!(Packet::decode(&mut Reader::new(bytes)).as_ref(), Ok(&sent.message));
        }
        let me = self.node.member(ME).expect("a node knows itself");
        self.is_over |= me.state == State::Left;
        assert!(self.is_over || me.state == State::Alive, "the node believes that it is {}", me.state);
        // Members that return are welcome even if there are too many.
        let live = self.live();
        assert!(live <= 2 * self.options.max_members + 32, "{live} live members");
        // Lost members stay for 60 periods, unless there are more than may be live.
        assert!(self.node.members().count() <= live + live.max(self.options.max_members).max(32) + 1);
    }

    fn live(&self) -> usize {
        self.node.members().filter(|it| it.state.is_live()).count()
    }

    /// From now on, only time passes.
    fn stays_alone(&mut self) {
        let mut wakes = 0;
        let end = self.now.plus(self.options.period * 4000);
        while !self.is_over && self.now < end && self.live() > 1 {
            self.now = self.wake_at.max(self.now);
            self.step(Input::Wake);
            assert!(self.wake_at > self.now, "the node wants to be woken again at the same time");
            wakes += 1;
        }
        assert!(wakes < 100_000, "woken {wakes} times");
        assert!(
            self.is_over || self.now == Instant::MAX || self.live() == 1,
            "silent members count as alive for ever"
        );
    }
}

fn text(tape: &mut Tape<'_>, most: usize) -> Bytes {
    let len = usize::try_from(tape.number(2)).map_or(most, |len| len.min(most));
    vec![b'x'; len].into()
}

/// Any message that a decoder accepts, usually from this cluster.
fn message(tape: &mut Tape<'_>) -> Option<Packet> {
    let mut out = Writer::default();
    out.u128(if tape.byte() < 250 { CLUSTER.0 } else { 8 });
    out.u64(tape.number(0));
    let rank = |tape: &mut Tape<'_>, out: &mut Writer| {
        out.u64(tape.number(10));
        out.u32(u32::try_from(tape.number(0)).unwrap_or(u32::MAX));
        let state = tape.below(8) % 4;
        out.u8(state);
        state
    };
    let kind = tape.below(9);
    out.u8(kind);
    match kind {
        0 | 1 | 3 => out.u32(tape.below(4).into()),
        2 => {
            out.u32(tape.u32());
            out.u64(tape.number(2));
        }
        4 => {
            out.u64(tape.number(0));
            let count = tape.below(9);
            out.u32(count.into());
            for _ in 0..count {
                out.u64(tape.number(3));
                rank(tape, &mut out);
            }
        }
        5 => {
            out.bool(tape.flag());
            let count = tape.below(9);
            out.u32(count.into());
            (0..count).for_each(|_| out.u64(tape.number(3)));
        }
        7 => {
            out.bool(tape.flag());
            (0..16).for_each(|_| out.u64(tape.number(0)));
        }
        8 => values(tape, &mut out)?,
        _ => {}
    }
    let count = tape.below(5);
    out.u16(count.into());
    for _ in 0..count {
        let id = tape.number(3);
        out.u64(id);
        let state = rank(tape, &mut out);
        out.u8(4);
        out.raw(&[10, 0, 0, 1]);
        out.u16(u16::try_from(id).unwrap_or(0));
        let metadata = text(tape, 512);
        out.u16(u16::try_from(metadata.len()).ok()?);
        out.raw(&metadata);
        if state == State::Suspect as u8 {
            out.u64(tape.number(3));
        }
    }
    let count = tape.below(3);
    out.u16(count.into());
    (0..count).try_for_each(|_| entry(tape, &mut out))?;
    Some(Packet::decode(&mut Reader::new(out.take())).expect("valid"))
}

/// A few writes, slices, wanted writes and deleted writes of a few processes. It is short enough to be passed on.
fn values(tape: &mut Tape<'_>, out: &mut Writer) -> Option<()> {
    let dot = |tape: &mut Tape<'_>, out: &mut Writer| {
        let parts = [tape.below(2).into(), tape.below(2).into(), tape.number(3)];
        parts.into_iter().for_each(|it| out.u64(it));
        parts[2]
    };
    out.u64(tape.number(0));
    out.u64(tape.number(0));
    out.u64(tape.number(3));
    let writes = tape.below(2);
    out.u16(writes.into());
    for _ in 0..writes {
        dot(tape, out);
        entry(tape, out)?;
    }
    let slices = tape.below(3);
    out.u16(slices.into());
    for _ in 0..slices {
        let first = dot(tape, out);
        let last = first.saturating_add(tape.number(3));
        let kept = Vec::from_iter((first..=last).take(4).filter(|_| tape.flag()));
        out.u64(last);
        out.u8(u8::try_from(kept.len()).ok()?);
        kept.into_iter().for_each(|it| out.u64(it));
    }
    for _list in ["wanted", "gone"] {
        let count = tape.below(3);
        out.u16(count.into());
        (0..count).for_each(|_| _ = dot(tape, out));
    }
    Some(())
}

fn entry(tape: &mut Tape<'_>, out: &mut Writer) -> Option<()> {
    for most in [64, 512] {
        let text = text(tape, most);
        out.u16(u16::try_from(text.len()).ok()?);
        out.raw(&text);
    }
    out.u64(tape.number(1));
    out.u64(tape.number(3));
    Some(())
}

/// Executions with messages of all kinds.
pub fn gossip_machine_seeds() -> Vec<Vec<u8>> {
    let whole: Vec<u8> = (0..=255).collect();
    let reversed: Vec<u8> = whole.iter().rev().copied().collect();
    // Others join through message 6 ("news") with one live member, and then time passes.
    let settings = [1, 59, 2, 1, 0];
    let join = |id: u8| vec![20, 0, 0, 0, 6, 1, id, 10, 0, 0, 0, 0];
    let joined = [settings.to_vec(), join(2), join(3), join(4), vec![0; 20]].concat();
    vec![joined, [whole.clone(), reversed.clone()].concat(), [reversed, whole].concat()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_contain_nodes_with_company() {
        let most = gossip_machine_seeds().iter().map(|seed| run(seed).node.members().count()).max();
        assert!(most > Some(3), "{most:?}");
    }
}
