//! Starts a node and serves clients over HTTP.

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Error, ensure};
use axum::Router;
use axum::http::uri::Authority;
use synod::backup::{self, BackupError, Inspection};
use synod::process::Signals;
use synod::transport::ids::{ClusterId, NodeId, Position};
use synod::{Node, NodeIdentity, Plaintext, Replica, Start, StartError, Tls, TlsMode};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};

use crate::config::{Config, Task};
use crate::http::{self, Api, Site};
use crate::migration::{self, StaticNode};
use crate::service::KeyValue;

/// Where a node answers HTTP unless its configuration says otherwise.
const DEFAULT_HTTP: &str = "127.0.0.1:8001";

/// Does what the options say. A node runs until `stop` is ready or an error occurs.
///
/// # Errors
/// If the node cannot start, the disk fails, or the node was removed from the cluster. Acknowledged writes are on disk in any case.
pub async fn run(task: Task, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
    Server::default().run(task, stop).await
}

/// The options that apply however a node is started.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Server {
    /// Another host name under which HTTP clients reach this node. Repeat it, or separate names with commas.
    #[arg(long = "http-host", value_name = "NAME", value_delimiter = ',', value_parser = host_of, global = true)]
    hosts: Vec<String>,
    /// For `recover`: continue this far ahead of the clock, because an earlier one was ahead.
    #[arg(long, default_value = "0s", value_name = "TIME", value_parser = humantime::parse_duration, global = true)]
    clock_offset: std::time::Duration,
    #[arg(skip)]
    signals: Option<Signals>,
}

impl Server {
    /// Lets SIGHUP reload the TLS credentials.
    #[must_use]
    pub fn with_signals(self, signals: Signals) -> Self {
        Self { signals: Some(signals), ..self }
    }

