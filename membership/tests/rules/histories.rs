//! Random histories of writes. After healing, all members agree, and each key has its last write.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_membership::gossip::{Command, MAX_KEYS, News, State};
use synod_transport::ids::NodeId;
use synod_transport::rng::Rng;

use super::deletion::{add, churn, done};
use super::group::{Group, Said};
use super::require;

const SEEDS: u64 = 90;
const STEPS: usize = 24;
const KEYS: [&str; 5] = ["a", "b", "c", "y", "z"];
/// The highest id. No id is used twice.
const IDS: u64 = 8;

pub(super) fn check() -> Result<(), String> {
    (0..SEEDS).try_for_each(|seed| {
        let mut history = History::new(seed)?;
        (0..STEPS).for_each(|_| history.step());
        history.judge().map_err(|error| format!("seed {seed}: {error} after {}", history.log.join("; ")))
    })
}

struct History {
    group: Group,
    rng: Rng,
    /// The side of the partition that each running member is on.
    sides: BTreeMap<u64, u64>,
    /// The last value of each key, or `None` after a deletion.
    last: BTreeMap<&'static str, Option<Bytes>>,
    next_id: u64,
    log: Vec<String>,
}

impl History {
    /// Every tenth group has dropped tombstones, and some of those are nearly full.
    fn new(seed: u64) -> Result<Self, String> {
        let mut history = Self {
            group: Group::new(2),
            rng: Rng::new(seed),
            sides: [(1, 0), (2, 0)].into(),
            last: BTreeMap::new(),
            next_id: 3,
            log: Vec::new(),
        };
        history.write(1, "z", false);
        if seed.is_multiple_of(40) {
            (3..MAX_KEYS).try_for_each(|key| done(add(&mut history.group, 1, &format!("m{key}"))))?;
        }
        if seed.is_multiple_of(10) {
            churn(&mut history.group, 0..1030)?;
        }
        history.group.run(2);
        Ok(history)
    }

    fn step(&mut self) {
        let ids: Vec<u64> = self.sides.keys().copied().collect();
        let (id, key) = (self.choose(&ids), self.choose(&KEYS));
        let (side, deletes) = (self.rng.below(3), self.rng.below(3) == 0);
        match self.rng.below(12) {
            0..3 if self.next_id <= IDS => {
                let id = self.next_id;
                self.next_id += 1;
                self.place(id, side);
                self.group.start(id, 10, |options| options.seeds = (1..=IDS).map(NodeId::new).collect());
                self.write(id, key, deletes);
            }
            3 | 4 => self.place(id, side),
            5 => {
                self.log.push(format!("{id} stalls"));
                self.group.pause(id, self.rng.between(1, 10));
            }
            6 | 7 => self.leave(id),
            _ => self.write(id, key, deletes),
        }
        self.group.run(2);
    }

    fn choose<T: Copy>(&mut self, all: &[T]) -> T {
        all[usize::try_from(self.rng.below(all.len() as u64)).expect("few")]
    }

    fn place(&mut self, id: u64, side: u64) {
        self.log.push(format!("{id} is on side {side}"));
        self.sides.insert(id, side);
        self.group.heal();
        for (one, side) in &self.sides {
            self.sides.iter().filter(|it| it.1 != side).for_each(|(other, _)| self.group.cut(*one, *other));
        }
    }

    fn value(&self, id: u64, key: &str) -> Option<Bytes> {
        self.group.node(id).values().find(|it| it.key == key).map(|it| it.value.clone())
    }

    fn write(&mut self, id: u64, key: &'static str, deletes: bool) {
        let value = (!deletes).then(|| Bytes::from(self.log.len().to_string()));
        let answer = match value.clone() {
            Some(value) => self.group.command(id, Command::Set { key: key.into(), value }),
            None => self.group.delete(id, key),
        };
        self.log.push(format!("{id} writes {key} = {value:?}"));
        if answer == Some(News::Done) {
            self.last.insert(key, value);
        }
    }

    /// A member leaves only if another one can take over what it knows.
    fn leave(&mut self, id: u64) {
        let is_heir = |other: u64| {
            let is_near = other != id && self.sides[&other] == self.sides[&id];
            is_near && self.group.state(id, other) == Some(State::Alive)
        };
        let Some(heir) = self.sides.keys().copied().find(|other| is_heir(*other)) else { return };
        self.log.push(format!("{id} leaves"));
        self.group.run(30);
        if self.group.node(id).values().eq(self.group.node(heir).values()) {
            self.group.run(2);
            self.group.command(id, Command::Leave);
            self.group.run(2);
            self.group.crash(id);
            self.sides.remove(&id);
        }
    }

    /// Heals the network, and checks that each key has its last write.
    fn judge(&mut self) -> Result<(), String> {
        self.group.heal();
        // A group that misses nobody asks its seeds only once a minute, so introduce the members.
        let alive = |id: &u64| Said { about: *id, incarnation: 10, change: 0, state: State::Alive };
        let all: Vec<Said> = self.sides.keys().map(alive).collect();
        all.iter().for_each(|it| self.group.tell(it.about, it.about, &all));
        self.group.run(100);
        self.group.know_the_same().map_err(|error| error.chars().take(600).collect::<String>())?;
        let id = self.sides.keys().next().copied().ok_or("no member is left")?;
        self.last.iter().try_for_each(|(key, last)| {
            let value = self.value(id, key);
            require(value == *last, || format!("{key} is {value:?}, not {last:?}"))
        })
    }
}
