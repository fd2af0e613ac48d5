//! Reads the traces of a run and checks that they are complete.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use synod_transport::trace::{Line, LineGroup, Value, groups, read};

/// The trace of the clients, next to those of the nodes.
pub(super) const CLIENTS: &str = "clients.ndjson";
/// The trace of everything that was done to the nodes, which they cannot record themselves.
pub(super) const FAULTS: &str = "faults.ndjson";

/// The contents of a file.
#[derive(Default)]
struct Held {
    lines: usize,
    steps: usize,
    /// The process was killed in the middle of a line or a step.
    cut: bool,
}

/// Creates the folder and removes the traces of an earlier run. Fails if something else has one of their names.
pub(super) fn clear(folder: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("trace: {}", folder.display()))?;
    let others = [CLIENTS, FAULTS].map(|name| folder.join(name));
    let mut found = files(folder)?;
    found.extend(others.into_iter().filter(|file| file.symlink_metadata().is_ok()));
    for file in &found {
        let is_ours = is_trace(file).with_context(|| format!("reading {}", file.display()))?;
        ensure!(
            is_ours,
            "{} is not a trace; move it away, or choose another folder with --trace",
            file.display()
        );
    }
    for file in found {
        fs::remove_file(&file).with_context(|| format!("removing {}", file.display()))?;
    }
    Ok(())
}

/// Whether this is a regular file that begins like a trace. That of a node that was killed at once is empty.
fn is_trace(file: &Path) -> std::io::Result<bool> {
    if !file.symlink_metadata()?.is_file() {
        return Ok(false);
    }
    let first = read(BufReader::new(File::open(file)?)).next();
    Ok(first
        .is_none_or(|line| line.is_ok_and(|line| line.event == "Start" && line.get("unix_nanos").is_some())))
}

/// Reads every trace and prints a summary. Returns an error if one is malformed, or if more traces are incomplete than
/// nodes were killed.
pub(super) fn read_all(folder: &Path, killed: usize) -> anyhow::Result<()> {
    let files = files(folder)?;
    let (mut lines, mut steps, mut cut) = (0, 0, 0);
    for file in &files {
        let held = read_one(file).with_context(|| format!("trace: {}", file.display()))?;
        ensure!(held.steps > 0, "trace: {} contains no step", file.display());
        lines += held.lines;
        steps += held.steps;
        cut += usize::from(held.cut);
    }
    ensure!(!files.is_empty(), "no node wrote a trace to {}", folder.display());
    ensure!(cut <= killed, "{cut} traces are incomplete, but only {killed} nodes were killed");
    let text =
        format!("{} files, {lines} lines, {steps} steps, {cut} cut off when a node was killed", files.len());
    println!("  {:<22}{text}, in {}", "traces", folder.display());
    let clients = folder.join(CLIENTS);
    let operations = read_clients(&clients).with_context(|| format!("trace: {}", clients.display()))?;
    println!("  {:<22}{operations} operations, in {}", "clients' trace", clients.display());
    Ok(())
}

/// Counts the operations and checks that each begins and ends.
fn read_clients(file: &Path) -> anyhow::Result<usize> {
    let mut operations: Vec<bool> = Vec::new();
    let lines: Vec<Line> = read(BufReader::new(File::open(file)?)).collect::<Result<_, _>>()?;
    let start = lines.first().context("the file is empty")?;
    ensure!(start.event == "Start" && start.get("unix_nanos").is_some(), "it begins with {start:?}");
    for line in lines.iter().skip(1) {
        let number = line.get("operation").and_then(Value::as_number).context("no operation")?;
        let number = usize::try_from(number)?;
        let count = operations.len();
        match (&*line.event, operations.get_mut(number)) {
            ("Invoke", None) if number == count => operations.push(true),
            ("Complete", Some(open)) if *open => *open = false,
            _ => bail!("out of place: {line:?}"),
        }
    }
    ensure!(operations.iter().all(|open| !open), "an operation has no end");
    Ok(operations.len())
}

fn read_one(file: &Path) -> anyhow::Result<Held> {
    let mut held = Held::default();
    for group in groups(read(BufReader::new(File::open(file)?))) {
        match group {
            Ok(LineGroup::Alone(_)) => held.lines += 1,
            Ok(LineGroup::Step { effects, end, .. }) => {
                ensure!(end.event == "Ready", "a node failed: {end:?}");
                held.lines += 2 + effects.len();
                held.steps += 1;
            }
            Err(error) if error.is_cut() => held.cut = true,
            Err(error) => bail!(error),
        }
    }
    Ok(held)
}

/// The traces of nodes in a folder, ordered by name.
fn files(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).with_context(|| format!("trace: {}", folder.display()))?;
    let mut files = entries.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<Vec<_>>>()?;
    files.retain(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with("node-") && name.contains(".life-") && name.ends_with(".ndjson")
    });
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_traces_of_an_earlier_run_are_removed() {
        let folder = tempfile::tempdir().expect("a folder");
        for name in ["node-1.life-1.ndjson", CLIENTS, "notes.txt"] {
            fs::write(folder.path().join(name), "").expect("a file");
        }
        clear(folder.path()).expect("a folder that can be written");
        let left = fs::read_dir(folder.path()).expect("the folder").map(|it| it.expect("a file").file_name());
        assert_eq!(left.collect::<Vec<_>>(), ["notes.txt"]);
    }

    #[test]
    fn foreign_files_and_links_with_the_names_of_traces_stay() {
        let folder = tempfile::tempdir().expect("a folder");
        let [clients, link] = [CLIENTS, "node-1.life-1.ndjson"].map(|name| folder.path().join(name));
        fs::write(&clients, "{\"name\":\"Example Ltd\"}\n").expect("a file");
        assert!(clear(folder.path()).is_err() && clients.exists());
        fs::write(&clients, "{\"at\":0,\"node\":0,\"event\":\"Start\",\"unix_nanos\":9}\n").expect("a file");
        std::os::unix::fs::symlink("elsewhere", &link).expect("a link");
        assert!(clear(folder.path()).is_err() && link.is_symlink());
        fs::remove_file(link).expect("our link");
        assert!(clear(folder.path()).is_ok() && !clients.exists());
    }

    #[test]
    fn incomplete_client_traces_are_rejected() {
        let folder = tempfile::tempdir().expect("a folder");
        let read = |lines: &[&str]| {
            let path = folder.path().join(CLIENTS);
            fs::write(&path, lines.join("\n") + "\n").expect("a file");
            read_clients(&path).map_err(|error| error.to_string())
        };
        let start = r#"{"at":0,"node":0,"event":"Start","unix_nanos":9}"#;
        let invoke = r#"{"at":1,"node":0,"event":"Invoke","client":0,"operation":0}"#;
        let complete = r#"{"at":2,"node":0,"event":"Complete","client":0,"operation":0}"#;
        assert_eq!(read(&[start, invoke, complete]), Ok(1));
        assert_eq!(read(&[start, invoke]), Err("an operation has no end".to_owned()));
        for bad in [&[invoke, complete][..], &[start, complete], &[start, invoke, invoke]] {
            assert!(read(bad).is_err(), "{bad:?}");
        }
        assert!(read(&[start, invoke, complete, complete]).is_err(), "an operation that ends twice");
    }
}
