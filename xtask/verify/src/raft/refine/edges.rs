//! Checks every explored step against the specification.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

use crate::refine::{Refusal, SpecError};
use anyhow::{Result, ensure};
use synod_raft::Ballot;
use synod_sim::explorer::cluster::{Action, Budget, Cause, Local, Packet, State};
use synod_sim::explorer::{End, Explorer};
use synod_transport::ids::NodeId;
use synod_transport::machine::Machine as _;
use synod_transport::machine::observe_message;
use synod_transport::store::LogSummary;

use super::electorate::Electorate;
use super::log::Log;
use super::message::Message;
use super::spec::{StepChecker, specification};
use super::state::{Hint, Image, Memory, Server, Step};
use crate::raft::node::Node;
use crate::raft::small_cluster::{Cluster, Setup, cluster};

/// The result of [`edges`].
#[derive(Debug)]
pub struct Refined {
    /// Distinct states.
    pub states: u64,
    /// Steps that the specification allows.
    pub edges: u64,
    /// The first step that it does not allow, if any.
    pub refused: Option<Refusal>,
}

/// Explores a cluster and checks every step against the specification, within the same bounds.
///
/// # Errors
/// When the cluster cannot be explored completely, or the specification cannot be read.
pub fn edges(setup: &Setup, threads: usize) -> Result<Refined> {
    let model = cluster(setup)?;
    let (module, electorate) = (specification()?, Electorate::of((1..=setup.bounds.nodes as u64).collect()));
    let checker = StepChecker::new(&module, &electorate, setup.pre_vote, Some(setup))?;
    let (edges, refused) = (AtomicU64::new(0), OnceLock::new());
    let checked = Mutex::new(HashSet::new());
    let report = Explorer::new(&model)
        .threads(threads)
        .max_states(setup.max_states)
        // Stops the exploration soon after the first refusal.
        .always("the specification allows every step", |_| {
            if refused.get().is_some() { Err("a step is not allowed".to_owned()) } else { Ok(()) }
        })
        .on_edge(|before, action, after| match check(&model, &checker, &checked, before, action, after) {
            Ok(None) => {
                edges.fetch_add(1, Ordering::Relaxed);
            }
            problem => {
                // Only the first one counts.
                let _ = refused.set(problem);
            }
        })
        .run()?;
    let refused = refused.into_inner().transpose()?.flatten();
    ensure!(report.end == End::Complete || refused.is_some(), "stopped after {} states", report.states);
    Ok(Refined { states: report.states, edges: edges.into_inner(), refused })
}

fn check(
    cluster: &Cluster,
    checker: &StepChecker<'_>,
    checked: &Mutex<HashSet<Step>>,
    before: &State,
    action: &Action,
    after: &State,
) -> Result<Option<Refusal>, SpecError> {
    let step = || {
        Some(Step {
            hint: hint(cluster, before, action)?,
            before: state(cluster, before)?,
            after: state(cluster, after)?,
        })
    };
    let step = step().ok_or_else(|| SpecError::new("an explored state cannot be translated"))?;
    // No action reads another server's state. So a step that differs only in that gets the same answer.
    let is_new = checked.lock().unwrap_or_else(PoisonError::into_inner).insert(step.alone());
    if is_new { checker.check(&step) } else { Ok(None) }
}

fn hint(cluster: &Cluster, state: &State, action: &Action) -> Option<Hint> {
    let told = cluster.step_details(state, action)?;
    let server = told.node.get();
    Some(match action.cause {
        Cause::Timeout => Hint::new("Campaign", server),
        Cause::Interval => Hint::new("Interval", server),
        Cause::Propose => Hint::new("Propose", server),
        Cause::Persist(count) => Hint { count: count.into(), ..Hint::new("Persist", server) },
        // The specification counts the images that are left, the explorer the writes that survive.
        Cause::Crash(survive) => Hint { count: u64::from(survive) + 1, ..Hint::new("Crash", server) },
        Cause::Deliver(_) => {
            let message = message(told.delivered.as_ref()?)?;
            Hint::on(if action.repeated { "Duplicate" } else { "Receive" }, &message)
        }
        Cause::Read(_) | Cause::Operate(_) => return None,
    })
}

/// Translates a state of the explorer, field by field.
fn state(cluster: &Cluster, state: &State) -> Option<super::state::State> {
    let view = cluster.state_details(state)?;
    let past = view.memory.as_ref().ok()?;
    let mut servers = BTreeMap::new();
    for node in &view.nodes {
        servers.insert(node.machine.id().get(), server(cluster, node)?);
    }
    let net = view.network.iter().map(|packet| message(packet)).collect::<Option<_>>()?;
    let spent = [Budget::Proposals, Budget::Crashes, Budget::Duplicates, Budget::Intervals];
    let led = |term: u64| {
        past.leaders.iter().find(|(it, _)| it.get() == term).map_or(0, |(_, leader)| leader.get())
    };
    Some(super::state::State {
        servers,
        net,
        spent: spent.map(|budget| view.spent.get(budget).into()),
        decided: Log::of(past.committed.iter().map(|term| term.get())),
        led: (1..=cluster.bounds().max_term).map(led).collect(),
    })
}

fn message(packet: &Packet<synod_raft::Message>) -> Option<Message> {
    Message::read(packet.from.get(), packet.to.get(), &observe_message(&packet.message))
}

fn server(cluster: &Cluster, node: &Local<Node>) -> Option<Server> {
    let seals = node
        .seals
        .iter()
        .map(|seal| Some((seal.after.into(), message(cluster.packet(seal.packet).as_ref()?)?)));
    Some(Server {
        memory: Memory::read(&node.machine.observe(), true)?,
        images: node.images.iter().map(image).collect::<Option<_>>()?,
        seals: seals.collect::<Option<_>>()?,
    })
}

fn image(stored: &LogSummary) -> Option<Image> {
    let ballot = match &stored.hard_state {
        None => Ballot::default(),
        Some(state) => Ballot::decode(state)?,
    };
    let runs = stored.runs.iter().map(|run| (run.term.get(), u64::from(run.count)));
    Some(Image { term: ballot.term.get(), vote: ballot.vote.map_or(0, NodeId::get), log: Log::new(runs) })
}
