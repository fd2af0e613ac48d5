//! Locks in two tables of PostgreSQL.

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Config, Error, NoTls, Socket};
use tokio_util::task::AbortOnDropHandle;

use super::connection::{Reconnecting, describe, from_micros, to_micros};
use super::interface::{LockStore, Stored};
use super::shards::in_time;
use crate::locks::error::LockError;

/// Creates the tables under an advisory lock, because `if not exists` alone fails if two clients create a table at the same time.
const CREATE: &str = "
    select pg_advisory_xact_lock(hashtext('synod_locks'));
    create table if not exists synod_locks (key smallint primary key, value bytea not null);
    create table if not exists synod_lock_epochs (server text primary key, began bigint not null);";

/// Identifies the server for its epoch. The value changes with each restart, and so with each failover, and when the table is truncated or replaced.
const SERVER: &str =
    "extract(epoch from pg_postmaster_start_time()) || '/' || pg_relation_filenode('synod_locks')";

/// The time in microseconds. An epoch begins with its first request: even a server that has been up for long may just have replaced another.
const NOW: &str = "(extract(epoch from clock_timestamp()) * 1000000)::bigint";

/// The default connect timeout for each host. Without one, a silent host would keep the client from trying the next.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Replaces the error of the URL parser, which can quote the URL with its password.
const BAD_URL: &str = "the URL must look like `postgres://user:password@host:5432/database`, with special characters percent-encoded, \
    and have only options that tokio-postgres knows; `sslrootcert` and `sslmode=verify-full` are not among them";

/// Overrides `synchronous_commit = off` for this transaction. After a backend crash, the server recovers within the same epoch, so no
/// acknowledged write may be lost.
const DURABLY: &str = "case current_setting('synchronous_commit') when 'off' then set_config('synchronous_commit', 'on', true) = 'on' else true end";

/// A [`LockStore`] in PostgreSQL 12 or later. It uses one connection, reconnects by itself, and keeps no state in its session.
pub struct Postgres(Reconnecting<Session>);

struct Session {
    client: Client,
    _driver: AbortOnDropHandle<()>,
}

impl Postgres {
    /// Connects without TLS, to a URL such as `postgres://app@localhost/app`. It creates its two tables if they are missing.
    ///
    /// To follow a failover, list all servers: `postgres://app@one,two/app?target_session_attrs=read-write`.
    ///
    /// # Errors
    /// If the server can't be reached, is a standby, or has unsafe settings.
    pub async fn connect(url: &str) -> Result<Self, LockError> {
        Self::connect_with_tls(url, NoTls).await
    }

    /// Like [`connect`](Self::connect), with a connector for `tokio-postgres` 0.7, such as that of `tokio-postgres-rustls`. Put
    /// `sslmode=require` into the URL, or a server without TLS is accepted too. The connector verifies the certificate, so the URL has no options for that:
    ///
    /// ```text
    /// let config = rustls::ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    /// let store = Postgres::connect_with_tls(url, tokio_postgres_rustls::MakeRustlsConnect::new(config)).await?;
    /// ```
    ///
    /// # Errors
    /// See [`connect`](Self::connect).
    pub async fn connect_with_tls<T>(url: &str, tls: T) -> Result<Self, LockError>
    where
        T: MakeTlsConnect<Socket, Stream: Send, TlsConnect: Send> + Clone + Send + Sync + 'static,
        <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
    {
        let mut config: Config = url.parse().map_err(|_| LockError::Unusable(BAD_URL.to_owned()))?;
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(CONNECT_TIMEOUT);
        }
        let store = Self(Reconnecting::new(Box::new(move || {
            let (config, tls) = (config.clone(), tls.clone());
            Box::pin(async move {
                let (client, connection) = config.connect(tls).await.map_err(|error| failure(&error))?;
                let driver = tokio::spawn(async move {
                    if let Err(error) = connection.await {
                        tracing::debug!("{}", describe("PostgreSQL", &error));
                    }
                });
                Ok(Session { client, _driver: AbortOnDropHandle::new(driver) })
            })
        })));
        in_time(store.read(0)).await?;
        Ok(store)
    }
}

