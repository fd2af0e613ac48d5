//! Shows that the scenario `histories` can fail: it must find each fault that is planted in a copy of the server.

mod build;
mod fault;

use anyhow::{Context as _, Result, ensure};
use synod_etcd_check::cluster::{FAULTS, Protocol, Server, Spec};
use synod_etcd_check::process::step;
use synod_etcd_check::{Run, Scenario};

use self::fault::Fault;
use crate::histories::{Journal, Victim, record};

/// Whether a short history meets a fault depends on the timing.
const ATTEMPTS: u64 = 5;

#[derive(clap::Args)]
pub(crate) struct Plant {
    /// Plant only this fault.
    #[arg(long, value_parser = clap::builder::PossibleValuesParser::new(Fault::ALL.iter().map(|it| it.name())))]
    fault: Option<String>,
}

impl Scenario for Plant {
    fn prepare(&self, run: &Run) -> Result<()> {
        let workspace = run.directory.join("workspace");
        build::write_workspace(&workspace)?;
        build::build(&workspace)
    }

    fn run(&self, run: &Run) -> Result<()> {
        step("the edited server passes without a fault", || attempt(run, None, 0)?.ensure_no_violation())?;
        let mut missed = Vec::new();
        for fault in Fault::ALL.iter().filter(|it| self.fault.as_ref().is_none_or(|name| name == it.name())) {
            match step(fault.name(), || find(run, *fault))? {
                Some(violation) => println!("          {}: {violation:.200}", fault.breaks()),
                None => missed.push(fault.name()),
            }
        }
        ensure!(missed.is_empty(), "these faults weren't found: {missed:?}");
        Ok(())
    }
}

fn find(run: &Run, fault: Fault) -> Result<Option<String>> {
    for seed in 1..=ATTEMPTS {
        let mut journal = attempt(run, Some(fault), seed).with_context(|| format!("attempt {seed}"))?;
        if let Some(violation) = journal.violations.remove(fault.breaks()) {
            return Ok(Some(format!("in attempt {seed}, {violation}")));
        }
    }
    Ok(None)
}

fn attempt(run: &Run, fault: Option<Fault>, seed: u64) -> Result<Journal> {
    let protocol = run.options.protocol.unwrap_or(Protocol::Raft);
    let variables =
        Vec::from_iter(fault.map(|it| (synod_plant::FAULT_VARIABLE.to_owned(), (it as u32).to_string())));
    let spec = Spec { variables, ..Spec::new(Server::Synod { program: build::program()?, protocol }, 3) };
    let directory = run.directory.join(format!("{}-{seed}", fault.map_or("none", Fault::name)));
    let [.., partition] = FAULTS;
    record(&directory, spec, &[(partition, Victim::Follower); 2], seed)
}
