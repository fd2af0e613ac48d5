//! The model: nodes with logs, elections, replication and Raft's commit rule.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Write as _;
use std::hash::BuildHasherDefault;
use std::net::{Ipv4Addr, SocketAddr};

use synod_sim::explorer::Fingerprinter;
use synod_transport::ids::{LogIndex, NodeId, Position};
use synod_transport::quorum::{
    ConfigurationHistory as _, NodeSet, Phase, QuorumSystem as _, Situation, Verdict,
};

use crate::membership::configuration::{
    Change, ChangeError, Configuration, History, Member, Request, StoreId,
};

type Map<K, V> = HashMap<K, V, BuildHasherDefault<Fingerprinter>>;
type Set<K> = HashSet<K, BuildHasherDefault<Fingerprinter>>;

/// The id of the node that founded the cluster. It has left since, but the log still contains its configuration.
pub(super) const FOUNDER: u64 = 8;
/// The most nodes in the model.
const MOST: usize = 10;
/// Long enough for two changes, each with a joint configuration. Only faults lead to longer logs.
const LONGEST_LOG: usize = 10;

/// Two, but no more than six members.
pub(super) fn learners(voters: u64) -> u64 {
    2.min(6 - voters)
}

pub(super) fn address(store: u64) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 7000 + u16::try_from(store).unwrap_or_default()).into()
}

/// What a node has on its disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Node {
    /// The term of each entry.
    pub(super) terms: Vec<u64>,
    /// What this node has committed as a leader.
    pub(super) committed: usize,
    pub(super) history: History,
}

impl Node {
    fn last(&self) -> Position {
        Position::new(self.terms.last().copied().unwrap_or_default(), self.terms.len() as u64)
    }

    /// The number of entries at the start that both logs contain.
    fn common(&self, other: &Self) -> usize {
        self.terms.iter().zip(&other.terms).take_while(|(a, b)| a == b).count()
    }

    fn append(&mut self, term: u64, configuration: Option<Configuration>) {
        self.terms.push(term);
        if let Some(configuration) = configuration {
            self.history.appended(self.last(), configuration);
        }
    }
}

/// A state of the cluster. Nodes are numbers in [`Cluster::nodes`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct State {
    nodes: [u16; MOST],
    pub(super) leader: usize,
    pub(super) term: u64,
    /// The number of changes so far.
    changes: usize,
}

#[derive(Clone, Debug)]
pub(super) enum Action {
    Elect(usize),
    /// Sends the leader's log up to this length.
    Send(usize, usize),
    Change,
}

/// The limits of the model, and all different nodes that were seen so far.
pub(super) struct Cluster {
    /// How many nodes vote at first.
    voters: usize,
    /// The id and the store of each node.
    names: Vec<(NodeId, StoreId)>,
    /// The nodes that run.
    pub(super) up: NodeSet,
    /// The changes to make, in this order.
    changes: Vec<Change>,
    pub(super) made_all: bool,
    /// Nodes that are interchangeable. Empty if states are to keep the names of nodes.
    pub(super) classes: Vec<Vec<usize>>,
    pub(super) most_elections: u64,
    /// Each with the slots of all nodes in its latest configuration.
    nodes: Vec<(Node, [Option<usize>; MOST])>,
    numbers: Map<Node, u16>,
    /// The results of [`Cluster::send`].
    sent: Map<(u16, u16, usize), u16>,
    /// Candidates, with their possible votes, of whom only one can win.
    never_both: Set<[(usize, u16, NodeSet); 2]>,
}

pub(super) type Path = (State, Vec<(Action, State)>, String);

