//! `--scenario locks`: processes append to a file, one at a time, while everything goes wrong.
//!
//! Each process does a part of its work without looking at its lease. So if it's paused then, it writes although somebody else has the
//! lock. Only the file's gate can prevent that.

mod file;
mod process;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use synod::{Admin, LockHolder, Locks};
use synod_kit::{Signal, Wait};
use tokio::time::sleep;
use xtask::Verdict;

use super::cluster::{Cluster, remove_own};
use super::node::Role;
use super::{Args, Plant};
use crate::stage::Stage;
use file::{File, Line};
pub(super) use process::work;
use process::{LOCK, TTL};

const NODES: u64 = 3;
const WORKERS: usize = 4;
/// The time before each fault.
const CALM: Duration = Duration::from_millis(1500);

/// For a holder of the lock.
const WAIT: Wait = Wait::within(Duration::from_secs(20)).every(Duration::from_millis(5));

/// Runs the scenario.
pub(super) async fn show(folder: &Path, args: &Args) -> anyhow::Result<Verdict> {
    remove_own(folder).context("cannot remove the files of the previous run")?;
    std::fs::create_dir_all(folder)?;
    let path = folder.join("lines.txt");
    let file = File::serve(&path, args.plant != Some(Plant::NoFence)).await?;
    let mut cluster =
        Cluster::start(&folder.join("nodes"), Role::LockNode, args.engine, &folder.join("trace"))?;
    cluster.grow_to(NODES).await?;
    let addresses = cluster.addresses();
    let mut workers = synod_kit::Cluster::in_directory(&folder.join("workers"), 0)?;
    for worker in 0..WORKERS {
        let mut command = Role::LockWorker.command(args.engine)?;
        command.args([(worker + 1).to_string(), file.address.to_string()]).args(&addresses);
        workers.start(worker, command)?;
    }
    let stage = Stage::new(Duration::from_secs(args.seconds));
    stage.say(format_args!("{WORKERS} processes append to {}, one at a time", path.display()));

    let (admin, locks) = (Admin::connect(&addresses), Locks::connect(&addresses));
    let mut acts = BTreeSet::new();
    for act in 0.. {
        sleep(CALM.min(stage.left())).await;
        if stage.left() < CALM + 2 * TTL {
            break;
        }
        let (worker, holder) = holder(&locks).await?;
        let what = match act % 4 {
            0 => {
                workers.signal(worker, Signal::STOP)?;
                sleep(TTL * 3 / 2).await;
                workers.signal(worker, Signal::CONT)?;
                format!("paused {}, which had the lock, for {:?}", holder.name, TTL * 3 / 2)
            }
            1 => {
                let leader = usize::try_from(admin.overview().await?.leader)? - 1;
                cluster.nodes.kill(leader)?;
                cluster.run(leader)?;
                format!("killed node {}, the leader of the lock service", leader + 1)
            }
            2 => {
                workers.signal(worker, Signal::USR1)?;
                format!("a clock of {} jumped by an hour", holder.name)
            }
            _ => {
                workers.restart(worker)?;
                // Until then, the service believes that it still has the lock.
                sleep(TTL).await;
                format!("killed {}, which had the lock", holder.name)
            }
        };
        acts.insert(act % 4);
        stage.say(format_args!("{what}"));
    }
    sleep(stage.left()).await;
    stage.finish();
    drop((workers, cluster));
    Ok(judge(&file.lines(), acts.len()))
}

/// Who has the lock: the number of its process, from 0.
async fn holder(locks: &Locks) -> anyhow::Result<(usize, LockHolder)> {
    let ask = async || locks.holders(LOCK).await?.pop().context("nobody gets the lock");
    let holder = WAIT.eventually_async("a holder", ask).await?;
    let number = holder.name.strip_prefix("worker ").and_then(|number| number.parse::<usize>().ok());
    Ok((number.context("a holder with a surprising name")? - 1, holder))
}

fn judge(lines: &[Line], acts: usize) -> Verdict {
    let written: Vec<&Line> = lines.iter().filter(|line| line.is_written).collect();
    let tokens: BTreeSet<u64> = written.iter().map(|line| line.token).collect();
    let late = lines.len() - written.len();
    println!("\n  lines written         {}", written.len());
    println!("  holders, in order     {}", tokens.len());
    println!("  late lines rejected   {late}\n");
    let mixed = written.windows(2).find(|pair| matches!(pair, [one, next] if next.token < one.token));
    if let Some([one, next]) = mixed {
        println!("{} wrote after {} had got the lock. The file is damaged.", next.worker, one.worker);
        return Verdict::Broken;
    }
    if acts < 4 || late == 0 {
        println!(
            "This run proves nothing: no holder was paused just before it wrote. Run it again, or for longer."
        );
        return Verdict::Broken;
    }
    println!("Nobody wrote without the lock.");
    Verdict::Holds
}
