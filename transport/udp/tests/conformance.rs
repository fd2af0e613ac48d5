//! Runs the conformance suite for networks on real sockets.

use std::collections::BTreeMap;

use crate::common::options;
use synod_transport::ids::NodeId;
use synod_transport::testing::net::{Harness, conformance};
use synod_udp::{Keys, UdpTransport};
use tokio::runtime::{Builder, Runtime};

const LIMIT: usize = 3 << 20;

struct Sockets {
    ends: BTreeMap<NodeId, UdpTransport>,
    runtime: Runtime,
}

impl Sockets {
    /// The suite fills queues with frames of 1 KiB and expects to hear of it. These frames must use TCP, because datagrams get
    /// lost instead.
    fn new(ids: &[NodeId], runtime: Runtime, keys: Option<&Keys>) -> Self {
        let bind = |id: &NodeId| {
            let mut options = options(*id);
            options.max_datagram_bytes = 512;
            options.max_frame_bytes = LIMIT;
            options.queue_bytes = 32 << 10;
            options.keys = keys.cloned();
            (*id, runtime.block_on(UdpTransport::bind(options)).unwrap())
        };
        let ends: BTreeMap<_, _> = ids.iter().map(bind).collect();
        for (id, end) in &ends {
            for (peer, other) in ends.iter().filter(|(peer, _)| *peer != id) {
                end.peers().set(*peer, other.local_addr()).unwrap();
            }
        }
        Self { ends, runtime }
    }
}

impl Harness for Sockets {
    type Endpoint = UdpTransport;

    fn endpoint(&mut self, id: NodeId) -> &mut UdpTransport {
        self.ends.get_mut(&id).unwrap()
    }

    /// Lets the runtime run all tasks that are ready, and poll the kernel for events.
    fn advance(&mut self) {
        self.runtime.block_on(self.runtime.spawn(tokio::task::yield_now())).unwrap();
    }

    fn patience(&self) -> u32 {
        1_000_000
    }

    fn settling(&self) -> u32 {
        1000
    }

    fn max_frame_bytes(&self) -> Option<usize> {
        Some(LIMIT)
    }

    /// So many small datagrams fit into the kernel's receive buffer. Queues of large frames are full long before.
    fn full_within(&self) -> usize {
        200
    }

    fn close(&mut self, id: NodeId) -> bool {
        self.runtime.block_on(self.ends.get_mut(&id).unwrap().shutdown());
        true
    }
}

fn passes(runtime: impl Fn() -> Runtime, keys: Option<&Keys>) {
    let tally = conformance(|ids| Sockets::new(ids, runtime(), keys));
    println!("{tally:?}");
    assert!(
        tally.frames > 3000 && tally.full > 100 && tally.too_large == 3 && tally.closed == 1,
        "{tally:?}"
    );
}

#[test]
fn sockets_pass_the_conformance_suite_on_one_thread() {
    passes(|| Builder::new_current_thread().enable_all().build().unwrap(), None);
}

#[test]
fn sockets_pass_the_conformance_suite_on_two_threads() {
    let keys = Keys::new("a key for this test").unwrap();
    passes(|| Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap(), Some(&keys));
}
