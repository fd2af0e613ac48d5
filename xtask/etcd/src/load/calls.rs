//! Workloads of unary calls.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use prost::Message as _;
use synod_etcd::internal::{
    CompactionRequest, Compare, CompareTarget, Done, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};

use crate::load::connection::{COMPACT, Connection, PUT, RANGE, StreamId, TXN};
use crate::load::job::{Job, Operation, Report};
use crate::load::keys::{self, KEYS, Random, VALUE_BYTES};
use crate::load::meter::Meter;
use crate::process::in_parallel;

const FILL_CALLERS: usize = 64;

pub(crate) fn fill(job: &Job, puts: usize, compact_every: usize) -> Result<Report> {
    let (mut connection, mut random) = (Connection::open(&job.address)?, Random(0));
    let (meter, mut pending, mut latencies) = (Meter::start(&job.servers)?, HashMap::new(), Vec::new());
    let (mut numbers, mut compactions) = (0..puts, 0);
    while latencies.len() < puts || compactions > 0 {
        for number in numbers.by_ref().take(FILL_CALLERS - pending.len()) {
            let key = if number < KEYS { number } else { random.below(KEYS) };
            pending.insert(connection.call(PUT, &keys::put(key))?, Instant::now());
        }
        let (stream, response) = connection.receive()?;
        let Some(sent) = pending.remove(&stream) else {
            compactions -= 1;
            continue;
        };
        latencies.push(sent.elapsed());
        if latencies.len() % compact_every == 0 && latencies.len() > compact_every {
            compact(&mut connection, revision(response)? - compact_every as i64)?;
            compactions += 1;
        }
    }
    meter.finish(puts, &latencies)
}

/// Each connection has a thread, and an equal share of the callers.
pub(crate) fn measure(
    job: &Job,
    operation: Operation,
    callers: usize,
    connections: usize,
    seconds: f64,
) -> Result<Report> {
    let revisions = if matches!(operation, Operation::Swap) { revisions(job)? } else { Vec::new() };
    let open = |_| {
        let connection = Connection::open(&job.address)?;
        Ok(Callers { connection, operation, revisions: revisions.clone() })
    };
    let groups = (0..connections).map(open).collect::<Result<Vec<_>>>()?;
    let meter = Meter::start(&job.servers)?;
    let end = Instant::now() + Duration::from_secs_f64(seconds);
    let run =
        |(first, group): (usize, Callers)| group.run((first..callers).step_by(connections), callers, end);
    let latencies = in_parallel(groups.into_iter().enumerate(), run)?.concat();
    meter.finish(latencies.len(), &latencies)
}

pub(crate) fn compact(connection: &mut Connection, revision: i64) -> Result<StreamId> {
    connection.call(COMPACT, &CompactionRequest { revision, physical: false })
}

/// The revision in the header of any response.
pub(crate) fn revision(response: Bytes) -> Result<i64> {
    Ok(Done::decode(response)?.header.context("a response has no header")?.revision)
}

/// The revision of each key's last change.
fn revisions(job: &Job) -> Result<Vec<i64>> {
    let mut connection = Connection::open(&job.address)?;
    let all = RangeRequest { key: keys::FIRST, range_end: keys::END, keys_only: true, ..Default::default() };
    connection.call(RANGE, &all)?;
    let found = RangeResponse::decode(connection.receive()?.1)?.kvs;
    ensure!(found.len() == KEYS, "the server has {} keys", found.len());
    Ok(found.iter().map(|kv| kv.mod_revision).collect())
}

/// The callers of one connection.
struct Callers {
    connection: Connection,
    operation: Operation,
    revisions: Vec<i64>,
}

impl Callers {
    /// A caller owns the keys whose numbers equal its own, modulo `all`. Returns the latencies.
    fn run(mut self, own: impl Iterator<Item = usize>, all: usize, end: Instant) -> Result<Vec<Duration>> {
        let (mut idle, mut pending, mut latencies) = (Vec::from_iter(own), HashMap::new(), Vec::new());
        let (mut random, mut now) = (Random(idle.iter().sum::<usize>() as u64), Instant::now());
        loop {
            for caller in idle.drain(..).filter(|_| now < end) {
                let key = random.below(KEYS / all) * all + caller;
                pending.insert(self.send(key)?, (key, now));
            }
            if pending.is_empty() {
                return Ok(latencies);
            }
            let (stream, response) = self.connection.receive()?;
            let (key, sent) = pending.remove(&stream).context("a call has two responses")?;
            self.check(key, response)?;
            now = Instant::now();
            latencies.push(now - sent);
            idle.push(key % all);
        }
    }

    fn send(&mut self, key: usize) -> Result<StreamId> {
        let read = || RangeRequest { key: keys::key(key), ..RangeRequest::default() };
        match self.operation {
            Operation::Put => self.connection.call(PUT, &keys::put(key)),
            Operation::Read => self.connection.call(RANGE, &read()),
            Operation::Swap => {
                let compare = vec![Compare {
                    key: keys::key(key),
                    target: CompareTarget::Mod as i32,
                    mod_revision: *self.revisions.get(key).context("no such key")?,
                    ..Compare::default()
                }];
                let (success, failure) = (vec![keys::put(key).into()], vec![read().into()]);
                self.connection.call(TXN, &TxnRequest { compare, success, failure })
            }
        }
    }

    fn check(&mut self, key: usize, response: Bytes) -> Result<()> {
        match self.operation {
            Operation::Put => ensure!(revision(response)? > KEYS as i64, "a put has an old revision"),
            Operation::Read => {
                let found = RangeResponse::decode(response)?.kvs;
                ensure!(matches!(&*found, [kv] if kv.value.len() == VALUE_BYTES), "a read has got {found:?}");
            }
            Operation::Swap => {
                let TxnResponse { header, succeeded, .. } = TxnResponse::decode(response)?;
                let header = header.filter(|_| succeeded).context("a comparison has failed")?;
                *self.revisions.get_mut(key).context("no such key")? = header.revision;
            }
        }
        Ok(())
    }
}
