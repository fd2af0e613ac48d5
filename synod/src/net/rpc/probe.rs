//! A connection to one peer, whatever its cluster, and also while that peer starts.

use std::io;
use std::sync::Arc;

use synod_tcp::Network;
use synod_transport::ids::ClusterId;

use super::connection::{Connection, Unsent, WhenIdle};
use super::dial::Target;
use crate::base::message::{Description, Greeting, Request, Response};

/// Sends requests to one peer, and reconnects after a failure.
pub(crate) struct Probe {
    network: Arc<dyn Network>,
    target: Target,
    /// The clusters to which the peer may belong. Empty if any is accepted.
    clusters: Vec<ClusterId>,
    connection: Option<Connection>,
}

impl Probe {
    /// How a request fails if the peer runs in another cluster than the [expected](Self::expecting) ones.
    pub(crate) const OTHER_CLUSTER: io::ErrorKind = io::ErrorKind::AlreadyExists;

    pub(crate) fn new(network: &Arc<dyn Network>, target: Target) -> Self {
        Self { network: Arc::clone(network), target, clusters: Vec::new(), connection: None }
    }

    pub(crate) fn expecting(self, clusters: Vec<ClusterId>) -> Self {
        Self { clusters, ..self }
    }

    /// The next request resolves the name again.
    pub(crate) fn disconnect(&mut self) {
        self.connection = None;
    }

    pub(crate) async fn request(&mut self, request: Request) -> Result<Response, Unsent> {
        self.connection.take_if(|connection| connection.is_closed());
        let expected = self.clusters.clone();
        let check = move |_: &Target, it: &Greeting| {
            let cluster = ClusterId(u128::from_be_bytes(it.cluster));
            let is_fine = it.is_starting || expected.is_empty() || expected.contains(&cluster);
            if is_fine { Ok(()) } else { Err(Self::OTHER_CLUSTER.into()) }
        };
        let open = || {
            Connection::open(Arc::clone(&self.network), self.target.clone(), WhenIdle::Rest, check, |_, _| ())
        };
        self.connection.get_or_insert_with(open).request(request).await
    }

    /// For a [`Request::Describe`]. The error says why there is no description.
    pub(crate) async fn ask(&mut self, request: Request) -> Result<Description, Unsent> {
        match self.request(request).await? {
            Response::Description(description) => Ok(*description),
            response => {
                Err(Unsent { kind: io::ErrorKind::Other, why: format!("{}: {response}", self.target) })
            }
        }
    }
}
