//! What scripts do with any protocol that replicates a log, and the part that each protocol provides.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use synod_membership::configuration::{
    Change, ChangeError, Configuration, History, Member, Request, StoreId,
};
use synod_transport::ids::{NodeId, Position, Term};
use synod_transport::replication::{Command, News, ReplicatedLog};
use synod_transport::store::HardState;

/// Nobody connects to these nodes.
pub(crate) const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

/// What scripts need to know about a protocol.
pub trait Scripted: ReplicatedLog<History> {
    /// The hard state of a node in this term.
    fn hard_state(term: Term) -> HardState;

    /// Describes a hard state that is written.
    fn describe(state: &HardState) -> String;

    /// The state of a node in one line.
    fn status(&self) -> String;
}

/// The members that a node knows when it starts for the first time. If it isn't one of the voters, it waits to be added.
pub(crate) fn first_members(voters: &[NodeId], id: NodeId) -> Result<History, String> {
    if !voters.contains(&id) {
        return Ok(History::joining(id, Member::learner(StoreId(id.get()), ADDRESS)));
    }
    let voters = voters.iter().map(|id| (*id, Member::voter(StoreId(id.get()), ADDRESS)));
    Ok(History::new(Position::ZERO, Configuration::new(voters).map_err(|error| error.to_string())?))
}

/// The command that `ask` describes.
pub(super) fn command(node: &impl ReplicatedLog<History>, words: &[&str]) -> Option<Command<Request>> {
    let id = |word: &str| word.parse().ok().map(NodeId::new);
    let change = match words {
        ["transfer", to] => return Some(Command::Transfer(Some(id(to)?))),
        ["add", name] => {
            let id = id(name)?;
            Change::AddLearner { id, store: StoreId(id.get()), address: ADDRESS }
        }
        ["remove", name] => Change::RemoveLearner(id(name)?),
        ["promote", name] => Change::Promote(id(name)?),
        ["demote", name] => Change::Demote(id(name)?),
        ["voters", ids] => {
            Change::SetVoters { voters: ids.split(',').map(id).collect::<Option<_>>()?, leaves_itself: true }
        }
        _ => return None,
    };
    Some(Command::Change(Request { based_on: node.history().latest().0, change }))
}

/// Describes what a node reports.
pub(super) fn describe_news(news: &News<Configuration, ChangeError>) -> String {
    match news {
        News::Members { configuration, .. } => configuration.to_string(),
        News::Changed => "that the change is done".to_owned(),
        News::Transferred => "that it has handed over".to_owned(),
        News::Refused(reason) => format!("a refusal: {reason}"),
    }
}
