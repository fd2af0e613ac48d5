//! Range requests and comparisons.

use std::cmp::Ordering;

use bytes::Bytes;

use super::keyspace::Keyspace;
use super::range::KeyRange;
use crate::error::{INVALID_SORT, Refusal, UNKNOWN_ENUM};
use crate::wire::kv::{
    Compare, CompareResult, CompareTarget, Header, KeyValue, RangeRequest, RangeResponse, SortOrder,
    SortTarget,
};

impl Keyspace {
    /// The part of a response's header that all replicas agree on.
    pub(crate) fn header(&self) -> Option<Header> {
        Some(Header { revision: self.history.revision, ..Header::default() })
    }

    pub(crate) fn read(&self, request: &RangeRequest) -> Result<RangeResponse, Refusal> {
        let revision = self.history.resolve(request.revision)?;
        let (target, order) = sorting(request)?;
        let limit = usize::try_from(request.limit).ok().filter(|it| *it > 0).unwrap_or(usize::MAX);
        let needed = match (target, order) {
            _ if request.count_only => 0,
            (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => limit.saturating_add(1),
            _ => usize::MAX,
        };
        // The count ignores the limit and the filters.
        let (mut found, mut count) = (Vec::new(), 0);
        for kv in self.range(KeyRange::new(&request.key, &request.range_end), revision) {
            count += 1;
            if found.len() < needed && passes_filters(request, kv) {
                found.push(kv);
            }
        }
        found.sort_by(|a, b| if order == SortOrder::Descend { by(target, b, a) } else { by(target, a, b) });
        let copy = |kv: &KeyValue| match request.keys_only {
            true => KeyValue { key: kv.key.clone(), value: Bytes::new(), ..*kv },
            false => kv.clone(),
        };
        let more = found.len() > limit;
        Ok(RangeResponse {
            header: self.header(),
            kvs: found.into_iter().take(limit).map(copy).collect(),
            more,
            count,
        })
    }

    /// A comparison must hold for every key in its range. Without any key, the numbers are zero, and every comparison of the value fails.
    pub(super) fn holds(&self, compare: &Compare) -> Result<bool, Refusal> {
        let (target, result) = comparison(compare)?;
        let holds_for = |kv: &KeyValue| {
            let ordering = match target {
                CompareTarget::Version => kv.version.cmp(&compare.version),
                CompareTarget::Create => kv.create_revision.cmp(&compare.create_revision),
                CompareTarget::Mod => kv.mod_revision.cmp(&compare.mod_revision),
                CompareTarget::Value => kv.value.cmp(&compare.value),
                CompareTarget::Lease => kv.lease.cmp(&compare.lease),
            };
            match result {
                CompareResult::Equal => ordering.is_eq(),
                CompareResult::Greater => ordering.is_gt(),
                CompareResult::Less => ordering.is_lt(),
                CompareResult::NotEqual => ordering.is_ne(),
            }
        };
        let mut keys = self.range(KeyRange::new(&compare.key, &compare.range_end), self.history.revision);
        Ok(match keys.next() {
            Some(first) => holds_for(first) && keys.all(holds_for),
            None => target != CompareTarget::Value && holds_for(&KeyValue::default()),
        })
    }
}

pub(crate) fn sorting(request: &RangeRequest) -> Result<(SortTarget, SortOrder), Refusal> {
    SortTarget::from_number(request.sort_target)
        .zip(SortOrder::from_number(request.sort_order))
        .ok_or(INVALID_SORT)
}

pub(crate) fn comparison(compare: &Compare) -> Result<(CompareTarget, CompareResult), Refusal> {
    CompareTarget::from_number(compare.target)
        .zip(CompareResult::from_number(compare.result))
        .ok_or(UNKNOWN_ENUM)
}

fn passes_filters(request: &RangeRequest, kv: &KeyValue) -> bool {
    let within = |revision: i64, min: i64, max: i64| revision >= min && (max == 0 || revision <= max);
    within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(kv.create_revision, request.min_create_revision, request.max_create_revision)
}

fn by(target: SortTarget, a: &KeyValue, b: &KeyValue) -> Ordering {
    match target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => a.value.cmp(&b.value),
    }
}
