//! Backups, restores, and what can be checked offline.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use indicatif::HumanBytes;
use serde_json::{Value, json};
use synod::backup::{self, BackupInfo, DirectoryInfo, Inspection};
use synod::membership::configuration::Member;
use synod::transport::ids::{NodeId, Position};
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows::{ctrl_break, ctrl_c};

use crate::connect::Options;
use crate::output::{self, Format, Progress, date};

pub(crate) async fn take(options: &Options, file: &Path) -> Result<()> {
    let (admin, progress) = (options.admin()?, Progress::new("backing up")?);
    #[cfg(windows)]
    let (mut interrupt, mut terminate) = (ctrl_c()?, ctrl_break()?);
    #[cfg(unix)]
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let backup = async {
        // The total costs the leader extra work.
        match progress.is_visible() {
            true => admin.backup_with_progress(file, |done, total| progress.set(done, total)).await,
            false => admin.backup(file).await,
        }
    };
    // Dropping the backup removes its temporary file.
    let info = tokio::select! {
        info = backup => info?,
        _ = interrupt.recv() => bail!("the backup was interrupted"),
        _ = terminate.recv() => bail!("the backup was terminated"),
    };
    drop(progress);
    let groups = match info.groups {
        0 => String::new(),
        1 => format!(", and {} of 1 group", HumanBytes(info.group_bytes)),
        count => format!(", and {} of {count} groups", HumanBytes(info.group_bytes)),
    };
    let (file, size) = (file.display(), HumanBytes(info.state_bytes));
    output::line(&format!("wrote {file}: {size} through entry {}{groups}", info.last.index))
}

pub(crate) fn restore(file: &Path, directory: &Path) -> Result<()> {
    let progress = Progress::new("verifying and restoring")?;
    let restored = backup::restore(file, directory, |done, total| progress.set(done, total))?;
    drop(progress);
    let (id, cluster) = (restored.place.id, restored.place.cluster.0);
    output::line(&format!(
        "restored through entry {} into {}, as node {id} of the new cluster {cluster:x}",
        restored.last.index,
        directory.display()
    ))?;
    output::line(
        "Start this node, then the others with empty data directories. Never start a node of the old cluster again.",
    )
}

pub(crate) fn inspect(path: &Path, format: Format) -> Result<()> {
    let found = read(path)?;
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

pub(crate) fn verify(path: &Path) -> Result<()> {
    require_intact(path, &read(path)?)?;
    output::line(&format!("{} is intact", path.display()))
}

fn read(path: &Path) -> Result<Inspection> {
    let progress = Progress::new("verifying")?;
    Ok(backup::inspect(path, |done, total| progress.set(done, total))?)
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
            let node = Some(node).filter(|_| member.address.port() != 0);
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
