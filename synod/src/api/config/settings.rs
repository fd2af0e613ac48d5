//! The settings, their defaults, and which key changes which.

use std::path::{Path, PathBuf};
use std::time::Duration;

#[cfg(feature = "tls")]
use synod_tcp::{Tls, TlsMode};

use super::error::ConfigError;
use super::value::{Invalid, Value};
use crate::base::limits::Limits;
use crate::base::options::groups::GroupOptions;
use crate::base::options::{DiskOptions, NodeOptions};
use crate::base::protocol::Protocol;

/// The settings of a node or a client, from a TOML file and the environment. `docs/configuration.md` lists the keys.
///
/// It can also be a field of your own configuration, in any self-describing format. Call [`with_env`](Self::with_env) on it then.
///
/// ```no_run
/// # async fn example(app: synod::LockTable) -> Result<(), synod::ConfigError> {
/// let node = synod::Config::load("synod.toml")?.start(app).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The data directory. Only a node needs one.
    pub data: Option<PathBuf>,
    /// See [`NodeBuilder::listen`](crate::NodeBuilder::listen).
    pub listen: String,
    /// See [`NodeBuilder::advertise`](crate::NodeBuilder::advertise).
    pub advertise: Option<String>,
    /// See [`NodeBuilder::bootstrap`](crate::NodeBuilder::bootstrap).
    pub bootstrap: Vec<String>,
    /// Where `Config::serve` answers health checks and scrapes. [`start`](Self::start) doesn't listen there.
    pub http: Option<String>,
    /// Whether unencrypted connections are allowed on addresses other than loopback.
    pub allow_plaintext: bool,
    pub(super) protocol: Protocol,
    pub(super) election_timeout: Duration,
    pub(super) heartbeat_interval: Duration,
    pub(super) votes: bool,
    pub(super) join_only: bool,
    pub(super) cluster_name: Option<String>,
    pub(super) max_lock_ttl: Option<Duration>,
    /// Invariant: `None` without the feature `tls`.
    pub(super) tls: Option<TlsSettings>,
    pub(super) limits: Limits,
    pub(super) request_bytes: usize,
    pub(super) disk: DiskOptions,
    pub(super) groups: GroupOptions,
    pub(super) leader: LeaderSettings,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize)]
pub(super) struct LeaderSettings {
    priority: u8,
    nodes: Vec<String>,
    zones: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize)]
pub(super) struct TlsSettings {
    secret_file: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    ca: Option<PathBuf>,
    /// Invariant: the name of a `TlsMode`.
    mode: Option<String>,
}

