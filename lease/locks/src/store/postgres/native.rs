//! Sessions of `tokio-postgres`.

use std::error::Error as _;
use std::io;

use async_trait::async_trait;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{Client, Config, Error, SimpleQueryMessage, Socket};
use tokio_util::task::AbortOnDropHandle;

use super::hosts::Hosts;
use super::session::{Failure, Row, Session, primary};
use crate::error::LockError;
use crate::store::connection::{Connect, describe};

/// Replaces the error of the URL parser, which can quote the URL with its password.
const BAD_URL: &str = "the URL must look like `postgres://user:password@host:5432/database`, with special characters percent-encoded, \
    and have only options that tokio-postgres knows; `sslrootcert` and `sslmode=verify-full` are not among them";

struct Native {
    client: Client,
    _driver: AbortOnDropHandle<()>,
}

pub(super) fn connector<T>(url: &str, tls: T) -> Result<Connect<Box<dyn Session>>, LockError>
where
    T: MakeTlsConnect<Socket, Stream: Send, TlsConnect: Send> + Clone + Send + Sync + 'static,
    <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
{
    let hosts = Hosts::of(url.parse().map_err(|error| bad_url(&error))?)?;
    Ok(Box::new(move || {
        let (hosts, tls) = (hosts.clone(), tls.clone());
        let open = move |config: Config| {
            let tls = tls.clone();
            async move {
                let (client, connection) = config.connect(tls).await.map_err(|error| failure(&error))?;
                let driver = tokio::spawn(async move {
                    if let Err(error) = connection.await {
                        tracing::debug!("{}", describe("PostgreSQL", &error));
                    }
                });
                primary(Box::new(Native { client, _driver: AbortOnDropHandle::new(driver) })).await
            }
        };
        Box::pin(async move { hosts.first(&open).await })
    }))
}

#[async_trait]
impl Session for Native {
    async fn query(&self, sql: String) -> Result<Row, Failure> {
        let messages = self.client.simple_query(&sql).await.map_err(|error| failure(&error))?;
        let last = messages.iter().rev().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        });
        let Some(row) = last else { return Ok(Row::new()) };
        (0..row.len())
            .map(|at| Ok(row.try_get(at).map_err(|error| failure(&error))?.map(str::to_owned)))
            .collect()
    }
}

/// Names an unknown option only if it can't be part of a password.
fn bad_url(error: &Error) -> LockError {
    let why = error.source().map(ToString::to_string).unwrap_or_default();
    let option = why.strip_prefix("unknown option `").and_then(|rest| rest.strip_suffix('`'));
    LockError::Unusable(
        match option.filter(|it| it.chars().all(|c| c.is_ascii_lowercase() || "_-".contains(c))) {
            Some(option) => format!("remove the option `{option}`: {BAD_URL}"),
            None => BAD_URL.to_owned(),
        },
    )
}

/// The driver's own errors have no public kind, so their text tells them apart.
fn failure(error: &Error) -> Failure {
    let why = describe("PostgreSQL", error);
    if let Some(code) = error.code() {
        return Failure::of_server(code.code(), why);
    }
    // rustls reports a certificate that it refuses as invalid data.
    let io_error = error.source().and_then(|source| source.downcast_ref::<io::Error>());
    let is_refused = io_error.is_some_and(|error| error.kind() == io::ErrorKind::InvalidData);
    Failure::from(match error.to_string().as_str() {
        "invalid configuration" | "authentication error" => LockError::Unusable(why),
        "error performing TLS handshake" if is_refused || why.contains("certificate") => {
            LockError::Unusable(why)
        }
        _ if why.contains("does not support TLS") || why.contains("no TLS implementation") => {
            LockError::Unusable(format!(
                "{why}; `sslmode=require` needs a server with TLS, and a connector for `Postgres::connect_with_tls`"
            ))
        }
        _ => LockError::Unavailable(why),
    })
}
