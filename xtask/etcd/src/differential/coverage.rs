//! Counts what the requests and etcd's answers contained. Agreement on something that never happened proves nothing.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::requests::Encoding;

const KINDS: &str = "Range Put DeleteRange Txn Compact LeaseGrant LeaseRevoke LeaseKeepAlive LeaseTimeToLive LeaseLeases \
    WatchCreate WatchCancel WatchProgress Grpc Json CamelCaseJson";
const REQUEST_FIELDS: &str = "range_end limit revision ASCEND DESCEND VERSION CREATE MOD VALUE LEASE serializable keys_only \
    count_only min_mod_revision max_mod_revision min_create_revision max_create_revision lease prev_kv ignore_value ignore_lease \
    GREATER LESS NOT_EQUAL request_range request_put request_delete_range request_txn physical keys start_revision \
    progress_notify NOPUT NODELETE watch_id fragment";
const RESPONSE_FIELDS: &str = "kvs more count lease prev_kv prev_kvs deleted succeeded response_range response_put \
    response_delete_range response_txn grantedTTL keys leases kv DELETE created canceled compact_revision fragment notification";
const ERRORS: &[&str] = &[
    "etcdserver: duplicate key given in txn request",
    "etcdserver: key is not provided",
    "etcdserver: key not found",
    "etcdserver: lease already exists",
    "etcdserver: lease is provided",
    "etcdserver: mvcc: required revision has been compacted",
    "etcdserver: mvcc: required revision is a future revision",
    "etcdserver: request is too large",
    "etcdserver: requested lease not found",
    "etcdserver: too large lease TTL",
    "etcdserver: too many operations in txn request",
    "etcdserver: value is provided",
    "grpc: received message larger than max",
    "mvcc: duplicate watch ID provided on the WatchStream",
    "mvcc: watcher range is empty",
];

type Counts = BTreeMap<String, u64>;

#[derive(Default)]
pub(super) struct Coverage {
    pub(super) requests: u64,
    kinds: Counts,
    request_fields: Counts,
    response_fields: Counts,
    errors: Counts,
}

impl Coverage {
    pub(super) fn request(&mut self, kind: &str, encoding: Encoding, request: &Value) {
        self.requests += 1;
        count(&mut self.kinds, kind);
        count(&mut self.kinds, &format!("{encoding:?}"));
        visit(request, &mut |name, _| count(&mut self.request_fields, name));
    }

    pub(super) fn response(&mut self, response: &Value) {
        visit(response, &mut |name, value| match (name, value.as_str()) {
            // Without the sizes in parentheses.
            ("message" | "cancel_reason", Some(text)) => {
                count(&mut self.errors, text.split(" (").next().unwrap_or(text));
            }
            _ => count(&mut self.response_fields, name),
        });
    }

    pub(super) fn print(&self) {
        println!("{} requests were compared.", self.requests);
        for (title, counts, names) in self.tables() {
            let counts = names.iter().map(|name| format!("{name} {}", counts.get(*name).unwrap_or(&0)));
            println!("{title}: {}", Vec::from_iter(counts).join(", "));
        }
    }

    pub(super) fn ensure_complete(&self) -> Result<()> {
        for (title, counts, mut names) in self.tables() {
            names.retain(|name| !counts.contains_key(*name));
            ensure!(names.is_empty(), "{title} that never occurred: {names:?}");
        }
        let unexpected = Vec::from_iter(self.errors.keys().filter(|text| !ERRORS.contains(&text.as_str())));
        ensure!(unexpected.is_empty(), "both servers have answered with unexpected errors: {unexpected:?}");
        Ok(())
    }

    fn tables(&self) -> [(&str, &Counts, Vec<&str>); 4] {
        [
            ("Kinds of requests", &self.kinds, KINDS.split(' ').collect()),
            ("Options of requests", &self.request_fields, REQUEST_FIELDS.split(' ').collect()),
            ("Parts of responses", &self.response_fields, RESPONSE_FIELDS.split(' ').collect()),
            ("Errors", &self.errors, ERRORS.to_vec()),
        ]
    }
}

fn count(counts: &mut Counts, name: &str) {
    match counts.get_mut(name) {
        Some(count) => *count += 1,
        None => drop(counts.insert(name.to_owned(), 1)),
    }
}

/// Reports each field, and each name of an enum's value.
fn visit(value: &Value, report: &mut dyn FnMut(&str, &Value)) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| visit(item, report)),
        Value::Object(fields) => fields.iter().for_each(|(name, value)| {
            report(name, value);
            visit(value, report);
        }),
        Value::String(text) if text.bytes().all(|it| it.is_ascii_uppercase() || it == b'_') => {
            report(text, value);
        }
        _ => {}
    }
}
