//! Locks in one hash of Redis.

mod durability;
mod errors;
mod nodes;
mod url;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use redis::aio::{ConnectionLike as _, MultiplexedConnection};
use redis::{
    Client, Cmd, ConnectionAddr, ErrorKind, FromRedisValue as _, RedisResult, Script, ServerErrorKind, Value,
};

use super::connection::{CAPACITY, Call, from_micros, to_micros};
use super::interface::{DEFAULT_MAX_TTL, LockStore, Stored, Subkeys, in_time};
use super::max_ttl::{self, MaxTtl};
use crate::environment::Environment;
use crate::error::LockError;
use errors::{check, failure};
use nodes::{Node, Nodes};

const DEFAULT_KEY: &str = "synod:locks";
/// How many redirections of a cluster one call follows.
const MAX_REDIRECTIONS: usize = 5;

/// The script's status, the epoch, the time, the values, whether the server is part of a cluster, the recorded `max_ttl`, and whether the
/// key may be split.
type Reply = (String, i64, i64, Vec<Vec<u8>>, bool, String, bool);

/// A [`LockStore`] in Redis 6 or later, or in Valkey, also in cluster mode. It uses one connection, and reconnects by itself.
///
/// As after a restart, requests wait for [`max_ttl`](RedisBuilder::max_ttl) after Redis changes its replication id, as when its first
/// replica attaches, and after the locks have moved within a Redis Cluster.
pub struct Redis {
    hash: Arc<Hash>,
    /// The key whose subkeys this store has.
    parent: Option<u8>,
}

struct Hash {
    nodes: Nodes,
    /// The Lua script, which checks the server's role and identity in the same atomic step as each read and write.
    script: Script,
    key: String,
    /// Identifies the reservations of this store.
    id: u64,
    max_ttl: MaxTtl,
    assumes_durable: bool,
}

// Releases have these traits. A call that panics leaves at most a connection that the next one replaces.
impl std::panic::UnwindSafe for Redis {}
impl std::panic::RefUnwindSafe for Redis {}

/// The options of a [`Redis`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct RedisBuilder {
    key: Option<String>,
    max_ttl: Option<Duration>,
    assumes_durable: bool,
}

impl Redis {
    /// Begins with the default options.
    pub fn builder() -> RedisBuilder {
        RedisBuilder::default()
    }

    /// Connects to the primary, at a URL such as `redis://localhost/0`. To follow a failover, use a name that always leads to the primary.
    /// In a Redis Cluster, name any node: the store follows redirections and failovers, and skips addresses that have passed to another
    /// cluster. If no node of its own cluster answers, it starts again from the URL.
    ///
    /// `rediss://` needs the feature `redis-rustls`. It trusts the system's authorities, or those in `SSL_CERT_FILE`, or any certificate if the
    /// URL ends with `#insecure`. Unless the process has a default provider of cryptography for rustls, it makes `ring` that provider.
    ///
    /// # Errors
    /// If the URL has an unknown option, or the server can't be reached, is a replica, or may evict the locks.
    pub async fn connect(url: &str) -> Result<Self, LockError> {
        Self::builder().connect(url).await
    }

    /// Like [`connect`](Self::connect), with the address, credentials and certificates of a client of the crate `redis` 1. The store opens a
    /// connection of its own, so that a blocking command of the application delays no renewal.
    ///
    /// # Errors
    /// See [`connect`](Self::connect).
    pub async fn connect_with_client(client: &Client) -> Result<Self, LockError> {
        Self::builder().connect_with_client(client).await
    }

    fn field(&self, key: impl fmt::Display) -> String {
        self.parent.map_or_else(|| key.to_string(), |parent| format!("{parent}.{key}"))
    }
}

impl Hash {
    async fn read(&self, field: &str) -> Result<(Stored, Vec<Vec<u8>>), LockError> {
        let (_, epoch, now, values, _, recorded, may_split) = self.run(&self.command("read", field)).await?;
        self.max_ttl.note(from_micros(epoch)?, Some(recorded.as_str()).filter(|it| !it.is_empty()));
        Ok((Stored { may_split, ..Stored::new(None, from_micros(epoch)?, from_micros(now)?) }, values))
    }

