//! Scenarios with Multi-Paxos as text. [`crate::script`] lists the commands.

use crate::script::{ScriptError, Scripted};
use synod_membership::configuration::History;
use synod_transport::ids::{Ballot, Term};
use synod_transport::replication::ReplicatedLog;
use synod_transport::store::HardState;

use crate::paxos::log::MultiPaxos;

/// Runs a script and returns it with the output of each command.
///
/// # Errors
/// The first command that fails.
pub fn record(script: &str) -> Result<String, ScriptError> {
    crate::script::record::<MultiPaxos<History>>(script)
}

impl Scripted for MultiPaxos<History> {
    fn hard_state(term: Term) -> HardState {
        HardState::from_array(term.get().to_le_bytes())
    }

    fn describe(state: &HardState) -> String {
        let promised = state.as_bytes().try_into().map_or_default(u64::from_le_bytes);
        format!("promise {:?}", Ballot::from(Term::new(promised)))
    }

    fn status(&self) -> String {
        let leader = ReplicatedLog::leader(self).map_or("nobody".to_owned(), |leader| leader.to_string());
        let role = ReplicatedLog::role(self).name();
        format!("{role} {:?} leader {leader} commit {}", self.promised(), ReplicatedLog::commit(self))
    }
}
