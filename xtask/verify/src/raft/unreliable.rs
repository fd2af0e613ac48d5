//! How long a replicated log takes to commit and to catch up while the network loses and reorders messages.
//!
//! The other simulations expect progress only after all faults have ended, and allow a minute for it. These two scenarios follow the unreliable
//! tests of MIT's course 6.5840, and measure every command. They work for any protocol, and use nothing but the simulator, so that the same file
//! can measure an earlier release.
//!
//! A run fails if a commit or a snapshot takes over 5 s, or a commit over 15 s while answers are late. Once
//! the faults end, the next commit may take 1 s.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use synod_sim::history::{Request, Status};
use synod_sim::invariant::Invariant;
use synod_sim::options::Options;
use synod_sim::simulation::{Factory, Simulation};
use synod_transport::ids::NodeId;
use synod_transport::machine::{Machine, Role};
use synod_transport::replication::Config;
use synod_transport::rng::Rng;

const LOSS_PPM: u64 = 100_000;
/// Every message takes up to this much longer than the link needs, so that messages overtake each other.
const JITTER_US: u64 = 27_000;
/// A client sends its command again after this time.
const RETRY: Duration = Duration::from_secs(2);
/// A measurement ends after this time, and counts as that long.
const GIVE_UP: Duration = Duration::from_secs(60);
const SNAPSHOT_EVERY: u64 = 4;

/// What happens besides the loss of every tenth message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scenario {
    /// Thirty times, one of three nodes is cut off until it needs a snapshot, which grows to about ten chunks.
    Snapshots,
    /// Two of three answers are 0.2 to 2.2 s late. Three times, the leaders of five nodes are cut off at random, and then all are reconnected.
    LateAnswers,
}

/// Everything that one run has measured.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Times {
    /// From the first attempt to send a command until all connected nodes have applied it.
    pub commit: Vec<Duration>,
    /// From reconnecting a node until it has applied a snapshot and everything else that it had missed.
    pub catch_up: Vec<Duration>,
    /// From the end of all faults until all nodes have applied a new command. One of them was cut off until then.
    pub healed: Vec<Duration>,
}

impl Times {
    /// Adds the measurements of another run.
    pub fn extend(&mut self, other: Self) {
        self.commit.extend(other.commit);
        self.catch_up.extend(other.catch_up);
        self.healed.extend(other.healed);
    }

    /// Compares every measurement with its bound. Loss is random, so a correct protocol can exceed any bound, but hardly ever does so with these.
    ///
    /// # Errors
    /// What took too long.
    pub fn check(&self, scenario: Scenario) -> Result<(), String> {
        let seconds = match scenario {
            Scenario::Snapshots => [5, 5, 1],
            // Elections need several attempts if most votes arrive after the election timeout.
            Scenario::LateAnswers => [15, 5, 1],
        };
        for ((name, times), bound) in self.named().into_iter().zip(seconds.map(Duration::from_secs)) {
            if let Some(time) = times.iter().find(|time| **time > bound) {
                return Err(format!(
                    "timeliness: the time to {name} was {time:.1?}, and its bound is {bound:?}"
                ));
            }
        }
        Ok(())
    }

    fn named(&self) -> [(&'static str, &[Duration]); 3] {
        [("commit", &self.commit), ("catch up", &self.catch_up), ("commit after healing", &self.healed)]
    }
}

/// One line for each kind of measurement, with its percentiles.
impl fmt::Display for Times {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, times) in self.named().into_iter().filter(|(_, times)| !times.is_empty()) {
            let mut sorted = times.to_vec();
            sorted.sort_unstable();
            let [median, p99, most] = [50, 99, 100].map(|percent| {
                sorted.get((sorted.len() * percent).div_ceil(100) - 1).map_or(0, Duration::as_millis)
            });
            writeln!(f, "{name:>22}: p50 {median} ms, p99 {p99} ms, maximum {most} ms, of {}", sorted.len())?;
        }
        Ok(())
    }
}

/// The default settings, except that no entries are kept after a snapshot.
pub fn config(id: NodeId, seed: u64) -> Config {
    Config { seed, keep_entries: 0, ..Config::new(id) }
}

