//! `synod-tcp` with and without TLS, next to bare TCP.

use std::fs::{self, Permissions};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::Result;
use clap::Parser as _;
use synod_benches::measure::Effort;
use synod_benches::network::{Host, NetworkBench};
use synod_benches::runner::print;
use synod_tcp::{Authority, TcpOptions, TcpTransport, Tls};
use synod_transport::ids::{ClusterId, Incarnation};

fn main() -> Result<()> {
    let effort = Effort::parse();
    let dir = tempfile::tempdir()?;
    let secret = dir.path().join("secret");
    fs::write(&secret, Authority::new_secret()?)?;
    fs::set_permissions(&secret, Permissions::from_mode(0o600))?;
    let tls = Tls::from_secret_file(secret)?;
    let figures = NetworkBench::new()
        .quick(effort.quick)
        .with("synod-tcp", |a, b| connect(a, b, None))
        .with("synod-tcp, TLS", move |a, b| connect(a, b, Some(&tls)))
        .run()?;
    print(&figures)
}

fn connect(a: &Host, b: &Host, tls: Option<&Tls>) -> Result<(TcpTransport, TcpTransport)> {
    let bind = |host: &Host| {
        let listen = (Ipv4Addr::LOCALHOST, 0).into();
        let mut options = TcpOptions::new(ClusterId(1), host.id(), Incarnation::new(1), listen);
        options.tls = tls.cloned();
        host.block_on(TcpTransport::bind(options))
    };
    let (mut first, mut second) = (bind(a)?, bind(b)?);
    first.set_peer(b.id(), second.local_addr())?;
    second.set_peer(a.id(), first.local_addr())?;
    Ok((first, second))
}
