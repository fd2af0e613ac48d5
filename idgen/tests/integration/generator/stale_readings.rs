//! A thread is preempted after it has read the clock. Its reading is then behind that of others, although the clock never stepped back.

use std::cell::Cell;
use std::time::Duration;

use synod_idgen::generator::{Exhausted, Generator, GeneratorError, Options};
use synod_idgen::layout::Twitter;
use synod_idgen::wall::{self, TimeSource};

use crate::fakes::{START, node};

const MS: Duration = Duration::from_millis(1);

/// A generator whose next reading is a tick old. Meanwhile, another thread has taken all `count` ids that the policy allows.
fn overtaken(exhausted: Exhausted, count: u32) -> Generator<Twitter, impl TimeSource> {
    // The first reading is that of the builder.
    let readings = Cell::new(0);
    let clock = move || if readings.replace(readings.get() + 1) < 2 { START } else { START + MS };
    let builder = Generator::builder(node(7)).options(Options { exhausted, ..Options::default() });
    let generator = builder.build(wall::from_fn(clock)).unwrap();
    assert_eq!(generator.reserve_at(count, START + MS).unwrap().left(), u64::from(count));
    generator
}

#[test]
fn an_old_reading_does_not_allow_ids_from_the_future() {
    for (exhausted, count, refusal) in [
        (Exhausted::Wait, 4096, GeneratorError::NotYet { wait: MS }),
        (Exhausted::Error, 4096, GeneratorError::Exhausted),
        (Exhausted::Borrow(MS), 2 * 4096, GeneratorError::NotYet { wait: MS }),
    ] {
        assert_eq!(overtaken(exhausted, count).try_next(), Err(refusal));
        assert_eq!(overtaken(exhausted, count).reserve(2).err(), Some(refusal));
        assert_eq!(overtaken(exhausted, count).buffered(2).try_next(), Err(refusal));
    }
}

#[test]
fn an_old_reading_gets_an_id_of_the_current_tick() {
    let id = overtaken(Exhausted::Wait, 4095).try_next().unwrap();
    assert_eq!((id.time(), id.sequence()), (START + MS, 4095));
}
