//! `cargo xtask sim membership`: compares groups in virtual time with our targets and with published figures, and writes a
//! report.

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;
use xtask::Verdict;

use super::fleet::{Node, SECOND};
use super::ours::Ours;
use super::peer_foca::Peer;
use super::scenarios::{Crash, Trouble, crashes, settled, slow_members, start};
use crate::measure::{greatest, least, number};

/// Simulates groups that watch each other, and compares them with our targets. The same seeds give the same figures.
#[derive(Parser, Debug)]
#[command(name = "cargo xtask sim membership", bin_name = "cargo xtask sim membership")]
pub struct Options {
    /// Only small groups and few runs, and no report.
    #[arg(long)]
    pub quick: bool,
    /// Where to write the report.
    #[arg(long, value_name = "FOLDER", default_value = "docs/reports")]
    pub folder: PathBuf,
}

/// A line of the summary, and the bound beyond which it is a regression. The report omits the bound.
struct Target {
    what: String,
    published: &'static str,
    foca: String,
    ours: String,
    target: &'static str,
    is_met: bool,
}

/// What was measured so far.
#[derive(Default)]
struct Report {
    targets: Vec<Target>,
    /// What follows the summary.
    text: String,
}

/// Measures everything. The verdict says whether all targets are met.
pub fn run(options: &Options) -> Result<Verdict> {
    let mut report = Report::default();
    detection(options.quick, &mut report)?;
    trouble(options.quick, &mut report)?;
    joining(options.quick, &mut report)?;
    let Report { targets, text } = report;
    let mut table = String::from("\n| | published | foca | ours |\n|---|---|---:|---:|\n");
    for it in &targets {
        writeln!(table, "| {} | {} | {} | {} |", it.what, it.published, it.foca, it.ours)?;
    }
    println!("{table}");
    for it in targets.iter().filter(|it| !it.is_met) {
        println!("missed: {} is {}, but should be {}", it.what, it.ours, it.target);
    }
    if !options.quick {
        xtask::write_file(&options.folder.join("membership.md"), &format!("{INTRODUCTION}{table}{text}"))?;
    }
    Ok(if targets.iter().all(|it| it.is_met) { Verdict::Holds } else { Verdict::Broken })
}

const INTRODUCTION: &str = "# Failure detection

`cargo xtask sim membership` runs groups of `synod-membership` in virtual time and writes this report. Each node has a link of
1 Gbit/s, and a message takes 0.1 to 1 ms. A period is one second. `foca` 2.0 runs in the same network, with its settings for
local networks (`new_lan`). Published figures come from the papers on SWIM (2002), Lifeguard (2018) and Rapid (2018), which
used other networks and hosts.
";

fn detection(is_quick: bool, report: &mut Report) -> Result<()> {
    eprintln!("measuring crashes");
    let sizes: &[u64] = if is_quick { &[8, 64] } else { &[8, 16, 32, 64, 125, 250, 500, 1000] };
    // Small groups are quick to simulate.
    let count = |nodes: u64| if is_quick { 500 } else { (40_000 / nodes).clamp(400, 2000) };
    let (mut noticed, mut messages) = (vec![], vec![]);
    let mean = |crashes: &[Crash], pick: fn(&Crash) -> f64| {
        crashes.iter().map(pick).sum::<f64>() / number(crashes.len() as u64)
    };
    for nodes in sizes {
        let ours = many_crashes::<Ours<true>>(*nodes, count(*nodes))?;
        noticed.push(mean(&ours, |it| it.noticed));
        let peer = many_crashes::<Peer>(*nodes, count(*nodes) / 10)?;
        let [ours, peer] = [ours, peer].map(|crashes| mean(&crashes, |it| it.known));
        eprintln!("{nodes} members all know of a crash after {ours:.1} s, or {peer:.1} s with foca");
        messages.push(quiet_messages(*nodes)?);
    }
    let is_near = |values: &[f64], goal: f64, most: f64| values.iter().all(|it| (it - goal).abs() <= most);
    report.targets.extend([
        Target {
            what: format!("first detection of a crash [periods], N = {}", span(sizes)),
            published: "SWIM: 1.58, flat in N",
            foca: String::new(),
            ours: range(&noticed),
            target: "1.58 ± 0.15",
            is_met: is_near(&noticed, 1.58, 0.15),
        },
        Target {
            what: format!("messages per member and period, N = {}", span(sizes)),
            published: "SWIM: 2.0, flat in N",
            foca: String::new(),
            ours: range(&messages),
            target: "2.0 ± 0.05",
            is_met: is_near(&messages, 2.0, 0.05),
        },
    ]);
    Ok(write!(report.text, "\n{DETECTION}")?)
}

const DETECTION: &str = "## Crashes

Each member probes one peer per period, so the time until a crash is first detected doesn't depend on the size of the group.

A suspected member has time to refute the suspicion, and gets more time in a larger group, where gossip takes longer.
";

/// Spreads the crashes over several groups, so that no group loses many members.
fn many_crashes<N: Node>(nodes: u64, count: u64) -> Result<Vec<Crash>> {
    let each = (nodes / 10).clamp(1, count);
    let groups = (0..count / each).map(|seed| crashes::<N>(nodes, each, seed));
    Ok(groups.collect::<Result<Vec<_>>>()?.concat())
}

fn quiet_messages(nodes: u64) -> Result<f64> {
    let mut fleet = settled::<Ours<true>>(nodes, 1)?;
    let (seconds, before) = (200, fleet.messages);
    fleet.run_until(fleet.now() + seconds * SECOND);
    Ok(number(fleet.messages - before) / number(nodes * seconds))
}

