//! Checks the properties of figure 3, and those that this implementation adds, in every explored state and step.

use synod_raft::{Ballot, TermLog};
use synod_sim::explorer::cluster::{Cause, Local, Monitor, Step, Violation};
use synod_transport::explorable::{Explorable, Renaming};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term};
use synod_transport::machine::{Event, Machine, Role};
use synod_transport::store::LogSummary;

use crate::raft::invariants::{committed_is_durable, log_matching};
use crate::raft::node::LogState;

/// Checks the properties of figure 3.
#[derive(Clone, Copy, Debug, Default)]
pub struct Figure3 {
    /// Whether the members can change. Then, a majority of all nodes doesn't need to have everything that is committed.
    pub members_change: bool,
}

/// The part of a node's state that the properties refer to.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Facts {
    /// The node.
    pub id: NodeId,
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: Term,
    /// Its log.
    pub log: TermLog,
    /// Its commit index.
    pub commit: LogIndex,
    /// The durable part of its log.
    pub durable: TermLog,
}

/// What the properties must know about the past.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Past {
    /// The terms of all entries that were ever committed.
    pub committed: Vec<Term>,
    /// The first leader of each term, ordered by term.
    pub leaders: Vec<(Term, NodeId)>,
    /// Unanswered reads, each with the number of entries that were committed when it was requested.
    pub reads: Vec<(Tag, LogIndex)>,
}

impl<M> Monitor<M> for Figure3
where
    M: Explorable + LogState,
{
    type Facts = Facts;
    type Memory = Past;

    const COVERAGE: &'static [&'static str] = &[
        "a leader is elected",
        "an entry is committed",
        "an entry of an older term is committed through a newer one",
        "a log is cut",
        "a leader steps down",
        "a crash loses a vote",
        "a crash loses entries",
        "a read is answered",
    ];

    fn facts(&self, node: &Local<M>) -> Facts {
        let machine = &node.machine;
        Facts {
            id: Machine::id(machine),
            role: LogState::role(machine),
            term: LogState::term(machine),
            log: machine.log().clone(),
            commit: machine.commit(),
            durable: node.durable().and_then(TermLog::from_summary).unwrap_or_default(),
        }
    }

    fn remember(&self, past: &mut Past, step: &Step<'_, M, Facts>) -> Result<(), Violation> {
        appends_only(step.before, step.after)?;
        past.on_request(step.cause);
        past.on_leader(step.after)?;
        past.on_commit(step.after)?;
        past.on_events(step.events)
    }

    fn check(&self, nodes: &[&Facts], past: &Past) -> Result<(), Violation> {
        for (at, a) in nodes.iter().enumerate() {
            for b in nodes.iter().skip(at + 1) {
                log_matching(&a.log, &b.log).map_err(|text| Violation::new("log matching", text))?;
            }
        }
        let newest = past.leaders.last().map(|(term, _)| *term);
        let leaders = nodes.iter().filter(|node| node.role == Role::Leader && Some(node.term) == newest);
        for leader in leaders {
            if let Some(missing) = past.missing_from(&leader.log) {
                let text = format!(
                    "{:?} leads term {} without the committed entry {missing:?}",
                    leader.id, leader.term
                );
                return Err(Violation::new("leader completeness", text));
            }
        }
        let holders = nodes.iter().filter(|node| past.missing_from(&node.durable).is_none()).count();
        match past.last_committed() {
            None => Ok(()),
            Some(_) if self.members_change => Ok(()),
            Some(entry) => committed_is_durable(entry, holders, nodes.len())
                .map_err(|text| Violation::new("committed is durable", text)),
        }
    }

    fn rename(&self, past: &mut Past, names: &Renaming) {
        for (_, leader) in &mut past.leaders {
            *leader = names.node(*leader);
        }
    }

    fn coverage(&self, step: &Step<'_, M, Facts>) -> u64 {
        let (before, after) = (step.before, step.after);
        let crash = matches!(step.cause, Cause::Crash(_));
        let (led, leads) = (before.role == Role::Leader, after.role == Role::Leader);
        let more = after.commit > before.commit;
        let next = after.log.term_at(before.commit.next());
        let lost_vote =
            crash && vote(step.from.current()).is_some_and(|vote| Some(vote) != ballot(step.to.current()));
        let shows = [
            leads && !led,
            more,
            more && leads && next.is_some_and(|term| term < after.term),
            !crash && !is_prefix(&before.log, &after.log),
            !crash && led && !leads,
            lost_vote,
            crash && !is_prefix(&before.log, &after.log),
            step.events.iter().any(|event| matches!(event, Event::ReadReady { .. })),
        ];
        shows.iter().rev().fold(0, |bits, shown| bits << 1 | u64::from(*shown))
    }
}

