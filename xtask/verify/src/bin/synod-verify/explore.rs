//! `cargo xtask explore`: visits every state that a small cluster can reach, with the real protocol code.

use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use indicatif::ProgressBar;
use synod_picture::{Look, checked_story, page, read_file};
use synod_sim::explorer::cluster::Bounds;
use synod_sim::explorer::{End, Progress, Report};
use synod_verify::membership::{Fault as MembershipFault, explore as membership, find};
use synod_verify::raft::Fault;
use synod_verify::raft::small_cluster::{
    Explored, Setup, explore, explore_members, member_bounds, setup_for,
};

use xtask::{Verdict, write_file};

use crate::report::{fault_named, progress, verdict};
use crate::{cores, explore_paxos};

#[derive(clap::Parser, Clone, Debug)]
pub(crate) struct Args {
    /// The protocol. `membership` explores configuration changes, and its only option is `--plant`. `paxos` has only `--bounds ci`.
    #[arg(value_parser = ["raft", "membership", "paxos"])]
    protocol: String,
    /// The limits of the model. Other options override parts of them. Each planted fault has its own default.
    /// With `members`, operators add and remove nodes and move the leadership.
    #[arg(long, value_parser = ["tiny", "spec", "ci", "full", "members"], value_name = "NAME")]
    bounds: Option<String>,
    /// Number of nodes.
    #[arg(long)]
    nodes: Option<usize>,
    /// The highest term.
    #[arg(long)]
    terms: Option<u64>,
    /// Total number of proposed entries.
    #[arg(long)]
    entries: Option<u32>,
    /// Longest log that accepts proposals.
    #[arg(long)]
    log: Option<u64>,
    /// Total number of crashes.
    #[arg(long)]
    crashes: Option<u32>,
    /// Total number of messages that are delivered twice.
    #[arg(long)]
    duplicates: Option<u32>,
    /// Total number of heartbeat intervals after which a leader resends messages.
    #[arg(long)]
    intervals: Option<u32>,
    /// Total number of reads.
    #[arg(long)]
    reads: Option<u32>,
    /// Total number of commands from operators, with `--bounds members`.
    #[arg(long)]
    operations: Option<u32>,
    /// Most messages in flight at any time.
    #[arg(long)]
    in_flight: Option<usize>,
    /// Most unsynced writes of a node.
    #[arg(long)]
    unsynced: Option<usize>,
    /// Most messages of a node that wait for its disk.
    #[arg(long)]
    sealed: Option<usize>,
    /// Whether the network loses messages.
    #[arg(long)]
    loss: Option<bool>,
    /// Whether elections begin with a pre-vote.
    #[arg(long)]
    pre_vote: Option<bool>,
    /// Whether states count as equal if they only differ in the ids of nodes.
    #[arg(long)]
    symmetry: Option<bool>,
    /// Number of threads [default: one per core].
    #[arg(long)]
    threads: Option<usize>,
    /// Stop after this many states.
    #[arg(long)]
    max_states: Option<u64>,
    /// Plant a fault, which must be found. `all` tests every fault. An unknown name lists all names.
    #[arg(long, value_name = "NAME")]
    plant: Option<String>,
    /// Where to save the trace of the counterexample.
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// Where to save an interactive page of the counterexample [default: next to the trace].
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

impl Args {
    fn threads(&self) -> usize {
        self.threads.unwrap_or_else(cores::count)
    }

    /// The requested model.
    fn setup(&self, fault: Option<Fault>) -> Setup {
        let mut it = match (self.bounds.as_deref(), fault) {
            (None, Some(fault)) => setup_for(fault),
            (Some("tiny"), _) => Setup::tiny(),
            (Some("spec"), _) => Setup::spec(),
            (Some("full"), _) => Setup::full(),
            _ => Setup::ci(),
        };
        self.limit(&mut it.bounds);
        set(&mut it.pre_vote, self.pre_vote);
        set(&mut it.symmetric, self.symmetry);
        set(&mut it.max_states, self.max_states);
        it.with(fault)
    }

    fn limit(&self, bounds: &mut Bounds) {
        set(&mut bounds.nodes, self.nodes);
        set(&mut bounds.max_term, self.terms);
        set(&mut bounds.proposals, self.entries);
        set(&mut bounds.max_log, self.log);
        set(&mut bounds.crashes, self.crashes);
        set(&mut bounds.duplicates, self.duplicates);
        set(&mut bounds.intervals, self.intervals);
        set(&mut bounds.reads, self.reads);
        set(&mut bounds.operations, self.operations);
        set(&mut bounds.in_flight, self.in_flight);
        set(&mut bounds.unsynced, self.unsynced);
        set(&mut bounds.sealed, self.sealed);
        set(&mut bounds.loss, self.loss);
    }

