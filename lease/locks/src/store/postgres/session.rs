//! What the store needs from a driver, and what its errors mean.

use async_trait::async_trait;

use crate::error::LockError;

pub(super) const UNDEFINED_TABLE: &str = "42P01";
pub(super) const LOCK_NOT_AVAILABLE: &str = "55P03";
const PROTOCOL_VIOLATION: &str = "08P01";

/// The SQLSTATE classes that no retry cures: missing features, duplicate rows, wrong parameters, wrong credentials, a missing database or
/// schema, and missing privileges or columns.
const PERMANENT: [&str; 7] = ["0A", "21", "22", "28", "3D", "3F", "42"];
/// PgBouncer reports all errors as protocol violations. These are those of the configuration.
const PERMANENT_IN_POOLER: [&str; 4] =
    ["authentication failed", "no such database", "no such user", "unsupported startup parameter"];

pub(super) const STANDBY: &str = "this PostgreSQL server is a standby, and locks need the primary";

/// The columns of a row, as text.
pub(super) type Row = Vec<Option<String>>;

#[async_trait]
pub(super) trait Session: Send + Sync {
    /// Runs statements in one transaction and one round trip, with the simple query protocol. Returns the last row.
    async fn query(&self, sql: String) -> Result<Row, Failure>;
}

/// Passes on a session with the primary. The error is temporary, because a failover may be under way.
pub(super) async fn primary(session: Box<dyn Session>) -> Result<Box<dyn Session>, LockError> {
    let row = session.query("select 'primary' where not pg_is_in_recovery()".to_owned()).await?;
    if row.is_empty() { Err(LockError::Unavailable(STANDBY.to_owned())) } else { Ok(session) }
}

pub(super) struct Failure {
    /// The SQLSTATE, if the server has answered.
    code: Option<String>,
    error: LockError,
}

impl Failure {
    /// An error that the server has sent.
    pub(super) fn of_server(code: &str, why: String) -> Self {
        let error = match code {
            // A restore may be under way.
            UNDEFINED_TABLE => LockError::Unavailable(why),
            LOCK_NOT_AVAILABLE => LockError::Unavailable(format!(
                "{why}; another transaction is stuck, for example because a synchronous standby is away"
            )),
            "42501" => LockError::Unusable(format!(
                "{why}; the role needs `select`, `insert` and `update` on both tables, and `create` in their schema while they are missing"
            )),
            PROTOCOL_VIOLATION if PERMANENT_IN_POOLER.iter().any(|text| why.contains(text)) => {
                LockError::Unusable(why)
            }
            _ if PERMANENT.iter().any(|class| code.starts_with(class)) => LockError::Unusable(why),
            _ => LockError::Unavailable(why),
        };
        Self { code: Some(code.to_owned()), error }
    }

    pub(super) fn is(&self, code: &str) -> bool {
        self.code.as_deref() == Some(code)
    }
}

impl From<LockError> for Failure {
    fn from(error: LockError) -> Self {
        Self { code: None, error }
    }
}

impl From<Failure> for LockError {
    fn from(failure: Failure) -> Self {
        failure.error
    }
}
