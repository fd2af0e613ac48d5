//! Random operations and crashes, compared with the reference implementation.

use bytes::Bytes;

use super::subject::{Cells, list};
use crate::ids::WriteId;
use crate::rng::Rng;
use crate::store::{Cell, CellStore, HardState};
use crate::testing::log_store::harness::{Checked, Harness, Tally, Violation};
use crate::testing::log_store::history::{byte, plan, poll};
use crate::testing::log_store::model::Plan;

/// Operations per history.
const STEPS: u64 = 120;

pub(super) fn run<H: Harness<Store: CellStore>>(harness: H, seed: u64, tally: &mut Tally) -> Checked {
    let mut cells = Cells::new("a seeded history with cells", harness, tally);
    let mut rng = Rng::new(seed);
    for step in 0..STEPS {
        let survived = one(&mut cells, &mut rng)
            .map_err(|it| Violation { found: format!("seed {seed}, step {step}: {}", it.found), ..it })?;
        if !survived {
            return Ok(());
        }
    }
    cells.settle()?;
    cells.compare()
}

/// Returns false if a crash lost everything.
fn one<H: Harness<Store: CellStore>>(cells: &mut Cells<'_, H>, rng: &mut Rng) -> Result<bool, Violation> {
    match rng.below(20) {
        0..=9 => {
            let plan = if rng.below(2) == 0 { Plan::default() } else { plan(rng, &cells.it.now) };
            cells.submit(&plan, &random_cells(rng))
        }
        10 => {
            let (next, far) = (cells.it.submitted.next(), rng.between(1, 5));
            cells.refuse(WriteId::new(next.get() + far), &Plan::default(), &random_cells(rng))
        }
        11..=13 => cells.read(&key(rng)),
        14 | 15 => {
            let after = key(rng);
            let after = (rng.below(3) > 0).then_some(after);
            list(&mut cells.it, after.as_ref(), usize::try_from(rng.below(6)).unwrap_or_default()).map(drop)
        }
        16 => poll(&mut cells.it),
        17 => cells.settle(),
        18 => cells.compare(),
        _ => return cells.crash(),
    }?;
    Ok(true)
}

/// One of 15 keys, many of which start with another one.
fn key(rng: &mut Rng) -> Bytes {
    let letters = (0..rng.below(4)).map(|_| if rng.below(2) == 0 { b'a' } else { b'b' });
    letters.collect::<Vec<u8>>().into()
}

/// Cells with different keys. Some are empty.
fn random_cells(rng: &mut Rng) -> Vec<Cell> {
    let mut cells: Vec<Cell> = Vec::new();
    for _ in 0..rng.below(5) {
        let key = key(rng);
        if cells.iter().all(|cell| cell.key != key) {
            cells.push(random_cell(rng, key));
        }
    }
    cells
}

fn random_cell(rng: &mut Rng, key: Bytes) -> Cell {
    if rng.below(4) == 0 {
        return Cell::empty(key);
    }
    let head: Vec<u8> = (0..rng.below(49)).map(|_| byte(rng)).collect();
    let len = if rng.below(8) == 0 { rng.below(6000) } else { rng.below(40) };
    let body: Vec<u8> = (0..len).map(|_| byte(rng)).collect();
    Cell { key, head: HardState::new(&head).unwrap_or_default(), body: body.into() }
}
