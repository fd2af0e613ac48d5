//! One plain HTTP request on a connection of its own. HTTP/1.0 has no chunks, and the body ends with the connection.

use std::fmt::Display;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::wait::TIMEOUT;

/// Sends a request to an IP address and port. `head` is the method and the path, and then one header per line, as in
/// `"PUT /kv/key\nIf-Match: 3"`.
pub fn request(address: impl Display, head: &str, body: impl AsRef<[u8]>) -> Result<Response> {
    request_within(TIMEOUT, address, head, body)
}

/// Like [`request`], with a timeout for connecting and for each read and write.
pub fn request_within(
    timeout: Duration,
    address: impl Display,
    head: &str,
    body: impl AsRef<[u8]>,
) -> Result<Response> {
    let (address, mut response) = (address.to_string(), Vec::new());
    let mut stream = TcpStream::connect_timeout(&address.parse()?, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    stream.write_all(&encode(&address, head, body.as_ref()))?;
    stream.read_to_end(&mut response)?;
    Response::parse(&response)
}

/// Like [`request`], but without a timeout, which would fire at once while tokio's clock is paused.
#[cfg(feature = "tokio")]
pub async fn request_async(address: impl Display, head: &str, body: impl AsRef<[u8]>) -> Result<Response> {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let (address, mut response) = (address.to_string(), Vec::new());
    let mut stream = tokio::net::TcpStream::connect(&address).await?;
    stream.write_all(&encode(&address, head, body.as_ref())).await?;
    stream.read_to_end(&mut response).await?;
    Response::parse(&response)
}

/// A whole response.
#[derive(Clone, Debug)]
pub struct Response {
    /// Such as 200.
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    /// Invalid UTF-8 is replaced.
    pub body: String,
    /// The body as it was sent.
    pub bytes: Vec<u8>,
}

impl Response {
    /// The value of a header, whose name may have any case.
    pub fn header(&self, name: &str) -> Option<&str> {
        header(&self.head, name)
    }

    /// The body, if the status is 200.
    pub fn ok(self) -> Result<String> {
        ensure!(self.status == 200, "status {}: {}", self.status, self.body.trim());
        Ok(self.body)
    }

    fn parse(response: &[u8]) -> Result<Self> {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let end = response.windows(4).position(|it| it == b"\r\n\r\n");
        let end = end.with_context(|| format!("not a response: {:?}", text(response)))?;
        let (head, body) = response.split_at(end + 4);
        let head = text(head);
        let status = head.split_whitespace().nth(1).context("the response has no status")?.parse()?;
        Ok(Self { status, head, body: text(body), bytes: body.to_vec() })
    }
}

/// Adds `Host` and `Content-Length`, unless `head` has them.
fn encode(address: &str, head: &str, body: &[u8]) -> Vec<u8> {
    let mut lines = head.lines();
    let mut text = format!("{} HTTP/1.0\r\n", lines.next().unwrap_or_default());
    text.extend(lines.flat_map(|line| [line, "\r\n"]));
    for (name, value) in [("Host", address), ("Content-Length", &body.len().to_string())] {
        if header(head, name).is_none() {
            text.extend([name, ": ", value, "\r\n"]);
        }
    }
    [text.as_bytes(), b"\r\n", body].concat()
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}
