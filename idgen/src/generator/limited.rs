//! Lets a keeper store the ceiling of a generator.

use core::time::Duration;

use synod_transport::ceiling::Limited;

use super::slot::Slot;
use super::{Backward, Generator, GeneratorError};
use crate::layout::{Layout, Position};
use crate::node::Ownership;
use crate::sync::AtomicU64;
use crate::wall::TimeSource;

impl<L: Layout, W: TimeSource, H: Ownership> Limited for Generator<L, W, H> {
    type Position = Position<L>;
    type Error = GeneratorError;
    const NAME: &'static str = "idgen";

    fn owner(&self) -> u64 {
        self.shared.first.node.get().into()
    }

    fn time(&self) -> Duration {
        self.clock().wall()
    }

    fn checked_time(&self) -> Result<Duration, GeneratorError> {
        self.check().map(|()| self.time())
    }

    fn max_lead(&self) -> Duration {
        self.options.backward.max_lead()
    }

    fn free(&self) -> (Position<L>, Position<L>) {
        (self.high_water(), self.ceiling())
    }

    fn restore(&mut self, stored: Position<L>) {
        for slot in core::iter::once(&mut self.shared.first).chain(&mut self.shared.spares) {
            *slot = Slot::new(slot.node, slot.mark().max(stored), slot.registered);
        }
        self.shared.ceiling = AtomicU64::new(stored.as_u64());
    }

    fn expect_extensions(&mut self) {
        self.waits_at_ceiling = true;
    }

    fn allow(&self, ceiling: Position<L>) {
        self.raise_ceiling(ceiling);
    }

    fn former_name(&self) -> Option<String> {
        Some(format!("idgen-node-{}", self.owner()))
    }
}

impl Backward {
    /// How far the clock may be behind the first id without an error.
    pub(crate) fn max_lead(self) -> Duration {
        match self {
            Self::Wait(most) | Self::Borrow(most) => most,
            Self::Error | Self::Spill => Duration::ZERO,
        }
    }
}
