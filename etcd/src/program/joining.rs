//! Decides whether a node creates or joins a cluster, and whether it asks for a vote.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use synod::{CallError, Config, Node, NodeBuilder, Remote, Replica, Start, StartError, TlsMode};
use synod_etcd::Etcd;
use synod_etcd::internal::{Addition, HowAdded, short_cluster_id};

use crate::flags::{ClusterState, Flags};
use crate::markers::{LEARNER, Marker, RESTORED};

/// The token of an etcd that has none.
const DEFAULT_TOKEN: &str = "etcd-cluster";
const REMEDY: &str = "repeat it, or empty the directory, after moving your own files away";
const PAUSE: Duration = Duration::from_secs(1);

/// Whether a member has run here, or a backup was restored. A start that never found its cluster leaves only other files.
pub(crate) fn has_data(directory: &Path) -> bool {
    ["identity/peers.state", "snapshot/snapshot"].iter().any(|it| directory.join(it).exists())
}

pub(crate) async fn start(
    builder: NodeBuilder<Etcd>,
    flags: &Flags,
    config: &Config,
    peer_urls: Vec<String>,
) -> anyhow::Result<Node<Replica<Etcd>>> {
    let directory = config.data.as_deref().unwrap_or(Path::new(""));
    let [learner, restored] = [LEARNER, RESTORED].map(|it| Marker::new(directory, it));
    let own = flags
        .members()
        .get(flags.name.as_str())
        .map(|it| &it.address)
        .or(config.advertise.as_ref())
        .unwrap_or(&config.listen);
    let is_new = !has_data(directory);
    // After a failed restore, the operator may have moved the old data back.
    let note = restored.read()?.filter(|it| is_new || !it.is_empty());
    let failed = || format!("a restore into {} has failed; {REMEDY}", directory.display());
    let restore = note.as_ref().map(|it| it.split_once(' ').with_context(failed)).transpose()?;
    let seeds = match restore {
        Some((_, peers)) => Some(vec![peers.to_owned()]),
        None if flags.initial_cluster_state == ClusterState::New => None,
        None => Some(config.bootstrap.iter().filter(|it| *it != own).cloned().collect()),
    };
    // `etcdctl member add` prints no token, so a node that is told to join needs none.
    let token = flags.initial_cluster_token.clone().filter(|it| it != DEFAULT_TOKEN);
    let (unnamed, mut tls) = (seeds.is_none().then(String::new), None);
    let builder = builder.options(|it| {
        it.cluster_name = token.or(it.cluster_name.take()).or(unnamed);
        tls.clone_from(&it.tls);
    });
    if let Some(seeds) = seeds.as_ref().filter(|it| is_new && !it.is_empty()) {
        // Connect anew for each attempt, because a client stays with the first cluster that it meets.
        let connect = || match tls.clone().filter(|it| it.mode() != TlsMode::Allow) {
            Some(tls) => Remote::connect_tls(tls, seeds),
            None => Remote::connect(seeds),
        };
        match restore {
            Some((old, _)) => await_other_cluster(connect, old).await,
            None => match addition(connect, &HowAdded(peer_urls)).await? {
                Addition::Voter => learner.remove()?,
                Addition::Learner => learner.write("")?,
                Addition::Undone => bail!(
                    "the member with this peer URL was removed before it started; run `etcdctl member add` again"
                ),
            },
        }
    }
    let may_vote = learner.read()?.is_none();
    let builder = builder.options(|it| it.votes &= may_vote);
    let started = match seeds {
        None => builder.bootstrap(&config.bootstrap).await,
        Some(seeds) => {
            builder.start(if seeds.is_empty() { Start::Existing } else { Start::join(seeds) }).await
        }
    };
    let node = started.map_err(|error| match error {
        StartError::Missing(_) => anyhow!("this node has no data, so --initial-cluster-state existing needs the other members in --initial-cluster"),
        error => error.into(),
    })?;
    restored.remove()?;
    if !may_vote {
        tokio::spawn(remove_after_promotion(node.clone(), learner));
    }
    Ok(node)
}

/// Members may be restored one after the other, and the first ones must not join those that still run with the old data.
async fn await_other_cluster(connect: impl Fn() -> Remote, old: &str) {
    let is_old =
        |id: &str| u128::from_str_radix(id, 16).is_ok_and(|it| short_cluster_id(it).to_string() == old);
    loop {
        let why = match connect().admin().with_timeout(5 * PAUSE).status().await {
            Ok(status) if is_old(&status.cluster) => {
                "the peers still run the cluster from before the restore".to_owned()
            }
            Ok(_) => return,
            Err(error) => error.to_string(),
        };
        tracing::warn!("waiting for the member on which the snapshot is restored: {why}");
        tokio::time::sleep(PAUSE).await;
    }
}

async fn addition(connect: impl Fn() -> Remote, query: &HowAdded) -> anyhow::Result<Addition> {
    loop {
        match connect().client::<Etcd>().ask(query).await {
            // Release 2078c7b4 doesn't know the query. The join itself reports any other refusal.
            Err(CallError::Refused(_)) => return Ok(Addition::Voter),
            Err(error @ (CallError::Unavailable(_) | CallError::Unknown(_))) => {
                tracing::warn!("can't join the cluster yet: {error}");
            }
            answer => return Ok(answer?),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// A voter must get its vote back after a repair.
async fn remove_after_promotion(node: Node<Replica<Etcd>>, learner: Marker) {
    let id = node.identity().id;
    node.wait_for_members(|it| it.votes(id)).await;
    if let Some(Err(error)) = node.members().votes(id).then(|| learner.remove()) {
        tracing::warn!("{error:#}");
    }
}
