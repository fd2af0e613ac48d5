//! The requests of clients and their answers.

use std::collections::BTreeMap;

use synod_sim::history::{Request, Status, complete_fields, invoke_fields};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag};
use synod_transport::machine::{Event, Refusal};

use super::journal::Journal;

/// The unfinished operations. Each client has at most one, so a new request comes from the first client without one.
#[derive(Default)]
pub(super) struct Clients {
    operations: u64,
    open: BTreeMap<u64, Open>,
}

struct Open {
    client: u64,
    node: u64,
    /// The index that its node must apply first, and for a proposal the position of its entry.
    waits_for: Option<(LogIndex, Option<Position>)>,
}

impl Clients {
    /// A client sends a request to a node. The tag is the number of the operation.
    pub(super) fn invoke(&mut self, node: u64, request: Request, journal: &Journal) -> Tag {
        self.operations += 1;
        let is_busy = |client: u64| self.open.values().any(|open| open.client == client);
        let client = (1..).find(|client| !is_busy(*client)).unwrap_or_default();
        journal.note(node, "Invoke", invoke_fields(client, self.operations, request));
        self.open.insert(self.operations, Open { client, node, waits_for: None });
        Tag::new(self.operations)
    }

    /// A node reports an event about a request.
    pub(super) fn on_event<N>(&mut self, event: &Event<N>, journal: &Journal) {
        match *event {
            Event::Accepted { tag, term, first, count } => {
                let last = first.plus(u64::from(count)).previous();
                self.wait(tag, (last, Some(Position { term, index: last })));
            }
            Event::ReadReady { tag, index } => self.wait(tag, (index, None)),
            Event::Refused { tag, reason } => {
                let leader = if let Refusal::NotLeader { leader } = reason { leader } else { None };
                let was_accepted = self.open.get(&tag.get()).is_some_and(|open| open.waits_for.is_some());
                let status = if was_accepted { Status::Unknown } else { Status::Refused };
                self.finish(tag.get(), status, leader, journal);
            }
            Event::Role { .. } | Event::News { .. } => {}
        }
    }

    /// A node has applied these entries, the first of which has index 1. Answers the requests that waited for that.
    pub(super) fn on_applied(&mut self, node: u64, applied: &[Position], journal: &Journal) {
        let through = applied.last().map_or(LogIndex::ZERO, |last| last.index);
        let ready = self.open.iter().filter_map(|(operation, open)| {
            let (index, proposed) = open.waits_for.filter(|(index, _)| *index <= through)?;
            let status = match proposed {
                // A read sees everything that is applied by now.
                None => Status::Done(through),
                Some(position) if applied.contains(&position) => Status::Done(index),
                Some(_) => Status::Refused,
            };
            (open.node == node).then_some((*operation, status))
        });
        for (operation, status) in ready.collect::<Vec<_>>() {
            self.finish(operation, status, None, journal);
        }
    }

    /// A node has crashed. Nobody learns the outcome of its requests.
    pub(super) fn on_crash(&mut self, node: u64, journal: &Journal) {
        let lost = self.open.iter().filter(|(_, open)| open.node == node).map(|(operation, _)| *operation);
        for operation in lost.collect::<Vec<_>>() {
            self.finish(operation, Status::Unknown, None, journal);
        }
    }

    fn wait(&mut self, tag: Tag, what: (LogIndex, Option<Position>)) {
        if let Some(open) = self.open.get_mut(&tag.get()) {
            open.waits_for = Some(what);
        }
    }

    fn finish(&mut self, operation: u64, status: Status, leader: Option<NodeId>, journal: &Journal) {
        if let Some(Open { client, node, .. }) = self.open.remove(&operation) {
            journal.note(node, "Complete", complete_fields(client, operation, status, leader));
        }
    }
}
