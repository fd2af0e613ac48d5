//! The life of a cluster of real processes.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use synod_composed::log::SqliteLog;
use synod_kit::{Cluster, Wait, eventually, http, output, ports};
use synod_replica::log::ThreadedLog;
use synod_transport::store::LogStore;

const PROGRAM: &str = env!("CARGO_BIN_EXE_synod-composed");

#[synod_slow::slow]
#[test]
fn raft_keeps_every_write() -> Result<()> {
    keeps_every_write("")
}

#[synod_slow::slow]
#[test]
fn multi_paxos_keeps_every_write() -> Result<()> {
    keeps_every_write("--paxos")
}

#[synod_slow::slow]
#[test]
fn the_public_port_changes_no_members_and_needs_a_secret() -> Result<()> {
    let mut it = Nodes::new("")?;
    let refusal = output(&mut it.cluster.command(PROGRAM, "data --listen 127.0.0.1:0")).unwrap_err();
    ensure!(format!("{refusal:#}").contains("pass --secret-file"), "{refusal:#}");
    it.start(0, "--create")?;
    it.write(0, 1)?;
    for head in ["POST /members", "POST /members/1/promote", "DELETE /members/1"] {
        let response = http::request(it.cluster.address(0), head, "")?;
        ensure!([404, 405].contains(&response.status), "{head}: {response:?}");
    }
    it.call(0, "POST /members/1/promote", "").map(drop)
}

#[cfg(unix)]
mod script {
    use super::*;

    #[synod_slow::slow]
    #[test]
    fn an_interrupt_stops_a_node_without_an_error() -> Result<()> {
        let mut it = Nodes::new("")?;
        it.start(0, "--create")?;
        it.write(0, 1)?;
        let mut node = it.cluster.take(0)?;
        node.signal(synod_kit::Signal::INT)?;
        node.finish()
    }

    #[synod_slow::slow]
    #[test]
    fn one_command_runs_three_processes_and_stops_them() -> Result<()> {
        for protocol in ["", "--paxos"] {
            let mut it = Nodes::new(protocol)?;
            let ports = Vec::from_iter(it.cluster.addresses().iter().filter_map(|it| it.rsplit(':').next()));
            let mut command = it.cluster.command(concat!(env!("CARGO_MANIFEST_DIR"), "/cluster"), protocol);
            command.env("PROGRAM", PROGRAM).env("PORTS", ports.join(" ")).env_remove("DATA");
            command.env("ADMIN", it.admin[0].port().to_string());
            it.cluster.start(0, command)?;
            let served = (0..3).try_for_each(|node| it.write(node, 1)).and_then(|()| it.check(&[0, 1, 2]));
            // A killed script would leave its nodes behind.
            it.cluster.take(0)?.terminate()?;
            served.with_context(|| it.logs())?;
            ensure!(it.cluster.addresses().iter().all(|it| std::net::TcpStream::connect(it).is_err()));
        }
        Ok(())
    }
}

fn keeps_every_write(protocol: &'static str) -> Result<()> {
    let mut it = Nodes::new(protocol)?;
    let steps = [grow, restart_the_founder_alone, kill_leaders, replace_nodes, recover];
    steps.iter().try_for_each(|step| step(&mut it)).with_context(|| it.logs())
}

fn grow(it: &mut Nodes) -> Result<()> {
    it.start(0, "--create")?;
    it.write(0, 40)?;
    it.join(2, 0)?;
    it.join(1, 2)?;
    // A node that has just sent a snapshot postpones its next one, unless it restarts.
    it.cluster.kill(0)?;
    it.start(0, &format!("--bootstrap http://{}", it.cluster.address(0)))?;
    it.write(0, 60)?;
    it.check(&[0, 1, 2])
}

/// Its log no longer has the members, and its command line names only itself.
fn restart_the_founder_alone(it: &mut Nodes) -> Result<()> {
    (0..3).try_for_each(|node| it.cluster.kill(node))?;
    let log = ThreadedLog::open(SqliteLog::open(&it.cluster.data(0).join("log.db"))?)?.summary();
    ensure!(log.base.index.get() > 60 && log.configurations.is_empty(), "not purged: {log:?}");
    it.cluster.restart(0)?;
    it.status(0, "id")?;
    let alone = http::request(it.cluster.address(0), "PUT /kv/alone", "")?;
    ensure!(alone.status == 503, "{alone:?}");
    (1..3).try_for_each(|node| it.cluster.restart(node))?;
    it.check(&[0, 1, 2])
}

/// Each leader dies during writes, and misses more entries than a snapshot leaves in the log.
fn kill_leaders(it: &mut Nodes) -> Result<()> {
    for _ in 0..2 {
        let leader = it.leader()?;
        let follower = it.cluster.address((leader + 1) % 3).to_owned();
        let (written, is_done) = (AtomicUsize::new(it.written), AtomicBool::new(false));
        let more = |count| {
            let goal = written.load(SeqCst) + count;
            eventually("writes", || (written.load(SeqCst) >= goal).then_some(()).context("too few"))
        };
        thread::scope(|scope| {
            let writer = scope.spawn(|| {
                while !is_done.load(SeqCst) {
                    eventually("a write", || put(&follower, written.load(SeqCst)))?;
                    written.fetch_add(1, SeqCst);
                }
                anyhow::Ok(())
            });
            let killed = more(5).and_then(|()| it.cluster.kill(leader)).and_then(|()| more(40));
            is_done.store(true, SeqCst);
            writer.join().unwrap().and(killed)
        })?;
        it.written = written.into_inner();
        it.cluster.restart(leader)?;
        it.check(&[leader])?;
    }
    Ok(())
}

