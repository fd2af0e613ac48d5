//! The service `KV`, and what all services share.

enums! {
    SortOrder { None = "NONE", Ascend = "ASCEND", Descend = "DESCEND", }
    SortTarget { Key = "KEY", Version = "VERSION", Create = "CREATE", Mod = "MOD", Value = "VALUE", }
    CompareResult { Equal = "EQUAL", Greater = "GREATER", Less = "LESS", NotEqual = "NOT_EQUAL", }
    CompareTarget { Version = "VERSION", Create = "CREATE", Mod = "MOD", Value = "VALUE", Lease = "LEASE", }
}

messages! {
    /// Stands for every request without fields.
    Empty {}
    /// Stands for every response that has only a header.
    Done { header: Option<Header> = 1, }

    Header {
        cluster_id: u64 = 1,
        member_id: u64 = 2,
        revision: i64 = 3,
        raft_term: u64 = 4,
    }
    /// A deletion has only `key` and `mod_revision`.
    KeyValue {
        key: Bytes = 1,
        create_revision: i64 = 2,
        mod_revision: i64 = 3,
        version: i64 = 4,
        value: Bytes = 5,
        lease: i64 = 6,
    }

    RangeRequest {
        key: Bytes = 1,
        range_end: Bytes = 2,
        limit: i64 = 3,
        revision: i64 = 4,
        sort_order: enum SortOrder = 5,
        sort_target: enum SortTarget = 6,
        serializable: bool = 7,
        keys_only: bool = 8,
        count_only: bool = 9,
        min_mod_revision: i64 = 10,
        max_mod_revision: i64 = 11,
        min_create_revision: i64 = 12,
        max_create_revision: i64 = 13,
    }
    RangeResponse {
        header: Option<Header> = 1,
        kvs: Vec<KeyValue> = 2,
        more: bool = 3,
        count: i64 = 4,
    }

    PutRequest {
        key: Bytes = 1,
        value: Bytes = 2,
        lease: i64 = 3,
        prev_kv: bool = 4,
        ignore_value: bool = 5,
        ignore_lease: bool = 6,
    }
    PutResponse { header: Option<Header> = 1, prev_kv: Option<KeyValue> = 2, }

    DeleteRangeRequest { key: Bytes = 1, range_end: Bytes = 2, prev_kv: bool = 3, }
    DeleteRangeResponse { header: Option<Header> = 1, deleted: i64 = 2, prev_kvs: Vec<KeyValue> = 3, }

    /// Fields 4 to 8 are a `oneof` in etcd. Plain fields work too, because etcd also treats a missing operand as zero.
    Compare {
        result: enum CompareResult = 1,
        target: enum CompareTarget = 2,
        key: Bytes = 3,
        version: i64 = 4,
        create_revision: i64 = 5,
        mod_revision: i64 = 6,
        value: Bytes = 7,
        lease: i64 = 8,
        range_end: Bytes = 64,
    }
    TxnRequest { compare: Vec<Compare> = 1, success: Vec<RequestOp> = 2, failure: Vec<RequestOp> = 3, }
    TxnResponse { header: Option<Header> = 1, succeeded: bool = 2, responses: Vec<ResponseOp> = 3, }

    CompactionRequest { revision: i64 = 1, physical: bool = 2, }
}

oneof! {
    RequestOp(Request) {
        request_range: Range(RangeRequest) = 1,
        request_put: Put(PutRequest) = 2,
        request_delete_range: DeleteRange(DeleteRangeRequest) = 3,
        request_txn: Txn(TxnRequest) = 4,
    }
}

oneof! {
    ResponseOp(Response) {
        response_range: Range(RangeResponse) = 1,
        response_put: Put(PutResponse) = 2,
        response_delete_range: DeleteRange(DeleteRangeResponse) = 3,
        response_txn: Txn(TxnResponse) = 4,
    }
}

impl KeyValue {
    pub(crate) fn is_deletion(&self) -> bool {
        self.version == 0
    }
}

impl TxnRequest {
    /// The operations of both branches, without those of nested transactions.
    pub(crate) fn operations(&self) -> impl Iterator<Item = &Request> {
        self.success.iter().chain(&self.failure).filter_map(|it| it.kind.as_ref())
    }
}

impl Request {
    /// Whether the condition holds for some operation at any depth.
    pub(crate) fn any(&self, condition: fn(&Self) -> bool) -> bool {
        match self {
            Self::Txn(txn) => txn.operations().any(|it| it.any(condition)),
            operation => condition(operation),
        }
    }

    pub(crate) fn may_put(&self) -> bool {
        self.any(|it| matches!(it, Self::Put(_)))
    }
}
