//! Planted faults in `synod-wal`.
//!
//! A test that cannot fail proves nothing. So this package compiles a copy of `synod-wal` in which each fault of `Fault`
//! can be switched on, and runs the product's own checks against it (`checks.rs` and `shared_checks.rs` in `transport/wal/src/tests`).
#![allow(warnings, reason = "the original is checked")]

mod fault;
include!(concat!(env!("OUT_DIR"), "/planted.rs"));

pub use fault::Fault;

#[cfg(test)]
#[path = "../../src/tests"]
mod tests {
    mod checks;
    mod disk;
    mod shared_checks;
    mod support;

    use super::Fault;
    use checks::{fail_every_operation, flip_every_bit_after};
    use disk::Failure;
    use shared_checks::crash_many_groups;

    /// The check that must find this fault.
    fn check(fault: Fault) -> Result<(), String> {
        match fault {
            Fault::AllDamageIsTorn => flip_every_bit_after(&support::changes()[..3]).map(drop),
            Fault::IgnoreFailedSync | Fault::TrustPageCache => fail_every_operation(Failure::Once).map(drop),
            Fault::ReceiptBeforeSync
            | Fault::TrustEarlierHandle
            | Fault::DropBeforeRewriteIsDurable
            | Fault::HeaderIsGarbage
            | Fault::RemovalForgotten
            | Fault::StaleRewrite
            | Fault::OldestCopyWins => crash_many_groups(8).map(drop),
        }
    }

    #[test]
    fn every_planted_fault_is_found() {
        for fault in Fault::ALL {
            assert_eq!(check(*fault), Ok(()), "{}: the check fails without the fault", fault.name());
            let found = fault.during(|| check(*fault));
            println!("{}: {found:?}", fault.name());
            assert!(found.is_err(), "{} was not found", fault.name());
        }
    }
}