fn ballot(stored: Option<&LogSummary>) -> Option<Ballot> {
    stored.and_then(|stored| stored.hard_state.as_ref()).and_then(Ballot::decode)
}

/// The ballot, if it contains a vote.
fn vote(stored: Option<&LogSummary>) -> Option<Ballot> {
    ballot(stored).filter(|ballot| ballot.vote.is_some())
}

/// "A leader never overwrites or deletes entries in its log; it only appends new entries."
fn appends_only(before: &Facts, after: &Facts) -> Result<(), Violation> {
    let led = |facts: &Facts| facts.role == Role::Leader;
    if led(before) && led(after) && before.term == after.term && !is_prefix(&before.log, &after.log) {
        let text = format!("{:?} leads term {} and has lost an entry", after.id, after.term);
        return Err(Violation::new("leader append-only", text));
    }
    Ok(())
}

/// Whether the second log starts with the first. O(entries), but explored logs are short.
fn is_prefix(start: &TermLog, log: &TermLog) -> bool {
    let mut indices = (1..=start.last().index.get()).map(LogIndex::new);
    indices.all(|index| start.term_at(index) == log.term_at(index))
}

impl Past {
    fn on_request(&mut self, cause: Cause) {
        if let Cause::Read(tag) = cause {
            self.reads.push((tag, LogIndex::new(self.committed.len() as u64)));
        }
    }

    /// "At most one leader can be elected in a given term."
    fn on_leader(&mut self, facts: &Facts) -> Result<(), Violation> {
        if facts.role != Role::Leader {
            return Ok(());
        }
        match self.leaders.binary_search_by_key(&facts.term, |(term, _)| *term) {
            Err(at) => self.leaders.insert(at, (facts.term, facts.id)),
            Ok(at) => {
                if let Some((term, first)) = self.leaders.get(at).filter(|(_, first)| *first != facts.id) {
                    let text = format!("{first:?} and {:?} both lead term {term}", facts.id);
                    return Err(Violation::new("election safety", text));
                }
            }
        }
        Ok(())
    }

    /// "No other server will ever apply a different log entry for the same index."
    fn on_commit(&mut self, facts: &Facts) -> Result<(), Violation> {
        let mut index = LogIndex::ZERO;
        while index < facts.commit {
            let known = usize::try_from(index.get()).ok().and_then(|at| self.committed.get(at)).copied();
            index = index.next();
            let term = facts.log.term_at(index).unwrap_or_default();
            match known {
                None => self.committed.push(term),
                Some(known) if known == term => {}
                Some(known) => {
                    let (was, is) = (Position { term: known, index }, Position { term, index });
                    let text = format!("{:?} commits {is:?}, but {was:?} was committed there", facts.id);
                    return Err(Violation::new("state machine safety", text));
                }
            }
        }
        Ok(())
    }

    fn on_events<N>(&mut self, events: &[Event<N>]) -> Result<(), Violation> {
        for event in events {
            let (tag, answer) = match event {
                Event::ReadReady { tag, index } => (tag, Some(*index)),
                Event::Refused { tag, .. } => (tag, None),
                _ => continue,
            };
            let Some(at) = self.reads.iter().position(|(asked, _)| asked == tag) else { continue };
            let (_, committed) = self.reads.remove(at);
            if let Some(index) = answer.filter(|index| *index < committed) {
                let text = format!(
                    "a read sees entries up to {index}, but {committed} was committed when it was requested"
                );
                return Err(Violation::new("read freshness", text));
            }
        }
        Ok(())
    }

    /// The last committed entry.
    fn last_committed(&self) -> Option<Position> {
        let index = LogIndex::new(self.committed.len() as u64);
        self.committed.last().map(|term| Position { term: *term, index })
    }

    /// The first committed entry that the log doesn't contain.
    fn missing_from(&self, log: &TermLog) -> Option<Position> {
        let positions = self
            .committed
            .iter()
            .zip(1..)
            .map(|(term, index)| Position { term: *term, index: LogIndex::new(index) });
        positions.into_iter().find(|entry| log.term_at(entry.index) != Some(entry.term))
    }
}
