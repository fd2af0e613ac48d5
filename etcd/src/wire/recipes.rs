//! The services `Lock` and `Election`.

use super::kv::{Header, KeyValue};

messages! {
    LockRequest { name: Bytes = 1, lease: i64 = 2, }
    LockResponse { header: Option<Header> = 1, key: Bytes = 2, }
    UnlockRequest { key: Bytes = 1, }

    LeaderKey { name: Bytes = 1, key: Bytes = 2, rev: i64 = 3, lease: i64 = 4, }
    CampaignRequest { name: Bytes = 1, lease: i64 = 2, value: Bytes = 3, }
    CampaignResponse { header: Option<Header> = 1, leader: Option<LeaderKey> = 2, }
    ProclaimRequest { leader: Option<LeaderKey> = 1, value: Bytes = 2, }
    ResignRequest { leader: Option<LeaderKey> = 1, }
    LeaderRequest { name: Bytes = 1, }
    LeaderResponse { header: Option<Header> = 1, kv: Option<KeyValue> = 2, }
}
