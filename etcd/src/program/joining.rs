//! Decides whether a node creates or joins a cluster, and whether it asks for a vote.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use synod::internal::{Connect, check_join, describe, start_like_etcd};
use synod::{AdminError, CallError, Config, Node, NodeBuilder, Remote, Replica, Start, StartError};
use synod_etcd::Etcd;
use synod_etcd::internal::{Addition, HowAdded, WhoAnnounced, short_cluster_id};

use crate::directory::{DataDirectory, LEARNER};
use crate::flags::{ClusterState, DEFAULT_TOKEN, Flags};
use crate::marker::Marker;
use crate::url;

const PAUSE: Duration = Duration::from_secs(1);

/// An empty node that has found a cluster.
#[derive(Clone)]
struct Applicant {
    directory: PathBuf,
    address: String,
    peer_urls: Vec<String>,
    /// Whether Synod's own settings let it vote.
    votes: bool,
    /// The cluster of the snapshot that release 5a67fd69 has restored on another host.
    replaced: Option<String>,
}

pub(crate) async fn start(
    builder: NodeBuilder<Etcd>,
    flags: &Flags,
    config: &Config,
    directory: &DataDirectory,
    peer_urls: Vec<String>,
) -> anyhow::Result<Node<Replica<Etcd>>> {
    let (learner, restore) = (Marker::new(&directory.member, LEARNER), directory.prepare()?);
    let address = config.advertise.as_ref().unwrap_or(&config.listen);
    let own = flags.members().get(flags.name.as_str()).map_or(address, |it| &it.address);
    let seeds = match &restore {
        Some((_, peers)) => Some(vec![peers.clone()]),
        None if flags.initial_cluster_state == ClusterState::New => None,
        None => Some(config.bootstrap.iter().filter(|it| *it != own && *it != address).cloned().collect()),
    };
    // `etcdctl member add` prints no token, so a node that is told to join needs none.
    let token = flags.initial_cluster_token.clone().filter(|it| it != DEFAULT_TOKEN);
    let (unnamed, may_vote) = (seeds.is_none().then(String::new), learner.read()?.is_none());
    let mut votes = true;
    let builder = builder.options(|it| {
        it.cluster_name = token.or(it.cluster_name.take()).or(unnamed);
        (votes, it.votes) = (it.votes, it.votes && may_vote);
    });
    let applicant = Applicant {
        directory: directory.member.clone(),
        address: address.clone(),
        peer_urls,
        votes,
        replaced: restore.map(|(cluster, _)| cluster),
    };
    let builder =
        check_join(start_like_etcd(builder), move |connect| Box::pin(applicant.clone().apply(connect)));
    let started = match seeds {
        // No peer can list a port that the system chooses, so there is no cluster to look for.
        None if matches!(&config.bootstrap[..], [own] if url::has_any_port(own)) => {
            builder.start(Start::Bootstrap).await
        }
        None => builder.bootstrap(&config.bootstrap).await,
        Some(seeds) => {
            builder.start(if seeds.is_empty() { Start::Existing } else { Start::join(seeds) }).await
        }
    };
    let node = started.map_err(|error| match error {
        StartError::Missing(_) => anyhow!("this node has no data, so --initial-cluster-state existing needs the other members in --initial-cluster"),
        error => error.into(),
    })?;
    directory.tidy().unwrap_or_else(|error| tracing::warn!("{error:#}"));
    if learner.read()?.is_some() {
        tokio::spawn(remove_after_promotion(node.clone(), learner));
    }
    Ok(node)
}

/// Translates the remedy in an error of the node, which names Synod's own settings.
pub(crate) fn name_the_flags(error: anyhow::Error) -> anyhow::Error {
    match describe(&*error) {
        text if text.contains("`bootstrap`") => anyhow!(
            "{text}. With etcd's flags, `bootstrap` is --initial-cluster, which must also list the member itself, and \
             `cluster_name` is --initial-cluster-token. To join a cluster, pass --initial-cluster-state existing. A removed \
             member first needs `etcdctl member add`"
        ),
        _ => error,
    }
}

impl Applicant {
    /// Returns whether the node may ask for a vote.
    async fn apply(self, connect: Connect) -> Result<bool, String> {
        loop {
            let error = match self.try_to_apply(connect()).await {
                Ok(may_vote) => return Ok(may_vote && self.votes),
                Err(error) => error,
            };
            if !matches!(error.downcast_ref(), Some(CallError::Unavailable(_) | CallError::Unknown(_)))
                && !matches!(error.downcast_ref(), Some(AdminError::Unavailable(_)))
            {
                return Err(format!("{error:#}"));
            }
            tracing::warn!("can't join the cluster yet: {error}");
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn try_to_apply(&self, cluster: Remote) -> anyhow::Result<bool> {
        let (client, admin) =
            (cluster.client::<Etcd>().with_timeout(5 * PAUSE), cluster.admin().with_timeout(5 * PAUSE));
        let cluster = short_cluster_id(u128::from_str_radix(&admin.status().await?.cluster, 16)?);
        let waits = |why: &str| AdminError::Unavailable(why.to_owned());
        if let Some(old) = &self.replaced {
            ensure!(
                cluster.to_string() != *old,
                waits("the peers still run the cluster from before the restore")
            );
            return Ok(true);
        }
        // The join itself reports a refusal.
        let former = match client.ask(&WhoAnnounced { cluster, peer_urls: self.peer_urls.clone() }).await {
            Err(CallError::Refused(_)) => Vec::new(),
            answer => answer?.ok_or_else(|| waits("the restored member is still starting"))?,
        };
        if !former.is_empty() {
            let members = admin.overview().await?.members;
            ensure!(
                members.iter().any(|it| former.contains(&it.id) || it.advertises(&self.address)),
                "the member with this peer URL was removed; run `etcdctl member add` first"
            );
        }
        let learner = Marker::new(&self.directory, LEARNER);
        match client.ask(&HowAdded(self.peer_urls.clone())).await {
            Ok(Addition::Voter) | Err(CallError::Refused(_)) => learner.remove().map(|()| true),
            Ok(Addition::Learner) => learner.write("").map(|()| false),
            Ok(Addition::Undone) => {
                bail!(
                    "the member with this peer URL was removed before it started; run `etcdctl member add` again"
                )
            }
            Err(error) => Err(error.into()),
        }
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
