//! Locks in one hash of Redis.

use std::fmt;

use async_trait::async_trait;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client, ErrorKind, RedisError, Script};

use super::connection::{Reconnecting, describe, from_micros, to_micros};
use super::interface::{LockStore, Stored};
use super::shards::in_time;
use crate::locks::error::LockError;

const HASH: &str = "synod:locks";

/// A [`LockStore`] in Redis 6 or later, or in Valkey. It uses one connection, and reconnects by itself.
pub struct Redis {
    connection: Reconnecting<MultiplexedConnection>,
    /// The Lua script, which checks the server's role and settings in the same atomic step as each read and write.
    script: Script,
}

impl Redis {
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
        let client = Client::open(url).map_err(|error| LockError::Unusable(describe("Redis", &error)))?;
        let connection = Reconnecting::new(Box::new(move || {
            let client = client.clone();
            Box::pin(async move {
                // The caller has a timeout of its own.
                let config =
                    AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
                client
                    .get_multiplexed_async_connection_with_config(&config)
                    .await
                    .map_err(|error| failure(&error))
            })
        }));
        let store = Self { connection, script: Script::new(include_str!("redis.lua")) };
        in_time(store.read(0)).await?;
        Ok(store)
    }

    /// Returns whether the value was swapped, and what was read.
    async fn run(&self, key: u8, swap: Option<(&Stored, &[u8])>) -> Result<(bool, Stored), LockError> {
        let mut script = self.script.key(HASH);
        script.arg(key.to_string());
        if let Some((read, value)) = swap {
            script.arg(to_micros(read.epoch)).arg(read.value.as_deref().unwrap_or_default()).arg(value);
        }
        let call = self.connection.call().await?;
        let (status, epoch, now, value): (String, i64, i64, Vec<u8>) =
            script.invoke_async(&mut call.client().clone()).await.map_err(|error| failure(&error))?;
        check(&status)?;
        call.succeeded();
        let value = Some(value).filter(|value| !value.is_empty());
        Ok((status == "swapped", Stored::new(value, from_micros(epoch)?, from_micros(now)?)))
    }
}

#[async_trait]
impl LockStore for Redis {
    async fn read(&self, key: u8) -> Result<Stored, LockError> {
        Ok(self.run(key, None).await?.1)
    }

    async fn compare_and_swap(&self, key: u8, read: &Stored, value: &[u8]) -> Result<bool, LockError> {
        Ok(self.run(key, Some((read, value))).await?.0)
    }
}

const CLUSTER: &str = "Redis Cluster isn't supported: use a single primary";

fn check(status: &str) -> Result<(), LockError> {
    let why = match status {
        "read" | "swapped" | "conflict" => return Ok(()),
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

fn failure(error: &RedisError) -> LockError {
    let why = describe("Redis", error);
    match (error.kind(), error.code()) {
        (_, Some("MOVED" | "ASK" | "CLUSTERDOWN")) => LockError::Unusable(CLUSTER.to_owned()),
        (ErrorKind::AuthenticationFailed, _) | (_, Some("NOAUTH" | "NOPERM" | "WRONGPASS" | "WRONGTYPE")) => {
            LockError::Unusable(why)
        }
        _ => LockError::Unavailable(why),
    }
}

/// Leaves out the URL, which may contain a password.
impl fmt::Debug for Redis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Redis").finish_non_exhaustive()
    }
}
