//! The member list on the port of a node, if each host maps its own name to 127.0.1.1.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use synod_gossip::Members;
use synod_gossip::internal::run_on_tcp;
use synod_membership::gossip::Options;
use synod_tcp::{Listener, Network, Plaintext, Stream, Tcp, TcpOptions, TcpTransport};
use synod_transport::ids::{ClusterId, Incarnation, NodeId};

const OWN: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);
const OTHER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 9);

/// Loopback, on which every name seems to be another host.
struct Hosts;

#[async_trait::async_trait]
impl Network for Hosts {
    async fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Tcp::default().listen(address).await
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        if address.ip() != OTHER {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        Tcp::default().connect((Ipv4Addr::LOCALHOST, address.port()).into()).await
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        Ok(vec![(OTHER, name.rsplit_once(':').unwrap().1.parse().unwrap()).into()])
    }
}

async fn bind(id: u64) -> TcpTransport {
    let listen = (Ipv4Addr::LOCALHOST, 0).into();
    let mut options = TcpOptions::new(ClusterId(7), NodeId::new(id), Incarnation::new(1), listen);
    options.plaintext = Plaintext::AcceptTheRisk;
    TcpTransport::bind_on(Arc::new(Hosts), options).await.unwrap()
}

async fn run(id: u64, network: TcpTransport, other: u64, port: u16) -> Members {
    let own = (OWN, network.local_addr().port()).into();
    let mut options = Options::new(NodeId::new(id), Duration::from_secs(1), own);
    (options.seeds, options.period) = (vec![NodeId::new(other)], Duration::from_millis(50));
    let peers = network.peers();
    peers.set_name(NodeId::new(other), &format!("host:{port}")).unwrap();
    run_on_tcp(options, network, peers, true).await
}

#[tokio::test]
async fn a_node_lists_others_where_it_reaches_them() {
    let (one, two) = (bind(1).await, bind(2).await);
    let ports = [one.local_addr().port(), two.local_addr().port()];
    let (mut one, two) = tokio::join!(run(1, one, 2, ports[1]), run(2, two, 1, ports[0]));
    let usable = SocketAddr::from((OTHER, ports[1]));
    super::event(&mut one, |it| matches!(it, synod_gossip::Event::Member(_, it) if it.address == usable))
        .await;
    assert_eq!(one.list()[1].address, usable);
    one.leave().await;
    two.leave().await;
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);
}