impl Scenario {
    /// All of them.
    pub const ALL: [Self; 2] = [Self::Snapshots, Self::LateAnswers];

    /// Runs the scenario, and checks the invariants after every step. `is_answer` says which messages answer another one.
    ///
    /// # Errors
    /// If an invariant is violated, or a node that should need a snapshot gets none.
    pub fn run<M: Machine + 'static>(
        self,
        seed: u64,
        factory: Factory<M>,
        is_answer: fn(&M::Message) -> bool,
        invariants: Vec<Box<dyn Invariant<M>>>,
    ) -> Result<Times, String> {
        let forever = Duration::from_secs(1_000_000);
        let options = Options {
            faulty: (forever, forever),
            clients: (0, 0),
            snapshot_every: (self == Self::Snapshots).then_some(SNAPSHOT_EVERY),
            ..Options::quiet(self.nodes())
        };
        let mut simulation = Simulation::new(seed, &options, factory);
        let (network, mut rng) = (Rc::new(RefCell::new(Network::default())), Rng::new(seed));
        let (shared, mut random) = (Rc::clone(&network), rng.fork(100));
        simulation.intercept(move |from, to, message| {
            shared.borrow().delay([from, to], is_answer(message), &mut random)
        });
        let mut cluster = Cluster { simulation, invariants, network, rng: rng.fork(101) };
        let mut times = Times::default();
        cluster.commit()?;
        cluster.network.borrow_mut().is_lossy = true;
        match self {
            Self::Snapshots => (0..30).try_for_each(|_| cluster.miss_a_snapshot(&mut times))?,
            Self::LateAnswers => (0..3).try_for_each(|_| cluster.change_leaders(&mut times))?,
        }
        cluster.leave_a_follower_behind(&mut times)?;
        cluster.network.take();
        times.healed.push(cluster.commit()?);
        Ok(times)
    }

    /// The size of the cluster.
    pub fn nodes(self) -> u64 {
        match self {
            Self::Snapshots => 3,
            Self::LateAnswers => 5,
        }
    }
}

/// By default, it has no faults.
#[derive(Default)]
struct Network {
    is_lossy: bool,
    has_late_answers: bool,
    cut_off: Vec<NodeId>,
}

impl Network {
    fn delay(&self, link: [NodeId; 2], is_answer: bool, rng: &mut Rng) -> Option<Duration> {
        // A node of Multi-Paxos sends messages to itself.
        if link[0] == link[1] {
            return Some(Duration::ZERO);
        }
        if link.iter().any(|id| self.cut_off.contains(id)) || self.is_lossy && rng.chance_ppm(LOSS_PPM) {
            return None;
        }
        if self.has_late_answers && is_answer && rng.below(3) > 0 {
            let most = rng.between(1, 2000);
            return Some(Duration::from_millis(200 + rng.below(most)));
        }
        Some(Duration::from_micros(if self.is_lossy { rng.below(JITTER_US) } else { 0 }))
    }
}

struct Cluster<M: Machine> {
    simulation: Simulation<M>,
    invariants: Vec<Box<dyn Invariant<M>>>,
    network: Rc<RefCell<Network>>,
    rng: Rng,
}

impl<M: Machine> Cluster<M> {
    fn miss_a_snapshot(&mut self, times: &mut Times) -> Result<(), String> {
        let follower = self.leave_a_follower_behind(times)?;
        let received = |it: &Simulation<M>| it.counts().get("snapshots-received").copied();
        let (start, before) = (self.now(), received(&self.simulation));
        let end = self.simulation.node_ids().map(|id| self.simulation.applied(id).len()).max().unwrap_or(0);
        self.network.borrow_mut().cut_off.clear();
        let is_done = self.run_until(start + GIVE_UP, |it| it.simulation.applied(follower).len() >= end)?;
        if is_done && received(&self.simulation) == before {
            return Err(format!("{follower:?} has caught up without a snapshot"));
        }
        times.catch_up.push(self.now() - start);
        Ok(())
    }

