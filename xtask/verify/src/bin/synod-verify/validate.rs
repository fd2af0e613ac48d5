//! `cargo xtask validate`: checks every step of simulated and real runs against the specification, `raft/spec/Raft.tla` or
//! `paxos/spec/Log.tla`.

use std::fs::{self, File};
use std::io::{BufReader, BufWriter};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use synod_transport::trace::read;
use synod_verify::coverage::{Counts, add_counts};
use synod_verify::paxos::{Fault as PaxosFault, log_cluster::simulate_traced, refine as paxos};
use synod_verify::raft::refine::{
    rejected, simulated, specification, validate_processes, validate_simulation,
};
use synod_verify::raft::{Fault, MANAGED};
use synod_verify::refine::{RunError, TraceError};

use xtask::Verdict;

use crate::report::{fault_named, print_counts};

/// Checks traces against the specification. Without traces, it runs simulations and checks those.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// Files from `cargo xtask sim raft --trace` or `--record`, or directories of Raft nodes from `cargo xtask demo --trace`.
    traces: Vec<PathBuf>,
    /// The protocol to simulate. The protocol of a trace is detected.
    #[arg(long, default_value = "raft", value_parser = ["raft", "paxos"])]
    protocol: String,
    /// Number of simulations, with clusters of several sizes.
    #[arg(long, default_value_t = 20, conflicts_with = "traces")]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0, conflicts_with = "traces")]
    from: u64,
    /// Plant this fault. The specification must reject a run.
    #[arg(long, value_name = "NAME", conflicts_with = "traces")]
    plant: Option<String>,
    /// Only save the trace of the first simulation of Multi-Paxos in this file. For Raft, use `sim raft --trace`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["traces", "plant"])]
    record: Option<PathBuf>,
}

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    if let Some(path) = &args.record {
        ensure!(
            args.protocol == "paxos",
            "--record needs `--protocol paxos`; for Raft, use `sim raft --trace`"
        );
        return record(args.from, path);
    }
    if !args.traces.is_empty() {
        return recorded(&args.traces);
    }
    ensure!(args.seeds > 0, "--seeds must not be zero");
    ensure!(args.from.checked_add(args.seeds).is_some(), "--from is too large for so many seeds");
    if args.protocol == "paxos" { simulate_paxos(args) } else { simulate_raft(args) }
}

/// Saves the trace of the run with this seed.
fn record(seed: u64, path: &Path) -> Result<Verdict> {
    let outcome = File::create(path).and_then(|file| simulate_traced(seed, Box::new(BufWriter::new(file))));
    let outcome = outcome.with_context(|| format!("cannot write {}", path.display()))?;
    println!("the trace of seed {seed} is in {}", path.display());
    let Some(violation) = outcome.violation else { return Ok(Verdict::Holds) };
    println!("seed {seed}: {violation}");
    Ok(Verdict::Broken)
}

/// Checks recorded traces.
fn recorded(traces: &[PathBuf]) -> Result<Verdict> {
    let mut verdict = Verdict::Holds;
    for path in traces {
        let begun = Instant::now();
        let checked = if path.is_dir() { folder(path) } else { file(path) };
        match checked? {
            Ok((0, _)) => {
                verdict = Verdict::Broken;
                println!("{}: there are no steps", path.display());
            }
            Ok((steps, note)) => {
                println!(
                    "{}: {steps} steps allowed{note}, {:.1} s",
                    path.display(),
                    begun.elapsed().as_secs_f64()
                );
            }
            Err(error) => {
                verdict = Verdict::Broken;
                println!("{}: {error}\nto repeat: cargo xtask validate {}", path.display(), path.display());
            }
        }
    }
    Ok(verdict)
}

/// The number of steps and a remark, or why the trace was rejected.
type Checked = Result<(u64, String), TraceError>;

fn file(path: &Path) -> Result<Checked> {
    let steps = if is_multi_paxos(path)? {
        let counts = paxos::validate_simulation(&paxos::specification()?, open(path)?);
        counts.map(|counts| counts.get(paxos::STEPS).copied().unwrap_or(0))
    } else {
        validate_simulation(&specification()?, open(path)?)
    };
    Ok(steps.map(|steps| (steps, String::new())))
}

/// Whether the first state in a trace is one of Multi-Paxos. If a line before it is invalid, Raft's check reports that.
fn is_multi_paxos(path: &Path) -> Result<bool> {
    let first = read(open(path)?).map_while(Result::ok).find(|line| line.state.is_some());
    Ok(first.is_some_and(|line| paxos::is_multi_paxos(&line)))
}

/// Checks the traces of all nodes of a demo.
fn folder(path: &Path) -> Result<Checked> {
    let processes = traces_in(path)?;
    ensure!(!processes.is_empty(), "{} contains no file like node-1.life-1.ndjson", path.display());
    let files = processes.iter().flat_map(|(_, files)| files);
    for (_, file) in files.clone() {
        ensure!(!is_multi_paxos(file)?, "{}: {}", file.display(), paxos::REAL_PROCESS);
    }
    let readers = files.map(|(_, file)| open(file)).collect::<Result<Vec<_>>>()?;
    Ok(validate_processes(&specification()?, readers).map(|(steps, cut)| {
        (steps, format!(" from {} nodes, {cut} traces cut off when a node was killed", processes.len()))
    }))
}

/// A node, with its trace files ordered by start.
type Process = (u64, Vec<(u64, PathBuf)>);

