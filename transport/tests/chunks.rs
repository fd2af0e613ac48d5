//! Which parts of snapshots a host passes on to its driver.

use synod_transport::host::Host;
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::log::Entry;
use synod_transport::machine::{Effects, Input};
use synod_transport::store::MemLogStore;
use synod_transport::store::snapshot::Chunk;
use synod_transport::time::Instant;

use crate::puppet::Note::{self, Part};
use crate::puppet::{Cue, ID, Log, Puppet};

/// Wants to store only what comes from itself.
fn own(_: &mut Log, input: &Cue<'_>, effects: &mut Effects<Note>) {
    match *input {
        Input::Wake => effects.send(ID, Part(Chunk::default())),
        Input::Message { from, .. } => effects.store_chunk |= from == ID,
        _ => {}
    }
}

#[test]
fn a_part_is_stored_only_if_the_machine_wants_this_one() {
    let mut host = Host::new(<Puppet>::new(own), MemLogStore::new(), LogIndex::ZERO);
    host.wake(Instant::ZERO).unwrap(); // its own part comes without bytes
    host.deliver(Instant::ZERO, NodeId::new(2), Part(Chunk::default()), &mut vec![Entry::default()]).unwrap();
    let mut stored = Vec::new();
    host.take_received_chunks(&mut stored);
    assert!(stored.is_empty(), "{stored:?}");
}
