//! Serialization of stamps.

use serde_test::{Configure as _, Token, assert_de_tokens, assert_de_tokens_error, assert_tokens};
use synod_clock::hybrid::{NodeTimestamp, Resolution, Timestamp};

use crate::hybrid::source::{NOW, stamp};

const TEXT: &str = "2024-01-01T00:00:00.000000Z#0042";

#[test]
fn a_stamp_is_text_in_readable_formats_and_a_number_in_binary_ones() {
    let stamp = stamp(NOW, 42);
    assert_tokens(&stamp.readable(), &[Token::Str(TEXT)]);
    assert_tokens(&stamp.compact(), &[Token::Tuple { len: 1 }, Token::U64(NOW << 12 | 42), Token::TupleEnd]);
    // Readable formats only accept numbers that JavaScript cannot have rounded.
    assert_de_tokens(&<Timestamp>::from_u64(42).readable(), &[Token::U64(42)]);
    assert_de_tokens_error::<serde_test::Readable<Timestamp>>(
        &[Token::Str("2024-02-30T00:00:00Z")],
        "there is no such date and time since 1970",
    );
}

#[test]
fn a_stamp_with_its_node_as_json() {
    let it = NodeTimestamp::<u64>::new(stamp(NOW, 42), 3);
    let json = format!(r#"{{"stamp":"{TEXT}","node":3}}"#);
    assert_eq!(serde_json::to_string(&it).unwrap(), json);
    assert_eq!(serde_json::from_str::<NodeTimestamp>(&json).unwrap(), it);
}

/// The ticks of a watch crystal, most of which have no short decimal fraction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Crystal;

impl Resolution for Crystal {
    const LOGICAL_BITS: u32 = 16;
    const TICKS_PER_SECOND: u64 = 32_768;
}

#[synod_slow::slow]
#[test]
fn every_tick_of_a_second_survives_json() {
    for tick in 0..32_768 {
        let stamp = Timestamp::<Crystal>::from_parts(5 * 32_768 + tick, 1).unwrap();
        let json = serde_json::to_string(&stamp).unwrap();
        assert_eq!(serde_json::from_str::<Timestamp<Crystal>>(&json).unwrap(), stamp, "{json}");
    }
}
