//! Turns etcd's flags into a Synod node, and runs it.

use std::io::Write as _;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use futures_util::future::join_all;
use synod::process::Signals;
use synod::{Config, NodeBuilder, Start, StartError, Tls};
use synod_etcd::{Etcd, Options, Server};
use tokio::net::TcpSocket;

use crate::flags::{ClusterState, Flags, refuse_unknown_variables};
use crate::url::Url;

const PEER_ADDRESS: &str = "127.0.0.1:2380";

pub(crate) async fn serve(flags: Flags, signals: Signals) -> anyhow::Result<()> {
    let (config, mut options) = (config(&flags)?, flags.options()?);
    let ports = bind(&flags, &config, &signals)?;
    let builder = config.http.iter().fold(builder(&flags, &config, &mut options)?, NodeBuilder::http);
    let start = async {
        match flags.initial_cluster_state {
            ClusterState::New => builder.bootstrap(&config.bootstrap).await,
            ClusterState::Existing => {
                let own = config.advertise.as_ref().unwrap_or(&config.listen);
                let others: Vec<_> = config.bootstrap.iter().filter(|it| *it != own).collect();
                builder.start(if others.is_empty() { Start::Existing } else { Start::join(others) }).await
            }
        }
        .map_err(|error| match error {
            StartError::Missing(_) => anyhow!(
                "this node has no data, so --initial-cluster-state existing needs the other members in --initial-cluster"
            ),
            error => error.into(),
        })
    };
    let Some(node) = signals.until_stop(start).await.transpose()? else { return Ok(()) };
    let serve = async {
        let server = match Server::start(&node, options).await {
            // `signals.run` below reports why the node has stopped, if it has failed.
            Err(synod_etcd::StartError::Stopped) => return Ok(()),
            server => server?,
        };
        let mut listeners = Vec::new();
        for (socket, tls) in ports {
            tracing::info!(address = %socket.local_addr()?, tls = tls.is_some(), "serving etcd's API");
            listeners.push(server.serve(socket.listen(1024)?, tls));
        }
        join_all(listeners).await;
        anyhow::Ok(())
    };
    tokio::try_join!(serve, async { Ok(signals.run(&node).await?) }).map(drop)
}

pub(crate) async fn recover(flags: &Flags, clock_offset: std::time::Duration) -> anyhow::Result<()> {
    let builder = builder(flags, &config(flags)?, &mut flags.options()?)?;
    let recovered = builder.recovery_options(|it| it.clock_offset = clock_offset).recover().await;
    let recovered =
        recovered.context("the recovery has failed; it needs a stopped node that has its data")?;
    writeln!(
        std::io::stdout(),
        "this node is the only member of a new cluster; writes after entry {} may be missing",
        recovered.certain
    )?;
    Ok(())
}

/// Synod's own variables, and etcd's flags on top of them.
fn config(flags: &Flags) -> anyhow::Result<Config> {
    refuse_unknown_variables()?;
    let mut config = Config::default();
    PEER_ADDRESS.clone_into(&mut config.listen);
    let mut config = config.with_env()?;
    let address = |url: &Url| url.address.clone();
    let data =
        flags.data_dir.clone().or(config.data).unwrap_or_else(|| format!("{}.etcd", flags.name).into());
    ensure!(
        !data.join("member").is_dir(),
        "{} is a data directory of etcd; choose another one, and copy the data with `synod-etcd import`",
        data.display()
    );
    config.data = Some(data);
    config.listen = flags.listen_peer_urls.as_ref().map_or(config.listen, address);
    config.advertise = flags.peer_url().map(address).or(config.advertise);
    config.allow_plaintext |= flags.allow_anonymous;
    if let Some(url) = &flags.listen_metrics_urls {
        ensure!(
            !url.is_tls,
            "--listen-metrics-urls must be http://; the client port serves the metrics with TLS"
        );
        config.http = Some(address(url));
    }
    if !flags.initial_cluster.is_empty() {
        let mut own =
            flags.initial_cluster.iter().filter(|(name, _)| *name == flags.name).map(|(_, url)| url);
        ensure!(
            own.next().is_some_and(|url| Some(url) == flags.peer_url()) && own.next().is_none(),
            "--initial-cluster must list {:?} once, with the URL of --initial-advertise-peer-urls",
            flags.name
        );
        config.bootstrap = flags.initial_cluster.iter().map(|(_, url)| address(url)).collect();
    } else if config.bootstrap.is_empty() {
        config.bootstrap = config.nodes();
    }
    Ok(config)
}

