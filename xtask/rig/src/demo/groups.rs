//! Many groups on the same processes. While clients use all of them, nodes are killed, one is added, and one is drained and removed.
//!
//! `script` does that, and `census` finds out where the replicas and leaders are.

mod census;
mod script;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod::groups::{GroupSpec, Groups};
use synod::{Protocol, Remote};
use tokio::task::JoinSet;
use xtask::Verdict;

use super::faults::Script;
use super::node::Role;
use super::{Args, audit, node, report, workload};
use census::Census;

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
    let mut script = Script::new(&mut cluster, &stage);
    script.change_members(&groups).await?;
    let mut run = workload::stop(clients, &stage, script.failures).await?;
    let census = Census::settled(&groups, &mut cluster).await?;
    let keys = workload::keys(args, &cluster, &names, READ_TIMEOUT).await?;
    let ends = audit::read_groups(args.clients, keys, &stage, &mut run.calls).await?;
    cluster.stop().await?;

    let writes_in = |group: &String| run.writes().filter(|it| it.key.starts_with(group)).count();
    let fewest = names.iter().map(writes_in).min().unwrap_or(0);
    let mut rows = vec![("groups", format!("{GROUPS}, each with {fewest} writes or more"))];
    rows.extend(census.rows());
    let findings = report::judge(&run, &ends, census.problems(), &rows, folder)?;
    if !args.keep {
        cluster.remove_data()?;
    }
    let unused = (fewest == 0).then(|| "a group has acknowledged no write".to_owned());
    Ok(report::verdict(&findings, report::vacuous(&run).or(unused)))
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
