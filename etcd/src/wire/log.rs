//! Our own messages: the commands in the log, and their replies. They are a stored format, so a number never changes its meaning.

use super::cluster::{AlarmRequest, Member};
use super::kv::{CompactionRequest, Empty, KeyValue, RequestOp, ResponseOp};
use super::lease::{LeaseGrantRequest, LeaseId};

oneof! {
    Change(Kind) {
        write: Write(RequestOp) = 1,
        compact: Compact(CompactionRequest) = 2,
        sweep: Sweep(Sweep) = 3,
        grant: Grant(LeaseGrantRequest) = 4,
        revoke: Revoke(LeaseId) = 5,
        new_epoch: NewEpoch(Empty) = 6,
        expire: Expire(Expire) = 7,
        announce: Announce(Announce) = 8,
        alarm: Alarm(AlarmRequest) = 9,
        import: Import(Import) = 10,
    }
}

messages! {
    /// The quota is in the command, so that replicas with different options still agree.
    Entry { change: Option<Change> = 1, quota: u64 = 2, }

    /// A command was refused if `code` isn't zero.
    Outcome {
        index: u64 = 1,
        revision: i64 = 2,
        response: Option<ResponseOp> = 3,
        code: u32 = 4,
        message: String = 5,
    }

    /// Frees some of what is compacted, up to this revision.
    Sweep { through: i64 = 1, }

    /// `granted` is the log index of the grant, because clients can use an id again.
    Lease { id: i64 = 1, ttl: i64 = 2, granted: u64 = 3, }
    Expire { epoch: u64 = 1, leases: Vec<Lease> = 2, }

    Announce { cluster: u64 = 1, member: Option<Member> = 2, }

    /// One step of an import. The first step has no `session`; its log index becomes the session of the others. Only the last has a `revision`.
    Import {
        session: u64 = 1,
        versions: Vec<KeyValue> = 2,
        leases: Vec<Lease> = 3,
        revision: i64 = 4,
        compacted: i64 = 5,
    }
}