/// In the end, no original node is left.
fn replace_nodes(it: &mut Nodes) -> Result<()> {
    for node in 0..3 {
        let (old, other) = (it.status(node, "id")?, (node + 1) % 3);
        it.wipe(node)?;
        it.call(other, &format!("DELETE /members/{old}"), "")?;
        it.join(node, other)?;
        ensure!(it.status(node, "id")? != old);
        it.write(node, 5)?;
    }
    it.check(&[0, 1, 2])
}

/// The last check has made sure that the survivor, a follower, has all writes.
fn recover(it: &mut Nodes) -> Result<()> {
    let leader = it.leader()?;
    let (survivor, others) = ((leader + 1) % 3, [leader, (leader + 2) % 3]);
    others.iter().try_for_each(|node| it.wipe(*node))?;
    let lost = it.status(survivor, "cluster")?;
    it.cluster.kill(survivor)?;
    it.start(survivor, &format!("--recover {}", lost.as_str().context("no cluster")?))?;
    it.write(survivor, 5)?;
    let recovered = it.status(survivor, "cluster")?;
    others.iter().try_for_each(|node| it.join(*node, survivor))?;

    it.cluster.kill(survivor)?;
    it.write(leader, 5)?;
    // Its command line still says `--recover`.
    it.cluster.restart(survivor)?;
    ensure!(recovered != lost && it.status(survivor, "cluster")? == recovered);
    it.check(&[0, 1, 2])
}

struct Nodes {
    cluster: Cluster,
    /// Where each node accepts changes of the members.
    admin: [SocketAddr; 3],
    protocol: &'static str,
    /// The keys below this number were acknowledged.
    written: usize,
}

impl Nodes {
    fn new(protocol: &'static str) -> Result<Self> {
        let cluster = Cluster::new(3)?;
        fs::write(cluster.directory().join("secret"), format!("{}\n", "a".repeat(64)))?;
        Ok(Self { cluster, admin: ports::reserve_many()?, protocol, written: 0 })
    }

    fn start(&mut self, node: usize, flags: &str) -> Result<()> {
        let (address, protocol) = (self.cluster.address(node), self.protocol);
        let flags = format!("--listen {address} --snapshot-after 10 {protocol} {flags}");
        let mut command = self.cluster.command(PROGRAM, &flags);
        command.args(["--secret-file", "secret", "--admin-port", &self.admin[node].port().to_string()]);
        command.arg(self.cluster.data(node));
        self.cluster.start(node, command)
    }

    fn join(&mut self, node: usize, member: usize) -> Result<()> {
        self.start(node, "")?;
        let id = self.call(member, "POST /members", &format!("http://{}", self.cluster.address(node)))?;
        self.call(member, &format!("POST /members/{id}/promote"), "").map(drop)
    }

    fn wipe(&mut self, node: usize) -> Result<()> {
        self.cluster.kill(node)?;
        Ok(fs::remove_dir_all(self.cluster.data(node))?)
    }

    fn write(&mut self, node: usize, count: usize) -> Result<()> {
        let address = self.cluster.address(node).to_owned();
        for _ in 0..count {
            self.cluster.eventually(Wait::DEFAULT, "a write", || put(&address, self.written))?;
            self.written += 1;
        }
        Ok(())
    }

    /// Reads the newest key first, which a stale replica lacks.
    fn check(&mut self, nodes: &[usize]) -> Result<()> {
        for node in nodes {
            for key in (0..self.written).rev() {
                let value = self.call(*node, &format!("GET /kv/{key}"), "")?;
                ensure!(value == format!("value {key}"), "node {node} has {value:?} at key {key}");
            }
        }
        Ok(())
    }

    /// Also checks that the members are three voters.
    fn leader(&mut self) -> Result<usize> {
        let members: Vec<Value> = serde_json::from_str(&self.call(0, "GET /members", "")?)?;
        ensure!(members.len() == 3 && members.iter().all(|it| it["voter"] == true), "{members:?}");
        let url = members.iter().find(|it| it["leader"] == true).and_then(|it| it["url"].as_str());
        url.and_then(|url| self.cluster.node_at(url.strip_prefix("http://")?)).context("no leader")
    }

    fn status(&mut self, node: usize, field: &str) -> Result<Value> {
        Ok(serde_json::from_str::<Value>(&self.call(node, "GET /status", "")?)?[field].take())
    }

    /// Retries only while the node is unavailable, so a missing key fails at once.
    fn call(&mut self, node: usize, head: &str, body: &str) -> Result<String> {
        let address = match head.starts_with("GET") {
            true => self.cluster.address(node).to_owned(),
            false => self.admin[node].to_string(),
        };
        let what = format!("{head} on node {}", node + 1);
        let response = self.cluster.eventually(Wait::DEFAULT, &what, || {
            let response = http::request(&address, head, body)?;
            ensure!(![503, 504].contains(&response.status), "{}", response.body);
            Ok(response)
        });
        response?.ok().context(what)
    }

    fn logs(&self) -> String {
        let log = |node| fs::read_to_string(self.cluster.data(node).with_extension("log"));
        let logs = [0, 1, 2].map(|node| log(node).unwrap_or_else(|error| error.to_string()));
        format!("after {} writes, the nodes have printed:\n{}", self.written, logs.join("\n---\n"))
    }
}

fn put(address: &str, key: usize) -> Result<String> {
    http::request(address, &format!("PUT /kv/{key}"), format!("value {key}"))?.ok()
}
