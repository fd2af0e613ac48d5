//! Names of release 9390a1f, which forward to the current ones. `docs/upgrade-9390a1f.md` lists what can't be forwarded.
#![allow(deprecated, reason = "these items refer to each other")]

use synod_transport::ids::{Incarnation, NodeId};
use synod_transport::machine::Machine;
use synod_transport::time::Instant;

use crate::disk::SimDisk;
use crate::options::Fault;
use crate::shared_buffer::SharedBuffer;
use crate::simulation::Simulation;

#[doc(hidden)]
#[deprecated(note = "use `SharedBuffer`")]
pub type Kept = SharedBuffer;

#[doc(hidden)]
#[deprecated(note = "use `synod_sim::simulation`")]
pub mod world {
    pub use crate::simulation::Factory;

    #[deprecated(note = "use `synod_sim::simulation::Simulation`")]
    pub type World<M> = crate::simulation::Simulation<M>;
}

impl<M: Machine> Simulation<M> {
    #[doc(hidden)]
    #[deprecated(note = "use `incarnation`")]
    pub fn life(&self, id: NodeId) -> Incarnation {
        self.incarnation(id)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `machine(id).is_some()`")]
    pub fn is_up(&self, id: NodeId) -> bool {
        self.machine(id).is_some()
    }

    #[doc(hidden)]
    #[deprecated(note = "`Load::recovered` is called once the faults have ended")]
    pub fn is_faulty(&self) -> bool {
        self.faulty
    }

    #[doc(hidden)]
    #[deprecated(note = "a machine gets its node's time in `step`")]
    pub fn local_time(&self, id: NodeId) -> Instant {
        self.node(id).map_or(Instant::ZERO, |node| node.clock.reading(self.now()))
    }
}

impl SimDisk {
    #[doc(hidden)]
    #[deprecated(note = "`start_sync` returns false while a sync is running")]
    pub fn is_syncing(&self) -> bool {
        self.syncing.is_some()
    }
}

impl Fault {
    #[doc(hidden)]
    #[deprecated(note = "use `max_rate`")]
    pub const fn most(self) -> u64 {
        self.max_rate()
    }
}

#[doc(hidden)]
#[deprecated(note = "use `synod_sim::explorer`")]
pub mod explore {
    pub use crate::explorer::{
        End, ExploreError, Explorer, Finding, Fingerprinter, Kind, Model, Path, Progress, Report, Verdict,
    };

    #[deprecated(note = "use `synod_sim::explorer::cluster`")]
    pub mod cluster {
        use core::fmt::{self, Debug};
        use core::hash::Hash;
        use core::ops::Deref;

        use synod_transport::explorable::{Explorable, Renaming};

        use crate::explorer::cluster::{self as current, Monitor};
        pub use crate::explorer::cluster::{
            Action, Bounds, BoundsError, Budget, Cause, Local, Packet, Seal, Spent, Start, State, Step,
        };
        use crate::explorer::{Model, Path};

        #[deprecated(note = "use `synod_sim::explorer::cluster::Violation`")]
        pub type Breach = current::Violation;

        #[deprecated(note = "use `synod_sim::explorer::cluster::StepDetails`")]
        pub type Told<M> = current::StepDetails<M>;

        #[deprecated(note = "use `synod_sim::explorer::cluster::StateDetails`")]
        pub type View<M, R> = current::StateDetails<M, R>;

        #[deprecated(note = "use `synod_sim::explorer::cluster::Tables`")]
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub struct Tables {
            pub nodes: u32,
            pub messages: u32,
            pub reactions: usize,
            pub memories: u32,
            pub judgements: usize,
        }

        #[deprecated(note = "use `synod_sim::explorer::cluster::Monitor`")]
        pub trait Watch<M: Explorable>: Send + Sync {
            type Facts: Clone + Eq + Hash + Debug + Send + Sync;
            type Memory: Clone + Eq + Hash + Debug + Default + Send + Sync;

            const SIGHTS: &'static [&'static str] = &[];

            fn facts(&self, node: &Local<M>) -> Self::Facts;

            fn remember(
                &self,
                memory: &mut Self::Memory,
                step: &Step<'_, M, Self::Facts>,
            ) -> Result<(), Breach>;

            fn check(&self, nodes: &[&Self::Facts], memory: &Self::Memory) -> Result<(), Breach>;

            fn rename(&self, memory: &mut Self::Memory, names: &Renaming);

            fn sights(&self, _step: &Step<'_, M, Self::Facts>) -> u64 {
                0
            }
        }

        /// Makes a `Watch` a `Monitor`. A blanket implementation would conflict with monitors that are generic over `M`.
        pub struct Adapter<W>(W);

        impl<M: Explorable, W: Watch<M>> Monitor<M> for Adapter<W> {
            type Facts = W::Facts;
            type Memory = W::Memory;

            const COVERAGE: &'static [&'static str] = W::SIGHTS;

            fn facts(&self, node: &Local<M>) -> W::Facts {
                self.0.facts(node)
            }

            fn remember(&self, memory: &mut W::Memory, step: &Step<'_, M, W::Facts>) -> Result<(), Breach> {
                self.0.remember(memory, step)
            }

            fn check(&self, nodes: &[&W::Facts], memory: &W::Memory) -> Result<(), Breach> {
                self.0.check(nodes, memory)
            }

            fn rename(&self, memory: &mut W::Memory, names: &Renaming) {
                self.0.rename(memory, names);
            }

            fn coverage(&self, step: &Step<'_, M, W::Facts>) -> u64 {
                self.0.sights(step)
            }
        }

        #[deprecated(note = "use `synod_sim::explorer::cluster::Cluster`")]
        pub struct Cluster<M: Explorable, W: Watch<M>>(current::Cluster<M, Adapter<W>>);

        impl<M: Explorable, W: Watch<M>> Cluster<M, W> {
            pub fn new(bounds: Bounds, start: Start<M>, watch: W) -> Result<Self, BoundsError> {
                current::Cluster::new(bounds, start, Adapter(watch)).map(Self)
            }

            pub fn sights(&self) -> impl Iterator<Item = (&'static str, bool)> + use<M, W> {
                self.0.coverage()
            }

            pub fn decode(&self, state: &State) -> Option<View<M, W::Memory>> {
                self.0.state_details(state)
            }

            pub fn tell(&self, state: &State, action: &Action) -> Option<Told<M>> {
                self.0.step_details(state, action)
            }

            pub fn tale(&self, path: &Path<State, Action>) -> String {
                self.0.describe(path)
            }

            pub fn tables(&self) -> Tables {
                let current::Tables { nodes, messages, reactions, memories, checks } = self.0.tables();
                Tables { nodes, messages, reactions, memories, judgements: checks }
            }
        }

        /// Provides the methods that have kept their names.
        impl<M: Explorable, W: Watch<M>> Deref for Cluster<M, W> {
            type Target = current::Cluster<M, Adapter<W>>;

            fn deref(&self) -> &Self::Target {
                &self.0
            }
        }

        impl<M: Explorable, W: Watch<M>> Model for Cluster<M, W> {
            type State = State;
            type Action = Action;

            fn initial(&self) -> Vec<State> {
                self.0.initial()
            }

            fn steps(&self, state: &State, out: &mut Vec<(Action, State)>) {
                self.0.steps(state, out);
            }

            fn representative(&self, state: State) -> State {
                self.0.representative(state)
            }
        }

        impl<M: Explorable, W: Watch<M>> Debug for Cluster<M, W> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    }
}
