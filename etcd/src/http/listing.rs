//! Encodes a large response of the service `KV` piece by piece, as its client reads it.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, message};

use crate::api::outbox::Outbox;
use crate::error::Refusal;
use crate::wire::json::Json;
use crate::wire::kv::{KeyValue, Response, ResponseOp};

pub(super) const CHUNK_BYTES: usize = 32 << 10;
/// About what hyper buffers for a response, besides one chunk.
const BUFFERED_BYTES: usize = 400 << 10;

#[derive(Default)]
pub(super) struct Listing {
    is_json: bool,
    /// Each is some encoded bytes, followed by the elements of a repeated field with this number.
    parts: VecDeque<(Vec<u8>, u32, std::vec::IntoIter<KeyValue>)>,
    /// What follows the parts.
    tail: Vec<u8>,
}

/// The repeated field that makes a response large.
enum Bulk {
    Pairs(Vec<KeyValue>),
    Responses(Vec<ResponseOp>),
}

impl Listing {
    pub(super) fn json(response: ResponseOp) -> Self {
        let mut this = Self { is_json: true, ..Self::default() };
        this.add(response, false);
        this
    }

    /// The encoding follows `prefix`.
    pub(super) fn protobuf(prefix: Vec<u8>, response: ResponseOp) -> Self {
        let mut this = Self { tail: prefix, ..Self::default() };
        this.add(response, false);
        this
    }

    pub(super) fn send(self, outbox: &Outbox) -> impl Iterator<Item = Result<Bytes, Refusal>> + use<> {
        let sizes =
            || self.parts.iter().flat_map(|(.., it)| it.as_slice()).map(|it| it.key.len() + it.value.len());
        let encoded = self.parts.iter().map(|(it, ..)| it.len()).sum::<usize>() + self.tail.len();
        let own = encoded + sizes().count() * size_of::<KeyValue>() + BUFFERED_BYTES + CHUNK_BYTES;
        let shared = sizes().sum();
        outbox.send(Box::new(self), own, shared)
    }

    fn add(&mut self, operation: ResponseOp, is_nested: bool) {
        let variant = |number, name| is_nested.then_some((number, name));
        match operation.kind {
            Some(Response::Range(it)) => self.add_message(it, variant(1, "range"), |it| {
                (2, "kvs", Bulk::Pairs(std::mem::take(&mut it.kvs)))
            }),
            Some(Response::DeleteRange(it)) => self.add_message(it, variant(3, "delete_range"), |it| {
                (3, "prev_kvs", Bulk::Pairs(std::mem::take(&mut it.prev_kvs)))
            }),
            Some(Response::Txn(it)) => self.add_message(it, variant(4, "txn"), |it| {
                (3, "responses", Bulk::Responses(std::mem::take(&mut it.responses)))
            }),
            _ if self.is_json => self.text(&operation.to_json(&[]).to_string()),
            _ => self.tail.extend(operation.encode_to_vec()),
        }
    }

    /// Adds the other fields of a message, and then the one that `split` takes out. `variant` is its field in an enclosing `ResponseOp`.
    fn add_message<M: Message + Json>(
        &mut self,
        mut message: M,
        variant: Option<(u32, &str)>,
        split: fn(&mut M) -> (u32, &'static str, Bulk),
    ) {
        if let Some((number, name)) = variant {
            self.begin(number, &message, &format!("{{\"response_{name}\":"));
        }
        let (number, name, bulk) = split(&mut message);
        let is_empty = matches!(&bulk, Bulk::Pairs(it) if it.is_empty())
            || matches!(&bulk, Bulk::Responses(it) if it.is_empty());
        self.tail.extend(if self.is_json {
            message.to_json(&[]).to_string().into()
        } else {
            message.encode_to_vec()
        });
        if self.is_json && !is_empty {
            // Open the object again. It has at least a header.
            self.tail.pop();
            self.text(&format!(",\"{name}\":["));
        }
        match bulk {
            Bulk::Pairs(pairs) => {
                self.parts.push_back((std::mem::take(&mut self.tail), number, pairs.into_iter()));
            }
            Bulk::Responses(responses) => {
                for (at, response) in responses.into_iter().enumerate() {
                    self.begin(number, &response, if at == 0 { "" } else { "," });
                    self.add(response, true);
                }
            }
        }
        self.text(if is_empty { "" } else { "]}" });
        self.text(if variant.is_some() { "}" } else { "" });
    }

    /// Adds what precedes a nested message in either encoding.
    fn begin(&mut self, number: u32, message: &impl Message, json: &str) {
        self.text(json);
        if !self.is_json {
            encode_key(number, WireType::LengthDelimited, &mut self.tail);
            encode_varint(message.encoded_len() as u64, &mut self.tail);
        }
    }

    fn text(&mut self, json: &str) {
        if self.is_json {
            self.tail.extend(json.as_bytes());
        }
    }
}

impl Iterator for Listing {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut chunk = Vec::new();
        while chunk.len() < CHUNK_BYTES {
            let Some((head, number, pairs)) = self.parts.front_mut() else {
                chunk.append(&mut self.tail);
                break;
            };
            chunk.append(head);
            match pairs.next() {
                Some(pair) if self.is_json => {
                    chunk.extend(pair.to_json(&[]).to_string().as_bytes());
                    chunk.extend((pairs.len() > 0).then_some(b','));
                }
                Some(pair) => message::encode(*number, &pair, &mut chunk),
                None => drop(self.parts.pop_front()),
            }
        }
        (!chunk.is_empty()).then(|| chunk.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::kv::{DeleteRangeResponse, Header, PutResponse, RangeResponse, TxnResponse};

    #[test]
    fn the_pieces_make_the_same_message() {
        let header = || Some(Header::default());
        let pairs = |count| vec![KeyValue { value: vec![7; 9000].into(), ..KeyValue::default() }; count];
        let range =
            |count| RangeResponse { header: header(), kvs: pairs(count), more: true, count: 1 }.into();
        let txn = |responses| TxnResponse { header: header(), succeeded: true, responses };
        let delete = DeleteRangeResponse { header: header(), deleted: 1, prev_kvs: pairs(2) }.into();
        let put = PutResponse { header: header(), prev_kv: pairs(1).pop() }.into();
        let whole = txn(vec![range(9), txn(vec![range(0), delete, txn(vec![]).into()]).into(), put]);
        let protobuf = Vec::from_iter(Listing::protobuf(Vec::new(), whole.clone().into())).concat();
        assert_eq!(
            (protobuf.len(), &TxnResponse::decode(&*protobuf).unwrap()),
            (whole.encoded_len(), &whole)
        );
        let json = Vec::from_iter(Listing::json(whole.clone().into())).concat();
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&json).unwrap(), whole.to_json(&[]));
    }
}
