//! What a [`NodeBuilder`](crate::NodeBuilder) has collected. This checks it, opens the data directory, and binds the port.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use synod_tcp::{Network, Tcp, parse_address, split_addresses};

use super::app::AnyApp;
use super::entry::{Entry, Start};
use super::hairpin::Hairpin;
use super::progress::Progress;
use super::repair::Repair;
use super::running::RunningNode;
use super::startup::{Extras, Found, Startup};
use crate::address::resolve_all;
use crate::base::environment::Environment;
use crate::base::error::StartError;
use crate::base::options::NodeOptions;
use crate::base::protocol::Protocol;
use crate::replica::app::database::Fallback;
use crate::replica::assembly::Engine;
use crate::replica::group::launch::BoundNode;
use crate::replica::upkeep::space;
use crate::services::backup::error::BackupError;
use crate::services::backup::restore::{reserve, run_restore};
use crate::services::builtin::Builtins;
use crate::storage::Storage;
use crate::storage::directory::{Directory, Recovered};
use crate::storage::recovery::RecoveryOptions;

/// Everything that a node is started with, except for its application.
pub(crate) struct NodeSpec {
    pub(crate) storage: Storage,
    pub(crate) options: NodeOptions,
    /// The `host:port` to listen on. Once resolved, it replaces `options.address`.
    pub(crate) listen: Option<String>,
    pub(crate) advertise: Option<String>,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) environment: Environment,
    pub(crate) engine: Option<Engine>,
    pub(crate) skipped: Vec<u64>,
    /// The log entries to skip in other groups, as pairs of a group id and an index.
    pub(crate) skipped_in_groups: Vec<(u64, u64)>,
    pub(crate) extras: Extras,
    pub(crate) recovery: RecoveryOptions,
    pub(crate) progress: Progress,
}

impl NodeSpec {
    pub(crate) fn new(storage: Storage) -> Self {
        Self {
            storage,
            options: NodeOptions::new(SocketAddr::from(([127, 0, 0, 1], 7000))),
            listen: None,
            advertise: None,
            network: Arc::new(Tcp::default()),
            environment: Environment::default(),
            engine: None,
            skipped: Vec::new(),
            skipped_in_groups: Vec::new(),
            extras: Extras::default(),
            recovery: RecoveryOptions::default(),
            progress: Progress::new(),
        }
    }

    pub(crate) fn start(
        self,
        app: AnyApp,
        entry: Entry,
    ) -> BoxFuture<'static, Result<RunningNode, StartError>> {
        Box::pin(async move {
            let directory = self.storage.directory().map(Path::to_owned);
            self.run(app, entry).await.map_err(|error| space::explain(error, directory.as_deref()))
        })
    }

    pub(crate) fn recover(mut self, app: AnyApp) -> BoxFuture<'static, Result<Recovered, StartError>> {
        Box::pin(async move {
            // A node with a host name needs no check: it tells the cluster its address at the next start.
            if self.prepare().await?.is_none() {
                self.check_reachable()?;
            }
            self.storage.await_databases().await?;
            let Self { storage, options, environment, skipped, recovery, .. } = self;
            let (address, inner) = (options.advertise.unwrap_or(options.address), environment.clone());
            let recover = move || {
                let bare = storage.without_stores();
                let opened = open(storage, true, |storage| Directory::open(storage, inner));
                if matches!(opened, Err(StartError::Missing(_))) {
                    reserve(bare, None);
                }
                let mut directory = opened?;
                let fallback = Fallback::of(directory.stores.snapshots()?, false)?;
                let replica = app.open(&mut directory, fallback, Builtins::empty(None), skipped)?;
                let (replica, feed) = replica.claim_for(&mut directory, true)?;
                directory
                    .recover(replica, address, &recovery)
                    .map_err(|it| fallback.after_recovery(it, &feed))
            };
            environment.blocking(recover).await
        })
    }

    pub(crate) fn restore(self, backup: PathBuf) -> BoxFuture<'static, Result<Recovered, BackupError>> {
        let Self { storage, environment, recovery, extras, .. } = self;
        let inner = environment.clone();
        let restore = move || {
            run_restore(&backup, storage, extras.group_stores, (&recovery, None), inner, &mut |_, _| ())
        };
        Box::pin(async move { environment.blocking(restore).await })
    }

    async fn run(mut self, app: AnyApp, entry: Entry) -> Result<RunningNode, StartError> {
        let name = self.prepare().await?;
        for kind in self.extras.kinds.values_mut() {
            Arc::make_mut(kind).skipped.clone_from(&self.skipped_in_groups);
        }
        if name.is_none() && !matches!(entry, Entry::Bootstrap(_)) {
            self.check_reachable()?;
        }
        if matches!(&entry, Entry::Start(Start::Join(seeds)) if split_addresses(seeds).is_empty()) {
            return Err(StartError::Refused("no node of the cluster was given".to_owned()));
        }
        let Self {
            storage, options, network, environment, engine, skipped, extras, progress, listen, ..
        } = self;
        let (must_exist, seeds) = (
            matches!(&entry, Entry::Start(start) if *start == Start::Existing || start.may_create() && options.join_only),
            entry.seeds(),
        );
        storage.await_databases().await?;
        let inner = environment.clone();
        let found = environment.blocking(move || find(storage, must_exist, seeds, &inner)).await?;
        let engine = engine.unwrap_or_else(|| Engine::of(options.protocol));
        let hairpin = Hairpin::new(network);
        let bound =
            BoundNode { listen, ..BoundNode::bind(hairpin.clone(), engine, options, environment).await? };
        Box::pin(Startup { bound, found, app, skipped, extras, hairpin, progress }.run(name, entry)).await
    }

    /// Names the replaced parts that only the default group uses.
    fn explain_parts_of_groups(&self) {
        if self.extras.kinds.is_empty() {
            return;
        }
        if (self.storage.log.is_some() || self.storage.snapshots.is_some())
            && self.extras.group_stores.is_empty()
        {
            tracing::warn!(
                "only the default group uses `log_store` and `snapshot_store`; the other groups use the built-in stores, unless the program sets `group_log_store` or `group_snapshot_store`"
            );
        }
        if (self.engine.is_some() || self.options.protocol != Protocol::default())
            && !self.options.groups.use_node_protocol
        {
            tracing::info!(
                "only the default group runs this node's protocol; the other groups run Raft, unless they are created with another one, or `groups.use_node_protocol` is set"
            );
        }
    }

    /// Checks the options, and resolves the address to listen on. Returns the node's host name, if it has one.
    async fn prepare(&mut self) -> Result<Option<String>, StartError> {
        if self.engine.is_some() && self.options.protocol != Protocol::default() {
            return Err(StartError::option("`protocol` has no effect together with `replicated_log`"));
        }
        if !self.extras.group_stores.is_empty() && self.storage.directory().is_none() {
            return Err(StartError::option("custom stores for groups need a data directory"));
        }
        self.extras.check()?;
        self.options.groups.check().map_err(StartError::option)?;
        if let Some(why) = self.options.ineffective(false).into_iter().next() {
            return Err(StartError::option(why));
        }
        self.explain_parts_of_groups();
        let mut is_own_name = false;
        if let Some(name) = &self.listen {
            let found = local_address(&*self.network, name).await;
            (self.options.address, is_own_name) = found.ok_or_else(|| {
                StartError::Invalid(format!("{name:?} is not an address such as 127.0.0.1:7000"))
            })?;
        }
        let advertised = match (&self.advertise, self.options.advertise) {
            (Some(_), Some(_)) => return Err(StartError::option("the node has two advertised addresses")),
            (Some(name), None) => name,
            (None, None) if !self.options.address.ip().is_unspecified() => {
                let name = self.listen.as_deref().and_then(|name| parse_address(name).ok());
                return Ok(name.filter(|name| is_own_name && name.parse::<SocketAddr>().is_err()));
            }
            (None, _) => {
                return self.options.advertise.map_or(Ok(()), |_| self.check_reachable()).map(|()| None);
            }
        };
        let name = parse_address(advertised).map_err(StartError::invalid)?;
        self.options.advertise = name.parse().ok();
        match self.options.advertise {
            Some(_) => self.check_reachable().map(|()| None),
            None => Ok(Some(name)),
        }
    }

    fn check_reachable(&self) -> Result<(), StartError> {
        let here = self.options.advertise.unwrap_or(self.options.address);
        if here.ip().is_unspecified() { Err(StartError::unspecified(here)) } else { Ok(()) }
    }
}

