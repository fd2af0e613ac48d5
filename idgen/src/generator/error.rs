//! Errors of generators.

use core::time::Duration;

/// Why there is no id. The generator has not changed, and no position is lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GeneratorError {
    /// The policy is to wait, but this call never waits. Ask again later, or call
    /// [`Generator::next`](super::Generator::next).
    #[error("the next id is available in {wait:?}")]
    NotYet {
        /// How long to wait, if the clock runs normally. Never zero.
        wait: Duration,
    },
    /// The clock is further behind an earlier reading, or behind the position that the generator resumed from, than
    /// the policy allows. Caused by the host's clock. Correct it, wait, or use another node.
    #[error("the wall clock stepped back by {by:?}")]
    Backward {
        /// How far it stepped back, in whole ticks.
        by: Duration,
    },
    /// The ids of this tick are used up, and the policy is not to wait.
    #[error("all ids of this tick are used up")]
    Exhausted,
    /// The layout's time has ended, or the clock says so. You need another layout.
    #[error("the time of this layout has ended")]
    EpochExhausted,
    /// Ids have reached the stored or granted ceiling. Raise it, then ask again.
    #[error("ids have reached the ceiling; its keeper is late, has failed or was dropped")]
    Ceiling,
    /// The node is no longer held. Somebody else may have it.
    #[error("the node is no longer held")]
    NotHeld,
    /// This process is a forked child, and the node belongs to its parent. Give the child a node of its own with
    /// [`Generator::adopt`](super::Generator::adopt).
    #[error("the generator belongs to the parent process")]
    Forked,
    /// The block is empty, or longer than the policy ever allows. Caused by the caller.
    #[error("a block can't have {count} ids, only 1 to {most}")]
    Length {
        /// The length that was asked for.
        count: u64,
        /// The greatest length that is possible.
        most: u64,
    },
    /// The call waited longer than it should have had to. Either the clock did not advance, or was set back
    /// repeatedly, or other threads took all ids of each new tick.
    #[error("still no id after {waited:?}: the wall clock did not advance, or other threads were faster")]
    Stalled {
        /// How long the call waited.
        waited: Duration,
    },
}

/// Why a generator can't be created.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// The clock is before the layout's epoch. It is not set yet, or the epoch is wrong.
    #[error("the wall clock is {ahead:?} before the epoch of {layout}")]
    EpochAhead {
        /// How long until the epoch.
        ahead: Duration,
        /// [`Layout::NAME`](crate::layout::Layout::NAME).
        layout: &'static str,
    },
    /// Less of the layout's time is left than [`Builder::require_left`](super::Builder::require_left) asks for.
    #[error("only {left:?} are left of the time of {layout}")]
    EndsSoon {
        /// How much is left.
        left: Duration,
        /// [`Layout::NAME`](crate::layout::Layout::NAME).
        layout: &'static str,
    },
    /// Two of the nodes are the same.
    #[error("node {node} is used twice")]
    SameNode {
        /// The node.
        node: u32,
    },
    /// There are spare nodes without [`Backward::Spill`](super::Backward::Spill), or the other way round.
    #[error("spare nodes and the policy `Spill` need each other")]
    Spares,
}
