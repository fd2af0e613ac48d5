//! Instances of an application in virtual time. Each has a new id, and knows only the address of the one seed.

use core::time::Duration;

use synod_membership::gossip::{Command, State};
use synod_transport::ids::NodeId;

use super::group::Group;
use super::require;

/// The id that stands for the seed's address, as in `synod-gossip`.
pub(super) const SEED_ALIAS: u64 = u64::MAX - 1;

pub(super) struct Fleet {
    pub(super) group: Group,
    /// The instances that haven't left or crashed, oldest first.
    pub(super) running: Vec<u64>,
    last_id: u64,
    /// Grows with each start, and seeds the random numbers.
    incarnation: u64,
}

impl Fleet {
    /// Instances that have stopped talking about their start. Instance 1 is the seed. Each `run` has other random numbers.
    pub(super) fn new(size: usize, run: u64) -> Self {
        let mut fleet =
            Self { group: Group::new(0), running: Vec::new(), last_id: 0, incarnation: run << 16 };
        fleet.start_seed(None);
        for _ in 1..size {
            fleet.add();
            fleet.group.run_for(Duration::from_millis(7));
        }
        fleet.group.run(5);
        fleet
    }

    /// Starts a process at the seed's address, with this id or a new one.
    pub(super) fn start_seed(&mut self, id: Option<u64>) {
        let id = id.unwrap_or(self.last_id + 1);
        for address in [SEED_ALIAS, 1] {
            self.group.heirs.insert(address, (id, Duration::ZERO));
        }
        self.start(id);
    }

    /// Starts an instance with a new id.
    pub(super) fn add(&mut self) -> u64 {
        self.start(self.last_id + 1);
        self.last_id
    }

    pub(super) fn start(&mut self, id: u64) {
        (self.last_id, self.incarnation) = (self.last_id.max(id), self.incarnation + 1);
        self.group.start(id, self.incarnation, |options| options.seeds = vec![NodeId::new(SEED_ALIAS)]);
        self.running.push(id);
    }

    /// Ends an instance with a goodbye if `state` is `Left`, and otherwise with a crash.
    pub(super) fn end(&mut self, id: u64, state: State) {
        self.running.retain(|it| *it != id);
        if state == State::Left {
            self.group.command(id, Command::Leave);
        } else {
            self.group.crash(id);
        }
    }

    /// Lets this many instances come and go.
    pub(super) fn churn(&mut self, count: usize, state: State) {
        for _ in 0..count {
            let id = self.add();
            self.group.run(1);
            self.end(id, state);
            self.group.run(if state == State::Left { 1 } else { 10 });
        }
    }

    /// Fails unless, after this time, each running instance lists exactly the running ones as live, and suspects none.
    pub(super) fn agrees_after(&mut self, seconds: u64, what: &str) -> Result<(), String> {
        self.group.run(seconds);
        let mut running: Vec<_> = self.running.iter().map(|id| (*id, State::Alive)).collect();
        running.sort_unstable();
        self.running.iter().try_for_each(|id| {
            let live = self.group.node(*id).members().filter(|it| it.state.is_live());
            let live: Vec<_> = live.map(|it| (it.id.get(), it.state)).collect();
            require(live == running, || {
                let wrong = live.iter().filter(|it| !running.contains(it)).count();
                let missing = running.iter().filter(|it| !live.contains(it)).count();
                format!("{seconds} s after {what}, node {id} lists {wrong} wrongly and lacks {missing}")
            })
        })
    }

    /// Fails unless each running instance knows this process of a member, with its metadata.
    pub(super) fn knows_latest(&self, id: u64) -> Result<(), String> {
        let seen_by = |observer: u64| self.group.node(observer).member(NodeId::new(id));
        let behind: Vec<_> = self.running.iter().filter(|it| seen_by(**it) != seen_by(id)).collect();
        require(behind.is_empty(), || format!("{behind:?} have an old record of node {id}"))
    }
}
