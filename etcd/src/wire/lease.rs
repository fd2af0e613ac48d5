//! The service `Lease`.

use super::kv::Header;

messages! {
    /// Stands for `LeaseRevokeRequest`, `LeaseKeepAliveRequest` and `LeaseStatus`.
    LeaseId { id: i64 = 1, }
    LeaseGrantRequest { ttl: i64 = 1, id: i64 = 2, }
    LeaseTimeToLiveRequest { id: i64 = 1, keys: bool = 2, }

    /// The response to a grant, a keep-alive or a request for the time to live. Only the last has the fields 4 and 5.
    LeaseResponse {
        header: Option<Header> = 1,
        id: i64 = 2,
        ttl: i64 = 3,
        granted_ttl: i64 = 4,
        keys: Vec<Bytes> = 5,
    }
    LeaseLeasesResponse { header: Option<Header> = 1, leases: Vec<LeaseId> = 2, }
}
