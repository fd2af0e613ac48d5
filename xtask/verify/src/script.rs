//! Cluster scenarios as text, to read and to draw.
//!
//! A script contains one command per line. Its output can follow, between a line `----` and the next empty line: [`record`]
//! writes it there, and [`trace`] skips it. Lines that start with `#` are comments.
//!
//! | command | effect |
//! |---|---|
//! | `nodes N` | starts N nodes with empty disks |
//! | `nodes N plain`, `… lease` | the same, without optional features of the protocol, or with leases |
//! | `nodes N voters 1,2,3` | the same, but only some of them belong to the cluster at first |
//! | `batch N` | nodes that start from now on send at most N entries in a message |
//! | `disk N 1,2,2 term T` | restarts a new node with another disk: the terms of its entries, and its current term |
//! | `campaign N` | N starts an election |
//! | `lead N` | N wins an election and sends a heartbeat; prints a summary |
//! | `propose N x y`, `read N` | a client sends a request to N |
//! | `ask N add 4`, `ask N remove 4` | makes node 4 a learner, or removes this learner |
//! | `ask N promote 4`, `ask N demote 4` | gives a learner a vote, or takes it |
//! | `ask N voters 1,2,4` | changes several votes at once |
//! | `ask N transfer 2` | makes node 2 the leader |
//! | `snapshot N` | N takes a snapshot of what it has applied |
//! | `persist N`, `persist-one N` | N's disk syncs all writes, or only the oldest |
//! | `deliver A->B`, `deliver A->B K` | delivers the messages on this link: all, or the K oldest |
//! | `deliver-all` | delivers all messages, and those sent in response |
//! | `settle` | the same, and syncs all disks, until nothing is left to do |
//! | `drop A->B` | loses the messages on this link |
//! | `cut A->B …`, `heal` | loses everything that A sends to B from now on; ends all cuts |
//! | `tick MS` | lets time pass, and wakes the nodes whose time has come |
//! | `run MS` | lets time pass in steps of 20 ms, with `settle` after each; prints a summary |
//! | `crash N`, `crash N keep K`, `… torn` | N crashes. The K oldest unsynced writes survive; the next one is torn |
//! | `restart N` | N starts again from its disk, and drops a torn write |
//! | `pause N`, `resume N` | N does nothing in between; messages to it wait |
//! | `queue`, `status` | prints the undelivered messages, or the state of the nodes |

use std::io;

mod clients;
mod cluster;
mod disk;
mod journal;
mod problem;
mod protocol;
mod show;
mod snapshots;
mod syntax;

pub use problem::{Problem, ScriptError};
pub use protocol::Scripted;
pub(crate) use protocol::{ADDRESS, first_members};

use cluster::Cluster;

/// Runs a script and writes a trace of everything that happened (see `docs/trace.md`). The same script always gives the
/// same bytes.
///
/// Every event takes a microsecond in the trace, so that their order is visible. The nodes have their own clock, which only
/// `tick` and `run` advance.
///
/// # Errors
/// The first command that fails, before anything is written; or an error of the writer.
pub fn trace<P: Scripted>(script: &str, out: impl io::Write) -> Result<(), ScriptError> {
    let cluster = run::<P>(script, |_, _| ())?;
    Ok(cluster.journal().write(out)?)
}

/// Runs a script and returns it with the output of each command.
///
/// # Errors
/// The first command that fails.
pub fn record<P: Scripted>(script: &str) -> Result<String, ScriptError> {
    let mut result = String::new();
    run::<P>(script, |line, output| {
        result += line;
        result.push('\n');
        if let Some(output) = output {
            result += "----\n";
            output.iter().chain([&String::new()]).for_each(|line| result += &format!("{line}\n"));
        }
    })?;
    result.truncate(result.trim_end().len());
    result.push('\n');
    Ok(result)
}

/// Runs every command. `each` gets every line, with the output if it is a command.
fn run<P: Scripted>(
    script: &str,
    mut each: impl FnMut(&str, Option<Vec<String>>),
) -> Result<Cluster<P>, ScriptError> {
    let mut cluster = Cluster::new();
    let mut lines = (1..).zip(script.lines()).peekable();
    while let Some((number, line)) = lines.next() {
        if line.is_empty() || line.starts_with('#') {
            each(line, None);
            continue;
        }
        let output = cluster.run(line).map_err(|problem| ScriptError::Command { line: number, problem })?;
        each(line, Some(output));
        // Skip the recorded output, and the empty line after it.
        if lines.peek().is_some_and(|(_, next)| *next == "----") {
            lines.by_ref().find(|(_, recorded)| recorded.is_empty());
        } else {
            lines.next_if(|(_, next)| next.is_empty());
        }
    }
    Ok(cluster)
}
