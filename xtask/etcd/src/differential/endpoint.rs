//! Sends a request to one node, through gRPC or the JSON gateway. Each answer becomes a JSON value, also an error.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{DecodeContext, WireType, skip_field};
use prost::{DecodeError, Message};
use serde_json::{Value, json};
use synod_etcd::internal::{
    Client, DeleteRangeResponse, Done, Json, LeaseLeasesResponse, LeaseResponse, PutResponse, RangeResponse,
    TxnResponse,
};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpStream;

/// For any answer.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Method {
    Range,
    Put,
    DeleteRange,
    Txn,
    Compact,
    LeaseGrant,
    LeaseRevoke,
    LeaseKeepAlive,
    LeaseTimeToLive,
    LeaseLeases,
}

/// A request in both encodings.
pub(super) struct Request {
    pub(super) method: Method,
    pub(super) json: Value,
    pub(super) protobuf: Raw,
}

/// A message that isn't decoded.
#[derive(Clone, Default, Debug)]
pub(super) struct Raw(pub(super) Bytes);

pub(super) struct Endpoint {
    pub(super) url: String,
    /// The gateway gets its token too.
    pub(super) client: Client,
}

impl Request {
    pub(super) fn new(method: Method, message: &(impl Message + Json)) -> Self {
        Self { method, json: message.to_json(&[]), protobuf: Raw(message.encode_to_vec().into()) }
    }
}

impl Endpoint {
    pub(super) async fn connect(url: &str) -> Result<Self> {
        Ok(Self { url: url.to_owned(), client: Client::connect(url, None).await? })
    }

    pub(super) async fn grpc(&self, request: &Request) -> Result<Value> {
        let (service, _, decode) = request.method.describe();
        let path = format!("/etcdserverpb.{service}/{:?}", request.method);
        match self.client.unary(&path, request.protobuf.clone()).await {
            Ok(response) => decode(&response),
            Err(error) => Ok(json!({ "code": error.code() as i32, "message": error.message() })),
        }
    }

    pub(super) async fn gateway(&self, method: Method, body: &Value) -> Result<Value> {
        self.first_line(method.describe().1, body).await
    }

    /// The gateway's first response, with the HTTP status.
    pub(super) async fn first_line(&self, path: &str, body: &Value) -> Result<Value> {
        let (status, mut lines) = self.post(path, body).await?;
        let Some(line) = lines.next_line().await? else { return Ok(status.into()) };
        let mut fields: serde_json::Map<_, _> = serde_json::from_str(&line).context(line)?;
        // Debian builds etcd with a later gateway, which no longer repeats the message in this field.
        if fields.get("error") == fields.get("message") {
            fields.remove("error");
        }
        fields.insert("http_status".to_owned(), status.into());
        Ok(fields.into())
    }

    /// Returns the status and the lines of the body. With HTTP/1.0, the body has no chunks.
    pub(super) async fn post(&self, path: &str, body: &Value) -> Result<(u16, Lines<BufReader<TcpStream>>)> {
        let (host, body) = (self.url.trim_start_matches("http://"), body.to_string());
        let mut socket = TcpStream::connect(host).await?;
        let token = &self.client.token;
        let token = if token.is_empty() { String::new() } else { format!("Authorization: {token}\r\n") };
        let head = format!(
            "POST /v3/{path} HTTP/1.0\r\nHost: {host}\r\n{token}Content-Length: {}\r\n\r\n",
            body.len()
        );
        socket.write_all((head + &body).as_bytes()).await?;
        let mut lines = BufReader::new(socket).lines();
        let first = lines.next_line().await?.unwrap_or_default();
        let status = first.split(' ').nth(1).context("the response has no status")?.parse()?;
        while lines.next_line().await?.is_some_and(|header| !header.is_empty()) {}
        Ok((status, lines))
    }
}

type Decoder = fn(&Raw) -> Result<Value>;

impl Method {
    /// The gRPC service, the path in the gateway, and how the response is decoded.
    fn describe(self) -> (&'static str, &'static str, Decoder) {
        match self {
            Self::Range => ("KV", "kv/range", Raw::to_json::<RangeResponse>),
            Self::Put => ("KV", "kv/put", Raw::to_json::<PutResponse>),
            Self::DeleteRange => ("KV", "kv/deleterange", Raw::to_json::<DeleteRangeResponse>),
            Self::Txn => ("KV", "kv/txn", Raw::to_json::<TxnResponse>),
            Self::Compact => ("KV", "kv/compaction", Raw::to_json::<Done>),
            Self::LeaseGrant => ("Lease", "lease/grant", Raw::to_json::<LeaseResponse>),
            Self::LeaseRevoke => ("Lease", "lease/revoke", Raw::to_json::<Done>),
            Self::LeaseKeepAlive => ("Lease", "lease/keepalive", Raw::to_json::<LeaseResponse>),
            Self::LeaseTimeToLive => ("Lease", "lease/timetolive", Raw::to_json::<LeaseResponse>),
            Self::LeaseLeases => ("Lease", "lease/leases", Raw::to_json::<LeaseLeasesResponse>),
        }
    }
}

impl Raw {
    /// Fails unless the result encodes to the same bytes, so that no field that our definitions lack is dropped unnoticed.
    pub(super) fn decode_exactly<M: Message + Default>(&self) -> Result<M> {
        let message = M::decode(self.0.clone())?;
        let name = std::any::type_name::<M>();
        ensure!(message.encode_to_vec() == self.0, "{name} doesn't describe all of {:?}", self.0);
        Ok(message)
    }

    fn to_json<M: Message + Default + Json>(&self) -> Result<Value> {
        Ok(self.decode_exactly::<M>()?.to_json(&[]))
    }
}

impl Message for Raw {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        buffer.put_slice(&self.0);
    }

    fn merge(&mut self, mut buffer: impl Buf) -> Result<(), DecodeError> {
        self.0 = buffer.copy_to_bytes(buffer.remaining());
        Ok(())
    }

    /// Only for a field of another message, which this never is.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        skip_field(wire_type, tag, buffer, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}
