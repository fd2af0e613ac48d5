//! Backups, restores, and what can be checked offline.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use indicatif::HumanBytes;
use serde_json::{Value, json};
use synod::RecoveryOptions;
use synod::backup::{self, BackupInfo, DirectoryInfo, Inspection};
use synod::groups::Groups;
use synod::membership::configuration::Member;
use synod::transport::ids::{NodeId, Position};

use crate::connect::Options;
use crate::output::{self, Format, Progress, date};
use crate::stream;

#[derive(clap::Args)]
pub(crate) struct Clock {
    /// Accept a backup from the future: the leader's clock was ahead, and this host's is right.
    #[arg(long)]
    ignore_backup_time: bool,
    /// Continue this far ahead of the clock, because one that was ahead has made Snowflake ids or restored the lost cluster.
    #[arg(long, default_value = "0s", value_name = "TIME", value_parser = humantime::parse_duration)]
    clock_offset: Duration,
}

pub(crate) async fn take(options: &Options, file: &Path) -> Result<()> {
    let admin = options.admin()?;
    let write = async |file: &Path| {
        let progress = Progress::new("backing up")?;
        // Ask for progress only if it is shown, because computing the total costs the leader extra work.
        Ok(match progress.is_visible() {
            true => admin.backup_with_progress(file, |done, total| progress.set(done, total)).await?,
            false => admin.backup(file).await?,
        })
    };
    let is_piped = stream::is_standard(file);
    let backup = async { if is_piped { stream::to_stdout(write).await } else { write(file).await } };
    let info = stream::until_signal("the backup", backup).await?;
    let groups = match info.groups {
        0 => String::new(),
        1 => format!(", and {} of 1 group", HumanBytes(info.group_bytes)),
        count => format!(", and {} of {count} groups", HumanBytes(info.group_bytes)),
    };
    let contents = format!("{} through entry {}{groups}", HumanBytes(info.state_bytes), info.last.index);
    match is_piped {
        true => writeln!(io::stderr(), "wrote {contents}").context("writing to the standard error"),
        false => output::line(&format!("wrote {}: {contents}", file.display())),
    }
}

pub(crate) async fn restore(file: &Path, directory: &Path, clock: Clock) -> Result<()> {
    let directory = &node_directory(directory);
    let (target, mut options) = (directory.clone(), RecoveryOptions::default());
    (options.ignore_backup_time, options.clock_offset) = (clock.ignore_backup_time, clock.clock_offset);
    let restored = with_input(file, move |file| {
        let progress = Progress::new("verifying and restoring")?;
        Ok(backup::restore_with(file, target, &options, |done, total| progress.set(done, total))?)
    })
    .await
    .inspect_err(|_| backup::reserve_directory(directory))?;
    let (id, cluster) = (restored.place.id, restored.place.cluster.0);
    output::line(&format!(
        "restored through entry {} into {}, as node {id} of the new cluster {cluster:x}",
        restored.last.index,
        directory.display()
    ))?;
    output::line(
        "Start this node, and the others with empty data directories, without waiting for it. Never start a node of the old cluster again.",
    )?;
    output::line(
        "If your programs use locks, run `synodctl resume-locks` then. No lock is granted before that, unless `max_lock_ttl` is set.",
    )
}

pub(crate) async fn restore_group(groups: Groups, name: String, file: &Path) -> Result<()> {
    let restore = async |file: &Path| {
        let progress = Progress::new("restoring")?;
        Ok(groups.restore(&name, file, |done, total| progress.set(done, total)).await?)
    };
    let from_stream = async { restore(&stream::Spooled::from(file).await?.path).await };
    let group = match stream::is_stream(file) {
        true => stream::until_signal("the restore", from_stream).await?,
        false => restore(file).await?,
    };
    output::line(&format!(
        "group \"{name}\" is restored with id {}; its clients must open it again",
        group.id
    ))
}

pub(crate) async fn declare_lost(options: &Options, node: &str) -> Result<()> {
    let remote = options.only(node)?.connect();
    Progress::during("asking the node", remote.declare_lost(node, options.timeout)).await?;
    output::line(&format!(
        "{node} no longer waits for the lost cluster. Never start a node of that cluster again."
    ))
}

pub(crate) async fn resume_locks(options: &Options, after: Duration) -> Result<()> {
    Progress::during("asking the leader", options.admin()?.resume_locks(after)).await?;
    output::line(&format!(
        "if grants of locks were suspended, they resume in {}",
        humantime::format_duration(after)
    ))
}

