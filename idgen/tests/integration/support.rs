//! Examples from the RFC, and clocks and random bits that a test controls.

use std::cell::RefCell;
use std::time::Duration;

use serde_json::Value;
use synod_idgen::random::{Random, RandomError};
use synod_idgen::uuid::{Node, Uuid};
use synod_transport::time::ManualTime;

pub(crate) fn vectors() -> Value {
    serde_json::from_str(include_str!("../vectors/rfc9562.json")).unwrap()
}

/// Reads a UUID from the examples.
pub(crate) fn uuid(value: &Value) -> Uuid {
    value.as_str().unwrap().parse().unwrap()
}

pub(crate) fn node(value: &Value) -> Node {
    let bits = u64::from_str_radix(value.as_str().unwrap(), 16).unwrap();
    Node::from_bytes(bits.to_be_bytes()[2..].try_into().unwrap())
}

/// The same 128 random bits each time. Calls for 64 bits get the first half.
pub(crate) struct Fixed(pub(crate) u128);

impl Random for Fixed {
    fn next_u64(&self) -> Result<u64, RandomError> {
        Ok((self.0 >> 64).try_into().unwrap())
    }
    fn next_u128(&self) -> Result<u128, RandomError> {
        Ok(self.0)
    }
}

/// The numbers and errors of a list, followed by errors.
pub(crate) struct Listed(RefCell<Vec<Option<u64>>>);

impl Listed {
    pub(crate) fn new(numbers: &[u64]) -> Self {
        Self(RefCell::new(numbers.iter().rev().copied().map(Some).collect()))
    }

    pub(crate) fn flaky(numbers: &[Option<u64>]) -> Self {
        Self(RefCell::new(numbers.iter().rev().copied().collect()))
    }
}

impl Random for Listed {
    fn next_u64(&self) -> Result<u64, RandomError> {
        self.0.borrow_mut().pop().flatten().ok_or(RandomError::Source)
    }
}

pub(crate) fn wall_at(time: Duration) -> ManualTime {
    let clock = ManualTime::default();
    clock.set_wall(time);
    clock
}

/// The time in the RFC's examples.
pub(crate) const VECTORS: Duration = Duration::from_millis(1_645_557_742_000);
