//! The command line of a campaign.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;

use super::kind::Kind;
use crate::torture::control::Engine;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// For how long new faults begin, up to 240. Fractions are allowed.
    #[arg(long, default_value_t = 1.0)]
    minutes: f64,
    /// Decides the faults and the requests. Their timing differs from run to run.
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,
    /// How the nodes agree.
    #[arg(long, value_enum, default_value_t)]
    pub(super) engine: Engine,
    /// Number of members.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=7))]
    pub(super) nodes: u8,
    /// Also use this many further groups, of both protocols. Two are busy, the others are mostly idle, and one more is created and deleted
    /// again and again. Planted faults of reads, writes and watches are then only in these groups.
    #[arg(long, value_parser = clap::value_parser!(u8).range(4..=64), value_name = "N")]
    pub(super) groups: Option<u8>,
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
}

impl Args {
    pub(super) fn check(&self) -> Result<()> {
        self.length()?;
        ensure!(!self.kinds().is_empty(), "no kind of fault is left");
        let is_possible =
            self.engine != Engine::Registers || matches!(self.plant, None | Some(Plant::LostWrite));
        ensure!(is_possible, "registers have no stale reads, locks, watches or ids: plant lost-write");
        ensure!(self.engine != Engine::Registers || self.groups.is_none(), "registers have no groups");
        Ok(())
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
        Kind::value_variants().iter().copied().filter(is_wanted).collect()
    }

    /// Of the directory for its files.
    pub(super) fn name(&self) -> String {
        let plant = self.plant.map(|it| format!("-{}", name(&it))).unwrap_or_default();
        let groups = if self.groups.is_some() { "-groups" } else { "" };
        format!("{}{groups}-{}{plant}", self.engine, self.seed)
    }

    pub(super) fn command(&self) -> String {
        let Self { minutes, seed, engine, nodes, .. } = self;
        let mut command = format!(
            "cargo xtask torture --minutes {minutes} --seed {seed} --engine {engine} --nodes {nodes}"
        );
        command.extend(self.groups.map(|count| format!(" --groups {count}")));
        for (flag, kinds) in [("faults", &self.faults), ("without", &self.without)] {
            if !kinds.is_empty() {
                command += &format!(" --{flag} {}", Vec::from_iter(kinds.iter().map(name)).join(","));
            }
        }
        command + &self.plant.map(|it| format!(" --plant {}", name(&it))).unwrap_or_default()
    }
}

/// As on the command line.
pub(super) fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|it| it.get_name().to_owned()).unwrap_or_default()
}
