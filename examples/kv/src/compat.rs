//! The flags, routes and names of format version 1. `docs/upgrade-9390a1f.md` lists those that have another meaning now.
#![allow(deprecated, reason = "they use each other")]

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use axum::Json;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::{Value, json};
use synod::service::{Answer, Ask};
use synod::transport::ids::{ClusterId, NodeId};
use synod::transport::machine::Role;
use synod::{Consistency, Node, Replica};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::http::problem::Problem;
use crate::migration::command::{Change, Command, RequestId};
use crate::service::{self, KeyValue};

/// One node of a replicated key-value service. These flags are deprecated: see `synod-kv help`.
#[deprecated(note = "use `config::Flags`")]
#[derive(Clone, Default, Debug, clap::Parser)]
#[command(name = "synod-kv", version)]
pub struct Flags {
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    #[arg(long)]
    pub id: Option<u64>,
    #[arg(long, value_name = "HEX")]
    pub cluster: Option<String>,
    #[arg(long)]
    pub data: Option<PathBuf>,
    #[arg(long = "peer", value_name = "ID=ADDRESS,HTTP")]
    pub peers: Vec<String>,
    #[arg(long)]
    pub election_timeout_ms: Option<u64>,
    #[arg(long)]
    pub heartbeat_interval_ms: Option<u64>,
    #[arg(long)]
    pub allow_plaintext: bool,
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
    #[arg(long, hide = true)]
    pub exit_with_parent: bool,
}

/// The contents of `--config`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    id: Option<u64>,
    cluster: Option<String>,
    data: Option<PathBuf>,
    election_timeout_ms: Option<u64>,
    heartbeat_interval_ms: Option<u64>,
    allow_plaintext: bool,
    trace: Option<PathBuf>,
    peers: Vec<PeerText>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PeerText {
    id: u64,
    address: String,
    http: String,
}

#[deprecated(note = "use `config::Config`")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    pub id: NodeId,
    pub cluster: ClusterId,
    pub data: PathBuf,
    pub peers: Vec<Peer>,
    pub election_timeout: Duration,
    pub heartbeat_interval: Duration,
    pub allow_plaintext: bool,
    pub trace: Option<PathBuf>,
}

#[deprecated(note = "the cluster stores its members")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Peer {
    pub id: NodeId,
    pub address: SocketAddr,
    pub http: SocketAddr,
}

#[deprecated(note = "use `config::Flags`, whose errors are those of clap")]
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    #[error("{}: {problem}", path.display())]
    File { path: PathBuf, problem: String },
    #[error("{field}: {problem}")]
    Field { field: String, problem: String },
}

impl Config {
    /// Flags override the file.
    pub fn load(flags: Flags) -> Result<Self, ConfigError> {
        let read = |path: &PathBuf| anyhow::Ok(toml::from_str::<File>(&std::fs::read_to_string(path)?)?);
        let file = match flags.config {
            None => File::default(),
            Some(path) => {
                read(&path).map_err(|error| ConfigError::File { path, problem: error.to_string() })?
            }
        };
        let missing = |name| invalid(name, format!("is missing; set it in the file or with --{name}"));
        let id = NodeId::new(flags.id.or(file.id).ok_or_else(|| missing("id"))?);
        let cluster = flags.cluster.or(file.cluster).ok_or_else(|| missing("cluster"))?;
        let cluster = u128::from_str_radix(&cluster, 16)
            .map_err(|_| invalid("cluster", format!("{cluster:?} is not 1 to 32 hexadecimal digits")))?;
        let data = flags.data.or(file.data).ok_or_else(|| missing("data"))?;
        let allow_plaintext = flags.allow_plaintext || file.allow_plaintext;
        let given: Vec<_> = flags.peers.iter().enumerate().map(split_peer).collect::<Result<_, _>>()?;
        let peers = check_peers(if given.is_empty() { &file.peers } else { &given }, allow_plaintext)?;
        if peers.iter().all(|peer| peer.id != id) {
            return Err(invalid("id", format!("{id} is not among the peers")));
        }
        let election = flags.election_timeout_ms.or(file.election_timeout_ms).unwrap_or(1000);
        let heartbeat = flags.heartbeat_interval_ms.or(file.heartbeat_interval_ms).unwrap_or(100);
        if heartbeat == 0 {
            return Err(invalid("heartbeat-interval-ms", "must not be 0"));
        }
        if election < heartbeat.saturating_mul(3) {
            return Err(invalid("election-timeout-ms", "must be at least three heartbeat intervals"));
        }
        Ok(Self {
            id,
            cluster: ClusterId(cluster),
            data,
            peers,
            election_timeout: Duration::from_millis(election),
            heartbeat_interval: Duration::from_millis(heartbeat),
            allow_plaintext,
            trace: flags.trace.or(file.trace),
        })
    }

