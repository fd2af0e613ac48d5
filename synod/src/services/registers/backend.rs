//! Where registers are: on a node in this process, or behind a connection.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use synod_service::CallError;
use synod_service::internal::read_refusal;

use super::error::ChangeError;
use super::operation::{Change, MAX_BYTES, Operation, Outcome};
use crate::base::retry::{DEFAULT_TIMEOUT, Retry};
use crate::net::rpc::{Request, Response, Rpc};

#[async_trait]
pub(crate) trait Backend: Send + Sync {
    /// Executes an operation at most once. Returns what [`Outcome::Done`] contains.
    async fn execute(&self, operation: Operation) -> Result<(Option<Bytes>, bool), ChangeError>;
}

/// Retries whatever has certainly had no effect.
pub(super) struct OverRpc(pub(super) Arc<dyn Rpc>);

#[async_trait]
impl Backend for OverRpc {
    async fn execute(&self, operation: Operation) -> Result<(Option<Bytes>, bool), ChangeError> {
        let _open = self.0.enter().map_err(|_| ChangeError::Stopped)?;
        let request =
            Request::Register(postcard::to_stdvec(&operation).map_err(|_| ChangeError::Unavailable)?.into());
        let mut retry = Retry::within(DEFAULT_TIMEOUT);
        loop {
            let response = retry.attempt(self.0.request(request.clone())).await;
            match response.unwrap_or_else(|| Response::InDoubt("there was no response in time".to_owned())) {
                Response::Done(outcome) => {
                    return match postcard::from_bytes(&outcome).map_err(|_| ChangeError::Unknown)? {
                        Outcome::Done { value, is_applied } => Ok((value, is_applied)),
                        Outcome::TooLarge(limit) => Err(ChangeError::TooLarge(limit)),
                    };
                }
                Response::InDoubt(_) if operation.change != Change::Read => return Err(ChangeError::Unknown),
                response if response.is_temporary() && retry.pause().await => {}
                Response::Refused(why) if matches!(read_refusal(why.clone()), CallError::DiskFull(_)) => {
                    return Err(ChangeError::DiskFull);
                }
                // The frame was too long to be sent.
                Response::Refused(_) if operation.len() > MAX_BYTES => {
                    return Err(ChangeError::TooLarge(MAX_BYTES));
                }
                response => {
                    tracing::warn!("a register is unavailable: {response}");
                    let is_denied = matches!(response, Response::Denied(_));
                    return Err(if is_denied { ChangeError::Denied } else { ChangeError::Unavailable });
                }
            }
        }
    }
}