pub(crate) async fn inspect(path: &Path, format: Format) -> Result<()> {
    let found = read(path).await?;
    let fields = match &found {
        Inspection::Backup(info) => backup_fields(info),
        Inspection::Directory(info) => directory_fields(info),
        _ => bail!("this version can't describe {}", path.display()),
    };
    if format.json {
        output::json(&Value::Object(
            fields.into_iter().map(|(key, value)| (key.to_owned(), value)).collect(),
        ))?;
    } else {
        output::table(fields.iter().flat_map(|(key, value)| rows(key, value)))?;
    }
    require_intact(path, &found)
}

pub(crate) async fn verify(path: &Path) -> Result<()> {
    require_intact(path, &read(path).await?)?;
    let name = if stream::is_standard(path) { Path::new("the standard input") } else { path };
    output::line(&format!("{} is intact", name.display()))
}

async fn read(path: &Path) -> Result<Inspection> {
    with_input(&node_directory(path), |path| {
        let progress = Progress::new("verifying")?;
        Ok(backup::inspect(path, |done, total| progress.set(done, total))?)
    })
    .await
}

/// `synod-etcd` keeps its node in the subdirectory `member`, and marks that with a plain file `snap`.
fn node_directory(path: &Path) -> PathBuf {
    let member = path.join("member");
    if member.join("snap").is_file() { member } else { path.to_owned() }
}

/// Calls `read` with this path, or with a copy if it is a stream.
async fn with_input<T: Send + 'static>(
    path: &Path,
    read: impl FnOnce(&Path) -> Result<T> + Send + 'static,
) -> Result<T> {
    if !stream::is_stream(path) {
        return read(path);
    }
    let from_stream = async {
        let copy = stream::Spooled::from(path).await?;
        let path = copy.path.clone();
        tokio::task::spawn_blocking(move || read(&path)).await?
    };
    stream::until_signal("reading the backup", from_stream).await
}

fn require_intact(path: &Path, found: &Inspection) -> Result<()> {
    if let Inspection::Directory(info) = found {
        ensure!(
            info.problems.is_empty(),
            "{} is not intact: {}",
            path.display(),
            info.problems.join(". Also, ")
        );
    }
    Ok(())
}

fn backup_fields(info: &BackupInfo) -> Vec<(&'static str, Value)> {
    vec![
        ("kind", json!("backup")),
        ("cluster", json!(format!("{:x}", info.cluster.0))),
        ("taken", json!(date(info.taken))),
        ("last_entry", position(info.last)),
        ("state_bytes", json!(info.state_bytes)),
        ("groups", json!(info.groups)),
        ("group_bytes", json!(info.group_bytes)),
    ]
}

fn directory_fields(info: &DirectoryInfo) -> Vec<(&'static str, Value)> {
    let members = info.members.iter().flat_map(|members| {
        members.iter().map(|(id, member): (NodeId, &Member)| {
            let node = info.names.get(&member.store.0).cloned().unwrap_or_else(|| member.address.to_string());
            // A restored node has no address before its first start.
            let node = (member.address.port() != 0).then_some(node);
            json!({ "id": id.get(), "node": node, "role": if members.votes(id) { "voter" } else { "learner" } })
        })
    });
    vec![
        ("kind", json!("data directory")),
        ("cluster", json!(info.identity.map(|it| format!("{:x}", it.cluster.0)))),
        ("id", json!(info.identity.map(|it| it.id.get()))),
        ("incarnation", json!(info.incarnation.get())),
        ("members", members.collect()),
        ("last_entry", json!(info.last.map(position))),
        ("committed", json!(info.committed.get())),
        ("snapshot", json!(info.snapshot.map(|(at, _)| position(at)))),
        ("snapshot_bytes", json!(info.snapshot.map(|(_, bytes)| bytes))),
        ("group_snapshots", json!(info.group_snapshots)),
        ("torn_bytes", json!(info.torn_bytes)),
        ("problems", json!(info.problems)),
    ]
}

fn position(at: Position) -> Value {
    json!({ "term": at.term.get(), "index": at.index.get() })
}

/// One row for each element of a list.
fn rows(key: &str, value: &Value) -> Vec<[String; 2]> {
    let values =
        value.as_array().filter(|it| !it.is_empty()).map_or(std::slice::from_ref(value), Vec::as_slice);
    let keys = [key.replace('_', " ")].into_iter().chain(std::iter::repeat(String::new()));
    keys.zip(values).map(|(key, value)| [key, plain(value)]).collect()
}

fn plain(value: &Value) -> String {
    match value {
        Value::Null | Value::Array(_) => "none".to_owned(),
        Value::String(text) => text.clone(),
        Value::Object(fields) => {
            Vec::from_iter(fields.iter().map(|(key, value)| format!("{key} {}", plain(value)))).join(", ")
        }
        other => other.to_string(),
    }
}