    /// The command that repeats the exploration.
    fn command(&self, fault: Option<Fault>) -> String {
        let mut line = "cargo xtask explore raft".to_owned();
        let mut add = |name: &str, value: Option<String>| {
            line.extend(value.map(|value| format!(" --{name} {value}")));
        };
        add("bounds", self.bounds.clone());
        add("nodes", self.nodes.map(|it| it.to_string()));
        add("terms", self.terms.map(|it| it.to_string()));
        add("entries", self.entries.map(|it| it.to_string()));
        add("log", self.log.map(|it| it.to_string()));
        add("crashes", self.crashes.map(|it| it.to_string()));
        add("duplicates", self.duplicates.map(|it| it.to_string()));
        add("intervals", self.intervals.map(|it| it.to_string()));
        add("reads", self.reads.map(|it| it.to_string()));
        add("operations", self.operations.map(|it| it.to_string()));
        add("in-flight", self.in_flight.map(|it| it.to_string()));
        add("unsynced", self.unsynced.map(|it| it.to_string()));
        add("sealed", self.sealed.map(|it| it.to_string()));
        add("loss", self.loss.map(|it| it.to_string()));
        add("pre-vote", self.pre_vote.map(|it| it.to_string()));
        add("symmetry", self.symmetry.map(|it| it.to_string()));
        add("max-states", self.max_states.map(|it| it.to_string()));
        add("plant", fault.map(|fault| fault.name().to_owned()));
        line
    }
}

fn set<T>(place: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *place = value;
    }
}

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    if args.protocol == "membership" {
        return membership(args.plant.as_deref());
    }
    if args.protocol == "paxos" {
        return Ok(explore_paxos::run(args.bounds.as_deref() == Some("ci")));
    }
    let faults = match args.plant.as_deref() {
        None => Vec::new(),
        Some("all") => Fault::ALL.to_vec(),
        Some(name) => vec![fault_named(name)?],
    };
    match faults.as_slice() {
        faults if args.bounds.as_deref() == Some("members") => changing_members(args, faults),
        [] => without_fault(args),
        faults => plant(args, faults),
    }
}

/// Explores a cluster whose members change.
fn changing_members(args: &Args, faults: &[Fault]) -> Result<Verdict> {
    let fixed = args.pre_vote.is_none() && args.symmetry.is_none() && args.max_states.is_none();
    ensure!(fixed, "--pre-vote, --symmetry and --max-states don't work with --bounds members");
    ensure!(
        args.trace.is_none() && args.html.is_none(),
        "--trace and --html don't work with --bounds members"
    );
    let mut bounds = member_bounds();
    args.limit(&mut bounds);
    let fault = match faults {
        [] => None,
        [fault] => Some(*fault),
        _ => bail!("most faults have nothing to do with members; choose one"),
    };
    let bar = spinner()?;
    let explored = explore_members(bounds, fault, args.threads(), |progress| show(&bar, progress));
    bar.finish_and_clear();
    let (report, broken) = explored?;
    print!("{report}");
    match &broken {
        Some(steps) => println!("\n{steps}"),
        None => println!("All properties hold. To repeat the exploration: {}", args.command(fault)),
    }
    Ok(verdict(broken.is_some() == fault.is_some()))
}

/// Explores configuration changes, which need no other options.
fn membership(plant: Option<&str>) -> Result<Verdict> {
    let fault = plant.map(fault_named::<MembershipFault>).transpose()?;
    let explore = || {
        if let Some(text) = membership::outage() {
            return Some(text);
        }
        for voters in 2..=5 {
            let explored = membership::explore(voters);
            println!("{voters} voters: {} pairs of changes, {} states", explored.pairs, explored.states);
            if explored.counterexample.is_some() {
                return explored.counterexample;
            }
        }
        None
    };
    // Some faults neither lose data nor stop the cluster, but break a rule.
    let found = fault.map_or_else(explore, |fault| fault.during(explore).or_else(|| find(fault)));
    match &found {
        Some(text) => println!("\n{text}"),
        None => println!("No data is lost, and the cluster is never stuck."),
    }
    Ok(verdict(found.is_some() == fault.is_some()))
}

