//! When a host sends answers that depend on a cell.

use core::task::{Context, Waker};

use bytes::Bytes;
use synod_transport::host::Host;
use synod_transport::ids::{LogIndex, NodeId, WriteId};
use synod_transport::machine::{Effects, Input};
use synod_transport::store::{Cell, HardState, MemLogStore, Write};
use synod_transport::time::Instant;

use crate::puppet::Note::{self, Ask};
use crate::puppet::{Cue, Log, Puppet};

/// Answers depend on the first write, such as a configuration, and on a cell.
fn cells(log: &mut Log, input: &Cue<'_>, effects: &mut Effects<Note>) {
    match input {
        Input::Message { message: Ask(key, Some(head)), .. } => {
            log.writes = log.writes.next();
            effects.write = Some(Write::new(log.writes));
            effects.cells.push(Cell { key: key.clone(), head: *head, body: Bytes::new() });
        }
        Input::Message { from, message: Ask(key, None), cell, .. } => {
            effects.send_after(WriteId::new(1), *from, Ask(key.clone(), cell.map(|cell| cell.head)));
        }
        _ => {}
    }
}

#[test]
fn an_answer_that_waits_for_an_old_write_also_waits_for_its_cell() {
    let mut host =
        Host::with_cells(Puppet::<true>::new(cells), MemLogStore::with_manual_sync(), LogIndex::ZERO);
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
