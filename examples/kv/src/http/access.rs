//! Who may send which request.
//!
//! A browser lends its network position and its client certificate to every page that it shows. It marks requests to another origin. With
//! DNS rebinding, a page instead points its own name at this node, and only the `Host` header gives it away.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, Request, header};

/// Refuses requests from foreign web pages. `hosts` are the names of this node.
pub(super) fn check_origin<B>(request: &Request<B>, hosts: &[String]) -> Result<(), String> {
    let headers = request.headers();
    let host = headers.get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let is_own_origin = match headers.get("sec-fetch-site") {
        // This also holds behind a proxy that rewrites `Host`.
        Some(site) if site == "same-origin" => true,
        Some(site) if site != "none" => false,
        _ => headers.get_all(header::ORIGIN).iter().all(|origin| {
            origin.to_str().ok().zip(host.as_ref()).is_some_and(|(origin, host)| is_origin_of(origin, host))
        }),
    };
    if !is_own_origin {
        return Err("requests from other web pages are not allowed".to_owned());
    }
    if headers.contains_key(header::HOST)
        && may_be_browser(headers)
        && !host.is_some_and(|host| is_own_name(host.host(), hosts))
    {
        return Err(
            "the Host header is not a name of this node; to allow it, start the node with --http-host NAME"
                .to_owned(),
        );
    }
    Ok(())
}

fn is_origin_of(origin: &str, host: &Authority) -> bool {
    let (default_port, rest) = match origin.split_once("://") {
        Some(("http", rest)) => (80, rest),
        Some(("https", rest)) => (443, rest),
        _ => return false,
    };
    rest.parse::<Authority>().is_ok_and(|origin| {
        origin.host().eq_ignore_ascii_case(host.host())
            && origin.port_u16().unwrap_or(default_port) == host.port_u16().unwrap_or(default_port)
    })
}

/// Browsers always send `Accept-Encoding`, and a page can't remove it: it is a forbidden request header in the Fetch standard. curl sends
/// none of these, so scripts can use any name.
fn may_be_browser(headers: &HeaderMap) -> bool {
    ["accept-encoding", "origin", "referer", "sec-fetch-site"]
        .into_iter()
        .any(|name| headers.contains_key(name))
        || headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
}

fn is_own_name(name: &str, hosts: &[String]) -> bool {
    let is = |own: &str| own.trim_end_matches('.').eq_ignore_ascii_case(name.trim_end_matches('.'));
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || is("localhost")
        || hosts.iter().any(|own| is(own))
}
