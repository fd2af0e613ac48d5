//! What the tests of the transports on real sockets share.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::hash::{BuildHasher as _, RandomState};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use synod_transport::ids::{ClusterId, NodeId};
use synod_transport::net::{Inbound, Received, Transport};
use synod_transport::testing::net::{Harness, conformance};
use tokio::runtime::{Builder, Runtime};

thread_local! {
    /// Each test has its own cluster. Otherwise, a node could hear one of another test that had the same port earlier.
    static CLUSTER: ClusterId = ClusterId(RandomState::new().hash_one(()).into());
}

pub(crate) const A: NodeId = NodeId::new(1);
pub(crate) const B: NodeId = NodeId::new(2);

/// Only a broken transport takes this long.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) fn cluster() -> ClusterId {
    CLUSTER.with(|it| *it)
}

pub(crate) fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

pub(crate) async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}

pub(crate) async fn receive(at: &mut impl Inbound) -> Received {
    let mut out = Vec::new();
    let received = within("a frame", poll_fn(|cx| at.poll_recv(cx, &mut out, 1))).await;
    assert_eq!(received, Ok(1));
    out.remove(0)
}

/// The longest frame in the conformance suite.
pub(crate) const LIMIT: usize = 3 << 20;

pub(crate) trait Socket: Transport + Inbound {
    /// See [`Harness::full_within`].
    const FULL_WITHIN: usize = 1 << 17;

    async fn shut_down(&mut self);
}

type Connect<'a, T> = &'a dyn Fn(&[NodeId], &Runtime) -> BTreeMap<NodeId, T>;

/// Runs the conformance suite for networks.
pub(crate) fn assert_conforms<T: Socket>(threads: usize, connect: Connect<'_, T>) {
    let tally = conformance(|ids| {
        let mut builder =
            if threads == 1 { Builder::new_current_thread() } else { Builder::new_multi_thread() };
        let runtime = builder.worker_threads(threads).enable_all().build().unwrap();
        Sockets { ends: connect(ids, &runtime), runtime }
    });
    println!("{tally:?}");
    assert!(tally.frames > 3000 && tally.full > 100 && tally.too_large == 3 && tally.closed == 1);
}

struct Sockets<T> {
    ends: BTreeMap<NodeId, T>,
    runtime: Runtime,
}

impl<T: Socket> Harness for Sockets<T> {
    type Endpoint = T;

    fn endpoint(&mut self, id: NodeId) -> &mut T {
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

    fn full_within(&self) -> usize {
        T::FULL_WITHIN
    }

    fn close(&mut self, id: NodeId) -> bool {
        self.runtime.block_on(self.ends.get_mut(&id).unwrap().shut_down());
        true
    }
}
