//! Leader Append-Only (figure 3): "a leader never overwrites or deletes entries in its log; it only appends new
//! entries." TLA+: `LeaderAppendOnly`.

use std::collections::BTreeMap;

use synod_raft::TermLog;
use synod_transport::ids::{NodeId, Position, Term};

/// The last entry of each leader, as of its last step.
#[derive(Debug, Default)]
pub struct LeaderAppendOnly {
    ends: BTreeMap<NodeId, (Term, Position)>,
}

impl LeaderAppendOnly {
    /// Records the log of a leader.
    ///
    /// # Errors
    /// When the previous last entry is gone.
    pub fn leads(&mut self, node: NodeId, term: Term, log: &TermLog) -> Result<(), String> {
        let before = self.ends.insert(node, (term, log.last()));
        let Some((same, end)) = before.filter(|(before, _)| *before == term) else { return Ok(()) };
        if end.index < log.base().index || log.term_at(end.index) == Some(end.term) {
            Ok(())
        } else {
            Err(format!("{node:?} leads term {same} and has lost its entry {end:?}"))
        }
    }

    /// Records that a node doesn't lead.
    pub fn does_not_lead(&mut self, node: NodeId) {
        self.ends.remove(&node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_transport::ids::LogIndex;

    #[test]
    fn a_leader_that_loses_its_last_entry_is_found() {
        let mut it = LeaderAppendOnly::default();
        let (node, term) = (NodeId::new(1), Term::new(2));
        let mut log = TermLog::default();
        log.push(term, 3);
        assert_eq!(it.leads(node, term, &log), Ok(()));
        log.truncate(LogIndex::new(3));
        assert!(it.leads(node, term, &log).is_err());
        it.does_not_lead(node);
        log.truncate(LogIndex::new(2));
        assert_eq!(it.leads(node, term, &log), Ok(()));
    }
}
