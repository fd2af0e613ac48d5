//! Who may send which request.
//!
//! A browser lends its network position and its client certificate to every page that it shows. It marks requests to another origin. With
//! DNS rebinding, a page instead points its own name at this node, and only the `Host` header gives it away.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, Request, header};
use synod::{Credentials, Role};

/// Who is at the other end of a connection.
pub(super) enum Caller {
    /// A caller without TLS, on a port that accepts plaintext. It has every role.
    Plaintext,
    /// A caller without a client certificate. It may only use the health probes, as a kubelet does.
    Unauthenticated,
    Authenticated(Credentials),
}

impl Caller {
    /// The error says why this caller may not send the request. `hosts` are the names of this node.
    pub(super) fn authorize<B>(&self, request: &Request<B>, hosts: &[String]) -> Result<(), String> {
        check_origin(request.headers())?;
        match self {
            Self::Plaintext => check_host(request.headers(), hosts),
            Self::Unauthenticated if is_probe(request) => Ok(()),
            Self::Unauthenticated => Err("this port requires HTTPS with a client certificate".to_owned()),
            // The client has verified our name in the handshake, which rules out DNS rebinding.
            Self::Authenticated(credentials) => match required_role(request) {
                required if credentials.role() >= required => Ok(()),
                required => Err(format!(
                    "{:?} has the role {}, and this request needs {required}",
                    credentials.name(),
                    credentials.role()
                )),
            },
        }
    }
}

fn is_probe<B>(request: &Request<B>) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD)
        && matches!(request.uri().path(), "/livez" | "/readyz")
}

fn required_role<B>(request: &Request<B>) -> Role {
    // Sessions of format version 1 need the peer role: they have no owner, so a caller could use the session of another identity.
    if request.uri().path() == "/session" || request.headers().contains_key("x-client-id") {
        Role::Peer
    } else if matches!(*request.method(), Method::GET | Method::HEAD) {
        Role::ReadOnly
    } else {
        Role::Client
    }
}

fn check_origin(headers: &HeaderMap) -> Result<(), String> {
    let host = host(headers);
    let is_own_origin = match headers.get("sec-fetch-site") {
        // This also holds behind a proxy that rewrites `Host`.
        Some(site) if site == "same-origin" => true,
        Some(site) if site != "none" => false,
        // Over plain HTTP, a script or an image of another page is marked by its referrer at most.
        _ => headers.get_all(header::ORIGIN).iter().chain(headers.get_all(header::REFERER)).all(|origin| {
            origin.to_str().ok().zip(host.as_ref()).is_some_and(|(origin, host)| is_origin_of(origin, host))
        }),
    };
    if !is_own_origin {
        return Err("requests from other web pages are not allowed".to_owned());
    }
    Ok(())
}

fn check_host(headers: &HeaderMap, hosts: &[String]) -> Result<(), String> {
    if headers.contains_key(header::HOST)
        && may_be_browser(headers)
        && !host(headers).is_some_and(|host| is_own_name(host.host(), hosts))
    {
        return Err(
            "the Host header is not a name of this node; to allow it, start the node with --http-host NAME"
                .to_owned(),
        );
    }
    Ok(())
}

fn host(headers: &HeaderMap) -> Option<Authority> {
    Authority::try_from(headers.get(header::HOST)?.as_bytes()).ok()
}

fn is_origin_of(origin: &str, host: &Authority) -> bool {
    let (default_port, rest) = match origin.split_once("://") {
        Some(("http", rest)) => (80, rest),
        Some(("https", rest)) => (443, rest),
        _ => return false,
    };
    rest.split('/').next().unwrap_or(rest).parse::<Authority>().is_ok_and(|origin| {
        origin.host().eq_ignore_ascii_case(host.host())
            && origin.port_u16().unwrap_or(default_port) == host.port_u16().unwrap_or(default_port)
    })
}

/// Whether a browser may have sent the request. A page may change `User-Agent`, but not remove `Accept-Language`. curl and HTTP libraries
/// send none of these headers, so they can use any host name. Node's `fetch` is told apart by a lone `Sec-Fetch-Mode`, which no page can send.
fn may_be_browser(headers: &HeaderMap) -> bool {
    ["origin", "referer", "sec-fetch-site"].into_iter().any(|name| headers.contains_key(name))
        || (headers.contains_key(header::ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode"))
        || headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
}

fn is_own_name(name: &str, hosts: &[String]) -> bool {
    let is = |own: &str| own.trim_end_matches('.').eq_ignore_ascii_case(name.trim_end_matches('.'));
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || is("localhost")
        || hosts.iter().any(|own| is(own))
}
