//! Three processes with registers. They are killed and paused in turn while clients use them, and all answers must be linearizable.
//!
//! Clients send lines such as `put key value`, `cas key expected value` or `get key` to one of the processes.

use std::path::Path;
use std::time::Duration;

use crate::stage::Stage;
use anyhow::{Context as _, bail};
use bytes::Bytes;
use rustix::process::Signal;
use synod::Registers;
use synod_sim::linear::{self, Answer, Kind, Operation};
use synod_transport::rng::Rng;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use xtask::Verdict;

use super::Args;
use super::cluster::free_address;
use super::processes::{Processes, Role};

const NODES: usize = 3;
/// How long a process is paused, and how long nothing happens after that.
const PAUSE: Duration = Duration::from_millis(1500);
/// A client that has waited for so long asks another process.
const PATIENCE: Duration = Duration::from_millis(300);

pub(super) async fn show(folder: &Path, args: &Args) -> anyhow::Result<Verdict> {
    super::cluster::remove_own(folder).context("cannot remove the files of the previous run")?;
    std::fs::create_dir_all(folder)?;
    let address = |_| anyhow::Ok(free_address()?.to_string());
    let nodes = (0..NODES).map(address).collect::<anyhow::Result<Vec<_>>>()?;
    let ports = (0..NODES).map(address).collect::<anyhow::Result<Vec<_>>>()?;
    let mut processes = Processes::new(folder, args.engine.protocol());
    for (number, port) in (1..).zip(&ports) {
        let own = [number.to_string(), port.clone()];
        processes.start(Role::RegisterNode, own.into_iter().chain(nodes.iter().cloned()))?;
    }
    let stage = Stage::new(Duration::from_secs(args.seconds));
    stage.say(format_args!("started {NODES} processes; their files are in {}", folder.display()));
    let (mut clients, mut rng) = (JoinSet::new(), Rng::new(args.seed));
    for id in 0..args.clients {
        clients.spawn(run(id, args.keys, ports.clone(), stage.clone(), rng.fork(id)));
    }
    for act in 0.. {
        sleep(PAUSE.min(stage.left())).await;
        if stage.left() < 2 * PAUSE {
            break;
        }
        let node = act % NODES;
        if act / NODES % 2 == 0 {
            processes.kill_and_restart(node)?;
            stage.say(format_args!("killed node {}, and started it again", node + 1));
        } else {
            processes.signal(node, Signal::STOP)?;
            sleep(PAUSE).await;
            processes.signal(node, Signal::CONT)?;
            stage.say(format_args!("paused node {} for {PAUSE:?}", node + 1));
        }
    }
    let (mut history, mut longest) = (Vec::new(), Duration::ZERO);
    while let Some(done) = clients.join_next().await {
        let (calls, wait) = done?;
        history.extend(calls);
        longest = longest.max(wait);
    }
    stage.finish();
    Ok(judge(&history, longest))
}

fn judge(history: &[Operation], longest: Duration) -> Verdict {
    let unknown = history.iter().filter(|operation| operation.complete.is_none()).count();
    println!("\n  operations            {}", history.len());
    println!("  unknown outcomes      {unknown}");
    println!(
        "  longest wait          {} ms, with {PATIENCE:?} for a process that doesn't answer",
        longest.as_millis()
    );
    match linear::check(history) {
        Ok(_) if history.len() - unknown > 100 => {
            println!("  verdict               linearizable");
            Verdict::Holds
        }
        Ok(_) => {
            println!("This run proves nothing: there were too few answers.");
            Verdict::Broken
        }
        Err(failure) => {
            println!("{failure}");
            Verdict::Broken
        }
    }
}

