//! Sends each request to both servers, and compares the answers.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::{try_join, try_join_all};
use serde_json::{Value, json};
use synod_etcd::internal::RangeRequest;
use tokio::time::timeout;

use super::coverage::Coverage;
use super::endpoint::{Endpoint, Method, Request, TIMEOUT};
use super::requests::{Encoding, LEASES, MAX_MESSAGE_BYTES, Revisions, Route};

/// Later differences are mostly consequences of the first ones.
const MAX_DIFFERENCES: usize = 8;
const SHOWN_CHARACTERS: usize = 1000;

pub(super) struct Pair {
    pub(super) nodes: Vec<Endpoint>,
    pub(super) etcd: Endpoint,
    /// As etcd has reported them.
    pub(super) revisions: Revisions,
    pub(super) coverage: Coverage,
    /// The node that has acknowledged the last write, and must show it in local reads.
    last_writer: usize,
    differences: usize,
    begun: Instant,
}

impl Pair {
    pub(super) async fn connect(nodes: &[String], etcd: &str) -> Result<Self> {
        Ok(Self {
            nodes: try_join_all(nodes.iter().map(|url| Endpoint::connect(url))).await?,
            etcd: Endpoint::connect(etcd).await?,
            revisions: Revisions { current: 1, compacted: 0 },
            coverage: Coverage::default(),
            last_writer: 0,
            differences: 0,
            begun: Instant::now(),
        })
    }

    pub(super) fn node(&self, node: usize) -> Result<&Endpoint> {
        self.nodes.get(node).context("no such node")
    }

    pub(super) async fn send(&mut self, request: &Request, route: Route) -> Result<()> {
        let (method, what) = (request.method, format!("{:?} {route:?} {}", request.method, request.json));
        if what.contains("serializable") {
            self.catch_up(route.node).await?;
        }
        let encoding =
            if request.protobuf.0.len() > MAX_MESSAGE_BYTES { Encoding::Grpc } else { route.encoding };
        let ask = async |endpoint: &Endpoint| match encoding {
            Encoding::Grpc => endpoint.grpc(request).await,
            Encoding::Json => endpoint.gateway(method, &request.json).await,
            Encoding::CamelCaseJson => endpoint.gateway(method, &camel_case(&request.json)).await,
        };
        let answers = timeout(TIMEOUT, try_join(ask(self.node(route.node)?), ask(&self.etcd))).await;
        let (mut ours, mut theirs) = answers?.with_context(|| format!("{what:.SHOWN_CHARACTERS$}"))?;

        let before = self.revisions;
        if let Some(revision) = theirs.pointer("/header/revision") {
            self.revisions.current = number(Some(revision));
            if method == Method::Compact {
                self.revisions.compacted = number(request.json.get("revision"));
            }
        }
        if self.revisions != before {
            self.last_writer = route.node;
        }
        self.coverage.request(&format!("{method:?}"), encoding, &request.json);
        self.coverage.response(&theirs);
        self.mask_leases(request, &mut ours);
        self.mask_leases(request, &mut theirs);
        self.compare(&what, ours, theirs)
    }

    /// Makes sure that the node's local reads are current, as those of a single etcd are.
    pub(super) async fn catch_up(&self, node: usize) -> Result<()> {
        if node != self.last_writer {
            let read = RangeRequest { key: "none".into(), ..RangeRequest::default() };
            let answer = self.node(node)?.grpc(&Request::new(Method::Range, &read)).await?;
            ensure!(answer.get("header").is_some(), "a linearizable read has failed: {answer}");
        }
        Ok(())
    }

    pub(super) fn compare(&mut self, what: &str, mut ours: Value, mut theirs: Value) -> Result<()> {
        mask_headers(&mut ours);
        mask_headers(&mut theirs);
        if ours != theirs {
            self.differences += 1;
            let (path, ours, theirs) = first_difference(&ours, &theirs);
            println!("Request {} differs at /{path}: {what:.SHOWN_CHARACTERS$}", self.coverage.requests);
            println!("  tested: {:.SHOWN_CHARACTERS$}", ours.to_string());
            println!("  etcd:   {:.SHOWN_CHARACTERS$}", theirs.to_string());
        }
        ensure!(self.differences < MAX_DIFFERENCES, "stopped after {MAX_DIFFERENCES} differences");
        Ok(())
    }

