//! The settings of a node, from a TOML file, the environment, or the application's own configuration.

mod error;
mod file;
mod format;
mod keys;
mod settings;
#[cfg(test)]
mod tests;
mod value;

use std::ffi::OsString;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use synod_service::{App, Replica};
use synod_tcp::Plaintext;

use self::keys::Variable;
use self::value::{Invalid, Value};
use super::builder::NodeBuilder;
use super::node::Node;
use super::remote::Remote;
use crate::cluster::entry::Start;

pub use self::error::ConfigError;
pub use self::settings::Config;

impl Config {
    /// Reads a TOML file, and then the environment, which overrides it. Relative paths in the file are relative to its directory.
    /// The file is UTF-8, or UTF-16 with a byte order mark, and has at most 1 MiB.
    ///
    /// # Errors
    /// If the file can't be read, a key is unknown, a value is invalid, or settings contradict each other.
    pub fn load(path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        file::read(path.as_ref())?.with_env()
    }

    /// Like [`load`](Self::load), without a file.
    ///
    /// # Errors
    /// See [`with_env`](Self::with_env).
    pub fn from_env() -> Result<Self, ConfigError> {
        Self::default().with_env()
    }

    /// Applies the `SYNOD_*` variables, for a `Config` that is a field of your own configuration. Empty ones count as unset.
    ///
    /// # Errors
    /// If a value is invalid, a name looks like a misspelling of a known one, or settings contradict each other.
    pub fn with_env(self) -> Result<Self, ConfigError> {
        self.with_variables(std::env::vars_os())
    }

    /// Starts the node with [`NodeBuilder::bootstrap`]. Without the key `bootstrap`, it only restarts a node that has run before.
    ///
    /// # Errors
    /// Those of [`builder`](Self::builder), and [`ConfigError::Start`].
    pub async fn start<A: App>(&self, app: A) -> Result<Node<Replica<A>>, ConfigError> {
        self.enter(self.builder(app)?).await
    }

    /// Like [`start`](Self::start), and serves [health checks, metrics and the status page](crate::http) at the address of the key `http`, if that is
    /// set. These endpoints already answer while the node starts, and report what it waits for.
    ///
    /// # Errors
    /// Those of [`start`](Self::start).
    #[cfg(feature = "http")]
    pub async fn serve<A: App>(&self, app: A) -> Result<Node<Replica<A>>, ConfigError> {
        self.enter(self.http.iter().fold(self.builder(app)?, NodeBuilder::http)).await
    }

    async fn enter<A: App>(&self, builder: NodeBuilder<A>) -> Result<Node<Replica<A>>, ConfigError> {
        Ok(match self.bootstrap.as_slice() {
            [] => builder.start(Start::Existing).await?,
            peers => builder.bootstrap(peers).await?,
        })
    }

    /// A builder with these settings. Change further options on it, and then call `.bootstrap(&config.bootstrap)` or `.start(..)`.
    ///
    /// # Errors
    /// If `data` is missing, settings contradict each other, or the TLS files can't be used.
    pub fn builder<A: App>(&self, app: A) -> Result<NodeBuilder<A>, ConfigError> {
        self.check()?;
        let missing =
            || ConfigError::Inconsistent("a node needs `data` (SYNOD_DATA), its data directory".to_owned());
        let data: PathBuf = self.data.clone().ok_or_else(missing)?;
        let mut builder = Node::builder(data, app).listen(&self.listen).options(|options| {
            options.protocol = self.protocol;
            options.consensus.election_timeout = self.election_timeout;
            options.consensus.heartbeat_interval = self.heartbeat_interval;
            options.votes = self.votes;
            (options.join_only, options.max_lock_ttl) = (self.join_only, self.max_lock_ttl);
            options.cluster_name.clone_from(&self.cluster_name);
            options.limits = self.limits;
            self.leader.apply(options);
            (options.disk, options.groups) = (self.disk, self.groups.clone());
            options.driver.max_frame_bytes = self.request_bytes;
            if self.allow_plaintext {
                options.plaintext = Plaintext::AcceptTheRisk;
            }
        });
        if let Some(address) = &self.advertise {
            builder = builder.advertise(address);
        }
        #[cfg(feature = "tls")]
        if let Some(tls) = self.tls()? {
            builder = builder.tls(tls);
        }
        Ok(builder)
    }

    /// Reads the files of `[tls]`, if that is configured.
    ///
    /// # Errors
    /// If `[tls]` is incomplete, or its files can't be used.
    #[cfg(feature = "tls")]
    pub fn tls(&self) -> Result<Option<synod_tcp::Tls>, ConfigError> {
        self.tls.as_ref().map(settings::TlsSettings::load).transpose()
    }

    /// A client for the [`nodes`](Self::nodes). It uses `[tls]`.
    ///
    /// # Errors
    /// If `[tls]` is incomplete, or its files can't be used.
    pub fn remote(&self) -> Result<Remote, ConfigError> {
        #[cfg(feature = "tls")]
        if let Some(tls) = self.tls()? {
            return Ok(Remote::connect_tls(tls, self.nodes()));
        }
        Ok(Remote::connect(self.nodes()))
    }

    /// Where a client finds the cluster: `bootstrap`, or else the address of the configured node itself.
    pub fn nodes(&self) -> Vec<String> {
        if !self.bootstrap.is_empty() {
            return self.bootstrap.clone();
        }
        let own = self.advertise.as_ref().unwrap_or(&self.listen);
        vec![match own.parse::<SocketAddr>().ok().filter(|own| own.ip().is_unspecified()) {
            Some(SocketAddr::V4(any)) => SocketAddr::from((Ipv4Addr::LOCALHOST, any.port())).to_string(),
            Some(SocketAddr::V6(any)) => SocketAddr::from((Ipv6Addr::LOCALHOST, any.port())).to_string(),
            None => own.clone(),
        }]
    }

    fn with_variables(
        mut self,
        variables: impl Iterator<Item = (OsString, OsString)>,
    ) -> Result<Self, ConfigError> {
        for (name, value) in variables.filter(|(_, value)| !value.as_encoded_bytes().trim_ascii().is_empty())
        {
            let name = name.to_string_lossy();
            let result = match Variable::named(&name) {
                Variable::Foreign => Ok(()),
                Variable::Misspelt(problem) => Err(Invalid::UnknownKey(problem)),
                Variable::Known(key) => match value.to_str() {
                    Some(text) => self.set(key, Value::Text(text.trim().to_owned())),
                    None => Err(Invalid::Encoding),
                },
            };
            result.map_err(|problem| ConfigError::Variable {
                name: name.into_owned(),
                problem: problem.to_string(),
            })?;
        }
        self.check().map(|()| self)
    }
}
