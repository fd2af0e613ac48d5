//! Scenarios with Raft clusters as text. [`crate::script`] lists the commands.
//!
//! ```
//! let script = "nodes 3\ncampaign 1\nsettle\npropose 1 x\nsettle\n";
//! let mut trace = Vec::new();
//! synod_verify::raft::script::trace(script, &mut trace)?;
//! assert!(String::from_utf8_lossy(&trace).contains("BecomeLeader"));
//!
//! let bad = synod_verify::raft::script::trace("nodes 3\ncrash 4\n", &mut trace).unwrap_err();
//! assert_eq!(bad.to_string(), "line 2: there is no node 4");
//! # Ok::<_, synod_verify::raft::script::ScriptError>(())
//! ```

use std::io;

use crate::script::Scripted;
use synod_membership::configuration::History;
use synod_raft::Ballot;
use synod_transport::ids::{NodeId, Term};
use synod_transport::machine::Role;
use synod_transport::store::HardState;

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

type Raft = synod_raft::Raft<History>;

impl Scripted for Raft {
    fn hard_state(term: Term) -> HardState {
        Ballot { term, vote: None }.encode()
    }

    fn describe(state: &HardState) -> String {
        let ballot = Ballot::decode(state).unwrap_or_default();
        format!("term {} vote {}", ballot.term, or_nobody(ballot.vote))
    }

    fn status(&self) -> String {
        let role = match self.role() {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        };
        let (vote, leader) = (or_nobody(self.ballot().vote), or_nobody(self.leader()));
        format!("{role} {:?} vote {vote} leader {leader} commit {}", self.term(), self.commit())
    }
}

fn or_nobody(node: Option<NodeId>) -> String {
    node.map_or("nobody".to_owned(), |node| node.to_string())
}