impl Cluster {
    /// Voters 1, 2, …, and two learners. Other stores have no entries yet.
    pub(super) fn new(voters: u64, changes: impl Into<Vec<Change>>) -> Self {
        let members = voters + learners(voters);
        let mut names: Vec<_> = (1..=members).map(|id| (NodeId::new(id), StoreId(id))).collect();
        names.extend([(9, 9), (FOUNDER, 10), (2, 11)].map(|(id, store)| (NodeId::new(id), StoreId(store))));
        let mut cluster = Self {
            voters: voters as usize,
            up: NodeSet::EMPTY,
            names,
            changes: changes.into(),
            classes: Vec::new(),
            made_all: false,
            most_elections: 1,
            nodes: Vec::new(),
            numbers: Map::default(),
            sent: Map::default(),
            never_both: Set::default(),
        };
        let mut classes = BTreeMap::<_, Vec<usize>>::new();
        for at in 0..cluster.names.len() {
            let class = cluster.class(at);
            // The log of a learner that never votes doesn't matter.
            if class.iter().any(|role| *role != 0) {
                cluster.up.insert(at);
                classes.entry(class).or_default().push(at);
            }
        }
        cluster.classes = classes.into_values().filter(|class| class.len() > 1).collect();
        cluster
    }

    /// What distinguishes a node from others: whether it votes at first, and what each change says about it.
    fn class(&self, at: usize) -> Vec<u8> {
        let (id, store) = self.names[at];
        let members = self.names.len() - 3;
        let is_member = at < members;
        let role = |change: &Change| match change {
            Change::SetVoters { voters, .. } => is_member && voters.contains(&id),
            Change::RemoveLearner(removed) => is_member && *removed == id,
            Change::ChangeAddress { id: moved, store: new, .. } => is_member && *moved == id || *new == store,
            Change::AddLearner { store: new, .. } => *new == store,
            _ => false,
        };
        let roles = self.changes.iter().map(|change| u8::from(role(change)));
        core::iter::once(u8::from(at < self.voters)).chain(roles).collect()
    }

    /// The same for all pairs of changes that only differ in the names of nodes.
    pub(super) fn shape(&self) -> (Vec<Vec<u8>>, Vec<Option<Change>>) {
        let mut classes: Vec<_> = (0..self.names.len()).map(|at| self.class(at)).collect();
        classes.sort();
        let is_single = |change: &&Change| !matches!(change, Change::SetVoters { .. });
        (classes, self.changes.iter().map(|change| Some(change).filter(is_single).cloned()).collect())
    }

    /// All members have the same log, and any voter leads.
    pub(super) fn starts(&mut self) -> Vec<State> {
        // Faults matter only from here on.
        synod_plant::with(None, || self.healthy())
    }

    fn healthy(&mut self) -> Vec<State> {
        let voter = |id: u64| (NodeId::new(id), Member::voter(StoreId(id), address(id)));
        let learner = |id: u64| (NodeId::new(id), Member::learner(StoreId(id), address(id)));
        let (voters, members) = (self.voters as u64, self.names.len() as u64 - 3);
        let members = (1..=voters).map(voter).chain((voters + 1..=members).chain([FOUNDER]).map(learner));
        let founded = Configuration::new([voter(FOUNDER)]).expect("valid");
        let earlier = History::new(Position::ZERO, Configuration::new(members).expect("valid"));
        let request =
            Request { based_on: Position::ZERO, change: Change::RemoveLearner(NodeId::new(FOUNDER)) };
        let all = NodeSet::first(MOST);
        let now = Situation { leader: NodeId::new(1), committed_own_term: true, live: all, caught_up: all };
        let current = earlier.next(&request, &now).expect("valid");
        let mut nodes = [0; MOST];
        for (place, (id, store)) in nodes.iter_mut().zip(self.names.clone()) {
            let mut node = Node {
                terms: Vec::new(),
                committed: 0,
                history: History::joining(id, Member::learner(store, address(store.0))),
            };
            if current.get(id).is_some_and(|member| member.store == store) {
                node.history = History::new(Position::ZERO, founded.clone());
                node.append(1, Some(founded.clone()));
                node.append(1, Some(current.clone()));
                node.committed = 2;
                node.history.committed(LogIndex::new(2));
            }
            *place = self.number(node);
        }
        (0..self.voters).map(|leader| State { nodes, leader, term: 1, changes: 0 }).collect()
    }

    /// Nodes of the same class are interchangeable, so their order does not matter.
    fn sorted(&self, state: State) -> State {
        let mut sorted = state;
        for class in &self.classes {
            let mut nodes: Vec<_> = class.iter().map(|at| (state.nodes[*at], *at == state.leader)).collect();
            nodes.sort_unstable();
            for (at, (node, leads)) in class.iter().zip(nodes) {
                sorted.nodes[*at] = node;
                if leads {
                    sorted.leader = *at;
                }
            }
        }
        sorted
    }

