//! Sessions from a pool of sqlx.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use sqlx::error::DatabaseError;
use sqlx::{AssertSqlSafe, Connection as _, Error, PgConnection, PgPool, Row as _};

use super::session::{Driver, Failure, Row, Session};
use super::statements::literal;
use crate::error::LockError;
use crate::store::connection::{Connect, describe};
use crate::store::interface::in_time;

/// A connection that has left its pool. If a cancelled call returned it, it could hang in the hands of the application.
struct Detached(PgConnection);

struct Source {
    pool: PgPool,
    /// Repeats what the pool's `after_connect` may have done to choose the tables.
    setup: OnceLock<String>,
}

pub(super) fn connector(pool: PgPool) -> Connect<Session> {
    let source = Arc::new(Source { pool, setup: OnceLock::new() });
    Box::new(move || {
        let source = Arc::clone(&source);
        Box::pin(in_time(async move { source.connect().await }))
    })
}

impl Source {
    async fn connect(&self) -> Result<Session, LockError> {
        let (pool, mut idle) = (&self.pool, self.pool.num_idle());
        let is_exhausted = idle == 0 && pool.size() >= pool.options().get_max_connections();
        if let Some(setup) = self.setup.get().filter(|_| is_exhausted) {
            let connection = PgConnection::connect_with(&pool.connect_options()).await;
            let mut session = open(connection.map_err(|error| failure(&error))?).await?;
            session.query(setup.clone()).await?;
            return Ok(session);
        }
        let mut session = loop {
            match open(pool.acquire().await.map_err(|error| failure(&error))?.detach()).await {
                // After a failover, all idle connections may lead to the former primary.
                Err(LockError::Unavailable(_)) if idle > 0 => idle -= 1,
                session => break session?,
            }
        };
        let values = session
            .query("select current_setting('role'), current_setting('search_path')".to_owned())
            .await?;
        let set = |(name, value): (&str, &String)| {
            format!(
                "select set_config('{name}', {0}, false) where current_setting('{name}') <> {0};",
                literal(value)
            )
        };
        self.setup.get_or_init(|| {
            ["role", "search_path"].into_iter().zip(values.iter().flatten().flatten()).map(set).collect()
        });
        Ok(session)
    }
}

async fn open(connection: PgConnection) -> Result<Session, LockError> {
    Session::with_primary(Box::new(Detached(connection))).await
}

#[async_trait]
impl Driver for Detached {
    async fn query(&mut self, sql: String) -> Result<Vec<Row>, Failure> {
        // `statements` quotes all names, and encodes all values.
        let rows = sqlx::raw_sql(AssertSqlSafe(sql))
            .fetch_all(&mut self.0)
            .await
            .map_err(|error| failure(&error))?;
        let texts = rows.iter().map(|row| (0..row.len()).map(|at| row.try_get_unchecked(at)).collect());
        texts.collect::<Result<_, _>>().map_err(|error| failure(&error))
    }
}

fn failure(error: &Error) -> Failure {
    let why = describe("PostgreSQL", error);
    match (error.as_database_error().and_then(DatabaseError::code), error) {
        (Some(code), _) => Failure::of_server(&code, why),
        (None, Error::Configuration(_) | Error::PoolClosed | Error::Tls(_)) => {
            LockError::Unusable(why).into()
        }
        (None, Error::Io(error)) if error.kind() == std::io::ErrorKind::InvalidData => {
            LockError::Unusable(why).into()
        }
        (None, _) => LockError::Unavailable(why).into(),
    }
}
