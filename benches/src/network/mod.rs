//! Measures any [`Transport`] next to bare TCP on loopback. Needs the feature `network`.
//!
//! Two endpoints exchange frames of 64 bytes: one request at a time, 64 at a time, and as a stream in one direction. They run on
//! one thread, and then on a thread each. A lost frame is an error.
//!
//! ```no_run
#![doc = include_str!("../../examples/own_network.rs")]
//! ```

mod bare;
mod host;
mod link;
mod workload;

use anyhow::Result;
use synod_transport::net::{Inbound, Transport};

pub use self::host::Host;
use self::link::{Endpoint, FRAME_BYTES, Link};
use self::workload::{Timing, Workload};
use crate::figure::{Figure, Row};
use crate::runner::in_turns;

/// Connects two hosts, and runs a workload with this many frames.
type Round = Box<dyn Fn(&[Host; 2], Workload, u64) -> Result<Timing>>;

/// The networks to compare.
#[must_use]
pub struct NetworkBench {
    is_quick: bool,
    networks: Vec<(String, Round)>,
}

impl NetworkBench {
    /// Contains only bare TCP, without and with checksums.
    pub fn new() -> Self {
        Self { is_quick: false, networks: Vec::new() }
            .with_links("tokio TCP", bare::connect::<false>)
            .with_links("tokio TCP, CRC-32C", bare::connect::<true>)
    }

    /// Adds a network. `connect` returns an endpoint for each host that can send to the other's id. They may finish connecting
    /// in the background.
    pub fn with<T>(self, name: &str, connect: impl Fn(&Host, &Host) -> Result<(T, T)> + 'static) -> Self
    where
        T: Transport + Inbound + Send + 'static,
    {
        self.with_links(name, move |a, b| {
            let (first, second) = connect(a, b)?;
            Ok((Endpoint::new(first, b.id()), Endpoint::new(second, a.id())))
        })
    }

    fn with_links<L: Link>(
        mut self,
        name: &str,
        connect: impl Fn(&Host, &Host) -> Result<(L, L)> + 'static,
    ) -> Self {
        let round: Round = Box::new(move |[a, b], workload, frames| {
            let (client, server) = connect(a, b)?;
            host::run((a, workload.client(client, frames)), (b, workload.server(server)))
        });
        self.networks.push((name.to_owned(), round));
        self
    }

    /// Runs one short round instead of seven, which only shows that everything works.
    pub fn quick(self, is_quick: bool) -> Self {
        Self { is_quick, ..self }
    }

    /// Measures all networks in turns. [`table::render`](crate::table::render) prints the result.
    pub fn run(&self) -> Result<Vec<Figure>> {
        let echo = |window| Row::table("transport, request and response").with("window", window);
        let (rounds, divisor) = if self.is_quick { (1, 10) } else { (7, 1) };
        let mut figures = Vec::new();
        for (table, workload, frames) in [
            (echo(1), Workload::Echo { window: 1 }, 2500),
            (echo(64), Workload::Echo { window: 64 }, 100_000),
            (Row::table("transport, one way"), Workload::OneWay, 400_000),
        ] {
            for threads in [1, 2] {
                let table = table.clone().with("threads", threads).with("frame bytes", FRAME_BYTES as u64);
                figures.extend(in_turns(&table, rounds, &self.networks, |row, round| {
                    let timing = round(&Host::pair(threads == 1)?, workload, frames / divisor)?;
                    let speed = match workload {
                        Workload::Echo { window: 1 } => row.figure("round trip", timing.wall_ns / 1e3, "us"),
                        _ => row.figure("throughput", 1e3 / timing.wall_ns, "M/s"),
                    };
                    Ok(vec![speed, row.figure("CPU per op", timing.cpu_ns, "ns")])
                })?);
            }
        }
        Ok(figures)
    }
}

impl Default for NetworkBench {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use synod_transport::net::MemNetwork;

    use super::*;

    fn memory(capacity: usize, max_frame_bytes: usize) -> Result<Vec<Figure>> {
        let bench = NetworkBench::new().quick(true).with("memory", move |a, b| {
            let network = MemNetwork::new([a.id(), b.id()], capacity).with_max_frame_bytes(max_frame_bytes);
            Ok((network.endpoint(a.id()).unwrap(), network.endpoint(b.id()).unwrap()))
        });
        bench.run()
    }

    #[test]
    fn a_network_whose_queues_fill_up_is_measured_next_to_tcp() {
        let figures = memory(100, FRAME_BYTES).unwrap();
        assert_eq!(figures.iter().filter(|it| it.metric == "CPU per op").count(), 3 * 2 * 3);
        assert!(figures.iter().all(|it| it.value > 0.0), "{figures:?}");
    }

    #[test]
    fn a_refused_frame_is_an_error() {
        let error = format!("{:#}", memory(100, FRAME_BYTES - 1).unwrap_err());
        assert!(error.contains("memory") && error.contains("over the limit"), "{error}");
    }
}