    fn number(&mut self, node: Node) -> u16 {
        if let Some(number) = self.numbers.get(&node) {
            return *number;
        }
        let number = self.nodes.len() as u16;
        let mut slots = [None; MOST];
        for (slot, (id, store)) in slots.iter_mut().zip(&self.names) {
            let configuration = node.history.latest().1;
            // The node there must be the one that the configuration means.
            let is_meant = configuration.get(*id).is_some_and(|member| member.store == *store);
            *slot = configuration.ids().slot(*id).filter(|_| is_meant);
        }
        self.nodes.push((node.clone(), slots));
        self.numbers.insert(node, number);
        number
    }

    pub(super) fn node(&self, state: &State, at: usize) -> &Node {
        &self.nodes[usize::from(state.nodes[at])].0
    }

    fn running(&self) -> impl Iterator<Item = usize> + use<> {
        self.up.slots()
    }

    /// The slots of these nodes in the latest configuration that `viewer` knows. It finds itself by its id. In others, it also
    /// recognises the store.
    fn slots(&self, state: &State, viewer: usize, nodes: NodeSet) -> NodeSet {
        let (node, slots) = &self.nodes[usize::from(state.nodes[viewer])];
        let own = || node.history.members().slot(self.names[viewer].0);
        let slots = nodes.slots().filter_map(|at| if at == viewer { own() } else { slots[at] });
        slots.fold(NodeSet::EMPTY, NodeSet::with)
    }

    /// The running nodes that would vote for this one. Learners vote, too: they may not know yet that they are voters. A node
    /// without a configuration doesn't.
    fn supporters(&self, state: &State, candidate: usize) -> NodeSet {
        let node = self.node(state, candidate);
        let grants = |at: &usize| {
            let other = self.node(state, *at);
            !other.terms.is_empty() && node.last() >= other.last()
        };
        self.running().filter(grants).fold(NodeSet::EMPTY, NodeSet::with)
    }

    /// Whether the votes of these nodes elect the candidate.
    fn wins(&self, state: &State, candidate: usize, votes: NodeSet) -> bool {
        let history = &self.node(state, candidate).history;
        let votes = self.slots(state, candidate, votes);
        history.may_campaign(self.names[candidate].0)
            && history.quorum().verdict(Phase::One, votes, NodeSet::EMPTY) == Verdict::Won
    }

    /// All possible steps.
    fn steps(&mut self, state: &State) -> Vec<(Action, State)> {
        let mut steps = Vec::new();
        let may_elect = state.term <= self.most_elections && (self.changes.is_empty() || state.changes == 1);
        for at in self.running().filter(|_| may_elect) {
            if self.wins(state, at, self.supporters(state, at)) {
                let mut next = State { leader: at, term: state.term + 1, ..*state };
                self.append(&mut next, None);
                steps.push((Action::Elect(at), next));
            }
        }
        if !self.up.contains(state.leader) {
            return steps;
        }
        for at in self.running() {
            let leader = self.node(state, state.leader);
            if at == state.leader || self.slots(state, state.leader, NodeSet::EMPTY.with(at)).is_empty() {
                continue;
            }
            // A node that lacks only the last entries could have received the others earlier. A new one starts anywhere.
            let (common, last) = (leader.common(self.node(state, at)), leader.terms.len());
            let from = if self.node(state, at).terms.is_empty() { 1 } else { last.max(common + 1) };
            for length in from..=last {
                steps.push((Action::Send(at, length), self.send(state, at, length)));
            }
        }
        if let Some(change) = self.changes.get(state.changes).cloned()
            && let Ok(next) = self.change(state, &change, self.up, self.up)
        {
            let next = State { changes: state.changes + 1, ..next };
            self.made_all |= next.changes == self.changes.len();
            steps.push((Action::Change, next));
        }
        let leader = self.node(state, state.leader);
        // Without requests, the leader only does what it should do by itself.
        let leaves = !self.changes.is_empty()
            || leader.history.clone().committed(LogIndex::new(leader.committed as u64)).is_some();
        if leaves
            && leader.terms.len() < LONGEST_LOG
            && let Ok(next) = self.change(state, &Change::LeaveJoint, self.up, self.up)
        {
            steps.push((Action::Change, next));
        }
        steps
    }

