//! Arbitrary inputs never make a node panic. Either it continues, or it detects a broken invariant and then refuses all
//! further work.

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::*;
use synod_raft::{Command, Message};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term, WriteId};
use synod_transport::log::{Runs, Span};
use synod_transport::machine::{Effects, Fatal, Input, Machine, Message as _, Role};
use synod_transport::rng::Rng;
use synod_transport::store::Receipt;
use synod_transport::time::Instant;
use synod_transport::wire::{Reader, Writer};

use crate::common::*;

/// How the numbers in a message are chosen.
#[derive(Clone, Copy, Debug)]
enum Style {
    /// Close to the node's own numbers, so that it accepts many messages.
    Near,
    /// Small numbers.
    Small,
    /// Small numbers and the largest ones.
    Wild,
}

struct Generator {
    rng: Rng,
    style: Style,
}

impl Generator {
    fn number(&mut self, near: u64) -> u64 {
        let step = self.rng.below(4);
        match self.style {
            Style::Near => near.saturating_add(step.saturating_sub(1)).saturating_sub(self.rng.below(3)),
            Style::Small => self.rng.below(9),
            Style::Wild => match self.rng.below(8) {
                0 => u64::MAX,
                1 => u64::MAX - 1,
                2 => near,
                _ => self.rng.below(9),
            },
        }
    }

    fn position(&mut self, node: &Node) -> Position {
        let (term, index) = node.last();
        let index = LogIndex::new(self.number(index));
        let actual = node.raft.log().term_at(index).filter(|_| self.rng.below(3) > 0);
        Position { term: actual.unwrap_or(Term::new(self.number(term))), index }
    }

    fn message(&mut self, node: &Node) -> Message {
        let current = node.term();
        let term = Term::new(if self.rng.below(4) > 0 { current } else { self.number(current) });
        let granted = self.rng.below(2) == 0;
        let proposed = Term::new(self.number(current.saturating_add(1)));
        let index = LogIndex::new(self.number(node.last().1));
        let commit = LogIndex::new(self.number(node.commit()));
        match self.rng.below(10) {
            0 => Message::PreVote { term, proposed, last: self.position(node) },
            1 => Message::PreVoteReply { term, proposed, granted },
            2 => Message::Vote { term, last: self.position(node), transfer: self.rng.below(2) == 0 },
            3 => Message::VoteReply { term, granted },
            4 => Message::Append { term, span: self.span(node), commit },
            5 => Message::Appended { term, matched: index },
            6 => Message::Conflict { term, refused: index, hint: self.position(node) },
            7 => Message::Heartbeat { term, commit, round: self.rng.below(3) },
            8 => Message::HeartbeatReply { term, round: self.rng.below(3) },
            _ => Message::Outdated { term },
        }
    }

    fn span(&mut self, node: &Node) -> Span {
        let after = self.position(node);
        let mut runs = Runs::none();
        let mut term = after.term.get();
        for _ in 0..self.rng.below(4) {
            term = term.saturating_add(self.rng.below(2));
            runs.push(Term::new(term), 1 + u32::try_from(self.rng.below(3)).unwrap());
        }
        Span { after, runs }
    }

    fn input(&mut self, node: &Node) -> Input<'_, Message, Command> {
        let tag = Tag::new(self.rng.below(3));
        match self.rng.below(20) {
            0 => Input::Wake,
            1 => Input::Propose { tag, count: u32::try_from(self.rng.below(5)).unwrap(), bytes: 9 },
            2 => Input::Read { tag },
            3 => Input::Command { tag: Tag::ZERO, command: Command::Campaign },
            4 if matches!(self.style, Style::Wild) => {
                Input::Persisted(Receipt::attest(WriteId::new(self.number(1))))
            }
            _ => {
                let from = NodeId::new(self.rng.below(5));
                Input::message(from, self.message(node))
            }
        }
    }
}

/// Encodes and decodes the message. `None` if decoding rejects it.
fn after_transfer(message: &Message) -> Option<Message> {
    let mut writer = Writer::default();
    message.encode(&mut writer);
    let mut reader = Reader::new(writer.take());
    let message = Message::decode(&mut reader).ok()?;
    reader.finish().ok().map(|()| message)
}

