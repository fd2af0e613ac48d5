//! The network namespaces of all clusters of a run, on one switch with this process. They end with the sandbox.

use std::io::Write as _;
use std::net::IpAddr;
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result};
use synod_kit::output;
use synod_kit::process::append;
use synod_rig::network::{Family, Network};

/// A link-layer address that no host has.
const NOWHERE: &str = "02:00:00:00:00:00";

/// The network, and the last number of the newest address.
static NETWORK: Mutex<Option<(Network, u8)>> = Mutex::new(None);

/// Adds a host, whose name is its address. The first call creates the switch, with its files in `directory`.
pub fn add(directory: &Path) -> Result<IpAddr> {
    let mut guard = NETWORK.lock().unwrap_or_else(PoisonError::into_inner);
    let (network, number) = match &mut *guard {
        Some(existing) => existing,
        None => {
            let mut network = Network::create(directory.with_file_name("hosts"), Family::Ipv4)?;
            network.add_own_host("clients")?;
            network.assign([("clients", 1)])?;
            guard.insert((network, 1))
        }
    };
    *number = number.checked_add(1).filter(|it| *it < u8::MAX).context("all addresses are used")?;
    let address = Family::Ipv4.address(*number);
    network.add_host(&address.to_string())?;
    network.assign([(address.to_string().as_str(), *number)])?;
    for host in (2..=*number).map(|it| Family::Ipv4.address(it).to_string()) {
        writeln!(append(&network.directory(&host).join("hosts"))?, "127.0.0.1 localhost")?;
    }
    Ok(address)
}

/// Runs a program on a host.
pub fn command(host: IpAddr, program: &Path) -> Result<Command> {
    let guard = NETWORK.lock().unwrap_or_else(PoisonError::into_inner);
    Ok(guard.as_ref().context("there are no hosts")?.0.command(&host.to_string(), program))
}

/// From now on, the host's packets to exactly these peers vanish, and it gets no error for them.
pub(super) fn drop_packets(host: IpAddr, peers: impl Iterator<Item = IpAddr>) -> Result<()> {
    let ip = |arguments: &str| output(command(host, "ip".as_ref())?.args(arguments.split(' '))).map(drop);
    ip("neighbour flush dev net nud permanent")?;
    peers.into_iter().try_for_each(|peer| ip(&format!("neighbour replace {peer} lladdr {NOWHERE} dev net")))
}
