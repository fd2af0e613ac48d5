//! The processes of the scenario, which run this program too.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};
use synod::lease::holder::Reading;
use synod::transport::time::{SystemTime, TimeSource as _};
use synod::{Held, Locks, Protocol, Start};
use tokio::signal::unix::{SignalKind, signal};

/// The name of the lock.
pub(super) const LOCK: &str = "file";
pub(super) const TERM: Duration = Duration::from_secs(2);

/// What a process does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(in super::super) enum Role {
    /// It is a node of the lock service.
    LockNode,
    /// It appends to the file.
    LockWorker,
    /// It has registers.
    RegisterNode,
    /// It is a node of the key-value service.
    KvNode,
}

impl Role {
    /// Runs until the process is killed.
    pub(in super::super) async fn play(self, engine: Protocol, args: &[String]) -> anyhow::Result<()> {
        rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
        match (self, args) {
            (Self::LockNode, [folder, address, seeds @ ..]) => {
                let start = if seeds.is_empty() { Start::Found } else { Start::join(seeds) };
                let opening = Locks::open(folder).listen(address.as_str());
                let opening = opening.options(|options| {
                    options.protocol = engine;
                    options.consensus.election_timeout = Duration::from_millis(500);
                });
                opening.start(start).await?.stopped().await;
            }
            (Self::LockWorker, [_, number, file, nodes @ ..]) => work(number, file, nodes).await?,
            (Self::RegisterNode, [folder, number, port, nodes @ ..]) => {
                crate::registers::serve(folder, number.parse()?, port, nodes).await?;
            }
            (Self::KvNode, [data, address, trace, seeds @ ..]) => {
                crate::node::serve(engine, data, address, trace, seeds).await?;
            }
            _ => anyhow::bail!("arguments are missing"),
        }
        Ok(())
    }
}

async fn work(number: &str, file: &str, nodes: &[String]) -> anyhow::Result<()> {
    let (jumped, clock) = (Arc::new(AtomicU64::new(0)), SystemTime::new());
    let jump = Arc::clone(&jumped);
    let mut signals = signal(SignalKind::user_defined1())?;
    tokio::spawn(async move {
        while signals.recv().await.is_some() {
            jump.fetch_add(3600, Ordering::Relaxed);
        }
    });
    let locks =
        Locks::connect(nodes).named(format!("worker {number}")).with_term(TERM).with_clock(move || {
            let raw = clock.monotonic();
            Reading { raw, uptime: raw.plus(Duration::from_secs(jumped.load(Ordering::Relaxed))) }
        });
    let file = TcpStream::connect(file)?;
    file.set_nodelay(true)?;
    let mut file = BufReader::new(file);
    loop {
        // If the lock is lost or can't be granted, the next attempt may be luckier.
        let _ = locks.run(LOCK, |held| append(number, held, &mut file)).await;
    }
}

/// Writes some lines. This blocks its thread, so it doesn't notice that its lease is lost before it looks.
async fn append(number: &str, held: Held, file: &mut BufReader<TcpStream>) -> anyhow::Result<()> {
    for _ in 0..25 {
        held.check(Duration::from_millis(100))?;
        std::thread::sleep(Duration::from_millis(20)); // what the line contains takes time to compute
        file.get_mut().write_all(format!("{} worker {number}\n", held.token()).as_bytes())?;
        let mut answer = String::new();
        file.read_line(&mut answer)?;
        anyhow::ensure!(answer == "written\n", "somebody else has the lock");
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Processes with the same role. They end with this one.
pub(in super::super) struct Processes {
    folder: PathBuf,
    engine: Protocol,
    commands: Vec<(Role, Vec<String>)>,
    children: Vec<Child>,
}

impl Processes {
    pub(in super::super) fn new(folder: &Path, engine: Protocol) -> Self {
        Self { folder: folder.to_owned(), engine, commands: Vec::new(), children: Vec::new() }
    }

    /// Each has a folder of its own, which is its first argument.
    pub(in super::super) fn start(
        &mut self,
        role: Role,
        args: impl Iterator<Item = String>,
    ) -> anyhow::Result<()> {
        let folder = self.folder.join(format!("{role:?}-{}", self.children.len() + 1));
        let args = std::iter::once(folder.display().to_string()).chain(args).collect();
        self.commands.push((role, args));
        self.children.push(self.run(self.children.len())?);
        Ok(())
    }

    fn run(&self, number: usize) -> anyhow::Result<Child> {
        let (role, args) = self.commands.get(number).context("there is no such process")?;
        let log = std::fs::File::create(self.folder.join(format!("{role:?}-{}.log", number + 1)))?;
        let mut command = Command::new(std::env::current_exe()?);
        let role = clap::ValueEnum::to_possible_value(role).context("a role without a name")?;
        command.args(["--engine", &self.engine.to_string(), "--role", role.get_name(), "--"]).args(args);
        Ok(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?)
    }

    pub(in super::super) fn signal(&self, number: usize, signal: Signal) -> anyhow::Result<()> {
        let child = self.children.get(number).context("there is no such process")?;
        Ok(kill_process(Pid::from_child(child), signal)?)
    }

    pub(in super::super) fn kill_and_restart(&mut self, number: usize) -> anyhow::Result<()> {
        let child = self.children.get_mut(number).context("there is no such process")?;
        child.kill()?;
        child.wait()?;
        let again = self.run(number)?;
        if let Some(child) = self.children.get_mut(number) {
            *child = again;
        }
        Ok(())
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for child in &mut self.children {
            // This fails if the process has already ended. Waiting is still necessary to free it.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
