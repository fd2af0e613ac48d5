//! Finds the method and the caller of a request on the client port.

use std::collections::HashMap;
use std::sync::Arc;

use axum::http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use hyper::body::Incoming;
use synod::Role;
use tonic::Status;

use super::call::{Call, Encoding, Responding};
use super::listener::Port;
use super::methods::{METHODS, Method};
use super::payload::Payload;
use super::probes::Probes;
use super::traffic::Traffic;
use crate::api::service::Api;
use crate::wire::log::Caller;

const REQUIRES_LEADER: HeaderName = HeaderName::from_static("hasleader");
const JSON_REQUIRES_LEADER: HeaderName = HeaderName::from_static("grpc-metadata-hasleader");
const TOKEN: HeaderName = HeaderName::from_static("token");
const JSON_TOKEN: HeaderName = HeaderName::from_static("grpc-metadata-token");
const COMPRESSION: HeaderName = HeaderName::from_static("grpc-encoding");

/// Everything on the client port.
#[derive(Clone)]
pub(crate) struct Routes {
    pub(crate) api: Arc<Api>,
    probes: Probes,
    /// By the path of gRPC, and by that of the gateway after `/v3/`.
    methods: Arc<HashMap<String, (&'static Method, Arc<Traffic>)>>,
    unknown: Arc<Traffic>,
}

impl Routes {
    pub(crate) fn new(api: Arc<Api>, probes: Probes) -> Self {
        let mut methods = HashMap::new();
        for method in METHODS {
            let traffic =
                Traffic::new(method.service, method.name, method.kind(), api.replica.options.times_calls);
            let json = method.json_paths.iter().filter(|_| api.replica.options.has_gateway);
            let paths = json.map(ToString::to_string).chain([format!("/{}/{}", method.service, method.name)]);
            methods.extend(paths.map(|path| (path, (method, Arc::clone(&traffic)))));
        }
        probes.attach(&api);
        Self {
            api,
            probes,
            methods: Arc::new(methods),
            unknown: Traffic::new("unknown", "unknown", "unary", false),
        }
    }
}

impl Port for Routes {
    fn for_client(&self, name: &str) -> Arc<dyn Port> {
        let name = if self.api.replica.options.certificates_name_users { name } else { "" };
        Arc::new(Self {
            api: self.api.for_caller(Caller { name: name.to_owned(), ..Caller::default() }),
            ..self.clone()
        })
    }

    fn respond(&self, request: Request<Incoming>, role: Role) -> Responding {
        if request.method() != axum::http::Method::POST {
            return self.probes.respond(request, role);
        }
        let (mut head, body) = request.into_parts();
        let is_grpc = head
            .headers
            .get(header::CONTENT_TYPE)
            .is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
        let (path, leader_header) =
            (head.uri.path(), if is_grpc { REQUIRES_LEADER } else { JSON_REQUIRES_LEADER });
        let json_path = || {
            ["/v3/", "/v3beta/"]
                .into_iter()
                .find_map(|prefix| path.strip_prefix(prefix).filter(|it| !it.starts_with('/')))
        };
        let found = self.methods.get(if is_grpc { path } else { json_path().unwrap_or_default() });
        let call = Call {
            api: Arc::clone(&self.api),
            encoding: if is_grpc { Encoding::Grpc } else { Encoding::Json },
            version: head.version,
            role,
            counted: found.map_or(&self.unknown, |(_, traffic)| traffic).start(),
            requires_leader: head.headers.get(leader_header).is_some_and(|it| it == "true"),
            body,
        };
        let method = match found {
            Some((method, _)) => *method,
            None if is_grpc => {
                return call.refuse(Status::unimplemented("synod-etcd doesn't have this method"));
            }
            None => return call.refuse(Status::not_found("Not Found")),
        };
        if let Some(error) = refusal(&head.headers).or_else(|| call.refusal(method.role)) {
            return call.refuse(error);
        }
        let token = head.headers.remove(if is_grpc { TOKEN } else { JSON_TOKEN });
        match token.or_else(|| head.headers.remove(header::AUTHORIZATION)).filter(|it| !it.is_empty()) {
            Some(token) => Box::pin(run_with_token(method, call, token)),
            None => (method.run)(call),
        }
    }
}

async fn run_with_token(method: &Method, call: Call, token: HeaderValue) -> Response<Payload> {
    let found =
        call.api.for_token(token.as_bytes().strip_prefix(b"Bearer ").unwrap_or(token.as_bytes())).await;
    match found {
        Ok(api) => (method.run)(Call { api, ..call }).await,
        Err(error) => call.refuse(error).await,
    }
}

fn refusal(headers: &HeaderMap) -> Option<Status> {
    // Refuse web pages. A browser lends its network position and its certificate to every page, and sends `Origin` with every POST.
    if headers.contains_key(header::ORIGIN) {
        return Some(Status::permission_denied("synod-etcd: requests from web pages are not allowed"));
    }
    let is_compressed = headers.get(COMPRESSION).is_some_and(|it| it != "identity");
    is_compressed.then(|| Status::unimplemented("synod-etcd takes no compressed requests"))
}
