//! Places many groups on a simulated cluster, then loses a node, adds a tenth more nodes and drains a tenth.
//!
//! A round is one call of `plan`, and all its moves finish before the next. Exits with an error if a phase ends unbalanced.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Parser;
use synod::membership::placement::{Group, Node, Placement, State, Step};
use synod_benches::measure::thread_cpu_ns;
use synod_kit::proc::peak_kib;
use synod_transport::ids::NodeId;

const ZONES: usize = 3;
const REPLICAS: usize = 3;
const MAX_ROUNDS: usize = 100_000;

#[derive(Parser)]
struct Options {
    /// The nodes at the start.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(10..))]
    nodes: u16,
    /// The groups, each with three replicas.
    #[arg(long, default_value_t = 100_000)]
    groups: u32,
    /// The moves, and the changes of leaders, per node and round.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..))]
    budget: u16,
}

fn main() -> Result<()> {
    let options = Options::parse();
    let (nodes, budget) = (usize::from(options.nodes), usize::from(options.budget));
    let mut cluster = Cluster::default();
    cluster.grow(nodes);
    let start = thread_cpu_ns();
    cluster.create(options.groups)?;
    let place_ms = (thread_cpu_ns() - start) / 1e6;
    println!(
        "Placed {} groups on {nodes} nodes in {ZONES} zones in {place_ms:.0} ms of CPU.\n",
        options.groups
    );
    println!(
        "| Phase | Moves | Lower bound | Leader changes | Rounds | Replicas per node, by zone | Leaders per node \
         | Zone violations | CPU per plan, mean | max | at rest | Peak memory |\n|{}",
        "---|".repeat(12)
    );
    cluster.settle("create", budget)?;
    cluster.mark(1, State::Lost);
    cluster.settle("lose 1 node", budget)?;
    cluster.grow(nodes / 10);
    cluster.settle(&format!("add {}", nodes / 10), budget)?;
    cluster.mark(nodes / 10, State::Draining);
    cluster.settle(&format!("drain {}", nodes / 10), budget)
}

/// Ids are positions in these lists.
#[derive(Default)]
struct Cluster {
    nodes: Vec<Node>,
    groups: Vec<Group>,
}

impl Cluster {
    fn grow(&mut self, count: usize) {
        for index in self.nodes.len()..self.nodes.len() + count {
            let mut node = Node::new(NodeId::new(index as u64));
            node.zone = (index % ZONES).to_string();
            self.nodes.push(node);
        }
    }

    fn mark(&mut self, count: usize, state: State) {
        for node in self.nodes.iter_mut().filter(|node| node.state == State::Up).take(count) {
            node.state = state;
        }
    }

    fn create(&mut self, count: u32) -> Result<()> {
        let mut placement = Placement::new(self.nodes.clone());
        for id in 0..count {
            self.groups.push(Group::new(id.into(), placement.place(REPLICAS)?));
        }
        self.count()
    }

    /// Plans until no step is left, prints the phase's row and checks the result.
    fn settle(&mut self, phase: &str, budget: usize) -> Result<()> {
        let bound = self.lower_bound();
        let (mut moves, mut leads, mut times) = (0, 0, Vec::new());
        let at_rest = loop {
            ensure!(times.len() < MAX_ROUNDS, "{phase}: the steps don't stop");
            let start = thread_cpu_ns();
            let steps = Placement::new(self.nodes.clone()).plan(&self.groups, budget, budget);
            let ms = (thread_cpu_ns() - start) / 1e6;
            if steps.is_empty() {
                break ms;
            }
            times.push(ms);
            for step in steps {
                *if matches!(step, Step::Lead { .. }) { &mut leads } else { &mut moves } += 1;
                self.apply(step)?;
            }
            self.count()?;
        };
        let replicas: Vec<_> = self.zones().values().map(|zone| range(zone.iter().copied())).collect();
        let leaders = range(self.up().map(|node| node.leaders));
        let violations = self.groups.iter().filter(|group| self.zones_of(group) < REPLICAS).count();
        let show = |&(low, high): &(usize, usize)| format!("{low}–{high}");
        println!(
            "| {phase} | {moves} | {bound} | {leads} | {} | {} | {} | {violations} | {:.0} ms | {:.0} ms | {at_rest:.0} ms | {} |",
            times.len(),
            replicas.iter().map(show).collect::<Vec<_>>().join(", "),
            show(&leaders),
            (times.iter().sum::<f64>() + at_rest) / (times.len() + 1) as f64,
            times.iter().copied().fold(at_rest, f64::max),
            peak_kib(std::process::id()).map_or("unknown".into(), |kib| format!("{} MiB", kib >> 10)),
        );
        ensure!(violations == 0, "{phase}: groups have two replicas in a zone");
        ensure!(self.stranded() == 0, "{phase}: replicas remain on nodes that aren't up");
        ensure!(replicas.iter().all(|(low, high)| high - low <= 1), "{phase}: the replicas are unbalanced");
        ensure!(leaders.1 - leaders.0 <= 1, "{phase}: the leaders are unbalanced");
        Ok(())
    }

    fn apply(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Move { group, from, to } => {
                let group = at(&mut self.groups, group)?;
                *group.replicas.iter_mut().find(|id| **id == from).context("no such replica")? = to;
                if group.leader == from {
                    group.leader = to;
                }
            }
            Step::Lead { group, node } => at(&mut self.groups, group)?.leader = node,
            _ => bail!("unexpected step {step:?}"),
        }
        Ok(())
    }

    /// Counts the loads from the groups, so that the check doesn't rely on the planner's own counts.
    fn count(&mut self) -> Result<()> {
        self.nodes.iter_mut().for_each(|node| (node.replicas, node.leaders) = (0, 0));
        for group in &self.groups {
            for id in &group.replicas {
                at(&mut self.nodes, id.get())?.replicas += 1;
            }
            at(&mut self.nodes, group.leader.get())?.leaders += 1;
        }
        Ok(())
    }

    /// Each zone ends with one replica of every group. Whatever must leave a node, or is missing on one, takes a move.
    fn lower_bound(&self) -> usize {
        let (mut surplus, mut deficit) = (self.stranded(), 0);
        for loads in self.zones().values() {
            let (low, high) = (self.groups.len() / loads.len(), self.groups.len().div_ceil(loads.len()));
            surplus += loads.iter().map(|load| load.saturating_sub(high)).sum::<usize>();
            deficit += loads.iter().map(|&load| low.saturating_sub(load)).sum::<usize>();
        }
        surplus.max(deficit)
    }

    fn up(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.state == State::Up)
    }

    fn stranded(&self) -> usize {
        self.nodes.iter().filter(|node| node.state != State::Up).map(|node| node.replicas).sum()
    }

    /// The replica counts of the nodes that are up, by zone.
    fn zones(&self) -> BTreeMap<&str, Vec<usize>> {
        let mut zones = BTreeMap::<_, Vec<_>>::new();
        self.up().for_each(|node| zones.entry(node.zone.as_str()).or_default().push(node.replicas));
        zones
    }

    fn zones_of(&self, group: &Group) -> usize {
        let nodes = group.replicas.iter().filter_map(|id| self.nodes.get(usize::try_from(id.get()).ok()?));
        nodes.map(|node| &node.zone).collect::<BTreeSet<_>>().len()
    }
}

fn at<T>(items: &mut [T], id: u64) -> Result<&mut T> {
    items.get_mut(usize::try_from(id)?).context("unknown id")
}

fn range(loads: impl Iterator<Item = usize>) -> (usize, usize) {
    loads.fold((usize::MAX, 0), |(low, high), load| (low.min(load), high.max(load)))
}