    /// Sets `field` and the `others` together.
    async fn swap(
        &self,
        field: &str,
        read: &Stored,
        value: &[u8],
        others: &[(String, &Vec<u8>)],
    ) -> Result<bool, LockError> {
        self.max_ttl.check()?;
        let mut command = self.command("swap", field);
        command.arg(to_micros(read.epoch)).arg(read.value.as_deref().unwrap_or_default()).arg(value);
        let (status, .., recorded, _) =
            self.run(command.arg(to_micros(self.max_ttl.own)).arg(others)).await?;
        if status == "max_ttl" {
            return Err(self.max_ttl.conflict(max_ttl::parse(&recorded)));
        }
        Ok(status == "swapped")
    }

    /// A call of the script, to which the caller adds the operation's arguments.
    fn command(&self, operation: &str, field: &str) -> Cmd {
        let mut command = redis::cmd("EVALSHA");
        command.arg(self.script.get_hash()).arg(1).arg(&self.key).arg(operation).arg(field).arg(self.id);
        command
    }

    /// Runs the script on the server that has the hash.
    async fn run(&self, command: &Cmd) -> Result<Reply, LockError> {
        for _ in 0..MAX_REDIRECTIONS {
            let mut answer = self.run_on(self.nodes.owner.call().await?, command, false).await?;
            if let Answer::Ask(address) = answer {
                answer = self.run_on(self.nodes.importer(address).call().await?, command, true).await?;
            }
            if let Answer::Reply(reply) = answer {
                return Ok(reply);
            }
        }
        Err(LockError::Unavailable(format!(
            "the nodes of Redis Cluster disagree on which has the key {:?}",
            self.key
        )))
    }

    async fn run_on(&self, call: Call<Node>, command: &Cmd, is_asking: bool) -> Result<Answer, LockError> {
        let node = call.client();
        let connection = &mut node.connection.clone();
        let mut reply = send(connection, command, is_asking).await;
        if reply.as_ref().is_err_and(|error| error.kind() == ErrorKind::Server(ServerErrorKind::NoScript)) {
            self.script.load_async(connection).await.map_err(|error| failure(&error, &self.key))?;
            reply = send(connection, command, is_asking).await;
        }
        let answer = match reply {
            Ok(reply) => {
                check(&reply.0)?;
                if let (_, epoch, _, _, true, ..) = reply {
                    self.nodes.served(node, epoch).await?;
                }
                Answer::Reply(reply)
            }
            Err(error) => {
                let (endpoint, _) = error.redirect_node().ok_or_else(|| failure(&error, &self.key))?;
                let address = self.nodes.target(node, endpoint).await?;
                if error.code() == Some("ASK") {
                    Answer::Ask(address)
                } else {
                    self.nodes.moved(&call, address);
                    Answer::Moved
                }
            }
        };
        call.succeeded();
        Ok(answer)
    }
}

enum Answer {
    Reply(Reply),
    Moved,
    Ask(ConnectionAddr),
}

async fn send(connection: &mut MultiplexedConnection, command: &Cmd, is_asking: bool) -> RedisResult<Reply> {
    if !is_asking {
        return command.query_async(connection).await;
    }
    // A pipeline keeps other calls from coming between the two commands.
    let replies = connection
        .req_packed_commands(redis::pipe().cmd("ASKING").add_command(command.clone()), 0, 2)
        .await?;
    let last = replies.into_iter().try_fold(Value::Nil, |_, reply| reply.extract_error())?;
    Ok(Reply::from_redis_value(last)?)
}

impl RedisBuilder {
    /// Names the hash that has the locks. Default: `synod:locks`. Only clients of the same hash exclude each other.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Sets the longest TTL that the store grants. Default: 15 seconds. After a restart or a failover, requests wait this long, because the
    /// server may have lost such a lease. The first client that writes records the value, and clients with another one get no locks.
    pub fn max_ttl(mut self, ttl: Duration) -> Self {
        self.max_ttl = Some(ttl);
        self
    }

