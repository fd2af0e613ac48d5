//! Locks in one hash of Redis.

use std::fmt;

use async_trait::async_trait;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client, ErrorKind, RedisError, Script};

use super::connection::{CAPACITY, FirstEpoch, Reconnecting, describe, from_micros, to_micros};
use super::interface::{LockStore, Stored, in_time};
use crate::error::LockError;

const DEFAULT_KEY: &str = "synod:locks";
const CLUSTER: &str = "Redis Cluster isn't supported: use a single primary";

/// How Redis 6, Redis 7 and Valkey say that an ACL forbids a command inside a script. The code is that of any other error.
const FORBIDDEN: [&str; 3] = ["ACL failure", "executing the script can't", "no permissions"];

/// A [`LockStore`] in Redis 6 or later, or in Valkey. It uses one connection, and reconnects by itself.
pub struct Redis {
    connection: Reconnecting<MultiplexedConnection>,
    /// The Lua script, which checks the server's role and identity in the same atomic step as each read and write.
    script: Script,
    key: String,
    first_epoch: FirstEpoch,
}

/// The options of a [`Redis`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct RedisBuilder {
    key: Option<String>,
}

impl Redis {
    /// Begins with the default options.
    pub fn builder() -> RedisBuilder {
        RedisBuilder::default()
    }

    /// Connects to the primary, at a URL such as `redis://localhost/0`. To follow a failover, use a name that always leads to the primary.
    ///
    /// `rediss://` needs TLS in the crate `redis`, and exactly one provider of cryptography in `rustls`. It trusts the system's certificates, or
    /// those in `SSL_CERT_FILE`:
    ///
    /// ```sh
    /// cargo add redis@1 --features tokio-rustls-comp
    /// cargo add rustls --no-default-features --features ring
    /// ```
    ///
    /// # Errors
    /// If the server can't be reached, is a replica or part of a Redis Cluster, or may evict the locks.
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

    /// Returns the script's status, and what it has read.
    async fn run(&self, key: u8, swap: Option<(&Stored, &[u8])>) -> Result<(String, Stored), LockError> {
        let mut script = self.script.key(&self.key);
        script.arg(key.to_string());
        if let Some((read, value)) = swap {
            script.arg(to_micros(read.epoch)).arg(read.value.as_deref().unwrap_or_default()).arg(value);
        }
        let call = self.connection.call().await?;
        let reply = script.invoke_async(&mut call.client().clone()).await;
        let (status, epoch, now, value): (String, i64, i64, Vec<u8>) =
            reply.map_err(|error| failure(&error, &self.key))?;
        check(&status)?;
        call.succeeded();
        let value = Some(value).filter(|value| !value.is_empty());
        Ok((status, Stored::new(value, from_micros(epoch)?, from_micros(now)?)))
    }
}

impl RedisBuilder {
    /// Names the hash that has the locks. Default: `synod:locks`. Only clients of the same hash exclude each other.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Like [`Redis::connect`].
    ///
    /// # Errors
    /// The same.
    pub async fn connect(self, url: &str) -> Result<Redis, LockError> {
        let client = Client::open(url).map_err(|error| LockError::Unusable(describe("Redis", &error)))?;
        self.connect_with_client(&client).await
    }

    /// Like [`Redis::connect_with_client`].
    ///
    /// # Errors
    /// The same.
    pub async fn connect_with_client(self, client: &Client) -> Result<Redis, LockError> {
        let key = self.key.unwrap_or_else(|| DEFAULT_KEY.to_owned());
        let target = (client.clone(), key.clone());
        let connection = Reconnecting::new(Box::new(move || {
            let (client, key) = target.clone();
            Box::pin(in_time(async move {
                // Each call has a timeout of its own.
                let config =
                    AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
                let connection = client.get_multiplexed_async_connection_with_config(&config).await;
                connection.map_err(|error| failure(&error, &key))
            }))
        }));
        let script = Script::new(include_str!("redis.lua"));
        let store = Redis { connection, script, key, first_epoch: FirstEpoch::default() };
        in_time(store.read(0)).await?;
        Ok(store)
    }
}

#[async_trait]
impl LockStore for Redis {
    async fn read(&self, key: u8) -> Result<Stored, LockError> {
        let (status, stored) = self.run(key, None).await?;
        Ok(self.first_epoch.mark(stored, status == "first"))
    }

    async fn compare_and_swap(&self, key: u8, read: &Stored, value: &[u8]) -> Result<bool, LockError> {
        Ok(self.run(key, Some((read, value))).await?.0 == "swapped")
    }

    fn capacity(&self) -> usize {
        CAPACITY
    }
}

fn check(status: &str) -> Result<(), LockError> {
    let why = match status {
        "read" | "first" | "swapped" | "conflict" => return Ok(()),
        // Report a temporary error, because a failover may be under way.
        "replica" => {
            return Err(LockError::Unavailable(
                "this Redis server is a replica, and locks need the primary".to_owned(),
            ));
        }
        "cluster" => CLUSTER,
        "evicts" => {
            "Redis may evict the locks: set `maxmemory-policy` to `noeviction`, or to a `volatile-` policy"
        }
        _ => "the server's INFO has neither `run_id` nor `master_replid`, so a restart would go unnoticed",
    };
    Err(LockError::Unusable(why.to_owned()))
}

/// Errors of the configuration are permanent, and name the remedy.
fn failure(error: &RedisError, key: &str) -> LockError {
    let why = describe("Redis", error);
    let says = |text: &str| why.to_lowercase().contains(&text.to_lowercase());
    let remedy = match error.code().unwrap_or_default() {
        "MOVED" | "ASK" | "CLUSTERDOWN" => return LockError::Unusable(CLUSTER.to_owned()),
        code if code == "NOPERM" || FORBIDDEN.into_iter().any(says) => format!(
            "the user needs the ACL rules `~{key} +evalsha +script|load +info +time +hmget +hset +hdel`, and `+select` for a database other than 0"
        ),
        _ if says("OOM command") => {
            return LockError::Unavailable(format!("{why}; locks work on a full server if the user has the ACL rule `+hdel`"));
        }
        "NOAUTH" | "WRONGPASS" => "check the user and the password".to_owned(),
        _ if error.kind() == ErrorKind::AuthenticationFailed => "check the user and the password".to_owned(),
        "WRONGTYPE" => format!("other data has the key {key:?}, so choose another one with `RedisBuilder::key`"),
        _ if says("unknown command") || says("unknown Redis command") => {
            "locks need the commands EVALSHA, SCRIPT and INFO, so connect to the primary itself, and not to a Sentinel or a proxy".to_owned()
        }
        _ if error.kind() == ErrorKind::InvalidClientConfig
            || ["DB index", "SELECT is not allowed", "'select' command", "protected mode", "certificate"].into_iter().any(says) =>
        {
            "correct the URL or the server's configuration".to_owned()
        }
        _ => return LockError::Unavailable(why),
    };
    LockError::Unusable(format!("{why}; {remedy}"))
}

/// Leaves out the URL, which may contain a password.
impl fmt::Debug for Redis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Redis").finish_non_exhaustive()
    }
}
