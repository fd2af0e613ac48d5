//! States and steps of the specification, as the code has them.

use std::collections::BTreeMap;

use crate::refine::lines::{numbers, pair};
use crate::refine::{bag, function, named, number, record, set};
use synod_transport::trace::Value as Seen;
use tla_eval::Value;

use super::log::Log;
use super::message::Message;

/// What a server holds in memory: an element of `node` in `Raft.tla`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Memory {
    pub(super) role: String,
    pub(super) term: u64,
    pub(super) vote: u64,
    pub(super) log: Log,
    pub(super) commit: u64,
    pub(super) leader: u64,
    pub(super) yes: Vec<u64>,
    pub(super) no: Vec<u64>,
    /// By server; 0 for those that are missing.
    pub(super) matched: BTreeMap<u64, u64>,
    pub(super) next: BTreeMap<u64, u64>,
    pub(super) flow: BTreeMap<u64, String>,
}

/// The persistent state after a write: an element of `disk`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Image {
    pub(super) term: u64,
    pub(super) vote: u64,
    pub(super) log: Log,
}

/// A server with its disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Server {
    pub(super) memory: Memory,
    /// The durable image, then one for each unsynced write.
    pub(super) images: Vec<Image>,
    /// Messages that wait for the disk, each with the number of writes it waits for.
    pub(super) seals: Vec<(u64, Message)>,
}

/// The state of a cluster.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct State {
    /// Servers that are missing have just started with an empty disk.
    pub(super) servers: BTreeMap<u64, Server>,
    /// Messages in flight.
    pub(super) net: Vec<Message>,
    /// Proposals, crashes, duplicates, intervals.
    pub(super) spent: [u64; 4],
    /// The longest log that was ever known to be committed.
    pub(super) decided: Log,
    /// The first leader of terms 1, 2, … Traces leave it empty.
    pub(super) led: Vec<u64>,
}

/// The action that a step is, as the variable `hint` of `RaftStep.tla` names it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Hint {
    pub(super) action: &'static str,
    /// The server that takes the step.
    pub(super) server: u64,
    /// For `ProposeMany`, `Persist` and `Crash`.
    pub(super) count: u64,
    /// For `StoreSnapshot`: the term and index of the last entry in the snapshot.
    pub(super) at: Option<(u64, u64)>,
    /// For `Receive`, `Duplicate` and `Ignore`.
    pub(super) message: Option<Message>,
}

/// A step.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Step {
    pub(super) hint: Hint,
    pub(super) before: State,
    pub(super) after: State,
}

impl Step {
    /// Leaves out the other servers, unless the step changes them.
    pub(super) fn alone(&self) -> Self {
        let server = self.hint.server;
        let is_changed = |id: &u64| self.before.servers.get(id) != self.after.servers.get(id);
        let mut step = self.clone();
        for state in [&mut step.before, &mut step.after] {
            state.servers.retain(|id, _| *id == server || is_changed(id));
        }
        step
    }
}

/// The last purged entry in a server's state, as term and index.
pub(super) fn base(seen: &Seen) -> Option<(u64, u64)> {
    pair(seen.get("log")?.get("base")?)
}

impl Memory {
    /// Reads a server's memory from what [`observe`](synod_transport::machine::Machine::observe) shows. An exact check
    /// also needs what a leader knows about the messages it has sent.
    pub(super) fn read(seen: &Seen, exact: bool) -> Option<Self> {
        let number = |name| seen.get(name)?.as_number();
        let ids = |name| numbers(seen.get(name)?);
        let members = ids("members")?;
        let (base, runs) = (base(seen)?, seen.get("log")?.get("runs")?.as_list()?);
        let runs = runs.iter().map(pair).collect::<Option<Vec<_>>>()?;
        let flow = seen.get("flow")?.as_list()?;
        let me = flow.iter().position(|flow| flow.as_text() == Some("Self"));
        let others = || members.iter().copied().enumerate().filter(|(slot, _)| Some(*slot) != me);
        let by_member = |values: Vec<u64>| -> BTreeMap<u64, u64> {
            others().filter_map(|(slot, id)| Some((id, *values.get(slot)?))).collect()
        };
        let flows = others().filter_map(|(slot, id)| Some((id, flow.get(slot)?.as_text()?.to_owned())));
        Some(Self {
            role: seen.get("role")?.as_text()?.to_owned(),
            term: number("term")?,
            vote: number("vote")?,
            log: Log::purged(base).and(runs),
            commit: number("commit")?,
            leader: number("leader")?,
            yes: ids("yes")?,
            no: ids("no")?,
            matched: by_member(ids("matched")?),
            next: if exact { by_member(ids("next")?) } else { BTreeMap::new() },
            flow: if exact { flows.collect() } else { BTreeMap::new() },
        })
    }

