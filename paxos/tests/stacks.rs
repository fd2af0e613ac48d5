//! What a stack from the plain constructors guarantees. Every test runs with Multi-Paxos and with Raft.

/// Runs functions that are generic over the protocol as tests.
macro_rules! with_both_protocols {
    ($($test:ident),* $(,)?) => {
        mod raft {
            $(#[test] fn $test() { super::$test::<synod_raft::Raft<super::History>>(); })*
        }
        mod paxos {
            $(#[test] fn $test() { super::$test::<synod_paxos::log::MultiPaxos<super::History>>(); })*
        }
    };
}

mod answers;
mod common;
mod drivers;
mod fleet;
mod identity;
mod raw;
mod restarts;
mod slow_links;
