//! Many groups on the same processes. While clients use all of them, nodes are killed, one is added, and one is drained and removed.
//!
//! `script` does that, and `census` finds out where the replicas and leaders are.

mod census;
mod script;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod::groups::{GroupSpec, Groups};
use synod::{Protocol, Remote};
use synod_sim::linear::{Kind, Operation};
use tokio::task::JoinSet;
use xtask::Verdict;

use super::node::Role;
use super::{Args, Run, audit, calls, node, page, report, workload};
use census::Census;
use script::Script;

const GROUPS: usize = 64;
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The nodes trace only their default group.
pub(super) async fn show(args: &Args, folder: &Path, trace: &Path) -> anyhow::Result<Verdict> {
    ensure!(args.html.is_none(), "--html draws a single group, so it belongs to another scenario");
    let (mut cluster, stage) = workload::build(args, folder, Role::GroupNode, trace).await?;
    let groups = Remote::connect(cluster.addresses()).groups();
    let names = create(&groups).await?;
    stage.say(format_args!(
        "created {GROUPS} groups with 3 replicas each, half with Raft and half with Multi-Paxos"
    ));

    let clients = workload::start(args, &cluster, &names, &stage).await?;
    let script = Script { cluster: &mut cluster, groups: &groups, stage: &stage, failures: Vec::new() };
    let failures = script.play().await?;
    let mut calls = workload::stop(clients).await?;
    stage.finish();
    let span = stage.at();
    let census = Census::settled(&groups, &mut cluster).await?;
    let keys = workload::keys(args, &cluster, &names, READ_TIMEOUT).await?;
    let ends = audit::read_groups(args.clients, keys, &stage, &mut calls).await?;
    cluster.stop().await?;

    let refused = calls.iter().filter(|call| call.refused).count();
    let run = Run { history: calls::history(&calls), refused, failures, span };
    report::write_history(&folder.join("history.ndjson"), &run)?;
    let judged = Instant::now();
    let findings = audit::Findings { misplaced: census.problems(), ..audit::check_run(&run, &ends) };
    let fewest = names.iter().map(|name| writes_in(name, &run.history)).min().unwrap_or(0);
    let mut rows = vec![("groups", format!("{GROUPS}, each with {fewest} writes or more"))];
    rows.extend(census.rows());
    report::print(&run, &findings, &rows, judged.elapsed(), folder);
    if !args.keep {
        cluster.remove_data()?;
    }
    let unused = (fewest == 0).then(|| "a group has acknowledged no write".to_owned());
    match report::vacuous(&run).or(unused).filter(|_| findings.is_empty()) {
        Some(nothing) => {
            println!("This run proves nothing: {nothing}. To repeat it: {}", page::command(args));
        }
        None if findings.is_empty() => return Ok(Verdict::Holds),
        None => println!("To repeat the run: {}", page::command(args)),
    }
    Ok(Verdict::Broken)
}

/// Returns their names.
async fn create(groups: &Groups) -> anyhow::Result<Vec<String>> {
    let names: Vec<_> = (0..GROUPS).map(|group| format!("group-{group:02}")).collect();
    let mut creations = JoinSet::new();
    for (name, protocol) in names.iter().cloned().zip([Protocol::Raft, Protocol::Paxos].into_iter().cycle()) {
        let (groups, spec) = (groups.clone(), GroupSpec::new(node::KIND).protocol(protocol));
        creations.spawn(async move {
            groups.create(&name, spec).await.with_context(|| format!("cannot create {name}"))
        });
    }
    creations.join_all().await.into_iter().try_for_each(|created| created.map(drop))?;
    Ok(names)
}

/// How many writes a group has acknowledged.
fn writes_in(group: &str, history: &[Operation]) -> usize {
    history
        .iter()
        .filter(|it| it.key.starts_with(group) && it.kind != Kind::Get && it.complete.is_some())
        .count()
}
