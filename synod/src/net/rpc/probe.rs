//! A connection to one peer, whatever its cluster, and also while that peer starts.

use std::io;
use std::sync::Arc;

use synod_tcp::Network;
use synod_transport::ids::ClusterId;
use tokio::sync::watch;

use super::connection::{Connection, Unsent, WhenIdle};
use super::dial::Target;
use super::relay::Dialler;
use crate::base::message::{Description, Greeting, Request, Response};

/// Sends requests to one peer, and reconnects after a failure.
pub(crate) struct Probe {
    dialler: Arc<Dialler>,
    target: Target,
    greeting: watch::Sender<Option<Greeting>>,
    connection: Option<Connection>,
}

impl Probe {
    pub(crate) fn new(network: &Arc<dyn Network>, target: Target) -> Self {
        let dialler = Dialler::new(Arc::clone(network), false);
        Self { dialler, target, greeting: watch::Sender::default(), connection: None }
    }

    /// The peer's cluster, and the `host:port` of its members. `None` unless a running node has answered.
    pub(crate) fn cluster(&self) -> Option<(ClusterId, Vec<String>)> {
        let Greeting { cluster, members, names, .. } =
            self.greeting.borrow().clone().filter(|it| !it.is_starting)?;
        let name = |at: usize| names.get(at).cloned().flatten();
        let members = members.iter().enumerate().map(|(at, it)| name(at).unwrap_or_else(|| it.to_string()));
        Some((ClusterId(u128::from_be_bytes(cluster)), members.collect()))
    }

    /// The next request resolves the name again.
    pub(crate) fn disconnect(&mut self) {
        self.connection = None;
    }

    pub(crate) async fn request(&mut self, request: Request) -> Result<Response, Unsent> {
        self.connection.take_if(|connection| connection.is_closed());
        let greeting = self.greeting.clone();
        let check = move |_: &Target, it: &Greeting| {
            greeting.send_replace(Some(it.clone()));
            Ok(())
        };
        let open = || {
            Connection::open(Arc::clone(&self.dialler), self.target.clone(), WhenIdle::Rest, check, |_, _| ())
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
