//! Three `synod-kv` or `synod-shards` processes on the loopback interface, each of either version.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};

/// The example with groups. One program is both its server and its client.
pub(crate) const SHARDS: &str = "synod-shards";
/// Only reached if something is broken.
const TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) id: usize,
    address: SocketAddr,
    http: SocketAddr,
    data: PathBuf,
}

impl Node {
    /// Returns the status and the whole response.
    pub(crate) fn request(&self, method: &str, path: &str, body: &[u8]) -> Result<(u16, String)> {
        let mut stream = TcpStream::connect(self.http)?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        let head = format!("{method} {path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n", body.len());
        stream.write_all(&[head.as_bytes(), body].concat())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok((response.split(' ').nth(1).context("there was no response")?.parse()?, response))
    }

    /// Succeeds if the node has applied every acknowledged write, because it answers a linearizable read.
    pub(crate) fn check_current(&self) -> Result<()> {
        let (status, response) = self.request("GET", "/kv/absent", b"")?;
        ensure!(status == 404, "node {} doesn't catch up: {response}", self.id);
        Ok(())
    }

    /// When it last took or received a snapshot.
    pub(crate) fn snapshot_time(&self) -> Option<SystemTime> {
        self.data.join("snapshot/snapshot").metadata().and_then(|file| file.modified()).ok()
    }
}

/// Runs the `synod-kv-client` in this directory, and returns its output.
pub(crate) fn client(programs: &Path, nodes: &[Node], args: &[&str]) -> Result<String> {
    let mut command = Command::new(programs.join("synod-kv-client"));
    succeed(command.args(nodes.iter().map(|node| format!("--node={}", node.address))).args(args))
}

/// Runs the `synod-shards` in this directory as a client, and returns its output.
pub(crate) fn shards_client(programs: &Path, nodes: &[Node], verb: &str, args: &[&str]) -> Result<String> {
    succeed(Command::new(programs.join(SHARDS)).args([verb, &addresses(nodes)]).args(args))
}

fn addresses(nodes: &[Node]) -> String {
    Vec::from_iter(nodes.iter().map(|node| node.address.to_string())).join(",")
}

fn succeed(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Repeats an attempt until it succeeds.
pub(crate) fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < TIMEOUT => std::thread::sleep(Duration::from_millis(50)),
            result => return result,
        }
    }
}

/// Dropping it kills the processes.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    protocol: &'static str,
    running: Vec<(Node, Child)>,
}

impl Cluster {
    pub(crate) fn new(folder: &Path, protocol: &'static str) -> Result<Self> {
        // With an IP address of its own, a node doesn't lose its ports to outgoing connections while it restarts.
        let [x, y, ..] = std::process::id().to_le_bytes();
        let ip = if cfg!(target_os = "linux") { Ipv4Addr::new(127, x, y, 3) } else { Ipv4Addr::LOCALHOST };
        let (mut nodes, mut listeners) = (Vec::new(), Vec::new());
        for id in 1..=3 {
            let (peers, http) = (TcpListener::bind((ip, 0))?, TcpListener::bind((ip, 0))?);
            let data = folder.join(id.to_string());
            nodes.push(Node { id, address: peers.local_addr()?, http: http.local_addr()?, data });
            listeners.push((peers, http));
        }
        Ok(Self { nodes, protocol, running: Vec::new() })
    }

    /// Starts a node with the server in `programs`, and waits until it has caught up. Its log is next to its data.
    pub(crate) fn start(&mut self, node: &Node, programs: &Path) -> Result<()> {
        self.spawn(node, programs)?;
        // A node that has ended is reported at once.
        retry(|| if self.check_running().is_ok() { node.check_current() } else { Ok(()) })?;
        self.check_running()
    }

    pub(crate) fn spawn(&mut self, node: &Node, programs: &Path) -> Result<()> {
        let mut command = Command::new(programs.join("synod-kv"));
        match self.running.first() {
            _ if node.data.exists() => command.arg("run"),
            None => command.arg("found"),
            Some((seed, _)) => command.args(["join", &seed.address.to_string()]),
        };
        command.args(["--address", &node.address.to_string(), "--http", &node.http.to_string()]);
        command.args(["--protocol", self.protocol, "--data"]).arg(&node.data);
        command.args(cfg!(target_os = "linux").then_some("--exit-with-parent"));
        self.launch(node, &mut command)
    }

    pub(crate) fn spawn_shards(&mut self, node: &Node, programs: &Path) -> Result<()> {
        let mut command = Command::new(programs.join(SHARDS));
        command.arg("serve").arg(&node.data).args([node.address.to_string(), addresses(&self.nodes)]);
        self.launch(node, &mut command)
    }

    fn launch(&mut self, node: &Node, command: &mut Command) -> Result<()> {
        command.stderr(File::options().create(true).append(true).open(node.data.with_extension("log"))?);
        self.running
            .push((node.clone(), command.spawn().with_context(|| format!("cannot start {command:?}"))?));
        Ok(())
    }

    /// Like `kill -9`.
    pub(crate) fn kill(&mut self, node: &Node) -> Result<()> {
        self.check_running()?;
        let at =
            self.running.iter().position(|(it, _)| it.id == node.id).context("the node isn't running")?;
        let (_, mut child) = self.running.remove(at);
        child.kill()?;
        Ok(child.wait().map(drop)?)
    }

    pub(crate) fn running(&self) -> Vec<Node> {
        self.running.iter().map(|(node, _)| node.clone()).collect()
    }

    pub(crate) fn check_running(&mut self) -> Result<()> {
        for (node, child) in &mut self.running {
            if let Some(status) = child.try_wait()? {
                bail!("node {} has ended with {status}", node.id);
            }
        }
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (node, child) in &mut self.running {
            if let Err(error) = child.kill().and_then(|()| child.wait()) {
                eprintln!("cannot stop node {}: {error}", node.id);
            }
        }
    }
}