    pub fn this(&self) -> Option<&Peer> {
        self.peer(self.id)
    }

    pub fn peer(&self, id: NodeId) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.id == id)
    }
}

fn invalid(field: impl Into<String>, problem: impl Into<String>) -> ConfigError {
    ConfigError::Field { field: field.into(), problem: problem.into() }
}

fn split_peer((at, text): (usize, &String)) -> Result<PeerText, ConfigError> {
    let peer = text.split_once('=').and_then(|(id, rest)| {
        let (address, http) = rest.split_once(',')?;
        Some(PeerText { id: id.parse().ok()?, address: address.to_owned(), http: http.to_owned() })
    });
    peer.ok_or_else(|| invalid(format!("peers[{at}]"), format!("{text:?} is not ID=ADDRESS,HTTP")))
}

fn check_peers(peers: &[PeerText], allow_plaintext: bool) -> Result<Vec<Peer>, ConfigError> {
    if peers.is_empty() {
        return Err(invalid("peers", "is empty; list all members, including this node"));
    }
    let mut ids = BTreeSet::new();
    let check = |(at, PeerText { id, address, http }): (usize, &PeerText)| {
        let invalid = |name, problem| invalid(format!("peers[{at}].{name}"), problem);
        let parse = |name, text: &str| match text.parse::<SocketAddr>().ok().filter(|it| it.port() != 0) {
            None => Err(invalid(name, format!("{text:?} is not an address such as 127.0.0.1:7001"))),
            Some(address) if address.ip().is_loopback() || allow_plaintext => Ok(address),
            Some(_) => {
                Err(invalid(name, format!("{text:?} is not loopback, so it needs allow-plaintext = true")))
            }
        };
        if !ids.insert(*id) {
            return Err(invalid("id", format!("{id} occurs twice")));
        }
        Ok(Peer { id: NodeId::new(*id), address: parse("address", address)?, http: parse("http", http)? })
    };
    peers.iter().enumerate().map(check).collect()
}

/// `POST /session`.
pub(crate) async fn open_session(node: &Node<Replica<KeyValue>>) -> Result<Json<Value>, Problem> {
    match propose(node, &Command::Open).await? {
        SessionReply::Opened(client) => Ok(Json(json!({ "client": client }))),
        _ => Err(Problem::Unknown("unexpected response".to_owned())),
    }
}

/// Reads `X-Client-Id` and `X-Request-Id`. The latter is ignored if it comes alone, because proxies add it to every request.
pub(crate) fn request_id(headers: &HeaderMap) -> Result<Option<RequestId>, Problem> {
    if !headers.contains_key("x-client-id") {
        return Ok(None);
    }
    let number = |name| match headers.get_all(name).iter().collect::<Vec<_>>().as_slice() {
        [] => Ok(None),
        [value] => match value.to_str().ok().and_then(|text| text.parse().ok()) {
            None => Err(Problem::BadRequest(format!("{name} is not a number"))),
            number => Ok(number),
        },
        _ => Err(Problem::BadRequest(format!("{name} occurs twice"))),
    };
    match (number("x-client-id")?, number("x-request-id")?) {
        (Some(_), Some(u64::MAX)) => Err(Problem::BadRequest("the request id is too high".to_owned())),
        (Some(client), Some(number)) => Ok(Some(RequestId { client, number })),
        _ => Err(Problem::BadRequest("x-client-id needs x-request-id".to_owned())),
    }
}

