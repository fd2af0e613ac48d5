//! Explores configuration changes in a small cluster, with the product's code for configurations.
//!
//! The model contains only what matters for them: each node's log, elections, replication and Raft's commit rule. Nodes are
//! identified by their stores, so a node that returns without its disk is another node.
//!
//! Terms are explored one after another. That loses nothing. In reality, an old leader may still be at work while the next
//! one is elected, but each node obeys the old one only until it hears of the new term. So everything that happened in the old
//! term can be told first. It also means that an election changes nothing but the leader: the model needs no votes and
//! no messages in flight.

mod cluster;

use std::collections::BTreeSet;

use synod_transport::ids::NodeId;
use synod_transport::quorum::NodeSet;

use self::cluster::{Cluster, FOUNDER, address, learners};
use crate::membership::configuration::{Change, StoreId};

/// The result of an exploration.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Explored {
    /// The number of different states.
    pub states: usize,
    /// The pairs of changes that were made one after the other. Pairs that only differ in the names of nodes count once.
    pub pairs: usize,
    /// A shortest execution in which data is lost.
    pub counterexample: Option<String>,
}

/// Makes all pairs of changes in a cluster with this many voters (at most 5) and one or two learners. Any voter leads at first,
/// and any node that can win an election may lead between the changes. In every state, no possible winner of the next
/// election may lack committed entries, and no two nodes may be able to win the same one.
pub fn explore(voters: u64) -> Explored {
    let mut explored = Explored::default();
    let changes = all_changes(voters);
    let (mut seen, mut shortest) = (BTreeSet::new(), usize::MAX);
    for pair in changes.iter().flat_map(|first| changes.iter().map(move |second| [first, second])) {
        let mut cluster = Cluster::new(voters, pair.map(Change::clone));
        if !seen.insert(cluster.shape()) {
            continue;
        }
        let starts = cluster.starts();
        let (states, path) = cluster.search(starts, shortest, Cluster::lost_data);
        explored.states += states;
        explored.pairs += usize::from(cluster.made_all);
        let length = path.map_or(usize::MAX, |(_, steps, _)| steps.len());
        if length < shortest {
            shortest = length;
            // Search again, but let each node keep its name.
            cluster.classes.clear();
            let starts = cluster.starts();
            let path = cluster.search(starts, usize::MAX, Cluster::lost_data).1;
            explored.counterexample = path.map(|path| cluster.describe(&path));
        }
    }
    explored
}

/// Makes changes while nodes fail. Returns one after which the cluster is stuck: the remaining nodes could have gone on without
/// the change, but now no execution leads to a leader that commits everything and leaves a joint configuration.
pub fn outage() -> Option<String> {
    let node = NodeId::new;
    let set = |voters: [u64; 3]| Change::SetVoters { voters: voters.map(node).into(), leaves_itself: true };
    let none = Incident {
        voters: 3,
        down: &[],
        empty: &[],
        change: set([1, 4, 5]),
        informed: &[],
        released: &[],
        crash: &[],
    };
    let incidents = [
        // A new voter that has never started. Then one of the old ones crashes.
        Incident { down: &[4], empty: &[4], change: Change::Promote(node(4)), crash: &[3], ..none.clone() },
        // Two of the three new voters are dead.
        Incident { down: &[4, 5], informed: &[2, 3], ..none.clone() },
        // A live voter goes, and the dead one stays. Then another one crashes.
        Incident { voters: 5, down: &[5], change: Change::Demote(node(4)), crash: &[3], ..none.clone() },
        Incident { voters: 2, change: Change::Demote(node(1)), released: &[1], ..none.clone() },
        Incident {
            voters: 4,
            change: Change::RemoveLearner(node(4)),
            released: &[4],
            crash: &[1],
            ..none.clone()
        },
        // Only node 3 and the leader know that node 3 was demoted.
        Incident { voters: 4, change: Change::Demote(node(3)), informed: &[3], crash: &[1], ..none.clone() },
        // The leader crashes in the middle of a joint change.
        Incident { informed: &[2, 3, 4, 5], crash: &[1], ..none.clone() },
    ];
    incidents.iter().find_map(Incident::outage)
}

/// A change and the failures around it.
#[derive(Clone)]
struct Incident {
    voters: u64,
    /// Nodes that are down at first.
    down: &'static [u64],
    /// Nodes that never received the log.
    empty: &'static [u64],
    change: Change,
    /// Nodes that receive the change from the leader.
    informed: &'static [u64],
    /// Nodes that are shut down because the change says that they are no longer needed.
    released: &'static [u64],
    /// Nodes that crash in any case.
    crash: &'static [u64],
}

impl Incident {
    fn outage(&self) -> Option<String> {
        let mut cluster = Cluster::new(self.voters, []);
        let places = |ids: &[u64]| ids.iter().fold(NodeSet::EMPTY, |set, id| set.with(*id as usize - 1));
        let all = NodeSet::first((self.voters + learners(self.voters)) as usize);
        cluster.classes.clear();
        cluster.most_elections = 4;
        cluster.up = all.without(places(self.down));
        let mut state = *cluster.starts().first()?;
        let made = cluster.change(&state, &self.change, cluster.up, all.without(places(self.empty)));
        let mut down = places(self.crash);
        if let Ok(next) = made {
            state = next;
            down = down.union(places(self.released));
            for at in places(self.informed).slots() {
                state = cluster.send(&state, at, cluster.node(&state, state.leader).terms.len());
            }
        }
        let text = format!(
            "  node 1 appends entry 3: {}\n  The others are stuck without {}.",
            cluster.node(&state, 0).history.latest().1,
            cluster.list(down.union(places(self.down))),
        );
        cluster.up = cluster.up.without(down);
        let (_, recovery) = cluster.search(vec![state], usize::MAX, |cluster, state| {
            let leader = cluster.node(state, state.leader);
            let is_done = state.term > 1 && leader.committed == leader.terms.len();
            (is_done && !leader.history.latest().1.is_joint()).then(String::new)
        });
        recovery.is_none().then_some(text)
    }
}

/// Every set of voters that drops at most two of the old ones, and changes of single members. Some must be refused.
fn all_changes(voters: u64) -> Vec<Change> {
    let node = NodeId::new;
    let add = |id, store| Change::AddLearner { id: node(id), store: StoreId(store), address: address(store) };
    let move_2 =
        |store, to| Change::ChangeAddress { id: node(2), store: StoreId(store), address: address(to) };
    let members = voters + learners(voters);
    let old = (1 << voters) - 1u64;
    let sets = (1..1u64 << members).filter(|bits| (old & !bits).count_ones() <= 2);
    let sets = sets.map(|bits| {
        let voters = (1..=members).filter(|id| bits & (1 << (id - 1)) != 0).map(node).collect();
        Change::SetVoters { voters, leaves_itself: true }
    });
    let single = [
        Change::RemoveLearner(node(voters + 1)),
        Change::RemoveLearner(node(2)),
        add(9, 9),
        add(FOUNDER, 10),
        move_2(2, 99),
        move_2(11, 11),
    ];
    single.into_iter().chain(sets).collect()
}