    /// States that the server loses no acknowledged write in a crash. [`Lock::save`](crate::Lock::save) then doesn't check its settings,
    /// which a hosted server may hide.
    pub fn assume_durable(mut self) -> Self {
        self.assumes_durable = true;
        self
    }

    /// Like [`Redis::connect`].
    ///
    /// # Errors
    /// The same.
    pub async fn connect(self, url: &str) -> Result<Redis, LockError> {
        self.connect_with_client(&url::parse(url)?).await
    }

    /// Like [`Redis::connect_with_client`].
    ///
    /// # Errors
    /// The same.
    pub async fn connect_with_client(self, client: &Client) -> Result<Redis, LockError> {
        let key = self.key.unwrap_or_else(|| DEFAULT_KEY.to_owned());
        #[cfg(feature = "redis-rustls")]
        if matches!(client.get_connection_info().addr(), ConnectionAddr::TcpTls { .. }) {
            // The crate `redis` panics if rustls has two providers and no default. This fails only if there is a default already.
            #[allow(deprecated, reason = "only because ring has no post-quantum key exchange")]
            drop(rustls::crypto::ring::default_provider().install_default());
        }
        let (nodes, id) = (Nodes::new(client.clone(), key.clone()), Environment::default().random()?);
        let hash = Hash {
            nodes,
            script: Script::new(include_str!("redis.lua")),
            max_ttl: MaxTtl::new(self.max_ttl.unwrap_or(DEFAULT_MAX_TTL), format!("HDEL {key} max_ttl")),
            key,
            id,
            assumes_durable: self.assumes_durable,
        };
        in_time(hash.read("0")).await?;
        Ok(Redis { hash: Arc::new(hash), parent: None })
    }
}

#[async_trait]
impl LockStore for Redis {
    async fn read(&self, key: u8) -> Result<Stored, LockError> {
        let (stored, mut values) = self.hash.read(&self.field(key)).await?;
        Ok(Stored { value: values.pop().filter(|value| !value.is_empty()), ..stored })
    }

    async fn compare_and_swap(&self, key: u8, read: &Stored, value: &[u8]) -> Result<bool, LockError> {
        self.hash.swap(&self.field(key), read, value, &[]).await
    }

    async fn reserve(&self, key: u8, since: Duration, duration: Duration) -> Result<(), LockError> {
        let mut command = self.hash.command("reserve", &self.field(key));
        self.hash.run(command.arg(to_micros(since)).arg(to_micros(duration))).await.map(drop)
    }

    fn capacity(&self) -> usize {
        CAPACITY
    }

    fn max_ttl(&self) -> Duration {
        self.hash.max_ttl.own
    }

    async fn check_durability(&self) -> Result<(), LockError> {
        if self.hash.assumes_durable {
            return Ok(());
        }
        // In a cluster, this leads the connection to the node that has the locks.
        self.read(0).await?;
        let call = self.hash.nodes.owner.call().await?;
        let objection = durability::objection(&mut call.client().connection.clone(), &self.hash.key).await?;
        call.succeeded();
        objection.map_or(Ok(()), |why| Err(LockError::Unusable(why)))
    }

    fn subkeys(&self, key: u8) -> Option<Arc<dyn Subkeys>> {
        Some(Arc::new(Self { hash: Arc::clone(&self.hash), parent: Some(key) }))
    }
}

#[async_trait]
impl Subkeys for Redis {
    async fn create(
        &self,
        key: u8,
        read: &Stored,
        marker: &[u8],
        values: &[(u8, Vec<u8>)],
    ) -> Result<bool, LockError> {
        let values = Vec::from_iter(values.iter().map(|(subkey, value)| (self.field(subkey), value)));
        self.hash.swap(&key.to_string(), read, marker, &values).await
    }

    async fn read_all(&self) -> Result<Vec<Stored>, LockError> {
        let (stored, values) = self.hash.read(&self.field('*')).await?;
        Ok(values.into_iter().map(|value| Stored { value: Some(value), ..stored.clone() }).collect())
    }
}

/// Leaves out the URL, which may contain a password.
impl fmt::Debug for Redis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Redis").finish_non_exhaustive()
    }
}