#[async_trait]
impl LockStore for Postgres {
    async fn read(&self, key: u8) -> Result<Stored, LockError> {
        let call = self.0.call().await?;
        let client = &call.client().client;
        let mut found = select(client, key).await;
        if found.as_ref().is_err_and(|error| error.code() == Some(&SqlState::UNDEFINED_TABLE)) {
            client.batch_execute(CREATE).await.map_err(|error| failure(&error))?;
            found = select(client, key).await;
        }
        if found.as_ref().is_ok_and(|found| found.epoch.is_none() && found.check().is_ok()) {
            let begin = format!(
                "insert into synod_lock_epochs select {SERVER}, {NOW} where {DURABLY} on conflict do nothing"
            );
            match client.batch_execute(&begin).await {
                Err(error) if !is_conflict(&error) => return Err(failure(&error)),
                // Another client may have been faster.
                _ => found = select(client, key).await,
            }
        }
        let found = found.map_err(|error| failure(&error))?;
        found.check()?;
        let epoch =
            found.epoch.ok_or_else(|| LockError::Unavailable("PostgreSQL has just restarted".to_owned()))?;
        call.succeeded();
        Ok(Stored::new(found.value, from_micros(epoch)?, from_micros(found.now)?))
    }

    async fn compare_and_swap(&self, key: u8, read: &Stored, value: &[u8]) -> Result<bool, LockError> {
        let may_write = format!(
            "exists (select from synod_lock_epochs where server = {SERVER} and began = $3) and {DURABLY}"
        );
        let sql = match read.value {
            Some(_) => format!(
                "update synod_locks set value = $2 where key = $1 and value = $4 and {may_write} returning key"
            ),
            None => format!(
                "insert into synod_locks select $1, $2 where {may_write} on conflict do nothing returning key"
            ),
        };
        let call = self.0.call().await?;
        let (key, epoch) = (i16::from(key), to_micros(read.epoch));
        let parameters = [
            (&key as _, Type::INT2),
            (&value as _, Type::BYTEA),
            (&epoch as _, Type::INT8),
            (&read.value as _, Type::BYTEA),
        ];
        let is_swapped = match call.client().client.query_typed(&sql, &parameters).await {
            Ok(rows) => !rows.is_empty(),
            Err(error) if is_conflict(&error) => false,
            Err(error) => return Err(failure(&error)),
        };
        call.succeeded();
        Ok(is_swapped)
    }
}

struct Found {
    value: Option<Vec<u8>>,
    epoch: Option<i64>,
    now: i64,
    is_standby: bool,
    has_fsync: bool,
    is_logged: bool,
}

impl Found {
    fn check(&self) -> Result<(), LockError> {
        let unusable = |why: &str| Err(LockError::Unusable(why.to_owned()));
        match self {
            // Report a temporary error, because a failover may be under way.
            Self { is_standby: true, .. } => Err(LockError::Unavailable(
                "this PostgreSQL server is a standby, and locks need the primary".to_owned(),
            )),
            Self { has_fsync: false, .. } => {
                unusable("PostgreSQL runs with `fsync = off`, so a power failure can corrupt the locks")
            }
            Self { is_logged: false, .. } => unusable(
                "a table of the locks is unlogged, so a crash empties it: use `alter table ... set logged`",
            ),
            _ => Ok(()),
        }
    }
}

/// Reads a key, the epoch and the server's settings. The statement is unnamed, so it works through a pooler in transaction mode.
async fn select(client: &Client, key: u8) -> Result<Found, Error> {
    let sql = format!(
        "select (select value from synod_locks where key = $1), (select began from synod_lock_epochs where server = {SERVER}),
            {NOW}, pg_is_in_recovery(), current_setting('fsync') = 'on',
            (select bool_and(relpersistence = 'p') from pg_class where oid in ('synod_locks'::regclass, 'synod_lock_epochs'::regclass))"
    );
    let row = client.query_typed_one(&sql, &[(&i16::from(key), Type::INT2)]).await?;
    Ok(Found {
        value: row.try_get(0)?,
        epoch: row.try_get(1)?,
        now: row.try_get(2)?,
        is_standby: row.try_get(3)?,
        has_fsync: row.try_get(4)?,
        is_logged: row.try_get(5)?,
    })
}

/// Whether the error is a serialization failure, which a concurrent write causes if the default isolation level is above read committed.
fn is_conflict(error: &Error) -> bool {
    error.code() == Some(&SqlState::T_R_SERIALIZATION_FAILURE)
}

fn failure(error: &Error) -> LockError {
    let why = describe("PostgreSQL", error);
    // The classes of wrong credentials, of a missing database or schema, and of missing privileges.
    let is_final =
        |code: &SqlState| ["28", "3D", "3F", "42501"].iter().any(|class| code.code().starts_with(class));
    if error.code().is_some_and(is_final) { LockError::Unusable(why) } else { LockError::Unavailable(why) }
}

/// Leaves out the URL, which may contain a password.
impl fmt::Debug for Postgres {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Postgres").finish_non_exhaustive()
    }
}
