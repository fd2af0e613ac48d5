//! `snapshot restore` and `snapshot status`, with the flags of etcdutl.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::builder::BoolishValueParser;
use clap::{Args, Subcommand};
use synod::backup::{self, BackupError, Inspection};
use synod::internal::{Founders, create_from_hosts, restore_founder};
use synod::{Config, RecoveryOptions, State as _};
use synod_etcd::internal::{
    HashCheck, Summary, read_etcd_snapshot, read_snapshot, sha256, short_cluster_id, skip_revisions,
};
use synod_etcd::{Etcd, Options};

use crate::directory::DataDirectory;
use crate::flags::DEFAULT_TOKEN;
use crate::status::Format;
use crate::url::{self, Url};

const FOREIGN: &str = "it is neither a snapshot of etcd or synod-etcd, nor a backup of synodctl";
/// The flags of etcdutl and etcdctl that take no value.
const SWITCHES: [&str; 4] =
    ["--mark-compacted", "--skip-hash-check", "--debug", "--insecure-skip-tls-verify"];

#[derive(Subcommand)]
pub(crate) enum Snapshot {
    /// Make a data directory from a snapshot of etcd or synod-etcd, or from a file of `synodctl backup`. Run it for each member, with the same
    /// file, --initial-cluster and token.
    ///
    /// The flags are those of etcdutl. Without --initial-cluster, this restores a single member, which the
    /// others can then join. The cluster's id follows from the file, the members and the token. So use a new
    /// token for each restore of the same file. Otherwise the members from the earlier restore refuse the new
    /// ones, but only those that they have met.
    ///
    /// A truncated or damaged file is refused. After a failed or killed restore, no node starts on the
    /// directory until a restore succeeds. But a restore that is killed before it has created a file leaves
    /// no trace, so check the exit status.
    ///
    /// Unless the file is from etcd, the revision jumps to the time since 2026 in units of 10 microseconds.
    /// It then has at most 14 digits, unless the data already has a higher one. A small key takes more of the
    /// quota than in etcd, and the restore warns if the data exceeds the default.
    #[command(args_override_self = true)]
    Restore(Box<Restore>),
    /// Verify such a file, and print its hash, its revision, the number of its records and its size.
    #[command(args_override_self = true)]
    Status {
        file: PathBuf,
        /// The format of the output.
        #[arg(long, short, env = "ETCDCTL_WRITE_OUT", value_name = "FORMAT", default_value = "simple")]
        write_out: Format,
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
    /// All members, as NAME=URL,NAME=URL [default: only this one]
    #[arg(long, value_name = "MEMBERS")]
    initial_cluster: Option<String>,
    /// Tells the new cluster from others with the same file and members.
    #[arg(long, value_name = "TOKEN", default_value = DEFAULT_TOKEN)]
    initial_cluster_token: String,
    /// Raise the revision of etcd's snapshot by this much. That of synod-etcd's is always raised.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    bump_revision: u64,
    /// Count all earlier revisions as compacted. It goes with --bump-revision.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    mark_compacted: Option<bool>,
    /// Accept a file of etcd without the right SHA-256, such as a copy of member/snap/db.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    skip_hash_check: Option<bool>,
    /// Continue this far ahead of the clock, because an earlier one was ahead.
    #[arg(long, default_value = "0s", value_name = "TIME", value_parser = humantime::parse_duration)]
    clock_offset: Duration,
    /// Not needed: the node takes its URL from its own flags, and its log is in the data directory.
    #[arg(
        long = "initial-advertise-peer-urls",
        short_alias = 'w',
        alias = "write-out",
        value_name = "VALUE"
    )]
    #[arg(visible_aliases = ["wal-dir", "initial-memory-map-size"])]
    unused_values: Vec<String>,
    #[command(flatten)]
    unused: ClientFlags,
}

/// The global flags of etcdctl, which scripts pass to all of its commands.
#[derive(Args)]
pub(crate) struct ClientFlags {
    #[arg(long, hide = true, aliases = ["cacert", "cert", "key", "user", "password", "dial-timeout", "command-timeout"])]
    endpoints: Vec<String>,
    #[arg(long, hide = true, alias = "insecure-skip-tls-verify", num_args = 0..=1, require_equals = true)]
    debug: Vec<String>,
}

/// Moves `snapshot` and its subcommand in front of their flags, which etcdutl takes anywhere. The first word is the program.
pub(crate) fn with_command_first(mut words: Vec<OsString>) -> Vec<OsString> {
    let takes_value = |word: &str| {
        word.starts_with('-')
            && !word.contains('=')
            && !SWITCHES.contains(&word)
            && !Format::is_joined_to_flag(word)
    };
    let (mut is_value, mut positions) = (false, Vec::new());
    for (at, word) in words.iter().map(|it| it.to_string_lossy()).enumerate().skip(1) {
        positions.extend((!is_value && !word.starts_with('-')).then_some(at));
        is_value = !is_value && takes_value(&word);
    }
    let word = |at: usize| words.get(at).and_then(|it| it.to_str());
    if let [first, second, ..] = positions[..]
        && word(first) == Some("snapshot")
        && matches!(word(second), Some("restore" | "status"))
    {
        let command = [words.remove(second), words.remove(first)];
        words.splice(1..1, command.into_iter().rev());
    }
    words
}

/// Finds the directory of a restore in a command line that clap has refused.
pub(crate) fn directory_in(words: &[OsString]) -> Option<PathBuf> {
    let words = Vec::from_iter(words.iter().map(|it| it.to_string_lossy()));
    let parts =
        Vec::from_iter(words.iter().flat_map(|it| it.splitn(if it.starts_with("--") { 2 } else { 1 }, '=')));
    let value = |flag| parts.windows(2).rfind(|it| it.first() == Some(&flag))?.last().copied();
    let named = || format!("{}.etcd", value("--name").unwrap_or("default")).into();
    parts
        .windows(2)
        .any(|it| it == ["snapshot", "restore"])
        .then(|| value("--data-dir").map_or_else(named, Into::into))
}

