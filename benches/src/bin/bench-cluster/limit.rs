//! The least that a durable, replicated put can cost on this machine.
//!
//! Three threads stand for three nodes. They talk over loopback, sync each batch to a preallocated file, and apply it to a `BTreeMap`. The leader
//! answers once it and one follower have synced. There are no elections, sessions, checksums or snapshots.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow};
use synod::transport::rng::Rng;
use synod_benches::store::device::Device;
use synod_kit::load::Sample;

use crate::bare::connected_pair;
use crate::workload::{VALUE_BYTES, Workload};

const KEY_BYTES: usize = 16;
const PUT_BYTES: usize = KEY_BYTES + VALUE_BYTES;
const REPLY_BYTES: usize = 8;
const LOG_BYTES: usize = 64 << 20;

struct Node {
    log: Device,
    map: BTreeMap<[u8; KEY_BYTES], Box<[u8]>>,
    batch: Vec<u8>,
}

/// Each batch has one put of every caller.
pub(crate) fn round(directory: &Path, workload: Workload, time: Duration) -> Result<Sample> {
    let callers = usize::try_from(workload.callers)?;
    let node = || Node::new(directory, workload.keys, callers);
    let (leader, first, second) = (node()?, node()?, node()?);
    let ((mut client, server), one, two) = (connected_pair()?, connected_pair()?, connected_pair()?);
    let threads = [
        std::thread::spawn(move || leader.lead(server, [one.0, two.0])),
        std::thread::spawn(move || first.follow(one.1)),
        std::thread::spawn(move || second.follow(two.1)),
    ];
    let (mut batch, mut replies, mut rng) = (Vec::new(), vec![0; callers * REPLY_BYTES], Rng::new(1));
    let sample = Sample::of(time, || {
        batch.clear();
        for _ in 0..callers {
            batch.extend_from_slice(&key(rng.next_u64() % workload.keys));
            batch.extend_from_slice(&[7; VALUE_BYTES]);
        }
        Ok(client.write_all(&batch).and_then(|()| client.read_exact(&mut replies))?)
    });
    drop(client);
    for thread in threads {
        thread.join().map_err(|_| anyhow!("a node has panicked"))??;
    }
    sample.map(|it| Sample { requests: it.requests * workload.callers, ..it })
}

impl Node {
    fn new(directory: &Path, keys: u64, callers: usize) -> io::Result<Self> {
        let map = (0..keys).map(|number| (key(number), [0; VALUE_BYTES].into())).collect();
        Ok(Self { log: Device::create(directory, LOG_BYTES)?, map, batch: vec![0; callers * PUT_BYTES] })
    }

    fn lead(mut self, mut client: TcpStream, [mut first, mut second]: [TcpStream; 2]) -> io::Result<()> {
        let replies = vec![0; self.batch.len() / PUT_BYTES * REPLY_BYTES];
        while self.receive(&mut client)? {
            first.write_all(&self.batch)?;
            second.write_all(&self.batch)?;
            self.log.append(&self.batch)?;
            first.read_exact(&mut [0])?;
            self.apply();
            client.write_all(&replies)?;
            second.read_exact(&mut [0])?;
        }
        Ok(())
    }

    fn follow(mut self, mut leader: TcpStream) -> io::Result<()> {
        while self.receive(&mut leader)? {
            self.log.append(&self.batch)?;
            leader.write_all(&[1])?;
            self.apply();
        }
        Ok(())
    }

    /// Returns false at the end of the round.
    fn receive(&mut self, from: &mut TcpStream) -> io::Result<bool> {
        match from.read_exact(&mut self.batch) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
            read => read.map(|()| true),
        }
    }

    fn apply(&mut self) {
        for (key, value) in self.batch.chunks(PUT_BYTES).filter_map(<[u8]>::split_first_chunk) {
            self.map.insert(*key, value.into());
        }
    }
}

fn key(number: u64) -> [u8; KEY_BYTES] {
    u128::from(number).to_be_bytes()
}
