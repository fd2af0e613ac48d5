//! Every execution of a small cluster whose nodes claim a register. Only one of them can be successful.

use synod_sim::explorer::cluster::{Bounds, Local, Monitor, Step, Violation};
use synod_transport::explorable::Renaming;
use synod_transport::machine::Event;
use synod_transport::quorum::NodeSet;
use synod_transport::store::LogSummary;

use crate::paxos::Fault;
use crate::paxos::registers::{News, Registers};
use crate::paxos::run::{during, explore_cluster};
use crate::raft::setup::fixed;

type Node = Registers;

/// Remembers whether somebody was successful.
struct OneOwner;

impl Monitor<Node> for OneOwner {
    type Facts = ();
    type Memory = bool;
    fn facts(&self, _: &Local<Node>) {}

    fn remember(&self, is_owned: &mut bool, step: &Step<'_, Node, ()>) -> Result<(), Violation> {
        for event in step.events {
            if let Event::News { news: News::Done { changed: true, .. }, .. } = event {
                if *is_owned {
                    return Err(Violation::new("one owner", "two claims were successful".to_owned()));
                }
                *is_owned = true;
            }
        }
        Ok(())
    }

    fn check(&self, _: &[&()], _: &bool) -> Result<(), Violation> {
        Ok(())
    }

    fn rename(&self, _: &mut bool, _: &Renaming) {}
}

/// Two of three nodes claim the register, and again after a crash. Returns the number of states.
///
/// # Errors
/// How two nodes become its owner.
pub fn explore(crashes: u32, fault: Option<Fault>) -> Result<u64, String> {
    let start = |id, stored: &LogSummary| {
        Registers::new(id, fixed(3)?, 0, stored).ok_or_else(|| "not a member".to_owned())
    };
    let campaigners = NodeSet::first(2);
    let bounds = Bounds { max_term: 1, campaigners, duplicates: 0, crashes, ..Bounds::default() };
    during(fault, || explore_cluster(bounds, Box::new(start), OneOwner))
}
