//! The state machine that the checkers run: the product, or its copy with planted faults.

use bytes::Bytes;
use synod_plant::with;
use synod_transport::explorable::{Explorable, Renaming};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term};
use synod_transport::machine::{Effects, Fatal, Input, Machine, Role};
use synod_transport::store::HardState;
use synod_transport::time::Instant;
use synod_transport::trace::Value;

/// A protocol under test. Checkers run the product itself, and its copy only to plant a fault.
///
/// `C` is the copy that [`SourceCopy`](synod_plant::SourceCopy) writes. It must share the product's messages and
/// commands.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum UnderTest<P, C> {
    /// The product.
    Product(P),
    /// The copy, with at most one active fault.
    Copy {
        /// The copy of the product.
        machine: C,
        /// The number of the fault that is active during every step.
        fault: Option<u32>,
    },
}

/// Calls the same method on the product or on the copy.
#[macro_export]
macro_rules! on_either {
    ($under_test:expr, $machine:ident => $call:expr) => {
        match $under_test {
            $crate::UnderTest::Product($machine) => $call,
            $crate::UnderTest::Copy { machine: $machine, .. } => $call,
        }
    };
}

impl<P, C> Machine for UnderTest<P, C>
where
    P: Machine,
    C: Machine<Message = P::Message, Command = P::Command, News = P::News>,
{
    type Message = P::Message;
    type Command = P::Command;
    type News = P::News;
    const CELLS: bool = P::CELLS;

    fn step(
        &mut self,
        now: Instant,
        input: Input<'_, P::Message, P::Command>,
        effects: &mut Effects<P::Message, P::News>,
    ) -> Result<(), Fatal> {
        match self {
            Self::Product(machine) => machine.step(now, input, effects),
            Self::Copy { machine, fault } => with(*fault, || machine.step(now, input, effects)),
        }
    }

    fn step_proposal(
        &mut self,
        now: Instant,
        proposal: (Tag, u32, u64),
        effects: &mut Effects<P::Message, P::News>,
    ) -> Result<bool, Fatal> {
        match self {
            Self::Product(machine) => machine.step_proposal(now, proposal, effects),
            Self::Copy { machine, fault } => with(*fault, || machine.step_proposal(now, proposal, effects)),
        }
    }

    fn send_proposed(&mut self, effects: &mut Effects<P::Message, P::News>) {
        match self {
            Self::Product(machine) => machine.send_proposed(effects),
            Self::Copy { machine, fault } => with(*fault, || machine.send_proposed(effects)),
        }
    }

    fn peer_down(&mut self, now: Instant, peer: NodeId) {
        match self {
            Self::Product(machine) => machine.peer_down(now, peer),
            Self::Copy { machine, fault } => with(*fault, || machine.peer_down(now, peer)),
        }
    }

    fn id(&self) -> NodeId {
        on_either!(self, machine => machine.id())
    }

    fn resignation(&self) -> Option<Self::Command> {
        on_either!(self, machine => machine.resignation())
    }

    fn committed_through(&self) -> LogIndex {
        on_either!(self, machine => machine.committed_through())
    }

    fn is_learner(&self) -> bool {
        on_either!(self, machine => machine.is_learner())
    }

    fn configuration_at(&self, index: LogIndex) -> Option<(Position, Bytes)> {
        on_either!(self, machine => machine.configuration_at(index))
    }

    fn observe(&self) -> Value {
        on_either!(self, machine => machine.observe())
    }

    fn observe_command(&self, command: &P::Command) -> Value {
        on_either!(self, machine => machine.observe_command(command))
    }

    fn observe_news(&self, news: &P::News) -> Value {
        on_either!(self, machine => machine.observe_news(news))
    }

    fn observe_hard_state(&self, state: &HardState) -> Value {
        on_either!(self, machine => machine.observe_hard_state(state))
    }
}

impl<P, C> Explorable for UnderTest<P, C>
where
    P: Explorable,
    C: Explorable<Message = P::Message, Command = P::Command, News = P::News>,
{
    fn campaign() -> P::Command {
        P::campaign()
    }

    fn role(&self) -> Role {
        on_either!(self, machine => machine.role())
    }

    fn term(&self) -> Term {
        on_either!(self, machine => machine.term())
    }

    fn check(&self) -> Result<(), Fatal> {
        on_either!(self, machine => machine.check())
    }

    fn normalize(&mut self) {
        on_either!(self, machine => machine.normalize());
    }

    fn rename(&mut self, names: &Renaming) {
        on_either!(self, machine => machine.rename(names));
    }

    fn rename_message(message: P::Message, names: &Renaming) -> P::Message {
        P::rename_message(message, names)
    }

    fn rename_stored(state: HardState, names: &Renaming) -> HardState {
        P::rename_stored(state, names)
    }
}