    pub(super) fn finish(self) -> Result<()> {
        self.coverage.print();
        ensure!(self.differences == 0, "{} answers differ", self.differences);
        self.coverage.ensure_complete()
    }

    /// Hides what depends on chance or on the time.
    fn mask_leases(&self, request: &Request, answer: &mut Value) {
        let elapsed = i64::try_from(self.begun.elapsed().as_secs()).unwrap_or(i64::MAX);
        let granted = number(answer.get("grantedTTL"));
        let plausible = (granted - elapsed - 1).max(1)..=granted;
        for (name, value) in answer.as_object_mut().into_iter().flatten() {
            match (request.method, name.as_str(), value) {
                (Method::LeaseGrant, "ID", id) if request.json.get("ID").is_none() => *id = json!("chosen"),
                (Method::LeaseTimeToLive, "TTL", ttl) if plausible.contains(&number(Some(ttl))) => {
                    *ttl = json!("plausible");
                }
                (Method::LeaseTimeToLive, "keys", Value::Array(keys)) => keys.sort_by_key(Value::to_string),
                (Method::LeaseLeases, "leases", Value::Array(leases)) => {
                    leases.retain(|lease| LEASES.contains(&number(lease.get("ID"))));
                    leases.sort_by_key(Value::to_string);
                }
                _ => {}
            }
        }
        if let Some(fields) = answer.as_object_mut() {
            fields.retain(|name, value| name != "leases" || *value != json!([]));
        }
    }
}

/// A 64-bit number of the JSON mapping, where zero is left out.
pub(super) fn number(value: Option<&Value>) -> i64 {
    value.and_then(Value::as_str).and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Ids and terms differ, but must be set in the same places.
pub(super) fn mask_headers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(mask_headers),
        Value::Object(fields) => fields.iter_mut().for_each(|(name, value)| match name.as_str() {
            "cluster_id" | "member_id" | "raft_term" if value.is_string() => *value = json!("set"),
            _ => mask_headers(value),
        }),
        _ => {}
    }
}

/// The other spelling that the gateway accepts: names in camel case, and numbers without quotes.
fn camel_case(value: &Value) -> Value {
    let field = |(name, value): (&String, &Value)| {
        let mut words = name.split('_');
        let first = words.next().unwrap_or_default().to_owned();
        let capital = |word: &str| word.split_at_checked(1).map(|(head, tail)| head.to_uppercase() + tail);
        let is_bytes = ["key", "range_end", "value"].contains(&name.as_str());
        let number = value.as_str().filter(|_| !is_bytes).and_then(|text| text.parse::<i64>().ok());
        (
            first + &String::from_iter(words.filter_map(capital)),
            number.map_or_else(|| camel_case(value), Value::from),
        )
    };
    match value {
        Value::Array(items) => items.iter().map(camel_case).collect(),
        Value::Object(fields) => fields.iter().map(field).collect(),
        other => other.clone(),
    }
}

/// The path of the smallest parts that contain the first difference, and those parts.
fn first_difference<'a>(ours: &'a Value, theirs: &'a Value) -> (String, &'a Value, &'a Value) {
    let parts: Vec<_> = match (ours, theirs) {
        (Value::Array(a), Value::Array(b)) => {
            let item = |items: &'a [Value], index: usize| items.get(index).unwrap_or(&Value::Null);
            (0..a.len().max(b.len()))
                .map(|index| (index.to_string(), item(a, index), item(b, index)))
                .collect()
        }
        (Value::Object(a), Value::Object(b)) if a.keys().eq(b.keys()) => {
            a.iter().zip(b.values()).map(|((name, a), b)| (name.clone(), a, b)).collect()
        }
        _ => Vec::new(),
    };
    let Some((name, ours, theirs)) = parts.into_iter().find(|(_, a, b)| a != b) else {
        return (String::new(), ours, theirs);
    };
    let (rest, ours, theirs) = first_difference(ours, theirs);
    (format!("{name}/{rest}"), ours, theirs)
}
