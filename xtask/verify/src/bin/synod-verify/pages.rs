//! A simulated run of Raft: its page, and the command that repeats it.

use std::path::Path;

use anyhow::{Context as _, Result};
use synod_picture::{Look, Run, checked_story, page, read_lines};
use synod_sim::SharedBuffer;
use synod_transport::trace::read;
use synod_verify::raft::registry::Plant;
use synod_verify::raft::{CHURN, MANAGED, REPEATS};
use xtask::write_file;

/// The option that hints suggest for [`Simulation::command`].
pub(crate) const TRACE: &str = "--trace run.ndjson";

/// What to write after `--nodes` to get this cluster.
pub(crate) fn nodes_option(nodes: u64) -> String {
    match nodes {
        CHURN => "churn".to_owned(),
        REPEATS => "repeats".to_owned(),
        _ => nodes.to_string(),
    }
}

/// A simulation to run or to draw.
pub(crate) struct Simulation<'a> {
    pub(crate) seed: u64,
    pub(crate) nodes: u64,
    pub(crate) plant: Option<&'a str>,
}

impl Simulation<'_> {
    /// The command that repeats the run, with an option that says where to save it.
    pub(crate) fn command(&self, option: &str) -> String {
        let plant = self.plant.map_or_default(|name| format!(" --plant {name}"));
        format!(
            "cargo xtask sim raft --seed {} --nodes {}{plant} {option}",
            self.seed,
            nodes_option(self.nodes)
        )
    }

    /// The name of its page.
    fn name(&self) -> String {
        let plant = self.plant.map_or_default(|name| format!("-{name}"));
        format!("raft-{}-nodes-seed-{}{plant}", nodes_option(self.nodes), self.seed)
    }

    pub(crate) fn plant(&self) -> Result<Option<Plant>> {
        let find = |name: &str| Plant::from_name(name).with_context(|| format!("no fault is called {name}"));
        self.plant.map(find).transpose()
    }

    /// Runs the simulation and reads its trace.
    pub(crate) fn run(&self, name: &str) -> Result<Run> {
        let kept = SharedBuffer::default();
        synod_verify::raft::simulate_traced(self.seed, self.nodes, self.plant()?, Box::new(kept.clone()))?;
        let bytes = kept.take();
        let lines = read(&*bytes).collect::<Result<_, _>>()?;
        Ok(read_lines(lines, name)?)
    }

    /// Runs the simulation and writes its page to this file, or to the default place.
    pub(crate) fn draw(&self, html: Option<&Path>) -> Result<()> {
        let out = html.map_or_else(|| xtask::page_path(&self.name()), |path| Ok(path.to_owned()))?;
        let run = self.run(&self.name())?;
        let look = Look {
            title: match self.plant {
                None => format!("Seed {}: {}", self.seed, self.cluster()),
                Some(name) => format!("{name}: {}, seed {}", self.cluster(), self.seed),
            },
            story: checked_story(&run, &self.scene(), self.plant()?.map(|it| (it.name(), it.about()))),
            command: self.command(&format!("--html {}", out.display())),
            ..Look::default()
        };
        write_file(&out, &page(&run, &look))
    }

    fn scene(&self) -> String {
        format!(
            "{} run in a simulation of the real code. Its network loses, delays and duplicates messages, and its computers \
             pause and lose power. Seed {} decides when.",
            self.cluster(),
            self.seed
        )
    }

    fn cluster(&self) -> String {
        match self.nodes {
            MANAGED => "Raft nodes with changing members".to_owned(),
            REPEATS => "Raft nodes whose messages are repeated".to_owned(),
            CHURN => "Raft nodes with changing voters and delayed links".to_owned(),
            nodes => format!("{nodes} Raft nodes"),
        }
    }
}
