//! The checks of a request that need no state, in etcd's order.
//!
//! A transaction that is nested too deeply gets `InvalidArgument`, or `Internal` from the decoder beyond 48
//! levels.

use std::collections::BTreeSet;

use crate::error::{
    DUPLICATE_KEY, EMPTY_KEY, KEY_NOT_FOUND, LEASE_PROVIDED, Refusal, TOO_DEEP, TOO_MANY_OPERATIONS,
    VALUE_PROVIDED,
};
use crate::store::read::{comparison, sorting};
use crate::wire::kv::{DeleteRangeRequest, Request, RequestOp, TxnRequest};

const MAX_DEPTH: usize = 32;
/// Nested transactions together may have this many times the operations of one branch. etcd limits only their bytes.
const TREE_FACTOR: usize = 32;

pub(super) fn validate(request: &Request, max_operations: usize) -> Result<(), Refusal> {
    let mut tree_left = max_operations.saturating_mul(TREE_FACTOR);
    check(request, max_operations, 0, &mut tree_left)?;
    if let Request::Txn(txn) = request {
        Writes::of(&txn.success)?;
        Writes::of(&txn.failure)?;
    }
    Ok(())
}

fn check(
    request: &Request,
    max_operations: usize,
    depth: usize,
    tree_left: &mut usize,
) -> Result<(), Refusal> {
    match request {
        Request::Range(it) if it.key.is_empty() => Err(EMPTY_KEY),
        Request::Range(it) => sorting(it).map(drop),
        Request::Put(it) if it.key.is_empty() => Err(EMPTY_KEY),
        Request::Put(it) if it.ignore_value && !it.value.is_empty() => Err(VALUE_PROVIDED),
        Request::Put(it) if it.ignore_lease && it.lease != 0 => Err(LEASE_PROVIDED),
        Request::DeleteRange(it) if it.key.is_empty() => Err(EMPTY_KEY),
        Request::Put(_) | Request::DeleteRange(_) => Ok(()),
        Request::Txn(_) if depth == MAX_DEPTH => Err(TOO_DEEP),
        Request::Txn(TxnRequest { compare, success, failure }) => {
            let lengths = [compare.len(), success.len(), failure.len()];
            let nested = max_operations.checked_sub(lengths.into_iter().max().unwrap_or(0));
            let left = tree_left.checked_sub(lengths.into_iter().sum());
            let (nested, left) = nested.zip(left).ok_or(TOO_MANY_OPERATIONS)?;
            *tree_left = left;
            compare.iter().try_for_each(|it| {
                if it.key.is_empty() { Err(EMPTY_KEY) } else { comparison(it).map(drop) }
            })?;
            let mut operations = success.iter().chain(failure);
            operations.try_for_each(|it| {
                check(it.kind.as_ref().ok_or(KEY_NOT_FOUND)?, nested, depth + 1, tree_left)
            })
        }
    }
}

/// What a branch may change.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Vec<&'a DeleteRangeRequest>,
}

impl<'a> Writes<'a> {
    /// Refuses a branch that may put a key twice, or put and delete it. It accepts the same exceptions as etcd: a deletion without an upper
    /// bound, and one in a later nested transaction than the put. The store executes those in order.
    fn of(branch: &'a [RequestOp]) -> Result<Self, Refusal> {
        let (mut writes, mut puts, mut nested) = (Self::default(), Vec::new(), Vec::new());
        for operation in branch.iter().filter_map(|it| it.kind.as_ref()) {
            match operation {
                Request::Range(_) => {}
                Request::Put(put) => puts.push(&*put.key),
                Request::DeleteRange(delete) => writes.deletes.push(delete),
                Request::Txn(txn) => nested.push(txn),
            }
        }
        for txn in nested {
            let (success, failure) = (Self::of(&txn.success)?, Self::of(&txn.failure)?);
            success.puts.union(&failure.puts).try_for_each(|key| writes.put(key))?;
            writes.deletes.extend(success.deletes.into_iter().chain(failure.deletes));
        }
        puts.into_iter().try_for_each(|key| writes.put(key))?;
        Ok(writes)
    }

    fn put(&mut self, key: &'a [u8]) -> Result<(), Refusal> {
        let is_deleted = self.deletes.iter().any(|it| match &*it.range_end {
            [] => it.key == key,
            end => (&*it.key..end).contains(&key),
        });
        if is_deleted || !self.puts.insert(key) { Err(DUPLICATE_KEY) } else { Ok(()) }
    }
}