/// Finds the traces in a folder of `demo --trace`.
fn traces_in(folder: &Path) -> Result<Vec<Process>> {
    let mut found = std::collections::BTreeMap::<u64, Vec<(u64, PathBuf)>>::new();
    let entries = fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    for entry in entries {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let Some((node, start)) = name.strip_prefix("node-").and_then(|rest| {
            let (node, rest) = rest.split_once(".life-")?;
            Some((node.parse().ok()?, rest.strip_suffix(".ndjson")?.parse().ok()?))
        }) else {
            continue;
        };
        found.entry(node).or_default().push((start, path));
    }
    for files in found.values_mut() {
        files.sort();
    }
    Ok(found.into_iter().collect())
}

fn open(path: &Path) -> Result<BufReader<File>> {
    File::open(path).map(BufReader::new).with_context(|| format!("cannot read {}", path.display()))
}

fn simulate_raft(args: &Args) -> Result<Verdict> {
    const COMMAND: &str = "cargo xtask validate";
    let module = specification()?;
    if let Some(name) = &args.plant {
        let fault: Fault = fault_named(name)?;
        return planted(args, COMMAND, name, |seed| Ok(rejected(&module, fault, seed)?));
    }
    let nodes = |seed| match seed % 3 {
        0 => 3,
        1 => 5,
        _ => MANAGED,
    };
    let mut steps = 0;
    let check = |seed| simulated(&module, seed, nodes(seed), None).map(|more| steps += more);
    let Some(seconds) = conform(args, COMMAND, check) else { return Ok(Verdict::Broken) };
    println!("{} simulations conform to the specification, {steps} steps, {seconds:.1} s", args.seeds);
    Ok(Verdict::Holds)
}

fn simulate_paxos(args: &Args) -> Result<Verdict> {
    const COMMAND: &str = "cargo xtask validate --protocol paxos";
    let module = paxos::specification()?;
    if let Some(name) = &args.plant {
        let fault: PaxosFault = fault_named(name)?;
        return planted(args, COMMAND, name, |seed| match paxos::simulated(&module, seed, Some(fault)) {
            Ok(_) => Ok(None),
            Err(TraceError::Run(why @ RunError::Refused { .. })) => Ok(Some(why.to_string())),
            // A run that fails for another reason doesn't count.
            Err(TraceError::Run(why @ RunError::Unfit { .. })) => {
                println!("{name}: seed {seed} fails before the specification rejects a step: {why}");
                Ok(None)
            }
            Err(error) => Err(error.into()),
        });
    }
    let mut seen = Counts::new();
    let check = |seed| paxos::simulated(&module, seed, None).map(|counts| add_counts(&mut seen, counts));
    let Some(seconds) = conform(args, COMMAND, check) else { return Ok(Verdict::Broken) };
    println!("{} simulations conform to the specification, {seconds:.1} s", args.seeds);
    print_counts(&seen);
    Ok(Verdict::Holds)
}

/// Runs simulations. If all conform to the specification, returns how many seconds that took.
fn conform(args: &Args, command: &str, mut check: impl FnMut(u64) -> Result<(), TraceError>) -> Option<f64> {
    let begun = Instant::now();
    for seed in args.from..args.from.saturating_add(args.seeds) {
        if let Err(error) = check(seed) {
            println!("seed {seed}: {error}\nto repeat: {command} --from {seed} --seeds 1");
            return None;
        }
    }
    Some(begun.elapsed().as_secs_f64())
}

/// Expects that the specification rejects a run with a planted fault.
fn planted(
    args: &Args,
    command: &str,
    name: &str,
    rejected: impl Fn(u64) -> Result<Option<String>>,
) -> Result<Verdict> {
    let Args { from, seeds, .. } = *args;
    let again = format!("to repeat: {command} --plant {name}");
    for seed in from..from.saturating_add(seeds) {
        if let Some(why) = rejected(seed)? {
            println!("{name}: rejected at seed {seed}: {why}\n{again} --from {seed} --seeds 1");
            return Ok(Verdict::Holds);
        }
    }
    println!("{name}: NOT REJECTED in {seeds} runs; {again} --from {from} --seeds {seeds}");
    Ok(Verdict::Broken)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_traces_of_each_node_are_ordered_by_start() {
        let folder = tempfile::tempdir().expect("a folder");
        for name in
            ["node-2.life-10.ndjson", "node-2.life-9.ndjson", "node-1.life-1.ndjson", "clients.ndjson"]
        {
            fs::write(folder.path().join(name), "").expect("a file");
        }
        let found = traces_in(folder.path()).expect("a folder that can be read");
        let shown: Vec<(u64, Vec<u64>)> = found
            .iter()
            .map(|(node, files)| (*node, files.iter().map(|(start, _)| *start).collect()))
            .collect();
        assert_eq!(shown, [(1, vec![1]), (2, vec![9, 10])]);
    }

    #[test]
    fn multi_paxos_is_detected_and_only_its_simulations_are_checked() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("node-1.life-1.ndjson");
        assert_eq!(record(1, &path).expect("a trace"), Verdict::Holds);
        assert_eq!(recorded(&[path]).expect("it can be read"), Verdict::Holds);
        let refused = recorded(&[folder.path().to_owned()]).expect_err("a folder of processes");
        assert!(refused.to_string().contains("real process"), "{refused}");
    }

    #[test]
    fn invalid_and_empty_traces_are_rejected() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("run.ndjson");
        fs::write(&path, "{\"at\":1}\n").expect("a file");
        assert_eq!(recorded(&[path]).expect("it can be read"), Verdict::Broken);
        assert!(recorded(&[folder.path().join("none.ndjson")]).is_err());
        let empty = folder.path().join("empty.ndjson");
        fs::write(&empty, "").expect("a file");
        assert_eq!(
            recorded(&[empty]).expect("it can be read"),
            Verdict::Broken,
            "an empty trace proves nothing"
        );
    }
}
