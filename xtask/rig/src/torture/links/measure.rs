//! One row: writes the payload while a node is away, slows that node's link down, and lets it catch up.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use synod::Remote;
use tokio::task::JoinSet;

use super::row::Row;
use crate::app::{Command, Store};
use crate::torture::cluster::{Cluster, leader};
use crate::torture::control::{Options, Request, Status};
use crate::torture::disk;
use crate::torture::host::Host;
use crate::torture::link::SlowLink;

const VALUE_BYTES: u64 = 128 << 10;
/// More than any payload has.
const SNAPSHOT_AFTER_COMMANDS: u64 = 300;
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Bytes are counted for this long after the end, because needless copies may still be queued.
const AFTERMATH: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
pub(super) struct Outcome {
    /// From the start of the process.
    pub(super) time: Duration,
    pub(super) sent_bytes: u64,
    /// By the kernels of the other nodes. They are part of the bytes, but no fault of the protocol.
    pub(super) retransmitted_segments: u64,
    /// How many terms have begun.
    pub(super) elections: usize,
    pub(super) problems: Vec<String>,
}

pub(super) fn run(directory: &Path, row: &Row) -> Result<Outcome> {
    let (mut cluster, late, others) = prepare(directory, row)?;
    let before = statuses(&others)?;
    let goal = before.iter().map(|it| it.applied).max().unwrap_or(0);
    let mut terms = Vec::from_iter(before.iter().map(|it| it.term).max());

    let link = SlowLink::create(&cluster.network, late, row.megabits, row.round_trip)?;
    cluster.mark(&format!("{late} begins to catch up"))?;
    let (earlier_segments, begun) = (retransmitted_segments(&mut cluster, &others)?, Instant::now());
    cluster.start(late)?;
    let mut note_terms = |statuses: &[Status]| {
        let highest = statuses.iter().map(|it| it.term).max();
        terms.extend(highest.filter(|term| Some(term) > terms.last()));
    };
    let caught_up = cluster.within(row.timeout(), |_| {
        note_terms(&statuses(&others)?);
        let status: Status = late.ask(&Request::Status)?;
        ensure!(
            status.is_joined && status.applied >= goal,
            "it has applied {} of {goal} entries",
            status.applied
        );
        Ok(status)
    })?;
    let time = begun.elapsed();
    cluster.wait(AFTERMATH)?;
    note_terms(&statuses(&others)?);

    let mut problems = std::mem::take(&mut cluster.problems);
    match caught_up {
        Ok(status) if row.by_snapshot == (status.executed < row.payload_bytes() / VALUE_BYTES) => {}
        Ok(status) => {
            problems.push(format!("it went the other way, and executed {} commands", status.executed));
        }
        Err(_) => problems.push("unfinished".to_owned()),
    }
    let retransmitted_segments = retransmitted_segments(&mut cluster, &others)? - earlier_segments;
    Ok(Outcome {
        time,
        retransmitted_segments,
        sent_bytes: link.sent_bytes(&cluster.network)?,
        elections: terms.len() - 1,
        problems,
    })
}

/// Returns the node that lacks the payload, and the two that have it.
fn prepare(directory: &Path, row: &Row) -> Result<(Cluster, Host, Vec<Host>)> {
    let options = Options {
        engine: row.engine,
        snapshot_after_commands: row.by_snapshot.then_some(SNAPSHOT_AFTER_COMMANDS),
        keep_entries: row.by_snapshot.then_some(1),
        ..Options::default()
    };
    let mut cluster = Cluster::create(directory, if row.is_new { 2 } else { 3 }, 1, options)?;
    cluster.start_members()?;
    let formation =
        cluster.within(SETUP_TIMEOUT, |it| it.formation())?.context("the cluster doesn't start")?;
    let follower = cluster.members.iter().copied().find(|host| Some(*host) != leader(&formation));
    let late = follower.filter(|_| !row.is_new).unwrap_or(cluster.spare);
    cluster.kill(late);
    let others = Vec::from_iter(cluster.members.iter().copied().filter(|host| *host != late));
    write(&cluster.remote(&others)?, row).context("cannot write the payload")?;
    if row.by_snapshot {
        let have_snapshots = |_: &mut Cluster| others.iter().try_for_each(|host| has_snapshot(*host, row));
        cluster.within(SETUP_TIMEOUT, have_snapshots)??;
    }
    // Meanwhile, the log is purged.
    cluster.wait(Duration::from_secs(1))?;
    Ok((cluster, late, others))
}

#[tokio::main(flavor = "current_thread")]
async fn write(remote: &Remote, row: &Row) -> Result<()> {
    let client = remote.client::<Store>().with_timeout(SETUP_TIMEOUT);
    let (value, count) = ("x".repeat(usize::try_from(VALUE_BYTES)?), row.payload_bytes() / VALUE_BYTES);
    for key in 0..count {
        client.call(&Command::Put { key: key.to_string(), value: value.clone() }).await?;
    }
    let mut padding = JoinSet::new();
    for client in (count..SNAPSHOT_AFTER_COMMANDS).filter(|_| row.by_snapshot).map(|_| client.clone()) {
        padding.spawn(async move { client.call(&Command::Nothing).await.map(drop) });
    }
    Ok(padding.join_all().await.into_iter().collect::<Result<(), _>>()?)
}

fn has_snapshot(host: Host, row: &Row) -> Result<()> {
    let is_whole = |path: &Path| path.metadata().is_ok_and(|it| it.len() >= row.payload_bytes());
    ensure!(
        disk::files(&host.data().join("snapshot"))?.iter().any(|it| is_whole(it)),
        "{host} takes no snapshot"
    );
    Ok(())
}

fn retransmitted_segments(cluster: &mut Cluster, hosts: &[Host]) -> Result<u64> {
    let mut sum = 0;
    for host in hosts {
        let counters = synod_kit::proc::read(cluster.process(*host)?.id(), "net/snmp")?;
        let mut lines = counters.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
        let (names, values) = lines.next().zip(lines.next()).context("the kernel has no TCP counters")?;
        let (_, value) =
            names.zip(values).find(|(name, _)| *name == "RetransSegs").context("no RetransSegs")?;
        sum += value.parse::<u64>()?;
    }
    Ok(sum)
}

fn statuses(hosts: &[Host]) -> Result<Vec<Status>> {
    hosts.iter().map(|host| host.ask(&Request::Status)).collect()
}
