//! An interactive page of the run.

use std::path::Path;

use synod_picture::{Look, Run, page, processes_in};
use synod_sim::linear::{Failure, Operation};
use synod_transport::trace::Value;

use super::audit::Findings;
use super::{Args, Scenario};
use crate::process::command_line;

/// Draws the traces in `folder`. The page opens at the first violation.
pub(super) fn draw(args: &Args, folder: &Path, findings: &Findings, out: &Path) -> anyhow::Result<()> {
    let mut run = processes_in(folder)?;
    run.violation = violation(&run, findings);
    let (title, faults) = match args.scenario {
        Scenario::RollingReplace => ("all replaced", "Each is replaced by a new one"),
        _ => ("some killed and paused", "Leaders are killed and paused"),
    };
    let setting = "Real processes replicate a key-value store, with real sockets and disks.";
    let clocks = "Each process has its own clock. Messages between them show how the clocks relate; the remaining error is below \
                  each name.";
    let outcome = match &run.violation {
        None => "All answers that clients got are linearizable, and no acknowledged write was lost.".into(),
        Some((_, text)) => format!("The red line marks the problem: {text}."),
    };
    let story = vec![format!("{setting} {faults} while clients read and write."), clocks.into(), outcome];
    let mut command = command_line("demo");
    command.extend(args.html.is_none().then(|| format!(" --html {}", out.display())));
    let look =
        Look { title: format!("{} processes, {title}", args.nodes), story, command, ..Look::default() };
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
