//! Checks every explored step against the specification.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

use crate::refine::SpecError;
use synod_raft::Ballot;
use synod_sim::explorer::cluster::{Action, Budget, Cause, Local, State};
use synod_sim::explorer::{End, Explorer};
use synod_transport::ids::NodeId;
use synod_transport::machine::Machine as _;
use synod_transport::machine::observe_message;
use synod_transport::store::LogSummary;

use super::electorate::Electorate;
use super::log::Log;
use super::message::Message;
use super::spec::{Constants, Limits, Module, Refusal, StepChecker};
use super::state::{Hint, Image, Memory, Server, Step};
use crate::raft::node::Node;
use crate::raft::small_cluster::{Cluster, Failure, Past, Setup, cluster};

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
pub fn edges(setup: &Setup, threads: usize) -> Result<Refined, EdgesError> {
    let model = cluster(setup).map_err(Failure::from)?;
    let module = Module::read()?;
    let checker = module.with(&constants(setup))?;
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
        .run()
        .map_err(Failure::from)?;
    let refused = refused.into_inner().transpose()?.flatten();
    if report.end != End::Complete && refused.is_none() {
        return Err(EdgesError::Cut { states: report.states });
    }
    Ok(Refined { states: report.states, edges: edges.into_inner(), refused })
}

/// Why the steps could not be checked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EdgesError {
    /// The cluster cannot be explored.
    #[error(transparent)]
    Explore(#[from] Failure),
    /// There are more states than the setup allows.
    #[error("stopped after {states} states")]
    Cut {
        /// States visited.
        states: u64,
    },
    /// The specification cannot be evaluated.
    #[error(transparent)]
    Spec(#[from] SpecError),
}

/// The constants that give the specification the same bounds.
fn constants(setup: &Setup) -> Constants {
    let bounds = &setup.bounds;
    let name = |slot: usize| slot as u64 + 1;
    let campaigners = bounds.campaigners.slots().filter(|slot| *slot < bounds.nodes).map(name);
    Constants {
        electorate: Electorate::of((0..bounds.nodes).map(name).collect()),
        pre_votes: setup.pre_vote,
        exact: Some(Limits {
            campaigners: campaigners.collect(),
            loss: bounds.loss,
            numbers: [
                ("MaxTerm", bounds.max_term),
                ("MaxLog", bounds.max_log),
                ("Batch", setup.max_batch.into()),
                ("InFlight", bounds.in_flight as u64),
                ("Unsynced", bounds.unsynced as u64),
                ("Sealed", bounds.sealed as u64),
                ("Proposals", bounds.proposals.into()),
                ("Crashes", bounds.crashes.into()),
                ("Duplicates", bounds.duplicates.into()),
                ("Intervals", bounds.intervals.into()),
            ],
        }),
    }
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
        Cause::Timeout => Hint::Campaign { server },
        Cause::Interval => Hint::Interval { server },
        Cause::Propose => Hint::Propose { server },
        Cause::Persist(count) => Hint::Persist { server, count: count.into() },
        // The specification counts the images that are left, the explorer the writes that survive.
        Cause::Crash(survive) => Hint::Crash { server, count: u64::from(survive) + 1 },
        Cause::Deliver(_) => {
            let packet = told.delivered?;
            let message =
                Message::read(packet.from.get(), packet.to.get(), &observe_message(&packet.message))?;
            if action.repeated { Hint::Duplicate { message } } else { Hint::Receive { message } }
        }
        Cause::Read(_) | Cause::Operate(_) => return None,
    })
}

/// Translates a state of the explorer, field by field.
fn state(cluster: &Cluster, state: &State) -> Option<super::state::State> {
    let view = cluster.state_details(state)?;
    let past = match &view.memory {
        Ok(past) => Past::clone(past),
        Err(_) => return None,
    };
    let read = |number: u32| {
        let packet = cluster.packet(number)?;
        Message::read(packet.from.get(), packet.to.get(), &observe_message(&packet.message))
    };
    let mut servers = BTreeMap::new();
    for node in &view.nodes {
        servers.insert(node.machine.id().get(), server(node, read)?);
    }
    let net = view
        .network
        .iter()
        .map(|packet| Message::read(packet.from.get(), packet.to.get(), &observe_message(&packet.message)))
        .collect::<Option<_>>()?;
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

fn server(node: &Local<Node>, read: impl Fn(u32) -> Option<Message>) -> Option<Server> {
    let seals = node.seals.iter().map(|seal| Some((seal.after.into(), read(seal.packet)?)));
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
