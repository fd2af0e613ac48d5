//! Snapshots in scripts. The service is the list of entries that it has applied, and so is its snapshot.

use synod_transport::host::encode_chunk;
use synod_transport::store::snapshot::{SnapshotMeta, crc32c};
use synod_transport::wire::Writer;

use super::cluster::Cluster;
use super::disk::Snapshot;
use super::problem::Problem;
use super::protocol::Scripted;

impl<P: Scripted> Cluster<P> {
    /// A node takes a snapshot of everything that it has applied.
    pub(super) fn take_snapshot(&mut self, id: u64) -> Result<(), Problem> {
        let process = self.running(id)?;
        let Some(at) = process.applied.last().copied() else { return Err(Problem::NothingApplied(id)) };
        let mut writer = Writer::default();
        process.applied.iter().for_each(|position| writer.position(*position));
        let content = writer.take();
        let (len, checksum) = (content.len() as u64, crc32c(0, &content));
        let configuration = process.host.machine().configuration_at(at.index);
        self.install(id, Snapshot { meta: SnapshotMeta { at, len, checksum, configuration }, content })
    }

    /// Tells the node's machine about its latest snapshot.
    pub(super) fn install(&mut self, id: u64, snapshot: Snapshot) -> Result<(), Problem> {
        let meta = snapshot.meta.clone();
        self.journal().print(format!("  {id} has a snapshot up to {:?}", meta.at));
        if let Some(node) = self.nodes.get_mut(&id) {
            node.snapshot = Some(snapshot);
        }
        self.step(id, |host, now| {
            let stored = meta.len;
            host.snapshot_stored(now, meta, stored)
        })
    }

    /// Sends the snapshots that a node wants to send, and installs those that it has received.
    pub(super) fn exchange_snapshots(&mut self, id: u64) -> Result<(), Problem> {
        let (mut requests, mut received) = (Vec::new(), Vec::new());
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        let Some(process) = &mut node.process else { return Ok(()) };
        process.host.take_chunk_requests(&mut requests);
        process.host.take_received_chunks(&mut received);
        let content = node.snapshot.as_ref().map_or_default(|snapshot| snapshot.content.clone());
        for request in requests {
            let frame = encode_chunk(&request.message, content.clone(), usize::MAX, &mut Writer::default());
            self.send(id, request.to.get(), frame.join());
        }
        for (chunk, content) in received {
            let snapshot = Snapshot { meta: chunk.snapshot, content };
            if let Some(process) = self.nodes.get_mut(&id).and_then(|node| node.process.as_mut()) {
                process.applied = snapshot.applied();
            }
            self.install(id, snapshot)?;
        }
        Ok(())
    }
}
