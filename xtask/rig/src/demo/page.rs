//! An interactive page of the run.

use std::path::Path;

use synod_picture::{Look, Run, page, processes_in};
use synod_sim::linear::{Failure, Operation};
use synod_transport::trace::Value;

use super::audit::Findings;
use super::{Args, Engine, Scenario};
use crate::process::name;

/// The command that repeats the run. Timing differs each time.
pub(super) fn command(args: &Args) -> String {
    let plant = args.plant.map(|it| format!(" --plant {}", name(&it))).unwrap_or_default();
    let scenario = match args.scenario {
        Scenario::Faults => String::new(),
        other => format!(" --scenario {}", name(&other)),
    };
    let engine = if args.engine == Engine::Paxos { " --engine paxos" } else { "" };
    let Args { nodes, seconds, clients, keys, seed, .. } = args;
    format!(
        "cargo xtask demo --nodes {nodes} --seconds {seconds} --clients {clients} --keys {keys} --seed {seed}{scenario}{engine}{plant}"
    )
}

/// Draws the traces in `folder`. The page opens at the first violation.
pub(super) fn draw(args: &Args, folder: &Path, findings: &Findings, out: &Path) -> anyhow::Result<()> {
    let mut run = processes_in(folder)?;
    run.violation = violation(&run, findings);
    let mut story = vec![
        match args.scenario {
            Scenario::RollingReplace => "Real processes replicate a key-value store, with real sockets and disks. Each is replaced by a \
                                         new one while clients read and write.",
            _ => "Real processes replicate a key-value store, with real sockets and disks. Leaders are killed and \
                                 paused while clients read and write.",
        }
        .to_owned(),
        "Each process has its own clock. Messages between them show how the clocks relate; the remaining error is below \
         each name."
            .to_owned(),
    ];
    story.push(match &run.violation {
        None => {
            "All answers that clients got are linearizable, and no acknowledged write was lost.".to_owned()
        }
        Some((_, text)) => format!("The red line marks the problem: {text}."),
    });
    let look = Look {
        title: match args.scenario {
            Scenario::RollingReplace => format!("{} processes, all replaced", args.nodes),
            _ => format!("{} processes, some killed and paused", args.nodes),
        },
        story,
        command: format!("{} --html {}", command(args), out.display()),
        ..Look::default()
    };
    xtask::write_file(out, &page(&run, &look))
}

/// The step that revealed a problem: the wrong answer, or the end of the run.
fn violation(run: &Run, findings: &Findings) -> Option<(usize, String)> {
    let last = run.steps.len().checked_sub(1)?;
    if let Some(failure) = &findings.offence {
        let (step, text) = match failure {
            Failure::NotLinearizable(offence) => {
                (answer_of(run, &offence.culprit), offence.culprit.to_string())
            }
            other => (None, other.to_string()),
        };
        return Some((step.unwrap_or(last), format!("not linearizable: {text}")));
    }
    let all = findings.lost.iter().map(|it| ("lost write", it));
    let all = all.chain(findings.differing.iter().map(|it| ("nodes differ", it)));
    all.map(|(what, text)| (last, format!("{what}: {text}"))).next()
}

/// The step with the answer of an operation. No two calls of a client begin at the same time.
fn answer_of(run: &Run, culprit: &Operation) -> Option<usize> {
    let is_it = |operation: &&synod_picture::Operation| {
        let call = run.steps.get(operation.from).and_then(|step| step.lines.first());
        call.is_some_and(|line| {
            line.at == culprit.invoke && line.get("client").and_then(Value::as_number) == Some(culprit.client)
        })
    };
    run.operations.iter().find(is_it)?.to
}
