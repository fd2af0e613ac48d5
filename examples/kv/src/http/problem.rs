//! Errors, and how they are sent to clients.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use synod::CallError;
use synod::service::internal::DISK_FULL;

use crate::service::Version;

/// Why a request failed. Except possibly with [`Problem::Unknown`], it had no effect.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Problem {
    /// 400 `bad-request`: a header, the query or the key is invalid.
    #[error("{0}")]
    BadRequest(String),
    /// 404 `absent`: the key does not exist.
    #[error("the key does not exist")]
    Absent,
    /// 404 `no-such-page`: there is no such path.
    #[error("there is no such path")]
    NoSuchPage,
    /// 408 `too-slow`: the request took too long to arrive.
    #[error("the request took too long to arrive")]
    TooSlow,
    /// 412 `mismatch`: the condition is not met. The answer contains the current `version`.
    #[error("the key does not have the expected version")]
    Mismatch(Option<Version>),
    /// 413 `too-large`: something exceeds its limit.
    #[error("{what} exceeds the limit of {limit} bytes")]
    TooLarge {
        /// What is too large.
        what: &'static str,
        /// The limit in bytes.
        limit: usize,
    },
    /// 503 `unavailable`: there is no leader, or no majority. Try again soon. Or 507 `disk-full`: only deletions work.
    #[error("{0}")]
    Unavailable(String),
    /// 503 `busy`: the node has too many requests. Try again soon.
    #[error("this node has too many requests")]
    Busy,
    /// 504 `unknown`: the write may have taken effect, or may still do so.
    #[error("it is unknown whether the write took effect: {0}")]
    Unknown(String),
}

impl From<CallError> for Problem {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Refused(why) => Self::BadRequest(why),
            error if error.may_have_happened() => Self::Unknown(error.to_string()),
            error => Self::Unavailable(error.to_string()),
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let (status, code) = match &self {
            Self::BadRequest(_) => (StatusCode::BAD_REQUEST, "bad-request"),
            Self::Absent => (StatusCode::NOT_FOUND, "absent"),
            Self::NoSuchPage => (StatusCode::NOT_FOUND, "no-such-page"),
            Self::TooSlow => (StatusCode::REQUEST_TIMEOUT, "too-slow"),
            Self::Mismatch(_) => (StatusCode::PRECONDITION_FAILED, "mismatch"),
            Self::TooLarge { .. } => (StatusCode::PAYLOAD_TOO_LARGE, "too-large"),
            Self::Unavailable(why) if why.starts_with(DISK_FULL) => {
                (StatusCode::INSUFFICIENT_STORAGE, "disk-full")
            }
            Self::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            Self::Busy => (StatusCode::SERVICE_UNAVAILABLE, "busy"),
            Self::Unknown(_) => (StatusCode::GATEWAY_TIMEOUT, "unknown"),
        };
        let mut body = json!({ "error": code, "message": self.to_string() });
        if let (Self::Mismatch(version), Some(body)) = (&self, body.as_object_mut()) {
            body.insert("version".into(), json!(version));
        }
        let mut response = (status, Json(body)).into_response();
        if status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

/// 403 `forbidden`: the caller may not send this request. [`Problem`] is released and exhaustive, so it has no variant for this.
pub(super) fn forbidden(why: &str) -> Response {
    (StatusCode::FORBIDDEN, Json(json!({ "error": "forbidden", "message": why }))).into_response()
}
