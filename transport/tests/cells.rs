//! When a host sends answers that depend on a cell.

use core::convert::Infallible;
use core::task::{Context, Waker};

use bytes::Bytes;
use synod_transport::host::Host;
use synod_transport::ids::{LogIndex, NodeId, WriteId};
use synod_transport::machine::{Effects, Fatal, Input, Machine, Message};
use synod_transport::net::Class;
use synod_transport::store::{Cell, HardState, MemLogStore, Write};
use synod_transport::time::Instant;
use synod_transport::wire::{Reader, WireError, Writer};

/// Writes a cell or, with `None`, asks for it. The answer is the same message with the cell's content.
#[derive(Clone, Debug)]
struct Ask(Bytes, Option<HardState>);

impl Message for Ask {
    fn class(&self) -> Class {
        Class::Data
    }
    fn cell(&self) -> Option<&Bytes> {
        Some(&self.0)
    }
    fn encode(&self, _: &mut Writer) {}
    fn decode(_: &mut Reader) -> Result<Self, WireError> {
        Err(WireError::Undefined { field: "message", value: 0 })
    }
}

/// Answers depend on the first write, such as a configuration, and on a cell.
#[derive(Default)]
struct Cells {
    writes: WriteId,
}

impl Machine for Cells {
    type Message = Ask;
    type Command = ();
    type News = Infallible;
    const CELLS: bool = true;

    fn id(&self) -> NodeId {
        NodeId::new(1)
    }

    fn step(
        &mut self,
        _: Instant,
        input: Input<'_, Ask, ()>,
        effects: &mut Effects<Ask>,
    ) -> Result<(), Fatal> {
        match input {
            Input::Message { message: Ask(key, Some(head)), .. } => {
                self.writes = self.writes.next();
                effects.write = Some(Write::new(self.writes));
                effects.cells.push(Cell { key, head, body: Bytes::new() });
            }
            Input::Message { from, message: Ask(key, None), cell, .. } => {
                effects.send_after(WriteId::new(1), from, Ask(key, cell.map(|cell| cell.head)));
            }
            _ => {}
        }
        Ok(())
    }
}

#[test]
fn an_answer_that_waits_for_an_old_write_also_waits_for_its_cell() {
    let mut host = Host::with_cells(Cells::default(), MemLogStore::with_manual_sync(), LogIndex::ZERO);
    let (now, cx) = (Instant::ZERO, &mut Context::from_waker(Waker::noop()));
    let deliver = |host: &mut Host<_, _>, key: &'static str, head| {
        host.deliver(now, NodeId::new(2), Ask(key.into(), head), &mut Vec::new()).unwrap();
    };
    let head = Some(HardState::from_array([7]));
    deliver(&mut host, "configuration", head);
    host.store_mut().sync();
    assert!(host.poll_durable(now, cx).is_ready());
    deliver(&mut host, "cell", head);
    deliver(&mut host, "cell", None);
    assert!(!host.has_outgoing(), "a crash could still undo what the answer says");
    host.store_mut().sync();
    assert!(host.poll_durable(now, cx).is_ready());
    assert!(host.has_outgoing());
}
