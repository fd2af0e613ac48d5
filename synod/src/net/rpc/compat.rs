//! Version 1 of the protocol, for clients and nodes of release 9fda05c: one request at a time on each connection, all in postcard.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::FutureExt as _;

use super::wire::{Wire, within};
use crate::base::message::{Greeting, Request, Response};

pub(crate) const VERSION: u16 = 1;
/// The timeout of a request. Version 1 has no heartbeats, so a client can't tell a slow node from a dead one.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(1);

/// The first byte of a lock request that is a query. Release 9fda05c can't decode such a request, and answers `InDoubt`.
const LOCK_QUERY: u8 = 3;

/// The cluster and the members.
pub(super) type OldGreeting = (u128, Vec<SocketAddr>);

pub(crate) fn greeting(frame: &[u8]) -> io::Result<Greeting> {
    let (cluster, members): OldGreeting = postcard::from_bytes(frame).map_err(io::Error::other)?;
    let cluster = cluster.to_be_bytes();
    Ok(Greeting { version: VERSION, cluster, members, max_frame_bytes: usize::MAX, ..Greeting::default() })
}

/// Sends a request on an idle connection, or on one from `connect`. Returns the connection, unless it has failed or the node has changed.
pub(super) async fn exchange(
    (address, cluster): (SocketAddr, [u8; 16]),
    mut idle: Option<Wire>,
    connect: impl Future<Output = io::Result<(Wire, Greeting)>>,
    request: Request,
) -> (Response, Option<Wire>) {
    // Discard the idle connection if it is readable, which means that the node has closed it.
    idle.take_if(|wire| wire.receive().now_or_never().is_some());
    let mut wire = match idle {
        Some(wire) => wire,
        None => match within(CLIENT_TIMEOUT, connect).await {
            Ok((wire, greeting)) if (greeting.cluster, greeting.version) == (cluster, VERSION) => wire,
            Ok(_) => return (Response::NotDone(format!("{address} was upgraded or replaced")), None),
            Err(error) => return (Response::NotDone(format!("{address}: {error}")), None),
        },
    };
    if matches!(
        request,
        Request::Watch { .. }
            | Request::Register(_)
            | Request::Describe { .. }
            | Request::Catalog(_)
            | Request::Inventory { .. }
            | Request::Redundancy
            | Request::CanStop { .. }
            | Request::ForceRemove { .. }
            | Request::Examine { .. }
            | Request::Beacon(_)
            | Request::Contest(_)
            | Request::Yield(_)
            | Request::Details
            | Request::Snapshot { .. }
            | Request::Replica(_)
            | Request::ResetTime
            | Request::Checkup { .. }
            | Request::Poll { .. }
            | Request::InGroup(..)
    ) {
        return (Response::Unsupported(format!("{address} runs an older version")), Some(wire));
    }
    let exchanged = within(CLIENT_TIMEOUT, async {
        wire.send(postcard::to_stdvec(&request).map_err(io::Error::other)?).await?;
        postcard::from_bytes(&wire.receive().await?).map_err(io::Error::other)
    });
    let is_lock_query = matches!(&request, Request::Locks(it) if it.first() == Some(&LOCK_QUERY));
    match exchanged.await {
        Ok(Response::InDoubt(why)) if is_lock_query => (Response::Unsupported(why), Some(wire)),
        Ok(response) => (response, Some(wire)),
        Err(error) => (Response::InDoubt(format!("{address}: {error}")), None),
    }
}

/// Rewords the advice of releases up to 2078c7b4 to demote a silent voter, which no client can ask for.
pub(crate) fn with_possible_remedy(why: &str) -> String {
    why.replace("does not answer; demote it first", "does not answer; start that voter, or remove it first")
}
