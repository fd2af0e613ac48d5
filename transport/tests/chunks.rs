//! Which parts of snapshots a host passes on to its driver.

use core::convert::Infallible;

use synod_transport::host::Host;
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::log::Entry;
use synod_transport::machine::{Effects, Fatal, Input, Machine, Message};
use synod_transport::net::Class;
use synod_transport::store::MemLogStore;
use synod_transport::store::snapshot::Chunk;
use synod_transport::time::Instant;
use synod_transport::wire::{Reader, WireError, Writer};

#[derive(Clone, Debug, Default)]
struct Part(Chunk);

impl Message for Part {
    fn class(&self) -> Class {
        Class::Bulk
    }
    fn chunk(&self) -> Option<&Chunk> {
        Some(&self.0)
    }
    fn encode(&self, out: &mut Writer) {
        self.0.encode(out);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Chunk::decode(from).map(Self)
    }
}

/// Wants to store only what comes from itself.
struct Own;

impl Machine for Own {
    type Message = Part;
    type Command = ();
    type News = Infallible;

    fn id(&self) -> NodeId {
        NodeId::new(1)
    }

    fn step(
        &mut self,
        _: Instant,
        input: Input<'_, Part, ()>,
        effects: &mut Effects<Part>,
    ) -> Result<(), Fatal> {
        match input {
            Input::Wake => effects.send(self.id(), Part::default()),
            Input::Message { from, .. } => effects.store_chunk |= from == self.id(),
            _ => {}
        }
        Ok(())
    }
}

#[test]
fn a_part_is_stored_only_if_the_machine_wants_this_one() {
    let mut host = Host::new(Own, MemLogStore::new(), LogIndex::ZERO);
    host.wake(Instant::ZERO).unwrap(); // its own part comes without bytes
    host.deliver(Instant::ZERO, NodeId::new(2), Part::default(), &mut vec![Entry::default()]).unwrap();
    let mut stored = Vec::new();
    host.take_received_chunks(&mut stored);
    assert!(stored.is_empty(), "{stored:?}");
}
