//! `cargo bench -p synod-paxos`. `cargo xtask bench paxos` compares with other crates.
#![allow(
    missing_docs,
    clippy::unwrap_used,
    reason = "criterion's macros generate no docs and take no errors"
)]

// The file is a symbolic link, so that the package contains it. Git for Windows creates no links by default.
#[cfg_attr(windows, path = "../../../raft/benches/raft/cluster.rs")]
mod cluster;

use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use synod_paxos::log::MultiPaxos;
use synod_paxos::single::{Acceptor, Learner, Proposer};
use synod_transport::ids::{Ballot, NodeId};
use synod_transport::quorum::{Majority, NodeSet};
use synod_transport::store::Receipt;

fn multi_paxos(criterion: &mut Criterion) {
    cluster::bench::<MultiPaxos>(criterion, "multi-paxos");
}

fn single_decree(criterion: &mut Criterion) {
    criterion.bench_function("single-decree/both phases", |b| {
        b.iter(|| assert_eq!(decide(black_box(7)), Some(7)));
    });
}

/// Two of three acceptors choose a value.
fn decide(value: u64) -> Option<u64> {
    let (majority, ballot) = (Majority::new(NodeSet::first(3)), Ballot::ZERO.next(NodeId::new(1))?);
    let mut acceptors = black_box([Acceptor::default(), Acceptor::default()]);
    let (mut proposer, mut learner) = (Proposer::new(majority, ballot, value), Learner::new(majority));
    let (mut proposal, mut chosen) = (None, None);
    for (slot, acceptor) in acceptors.iter_mut().enumerate() {
        let promise = acceptor.prepare(ballot).ok()?.open(&Receipt::attest(acceptor.last_write())).ok()?;
        proposal = proposer.on_promise(slot, promise).cloned();
    }
    for (slot, acceptor) in acceptors.iter_mut().enumerate() {
        let sealed = acceptor.accept(proposal.clone()?).ok()?;
        chosen = learner.on_accepted(slot, sealed.open(&Receipt::attest(acceptor.last_write())).ok()?);
    }
    chosen
}

criterion_group!(benches, multi_paxos, single_decree);
criterion_main!(benches);
