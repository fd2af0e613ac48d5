//! The members that a server counts.

use synod_transport::trace::Value as Seen;

use crate::refine::lines::numbers;

/// Who belongs to the cluster and who votes, as far as one server knows.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Electorate {
    /// All members, and the server itself.
    pub(super) servers: Vec<u64>,
    /// The sets of voters: two during a change, and none if the server doesn't know the members.
    pub(super) halves: Vec<Vec<u64>>,
}

impl Electorate {
    /// Members that all vote.
    pub(super) fn of(servers: Vec<u64>) -> Self {
        Self { halves: vec![servers.clone()], servers }
    }

    /// Reads what a server's state shows.
    pub(super) fn read(server: u64, state: &Seen) -> Option<Self> {
        let mut it = Self::of(numbers(state.get("members")?)?);
        match state.get("configuration") {
            None => {}
            Some(Seen::Null) => it.halves.clear(),
            Some(known) => {
                it.halves = vec![numbers(known.get("incoming")?)?, numbers(known.get("outgoing")?)?];
            }
        }
        it.halves.dedup();
        if !it.servers.contains(&server) {
            it.servers.push(server);
        }
        Some(it)
    }
}