/// The same faults for three implementations.
struct Comparison {
    plain: Trouble,
    ours: Trouble,
    foca: Trouble,
}

fn trouble(is_quick: bool, report: &mut Report) -> Result<()> {
    eprintln!("measuring slow members");
    let pauses: &[u64] = if is_quick { &[16] } else { &[1, 4, 16, 32] };
    let counts: &[u64] = if is_quick { &[16] } else { &[4, 16, 32] };
    let mut all = Vec::new();
    write!(report.text, "\n{TROUBLE}")?;
    for (pause, slow) in pauses.iter().flat_map(|pause| counts.iter().map(|slow| (*pause, *slow))) {
        let plain = slow_members::<Ours<false>>(GROUP, slow, pause * SECOND, 0)?;
        let ours = slow_members::<Ours<true>>(GROUP, slow, pause * SECOND, 0)?;
        let foca = slow_members::<Peer>(GROUP, slow, pause * SECOND, 0)?;
        all.push(Comparison { plain, ours, foca });
        let [plain, ours, foca] = [plain, ours, foca].map(|it| it.wrong_verdicts);
        writeln!(report.text, "| {pause} | {slow} | {plain} | {ours} | {foca} |")?;
    }
    report.targets.extend(trouble_targets(&all));
    Ok(())
}

fn trouble_targets(all: &[Comparison]) -> Vec<Target> {
    let sum = |pick: fn(&Comparison) -> u64| number(all.iter().map(pick).sum());
    let percent = |part: f64, whole: f64| 100.0 * part / whole.max(1.0);
    let plain = sum(|it| it.plain.wrong_verdicts);
    let wrong = percent(sum(|it| it.ours.wrong_verdicts), plain);
    let plain_messages = sum(|it| it.plain.messages);
    let messages = percent(sum(|it| it.ours.messages), plain_messages);
    vec![
        Target {
            what: "healthy members declared dead, compared with plain SWIM".into(),
            published: "Lifeguard: 1.53%",
            foca: format!("{:.2}%", percent(sum(|it| it.foca.wrong_verdicts), plain)),
            ours: format!("{wrong:.2}%"),
            target: "at most 3%",
            is_met: wrong <= 3.0,
        },
        Target {
            what: "messages sent during that test, compared with plain SWIM".into(),
            published: "",
            foca: format!("{:.0}%", percent(sum(|it| it.foca.messages), plain_messages)),
            ours: format!("{messages:.0}%"),
            target: "at most 115%",
            is_met: messages <= 115.0,
        },
    ]
}

/// The size of groups with slow members, as in the paper on Lifeguard.
const GROUP: u64 = 128;

const TROUBLE: &str = "## Slow members

A member that can't send or receive for a while gets no answers, and may think that the others have failed. In a group of 128,
some members are paused repeatedly for two minutes, all at the same time, with 0.1 s between pauses. We count how often any node
declares a healthy member dead. Plain SWIM is our own code without Lifeguard, with the same faults and seeds. Without Lifeguard, the whole
group believes a slow member's false positives. `foca` has no Lifeguard either, but ignores members that it considers dead.
The table adds up the verdicts of all nodes.

| pause [s] | slow members | plain SWIM | ours | foca |
|---:|---:|---:|---:|---:|
";

fn joining(is_quick: bool, report: &mut Report) -> Result<()> {
    eprintln!("measuring starting groups");
    let sizes: &[u64] = if is_quick { &[100, 300] } else { &[125, 250, 500, 1000, 2000] };
    let most = sizes.last().copied().unwrap_or_default();
    let text = &mut report.text;
    write!(text, "\n{JOINING}")?;
    let mut seconds = 0.0;
    for nodes in sizes {
        let one = start::<Ours<true>>(*nodes, 1)?;
        write!(text, "| {nodes} | {:.1} | {:.1} |", one.seconds, one.seed_megabytes)?;
        seconds = one.seconds;
        if *nodes <= MOST_PEERS {
            let other = start::<Peer>(*nodes, 1)?;
            writeln!(text, " {:.1} | {:.1} |", other.seconds, other.seed_megabytes)?;
        } else {
            text.push_str(" | |\n");
        }
    }
    report.targets.push(Target {
        what: format!("{most} nodes join through one seed [s]"),
        published: "memberlist: 95, Rapid: 41 to 48",
        foca: String::new(),
        ours: format!("{seconds:.1}"),
        target: "at most 41",
        is_met: seconds <= 41.0,
    });
    Ok(())
}

/// The largest group of `foca` that is started here.
const MOST_PEERS: u64 = 500;

const JOINING: &str = "## Starting a large group

All nodes start at once, and know only the address of the first one. We simulate `foca` only up to the size in the table, because a larger group
takes minutes of CPU time.

The seed sends each new node the list of all members. The seed's traffic therefore grows with the square of the
group's size. No message is lost in this simulation.

| members | ours [s] | sent and received by the seed [MB] | foca [s] | sent and received by the seed [MB] |
|---:|---:|---:|---:|---:|
";

fn span(sizes: &[u64]) -> String {
    let (first, last) = (sizes.first(), sizes.last());
    first.zip(last).map_or_else(String::new, |(first, last)| format!("{first} to {last}"))
}

fn range(values: &[f64]) -> String {
    format!("{:.2} to {:.2}", least(values), greatest(values))
}
