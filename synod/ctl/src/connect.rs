//! Where the cluster is, and the credentials for it. Arguments win over the environment.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use synod::groups::Groups;
use synod::{Admin, PemFiles, Remote, Role, Tls};

use crate::output::Progress;

#[derive(clap::Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct Options {
    /// Nodes of the cluster as host:port, separated by commas or spaces [env: SYNOD_BOOTSTRAP].
    #[arg(long, global = true, value_name = "LIST")]
    nodes: Option<String>,
    /// The file with the cluster's shared secret [env: SYNOD_TLS_SECRET_FILE].
    #[arg(long, global = true, value_name = "FILE", conflicts_with_all = ["cert", "key", "ca"])]
    secret_file: Option<PathBuf>,
    /// The client's certificate [env: SYNOD_TLS_CERT].
    #[arg(long, global = true, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// Its private key [env: SYNOD_TLS_KEY].
    #[arg(long, global = true, value_name = "FILE")]
    key: Option<PathBuf>,
    /// The CA's certificate [env: SYNOD_TLS_CA].
    #[arg(long, global = true, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// The role of certificates that name none. Use peer if the nodes have such certificates, as those made for etcd.
    #[arg(long, global = true, value_name = "ROLE", conflicts_with = "secret_file")]
    default_role: Option<Role>,
    /// How long to wait for the cluster, at least 1s. It doesn't limit the transfer of a backup.
    #[arg(long, global = true, default_value = "10s", value_name = "TIME", value_parser = timeout)]
    pub(crate) timeout: Duration,
}

/// The nodes to ask, and how.
pub(crate) struct Cluster {
    pub(crate) seeds: Vec<String>,
    tls: Option<Tls>,
}

impl Options {
    pub(crate) fn cluster(&self) -> Result<Cluster> {
        let list = self
            .nodes
            .clone()
            .or_else(|| Some(env::var_os("SYNOD_BOOTSTRAP")?.to_string_lossy().into_owned()));
        let list = list.unwrap_or_default();
        let seeds = list
            .split(|it: char| matches!(it, ',' | '\u{feff}') || it.is_whitespace())
            .filter(|it| !it.is_empty());
        let seeds = seeds.map(synod::parse_address).collect::<Result<Vec<_>, _>>()?;
        ensure!(!seeds.is_empty(), "no node is given; use --nodes host:port, or set SYNOD_BOOTSTRAP");
        Ok(Cluster { seeds, tls: self.tls()? })
    }

    /// One node, whatever `--nodes` says.
    pub(crate) fn only(&self, node: &str) -> Result<Cluster> {
        Ok(Cluster { seeds: vec![synod::parse_address(node)?], tls: self.tls()? })
    }

    pub(crate) fn admin(&self) -> Result<Admin> {
        Ok(self.cluster()?.connect().admin().with_timeout(self.timeout))
    }

    pub(crate) fn groups(&self) -> Result<Groups> {
        Ok(self.cluster()?.connect().groups().with_timeout(self.timeout))
    }

    /// `node` is an id, or a `host:port` as `members list` shows it. Only the latter is looked up.
    pub(crate) async fn id_of(&self, node: &str) -> Result<u64> {
        if let Ok(id) = node.parse() {
            return Ok(id);
        }
        let members = Progress::during("asking the leader", self.admin()?.overview()).await?.members;
        match Vec::from_iter(members.iter().filter(|it| it.advertises(node)).map(|it| it.id)).as_slice() {
            [] => bail!("{node} is not a member; see `members list`"),
            [id] => Ok(*id),
            // A replaced node stays a member while a group needs it.
            ids => bail!("the members {ids:?} all advertise {node}; give the id of one"),
        }
    }

    pub(crate) fn secret_file(&self) -> Option<PathBuf> {
        let has_pem_argument = self.cert.is_some() || self.key.is_some() || self.ca.is_some();
        self.secret_file.clone().or_else(|| variable("SYNOD_TLS_SECRET_FILE").filter(|_| !has_pem_argument))
    }

    pub(crate) fn ca(&self) -> Option<PathBuf> {
        self.pem(self.ca.as_ref(), "SYNOD_TLS_CA")
    }

    fn pem(&self, argument: Option<&PathBuf>, name: &str) -> Option<PathBuf> {
        argument.cloned().or_else(|| variable(name)).filter(|_| self.secret_file.is_none())
    }

    fn tls(&self) -> Result<Option<Tls>> {
        let (cert, key) =
            (self.pem(self.cert.as_ref(), "SYNOD_TLS_CERT"), self.pem(self.key.as_ref(), "SYNOD_TLS_KEY"));
        Ok(match (self.secret_file(), cert, key, self.ca()) {
            (_, None, None, None) if self.default_role.is_some() => {
                bail!("--default-role needs --cert, --key and --ca")
            }
            (None, None, None, None) => None,
            (Some(secret), None, None, None) => Some(Tls::from_secret_file(secret)?),
            (None, Some(cert), Some(key), Some(ca)) => {
                let files = PemFiles::mutual(cert, key, ca);
                Some(Tls::from_files(self.default_role.into_iter().fold(files, PemFiles::default_role))?)
            }
            (Some(_), ..) => bail!(
                "the environment names both a secret file and PEM files; choose with --secret-file or --cert"
            ),
            (None, ..) => bail!("a certificate needs all of --cert, --key and --ca"),
        })
    }
}

impl Cluster {
    pub(crate) fn connect(&self) -> Remote {
        self.connect_to(&self.seeds)
    }

    pub(crate) fn connect_to(&self, nodes: &[String]) -> Remote {
        self.tls.clone().map_or_else(|| Remote::connect(nodes), |tls| Remote::connect_tls(tls, nodes))
    }
}

/// An empty variable counts as none.
fn variable(name: &str) -> Option<PathBuf> {
    env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn timeout(text: &str) -> Result<Duration> {
    let time = humantime::parse_duration(text)?;
    ensure!(time >= Duration::from_secs(1), "it must be at least 1s");
    Ok(time)
}
