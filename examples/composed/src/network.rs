//! Messages between replicas, as HTTP requests.

use std::io::{Error, ErrorKind, Result};

use axum::body::{Body, Bytes, to_bytes};
use axum::http::Request;
use hyper_util::client::legacy::{Client, connect::HttpConnector};

/// Posts a message to a member, and returns its response.
pub async fn send(client: Client<HttpConnector, Body>, url: String, message: Bytes) -> Result<Bytes> {
    let request = Request::post(format!("{url}/replica")).body(message.into()).map_err(Error::other)?;
    let response = client.request(request).await.map_err(|error| {
        // `ConnectionRefused` promises that the message wasn't delivered.
        Error::new(if error.is_connect() { ErrorKind::ConnectionRefused } else { ErrorKind::Other }, error)
    })?;
    if !response.status().is_success() {
        return Err(Error::other(format!("{url} answers {}", response.status())));
    }
    to_bytes(Body::new(response.into_body()), 2 << 20).await.map_err(Error::other)
}
