//! The services `Cluster` and `Maintenance`, and gRPC's `Health`.

use super::kv::Header;

enums! {
    AlarmAction { Get = "GET", Activate = "ACTIVATE", Deactivate = "DEACTIVATE", }
    AlarmType { None = "NONE", NoSpace = "NOSPACE", Corrupt = "CORRUPT", }
    Serving { Unknown = "UNKNOWN", Yes = "SERVING", No = "NOT_SERVING", NoSuchService = "SERVICE_UNKNOWN", }
}

messages! {
    Member {
        id: u64 = 1,
        name: String = 2,
        peer_urls: Vec<String> = 3,
        client_urls: Vec<String> = 4,
        is_learner: bool = 5,
    }
    /// Stands for `MemberRemoveRequest` and `MemberPromoteRequest`.
    MemberId { id: u64 = 1, }
    MemberAddRequest { peer_urls: Vec<String> = 1, is_learner: bool = 2, }
    MemberAddResponse { header: Option<Header> = 1, new_member: Option<Member> = 2, members: Vec<Member> = 3, }
    MemberUpdateRequest { id: u64 = 1, peer_urls: Vec<String> = 2, }
    MemberListRequest { linearizable: bool = 1, }
    /// Also the response to a removal or a promotion.
    MemberListResponse { header: Option<Header> = 1, members: Vec<Member> = 2, }
    MoveLeaderRequest { target_id: u64 = 1, }

    AlarmRequest { action: enum AlarmAction = 1, member: u64 = 2, alarm: enum AlarmType = 3, }
    AlarmMember { member: u64 = 1, alarm: enum AlarmType = 2, }
    AlarmResponse { header: Option<Header> = 1, alarms: Vec<AlarmMember> = 2, }

    /// Also stands for `HashRequest`, which has no revision.
    HashRequest { revision: i64 = 1, }
    HashResponse { header: Option<Header> = 1, hash: u32 = 2, compact_revision: i64 = 3, }

    SnapshotResponse { blob: Bytes = 3, }

    HealthRequest { service: String = 1, }
    HealthResponse { status: enum Serving = 1, }

    StatusResponse {
        header: Option<Header> = 1,
        version: String = 2,
        db_size: i64 = 3,
        leader: u64 = 4,
        raft_index: u64 = 5,
        term: u64 = 6,
        raft_applied_index: u64 = 7,
        errors: Vec<String> = 8,
        db_size_in_use: i64 = 9,
        is_learner: bool = 10,
    }
}
