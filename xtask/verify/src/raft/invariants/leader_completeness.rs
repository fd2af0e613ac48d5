//! Leader Completeness (figure 3): "if a log entry is committed in a given term, then that entry will be present in the
//! logs of the leaders for all higher-numbered terms." TLA+: `LeaderCompleteness`.

use synod_transport::ids::{LogIndex, NodeId, Position, Term};

/// The committed entries known so far, and the latest term in which an entry was committed.
#[derive(Debug, Default)]
pub struct LeaderCompleteness {
    committed: Vec<Position>,
    latest_term: Term,
}

impl LeaderCompleteness {
    /// Records the commit index of a node. `term_at` returns the term of an entry that this node has, or had before it purged it.
    ///
    /// # Errors
    /// When its committed entries differ from the known ones.
    pub fn commits(
        &mut self,
        node: NodeId,
        term: Term,
        term_at: &dyn Fn(LogIndex) -> Option<Term>,
        commit: LogIndex,
    ) -> Result<(), String> {
        let known = LogIndex::new(self.committed.len() as u64);
        let last = self.committed.get(as_offset(commit.min(known)).wrapping_sub(1));
        if let Some(last) = last
            && term_at(last.index) != Some(last.term)
        {
            return Err(format!("{node:?} commits a different entry than {last:?}"));
        }
        let mut index = known.next();
        while index <= commit {
            let Some(term) = term_at(index) else {
                return Err(format!("{node:?} commits entry {index}, which it doesn't have"));
            };
            self.committed.push(Position { term, index });
            self.latest_term = self.latest_term.max(term);
            index = index.next();
        }
        self.latest_term = self.latest_term.max(if commit > known { term } else { Term::ZERO });
        Ok(())
    }

    /// Checks the log of a leader. The newest committed entry is enough: by log matching, all earlier ones are there too.
    ///
    /// # Errors
    /// When an entry committed in an earlier term is missing.
    pub fn leads(
        &self,
        node: NodeId,
        term: Term,
        term_at: &dyn Fn(LogIndex) -> Option<Term>,
    ) -> Result<(), String> {
        let newest = self.committed.iter().rev().find(|position| position.term < term);
        let Some(newest) = newest.filter(|_| term > self.latest_term) else { return Ok(()) };
        if term_at(newest.index) == Some(newest.term) {
            Ok(())
        } else {
            Err(format!("{node:?} leads term {term} without the committed entry {newest:?}"))
        }
    }
}

fn as_offset(index: LogIndex) -> usize {
    usize::try_from(index.get()).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(terms: &'static [u64]) -> impl Fn(LogIndex) -> Option<Term> {
        |index| terms.get(as_offset(index).wrapping_sub(1)).copied().map(Term::new)
    }

    #[test]
    fn a_leader_without_a_committed_entry_is_found() {
        let mut it = LeaderCompleteness::default();
        let (one, two) = (NodeId::new(1), NodeId::new(2));
        assert_eq!(it.commits(one, Term::new(2), &log(&[1, 2, 2]), LogIndex::new(2)), Ok(()));
        assert_eq!(it.leads(two, Term::new(3), &log(&[1, 2, 3])), Ok(()));
        assert!(it.leads(two, Term::new(3), &log(&[1, 3])).is_err());
        assert_eq!(
            it.leads(two, Term::new(1), &log(&[1])),
            Ok(()),
            "the leader of an earlier term doesn't need it"
        );
    }

    #[test]
    fn a_changed_committed_entry_is_found() {
        let mut it = LeaderCompleteness::default();
        let one = NodeId::new(1);
        assert_eq!(it.commits(one, Term::new(2), &log(&[1, 2]), LogIndex::new(2)), Ok(()));
        assert!(it.commits(one, Term::new(3), &log(&[1, 3, 3]), LogIndex::new(3)).is_err());
    }
}
