//! The flags of etcd that we have. Any other flag or `ETCD_` variable is an error, because ignoring it could be unsafe.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{Args, ValueEnum};
use synod_etcd::{Options, Retention};

use crate::tls::ServerFlags;
use crate::url::{self, Url};

#[derive(Args)]
pub(crate) struct Flags {
    /// This member's name.
    #[arg(long, env = "ETCD_NAME", default_value = "default")]
    pub(crate) name: String,
    /// The data directory [default: NAME.etcd]
    #[arg(long, env = "ETCD_DATA_DIR", value_name = "DIRECTORY")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Where to listen for clients.
    #[arg(
        long,
        env = "ETCD_LISTEN_CLIENT_URLS",
        value_name = "URLS",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:2379"
    )]
    pub(crate) listen_client_urls: Vec<Url>,
    /// Where clients reach this member [default: --listen-client-urls]
    #[arg(long, env = "ETCD_ADVERTISE_CLIENT_URLS", value_name = "URLS", value_delimiter = ',')]
    advertise_client_urls: Vec<Url>,
    /// Where to listen for other members and for synodctl. Only one URL [default: http://127.0.0.1:2380]
    #[arg(long, env = "ETCD_LISTEN_PEER_URLS", value_name = "URL")]
    pub(crate) listen_peer_urls: Option<Url>,
    /// Where other members reach this one. Only one URL [default: its entry in --initial-cluster, or --listen-peer-urls]
    #[arg(long, env = "ETCD_INITIAL_ADVERTISE_PEER_URLS", value_name = "URL")]
    pub(crate) initial_advertise_peer_urls: Option<Url>,
    /// Where to serve /metrics, /livez and /readyz without TLS, from the beginning of the start. Only one URL.
    #[arg(long, env = "ETCD_LISTEN_METRICS_URLS", value_name = "URL")]
    pub(crate) listen_metrics_urls: Option<Url>,
    /// The first members, as NAME=URL,NAME=URL [default: only this one]
    #[arg(long, env = "ETCD_INITIAL_CLUSTER", value_name = "MEMBERS", value_delimiter = ',', value_parser = url::named)]
    pub(crate) initial_cluster: Vec<(String, Url)>,
    /// With `existing`, a node without data joins the others in --initial-cluster, and never creates a cluster.
    #[arg(long, env = "ETCD_INITIAL_CLUSTER_STATE", value_name = "STATE", default_value = "new")]
    pub(crate) initial_cluster_state: ClusterState,
    /// Not needed: every cluster gets a random id, which keeps it apart from all others.
    #[arg(long, env = "ETCD_INITIAL_CLUSTER_TOKEN", value_name = "TOKEN")]
    initial_cluster_token: Option<String>,
    /// Permit http://, or clients without a certificate, on other addresses than loopback. Whoever reaches such a port has full control.
    #[arg(long, visible_alias = "allow-plaintext", env = "ETCD_ALLOW_ANONYMOUS", num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true", action = clap::ArgAction::Set, value_parser = clap::builder::BoolishValueParser::new())]
    pub(crate) allow_anonymous: bool,
    #[command(flatten)]
    pub(crate) tls: ServerFlags,
    /// [default: 1000]
    #[arg(long, env = "ETCD_ELECTION_TIMEOUT", value_name = "MILLISECONDS")]
    pub(crate) election_timeout: Option<u32>,
    /// [default: 100]
    #[arg(long, env = "ETCD_HEARTBEAT_INTERVAL", value_name = "MILLISECONDS")]
    pub(crate) heartbeat_interval: Option<u32>,
    /// Take a snapshot after this many commands, once the log is also as large as the last snapshot.
    #[arg(long, env = "ETCD_SNAPSHOT_COUNT", value_name = "COMMANDS")]
    pub(crate) snapshot_count: Option<u64>,
    /// The size of the state at which puts are refused. All of it is in memory. 0 is the default of 2 GiB.
    #[arg(long, env = "ETCD_QUOTA_BACKEND_BYTES", value_name = "BYTES", default_value_t = 0)]
    quota_backend_bytes: u64,
    /// The longest request that writes.
    #[arg(long, env = "ETCD_MAX_REQUEST_BYTES", value_name = "BYTES", default_value_t = Options::default().max_request_bytes)]
    max_request_bytes: usize,
    /// The most comparisons, or operations in one branch, of a transaction.
    #[arg(long, env = "ETCD_MAX_TXN_OPS", value_name = "COUNT", default_value_t = Options::default().max_txn_ops)]
    max_txn_ops: usize,
    /// The most watchers on this member.
    #[arg(long, env = "ETCD_MAX_WATCHERS", value_name = "COUNT", default_value_t = Options::default().max_watchers)]
    max_watchers: usize,
    /// How often a quiet watch with progress_notify gets the current revision [default: 10m]
    #[arg(long, env = "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL", value_name = "DURATION", value_parser = humantime::parse_duration)]
    watch_progress_notify_interval: Option<Duration>,
    /// The name of the previous flag in etcd 3.5.
    #[arg(long, env = "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL", value_name = "DURATION", value_parser = humantime::parse_duration)]
    experimental_watch_progress_notify_interval: Option<Duration>,
    /// What --auto-compaction-retention counts.
    #[arg(long, env = "ETCD_AUTO_COMPACTION_MODE", value_name = "MODE", default_value = "periodic")]
    auto_compaction_mode: CompactionMode,
    /// How much history to keep: hours or a duration such as 30m, or a number of revisions. 0 leaves compaction to the clients.
    #[arg(long, env = "ETCD_AUTO_COMPACTION_RETENTION", value_name = "AMOUNT", default_value = "0")]
    auto_compaction_retention: String,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ClusterState {
    New,
    Existing,
}

