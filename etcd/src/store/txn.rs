//! Executes an operation, which may be a tree of transactions.
//!
//! As in etcd, all comparisons see the state from before the request, each operation sees the changes of the earlier ones, and all changes
//! share one revision. A request that is refused changes nothing.
//!
//! A range in a transaction that may write holds up other writes while it is scanned. The values that
//! `ignore_value` copies count towards the limit of the response.

use prost::Message as _;
use synod::CowMap;

use super::keyspace::Keyspace;
use super::range::KeyRange;
use crate::error::{COMPACTED, KEY_NOT_FOUND, LEASE_NOT_FOUND, RESPONSE_TOO_LARGE, Refusal};
use crate::wire::kv::{
    DeleteRangeRequest, DeleteRangeResponse, Header, KeyValue, PutRequest, PutResponse, RangeRequest,
    Request, ResponseOp, TxnRequest, TxnResponse,
};
use crate::wire::log::Lease;

/// Every replica builds the response to a write, and keeps it for a retry. Synod's own limit is twice this.
pub(super) const MAX_WRITE_RESPONSE_BYTES: usize = 32 << 20;
/// The longest message that gRPC clients accept.
pub(super) const MAX_READ_RESPONSE_BYTES: usize = i32::MAX as usize;

/// An operation whose branches are chosen.
enum Step<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    Branch { succeeded: bool, steps: Vec<Step<'a>> },
}

struct Execution<'a> {
    keys: &'a mut Keyspace,
    /// The revision that all changes of the request get, if there are any.
    revision: i64,
    response_bytes_left: usize,
}

pub(super) fn execute(
    keys: &mut Keyspace,
    leases: &CowMap<i64, Lease>,
    request: &Request,
    max_response_bytes: usize,
) -> Result<ResponseOp, Refusal> {
    let plan = Step::choose(keys, request)?;
    let operations = plan.operations();
    check(keys, leases, &operations, matches!(request, Request::Txn(_)))?;
    // Clone for a rollback only with several operations. A single one fails before it changes anything, and a clone makes writes copy tree nodes.
    let before = (operations.len() > 1).then(|| keys.clone());
    let revision = keys.history.revision + 1;
    let result = Execution { keys, revision, response_bytes_left: max_response_bytes }.run(&plan);
    if let (Err(_), Some(before)) = (&result, before) {
        *keys = before;
    }
    result
}

/// Finds the refusals in etcd's order: those of puts before those of ranges, and outside a transaction a missing lease before a missing key.
fn check(
    keys: &Keyspace,
    leases: &CowMap<i64, Lease>,
    operations: &[&Step<'_>],
    is_txn: bool,
) -> Result<(), Refusal> {
    for operation in operations {
        let Step::Put(put) = operation else { continue };
        if is_txn && (put.ignore_value || put.ignore_lease) && keys.get(&put.key).is_none() {
            return Err(KEY_NOT_FOUND);
        }
        if put.lease != 0 && !leases.contains_key(&put.lease) {
            return Err(LEASE_NOT_FOUND);
        }
    }
    operations.iter().try_for_each(|operation| match operation {
        // Outside a transaction, a negative revision means the current one.
        Step::Range(range) if is_txn && range.revision < keys.history.compacted.min(0) => Err(COMPACTED),
        Step::Range(range) => keys.history.resolve(range.revision).map(drop),
        _ => Ok(()),
    })
}

impl<'a> Step<'a> {
    fn choose(keys: &Keyspace, request: &'a Request) -> Result<Self, Refusal> {
        let TxnRequest { compare, success, failure } = match request {
            Request::Range(range) => return Ok(Self::Range(range)),
            Request::Put(put) => return Ok(Self::Put(put)),
            Request::DeleteRange(delete) => return Ok(Self::Delete(delete)),
            Request::Txn(txn) => txn,
        };
        let succeeded = compare.iter().try_fold(true, |all, it| Ok::<_, Refusal>(all && keys.holds(it)?))?;
        let branch = if succeeded { success } else { failure };
        let steps = branch.iter().map(|it| Self::choose(keys, it.kind.as_ref().ok_or(KEY_NOT_FOUND)?));
        Ok(Self::Branch { succeeded, steps: steps.collect::<Result<_, _>>()? })
    }

    fn operations(&self) -> Vec<&Self> {
        match self {
            Self::Branch { steps, .. } => steps.iter().flat_map(Self::operations).collect(),
            single => vec![single],
        }
    }
}

impl Execution<'_> {
    fn run(&mut self, step: &Step<'_>) -> Result<ResponseOp, Refusal> {
        Ok(match step {
            Step::Range(request) => {
                let response = self.keys.read(request)?;
                self.spend(&response.kvs)?;
                response.into()
            }
            Step::Put(request) => self.put(request)?.into(),
            Step::Delete(request) => self.delete(request)?.into(),
            Step::Branch { succeeded, steps } => {
                let responses = steps.iter().map(|it| self.run(it)).collect::<Result<_, _>>()?;
                // Only the outermost transaction gets a revision.
                TxnResponse { header: Some(Header::default()), succeeded: *succeeded, responses }.into()
            }
        })
    }

    fn put(&mut self, request: &PutRequest) -> Result<PutResponse, Refusal> {
        let old = self.keys.get(&request.key);
        let kept = || old.ok_or(KEY_NOT_FOUND);
        let kv = KeyValue {
            key: request.key.clone(),
            create_revision: old.map_or(self.revision, |it| it.create_revision),
            mod_revision: self.revision,
            version: old.map_or(1, |it| it.version.saturating_add(1)),
            value: if request.ignore_value { &kept()?.value } else { &request.value }.clone(),
            lease: if request.ignore_lease { kept()?.lease } else { request.lease },
        };
        let prev_kv = old.filter(|_| request.prev_kv).cloned();
        self.spend(prev_kv.as_slice())?;
        if request.ignore_value {
            // Count the kept value against the limit. Otherwise a short request could copy gigabytes.
            self.spend(std::slice::from_ref(&kv))?;
        }
        self.keys.append(kv);
        self.keys.history.revision = self.revision;
        Ok(PutResponse { header: self.keys.header(), prev_kv })
    }

    fn delete(&mut self, request: &DeleteRangeRequest) -> Result<DeleteRangeResponse, Refusal> {
        let found = || self.keys.range(KeyRange::new(&request.key, &request.range_end), self.revision);
        let keys: Vec<_> = found().map(|kv| kv.key.clone()).collect();
        let prev_kvs = if request.prev_kv { found().cloned().collect() } else { Vec::new() };
        self.spend(&prev_kvs)?;
        let deleted = keys.len() as i64;
        keys.into_iter().for_each(|key| self.keys.delete(key, self.revision));
        Ok(DeleteRangeResponse { header: self.keys.header(), deleted, prev_kvs })
    }

    fn spend(&mut self, kvs: &[KeyValue]) -> Result<(), Refusal> {
        // Each key-value pair also takes a one-byte tag and a length of up to five bytes.
        let bytes = kvs.iter().map(|kv| kv.encoded_len() + 6).sum();
        self.response_bytes_left = self.response_bytes_left.checked_sub(bytes).ok_or(RESPONSE_TOO_LARGE)?;
        Ok(())
    }
}