/// Explores the correct protocol. All properties must hold, and all important events must have happened.
fn without_fault(args: &Args) -> Result<Verdict> {
    let setup = args.setup(None);
    let threads = args.threads();
    println!("{}", describe(&setup, threads));
    let before = cpu_time();
    let bar = spinner()?;
    let explored = explore(&setup, threads, |progress| show(&bar, progress));
    bar.finish_and_clear();
    let explored = explored?;
    print!("{}", explored.report);
    let cpu = cpu_time().zip(before).map(|(now, before)| now.saturating_sub(before));
    print_cost(&explored, cpu);
    if let Some(breach) = explored.broken() {
        println!("\n{breach}\n");
        report(args, &explored, None)?;
        return Ok(Verdict::Broken);
    }
    let unseen: Vec<_> = explored.unseen().into_iter().filter(|name| expected(&setup, name)).collect();
    if explored.report.end == End::Complete && !unseen.is_empty() {
        println!(
            "These events never happened: {}. To repeat the exploration: {}",
            unseen.join(", "),
            args.command(None)
        );
        return Ok(Verdict::Broken);
    }
    if explored.report.end != End::Complete {
        bail!("the exploration is incomplete and proves nothing; increase --max-states");
    }
    println!("All properties hold. To repeat the exploration: {}", args.command(None));
    Ok(Verdict::Holds)
}

/// Whether an event must happen in a model of this size.
fn expected(setup: &Setup, event: &str) -> bool {
    let bounds = &setup.bounds;
    match event {
        "a read is answered" => bounds.reads > 0,
        "a crash loses a vote" | "a crash loses entries" => bounds.crashes > 0,
        "a leader is elected" | "an entry is committed" => true,
        _ => bounds.max_term > 1,
    }
}

/// Plants each fault, which must be found.
fn plant(args: &Args, faults: &[Fault]) -> Result<Verdict> {
    let one = args.trace.is_none() && args.html.is_none() || faults.len() == 1;
    ensure!(one, "--trace and --html need a single fault");
    println!("{:<26} {:>5} {:>10} {:>8}  property", "fault", "steps", "states", "seconds");
    let mut missed = 0usize;
    for fault in faults {
        let explored = explore(&args.setup(Some(*fault)), args.threads(), |_| {})?;
        let Some((length, violation)) = explored.found() else {
            missed += 1;
            println!("{:<26} NOT FOUND. To repeat: {}", fault.name(), args.command(Some(*fault)));
            continue;
        };
        let Report { states, seconds, .. } = explored.report;
        let (name, property) = (fault.name(), violation.invariant);
        println!("{name:<26} {length:>5} {states:>10} {seconds:>8.2}  {property}");
        if faults.len() == 1 {
            println!("\n{property}: {}\n", violation.text);
            report(args, &explored, Some(*fault))?;
        }
    }
    println!("{} of {} planted faults found", faults.len() - missed, faults.len());
    Ok(verdict(missed == 0))
}

/// Prints the counterexample and saves it.
fn report(args: &Args, explored: &Explored, fault: Option<Fault>) -> Result<()> {
    let path = explored.counterexample().context("there is no counterexample")?;
    println!("{}", explored.cluster.describe(path));
    let file = match &args.trace {
        Some(file) => file.clone(),
        None => {
            let name = fault.map_or_else(|| "raft".to_owned(), |fault| format!("raft-{}", fault.name()));
            xtask::workspace_root()?.join("target/explore").join(name).with_extension("ndjson")
        }
    };
    if let Some(folder) = file.parent().filter(|folder| *folder != Path::new("")) {
        std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    }
    let out = std::fs::File::create(&file).with_context(|| format!("cannot write {}", file.display()))?;
    explored.cluster.write_trace(path, BufWriter::new(out))?;
    println!("Saved the trace as {}. To repeat: {}", file.display(), args.command(fault));
    draw(args, explored, fault, &file)
}

/// Draws the counterexample whose trace is in `file`.
fn draw(args: &Args, explored: &Explored, fault: Option<Fault>, file: &Path) -> Result<()> {
    let run = read_file(file)?;
    let scene = format!(
        "This is the shortest execution of {} real Raft nodes that violates an invariant. All executions were tried: messages \
         are lost and reordered, disks are slow, and power can fail at any moment.",
        explored.cluster.members().ids().len()
    );
    let look = Look {
        title: fault.map_or("A counterexample", Fault::name).to_owned(),
        story: checked_story(&run, &scene, fault.map(|it| (it.name(), it.about()))),
        command: args.command(fault),
        open_at: "axis=order&open=violation".to_owned(),
        ..Look::default()
    };
    let beside = file.with_extension("html");
    write_file(args.html.as_deref().unwrap_or(&beside), &page(&run, &look))
}