#[derive(Clone, Copy, ValueEnum)]
enum CompactionMode {
    Periodic,
    Revision,
}

impl Flags {
    pub(crate) fn options(&self) -> anyhow::Result<Options> {
        let mut options = Options::default();
        let advertised =
            [&self.advertise_client_urls, &self.listen_client_urls].into_iter().find(|it| !it.is_empty());
        options.name.clone_from(&self.name);
        options.client_urls = advertised.into_iter().flatten().map(Url::to_string).collect();
        options.peer_urls =
            self.peer_url().or(self.listen_peer_urls.as_ref()).into_iter().map(Url::to_string).collect();
        (options.max_request_bytes, options.max_txn_ops) = (self.max_request_bytes, self.max_txn_ops);
        options.max_watchers = self.max_watchers;
        options.retention = self.retention().context("--auto-compaction-retention")?;
        if self.quota_backend_bytes > 0 {
            options.quota_bytes = self.quota_backend_bytes;
        }
        if let Some(interval) =
            self.watch_progress_notify_interval.or(self.experimental_watch_progress_notify_interval)
        {
            options.progress_interval = interval;
        }
        Ok(options)
    }

    /// The peer URL that this member advertises, if any flag names it.
    pub(crate) fn peer_url(&self) -> Option<&Url> {
        let listed = self.initial_cluster.iter().find(|(name, _)| *name == self.name).map(|(_, url)| url);
        self.initial_advertise_peer_urls.as_ref().or(listed)
    }

    fn retention(&self) -> anyhow::Result<Option<Retention>> {
        let text = &self.auto_compaction_retention;
        Ok(Some(match (self.auto_compaction_mode, text.parse::<u32>()) {
            (_, Ok(0)) => return Ok(None),
            (CompactionMode::Revision, count) => {
                Retention::Revisions(count.context("expected a number of revisions")?.into())
            }
            (CompactionMode::Periodic, Ok(hours)) => Retention::Period(Duration::from_secs(3600) * hours),
            (CompactionMode::Periodic, Err(_)) => match humantime::parse_duration(text)? {
                Duration::ZERO => return Ok(None),
                period => Retention::Period(period),
            },
        }))
    }
}

/// Says what to do instead of those flags of etcd that deployments often have.
pub(crate) fn explain_unsupported() -> anyhow::Result<()> {
    const CHECKED: &str =
        "a node always verifies its checksums, and compares its state with the others every hour";
    for (flag, advice) in [
        ("config-file", "use flags or variables"),
        ("enable-v2", "there is only the v3 API"),
        ("experimental-initial-corrupt-check", CHECKED),
        ("feature-gates", CHECKED),
        ("force-new-cluster", "run `synod-etcd recover`"),
        ("log-level", "set RUST_LOG"),
    ] {
        let variable = format!("ETCD_{}", flag.to_uppercase().replace('-', "_"));
        let is_flag = |it: OsString| it.to_string_lossy().split('=').next() == Some(&format!("--{flag}"));
        let is_given =
            std::env::args_os().any(is_flag) || std::env::var_os(&variable).is_some_and(|it| !it.is_empty());
        ensure!(!is_given, "--{flag} and {variable} are not supported; {advice}");
    }
    Ok(())
}

/// Fails if an unknown `ETCD_` variable is set. It ignores those that Kubernetes sets for a Service, such as `ETCD_SERVICE_HOST` and
/// `ETCD_PORT`, and the `ETCD_VERSION` of container images.
pub(crate) fn refuse_unknown_variables() -> anyhow::Result<()> {
    let command = Flags::augment_args(clap::Command::new("synod-etcd"));
    for (variable, value) in std::env::vars_os() {
        let name = variable.to_string_lossy();
        let is_foreign = !name.starts_with("ETCD_")
            || ["_SERVICE_", "_PORT", "ETCD_VER"].iter().any(|it| name.contains(it));
        let is_known = command.get_arguments().any(|flag| flag.get_env() == Some(&variable));
        ensure!(
            is_foreign || is_known || value.is_empty(),
            "{name} is not supported; unset it, and see --help"
        );
    }
    Ok(())
}
