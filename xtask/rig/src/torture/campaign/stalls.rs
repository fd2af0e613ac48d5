//! Faults that a cluster must overcome while they last: writes have to resume in time.

use std::fs::{self, File};
use std::io::{ErrorKind, Read as _, Write as _};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat, open};
use synod_kit::Wait;
use synod_kit::process::append;

use super::scene::{Injected, RECOVERY_TIMEOUT, Scene};
use crate::torture::cluster::{Cluster, leader};
use crate::torture::control::{Request, Status};
use crate::torture::host::Host;
use crate::torture::link::Firewall;

/// Three election timeouts, and six more for a busy machine. It stays below the 10 s after which Linux gives a connection up.
const RESUME_WITHIN: Duration = Duration::from_secs(9);
/// A cluster that misses the bound is watched for this long, to report how slow it is.
const WATCH_FOR: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A part of the warning about a forgotten connection.
const WARNING: &str = "firewall";
/// What a pipe is filled with. No log contains it.
const FILLER: u8 = 0;

/// Half of the time, the leader is killed as well, so that an election needs connections that were idle.
pub(super) fn forgetful_firewall(scene: &mut Scene<'_>) -> Result<Injected> {
    let mut hosts = scene.cluster.members.clone();
    let warnings = count_warnings(scene.cluster)?;
    let killed = leader(scene.formation).filter(|_| scene.rng.below(2) == 0);
    let firewall = Firewall::forget(&scene.cluster.network, &[&hosts[..], &[Host::CLIENT]].concat())?;
    killed.into_iter().for_each(|host| scene.cluster.kill(host));
    hosts.retain(|host| Some(*host) != killed);
    let outcome = expect_writes(scene, &hosts, "the firewall forgot all connections");
    if count_warnings(scene.cluster)? == warnings {
        scene.cluster.problems.push("no node has warned of the forgotten connections".to_owned());
    }
    let election = killed.map_or_default(|host| format!(", and {host} (leader) is killed"));
    Ok(Injected::new(
        format!("{} connections{election}: {outcome}", firewall.connections()),
        move |cluster| {
            firewall.remove(&cluster.network)?;
            killed.map_or(Ok(()), |host| cluster.start(host))
        },
    ))
}

/// The nodes are restarted with a pipe as their standard error, and afterwards with their files again.
pub(super) fn blocked_log(scene: &mut Scene<'_>) -> Result<Injected> {
    let members = scene.cluster.members.clone();
    let pipes = members.iter().map(|host| Pipe::attach(scene.cluster, *host)).collect::<Result<Vec<_>>>()?;
    let elected = scene.cluster.within(RECOVERY_TIMEOUT, |cluster| {
        drain(&pipes)?;
        leader(&cluster.formation()?).context("there is no leader")
    })?;
    let killed = match elected {
        Ok(leader) => leader,
        Err(error) => {
            scene.cluster.problems.push(format!("not healthy after a restart: {error:#}"));
            return Ok(Injected::new("the nodes don't start".to_owned(), Cluster::start_members));
        }
    };
    pipes.iter().try_for_each(Pipe::fill)?;
    scene.cluster.kill(killed);
    let survivors = Vec::from_iter(members.into_iter().filter(|host| *host != killed));
    let outcome = expect_writes(scene, &survivors, "an election began with blocked logs");
    Ok(Injected::new(format!("all nodes, and {killed} (leader) is killed: {outcome}"), move |cluster| {
        // This also shows that the nodes had something to log.
        let logged = cluster.within(RESUME_WITHIN, |_| {
            ensure!(drain(&pipes)? > 0, "no node logs anything once its pipe is read again");
            Ok(())
        })?;
        cluster.problems.extend(logged.err().map(|error| format!("{error:#}")));
        cluster.start_members()
    }))
}

/// Waits until these nodes have written and read in every group, and every client has written. Returns how long that took.
fn expect_writes(scene: &mut Scene<'_>, hosts: &[Host], since: &str) -> String {
    let (recorder, groups) = (scene.recorder, scene.groups);
    let (begun, begun_nanos) = (recorder.stage.at(), recorder.stage.nanos());
    let time_until = |is_done: &dyn Fn() -> bool| {
        let done = || is_done().then(|| recorder.stage.at().saturating_sub(begun)).context("not yet");
        Wait::within(WATCH_FOR).every(POLL_INTERVAL).eventually("writes", done).unwrap_or(WATCH_FOR)
    };
    let writes = |host: &Host| {
        let failures = || host.ask::<Vec<String>>(&Request::ProbeGroups(groups.to_vec()));
        host.ask::<Status>(&Request::Probe).is_ok()
            && (groups.is_empty() || failures().is_ok_and(|it| it.is_empty()))
    };
    let (nodes, clients) = std::thread::scope(|scope| {
        let probes = Vec::from_iter(hosts.iter().map(|host| scope.spawn(|| time_until(&|| writes(host)))));
        let clients = time_until(&|| recorder.journal().last_writes.values().all(|last| *last > begun_nanos));
        (probes.into_iter().map(|it| it.join().unwrap_or(WATCH_FOR)).max().unwrap_or_default(), clients)
    });
    let text = |time: Duration| match time < WATCH_FOR {
        true => format!("after {:.1} s", time.as_secs_f64()),
        false => format!("not within {WATCH_FOR:?}"),
    };
    let outcome = format!("nodes write {}, clients {}", text(nodes), text(clients));
    if nodes.max(clients) > RESUME_WITHIN {
        scene.cluster.problems.push(format!("writes must resume {RESUME_WITHIN:?} after {since}: {outcome}"));
    }
    outcome
}

fn count_warnings(cluster: &Cluster) -> Result<usize> {
    let count = |host: &Host| {
        let log = fs::read_to_string(cluster.log(*host))?;
        Ok(log.lines().filter(|line| line.contains("WARN") && line.contains(WARNING)).count())
    };
    cluster.members.iter().map(count).sum()
}

/// Returns how many bytes the nodes have logged.
fn drain(pipes: &[Pipe]) -> Result<usize> {
    pipes.iter().map(Pipe::drain).sum()
}

/// The standard error of a node. It is a named pipe, so that only our end is non-blocking.
struct Pipe {
    end: File,
    log: File,
}

impl Pipe {
    /// Restarts the node.
    fn attach(cluster: &mut Cluster, host: Host) -> Result<Self> {
        let path = cluster.directory(host).join("stderr.pipe");
        mknodat(CWD, &path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
        let end = open(&path, OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?.into();
        let stderr = File::options().write(true).open(&path)?;
        fs::remove_file(path)?;
        cluster.start_with_stderr(host, stderr)?;
        Ok(Self { end, log: append(&cluster.log(host))? })
    }

    /// Afterwards, not even one byte fits.
    fn fill(&self) -> Result<()> {
        loop {
            match (&self.end).write(&[FILLER]) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                written => written.map(drop)?,
            }
        }
    }

    /// Moves the node's output to its log file, and returns the length.
    fn drain(&self) -> Result<usize> {
        let mut output = Vec::new();
        match (&self.end).read_to_end(&mut output) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            read => read.map(drop)?,
        }
        output.retain(|byte| *byte != FILLER);
        (&self.log).write_all(&output)?;
        Ok(output.len())
    }
}