    /// Cuts off a follower, and commits more commands than lie between two snapshots.
    fn leave_a_follower_behind(&mut self, times: &mut Times) -> Result<NodeId, String> {
        let leader = self.leader();
        let followers: Vec<_> = self.simulation.node_ids().filter(|id| Some(*id) != leader).collect();
        let follower = self.pick(&followers)?;
        self.network.borrow_mut().cut_off.push(follower);
        for _ in 0..=SNAPSHOT_EVERY {
            times.commit.push(self.commit()?);
        }
        Ok(follower)
    }

    /// Leaders get commands that they may never commit, as in figure 8 of the Raft paper.
    fn change_leaders(&mut self, times: &mut Times) -> Result<(), String> {
        self.network.borrow_mut().has_late_answers = true;
        let all: Vec<_> = self.simulation.node_ids().collect();
        for _ in 0..200 {
            let leader = self.leader();
            if let Some(leader) = leader {
                self.simulation.request(leader, Request::Propose { count: 1 });
            }
            let most = if self.rng.below(10) == 0 { 500 } else { 13 };
            let pause = Duration::from_millis(self.rng.below(most));
            self.run_until(self.now() + pause, |_| false)?;
            let (is_cut, returning) = (self.rng.below(2) == 0, self.pick(&all)?);
            let cut_off = &mut self.network.borrow_mut().cut_off;
            cut_off.extend(leader.filter(|_| is_cut));
            if cut_off.len() > all.len() / 2 {
                cut_off.retain(|id| *id != returning);
            }
        }
        self.network.borrow_mut().cut_off.clear();
        times.commit.push(self.commit()?);
        Ok(())
    }

    /// Sends a command to the leader, again if necessary. Returns the time until all connected nodes have applied it.
    fn commit(&mut self) -> Result<Duration, String> {
        let (start, first) = (self.now(), self.simulation.history().len());
        let end = start + GIVE_UP;
        let is_applied = |it: &Self| {
            let attempts = it.simulation.history().get(first..).unwrap_or_default();
            attempts.iter().filter(|attempt| attempt.status != Status::Refused).any(|attempt| {
                attempt.accepted.is_some_and(|at| {
                    let place = usize::try_from(at.first.previous().get()).unwrap_or(usize::MAX);
                    let entry = |id| it.simulation.applied(id).get(place);
                    it.connected().all(|id| entry(id).is_some_and(|entry| entry.position.term == at.term))
                })
            })
        };
        while self.now() < end && !is_applied(self) {
            let leader = self.leader();
            if let Some(leader) = leader {
                self.simulation.request(leader, Request::Propose { count: 1 });
            }
            self.run_until(end.min(self.now() + RETRY), |it| is_applied(it) || it.leader() != leader)?;
        }
        Ok(self.now() - start)
    }

    /// Returns whether the condition was met before the end.
    fn run_until(&mut self, end: Duration, is_met: impl Fn(&Self) -> bool) -> Result<bool, String> {
        while self.now() < end {
            let touched = self.simulation.step();
            if let Some(violation) = self.simulation.violation() {
                return Err(violation.to_string());
            }
            let Some(node) = touched.ok_or("the simulation has ended")? else { continue };
            for invariant in &mut self.invariants {
                let result = invariant.check(&self.simulation, node);
                result.map_err(|broken| format!("{}: {}", invariant.name(), broken.0))?;
            }
            if is_met(self) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The connected leader with the latest term.
    fn leader(&self) -> Option<NodeId> {
        let roles = self.connected().filter_map(|id| Some((self.simulation.role(id)?, id)));
        roles
            .filter(|((role, ..), _)| *role == Role::Leader)
            .max_by_key(|((_, term, _), _)| *term)
            .map(|it| it.1)
    }

    fn connected(&self) -> impl Iterator<Item = NodeId> {
        self.simulation.node_ids().filter(|id| !self.network.borrow().cut_off.contains(id))
    }

    fn pick(&mut self, nodes: &[NodeId]) -> Result<NodeId, String> {
        let at = usize::try_from(self.rng.below(nodes.len() as u64)).unwrap_or(0);
        nodes.get(at).copied().ok_or_else(|| "there is no node to pick".to_owned())
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.simulation.now())
    }
}
