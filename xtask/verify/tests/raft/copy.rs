//! The copy of the core behaves like the product as long as no fault is active.

use synod_sim::options::Options;
use synod_sim::simulation::Factory;
use synod_sim::{Outcome, SharedBuffer};
use synod_transport::ids::NodeId;
use synod_transport::quorum::{Members, Static};
use synod_verify::raft::{Node, config, factory, invariants, planted};

fn copies(seed: u64, nodes: u64) -> Factory<Node> {
    Box::new(move |id, _incarnation, own_seed, stored| {
        let members = Members::new((1..=nodes).map(NodeId::new)).unwrap();
        let machine = planted::Raft::new(config(seed, id, own_seed), Static::new(members), stored).unwrap();
        Ok(Node::Copy { machine, fault: None })
    })
}

fn traced(seed: u64, nodes: u64, factory: Factory<Node>) -> (Outcome, Vec<u8>) {
    let out = SharedBuffer::default();
    let options = Options::new(nodes);
    let outcome = synod_sim::run_traced(seed, &options, factory, &mut invariants(), Box::new(out.clone()));
    (outcome.unwrap(), out.take())
}

#[test]
fn the_copy_without_a_fault_has_the_same_traces_as_the_product() {
    for seed in 0..20 {
        let nodes = 3 + seed % 3;
        let (outcome, trace) = traced(seed, nodes, factory(seed, nodes, None));
        let (by_copy, trace_of_copy) = traced(seed, nodes, copies(seed, nodes));
        assert_eq!(by_copy, outcome);
        assert!(trace == trace_of_copy, "the traces of seed {seed} differ");
        assert!(trace.len() > 10_000);
    }
}
