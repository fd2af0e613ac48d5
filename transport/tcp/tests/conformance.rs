//! Runs the conformance suite for networks on real sockets.

use std::collections::BTreeMap;

use crate::common::options;
use synod_tcp::{TcpOptions, TcpTransport};
use synod_transport::ids::NodeId;
use synod_transport::net::Class;
use synod_transport::testing::net::{Harness, conformance};
use tokio::runtime::Runtime;

const LIMIT: usize = 3 << 20;

struct Sockets {
    ends: BTreeMap<NodeId, TcpTransport>,
    runtime: Runtime,
}

impl Sockets {
    fn new(ids: &[NodeId], runtime: Runtime, change: impl Fn(&mut TcpOptions)) -> Self {
        let bind = |id: &NodeId| {
            let mut options = options(*id);
            options.max_frame_bytes = LIMIT;
            options.queue_frames = 64;
            change(&mut options);
            (*id, runtime.block_on(TcpTransport::bind(options)).unwrap())
        };
        let mut ends: BTreeMap<_, _> = ids.iter().map(bind).collect();
        let addresses: Vec<_> = ends.iter().map(|(id, end)| (*id, end.local_addr())).collect();
        for (id, end) in &mut ends {
            for (peer, address) in addresses.iter().filter(|(peer, _)| peer != id) {
                end.set_peer(*peer, *address).unwrap();
            }
        }
        for (id, end) in &ends {
            let is_connected = |end: &TcpTransport| {
                ids.iter()
                    .filter(|peer| *peer != id)
                    .all(|peer| Class::ALL.iter().all(|class| end.is_connected(*peer, *class)))
            };
            runtime.block_on(crate::common::within("all connections", end.wait_for(is_connected)));
        }
        Self { ends, runtime }
    }
}

impl Harness for Sockets {
    type Endpoint = TcpTransport;

    fn endpoint(&mut self, id: NodeId) -> &mut TcpTransport {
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

    fn close(&mut self, id: NodeId) -> bool {
        self.runtime.block_on(self.ends.get_mut(&id).unwrap().shutdown());
        true
    }
}

#[test]
fn sockets_pass_the_conformance_suite_on_one_thread() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let tally = conformance(|ids| Sockets::new(ids, runtime(), |_| ()));
    println!("{tally:?}");
    assert!(
        tally.frames > 3000 && tally.full > 100 && tally.too_large == 3 && tally.closed == 1,
        "{tally:?}"
    );
}

#[test]
fn sockets_pass_the_conformance_suite_on_two_threads() {
    let runtime =
        || tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let tally = conformance(|ids| Sockets::new(ids, runtime(), |_| ()));
    println!("{tally:?}");
    assert!(
        tally.frames > 3000 && tally.full > 100 && tally.too_large == 3 && tally.closed == 1,
        "{tally:?}"
    );
}

#[cfg(feature = "tls")]
#[test]
fn tls_passes_the_conformance_suite() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, synod_tcp::Authority::new_secret().unwrap()).unwrap();
    let tls =
        |options: &mut TcpOptions| options.tls = Some(synod_tcp::Tls::from_secret_file(&secret).unwrap());
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let tally = conformance(|ids| Sockets::new(ids, runtime(), tls));
    assert!(
        tally.frames > 3000 && tally.full > 100 && tally.too_large == 3 && tally.closed == 1,
        "{tally:?}"
    );
}
