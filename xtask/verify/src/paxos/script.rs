//! Scenarios with Multi-Paxos as text. [`crate::script`] lists the commands, and [`crate::raft::script`] those that change the members.

use crate::raft::script::{command, describe_news, start};
use crate::script::{Scripted, Settings};
use synod_membership::configuration::{ChangeError, Configuration, History, Request};
use synod_transport::ids::{Ballot, Term};
use synod_transport::replication::{Command, News, ReplicatedLog};
use synod_transport::store::{HardState, LogSummary};

use crate::paxos::log::MultiPaxos;

pub use crate::script::ScriptError;

/// Runs a script and returns it with the output of each command.
///
/// # Errors
/// The first command that fails.
pub fn record(script: &str) -> Result<String, ScriptError> {
    crate::script::record::<Paxos>(script)
}

/// Multi-Paxos in scripts.
enum Paxos {}

impl Scripted for Paxos {
    type Machine = MultiPaxos<History>;

    fn start(settings: Settings, stored: &LogSummary) -> Result<Self::Machine, String> {
        start(&settings, stored)
    }

    fn campaign() -> Command<Request> {
        Command::Campaign
    }

    fn command(paxos: &Self::Machine, words: &[&str]) -> Option<Command<Request>> {
        command(paxos, words)
    }

    fn news(news: &News<Configuration, ChangeError>) -> Option<String> {
        Some(describe_news(news))
    }

    fn hard_state(term: Term) -> HardState {
        HardState::from_array(term.get().to_le_bytes())
    }

    fn describe(state: &HardState) -> String {
        let promised = state.as_bytes().try_into().map(u64::from_le_bytes).unwrap_or_default();
        format!("promise {:?}", Ballot::from(Term::new(promised)))
    }

    fn status(paxos: &Self::Machine) -> String {
        let leader = ReplicatedLog::leader(paxos).map_or("nobody".to_owned(), |leader| leader.to_string());
        let role = ReplicatedLog::role(paxos).name();
        format!("{role} {:?} leader {leader} commit {}", paxos.promised(), ReplicatedLog::commit(paxos))
    }
}
