//! All floods again, over TCP, against a node in a process with a memory cap.

use std::net::SocketAddr;
use std::process::Stdio;

use futures_util::future::join_all;
use rustix::process::{Resource, Rlimit, setrlimit};
use synod::{Client, MemoryStorage, Remote, Start, Stream};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::wire::{Raw, with_bytes};
use super::{Padding, Sum, Total, builder, soon};
use crate::support::{rerun, role};

const NAME: &str = "deploy::memory::a_node_under_a_memory_cap_survives_ten_times_each_limit";
const LIMIT: usize = 48;
/// The thread that encodes snapshots reserves 256 MiB of it.
const CAP: u64 = 448 << 20;
/// `Padding(1 << 20)` on the wire.
const PADDING: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xffsynod\x03\xff\x07padding\x1a\0\x10\0\0";

#[synod_slow::slow]
#[tokio::test]
async fn a_node_under_a_memory_cap_survives_ten_times_each_limit() {
    if role().is_some() {
        return run_node().await;
    }
    let mut node = rerun(NAME, "node").stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(node.stderr.take().unwrap()).lines();
    let address: SocketAddr = soon(output.next_line()).await.unwrap().unwrap().parse().unwrap();
    let healthy: Client<Sum> = Remote::connect([address.to_string()]).client().with_timeout(super::FOREVER);

    let (mut raw, _) = Raw::greet(Box::new(TcpStream::connect(address).await.unwrap())).await.unwrap();
    assert!(raw.request(&with_bytes(9, PADDING)).await.len() > 1 << 20);

    let floods = async {
        for kind in
            [Flood::Silent, Flood::Idle, Flood::Watchers, Flood::Oversize, Flood::Unfinished, Flood::Replies]
        {
            let streams = flood(kind, address).await;
            let fresh = Remote::connect([address.to_string()]).client::<Sum>().with_timeout(super::FOREVER);
            fresh.call(&1).await.unwrap();
            assert_eq!(fresh.ask(&Padding(1 << 20)).await.unwrap().len(), 1 << 20);
            drop(streams);
        }
    };
    let work = async {
        loop {
            healthy.call(&0).await.unwrap();
        }
    };
    soon(async {
        tokio::select! {
            () = floods => {}
            () = work => {}
            ended = node.wait() => panic!("the node has ended with {ended:?}: {:?}", output.next_line().await),
        }
    })
    .await;
    assert_eq!(healthy.ask(&Total).await, Ok(6));
}

async fn run_node() {
    setrlimit(Resource::Data, Rlimit { current: Some(CAP), maximum: Some(CAP) }).unwrap();
    let node = builder(&MemoryStorage::new()).options(|options| {
        let limits = &mut options.limits;
        (limits.connections, limits.handshakes, limits.watchers, limits.queued_bytes) =
            (LIMIT, LIMIT, LIMIT, 4 << 20);
    });
    let node = node.start(Start::Bootstrap).await.unwrap();
    eprintln!("{}", node.address());
    soon(node.stopped()).await;
}

#[derive(Clone, Copy)]
enum Flood {
    Silent,
    Idle,
    Watchers,
    Oversize,
    Unfinished,
    /// Asks for a gigabyte, and reads nothing.
    Replies,
}

/// The node may close any of these connections at any time, so errors are expected.
async fn flood(kind: Flood, address: SocketAddr) -> Vec<Box<dyn Stream>> {
    let one = async || {
        let stream: Box<dyn Stream> = Box::new(TcpStream::connect(address).await?);
        if matches!(kind, Flood::Silent) {
            return Ok(stream);
        }
        let (mut raw, _) = Raw::greet(stream).await?;
        match kind {
            Flood::Silent | Flood::Idle => {}
            Flood::Watchers => raw.send_many(10 * LIMIT, &[14, 0xff, 0xff, 0xff, 0x7f]).await?,
            Flood::Oversize => {
                raw.0.write_all(&[&(10u32 << 20).to_le_bytes()[..], &vec![0; 10 << 20]].concat()).await?;
            }
            Flood::Unfinished => {
                raw.0.write_all(&[&(1u32 << 20).to_le_bytes()[..], &vec![0; 1_000_000]].concat()).await?;
            }
            Flood::Replies => raw.send_many(1024, &with_bytes(9, PADDING)).await?,
        }
        std::io::Result::Ok(raw.0)
    };
    let count = match kind {
        Flood::Silent | Flood::Idle => 10 * LIMIT,
        Flood::Unfinished => 42,
        Flood::Watchers | Flood::Oversize | Flood::Replies => 1,
    };
    let mut streams = Vec::new();
    for _ in 0..count.div_ceil(LIMIT) {
        streams.extend(join_all((0..count.min(LIMIT)).map(|_| one())).await.into_iter().flatten());
    }
    streams
}
