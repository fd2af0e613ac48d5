//! Three nodes in one thread elect a leader, commit a command, lose the leader, and go on with another.
//!
//! `cargo run -p synod-raft --example three_nodes`

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use synod_raft::Raft; // or `synod_paxos::log::MultiPaxos`
use synod_transport::store::MemLogStore;
use synod_transport::{Output, RawNode};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (mut nodes, mut network, mut applied) = (BTreeMap::new(), VecDeque::new(), 0);
    for id in 1..=3 {
        nodes.insert(id, RawNode::<Raft, _>::new(id, 1..=3, MemLogStore::new())?);
    }
    let mut leads = None;
    for now in (0..1000).map(|step| step * Duration::from_millis(10)) {
        if now == Duration::from_secs(5) {
            nodes.retain(|id, _| Some(*id) != leads);
            println!("{now:?}: the leader is lost");
        }
        for (from, to, frame) in network.drain(..) {
            if let Some(node) = nodes.get_mut(&to) {
                node.receive(now, from, frame)?;
            }
        }
        for (&id, node) in &mut nodes {
            node.tick(now)?;
            while let Some(output) = node.next_output()? {
                match output {
                    Output::Send { to, frame } => network.push_back((id, to, frame)),
                    Output::Leader { term, leader } if leader == Some(id) => {
                        leads = leader;
                        node.propose(now, format!("hello from term {term}"))?;
                    }
                    Output::Apply { index, command, .. } => {
                        println!("{now:?}: node {id} applies {index}: {command:?}");
                        applied += 1;
                    }
                    _ => {}
                }
            }
        }
    }
    assert_eq!(applied, 3 + 2);
    Ok(())
}
