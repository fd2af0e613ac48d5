//! One request for each connection, to etcd's gateway or to ours.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

pub(super) async fn put(node: SocketAddr) -> Result<()> {
    post(node, "/v3/kv/put", r#"{"key":"a2V5","value":"dmFsdWU="}"#).await.map(drop)
}

/// The body of a successful response.
pub(super) async fn post(node: SocketAddr, path: &str, json: &str) -> Result<String> {
    let (mut stream, mut response) = (TcpStream::connect(node).await?, String::new());
    let head = format!("Host: {node}\r\nContent-Type: application/json\r\nContent-Length: {}", json.len());
    stream.write_all(format!("POST {path} HTTP/1.0\r\n{head}\r\n\r\n{json}").as_bytes()).await?;
    stream.read_to_string(&mut response).await?;
    let (head, body) = response.split_once("\r\n\r\n").context("the response is incomplete")?;
    ensure!(head.split(' ').nth(1) == Some("200"), "{node} has answered {response:?}");
    Ok(body.to_owned())
}
