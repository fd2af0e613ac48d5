//! `snapshot restore` and `snapshot status`, with the flags of etcdutl.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use synod::backup::{self, BackupError, Inspection};
use synod::{Config, RecoveryOptions};
use synod_etcd::Etcd;
use synod_etcd::internal::{read_snapshot, short_cluster_id};

use crate::joining::has_data;
use crate::markers::{Marker, RESTORED};
use crate::url::{self, Url};

const FOREIGN: &str = "it is no snapshot of synod-etcd; if it is one of etcd, restore it with etcdutl, and run `synod-etcd import`";

#[derive(Subcommand)]
pub(crate) enum Snapshot {
    /// Make a data directory from a file of `etcdctl snapshot save` or `synodctl backup`. Run it for each member, with the same --initial-cluster.
    Restore(Box<Restore>),
    /// Verify such a file.
    Status {
        file: PathBuf,
        #[command(flatten)]
        unused: ClientFlags,
    },
}

#[derive(Args)]
pub(crate) struct Restore {
    file: PathBuf,
    /// This member's name.
    #[arg(long, default_value = "default")]
    name: String,
    /// The new data directory [default: NAME.etcd]
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// All members. The one whose name sorts first gets the data, and the others copy it when they start.
    #[arg(long, value_name = "MEMBERS")]
    initial_cluster: Option<String>,
    /// Continue this far ahead of the clock, because an earlier one was ahead.
    #[arg(long, default_value = "0s", value_name = "TIME", value_parser = humantime::parse_duration)]
    clock_offset: Duration,
    /// Not needed: the node takes these from its own flags, and the revision is always raised.
    #[arg(long = "initial-advertise-peer-urls", value_name = "VALUE")]
    #[arg(visible_aliases = ["initial-cluster-token", "wal-dir", "initial-memory-map-size", "bump-revision"])]
    unused_values: Vec<String>,
    /// Not needed: earlier revisions always count as compacted, and the hash is always checked.
    #[arg(long = "mark-compacted", visible_alias = "skip-hash-check", value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    unused_switches: Vec<String>,
    #[command(flatten)]
    unused: ClientFlags,
}

/// The global flags of etcdctl, which scripts pass to all of its commands.
#[derive(Args)]
pub(crate) struct ClientFlags {
    #[arg(long, short, hide = true)]
    #[arg(aliases = ["endpoints", "cacert", "cert", "key", "user", "password", "dial-timeout", "command-timeout"])]
    write_out: Vec<String>,
}

/// Keeps a new node from starting on this directory, and returns whether it is empty. A script may go on after a restore has failed.
pub(crate) fn reserve(directory: &Path) -> anyhow::Result<bool> {
    let mut names = directory.read_dir().into_iter().flatten().flatten().map(|it| it.file_name());
    let is_empty = names.all(|it| it == RESTORED || it == "lost+found");
    let marker = Marker::new(directory, RESTORED);
    if is_empty || (!has_data(directory) && marker.read()?.is_none()) {
        marker.write("")?;
    }
    Ok(is_empty)
}

/// Finds the directory of a restore in a command line that clap has refused.
pub(crate) fn directory_in(words: &[String]) -> Option<PathBuf> {
    let parts =
        Vec::from_iter(words.iter().flat_map(|it| it.splitn(if it.starts_with("--") { 2 } else { 1 }, '=')));
    let value = |flag| parts.iter().copied().skip_while(|it| *it != flag).nth(1);
    let directory =
        value("--data-dir").map(Into::into).or(value("--name").map(|it| format!("{it}.etcd").into()));
    directory.filter(|_| value("snapshot") == Some("restore"))
}

impl Snapshot {
    /// Returns the report.
    pub(crate) fn run(&self) -> anyhow::Result<String> {
        match self {
            Self::Restore(it) => it.run().with_context(|| format!("cannot restore {}", it.file.display())),
            Self::Status { file, .. } => verify(file)
                .map(|(report, _)| report)
                .with_context(|| format!("cannot verify {}", file.display())),
        }
    }
}

impl Restore {
    fn run(&self) -> anyhow::Result<String> {
        let directory = self.data_dir.clone().unwrap_or_else(|| format!("{}.etcd", self.name).into());
        let listed = self.initial_cluster.iter().flat_map(|it| it.split(',')).filter(|it| !it.is_empty());
        let members: Result<BTreeMap<String, Url>, _> = listed.rev().map(url::named).collect();
        let members = members.ok().filter(|it| it.is_empty() || it.contains_key(&self.name));
        let (marker, first) =
            (Marker::new(&directory, RESTORED), members.as_ref().and_then(|it| it.keys().next().cloned()));
        let is_empty = reserve(&directory)?;
        let mut members = members.with_context(|| {
            format!("--initial-cluster must be like NAME=URL,NAME=URL, and list {:?}", self.name)
        })?;
        // Each restore makes a cluster of its own, so only one member may have the data.
        if let Some(first) = first.filter(|it| *it != self.name) {
            ensure!(is_empty, "{} is not empty", directory.display());
            let (_, cluster) = verify(&self.file)?;
            members.remove(&self.name);
            let peers = Vec::from_iter(members.into_values().map(|it| it.address));
            marker.write(&format!("{cluster} {}", peers.join(",")))?;
            return Ok(format!(
                "this member will copy the data from {first}, so restore the snapshot there too"
            ));
        }
        let converted =
            read_snapshot(&self.file)?.map(|(state, _)| self.convert(&state, &directory)).transpose()?;
        let file = converted.as_ref().map_or(self.file.clone(), |it| it.path().join("backup"));
        let mut options = RecoveryOptions::default();
        options.clock_offset = self.clock_offset;
        // From here on, the restore reserves the directory itself.
        if !has_data(&directory) {
            marker.remove()?;
        }
        backup::restore_with(file, &directory, &options, |_, _| ()).map_err(explain)?;
        Ok(format!("restored the snapshot in {}", directory.display()))
    }

    /// Writes one of Synod's backups. A container may have few writable directories, and the data directory must stay empty.
    fn convert(&self, state: &Etcd, directory: &Path) -> anyhow::Result<tempfile::TempDir> {
        let mut protocol = synod::Protocol::Raft;
        let mut config = Config::from_env()?;
        config.data = Some(directory.to_owned());
        drop(config.builder(Etcd::default())?.options(|it| protocol = it.protocol));
        let mut failures = Vec::new();
        for place in [directory.with_file_name("."), self.file.with_file_name("."), std::env::temp_dir()] {
            let attempt = || {
                let temporary = tempfile::tempdir_in(&place)?;
                backup::create(temporary.path().join("backup"), state, protocol)?;
                anyhow::Ok(temporary)
            };
            match attempt() {
                Ok(temporary) => return Ok(temporary),
                Err(error) => failures.push(error.to_string()),
            }
        }
        bail!("there is no room for a temporary copy; set TMPDIR: {}", failures.join("; "))
    }
}

/// Returns a report, and the id of the file's cluster.
fn verify(file: &Path) -> anyhow::Result<(String, u64)> {
    if let Some((_, it)) = read_snapshot(file)? {
        return Ok((format!("the snapshot is intact, and has revision {}", it.revision), it.cluster_id));
    }
    match backup::inspect(file, |_, _| ()).map_err(explain)? {
        Inspection::Backup(it) => Ok(("the backup is intact".to_owned(), short_cluster_id(it.cluster.0))),
        _ => bail!(FOREIGN),
    }
}

fn explain(error: BackupError) -> anyhow::Error {
    if matches!(error, BackupError::NotABackup(_)) { anyhow::anyhow!(FOREIGN) } else { error.into() }
}
