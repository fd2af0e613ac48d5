//! The service `Watch`.

use super::kv::{Empty, Header, KeyValue};

enums! {
    EventType { Put = "PUT", Delete = "DELETE", }
    Filter { NoPut = "NOPUT", NoDelete = "NODELETE", }
}

messages! {
    Event { kind: enum EventType = 1, kv: Option<KeyValue> = 2, prev_kv: Option<KeyValue> = 3, }

    WatchCreateRequest {
        key: Bytes = 1,
        range_end: Bytes = 2,
        start_revision: i64 = 3,
        progress_notify: bool = 4,
        filters: Vec<enum Filter> = 5,
        prev_kv: bool = 6,
        watch_id: i64 = 7,
        fragment: bool = 8,
    }
    WatchCancelRequest { watch_id: i64 = 1, }
    WatchResponse {
        header: Option<Header> = 1,
        watch_id: i64 = 2,
        created: bool = 3,
        canceled: bool = 4,
        compact_revision: i64 = 5,
        cancel_reason: String = 6,
        fragment: bool = 7,
        events: Vec<Event> = 11,
    }
}

oneof! {
    WatchRequest(WatchAction) {
        create_request: Create(WatchCreateRequest) = 1,
        cancel_request: Cancel(WatchCancelRequest) = 2,
        progress_request: Progress(Empty) = 3,
    }
}
