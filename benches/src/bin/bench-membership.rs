//! Measures the CPU time of groups in which nothing happens.

use anyhow::{Result, ensure};
use clap::Parser;
use synod_benches::figure::{Figure, Row};
use synod_benches::measure::{Effort, number};
use synod_benches::membership::fleet::{Fleet, Node, Out, SECOND};
use synod_benches::membership::ours::Ours;
use synod_benches::membership::peer_foca::Peer;
use synod_benches::membership::scenarios::settled;
use synod_benches::micro::{self, Criterion, Group, group, must, single};
use synod_benches::runner::{print, summarize};

/// Measures groups that watch each other and prints each figure as a line of JSON.
#[derive(Parser, Debug)]
struct Options {
    #[command(flatten)]
    effort: Effort,
    /// For a profiler: only run a group of this many of our nodes, and print no figures.
    #[arg(long)]
    only: Option<u64>,
}

const OURS: &str = "synod-membership";
const FOCA: &str = "foca 2.0, new_lan";
/// How many members are known when they are applied again.
const KNOWN: u64 = 10_000;

fn main() -> Result<()> {
    let options = Options::parse();
    if let Some(nodes) = options.only {
        let mut fleet = settled::<Ours<true>>(nodes, 1)?;
        fleet.run_until(fleet.now() + 1000 * SECOND);
        return Ok(());
    }
    let (most, node_seconds) = if options.effort.quick { (50, 1000) } else { (1000, 10_000) };
    let (mut messages, mut fleets) = (Vec::new(), Vec::new());
    for nodes in [100, most] {
        eprintln!("waiting until groups of {nodes} nodes have converged");
        fleets.push((nodes, settled::<Ours<true>>(nodes, 1)?, settled::<Peer>(nodes, 1)?));
    }
    micro::run(options.effort, |criterion| {
        for (nodes, ours, foca) in &mut fleets {
            let group = &mut group(criterion, format!("membership/nodes={nodes}"), node_seconds);
            messages.push(quiet(group, OURS, ours, *nodes, node_seconds / *nodes)?);
            messages.push(quiet(group, FOCA, foca, *nodes, node_seconds / *nodes)?);
        }
        apply(criterion)
    })?;
    for (nodes, bytes) in [(3, 100), (3, 500), (30, 100), (30, 500), (100, 100), (100, 500)] {
        messages.push(changes(nodes, bytes)?);
    }
    print(&summarize(&messages))
}

/// Runs a group in which nothing happens, and returns how many messages it needs.
fn quiet<N: Node>(
    group: &mut Group<'_>,
    name: &str,
    fleet: &mut Fleet<N>,
    nodes: u64,
    seconds: u64,
) -> Result<Figure> {
    let (start, messages) = (fleet.now(), fleet.messages);
    single(group, name, "CPU per node and second [us]", || fleet.run_until(fleet.now() + seconds * SECOND));
    ensure!(fleet.verdicts.is_empty(), "the group is not quiet");
    let rate = number(fleet.messages - messages) / number(nodes * (fleet.now() - start) / SECOND);
    Ok(Row::new("membership", name).with("nodes", nodes).figure("messages per node and second", rate, "1"))
}

/// Each second, one member changes one of 50 values. Returns the bytes that this adds for each other member, as a multiple of the value.
fn changes(nodes: u64, bytes: u16) -> Result<Figure> {
    const CHANGES: u8 = 200;
    let mut fleet = settled::<Ours<true>>(nodes, 1)?;
    let before = fleet.bytes;
    fleet.run_until(fleet.now() + u64::from(CHANGES) * SECOND);
    let (quiet, before) = (fleet.bytes - before, fleet.bytes);
    for change in 0..CHANGES {
        let (key, value) = (format!("key {}", change % 50), vec![change; bytes.into()]);
        let writer = 1 + u64::from(change) % nodes;
        fleet.call(writer, |node, now, out| node.set(now, key.into(), value.clone().into(), out));
        fleet.run_until(fleet.now() + SECOND);
        ensure!(fleet.nodes().all(|(_, node)| node.has(&value)), "change {change} hasn't reached all");
    }
    let payload = u64::from(CHANGES) * u64::from(bytes) * (nodes - 1);
    let ratio = number((fleet.bytes - before).saturating_sub(quiet)) / number(payload);
    let row = Row::new("membership, changes", OURS).with("nodes", nodes).with("value", u64::from(bytes));
    Ok(row.figure("bytes per byte of a value", ratio, "1"))
}

/// A node hears again what it already knows about all members. Ours has to decode messages, while foca gets values.
fn apply(criterion: &mut Criterion) -> Result<()> {
    const METRIC: &str = "CPU to apply known members again [ms]";
    let group = &mut group(criterion, format!("membership/members={KNOWN}"), 1);
    let ((mut ours, messages), mut foca) = (Ours::<true>::with_members(KNOWN), Peer::new(1, None, 1, KNOWN));
    foca.apply(KNOWN)?;
    let known = [ours.members().len() as u64, foca.members().len() as u64];
    ensure!(known == [KNOWN; 2], "a node doesn't know all members");
    single(group, OURS, METRIC, || {
        let mut out = Out::default();
        messages.iter().for_each(|bytes| ours.receive(0, KNOWN + 1, bytes.clone(), &mut out));
        must(out.verdicts.is_empty().then_some(()));
    });
    single(group, FOCA, METRIC, || must(foca.apply(KNOWN)));
    Ok(())
}