    /// Runs the node that a configuration describes, until `stop` is ready or an error occurs.
    ///
    /// # Errors
    /// Those of [`run`].
    pub async fn serve(
        mut self,
        config: synod::Config,
        stop: impl Future<Output = ()>,
    ) -> anyhow::Result<()> {
        let mut builder =
            config.builder(KeyValue::default())?.options(|options| options.driver.fast_service = true);
        config.data.as_deref().map_or(Ok(()), migration::check_current)?;
        let address = config.http.as_deref().unwrap_or(DEFAULT_HTTP);
        let own =
            config.bootstrap.iter().chain(&config.advertise).chain([&config.listen]).chain(&config.http);
        self.hosts.extend(own.map(|address| host_of(address)).collect::<Result<Vec<_>, _>>()?);
        self.hosts.retain(|host| !host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()));
        let tls = config.tls()?.map(|tls| self.hosts.iter().try_fold(tls, Tls::with_host)).transpose()?;
        if let Some(tls) = &tls {
            // The node and HTTPS share their credentials, so one reload reaches both.
            builder = builder.tls(tls.clone());
            self.signals.iter().for_each(|signals| signals.reload_on_hangup(tls.clone()));
        }
        let listener = TcpListener::bind(address).await.with_context(|| format!("http: {address}"))?;
        ensure!(
            listener.local_addr()?.ip().to_canonical().is_loopback()
                || config.allow_plaintext
                || tls.as_ref().is_some_and(|tls| tls.mode() == TlsMode::Require),
            "http: {address} is not a loopback address, so it needs [tls] in the mode \"require\", or allow_plaintext = true"
        );
        let port = Port { listener, tls, monitoring: builder.http_router(), holds_requests: false };
        let start = async {
            match config.bootstrap.as_slice() {
                [] => builder.start(Start::Existing).await,
                peers => builder.bootstrap(peers).await,
            }
        };
        self.serve_http(start, port, stop).await
    }

    /// Like [`run`], with these options.
    pub async fn run(self, task: Task, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
        match task {
            Task::Bootstrap(config) => self.run_node(config, Start::Bootstrap, stop).await,
            Task::Create(config) => self.run_node(config, Start::Create, stop).await,
            Task::Join { nodes, config } => self.run_node(config, Start::Join(nodes), stop).await,
            Task::Run(config) => self.run_node(config, Start::Existing, stop).await,
            Task::Recover(config) => {
                if migration::is_pending(&config.data)? {
                    // Migrate with a placeholder identity. The recovery replaces the cluster id and the members anyway.
                    let identity = NodeIdentity { cluster: ClusterId(0), id: NodeId::new(1) };
                    StaticNode::new(&config.data, identity, [(identity.id, config.address)])?.prepare()?;
                }
                let builder = Node::builder(config.data, KeyValue::default()).listen(config.address);
                let recovered =
                    builder.recovery_options(|it| it.clock_offset = self.clock_offset).recover().await?;
                println!("entries up to {} were found", recovered.last.index);
                println!(
                    "after entry {}, writes may be missing although clients got an answer",
                    recovered.certain
                );
                println!(
                    "start the node as usual, with `synod-kv serve` or `synod-kv run`, and let new, empty nodes join; never start the other old nodes again"
                );
                Ok(())
            }
            Task::Migrate(settings) => settings.migrate(),
            Task::Inspect(config) => {
                let last = last_entry(&config.data)?;
                println!("term {}, index {}", last.term, last.index);
                Ok(())
            }
        }
    }

    async fn run_node(
        self,
        config: Config,
        start: Start,
        stop: impl Future<Output = ()>,
    ) -> anyhow::Result<()> {
        migration::check_current(&config.data)?;
        let address = config.http;
        ensure!(
            address.ip().is_loopback() || config.allow_plaintext,
            "{address} is not a loopback address; use `synod-kv serve` with TLS, or --allow-plaintext"
        );
        let listener = TcpListener::bind(address).await.with_context(|| format!("http: {address}"))?;
        let node =
            Node::builder(config.data, KeyValue::default()).listen(config.address).options(|options| {
                options.protocol = config.protocol;
                options.consensus.election_timeout = Duration::from_millis(config.election_timeout_ms);
                options.consensus.heartbeat_interval = Duration::from_millis(config.heartbeat_interval_ms);
                options.consensus.lease_drift_ppm = config.lease_drift_ppm;
                // The service only changes maps in memory.
                options.driver.fast_service = true;
                options.trace = config.trace;
                if config.allow_plaintext {
                    options.plaintext = Plaintext::AcceptTheRisk;
                }
            });
        // Scripts send their first request right after these commands, and count on it to wait for the start.
        let port = Port { listener, tls: None, monitoring: node.http_router(), holds_requests: true };
        self.serve_http(node.start(start), port, stop).await
    }

    /// Serves HTTP while the node is still starting. The start may wait long for peers, and a liveness probe must not kill the node meanwhile.
    async fn serve_http(
        self,
        start: impl Future<Output = Result<Node<Replica<KeyValue>>, StartError>>,
        Port { listener, tls, monitoring, holds_requests }: Port,
        stop: impl Future<Output = ()>,
    ) -> anyhow::Result<()> {
        let (address, (publish, api), (close, closed)) =
            (listener.local_addr()?, watch::channel(None), oneshot::channel());
        // The site itself checks every caller, and gives one without a certificate only the result of a probe.
        let monitoring = monitoring.layer(axum::Extension(synod::http::Authorized));
        let starting = http::starting_router(monitoring.clone());
        let site = Site { starting, api, holds_requests, hosts: self.hosts, tls };
        let serve =
            async { site.serve(listener, async { closed.await.unwrap_or_default() }).await.context("http") };
        let run = async move {
            let mut stop = pin!(stop);
            let node = tokio::select! {
                node = start => node?,
                () = &mut stop => return Ok(None),
            };
            tracing::info!(node = %node.identity().id, http = %address, "serving");
            let requests = http::Requests::default();
            publish.send_replace(Some(Arc::new(Api {
                app: http::counting_router(node.clone(), requests.clone()).merge(monitoring),
                writer: http::Writer::new(node.clone(), requests.clone()),
            })));
            tokio::select! {
                () = stop => {}
                _ = node.stopped() => {}
            }
            // Close the port and answer the open requests before stopping the node. Stopping it then ends the watches.
            close.send(()).unwrap_or_default();
            requests.answered().await;
            node.stop().await;
            Ok(node.stopped().await)
        };
        let ((), failure) = tokio::try_join!(serve, run)?;
        failure.map_or(Ok(()), |reason| Err(Error::msg(reason)))
    }
}

/// The port for HTTP.
struct Port {
    listener: TcpListener,
    tls: Option<Tls>,
    /// The routes of [`synod::http`].
    monitoring: Router,
    /// See [`Site::holds_requests`].
    holds_requests: bool,
}

/// The last entry in the data directory of a stopped node. It writes nothing, so any user who can read the directory may call it.
fn last_entry(data: &Path) -> anyhow::Result<Position> {
    ensure!(data.is_dir(), "{} is missing, or not a directory", data.display());
    if migration::is_pending(data)? {
        return migration::last(data);
    }
    match backup::inspect(data, |_, _| ()) {
        Ok(Inspection::Directory(info)) => {
            if !info.problems.is_empty() {
                let problems = format!("{} is not intact: {}", data.display(), info.problems.join("; "));
                // Damage elsewhere must not hide the position by which the operator chooses a survivor.
                ensure!(info.identity.is_some() && info.last.is_some(), problems);
                tracing::warn!("{problems}");
            }
            Ok(info.last.unwrap_or(Position::ZERO))
        }
        Ok(_) | Err(BackupError::NotADataDirectory(_)) => Ok(Position::ZERO),
        Err(error) => Err(error.into()),
    }
}

/// The host in `host` or `host:port`.
fn host_of(address: &str) -> anyhow::Result<String> {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return Ok(address.ip().to_string());
    }
    let authority: Authority =
        address.trim().parse().context("expected a host name such as kv.example.com")?;
    Ok(authority.host().trim_matches(['[', ']']).trim_end_matches('.').to_owned())
}