impl Snapshot {
    /// Returns the report.
    pub(crate) fn run(&self) -> anyhow::Result<String> {
        match self {
            Self::Restore(it) => it.run().with_context(|| format!("cannot restore {}", it.file.display())),
            Self::Status { file, write_out, .. } => {
                Ok(write_out.show(verify(file).with_context(|| format!("cannot verify {}", file.display()))?))
            }
        }
    }
}

impl Restore {
    fn run(&self) -> anyhow::Result<String> {
        let directory = self.data_dir.clone().unwrap_or_else(|| format!("{}.etcd", self.name).into());
        let cluster = DataDirectory::restore(&directory, |member, temporary| self.fill(member, temporary))?;
        Ok(format!("restored the snapshot in {}, for the cluster {cluster:x}", directory.display()))
    }

    /// Returns the id of the new cluster.
    fn fill(&self, member: &Path, temporary: &Path) -> anyhow::Result<u64> {
        let listed = self.initial_cluster.iter().flat_map(|it| it.split(',')).filter(|it| !it.is_empty());
        let members: Result<BTreeMap<String, Url>, _> = listed.rev().map(url::named).collect();
        let members = members.ok().filter(|it| it.is_empty() || it.contains_key(&self.name));
        let members = members.with_context(|| {
            format!("--initial-cluster must be like NAME=URL,NAME=URL, and list {:?}", self.name)
        })?;
        let converted = self.read()?.map(|(state, hosts)| convert(&state, &hosts, temporary)).transpose()?;
        let file = converted.unwrap_or_else(|| self.file.clone());
        let founders = (members.len() > 1).then(|| self.founders(&file, &members)).transpose()?;
        let mut options = RecoveryOptions::default();
        options.clock_offset = self.clock_offset;
        let restored = match founders {
            Some(founders) => restore_founder(&file, member, &options, &founders),
            None => backup::restore_with(file, member, &options, |_, _| ()),
        };
        let cluster = short_cluster_id(restored.map_err(explain)?.place.cluster.0);
        if members.len() > 1 {
            tracing::info!(
                "restore the same file on the other members; the cluster needs a majority of them"
            );
        }
        Ok(cluster)
    }

    /// The state, and the hosts of its cluster if that ran Synod. `None` unless the file is a snapshot.
    fn read(&self) -> anyhow::Result<Option<(Etcd, Vec<u8>)>> {
        if let Some(snapshot) = read_snapshot(&self.file)? {
            return Ok(Some(snapshot));
        }
        let check = if self.skip_hash_check == Some(true) { HashCheck::Never } else { HashCheck::Always };
        let Some(mut state) = read_etcd_snapshot(File::open(&self.file)?, check)? else {
            return Ok(None);
        };
        ensure!(
            (self.bump_revision > 0) == (self.mark_compacted == Some(true)),
            "--bump-revision and --mark-compacted need each other"
        );
        let needed = skip_revisions(&mut state, self.bump_revision).context("--bump-revision is too high")?;
        if needed >= Options::default().quota_bytes {
            tracing::warn!(
                "the data takes {needed} bytes of the quota; start the nodes with a higher --quota-backend-bytes"
            );
        }
        Ok(Some((state, Vec::new())))
    }

    /// The hash covers the converted state, so hosts in one cluster have the same data even if their programs or flags differ.
    fn founders(&self, backup: &Path, members: &BTreeMap<String, Url>) -> anyhow::Result<Founders> {
        let Inspection::Backup(info) = backup::inspect(backup, |_, _| ()).map_err(explain)? else {
            bail!(FOREIGN)
        };
        let addresses = Vec::from_iter(members.values().map(|it| it.address.clone()));
        let (term, index, token) = (info.last.term.get(), info.last.index.get(), &self.initial_cluster_token);
        let head = format!("{:x} {term} {index} {} {token}\n", info.cluster.0, addresses.join(","));
        let hash = sha256(head.as_bytes().chain(backup::read_state(backup, None)?))?;
        Ok(Founders {
            hash: hash.as_ref().iter().take(16).fold(0, |hash, byte| hash << 8 | u128::from(*byte)),
            members: addresses,
            own: members.keys().take_while(|it| **it != self.name).count(),
        })
    }
}

/// Writes one of Synod's backups into the directory.
fn convert(state: &Etcd, hosts: &[u8], directory: &Path) -> anyhow::Result<PathBuf> {
    let (file, mut protocol) = (directory.join("backup"), synod::Protocol::Raft);
    let mut config = Config::from_env()?;
    config.data = Some(directory.to_owned());
    drop(config.builder(Etcd::default())?.options(|it| protocol = it.protocol));
    create_from_hosts(&file, state, protocol, hosts)?;
    Ok(file)
}

fn verify(file: &Path) -> anyhow::Result<Summary> {
    if let Some(summary) = Summary::of_etcd(File::open(file)?)? {
        return Ok(summary);
    }
    let mut state = Etcd::default();
    match read_snapshot(file)? {
        Some((read, _)) => state = read,
        None => {
            ensure!(
                matches!(backup::inspect(file, |_, _| ()).map_err(explain)?, Inspection::Backup(_)),
                FOREIGN
            );
            state.restore(&mut backup::read_state(file, None)?)?;
        }
    }
    Ok(Summary::of(&state, file.metadata()?.len()))
}

fn explain(error: BackupError) -> anyhow::Error {
    if matches!(error, BackupError::NotABackup(_)) { anyhow::anyhow!(FOREIGN) } else { error.into() }
}
