//! The command line of a campaign.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;

use super::kind::{Kind, Procedure};
use crate::process::name;
use crate::torture::control::Engine;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// For how long new faults begin, up to 240. Fractions are allowed.
    #[arg(long, default_value_t = 1.0)]
    minutes: f64,
    /// Decides the faults and the requests. Their timing differs from run to run.
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,
    /// How the nodes agree [default: raft].
    #[arg(long, value_enum)]
    engine: Option<Engine>,
    /// Number of members.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=7))]
    pub(super) nodes: u8,
    /// Also use this many further groups, of both protocols. Two are busy, the others are mostly idle, and one more is created and deleted
    /// again and again. Planted faults of reads, writes and watches are then only in these groups.
    #[arg(long, value_parser = clap::value_parser!(u8).range(4..=64), value_name = "N")]
    groups: Option<u8>,
    /// Keep every state in an SQLite database that is its own snapshot.
    #[arg(long)]
    pub(super) sqlite: bool,
    /// Let an operator follow the manual while the faults strike. The seed then also decides about TLS, a learner or the autopilot, and
    /// full disks, and gives the defaults of --engine and --groups.
    #[arg(long)]
    pub(super) operator: bool,
    /// Only these procedures of the operator [default: all].
    #[arg(long, value_enum, value_delimiter = ',', value_name = "NAMES", requires = "operator")]
    procedures: Vec<Procedure>,
    /// Only these kinds of faults [default: all].
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KINDS")]
    faults: Vec<Kind>,
    /// Leave these kinds out.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KINDS", hide_possible_values = true)]
    without: Vec<Kind>,
    /// Break something on purpose. The run must notice it and end with status 1.
    #[arg(long, value_enum, value_name = "NAME")]
    pub(super) plant: Option<Plant>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(super) enum Plant {
    /// Clients accept stale reads, but expect linearizable ones.
    StaleRead,
    /// Now and then, an acknowledged write is removed again.
    LostWrite,
    /// Holders of a lock write without a fence.
    NoFence,
    /// Watchers reconnect now and then, and resume from the present.
    WatchGap,
    /// All nodes make ids with the same node number.
    SharedNodeNumber,
    /// The operator ignores `can-stop` and `/readyz`, and replaces the next node once the last one votes.
    HastyOperator,
    /// The operator starts an empty node whose `bootstrap` lists only itself.
    SecondCluster,
}

/// What the seed decides in a run with an operator. Any 24 seeds in a row have every combination of these and the protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Setup {
    pub(super) has_tls: bool,
    pub(super) has_full_disks: bool,
    pub(super) has_learner: bool,
    pub(super) has_autopilot: bool,
}

impl Args {
    pub(super) fn check(&self) -> Result<()> {
        self.length()?;
        ensure!(!self.kinds().is_empty(), "no kind of fault is left");
        let is_registers = self.engine() == Engine::Registers;
        let is_possible = !is_registers || matches!(self.plant, None | Some(Plant::LostWrite));
        ensure!(is_possible, "registers have no stale reads, locks, watches or ids: plant lost-write");
        ensure!(!is_registers || !self.operator, "registers have no probes and no synodctl");
        ensure!(!is_registers || self.groups.is_none(), "registers have no groups");
        ensure!(!is_registers || !self.sqlite, "registers have no database");
        let needs_operator = matches!(self.plant, Some(Plant::HastyOperator | Plant::SecondCluster));
        ensure!(self.operator || !needs_operator, "this planted fault needs --operator");
        Ok(())
    }

    pub(super) fn setup(&self) -> Option<Setup> {
        self.operator.then_some(Setup {
            has_tls: (self.seed / 2).is_multiple_of(2),
            has_full_disks: self.seed / 4 % 2 == 1,
            has_learner: self.seed % 3 == 1,
            has_autopilot: self.seed % 3 == 2,
        })
    }

    pub(super) fn engine(&self) -> Engine {
        self.engine.unwrap_or(if self.operator && self.seed.is_multiple_of(2) {
            Engine::Paxos
        } else {
            Engine::Raft
        })
    }

    pub(super) fn groups(&self) -> Option<u8> {
        self.groups.or(u8::try_from(4 + self.seed % 5 * 3).ok().filter(|_| self.operator))
    }

    pub(super) fn procedures(&self) -> Vec<Procedure> {
        if self.procedures.is_empty() { Procedure::value_variants() } else { &self.procedures }.to_vec()
    }

    pub(super) fn length(&self) -> Result<Duration> {
        let length = Duration::try_from_secs_f64(self.minutes * 60.0).ok();
        length
            .filter(|it| !it.is_zero() && self.minutes <= 240.0)
            .context("--minutes must be above 0, and at most 240")
    }

    pub(super) fn kinds(&self) -> Vec<Kind> {
        let is_wanted =
            |it: &Kind| (self.faults.is_empty() || self.faults.contains(it)) && !self.without.contains(it);
        let fits = |it: &Kind| match (it, self.setup()) {
            (Kind::LostDatabase, _) => self.sqlite,
            // These need a spare host, which the operator may be using.
            (Kind::Copy | Kind::Replace, Some(_)) => false,
            (kind, Some(_)) if kind.is_timed() => false,
            // Registers have no elections.
            (Kind::BlockedLog, None) => self.engine() != Engine::Registers,
            (Kind::FullDisk, Some(setup)) => setup.has_full_disks || self.faults.contains(it),
            _ => true,
        };
        Kind::value_variants().iter().copied().filter(is_wanted).filter(fits).collect()
    }

    /// Of the directory for its files.
    pub(super) fn name(&self) -> String {
        let plant = self.plant.map_or_default(|it| format!("-{}", name(&it)));
        let mode = match (self.operator, self.groups) {
            (true, _) => "-operator",
            (false, Some(_)) => "-groups",
            (false, None) => "",
        };
        let sqlite = if self.sqlite { "-sqlite" } else { "" };
        format!("{}{mode}{sqlite}-{}{plant}", self.engine(), self.seed)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn any_24_seeds_in_a_row_have_every_setup() {
        let drawn = (7..31).map(|seed| {
            let args = Cli::parse_from(["torture", "--operator", "--seed", &seed.to_string()]).args;
            (args.engine() == Engine::Raft, args.setup())
        });
        assert_eq!(BTreeSet::from_iter(drawn).len(), 24);
    }
}
