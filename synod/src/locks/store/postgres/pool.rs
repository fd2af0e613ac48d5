//! Sessions from a pool of sqlx.

use async_trait::async_trait;
use sqlx::{AssertSqlSafe, Error, PgConnection, PgPool, Row as _};
use tokio::sync::Mutex;

use super::session::{Failure, Row, Session, primary};
use crate::locks::error::LockError;
use crate::locks::store::connection::{Connect, describe};
use crate::locks::store::interface::in_time;

/// A connection that has left its pool. If a cancelled call returned it, it could hang in the hands of the application.
struct Detached(Mutex<PgConnection>);

pub(super) fn connector(pool: PgPool) -> Connect<Box<dyn Session>> {
    Box::new(move || {
        let pool = pool.clone();
        Box::pin(in_time(async move {
            // After a failover, all idle connections may lead to the former primary.
            let mut idle = pool.num_idle();
            loop {
                let connection = pool.acquire().await.map_err(|error| failure(&error))?.detach();
                match primary(Box::new(Detached(Mutex::new(connection)))).await {
                    Err(LockError::Unavailable(_)) if idle > 0 => idle -= 1,
                    session => return session,
                }
            }
        }))
    })
}

#[async_trait]
impl Session for Detached {
    async fn query(&self, sql: String) -> Result<Row, Failure> {
        let connection = &mut *self.0.lock().await;
        // `statements` quotes all names, and encodes all values.
        let rows =
            sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(connection).await.map_err(|error| failure(&error))?;
        let Some(row) = rows.last() else { return Ok(Row::new()) };
        (0..row.len()).map(|at| row.try_get_unchecked(at).map_err(|error| failure(&error))).collect()
    }
}

fn failure(error: &Error) -> Failure {
    let why = describe("PostgreSQL", error);
    match (error.as_database_error().and_then(|error| error.code()), error) {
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
