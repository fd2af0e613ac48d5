//! Runs the explorations and simulations of Paxos, perhaps with a planted fault.

use std::fmt::Debug;
use std::hash::Hash;
use std::ops::Range;

use synod_sim::explorer::cluster::{Bounds, Cluster, Monitor, Start};
use synod_sim::explorer::{Explorer, Model};
use synod_transport::explorable::Explorable;

use crate::coverage::{Counts, add_counts};
use crate::paxos::Fault;

/// Does the work with the fault, if there is one.
pub(super) fn during<T>(fault: Option<Fault>, work: impl FnOnce() -> T) -> T {
    match fault {
        Some(fault) => fault.during(work),
        None => work(),
    }
}

/// Simulates all seeds. Returns how often the expected events and all others happened, or the first violation.
pub(super) fn count_events(
    seeds: Range<u64>,
    fault: Option<&Fault>,
    expected: impl IntoIterator<Item = &'static &'static str>,
    simulate: impl Fn(u64) -> Result<Counts, String>,
) -> Result<Counts, String> {
    let mut seen = expected.into_iter().map(|event| (*event, 0)).collect();
    for seed in seeds {
        let counts = during(fault.copied(), || simulate(seed));
        add_counts(&mut seen, counts.map_err(|violation| format!("seed {seed}: {violation}"))?);
    }
    Ok(seen)
}

/// A model whose fault is active on every thread of the explorer.
struct Planted<'a, S, A> {
    initial: S,
    steps: &'a Steps<'a, S, A>,
    fault: Option<Fault>,
}

type Steps<'a, S, A> = dyn Fn(&S, &mut Vec<(A, S)>) + Sync + 'a;

impl<S, A> Model for Planted<'_, S, A>
where
    S: Clone + Eq + Hash + Debug + Send + Sync,
    A: Clone + Eq + Hash + Debug + Send + Sync,
{
    type State = S;
    type Action = A;

    fn initial(&self) -> Vec<S> {
        vec![self.initial.clone()]
    }

    fn steps(&self, state: &S, out: &mut Vec<(A, S)>) {
        during(self.fault, || (self.steps)(state, out));
    }
}

/// Visits all states. Returns their number, or the shortest way to violate the property.
pub(super) fn count_states<S, A>(
    initial: S,
    steps: impl Fn(&S, &mut Vec<(A, S)>) + Sync,
    property: &str,
    check: impl Fn(&S) -> Result<(), String> + Sync,
    fault: Option<Fault>,
) -> Result<u64, String>
where
    S: Clone + Eq + Hash + Debug + Send + Sync,
    A: Clone + Eq + Hash + Debug + Send + Sync,
{
    let model = Planted { initial, steps: &steps, fault };
    let explorer = Explorer::new(&model).always(property, |state| during(fault, || check(state)));
    let report = explorer.run().map_err(|error| error.to_string())?;
    report.broken().map_or(Ok(report.states), |finding| Err(format!("{finding:?}")))
}

/// The same for a cluster of running nodes. It stays on this thread, where a fault may be active.
pub(super) fn explore_cluster<M: Explorable>(
    bounds: Bounds,
    start: Start<M>,
    monitor: impl Monitor<M>,
) -> Result<u64, String> {
    let cluster = Cluster::new(bounds, start, monitor).map_err(|error| error.to_string())?;
    let report = Explorer::new(&cluster)
        .threads(1)
        .always("safety", |state| cluster.check(state).map_err(|it| it.to_string()))
        .run()
        .map_err(|error| error.to_string())?;
    match report.broken().and_then(|finding| finding.path.as_ref()) {
        Some(path) => Err(cluster.describe(path)),
        None => Ok(report.states),
    }
}
