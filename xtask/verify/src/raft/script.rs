//! Scenarios with Raft clusters as text. [`crate::script`] lists the commands. Raft also has these:
//!
//! | command | effect |
//! |---|---|
//! | `ask N add 4`, `ask N remove 4` | makes node 4 a learner, or removes this learner |
//! | `ask N promote 4`, `ask N demote 4` | gives a learner a vote, or takes it |
//! | `ask N voters 1,2,4` | changes several votes at once |
//! | `ask N transfer 2` | makes node 2 the leader |
//!
//! ```
//! let script = "nodes 3\ncampaign 1\nsettle\npropose 1 x\nsettle\n";
//! let mut trace = Vec::new();
//! synod_verify::raft::script::trace(script, &mut trace)?;
//! assert!(String::from_utf8_lossy(&trace).contains("BecomeLeader"));
//!
//! let bad = synod_verify::raft::script::trace("nodes 3\ncrash 4\n", &mut trace).unwrap_err();
//! assert_eq!(bad.to_string(), "line 2: there is no node 4");
//! # Ok::<_, crate::raft::script::ScriptError>(())
//! ```

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use crate::script::{Features, Scripted, Settings};
use synod_membership::configuration::{
    Change, ChangeError, Configuration, History, Member, Request, StoreId,
};
use synod_raft::{Ballot, Command, Config, News};
use synod_transport::ids::{NodeId, Position, Term};
use synod_transport::machine::Role;
use synod_transport::replication::ReplicatedLog;
use synod_transport::store::{HardState, LogSummary};

pub use crate::script::{Problem, ScriptError};

/// Runs a script with Raft nodes and writes a trace. See [`crate::script::trace`].
///
/// # Errors
/// The first command that fails, before anything is written; or an error of the writer.
pub fn trace(script: &str, out: impl io::Write) -> Result<(), ScriptError> {
    crate::script::trace::<Raft>(script, out)
}

/// Runs a script with Raft nodes and returns it with the output of each command.
///
/// # Errors
/// The first command that fails.
pub fn record(script: &str) -> Result<String, ScriptError> {
    crate::script::record::<Raft>(script)
}

/// Nobody connects to the nodes of a script.
const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

/// Raft in scripts.
enum Raft {}

impl Scripted for Raft {
    type Machine = synod_raft::Raft<History>;

    fn start(settings: Settings, stored: &LogSummary) -> Result<Self::Machine, String> {
        start(&settings, stored)
    }

    fn campaign() -> Command<Request> {
        Command::Campaign
    }

    fn command(raft: &Self::Machine, words: &[&str]) -> Option<Command<Request>> {
        command(raft, words)
    }

    fn news(news: &News<Configuration, ChangeError>) -> Option<String> {
        Some(describe_news(news))
    }

    fn hard_state(term: Term) -> HardState {
        Ballot { term, vote: None }.encode()
    }

    fn describe(state: &HardState) -> String {
        let ballot = Ballot::decode(state).unwrap_or_default();
        format!("term {} vote {}", ballot.term, or_nobody(ballot.vote))
    }

    fn status(raft: &Self::Machine) -> String {
        let role = match raft.role() {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        };
        let (vote, leader) = (or_nobody(raft.ballot().vote), or_nobody(raft.leader()));
        format!("{role} {:?} vote {vote} leader {leader} commit {}", raft.term(), raft.commit())
    }
}

/// Starts a node of any protocol that replicates a log.
///
/// # Errors
/// When it cannot start from its store.
pub fn start<L: ReplicatedLog<History>>(settings: &Settings, stored: &LogSummary) -> Result<L, String> {
    let mut config = Config::new(settings.id);
    config.seed = settings.seed;
    config.pre_vote = settings.features != Features::Plain;
    config.check_quorum = config.pre_vote;
    config.lease_drift_ppm = (settings.features == Features::Lease).then_some(100);
    config.max_batch = settings.max_batch.unwrap_or(config.max_batch);
    config.keep_entries = 0;
    let store = |id: NodeId| StoreId(id.get());
    let voters = settings.voters.ids().iter().map(|id| (*id, Member::voter(store(*id), ADDRESS)));
    let history = match settings.voters.slot(settings.id) {
        Some(_) => {
            History::new(Position::ZERO, Configuration::new(voters).map_err(|error| error.to_string())?)
        }
        None => History::joining(settings.id, Member::learner(store(settings.id), ADDRESS)),
    };
    L::restore(config, history, stored).map_err(|error| error.to_string())
}

/// The command that `ask` describes.
pub fn command(node: &impl ReplicatedLog<History>, words: &[&str]) -> Option<Command<Request>> {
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
pub fn describe_news(news: &News<Configuration, ChangeError>) -> String {
    match news {
        News::Members { configuration, .. } => configuration.to_string(),
        News::Changed => "that the change is done".to_owned(),
        News::Transferred => "that it has handed over".to_owned(),
        News::Refused(reason) => format!("a refusal: {reason}"),
    }
}

fn or_nobody(node: Option<NodeId>) -> String {
    node.map_or("nobody".to_owned(), |node| node.to_string())
}
