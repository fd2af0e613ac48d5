//! Setups in which the planted faults are found.

use synod_sim::explorer::cluster::Bounds;
use synod_transport::quorum::NodeSet;

use super::setup::{SMALL, Setup};
use crate::raft::fault::Fault;

/// The smallest bounds in which most faults are found: two terms, and one message at a time.
const LEAST: Bounds = Bounds { max_log: 4, proposals: 0, crashes: 0, ..SMALL };

/// A setup that is just large enough to find this fault.
pub const fn setup_for(fault: Fault) -> Setup {
    let (max_batch, window) = match fault {
        // The old entry must be sent alone.
        Fault::CommitOlderTerm => (1, 1),
        // A follower refuses an append while earlier entries are not durable.
        Fault::HintCountsAsMatch => (4096, 3),
        _ => (4096, 1),
    };
    let plain = Setup::new(bounds_for(fault));
    Setup { pre_vote: false, max_batch, window, symmetric: true, fault: Some(fault), ..plain }
}

const fn bounds_for(fault: Fault) -> Bounds {
    let two = NodeSet::first(2);
    let one = NodeSet::first(1);
    match fault {
        // The voter crashes, forgets its vote or its term, and votes again.
        Fault::VoteNotPersisted | Fault::TermNotPersisted => Bounds { max_term: 1, crashes: 1, ..LEAST },
        // The voter forgets its vote after a heartbeat. After an append, it wouldn't vote for a candidate with a shorter log.
        Fault::ForgetVote => Bounds { max_term: 1, intervals: 1, ..LEAST },
        // With three nodes, a candidate needs only one other vote, so this takes five.
        Fault::CountDuplicateVotes => Bounds {
            nodes: 5,
            max_term: 1,
            campaigners: two,
            in_flight: 2,
            sealed: 4,
            duplicates: 1,
            ..LEAST
        },
        Fault::TruncateUnconditionally => {
            Bounds { max_term: 1, campaigners: one, in_flight: 2, proposals: 1, duplicates: 1, ..LEAST }
        }
        Fault::HintCountsAsMatch => {
            Bounds { max_term: 1, campaigners: one, in_flight: 2, proposals: 3, ..LEAST }
        }
        Fault::CommitBeyondMatch => Bounds { intervals: 1, ..LEAST },
        // The leader needs an entry to truncate.
        Fault::LeaderTruncates => Bounds { proposals: 1, ..LEAST },
        // One node has a long log of an old term, another a short log of a new term. The election is in a third term.
        Fault::CompareLengthFirst => Bounds { max_term: 3, proposals: 1, intervals: 1, ..LEAST },
        // The leader loses its last entry, appends another in a new term, and then receives the old answer.
        Fault::OldAcknowledgementCounts => Bounds { in_flight: 2, proposals: 1, crashes: 1, ..LEAST },
        // The leader of the second term restarts and leads the third.
        Fault::SkipPreviousCheck => Bounds { max_term: 3, crashes: 1, ..LEAST },
        // Figure 8 needs four terms.
        Fault::CommitOlderTerm => Bounds { max_term: 4, campaigners: two, intervals: 2, ..LEAST },
        // The follower must lose entries that it has acknowledged.
        Fault::StaleDurableIndex => Bounds { crashes: 1, ..LEAST },
        Fault::ReadWithoutQuorum | Fault::ReadBeforeOwnCommit => Bounds { reads: 1, ..LEAST },
        // The answers to the first read confirm the second.
        Fault::ReuseReadToken => Bounds { reads: 2, ..LEAST },
        _ => LEAST,
    }
}
