//! The rules of this crate, each a function that returns a counterexample if the rule doesn't hold.
//!
//! `xtask/verify` compiles these files too. There `synod_lease` is a copy with planted faults, and each fault must
//! break the rule that it names.
//!
//! Bugs that real systems had, and the rule or the test (in `synod/tests`) that would have found them:
//!
//! - A former leader ends leases that its successor has renewed (etcd 12528, 15247): a former grantor can't end a lease.
//! - Long leases start again with each new leader, and never end (etcd 9888, 13294, 17132): a long lease doesn't start
//!   again with each grantor.
//! - Thousands of leases that end together stop everything else (etcd 9360, 8096, vault 4079): a poll looks at no more
//!   timers than allowed.
//! - A new leader needs so long for its timers that the next election begins (etcd 9496, 9699): a new grantor gives every
//!   lease a full TTL; it creates timers later.
//! - Clients ask for renewals all the time after one has failed (etcd 9911): holders renew after about a third of the TTL,
//!   at different times.
//! - All renewals come at the same time (kubernetes 101652): holders renew after about a third of the TTL, at different
//!   times.
//! - Two leaders, because the holder counts from the answer (curator 980): a lease counts from when its request was sent.
//! - Two leaders, because a clock stops while a computer is asleep (firezone 14143): a computer's sleep counts.
//! - A lease without a token that a resource could check (dynamodb-lock-client 1, 62): each exclusive holder has a larger
//!   token.
//! - A session lasts twice as long as configured (consul 1172): a lease ends one TTL after the last renewal.
//! - Renewing a lease that has ended seems to succeed (RedLock.net 68): only the log renews a lease that may have ended.
//! - The work goes on after the lock was released (client-go 728, curator 727):
//!   `lost_work_is_stopped_before_anybody_else_begins`.
//! - A lock isn't released, because the caller was cancelled (kubernetes 112023, trillian 3789): `work_never_overlaps`.
//! - A lease is renewed although its work has ended (etcd 17470): `work_never_overlaps`.
//! - Renewals stop, and nobody is told (etcd 6922, 7357, 8618): `somebody_notices_work_that_blocks_the_runtime`.
//! - A lock is lost in every election (consul 912): `locks_in_a_cluster_survive_its_leader`.
//! - One lease with too many keys blocks all operations (kubernetes 96836): everything has a limit.

mod cas;
mod grantor;
mod holder;
mod local;
pub(crate) mod simulation;
mod table;
mod wheel;

/// A rule's name and its check.
pub(crate) type Rule = (&'static str, fn() -> Result<(), String>);

/// All rules.
pub(crate) fn rules() -> impl Iterator<Item = Rule> {
    let rules = table::RULES.into_iter().chain(grantor::RULES).chain(holder::RULES);
    rules.chain(wheel::RULES).chain(local::RULES).chain(cas::RULES).chain(simulation::RULES)
}

/// Fails with a message unless a condition holds.
pub(crate) fn require(holds: bool, message: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(message()) }
}

/// Fails unless two values are equal.
pub(crate) fn equal<T: PartialEq + std::fmt::Debug>(left: T, right: T) -> Result<(), String> {
    require(left == right, || format!("{left:?} is not {right:?}"))
}
