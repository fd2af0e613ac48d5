//! What a fault starts from, and what it leaves to be done.

use std::time::Duration;

use anyhow::{Context as _, Result};
use synod::transport::rng::Rng;

use super::journal::Recorder;
use crate::torture::cluster::{Cluster, Formation, leader};
use crate::torture::disk::pick;
use crate::torture::host::Host;

/// How long a cluster may take to become healthy after its faults have ended.
pub(super) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Scene<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) recorder: &'a Recorder,
    /// The further groups that the clients use.
    pub(super) groups: &'a [String],
    /// From before the faults of this round.
    pub(super) formation: &'a Formation,
    pub(super) victim: Host,
    pub(super) rng: Rng,
}

/// A fault that has begun.
pub(super) struct Injected {
    pub(super) description: String,
    /// Ends it, and does what an operator would. What the nodes do wrong goes to [`Cluster::problems`]; an error is the fault of this program.
    pub(super) heal: Heal,
}

pub(super) type Heal = Box<dyn FnOnce(&mut Cluster) -> Result<()>>;

impl Injected {
    pub(super) fn new(description: String, heal: impl FnOnce(&mut Cluster) -> Result<()> + 'static) -> Self {
        Self { description, heal: Box::new(heal) }
    }
}

impl Scene<'_> {
    /// The victim, for a description.
    pub(super) fn who(&self) -> String {
        let role = if leader(self.formation) == Some(self.victim) { " (leader)" } else { "" };
        format!("{}{role}", self.victim)
    }

    pub(super) fn victim_id(&self) -> Result<u64> {
        Ok(self.formation.get(&self.victim).context("the victim is no member")?.id)
    }

    /// Any other member.
    pub(super) fn peer(&mut self) -> Result<Host> {
        let peers = Vec::from_iter(self.formation.keys().copied().filter(|host| *host != self.victim));
        pick(&peers, &mut self.rng).copied().context("there is no other member")
    }

    /// Usually the victim, and otherwise all members. Also returns them for a description.
    pub(super) fn one_or_all(&mut self) -> (Vec<Host>, String) {
        match self.rng.below(3) {
            0 => (self.cluster.members.clone(), "all nodes".to_owned()),
            _ => (vec![self.victim], self.who()),
        }
    }
}