struct Outcome {
    node: Node,
    /// The broken invariants that stopped the node.
    reasons: BTreeSet<&'static str>,
    /// How many inputs the node accepted.
    accepted: usize,
    /// How many of them it accepted as the leader.
    led: usize,
}

/// Gives a node this many inputs. If one breaks an invariant, the node must refuse everything from then on. The test
/// continues with a copy from before that input.
fn run(seed: u64, style: Style, steps: usize) -> Outcome {
    let mut generator = Generator { rng: Rng::new(seed), style };
    let setup = match seed % 3 {
        0 => node(1),
        1 => node(1).log(&[1, 1, 2]),
        _ => node(1).base(2, 4).log(&[2, 3, 3]).plain(),
    };
    let mut node = setup.config(|config| config.max_uncommitted = 1000).start();
    let mut outcome = Outcome { node: node.clone(), reasons: BTreeSet::new(), accepted: 0, led: 0 };
    for _ in 0..steps {
        node.now = node.now.plus(Duration::from_millis(generator.rng.below(400)));
        if generator.rng.below(3) == 0 {
            node.try_persist().expect("a working disk breaks no invariant");
        }
        let mut input = generator.input(&node);
        if let Input::Message { from, message, .. } = input {
            let Some(message) = after_transfer(&message) else { continue };
            input = Input::message(from, message);
        }
        let before = node.clone();
        if let Err(fatal) = node.try_step(input.clone()) {
            outcome.reasons.insert(fatal.0);
            refuses_everything(node, fatal);
            node = before;
            continue;
        }
        outcome.accepted += 1;
        outcome.led += usize::from(node.role() == Role::Leader);
        let has_decreased = node.term() < before.term() || node.commit() < before.commit();
        assert!(!has_decreased, "the term or the commit index decreased after {input:?}");
        node.raft.check_invariants().unwrap_or_else(|fatal| panic!("{fatal} after {input:?}"));
        assert!(node.log().is_sorted(), "terms decrease in {:?} after {input:?}", node.log());
    }
    outcome.node = node;
    outcome
}

/// Checks that a stopped node returns the same error for every input, without any effect.
fn refuses_everything(mut node: Node, fatal: Fatal) {
    let state = node.raft.clone();
    let mut effects = Effects::default();
    let inputs = [
        Input::Wake,
        Input::Propose { tag: Tag::new(1), count: 1, bytes: 0 },
        Input::Read { tag: Tag::new(1) },
        Input::Command { tag: Tag::ZERO, command: Command::Campaign },
        Input::Persisted(Receipt::attest(WriteId::new(1))),
        Input::message(NodeId::new(2), outdated(u64::MAX)),
        Input::message(NodeId::new(2), vote(node.term().saturating_add(1), (u64::MAX, u64::MAX))),
    ];
    for input in inputs {
        assert_eq!(node.raft.step(Instant::MAX, input, &mut effects), Err(fatal));
    }
    assert!(effects.send.is_empty() && effects.sealed.is_empty() && effects.events.is_empty());
    assert!(effects.write.is_none());
    assert_eq!(node.raft, state, "the state has not changed");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[synod_slow::slow]
    #[test]
    fn arbitrary_inputs_never_panic(
            seed: u64, style in prop_oneof![Just(Style::Near), Just(Style::Small), Just(Style::Wild)]
        ) {
            let outcome = run(seed, style, 4000);
        prop_assert!(outcome.accepted > 0);
    }
}

/// With these inputs, nodes lead, commit entries, and detect every kind of broken invariant.
#[synod_slow::slow]
#[test]
fn arbitrary_inputs_reach_interesting_states() {
    let mut reasons = BTreeSet::new();
    let (mut accepted, mut led, mut committed) = (0, 0, 0);
    for seed in 0..60 {
        for style in [Style::Near, Style::Small, Style::Wild] {
            let outcome = run(seed, style, 1000);
            reasons.extend(outcome.reasons);
            accepted += outcome.accepted;
            led += outcome.led;
            committed = committed.max(outcome.node.commit());
        }
    }
    assert!(reasons.len() >= 8, "{reasons:?}");
    assert!(
        accepted > 50_000 && led > 1000 && committed > 20,
        "{accepted} accepted, {led} as leader, {committed} committed"
    );
}
