//! Measures etcd and synod-etcd in alternating rounds, and judges the medians.
//!
//! Each round has three new nodes on loopback without TLS, on the same disk, and all calls go to the leader.
//! Both servers sync each write on a quorum. `cases` has the workloads and their goals. Memory is the largest
//! resident set of any node, and watch latency is the time from a put to its event.

use anyhow::{Context as _, Result, ensure};
use synod_etcd_check::cluster::Server;
use synod_etcd_check::load::{KEYS, Operation, Report, Work};
use synod_etcd_check::process::step;

use super::target::{Programs, Target, median};

/// Otherwise etcd spends time on a warning for each slow request.
const ETCD_FLAGS: [&str; 1] = ["--log-level=error"];
/// Each server counts with the better of these numbers of connections.
const CONNECTIONS: [usize; 2] = [1, 4];
const WATCHERS: usize = 1000;

/// One row of the table.
struct Case {
    name: String,
    /// The server's best variant counts.
    variants: Vec<Work>,
    figure: fn(&Report) -> f64,
    goal: Goal,
}

/// The ratio of our figure to etcd's.
#[derive(Clone, Copy)]
enum Goal {
    AtLeast(f64),
    AtMost(f64),
}

pub(super) fn run(programs: &Programs, rounds: u32, seconds: f64, etcd_flags: &[String]) -> Result<()> {
    let flags = Vec::from_iter(ETCD_FLAGS.map(str::to_owned).into_iter().chain(etcd_flags.iter().cloned()));
    let (cases, mut theirs, mut ours) = (cases(seconds), Vec::new(), Vec::new());
    for round in 1..=rounds {
        let measure = |name: &str, server, flags| {
            step(&format!("round {round} of {name}"), || {
                let target = programs.start(&format!("{name}-{round}"), server, flags)?;
                let reports = cases.iter().map(|case| case.measure(&target)).collect::<Result<Vec<_>>>()?;
                target.finish().map(|()| reports)
            })
        };
        theirs.push(measure("etcd", Server::Etcd, flags.clone())?);
        ours.push(measure("synod-etcd", programs.server.clone(), Vec::new())?);
    }
    println!(
        "\nEach pair is synod-etcd / etcd. CPU times are per call, and those of the servers are sums of three.\n"
    );
    println!("| | synod-etcd | etcd | ratio | goal | p99 [ms] | server CPU [µs] | client CPU [µs] |");
    println!("|---|---:|---:|---:|---:|---:|---:|---:|");
    let mut missed = Vec::new();
    for (row, case) in cases.iter().enumerate() {
        let pair = |figure: fn(&Report) -> f64| {
            [&ours, &theirs].map(|rounds| median(rounds.iter().filter_map(|it| it.get(row)).map(figure)))
        };
        let [our, their] = pair(case.figure);
        let (is_met, goal) = match case.goal {
            Goal::AtLeast(ratio) => (our >= their * ratio, format!("≥ {ratio}")),
            Goal::AtMost(ratio) => (our <= their * ratio, format!("≤ {ratio}")),
        };
        let details = [pair(|it| it.p99_ms), pair(|it| it.server_cpu_us), pair(|it| it.client_cpu_us)];
        let details = details.map(|it| it.map(rounded).join(" / ")).join(" | ");
        let figures = [our, their, our / their].map(rounded).join(" | ");
        println!("| {} | {figures} | {goal} | {details} |", case.name);
        missed.extend((!is_met).then_some(&*case.name));
    }
    ensure!(missed.is_empty(), "these goals were missed: {}", missed.join("; "));
    Ok(())
}

/// Memory comes first, because only until then have both servers got the same writes.
fn cases(seconds: f64) -> Vec<Case> {
    let mut cases = vec![Case {
        name: "peak memory [MiB]".to_owned(),
        variants: vec![Work::Fill { puts: 3 * KEYS, compact_every: KEYS / 10 }],
        figure: |it| it.peak_memory_mib,
        goal: Goal::AtMost(0.5),
    }];
    for (name, share_key) in [("a key each", false), ("one key", true)] {
        cases.push(Case {
            name: format!("watch latency, {WATCHERS} watchers of {name}, p50 [ms]"),
            variants: vec![Work::Watch { watchers: WATCHERS, share_key, seconds }],
            figure: |it| it.p50_ms,
            goal: Goal::AtMost(0.5),
        });
    }
    for (name, operation) in
        [("reads", Operation::Read), ("puts", Operation::Put), ("swaps", Operation::Swap)]
    {
        for (callers, who, ratio) in [(1, "caller", 1.0), (64, "callers", 3.0), (1000, "callers", 3.0)] {
            let connections = CONNECTIONS.into_iter().filter(|it| *it <= callers);
            let work = |connections| Work::Calls { operation, callers, connections, seconds };
            cases.push(Case {
                name: format!("{name}/s, {callers} {who}"),
                variants: connections.map(work).collect(),
                figure: |it| it.rate,
                goal: Goal::AtLeast(ratio),
            });
        }
    }
    cases
}

impl Case {
    fn measure(&self, target: &Target<'_>) -> Result<Report> {
        let reports = self.variants.iter().map(|work| target.measure(*work)).collect::<Result<Vec<_>>>();
        let reports = reports.with_context(|| self.name.clone())?;
        reports.into_iter().max_by(|a, b| a.rate.total_cmp(&b.rate)).context("a case has no variant")
    }
}

fn rounded(value: f64) -> String {
    let decimals = usize::from(value < 100.0) + usize::from(value < 10.0);
    format!("{value:.decimals$}")
}