    /// The leader handles a request. `live` and `caught_up` are what it believes.
    pub(super) fn change(
        &mut self,
        state: &State,
        change: &Change,
        live: NodeSet,
        caught_up: NodeSet,
    ) -> Result<State, ChangeError> {
        let node = self.node(state, state.leader);
        let based_on = node.history.latest().0;
        let now = Situation {
            leader: self.names[state.leader].0,
            committed_own_term: node.committed > 0 && node.terms[node.committed - 1] == state.term,
            live: self.slots(state, state.leader, live),
            caught_up: self.slots(state, state.leader, caught_up),
        };
        let configuration = node.history.next(&Request { based_on, change: change.clone() }, &now)?;
        let mut next = *state;
        self.append(&mut next, Some(configuration));
        Ok(next)
    }

    fn append(&mut self, state: &mut State, configuration: Option<Configuration>) {
        let mut node = self.node(state, state.leader).clone();
        node.append(state.term, configuration);
        state.nodes[state.leader] = self.number(node);
        self.commit(state);
    }

    pub(super) fn send(&mut self, state: &State, to: usize, length: usize) -> State {
        let key = (state.nodes[state.leader], state.nodes[to], length);
        let number = match self.sent.get(&key) {
            Some(number) => *number,
            None => {
                let node = received(self.node(state, state.leader), self.node(state, to), length);
                let number = self.number(node);
                self.sent.insert(key, number);
                number
            }
        };
        let mut next = *state;
        next.nodes[to] = number;
        self.commit(&mut next);
        next
    }

    /// The leader commits what a quorum has, if it is of the leader's term.
    fn commit(&mut self, state: &mut State) {
        let (node, slots) = &self.nodes[usize::from(state.nodes[state.leader])];
        let mut matched = [LogIndex::ZERO; MOST];
        for at in self.running() {
            if let Some(slot) = slots[at] {
                matched[slot] = LogIndex::new(node.common(self.node(state, at)) as u64);
            }
        }
        let reached = node.history.quorum().committed(&matched).get() as usize;
        if reached > node.committed && node.terms[reached - 1] == state.term {
            let mut node = node.clone();
            node.committed = reached;
            node.history.committed(LogIndex::new(reached as u64));
            state.nodes[state.leader] = self.number(node);
        }
    }

    /// Finds a node that could win the next election without having all committed entries, or two that could win the same one.
    pub(super) fn lost_data(&mut self, state: &State) -> Option<String> {
        let candidates: Vec<_> = self
            .running()
            .map(|at| (at, self.supporters(state, at)))
            .filter(|(at, votes)| self.wins(state, *at, *votes))
            .collect();
        for (at, votes) in &candidates {
            let node = self.node(state, *at);
            for other in 0..self.names.len() {
                let common = node.common(self.node(state, other));
                if common < self.node(state, other).committed {
                    return Some(format!(
                        "{} can win the next election with the votes of {}. It then commits another entry {} than {} did.",
                        self.name(*at),
                        self.list(*votes),
                        common + 1,
                        self.name(other),
                    ));
                }
            }
        }
        candidates.iter().enumerate().find_map(|(count, one)| {
            candidates.iter().take(count).find_map(|other| {
                let (votes, others) = self.both_win(state, *one, *other)?;
                let (one, other) = (self.name(one.0), self.name(other.0));
                let (votes, others) = (self.list(votes), self.list(others));
                Some(format!("{one} and {other} can both win the next election, with the votes of {votes} and {others}."))
            })
        })
    }