/// A client. Returns what it did, and how long it had to wait at most until some process answered.
async fn run(
    id: u64,
    keys: u64,
    ports: Vec<String>,
    stage: Stage,
    mut rng: Rng,
) -> (Vec<Operation>, Duration) {
    let (mut history, mut longest, mut answered) = (Vec::new(), Duration::ZERO, stage.at());
    let (mut connection, mut next) = (None, usize::try_from(id).unwrap_or(0));
    let mut last = None;
    while !stage.left().is_zero() {
        let (choice, new) = (rng.below(3), format!("{id}-{}", history.len()));
        let (key, kind) = match last.take() {
            Some((key, expect)) if choice == 0 => (key, Kind::CompareAndSet { expect: Some(expect), new }),
            _ if choice == 1 => (format!("key{}", rng.below(keys)), Kind::Put(new)),
            _ => (format!("key{}", rng.below(keys)), Kind::Get),
        };
        let line = match &kind {
            Kind::Put(new) => format!("put {key} {new}"),
            Kind::CompareAndSet { expect: Some(expect), new } => format!("cas {key} {expect} {new}"),
            _ => format!("get {key}"),
        };
        let invoke = stage.nanos();
        let answer = timeout(PATIENCE, ask(&mut connection, ports.get(next % ports.len()), &line)).await;
        let result =
            answer.ok().and_then(Result::ok).and_then(|answer| read_answer(&kind, answer.trim_end()));
        if let Some(Answer::Value(Some(value))) = &result {
            last = Some((key.clone(), value.clone()));
        }
        if result.is_some() {
            longest = longest.max(stage.at().saturating_sub(answered));
            answered = stage.at();
        } else {
            // The next process may be luckier. A late answer must not be taken for one to a later question.
            (connection, next) = (None, next + 1);
        }
        let complete = result.is_some().then(|| stage.nanos());
        history.push(Operation {
            client: id,
            key,
            kind,
            invoke,
            complete,
            result: result.unwrap_or(Answer::Unknown),
        });
    }
    (history, longest)
}

async fn ask(
    connection: &mut Option<BufReader<TcpStream>>,
    port: Option<&String>,
    line: &str,
) -> std::io::Result<String> {
    let stream = match connection {
        Some(stream) => stream,
        None => connection.insert(BufReader::new(TcpStream::connect(port.map_or("", String::as_str)).await?)),
    };
    stream.get_mut().write_all(format!("{line}\n").as_bytes()).await?;
    let mut answer = String::new();
    stream.read_line(&mut answer).await?;
    Ok(answer)
}

fn read_answer(kind: &Kind, answer: &str) -> Option<Answer> {
    match (kind, answer.split_once(' ')) {
        (Kind::Get, Some(("value", value))) => Some(Answer::Value(Some(value.to_owned()))),
        (Kind::Get, None) if answer == "nothing" => Some(Answer::Value(None)),
        (Kind::Put(_), None) if answer == "done" => Some(Answer::Done),
        (Kind::CompareAndSet { .. }, Some(("swapped", changed))) => Some(Answer::Swapped(changed == "true")),
        _ => None,
    }
}

/// One of the processes. Runs until it is killed.
pub(super) async fn serve(folder: &str, number: u64, port: &str, nodes: &[String]) -> anyhow::Result<()> {
    let registers = std::sync::Arc::new(Registers::open(folder, number, nodes).await?);
    let listener = TcpListener::bind(port).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        let registers = std::sync::Arc::clone(&registers);
        tokio::spawn(async move {
            let mut stream = BufReader::new(stream);
            let mut line = String::new();
            while stream.read_line(&mut line).await? > 0 {
                let answer =
                    answer(&registers, line.trim_end()).await.unwrap_or_else(|error| error.to_string());
                stream.get_mut().write_all(format!("{answer}\n").as_bytes()).await?;
                line.clear();
            }
            anyhow::Ok(())
        });
    }
}

async fn answer(registers: &Registers, line: &str) -> anyhow::Result<String> {
    let text = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    Ok(match line.split(' ').collect::<Vec<_>>().as_slice() {
        ["get", key] => match registers.get(text(key)).await? {
            Some(value) => format!("value {}", String::from_utf8_lossy(&value)),
            None => "nothing".to_owned(),
        },
        ["put", key, value] => {
            registers.set(text(key), text(value)).await?;
            "done".to_owned()
        }
        ["cas", key, expect, new] => {
            format!("swapped {}", registers.compare_and_set(text(key), Some(text(expect)), text(new)).await?)
        }
        _ => bail!("there is no such request"),
    })
}