    /// The memory of a server that has just started from this image.
    pub(super) fn fresh(image: &Image) -> Self {
        let Image { term, vote, log } = image.clone();
        Self { role: "Follower".to_owned(), term, vote, log, ..Self::default() }
    }

    /// The persistent part.
    pub(super) fn image(&self) -> Image {
        Image { term: self.term, vote: self.vote, log: self.log.clone() }
    }

    fn to_value(&self, servers: &[u64], led: &[u64]) -> Value {
        let counts = |counts: &BTreeMap<u64, u64>| {
            function(servers, |server| number(counts.get(&server).copied().unwrap_or(0)))
        };
        let flow =
            function(servers, |server| Value::string(self.flow.get(&server).map_or("Probe", String::as_str)));
        record([
            ("role", Value::string(self.role.as_str())),
            ("term", number(self.term)),
            ("vote", number(self.vote)),
            ("log", self.log.to_value(led)),
            ("commit", number(self.commit)),
            ("leader", number(self.leader)),
            ("yes", set(&self.yes)),
            ("no", set(&self.no)),
            ("match", counts(&self.matched)),
            ("next", counts(&self.next)),
            ("flow", flow),
        ])
    }
}

impl Image {
    /// Whether the two differ at most in what is purged. A crash can undo a purge.
    pub(super) fn is_like(&self, earlier: &Self) -> bool {
        let purged = self.log.last_purged();
        let log = if earlier.log.contains(purged) { earlier.log.purge(purged) } else { earlier.log.clone() };
        *self == Self { log, ..earlier.clone() }
    }

    fn to_value(&self, led: &[u64]) -> Value {
        record([("term", number(self.term)), ("vote", number(self.vote)), ("log", self.log.to_value(led))])
    }
}

impl Server {
    /// A server that has just started from this image.
    pub(super) fn start(image: Image) -> Self {
        Self { memory: Memory::fresh(&image), images: vec![image], seals: Vec::new() }
    }
}

impl State {
    pub(super) fn to_values(&self, servers: &[u64], hint: &Hint) -> BTreeMap<String, Value> {
        let blank = Server::start(Image::default());
        let of = |server| self.servers.get(&server).unwrap_or(&blank);
        let node = function(servers, |server| of(server).memory.to_value(servers, &self.led));
        let disk = function(servers, |server| {
            Value::Seq(of(server).images.iter().map(|image| image.to_value(&self.led)).collect())
        });
        let sealed = function(servers, |server| {
            bag(of(server).seals.iter().map(|(after, message)| {
                record([("after", number(*after)), ("message", message.to_value(&self.led))])
            }))
        });
        let [proposals, crashes, duplicates, intervals] = self.spent.map(number);
        let spent = record([
            ("proposals", proposals),
            ("crashes", crashes),
            ("duplicates", duplicates),
            ("intervals", intervals),
        ]);
        let led = Value::Seq(self.led.iter().map(|server| number(*server)).collect());
        named([
            ("node", node),
            ("disk", disk),
            ("sealed", sealed),
            ("net", bag(self.net.iter().map(|message| message.to_value(&self.led)))),
            ("spent", spent),
            ("decided", self.decided.to_value(&self.led)),
            ("led", led),
            ("hint", hint.to_value(&self.led)),
        ])
    }

    /// Shows one server, its disk and the network.
    pub(super) fn describe(&self, server: u64) -> String {
        let net: Vec<String> =
            self.net.iter().map(|message| message.to_value(&self.led).to_string()).collect();
        let Some(it) = self.servers.get(&server) else { return "a server that has just started".to_owned() };
        let servers: Vec<u64> = self.servers.keys().copied().collect();
        let disk: Vec<String> = it.images.iter().map(|image| image.to_value(&self.led).to_string()).collect();
        let memory = it.memory.to_value(&servers, &self.led);
        format!("node {memory} disk {} network {}", disk.join(" then "), net.join(", "))
    }
}

impl Hint {
    /// An action that needs nothing but its server.
    pub(super) fn new(action: &'static str, server: u64) -> Self {
        Self { action, server, ..Self::default() }
    }

    /// An action of the receiver of a message.
    pub(super) fn on(action: &'static str, message: &Message) -> Self {
        Self { message: Some(message.clone()), ..Self::new(action, message.to) }
    }

    /// Lowers all indexes.
    pub(super) fn lowered(&self, by: u64) -> Self {
        let at = self.at.map(|(term, index)| (term, index.saturating_sub(by)));
        Self { at, message: self.message.as_ref().map(|message| message.lowered(by)), ..*self }
    }

    fn to_value(&self, led: &[u64]) -> Value {
        let (term, index) = self.at.unwrap_or_default();
        record([
            ("at", Value::Seq(vec![number(term), number(index)])),
            ("action", Value::string(self.action)),
            ("server", number(self.server)),
            ("count", number(self.count)),
            ("message", self.message.as_ref().map_or_else(|| record([]), |message| message.to_value(led))),
        ])
    }
}
