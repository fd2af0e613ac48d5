//! `cargo count-instructions`: fails if Raft, Multi-Paxos or the layer of typed commands needs more instructions per command than `instructions.txt` records. With `--update`, it records
//! today's counts instead.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use synod_bench_cores::callgrind::instructions_per_op;
use synod_bench_cores::counts::Counts;
use synod_bench_cores::typed::typed_loop;
use synod_bench_cores::{Calls, closed_loop, ours};
use synod_paxos::log::MultiPaxos;
use synod_raft::Raft;

const RECORDED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/instructions.txt");
const PAYLOAD: usize = 64;

/// How commands are proposed, how many are in flight, and how many are counted.
const CASES: [(&str, u64, u64); 5] = [
    ("command", 1, 2_000),
    ("command", 64, 16_384),
    ("command", 4096, 16_384),
    ("batch", 64, 16_384),
    ("batch", 4096, 16_384),
];

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] => check(),
        ["--update"] => {
            fs::write(RECORDED, count()?.text()).with_context(|| format!("can't write {RECORDED}"))
        }
        // This program runs itself like this, under valgrind.
        ["run", "typed", callers, commands] => typed_loop(PAYLOAD, callers.parse()?, commands.parse()?),
        ["run", protocol, calls, window, commands] => {
            let calls = if *calls == "batch" { Calls::PerBatch } else { Calls::PerCommand };
            let mut cluster = match *protocol {
                "raft" => ours::<Raft>(PAYLOAD, calls)?,
                _ => ours::<MultiPaxos>(PAYLOAD, calls)?,
            };
            closed_loop(cluster.as_mut(), window.parse()?, commands.parse()?)
        }
        _ => bail!("usage: cargo count-instructions [--update]"),
    }
}

fn check() -> Result<()> {
    let recorded =
        Counts::parse(&fs::read_to_string(RECORDED).with_context(|| format!("can't read {RECORDED}"))?)?;
    let counts = count()?;
    print!("{}", counts.text());
    if counts.compiler != recorded.compiler {
        println!("skipped: the recorded counts are those of {}", recorded.compiler);
        return Ok(());
    }
    counts.check_against(&recorded)
}

fn count() -> Result<Counts> {
    ensure!(
        !cfg!(debug_assertions),
        "the counts are those of an optimised build: run `cargo count-instructions`"
    );
    let mut cases = Vec::new();
    for protocol in ["raft", "paxos"] {
        for (calls, window, commands) in CASES {
            let arguments = |commands: u64| {
                ["run", protocol, calls, &window.to_string(), &commands.to_string()].map(str::to_owned).into()
            };
            let name = format!("{protocol}, a call per {calls}, window {window}");
            cases.push((name, instructions_per_op(commands, arguments)?));
        }
    }
    for callers in [1, 64] {
        let arguments = |commands: u64| {
            ["run", "typed", &callers.to_string(), &commands.to_string()].map(str::to_owned).into()
        };
        cases.push((format!("typed commands, window {callers}"), instructions_per_op(4096, arguments)?));
    }
    Ok(Counts { compiler: compiler()?, cases })
}

fn compiler() -> Result<String> {
    let rustc = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let output = Command::new(rustc).arg("--version").output().context("can't start rustc")?;
    ensure!(output.status.success(), "rustc --version failed: {}", output.status);
    Ok(format!("{} for {}", String::from_utf8_lossy(&output.stdout).trim(), std::env::consts::ARCH))
}