/// Resolves `name`. Returns the first address that this host can bind, or else the first one, and whether the name seems to have no other hosts.
async fn local_address(network: &dyn Network, name: &str) -> Option<(SocketAddr, bool)> {
    let found = resolve_all(network, name).await.ok()?;
    let is_alone = |own: &SocketAddr| found.iter().all(|it| it == own || it.is_ipv4() != own.is_ipv4());
    for address in found.iter().filter(|_| found.len() > 1) {
        if network.listen(SocketAddr::new(address.ip(), 0)).await.is_ok() {
            return Some((*address, is_alone(address)));
        }
    }
    found.first().map(|address| (*address, is_alone(address)))
}

/// Opens the directory of a node that starts.
fn find(
    storage: Storage,
    must_exist: bool,
    seeds: Vec<String>,
    environment: &Environment,
) -> Result<Found, StartError> {
    let Some(location) = storage.repairable()? else {
        return open(storage, must_exist, |it| Directory::open(it, environment.clone())).map(Found::Intact);
    };
    match open(storage, must_exist, |_| Directory::open_verified(&location, environment.clone())) {
        Ok(directory) => Ok(Found::Intact(directory)),
        Err(error) => Repair::after(error, location, seeds, environment).map(Found::Damaged),
    }
}

/// With `must_exist`, a directory without a node is an error, and no file is created in it.
fn open(
    storage: Storage,
    must_exist: bool,
    open: impl FnOnce(Storage) -> Result<Directory, StartError>,
) -> Result<Directory, StartError> {
    let path = storage.directory().map(Path::to_owned);
    let missing = || StartError::Missing(path.clone().unwrap_or_else(|| "the `MemoryStorage`".into()));
    if must_exist && path.as_ref().is_some_and(|path| has_no_node(path, &storage)) {
        return Err(missing());
    }
    let directory = open(storage)?;
    if must_exist && directory.record.node_identity.is_none() && directory.record.joining()?.is_none() {
        return Err(missing());
    }
    Ok(directory)
}

/// Whether the directory is missing, or has no file that can belong to a node. If it can't be listed, opening it reports why.
fn has_no_node(directory: &Path, storage: &Storage) -> bool {
    // A replaced store may give its files any name.
    let has_replaced_store = storage.log.is_some() || storage.snapshots.is_some();
    let is_foreign = |name: OsString| {
        name == "lost+found"
            || !(has_replaced_store || ["identity", "log", "snapshot"].iter().any(|it| name == *it))
    };
    !directory.exists()
        || directory
            .read_dir()
            .is_ok_and(|mut all| all.all(|it| it.is_ok_and(|it| is_foreign(it.file_name()))))
}
