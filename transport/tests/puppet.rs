//! The protocol for tests of the host. Each test supplies the function that takes its steps.

use std::cell::Cell;
use std::convert::Infallible;

use bytes::Bytes;
use synod_transport::ids::{NodeId, Position, WriteId};
use synod_transport::log::Span;
use synod_transport::machine::{Effects, Fatal, Input, Machine, Message};
use synod_transport::net::Class;
use synod_transport::store::HardState;
use synod_transport::store::snapshot::Chunk;
use synod_transport::time::Instant;
use synod_transport::trace::Value;
use synod_transport::wire::{Reader, WireError, Writer};

thread_local! {
    pub(crate) static LOOKS: Cell<u32> = const { Cell::new(0) };
}

/// Counts how often a machine or message is asked to describe itself.
fn look() {
    LOOKS.set(LOOKS.get() + 1);
}

#[derive(Clone, Debug)]
pub(crate) enum Note {
    Number(u64),
    /// Carries entries, and one more field. Only this message can be encoded.
    Move(Span, u8),
    /// A part of a snapshot.
    Part(Chunk),
    /// Writes a cell or, with `None`, asks for it. The answer is the same message with the cell's content.
    Ask(Bytes, Option<HardState>),
}

impl Message for Note {
    fn class(&self) -> Class {
        match self {
            Self::Number(_) => Class::Control,
            Self::Move(..) | Self::Ask(..) => Class::Data,
            Self::Part(_) => Class::Bulk,
        }
    }
    fn span(&self) -> Option<&Span> {
        if let Self::Move(span, _) = self { Some(span) } else { None }
    }
    fn chunk(&self) -> Option<&Chunk> {
        if let Self::Part(chunk) = self { Some(chunk) } else { None }
    }
    fn cell(&self) -> Option<&Bytes> {
        if let Self::Ask(key, _) = self { Some(key) } else { None }
    }
    fn split(self, keep: u32) -> (Self, Option<Self>) {
        let Self::Move(span, field) = self else { return (self, None) };
        let (head, tail) = span.split(keep);
        (Self::Move(head, field), (!tail.is_empty()).then_some(Self::Move(tail, field)))
    }
    fn encode(&self, out: &mut Writer) {
        let Self::Move(span, field) = self else { panic!("{self:?} has no encoding") };
        span.encode(out);
        out.u8(*field);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(Self::Move(Span::decode(from, 1 << 20)?, from.u8()?))
    }
    fn name(&self) -> &'static str {
        look();
        "Note"
    }
    fn noun(&self) -> &'static str {
        look();
        "NoteRequest"
    }
    fn observe(&self) -> Value {
        look();
        let Self::Number(number) = *self else { return Value::Null };
        Value::record([("number", number.into())])
    }
}

pub(crate) const ID: NodeId = NodeId::new(1);

pub(crate) type Pull = fn(&mut Effects<Note>);
pub(crate) type Cue<'a> = Input<'a, Note, Pull>;
type Script = fn(&mut Log, &Cue<'_>, &mut Effects<Note>);

/// What a script has written so far.
#[derive(Default)]
pub(crate) struct Log {
    pub(crate) last: Position,
    pub(crate) writes: WriteId,
}

/// Follows a script, and counts its steps.
pub(crate) struct Puppet<const CELLS: bool = false> {
    script: Script,
    log: Log,
    steps: u64,
    pub(crate) broken: bool,
}

impl<const CELLS: bool> Puppet<CELLS> {
    pub(crate) fn new(script: Script) -> Self {
        Self { script, log: Log::default(), steps: 0, broken: false }
    }
}

impl<const CELLS: bool> Machine for Puppet<CELLS> {
    type Message = Note;
    type Command = Pull;
    type News = Infallible;
    const CELLS: bool = CELLS;

    fn id(&self) -> NodeId {
        ID
    }

    fn observe(&self) -> Value {
        look();
        Value::record([("steps", self.steps.into())])
    }

    fn observe_command(&self, _: &Pull) -> Value {
        look();
        Value::word("pull")
    }

    fn step(&mut self, _: Instant, input: Cue<'_>, effects: &mut Effects<Note>) -> Result<(), Fatal> {
        self.steps += 1;
        if self.broken {
            return Err(Fatal("as planted"));
        }
        (self.script)(&mut self.log, &input, effects);
        Ok(())
    }
}