/// A write in the caller's own session. The inner error is the response if that session can't be used.
pub(crate) async fn write_in_session(
    node: &Node<Replica<KeyValue>>,
    change: Change,
) -> Result<Result<service::Reply, Response>, Problem> {
    let (status, code, message) = match propose(node, &Command::Change(change)).await? {
        SessionReply::Done(reply) => return decode(&reply).map(Ok),
        SessionReply::Expired => {
            (StatusCode::GONE, "session-expired", "there is no such session; open a new one")
        }
        SessionReply::Superseded => (StatusCode::CONFLICT, "superseded", "the session has a later request"),
        SessionReply::Opened(_) => return Err(Problem::Unknown("unexpected response".to_owned())),
    };
    Ok(Err((status, Json(json!({ "error": code, "message": message }))).into_response()))
}

/// How a replica answers [`Command::to_request`].
#[derive(Deserialize)]
enum SessionReply {
    Opened(u64),
    Done(Vec<u8>),
    Expired,
    Superseded,
}

/// Sends the command to the leader once. Retries are left to the HTTP client.
async fn propose(node: &Node<Replica<KeyValue>>, command: &Command) -> Result<SessionReply, Problem> {
    let request = command.to_request().map_err(|error| Problem::BadRequest(error.to_string()))?;
    match node.client().cluster().ask(&Ask::Call(request)).await {
        Answer::Done(reply) => decode(&reply),
        Answer::NotDone(why) => Err(Problem::Unavailable(why)),
        Answer::Refused(why) => Err(Problem::BadRequest(why)),
        Answer::InDoubt(why) => Err(Problem::Unknown(why)),
    }
}

fn decode<T: serde::de::DeserializeOwned>(reply: &[u8]) -> Result<T, Problem> {
    postcard::from_bytes(reply).map_err(|error| Problem::Unknown(format!("unreadable response: {error}")))
}

/// `GET /status`: today's fields, those of version 1, and the address that [`resolve`] needs.
#[derive(serde::Serialize)]
pub(crate) struct FullStatus {
    #[serde(flatten)]
    node: synod::NodeStatus,
    role: &'static str,
    /// `None` while the node is stopping or overloaded.
    keys: Option<usize>,
    sessions: Option<usize>,
    address: SocketAddr,
}

pub(crate) async fn full_status(node: &Node<Replica<KeyValue>>) -> Json<FullStatus> {
    let counts =
        node.handle().read(Consistency::Stale, |replica| (replica.app().len(), replica.session_count()));
    let (keys, sessions) = counts.await.ok().unzip();
    let role = match node.handle().status().role {
        Role::Follower => "follower",
        Role::PreCandidate => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    };
    Json(FullStatus { node: node.status(), role, keys, sessions, address: node.address() })
}

/// Replaces each URL such as `http://127.0.0.1:8001` by the address that its node reports. Nodes that don't answer are left out.
///
/// # Errors
/// If that leaves no node within the timeout, or at once if no URL has an HTTP port.
pub async fn resolve(nodes: &[String], timeout: Duration) -> anyhow::Result<Vec<String>> {
    let start = tokio::time::Instant::now();
    loop {
        let (mut found, mut failure, mut may_change) = (Vec::new(), None, false);
        for node in nodes {
            let Some(host) = node.strip_prefix("http://").and_then(|rest| rest.split('/').next()) else {
                found.push(node.clone());
                continue;
            };
            let address = tokio::time::timeout(Duration::from_secs(1), ask_address(host)).await;
            match address.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(address) => found.push(address),
                Err(error) => {
                    may_change |= !error.is::<WrongPort>();
                    failure = Some(error.context(expected_address(node, host)));
                }
            }
        }
        match failure.filter(|_| found.is_empty()) {
            None => return Ok(found),
            Some(error) if !may_change || start.elapsed() >= timeout => return Err(error),
            Some(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

/// What answers on a port will never report the address of a node.
#[derive(Debug)]
struct WrongPort;

impl std::fmt::Display for WrongPort {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("it doesn't serve plain HTTP")
    }
}

fn expected_address(url: &str, host: &str) -> String {
    format!(
        "{url} must be a node's HTTP port, without TLS; if it is the node's own port, write --node {host}"
    )
}

async fn ask_address(host: &str) -> anyhow::Result<String> {
    let has_port = host.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let mut stream =
        tokio::net::TcpStream::connect(if has_port { host.to_owned() } else { format!("{host}:80") }).await?;
    stream.write_all(format!("GET /status HTTP/1.0\r\nHost: {host}\r\n\r\n").as_bytes()).await?;
    let mut response = Vec::new();
    stream.take(64 << 10).read_to_end(&mut response).await?;
    let response = String::from_utf8_lossy(&response);
    // A node's own port refuses the request. An HTTP port that isn't ready closes or answers 503.
    let is_http = response.starts_with("HTTP/") && response.split(' ').nth(1) != Some("400");
    anyhow::ensure!(response.is_empty() || is_http, WrongPort);
    let (head, body) = response.split_once("\r\n\r\n").context("it doesn't answer in HTTP")?;
    let answer: String = head.lines().take(1).flat_map(str::chars).take(80).collect();
    let status = serde_json::from_str::<Value>(body).ok().filter(|_| answer.split(' ').nth(1) == Some("200"));
    let status =
        status.with_context(|| format!("it answers {answer:?}, and not with the status of a node"))?;
    let address = status.get("address").and_then(Value::as_str);
    Ok(address.context("this node has an older version; use that version's client")?.to_owned())
}

#[deprecated(note = "`Client::new` takes a `Duration`")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Patience {
    pub call: Duration,
    pub attempt: Duration,
    pub pause: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            call: Duration::from_secs(10),
            attempt: Duration::from_secs(1),
            pause: Duration::from_millis(50),
        }
    }
}

