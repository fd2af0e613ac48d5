//! The URLs in etcd's flags.

use std::fmt;
use std::str::FromStr;

use axum::http::uri::{PathAndQuery, Uri};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Url {
    pub(crate) is_tls: bool,
    /// `host:port`
    pub(crate) address: String,
}

impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        const EXPECTED: &str = "expected http://HOST:PORT or https://HOST:PORT";
        let uri: Uri = text.trim().parse().map_err(|_| EXPECTED)?;
        match (uri.scheme_str(), uri.authority(), uri.path_and_query().map(PathAndQuery::as_str)) {
            (Some(scheme @ ("http" | "https")), Some(it), None | Some("/"))
                if it.port().is_some() && !it.host().is_empty() && !it.as_str().contains('@') =>
            {
                Ok(Self { is_tls: scheme == "https", address: it.to_string() })
            }
            _ => Err(EXPECTED),
        }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_tls { "https" } else { "http" }, self.address)
    }
}

/// An entry of `--initial-cluster`.
pub(crate) fn named(text: &str) -> Result<(String, Url), &'static str> {
    let (name, url) = text.split_once('=').ok_or("expected NAME=URL")?;
    Ok((name.trim().to_owned(), url.parse()?))
}
