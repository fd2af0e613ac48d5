use synod_transport::ids::{ClusterId, LogIndex, NodeId, Position};

/// What a node knows about itself.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Status {
    /// Its cluster. `None` until it is a member.
    pub cluster: Option<ClusterId>,
    /// Its id. `None` until it is a member.
    pub id: Option<NodeId>,
    /// The leader, if this node knows it.
    pub leader: Option<NodeId>,
    /// The last entry that the service has applied.
    pub applied: LogIndex,
    /// The last entry in the log. Recover a cluster from the survivor on which this is greatest.
    pub last: Position,
    /// What keeps the node from serving, or from purging its log.
    pub problem: Option<String>,
    /// Whether no other member has the state yet, and its service [is its own snapshot](synod_transport::service::Service::sync_as_snapshot).
    /// The database is then the only copy of the state.
    pub depends_on_backups: bool,
}

/// A member, as the leader sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Member {
    /// The id that the cluster has assigned. It is never used again.
    pub id: NodeId,
    /// Where the others reach it.
    pub address: String,
    /// False for a learner.
    pub is_voter: bool,
    /// Whether it leads.
    pub is_leader: bool,
    /// How many entries it lacked at the last heartbeat. `None` if it has acknowledged none to this leader.
    pub lag: Option<u64>,
    /// The last entry that its service had applied at the last heartbeat. It may be far behind the log while the
    /// member replays that. `None` if the member doesn't answer.
    pub applied: Option<LogIndex>,
    /// Why the leader's last message failed, or what the member has reported about its service.
    pub problem: Option<String>,
}
