//! The rules of this crate, each a function that returns a counterexample if the rule doesn't hold.
//!
//! `xtask/verify` compiles these files too. There `synod_membership` is a copy with planted faults, and each fault must
//! break the rule that it names.

pub(crate) mod configuration;
mod datagrams;
pub(crate) mod deletion;
pub(crate) mod deploys;
mod fleet;
mod gossip;
pub(crate) mod group;
mod histories;
mod ordering;
pub(crate) mod quorum;
mod restarts;
mod robustness;

/// A rule's name and its check.
pub(crate) type Rule = (&'static str, fn() -> Result<(), String>);

/// All rules.
pub(crate) fn rules() -> impl Iterator<Item = Rule> {
    let gossip = gossip::RULES.into_iter().chain(restarts::RULES).chain(datagrams::RULES);
    let gossip = gossip.chain(ordering::RULES).chain(deletion::RULES).chain(deletion::SLOW_RULES);
    let gossip = gossip.chain(deploys::RULES).chain(deploys::SLOW_RULES);
    gossip.chain(quorum::RULES).chain(configuration::RULES).chain(robustness::RULES)
}

/// Fails with a message unless a condition holds.
pub(crate) fn require(holds: bool, message: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(message()) }
}