    /// Shares out the votes so that both candidates win, if that is possible.
    fn both_win(
        &mut self,
        state: &State,
        one: (usize, NodeSet),
        other: (usize, NodeSet),
    ) -> Option<(NodeSet, NodeSet)> {
        let latest = |at| self.node(state, at).history.latest().0;
        let key = [one, other].map(|(at, votes)| (at, state.nodes[at], votes));
        // Majorities of the same configuration always overlap.
        if latest(one.0) == latest(other.0) || self.never_both.contains(&key) {
            return None;
        }
        // Each of them votes for itself.
        let (mine, theirs) =
            (one.1.without(NodeSet::EMPTY.with(other.0)), other.1.without(NodeSet::EMPTY.with(one.0)));
        let shared: Vec<_> = mine.and(theirs).slots().collect();
        let split = (0..1u64 << shared.len()).find_map(|bits| {
            let given = shared.iter().enumerate().filter(|(bit, _)| bits & (1 << bit) != 0);
            let votes = mine.without(given.fold(NodeSet::EMPTY, |set, (_, at)| set.with(*at)));
            let others = theirs.without(votes);
            (self.wins(state, one.0, votes) && self.wins(state, other.0, others)).then_some((votes, others))
        });
        if split.is_none() {
            self.never_both.insert(key);
        }
        split
    }

    /// Visits all states in fewer than `most` steps, nearest first, until `found` says something.
    pub(super) fn search(
        &mut self,
        starts: Vec<State>,
        most: usize,
        found: impl Fn(&mut Self, &State) -> Option<String>,
    ) -> (usize, Option<Path>) {
        let mut seen = Set::default();
        let mut queue = Vec::new();
        let new = starts.into_iter().map(|start| self.sorted(start)).filter(|start| seen.insert(*start));
        queue.extend(new.map(|start| (start, 0, None)));
        let (mut next, mut steps, mut level_ends) = (0, 0, queue.len());
        while next < queue.len() && steps < most {
            let state = queue[next].0;
            if let Some(text) = found(self, &state) {
                let (mut steps, mut at) = (Vec::new(), next);
                while let (state, before, Some(action)) = &queue[at] {
                    steps.push((Action::clone(action), *state));
                    at = *before;
                }
                steps.reverse();
                return (queue.len(), Some((queue[at].0, steps, text)));
            }
            for (action, after) in self.steps(&state) {
                let after = self.sorted(after);
                if seen.insert(after) {
                    queue.push((after, next, Some(action)));
                }
            }
            next += 1;
            if next == level_ends {
                (steps, level_ends) = (steps + 1, queue.len());
            }
        }
        (queue.len(), None)
    }

    fn name(&self, at: usize) -> String {
        let (id, store) = self.names[at];
        if store.0 == id.get() { format!("node {id}") } else { format!("node {id} with a new disk") }
    }

    pub(super) fn list(&self, nodes: NodeSet) -> String {
        nodes.slots().map(|at| self.name(at)).collect::<Vec<_>>().join(", ")
    }

    pub(super) fn describe(&self, (start, steps, end): &Path) -> String {
        let leader = self.node(start, start.leader);
        let mut text = format!("  {} leads: {}\n", self.name(start.leader), leader.history.latest().1);
        let mut committed = leader.committed;
        for (action, state) in steps {
            let leader = self.node(state, state.leader);
            let last = leader.terms.len();
            let _ = match action {
                Action::Elect(at) => {
                    committed = leader.committed;
                    write!(
                        text,
                        "  {} becomes leader of term {} and appends entry {last}",
                        self.name(*at),
                        state.term
                    )
                }
                Action::Send(to, length) => {
                    write!(text, "  {} receives entries up to {length}", self.name(*to))
                }
                Action::Change => {
                    let configuration = leader.history.latest().1;
                    write!(text, "  {} appends entry {last}: {configuration}", self.name(state.leader))
                }
            };
            if leader.committed > committed {
                committed = leader.committed;
                let _ = write!(text, "; entry {committed} is committed");
            }
            text.push('\n');
        }
        text + "  " + end
    }
}

/// A node that has received the leader's log up to this length.
fn received(leader: &Node, node: &Node, length: usize) -> Node {
    let mut node = node.clone();
    let common = leader.common(&node);
    if common < node.terms.len() {
        node.terms.truncate(common);
        node.history.truncated(LogIndex::new(common as u64 + 1));
    }
    for index in common + 1..=length {
        let found = leader.history.at(LogIndex::new(index as u64));
        let found = found.filter(|(at, _)| at.index.get() == index as u64);
        node.append(leader.terms[index - 1], found.map(|(_, configuration)| configuration.clone()));
    }
    node
}
