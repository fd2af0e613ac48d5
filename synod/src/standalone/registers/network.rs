//! Opens the port of a node, and greets the cluster's initial members.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use synod_tcp::{TcpError, TcpOptions, TcpTransport};
use synod_transport::ids::NodeId;
use synod_transport::net::Class;

use super::error::RegistersError;
use super::folder::DataDirectory;
use super::peers::Refused;
use crate::address::canonical;
use crate::base::limits::Limits;
use crate::net::endpoint::{Channel, Endpoint};
use crate::net::security::Security;

/// Greets the initial members before this node answers anybody. If this node has lost its disk, some of them may not know, so one refusal is
/// enough to stop it. `listed` is this node's address in the initial list.
pub(super) async fn connect(
    mut options: TcpOptions,
    listed: Option<SocketAddr>,
    names: &[String],
    folder: DataDirectory,
) -> Result<(TcpTransport, Option<Endpoint>, DataDirectory), RegistersError> {
    let founders: Vec<_> = options.peers.keys().copied().collect();
    let advertised = options.advertise;
    options.progress = Some(folder.lineage.progress());
    let (mut network, endpoint) = bind(options).await?;
    folder.check(&network.peers());
    network.peers().pin_stores();
    for (id, name) in (1..).map(NodeId::new).zip(names) {
        if founders.contains(&id) && canonical(name)?.parse::<SocketAddr>().is_err() {
            network.peers().set_name(id, name)?;
        }
    }
    let address = advertised.unwrap_or(network.local_addr());
    match greet(&network, &founders, folder, address, listed).await {
        Ok(folder) => Ok((network, endpoint, folder)),
        Err(error) => {
            network.shutdown().await;
            if let Some(endpoint) = endpoint {
                endpoint.close().await;
            }
            Err(error)
        }
    }
}

async fn greet(
    network: &TcpTransport,
    founders: &[NodeId],
    mut folder: DataDirectory,
    address: SocketAddr,
    listed: Option<SocketAddr>,
) -> Result<DataDirectory, RegistersError> {
    if let Err(verdict) = folder.lineage.introduce(&network.peers(), address, listed).await {
        return Err(Refused::from(verdict).record(folder).await);
    }
    let greeted = network.wait_for(|it| {
        founders.iter().all(|id| it.is_connected(*id, Class::Data) || it.last_error(*id).is_some())
    });
    if tokio::time::timeout(Duration::from_secs(2), greeted).await.is_err() {
        tracing::info!("starting without the nodes that don't answer");
    }
    if let Some(refused) = Refused::by(&network.peers(), &folder) {
        return Err(refused.record(folder).await);
    }
    if folder.lineage.address == Some(address) {
        return Ok(folder);
    }
    folder.lineage = folder.lineage.running_at(address);
    let lineage = folder.lineage.clone();
    let (folder, saved) = folder.save_lineage(lineage).await;
    Ok(saved.map(|()| folder)?)
}

/// Binds the transport. A program that sets `guests` handles other connections itself, so it gets no endpoint and serves no remote clients.
async fn bind(mut options: TcpOptions) -> Result<(TcpTransport, Option<Endpoint>), TcpError> {
    if options.guests.is_some() {
        return Ok((TcpTransport::bind(options).await?, None));
    }
    let security = Security {
        plaintext: options.plaintext,
        #[cfg(feature = "tls")]
        tls: options.tls.take(),
    };
    let tcp = Arc::new(options.tcp());
    (options.plaintext, options.send_buffer_bytes) = (security.for_transport(), None);
    let endpoint = Endpoint::bind(tcp, options.listen, security, Limits::default()).await?;
    match TcpTransport::bind_on(endpoint.ports().channel(Channel::Consensus), options).await {
        Ok(network) => Ok((network, Some(endpoint))),
        Err(error) => {
            endpoint.close().await;
            Err(error)
        }
    }
}
