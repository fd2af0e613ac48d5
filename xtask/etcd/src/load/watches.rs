//! Workloads with watchers.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use prost::Message as _;
use synod_etcd::internal::{WatchCreateRequest, WatchRequest, WatchResponse};

use crate::load::calls::{compact, revision};
use crate::load::connection::{Connection, PUT, StreamId, WATCH};
use crate::load::job::{Job, Report};
use crate::load::keys::{self, KEYS, Random};
use crate::load::meter::Meter;

/// The watchers are spread over this many gRPC streams.
const STREAMS: usize = 10;

const TICK: Duration = Duration::from_millis(10);
const TICKS_PER_SECOND: u32 = 100;
const PUTS_PER_TICK: usize = 10;
const STEADY_WATCHERS: usize = 4;
const COMPACT_EVERY: i64 = 10_000;

pub(crate) fn latency(job: &Job, watchers: usize, share_key: bool, seconds: f64) -> Result<Report> {
    let (keys, mut connection) = (if share_key { 1 } else { watchers }, Connection::open(&job.address)?);
    let streams = watch(&mut connection, watchers, |it| (keys::key(it % keys), Bytes::new()))?;
    let (meter, mut random) = (Meter::start(&job.servers)?, Random(0));
    let (mut puts, mut latencies) = (0, Vec::new());
    while meter.seconds() < seconds {
        let (put, sent) = (keys::put(random.below(keys)), Instant::now());
        connection.call(PUT, &put)?;
        puts += 1;
        // The put's own response is one more message.
        for _ in 0..=watchers / keys {
            let (stream, message) = connection.receive()?;
            if streams.contains(&stream) {
                let events = WatchResponse::decode(message)?.events;
                let is_expected =
                    matches!(&*events, [it] if it.kv.as_ref().is_some_and(|kv| kv.key == put.key));
                ensure!(is_expected, "a watcher has got {events:?}");
                latencies.push(sent.elapsed());
            }
        }
    }
    meter.finish(puts, &latencies)
}

/// A tick begins once the watchers have all events of the last one. After a delay, ticks follow at once until the schedule is met again.
pub(crate) fn steady(
    job: &Job,
    intervals: u32,
    seconds: u32,
    output: &mut dyn FnMut(Report) -> Result<()>,
) -> Result<()> {
    let (mut connection, mut random) = (Connection::open(&job.address)?, Random(0));
    let streams = watch(&mut connection, STEADY_WATCHERS, |_| (keys::FIRST, keys::END))?;
    let (mut due, mut latest, mut next_compaction) = (Instant::now(), 0, 1);
    for _ in 0..intervals {
        let (meter, mut latencies) = (Meter::start(&job.servers)?, Vec::new());
        for _ in 0..seconds * TICKS_PER_SECOND {
            due += TICK;
            thread::sleep(due.saturating_duration_since(Instant::now()));
            for _ in 0..PUTS_PER_TICK {
                connection.call(PUT, &keys::put(random.below(KEYS)))?;
            }
            let (sent, mut missing) = (Instant::now(), PUTS_PER_TICK * (1 + STEADY_WATCHERS));
            while missing > 0 {
                let (stream, message) = connection.receive()?;
                if streams.contains(&stream) {
                    let response = WatchResponse::decode(message)?;
                    ensure!((1..=missing).contains(&response.events.len()), "a watcher has got {response:?}");
                    missing -= response.events.len();
                } else {
                    latencies.push(sent.elapsed());
                    (latest, missing) = (latest.max(revision(message)?), missing - 1);
                }
            }
            if latest >= next_compaction {
                compact(&mut connection, latest - COMPACT_EVERY)?;
                ensure!(!streams.contains(&connection.receive()?.0), "a watcher has got too many events");
                next_compaction = latest + COMPACT_EVERY;
            }
        }
        output(meter.finish(latencies.len(), &latencies)?)?;
    }
    Ok(())
}

/// Creates watchers, and returns their streams. `range` gives each its key and the end of its range.
fn watch(
    connection: &mut Connection,
    watchers: usize,
    range: impl Fn(usize) -> (Bytes, Bytes),
) -> Result<Vec<StreamId>> {
    let streams = (0..STREAMS.min(watchers)).map(|_| connection.open_stream(WATCH));
    let streams = streams.collect::<Result<Vec<_>>>()?;
    for ((key, range_end), stream) in (0..watchers).map(range).zip(streams.iter().cycle()) {
        let request = WatchCreateRequest { key, range_end, ..WatchCreateRequest::default() };
        connection.send(*stream, &WatchRequest::from(request))?;
    }
    for _ in 0..watchers {
        let response = WatchResponse::decode(connection.receive()?.1)?;
        ensure!(response.created && !response.canceled, "a watch was answered with {response:?}");
    }
    Ok(streams)
}
