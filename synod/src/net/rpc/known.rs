//! What a client knows about the nodes of its cluster.

use std::io;

use synod_transport::ids::ClusterId;

use super::dial::Target;
use crate::base::message::Greeting;

#[derive(Default)]
pub(crate) struct Known {
    pub(super) seeds: Vec<Target>,
    /// The members, according to the last node that has named any besides itself.
    pub(crate) members: Vec<Target>,
    next: usize,
    /// The node that has answered last, or that another one has named as the leader.
    pub(super) preferred: Option<Target>,
    /// The cluster of the first node that has answered. Nodes of other clusters are refused.
    pub(crate) cluster: Option<ClusterId>,
    /// The first node that has answered.
    first: Option<Target>,
    /// Says which seeds belong to different clusters.
    pub(super) conflict: Option<String>,
    /// The nodes whose last failure was permanent.
    hopeless: Vec<Target>,
    /// The data directory of the node that this client belongs to.
    pub(super) own: Option<u64>,
}

impl Known {
    pub(crate) fn new(seeds: Vec<Target>, cluster: Option<ClusterId>) -> Self {
        Self { seeds, cluster, ..Self::default() }
    }

    /// The node to try next. A request that isn't routed to the leader goes to the seeds only, so that the caller can choose the node.
    pub(super) fn next(&mut self, is_routed: bool) -> Option<Target> {
        if let Some(preferred) = self.preferred.as_ref().filter(|_| is_routed) {
            return Some(preferred.clone());
        }
        let members = if is_routed { self.members.as_slice() } else { &[] };
        let at = self.next.checked_rem(self.seeds.len() + members.len())?;
        self.next = at + 1;
        self.seeds.iter().chain(members).nth(at).cloned()
    }

    /// Every node once, the preferred one first. A seed may repeat a member's name: it has no fallback address, so only the seed waits for a slow DNS
    /// lookup.
    pub(super) fn all(&self) -> Vec<Target> {
        let (mut all, is_seed) = (Vec::new(), |it: &Target| matches!(it, Target::Name(_, None)));
        for target in self.preferred.iter().chain(&self.members).chain(&self.seeds) {
            if !all.iter().any(|it| it == target && is_seed(it) == is_seed(target)) {
                all.push(target.clone());
            }
        }
        all
    }

    /// Stops preferring `target`. Any other preference stays, because concurrent requests may have found a better node meanwhile.
    pub(super) fn avoid(&mut self, target: &Target) {
        self.preferred.take_if(|preferred| preferred == target);
    }

    /// Notes how a connection has failed. Returns whether that was permanent at all nodes.
    pub(super) fn give_up(&mut self, target: &Target, is_permanent: bool) -> bool {
        let all = self.all();
        self.hopeless.retain(|it| it != target && all.contains(it));
        self.hopeless.extend(is_permanent.then(|| target.clone()));
        is_permanent && all.iter().all(|it| self.hopeless.contains(it))
    }

    pub(crate) fn learn(&mut self, target: &Target, greeting: &Greeting) -> io::Result<()> {
        self.hopeless.retain(|it| it != target);
        if greeting.is_starting {
            let why = "this node is starting, or waits to join a cluster";
            return Err(io::Error::new(io::ErrorKind::NotConnected, why));
        }
        if self.own.is_some() && greeting.store == self.own && matches!(target, Target::Name(_, None)) {
            return Err(io::Error::new(io::ErrorKind::NotConnected, "the name leads to this node itself"));
        }
        let cluster = ClusterId(u128::from_be_bytes(greeting.cluster));
        if self.cluster.is_none() {
            (self.cluster, self.first) = (Some(cluster), Some(target.clone()));
        }
        if self.cluster != Some(cluster) {
            self.note_conflict(target);
            return Err(io::Error::other("this node belongs to another cluster"));
        }
        // Ignore a list with a single member, because a node that has just joined knows only itself.
        if greeting.members.len() > 1 {
            let name = |at: usize| greeting.names.get(at)?.as_deref();
            self.members =
                greeting.members.iter().enumerate().map(|(at, it)| Target::new(*it, name(at))).collect();
        }
        Ok(())
    }

    fn note_conflict(&mut self, target: &Target) {
        if self.conflict.is_some() || !self.seeds.contains(target) {
            return;
        }
        let conflict = match &self.first {
            Some(first) if first != target => format!("{first} and {target} belong to different clusters"),
            Some(_) => {
                format!("{target} belongs to another cluster now; after a restore, restart this client")
            }
            None => {
                format!("{target} is in this node's list of peers, but they belong to different clusters")
            }
        };
        tracing::warn!("{conflict}");
        self.conflict = Some(conflict);
    }
}