#[cfg_attr(not(feature = "tls"), allow(dead_code, reason = "nothing reads the files then"))]
enum TlsFiles<'a> {
    Secret(&'a Path),
    Pem { cert: &'a Path, key: &'a Path, ca: &'a Path },
}

impl Default for Config {
    fn default() -> Self {
        let options = default_options();
        Self {
            data: None,
            listen: options.address.to_string(),
            advertise: None,
            bootstrap: Vec::new(),
            http: None,
            allow_plaintext: false,
            protocol: options.protocol,
            election_timeout: options.consensus.election_timeout,
            heartbeat_interval: options.consensus.heartbeat_interval,
            votes: options.votes,
            join_only: options.join_only,
            cluster_name: None,
            max_lock_ttl: options.max_lock_ttl,
            tls: None,
            limits: options.limits,
            request_bytes: options.driver.max_frame_bytes,
            disk: options.disk,
            groups: options.groups,
            leader: LeaderSettings::default(),
        }
    }
}

impl Config {
    pub(super) fn set(&mut self, key: &str, value: Value) -> Result<(), Invalid> {
        match key {
            "data" => self.data = Some(value.path()?),
            "listen" => self.listen = value.address()?,
            "advertise" => self.advertise = Some(value.address()?),
            "bootstrap" => self.bootstrap = value.addresses()?,
            "http" => self.http = Some(value.address()?),
            "protocol" => {
                self.protocol = value.choice("\"raft\", or \"paxos\" with the Cargo feature of that name")?;
            }
            "election_timeout" => self.election_timeout = value.duration()?,
            "heartbeat_interval" => self.heartbeat_interval = value.duration()?,
            "votes" => self.votes = value.flag()?,
            "join_only" => self.join_only = value.flag()?,
            "cluster_name" => self.cluster_name = Some(value.text()?),
            "max_lock_ttl" => self.max_lock_ttl = Some(value.duration()?),
            "allow_plaintext" => self.allow_plaintext = value.flag()?,
            "tls.secret_file" => self.enable_tls()?.secret_file = Some(value.path()?),
            "tls.cert" => self.enable_tls()?.cert = Some(value.path()?),
            "tls.key" => self.enable_tls()?.key = Some(value.path()?),
            "tls.ca" => self.enable_tls()?.ca = Some(value.path()?),
            #[cfg(feature = "tls")]
            "tls.mode" => self.enable_tls()?.mode = Some(value.choice::<TlsMode>(MODES)?.to_string()),
            #[cfg(not(feature = "tls"))]
            "tls.mode" => return self.enable_tls().map(drop),
            "limits.connections" => self.limits.connections = value.count(1)?,
            "limits.handshakes" => self.limits.handshakes = value.count(1)?,
            "limits.watchers" => self.limits.watchers = value.count(0)?,
            "limits.queued_bytes" => self.limits.queued_bytes = value.size(64 << 10..=1 << 40)?,
            "limits.request_bytes" => self.request_bytes = value.size(4 << 10..=1 << 30)?,
            "disk.reserve_bytes" => self.disk.reserve_bytes = Some(value.disk_size(0..=1 << 40)?),
            "disk.scrub_rate" => self.disk.scrub_bytes_per_second = value.disk_size(0..=1 << 30)?,
            "disk.scrub_interval" => self.disk.scrub_interval = value.duration()?,
            "groups.zone" => self.groups.zone = value.text()?,
            "groups.max_replicas" => self.groups.max_replicas = value.count(0)?,
            "groups.threads" => self.groups.threads = value.count(1)?,
            "groups.snapshot_threads" => self.groups.snapshot_threads = value.count(1)?,
            "groups.max_bytes_in_flight" => {
                self.groups.max_bytes_in_flight = value.size(64 << 10..=1 << 40)?;
            }
            "groups.max_log_bytes" => self.groups.max_log_bytes = value.disk_size(1 << 20..=1 << 40)?,
            "groups.max_moves" => self.groups.max_moves = value.count(0)?,
            "groups.replace_after" => self.groups.replace_after = value.duration()?,
            "groups.use_node_protocol" => self.groups.use_node_protocol = value.flag()?,
            "leader.priority" => self.leader.priority = value.priority()?,
            "leader.nodes" => self.leader.nodes = value.words()?,
            "leader.zones" => self.leader.zones = value.words()?,
            _ => return Err(Invalid::Expected("a section with keys".to_owned())),
        }
        Ok(())
    }

    pub(super) fn enable_tls(&mut self) -> Result<&mut TlsSettings, Invalid> {
        if cfg!(not(feature = "tls")) {
            return Err(Invalid::NoTls);
        }
        Ok(self.tls.get_or_insert_default())
    }

    pub(super) fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let tls = self
            .tls
            .iter_mut()
            .flat_map(|tls| [&mut tls.secret_file, &mut tls.cert, &mut tls.key, &mut tls.ca]);
        tls.chain([&mut self.data]).flatten()
    }

    /// Checks what depends on several keys, which may come from different sources.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let mut consensus = default_options().consensus;
        (consensus.election_timeout, consensus.heartbeat_interval) =
            (self.election_timeout, self.heartbeat_interval);
        consensus.check().map_err(|error| ConfigError::Inconsistent(error.to_string()))?;
        self.groups.check().map_err(|why| ConfigError::Inconsistent(why.to_owned()))?;
        self.tls.as_ref().map_or(Ok(()), |tls| tls.files().map(drop))
    }
}

impl LeaderSettings {
    pub(super) fn apply(&self, options: &mut NodeOptions) {
        let Self { priority, nodes, zones } = self.clone();
        (options.leader_priority, options.leader_nodes, options.leader_zones) = (priority, nodes, zones);
    }
}

#[cfg(feature = "tls")]
const MODES: &str = "\"allow\", \"prefer\" or \"require\"";

impl TlsSettings {
    #[cfg(feature = "tls")]
    pub(super) fn load(&self) -> Result<Tls, ConfigError> {
        // Check first that each file exists. Errors of `Tls` quote the path, and a user may have put the secret itself there.
        let existing = |key: &str, path: &Path| match std::fs::metadata(path) {
            Ok(_) => Ok(path.to_owned()),
            Err(error) => {
                Err(ConfigError::Inconsistent(format!("`tls.{key}` must be the path of a file: {error}")))
            }
        };
        let tls = match self.files()? {
            TlsFiles::Secret(path) => Tls::from_secret_file(existing("secret_file", path)?)?,
            TlsFiles::Pem { cert, key, ca } => {
                Tls::from_pem_files(existing("cert", cert)?, existing("key", key)?, existing("ca", ca)?)?
            }
        };
        let Some(mode) = self.mode.clone() else { return Ok(tls) };
        Ok(tls.with_mode(
            Value::Text(mode).choice(MODES).map_err(|it| ConfigError::Inconsistent(it.to_string()))?,
        ))
    }

    fn files(&self) -> Result<TlsFiles<'_>, ConfigError> {
        let problem = match (&self.secret_file, &self.cert, &self.key, &self.ca) {
            (Some(secret), None, None, None) => return Ok(TlsFiles::Secret(secret)),
            (None, Some(cert), Some(key), Some(ca)) => return Ok(TlsFiles::Pem { cert, key, ca }),
            (Some(_), ..) => "it has both",
            (None, None, None, None) => "it has neither",
            (None, None, ..) => "`cert` is missing",
            (None, _, None, _) => "`key` is missing",
            (None, _, _, None) => "`ca` is missing",
        };
        Err(ConfigError::Inconsistent(format!(
            "[tls] needs either `secret_file`, or `cert`, `key` and `ca`; {problem}"
        )))
    }
}

fn default_options() -> NodeOptions {
    NodeOptions::new(([127, 0, 0, 1], 7000).into())
}