fn describe(setup: &Setup, threads: usize) -> String {
    let bounds = &setup.bounds;
    format!(
        "{} nodes, {} terms, {} entries, logs to {}, {} messages in flight{}, {} unsynced writes, {} waiting messages; {} crashes, {} duplicates, \
         {} intervals, {} reads; pre-vote {}; {}; {threads} threads",
        bounds.nodes,
        bounds.max_term,
        bounds.proposals,
        bounds.max_log,
        bounds.in_flight,
        if bounds.loss { ", which can be lost" } else { "" },
        bounds.unsynced,
        bounds.sealed,
        bounds.crashes,
        bounds.duplicates,
        bounds.intervals,
        bounds.reads,
        if setup.pre_vote { "on" } else { "off" },
        if setup.symmetric { "ids of nodes are interchangeable" } else { "ids of nodes matter" },
    )
}

#[expect(clippy::cast_precision_loss, reason = "for people to read")]
fn print_cost(explored: &Explored, cpu: Option<Duration>) {
    let tables = explored.cluster.tables();
    println!(
        "  {} distinct node states, {} messages, {} reactions, {} histories; checked {} combinations",
        tables.nodes, tables.messages, tables.reactions, tables.memories, tables.checks
    );
    if let Some(cpu) = cpu {
        let rate = explored.report.states as f64 / cpu.as_secs_f64().max(1e-3);
        println!("  {:.1} s of CPU time, {rate:.0} states per second and core", cpu.as_secs_f64());
    }
    if let Some(kib) = peak_memory_kib() {
        println!("  {} MiB of memory at most", kib / 1024);
    }
}

/// The CPU time of this process, on Linux.
fn cpu_time() -> Option<Duration> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The name in parentheses may contain spaces. User and system time are the 12th and 13th fields after it, in 1/100 s.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(Duration::from_millis(10 * (user + system)))
}

fn peak_memory_kib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// A spinner on a terminal, because the number of states is unknown.
fn spinner() -> Result<ProgressBar> {
    progress(ProgressBar::new_spinner(), "{spinner} {elapsed} {msg}")
}

fn show(bar: &ProgressBar, progress: &Progress) {
    bar.set_message(format!(
        "{} states, {} in the queue, depth {}, {:.0} states per second",
        progress.states,
        progress.queue,
        progress.depth,
        progress.states_per_second()
    ));
    bar.tick();
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    fn args(line: &str) -> Result<Args, clap::Error> {
        Args::try_parse_from(std::iter::once("explore").chain(line.split(' ')))
    }

    #[test]
    fn options_change_the_named_bounds() {
        let it =
            args("raft --bounds tiny --crashes 2 --loss false --symmetry true").expect("good").setup(None);
        assert_eq!((it.bounds.crashes, it.bounds.loss, it.symmetric), (2, false, true));
        assert_eq!(it.bounds.max_log, Setup::tiny().bounds.max_log);
        assert!(args("raft --bounds huge").is_err());
        assert!(args("zab").is_err());
    }

    #[test]
    fn the_printed_command_repeats_the_same_exploration() {
        let line = "raft --bounds spec --in-flight 2 --duplicates 1 --pre-vote false --max-states 9 --plant forget-vote";
        let first = args(line).expect("good");
        let fault = Some(Fault::ForgetVote);
        let again = first.command(fault);
        let again = args(again.strip_prefix("cargo xtask explore ").expect("a command")).expect("good");
        assert_eq!(again.setup(fault), first.setup(fault));
        assert_eq!(again.plant.as_deref(), Some("forget-vote"));
    }

    #[test]
    fn a_fault_is_found_in_its_own_model_but_not_in_a_smaller_one() {
        let own = args("raft --plant forget-vote").expect("good");
        assert_eq!(
            plant(&own, &[Fault::DenialCountsAsVote, Fault::ForgetVote]).expect("it runs"),
            Verdict::Holds
        );
        let small = args("raft --plant forget-vote --in-flight 0").expect("good");
        assert_eq!(plant(&small, &[Fault::ForgetVote]).expect("it runs"), Verdict::Broken);
    }

    #[test]
    fn members_can_change_in_an_exploration() {
        let few = args("raft --bounds members --operations 1").expect("good");
        assert_eq!(run(&few).expect("it runs"), Verdict::Holds);
        let wrong = args("raft --bounds members --operations 1 --plant quorum-off-by-one").expect("good");
        assert_eq!(run(&wrong).expect("it runs"), Verdict::Holds);
        let all = args("raft --bounds members --plant all").expect("good");
        assert!(run(&all).is_err());
    }

    #[test]
    fn a_model_without_important_events_is_a_failure() {
        let silent = args("raft --bounds tiny --in-flight 0").expect("good");
        assert_eq!(without_fault(&silent).expect("it runs"), Verdict::Broken);
        let tiny = args("raft --bounds tiny").expect("good");
        assert_eq!(without_fault(&tiny).expect("it runs"), Verdict::Holds);
    }
}
