//! Counts the instructions that SQLite's virtual machine executes for a command, so that every replica refuses the same commands as too long.
//!
//! The count of a statement is exact, but known only at its end. SQLite's progress handler also counts the parsing of SQL, which depends on
//! what a replica has cached. So the handler only stops a statement that is far beyond the limit, and the exact count decides all other cases.
//! The statements inside a virtual table are in the handler's count alone, which can differ by a few thousand between replicas.

use crate::error::Error;

/// The progress handler runs once in this many instructions.
pub(crate) const TICK: u16 = 1000;
/// How far the handler's count may exceed the exact one, besides an eighth of the limit.
const SLACK: u64 = 1_000_000;

/// The work of one command or query.
#[derive(Debug, Default)]
pub(crate) struct Work {
    limit: Option<u64>,
    /// Whether the room on the disk has lowered the limit.
    is_for_disk: bool,
    /// The exact count of the statements that have ended.
    done: u64,
    /// The handler's count.
    pub(crate) ticks: u64,
}

impl Work {
    pub(crate) fn up_to(limit: Option<u64>) -> Self {
        Self { limit, ..Self::default() }
    }

    /// Lowers the limit, so that a recursion can't fill the disk.
    pub(crate) fn fit_disk(&mut self, steps: u64) {
        if self.limit.is_some_and(|limit| steps < limit) {
            (self.limit, self.is_for_disk) = (Some(steps), true);
        }
    }

    /// Counts a call of the progress handler.
    pub(crate) fn tick(&mut self) -> Result<(), Error> {
        self.ticks = self.ticks.saturating_add(TICK.into());
        self.check(self.ticks.saturating_sub(self.limit.unwrap_or(0) / 8 + SLACK))
    }

    /// Counts a statement that began at `ticks_before`. SQLite's counter has 32 bits, and the handler's count says how often it has wrapped.
    pub(crate) fn add(&mut self, counter: i32, ticks_before: u64) -> Result<(), Error> {
        let counter = u64::from(u32::from_le_bytes(counter.to_le_bytes()));
        let wrapped =
            (self.ticks.saturating_sub(ticks_before) + (1 << 31)).saturating_sub(counter) >> 32 << 32;
        self.done = self.done.saturating_add(wrapped + counter);
        self.check(self.done)
    }

    fn check(&self, count: u64) -> Result<(), Error> {
        match self.limit.filter(|limit| count > *limit) {
            Some(limit) if self.is_for_disk => Err(Error::refused(format!(
                "the disk has too little room for a recursion of more than {limit} steps; end it, split it up, or free space"
            ))),
            Some(limit) => Err(Error::refused(format!(
                "the SQL takes more than {limit} steps; end its recursion, split it up, or raise `Sqlite::with_max_steps`"
            ))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_beyond_32_bits_stays_exact() {
        for steps in [0, 999, (1 << 31) + 1, (1 << 32) - 1, 1 << 32, (3 << 32) + 7_u64] {
            let mut work = Work { ticks: steps - steps % u64::from(TICK), ..Work::default() };
            work.add(i32::from_le_bytes(*steps.to_le_bytes().first_chunk().unwrap()), 0).unwrap();
            assert_eq!(work.done, steps);
        }
    }
}