impl KeyValue {
    #[doc(hidden)]
    #[deprecated(note = "use `KeyValue::default`")]
    pub fn new() -> Self {
        Self::default()
    }
}

pub mod command {
    #![deprecated(note = "use `service::Command` with a `synod::Client`")]

    pub use crate::migration::command::{Change, Command, MAX_KEY, MAX_VALUE, RequestId};
    pub use crate::service::{Expect, Version};
}

pub mod reply {
    #![deprecated(note = "use `service::Reply`")]

    use bytes::Bytes;
    use synod::transport::wire::{Reader, WireError, Writer};

    use crate::service::Version;

    #[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
    pub enum Reply {
        Opened(u64),
        Stored(Version),
        Deleted(Option<Version>),
        Mismatch(Option<Version>),
        Expired,
        Superseded,
        Malformed,
    }

    impl Reply {
        pub fn encode(self) -> Bytes {
            let (head, number): (&[u8], _) = match self {
                Self::Opened(client) => (&[0], Some(client)),
                Self::Stored(version) => (&[1], Some(version)),
                Self::Deleted(version) => (&[2, version.is_some().into()], version),
                Self::Mismatch(version) => (&[3, version.is_some().into()], version),
                Self::Expired => (&[4], None),
                Self::Superseded => (&[5], None),
                Self::Malformed => (&[6], None),
            };
            let mut out = Writer::default();
            out.raw(head);
            number.into_iter().for_each(|number| out.u64(number));
            out.take()
        }

        pub fn decode(bytes: Bytes) -> Result<Self, WireError> {
            let mut from = Reader::new(bytes);
            let reply = match from.u8()? {
                0 => Self::Opened(from.u64()?),
                1 => Self::Stored(from.u64()?),
                2 => Self::Deleted(from.bool("version")?.then(|| from.u64()).transpose()?),
                3 => Self::Mismatch(from.bool("version")?.then(|| from.u64()).transpose()?),
                4 => Self::Expired,
                5 => Self::Superseded,
                6 => Self::Malformed,
                value => return Err(WireError::Undefined { field: "reply", value: value.into() }),
            };
            from.finish().map(|()| reply)
        }
    }
}

pub mod sessions {
    #![deprecated(note = "`synod::Replica` keeps the sessions")]

    pub use synod::service::MAX_SESSIONS;
}

pub mod status {
    #![deprecated(note = "use `synod::NodeStatus`")]

    #[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
    pub struct Status {
        pub id: u64,
        pub role: String,
        pub term: u64,
        pub leader: Option<u64>,
        pub committed: u64,
        pub applied: u64,
        pub incarnation: u64,
        pub keys: usize,
        pub sessions: usize,
    }

    impl Status {
        pub fn is_leader(&self) -> bool {
            self.role == "leader"
        }
    }
}