/// Creates the node's builder. Also derives the server's timeouts in `options` from the election timeout, as etcd does.
fn builder(flags: &Flags, config: &Config, options: &mut Options) -> anyhow::Result<NodeBuilder<Etcd>> {
    let mut builder = config.builder(Etcd::default())?;
    if let Some(tls) = flags.tls.for_peers()? {
        builder = builder.tls(tls);
    }
    let (mut has_tls, mut timeouts) = (false, Ok(()));
    let builder = builder.options(|node| {
        let (consensus, milliseconds) = (&mut node.consensus, |it: u32| Duration::from_millis(it.into()));
        consensus.election_timeout = flags.election_timeout.map_or(consensus.election_timeout, milliseconds);
        consensus.heartbeat_interval =
            flags.heartbeat_interval.map_or(consensus.heartbeat_interval, milliseconds);
        timeouts = consensus.check();
        options.no_leader_timeout = consensus.election_timeout * 3;
        options.request_timeout = consensus.election_timeout * 2 + Duration::from_secs(5);
        node.driver.max_frame_bytes = node.driver.max_frame_bytes.max(options.frame_bytes());
        node.driver.snapshot_after_commands =
            flags.snapshot_count.unwrap_or(node.driver.snapshot_after_commands);
        node.max_snapshot_bytes = node.max_snapshot_bytes.max(options.quota_bytes.saturating_mul(2));
        has_tls = node.tls.is_some();
    });
    timeouts.context("--election-timeout and --heartbeat-interval")?;
    options.check().map_err(anyhow::Error::msg)?;
    let listed = flags.initial_cluster.iter().map(|(_, url)| url);
    for url in listed.chain(&flags.listen_peer_urls).chain(&flags.initial_advertise_peer_urls) {
        match (url.is_tls, has_tls) {
            (true, false) => {
                bail!("{url} needs --peer-cert-file, --peer-key-file and --peer-trusted-ca-file")
            }
            (false, true) => bail!("{url} must be https://, because the peers have certificates"),
            _ => {}
        }
    }
    Ok(builder)
}

/// Binds the client ports early, so that a mistake shows at once. They refuse connections until the node serves, so clients try another member.
fn bind(flags: &Flags, config: &Config, signals: &Signals) -> anyhow::Result<Vec<(TcpSocket, Option<Tls>)>> {
    let tls = flags.tls.for_clients()?;
    if let Some(tls) = &tls {
        ensure!(
            flags.listen_client_urls.iter().any(|it| it.is_tls),
            "--cert-file needs an https:// URL in --listen-client-urls"
        );
        signals.reload_on_hangup(tls.clone());
    }
    let bind = |url: &Url| {
        let addresses: Vec<SocketAddr> = url.address.to_socket_addrs()?.collect();
        let address = *addresses.iter().min_by_key(|it| it.is_ipv6()).context("the host has no address")?;
        ensure!(!url.is_tls || tls.is_some(), "https:// needs --cert-file and --key-file");
        ensure!(
            (url.is_tls && flags.tls.authenticates_clients())
                || address.ip().is_loopback()
                || config.allow_plaintext,
            "whoever reaches this port would have full control; use https:// with --trusted-ca-file, or pass --allow-anonymous"
        );
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(cfg!(unix))?;
        socket.bind(address)?;
        Ok((socket, tls.clone().filter(|_| url.is_tls)))
    };
    flags
        .listen_client_urls
        .iter()
        .map(|url| bind(url).with_context(|| format!("cannot listen at {url}")))
        .collect()
}
