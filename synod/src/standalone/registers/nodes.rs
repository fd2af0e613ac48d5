//! Adding and removing nodes.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_membership::configuration::{Configuration, StoreId};
use synod_paxos::registers::{Command, News};
use synod_transport::ids::NodeId;

use super::Registers;
use super::error::NodesError;
use super::peers::member;
use crate::address::resolve_blocking;
use crate::services::registers::ChangeError;

/// The fields of [`News::Members`].
pub(super) struct Members {
    version: u64,
    pub(super) current: Configuration,
    target: Option<Configuration>,
    highest: NodeId,
}

impl Registers {
    /// The numbers and addresses of the nodes, as far as this one knows. An unfinished change doesn't count.
    ///
    /// # Errors
    /// [`ChangeError::NotMember`] or [`ChangeError::Stopped`].
    pub async fn nodes(&self) -> Result<BTreeMap<u64, SocketAddr>, ChangeError> {
        let (members, peers) = (self.members().await?, self.peers.list());
        Ok(members
            .current
            .iter()
            .map(|(id, it)| (id.get(), *peers.get(&id).unwrap_or(&it.address)))
            .collect())
    }

    /// Adds a node that was started with [`join`](Self::join). This writes every register again, so the time grows with their number. You can use
    /// them meanwhile, but a few writes may end as [`ChangeError::Unknown`].
    ///
    /// Make one change at a time: a different change undoes an unfinished one.
    ///
    /// # Errors
    /// See [`NodesError`]. It is safe to repeat the call.
    pub async fn add_node(&self, number: u64, address: impl ToSocketAddrs) -> Result<(), NodesError> {
        self.change_nodes(None, Some((NodeId::new(number), resolve_blocking(address)?))).await
    }

    /// Removes a node, whether it is running or not. Once this has succeeded, you can switch it off. See [`add_node`](Self::add_node) for the cost.
    ///
    /// # Errors
    /// See [`NodesError`]. It is safe to repeat the call.
    pub async fn remove_node(&self, number: u64) -> Result<(), NodesError> {
        self.change_nodes(Some(NodeId::new(number)), None).await
    }

    /// Removes the node `old` and [adds](Self::add_node) the node `new`, in one change.
    /// That copies every register, which can take several times as long as writing them did.
    ///
    /// # Errors
    /// See [`NodesError`]. It is safe to repeat the call.
    pub async fn replace_node(
        &self,
        old: u64,
        new: u64,
        address: impl ToSocketAddrs,
    ) -> Result<(), NodesError> {
        self.change_nodes(Some(NodeId::new(old)), Some((NodeId::new(new), resolve_blocking(address)?))).await
    }

    /// Undoes an unfinished change of the nodes, if there is one. During a change, reads and writes need a majority of the old nodes and one of the
    /// new nodes. Use this if the new ones have failed. The number of a node that was being added can't be used again.
    ///
    /// # Errors
    /// See [`NodesError`]. It is safe to repeat the call.
    pub async fn cancel_node_change(&self) -> Result<(), NodesError> {
        self.change_nodes(None, None).await
    }

    fn change_nodes(
        &self,
        remove: Option<NodeId>,
        add: Option<(NodeId, SocketAddr)>,
    ) -> BoxFuture<'_, Result<(), NodesError>> {
        Box::pin(async move {
            // A read brings this node up to date. It gets no answer if the new nodes of an unfinished change have failed.
            match self.get("").await {
                Ok(_) | Err(ChangeError::Unknown) => {}
                Err(error) => return Err(error.into()),
            }
            let Members { version, current, target, highest } = self.members().await?;
            if let Some(id) = remove.filter(|id| *id > highest || *id == NodeId::ZERO) {
                return Err(NodesError::NoSuchNode(id.get()));
            }
            let known = || target.iter().chain([&current]);
            let kept = current.iter().filter(|(id, _)| Some(*id) != remove);
            let mut goal: BTreeMap<_, _> = kept.map(|(id, member)| (id, *member)).collect();
            if let Some((id, address)) = add {
                let is_repeated = known().filter_map(|it| it.get(id)).any(|it| it.address == address);
                if id > highest && u16::try_from(id.get()).is_ok() {
                    self.peers.set(id, address)?;
                    self.meet(id).await?;
                } else if !is_repeated || remove == Some(id) {
                    return Err(NodesError::NewNumber(highest.get() + 1));
                }
                goal.insert(id, member(id, address));
            }
            // Put the known directory ids into the configuration. New nodes have never met the others, but must also notice if one has lost its disk.
            for (id, store) in self.peers.stores().into_iter().chain([self.own]) {
                goal.entry(id).and_modify(|member| member.store = StoreId(store));
            }
            let goal = Configuration::new(goal)?;
            let goal = known().find(|it| it.ids() == goal.ids()).cloned().unwrap_or(goal);
            match self.local.command(Command::Reconfigure { based_on: version, goal }).await? {
                News::Reconfigured => Ok(()),
                News::InvalidGoal => Err(NodesError::NewNumber(highest.get() + 1)),
                _ => Err(NodesError::Unfinished),
            }
        })
    }

    /// Waits until a new node has connected, so that its data directory is known.
    async fn meet(&self, id: NodeId) -> Result<(), NodesError> {
        for _ in 0..500 {
            if self.peers.stores().contains_key(&id) {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let reason =
            self.peers.last_error(id).map_or("it doesn't connect back".to_owned(), |it| it.to_string());
        Err(NodesError::Unreachable(reason))
    }

    pub(super) async fn members(&self) -> Result<Members, ChangeError> {
        match self.local.command(Command::Members).await? {
            News::Members { version, current, target, highest } => {
                Ok(Members { version, current, target, highest })
            }
            _ => Err(ChangeError::Unknown),
        }
    }
}
