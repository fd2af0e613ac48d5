//! Codecs: order, strictness and errors. Tests next to the code check the numbers themselves.

use proptest::prelude::*;
use synod_idgen::codec::{Base32Hex, Base58, Base62, CodecError, Crockford, Decimal, Hex, Text};
use synod_idgen::ksuid::Ksuid;
use synod_idgen::ulid::Ulid;
use synod_idgen::uuid::Uuid;

/// An alphabet as functions over `u128`.
struct Codec {
    name: &'static str,
    encode: fn(u128) -> String,
    decode: fn(&str) -> Result<u128, CodecError>,
    greatest: &'static str,
    /// The text that the next number would have.
    next: Option<&'static str>,
    either_case: bool,
}

macro_rules! codec {
    ($alphabet:ident, $either_case:literal, $greatest:literal, $next:expr) => {
        Codec {
            name: stringify!($alphabet),
            encode: |number| $alphabet::encode_u128(number).into(),
            decode: $alphabet::decode_u128,
            greatest: $greatest,
            next: $next,
            either_case: $either_case,
        }
    };
}

const CODECS: [Codec; 6] = [
    codec!(Crockford, true, "7ZZZZZZZZZZZZZZZZZZZZZZZZZ", Some("80000000000000000000000000")),
    codec!(Base32Hex, true, "7VVVVVVVVVVVVVVVVVVVVVVVVV", Some("80000000000000000000000000")),
    codec!(Base58, false, "YcVfxkQb6JRzqk5kF2tNLv", Some("YcVfxkQb6JRzqk5kF2tNLw")),
    codec!(Base62, false, "7n42DGM5Tflk9n8mt7Fhc7", Some("7n42DGM5Tflk9n8mt7Fhc8")),
    codec!(Hex, true, "ffffffffffffffffffffffffffffffff", None),
    codec!(
        Decimal,
        false,
        "340282366920938463463374607431768211455",
        Some("340282366920938463463374607431768211456")
    ),
];

#[test]
fn idgen_codec_numbers_above_the_greatest_are_rejected() {
    for codec in &CODECS {
        assert_eq!((codec.encode)(u128::MAX), codec.greatest, "{}", codec.name);
        assert_eq!((codec.decode)(codec.greatest), Ok(u128::MAX), "{}", codec.name);
        if let Some(next) = codec.next {
            assert_eq!((codec.decode)(next), Err(CodecError::Overflow), "{}", codec.name);
        }
    }
}

#[test]
fn idgen_codec_text_must_have_the_exact_length() {
    assert_eq!(Hex::decode_u64("abc"), Err(CodecError::Length { expected: 16, actual: 3 }));
    assert_eq!(Hex::decode_u64("00000000000000abc"), Err(CodecError::Length { expected: 16, actual: 17 }));
    for codec in &CODECS {
        let text = (codec.encode)(12345);
        for wrong in [&text[1..], &format!("0{text}"), &format!("{text} "), &format!(" {text}"), ""] {
            let expected = CodecError::Length { expected: text.len(), actual: wrong.len() };
            assert_eq!((codec.decode)(wrong), Err(expected), "{}", codec.name);
        }
    }
}

#[test]
fn idgen_codec_errors_contain_the_position() {
    let wrong = |text| Base58::decode_u64(text).unwrap_err();
    assert_eq!(wrong("1111O11l111"), CodecError::Symbol { position: 4, found: 'O' });
    // Two bytes make one character.
    assert_eq!(wrong("11111é1111"), CodecError::Symbol { position: 5, found: 'é' });
    assert_eq!(wrong("1111é1l111"), CodecError::Symbol { position: 4, found: 'é' });
    // Invalid characters are reported before an overflow.
    assert_eq!(wrong("zzzzzzzzzz0"), CodecError::Symbol { position: 10, found: '0' });
    assert_eq!(wrong("zzzzzzzzzzz"), CodecError::Overflow);
    assert_eq!(wrong("1111O11l111").to_string(), "invalid character 'O' at byte 4");
}

#[test]
fn idgen_codec_aliases_are_only_accepted_on_request() {
    let typed = "o1ARZ3NDEKTSV4RRFFQ69G5FAV";
    assert_eq!(Crockford::decode_u128(typed), Err(CodecError::Symbol { position: 0, found: 'o' }));
    assert_eq!(
        Crockford::decode_u128_with_aliases(typed),
        Crockford::decode_u128("01ARZ3NDEKTSV4RRFFQ69G5FAV")
    );
    assert_eq!(Crockford::decode_u64_with_aliases("OoIiLl0000000").unwrap(), 0b1_00001_00001_00001 << 35);
    for typed in ["000000000000U", "000000000000u", "00000-0000000"] {
        assert!(
            matches!(Crockford::decode_u64_with_aliases(typed), Err(CodecError::Symbol { .. })),
            "{typed}"
        );
    }
}

#[test]
fn idgen_codec_ids_support_width_and_alignment() {
    let uuid = Uuid::MAX;
    assert_eq!(format!("{uuid:>38}|{uuid:*<37}|{uuid:?}"), format!("  {uuid}|{uuid}*|Uuid({uuid})"));
    let (ulid, text) = (Ulid::MAX, "7ZZZZZZZZZZZZZZZZZZZZZZZZZ");
    assert_eq!(format!("{ulid:>28}|{ulid:?}"), format!("  {text}|Ulid({text})"));
    let (ksuid, text) = (Ksuid::MAX, "aWgEPTl1tmebfsQzFP4bxwgy80V");
    assert_eq!(format!("{ksuid:_^29}|{ksuid:?}"), format!("_{text}_|Ksuid({text})"));
}

#[test]
fn idgen_codec_text_works_like_a_str() {
    let text: Text<16> = Hex::encode_u64(0xbeef);
    assert!(text.ends_with("beef"));
    assert_eq!(format!("{text:>18}|{text:?}"), "  000000000000beef|\"000000000000beef\"");
    assert_eq!(text.as_bytes().len(), Hex::WIDTH_U64);
}

proptest! {
    #[test]
    fn idgen_codec_text_sorts_like_numbers(a: u128, b: u128, near in 0_u128..100) {
        for codec in &CODECS {
            for b in [b, a.saturating_add(near)] {
                let (left, right) = ((codec.encode)(a), (codec.encode)(b));
                prop_assert_eq!(left.cmp(&right), a.cmp(&b), "{}: {} {}", codec.name, left, right);
            }
        }
    }

    #[test]
    fn idgen_codec_upper_and_lower_case_are_read_where_documented(number: u128) {
        for codec in CODECS.iter().filter(|codec| codec.either_case) {
            let text = (codec.encode)(number);
            prop_assert_eq!((codec.decode)(&text.to_lowercase()), Ok(number));
            prop_assert_eq!((codec.decode)(&text.to_uppercase()), Ok(number));
        }
    }

    /// Replacing any character is an error or gives another number.
    #[synod_slow::slow]
    #[test]
    fn idgen_codec_changed_characters_are_noticed(number: u128, found in prop_oneof![any::<char>(), proptest::char::range(' ', '~')]) {
        for codec in &CODECS {
            let text = (codec.encode)(number);
            for position in 0..text.len() {
                let mut other = text.clone();
                other.replace_range(position..=position, found.encode_utf8(&mut [0; 4]));
                if other == text || codec.either_case && other.eq_ignore_ascii_case(&text) {
                    continue;
                }
                match (codec.decode)(&other) {
                    Ok(value) => prop_assert_ne!(value, number),
                    Err(CodecError::Symbol { position: at, found: what }) => {
                        prop_assert_eq!((at, what), (position, found));
                    }
                    Err(CodecError::Overflow) => prop_assert!(*other > *codec.greatest, "{} {}", codec.name, other),
                    Err(CodecError::Length { actual, .. }) => prop_assert_eq!(actual, other.len()),
                    Err(other) => prop_assert!(false, "{}", other),
                }
            }
        }
    }

    #[synod_slow::slow]
    #[test]
    fn idgen_codec_any_text_is_decoded_or_rejected(text in "\\PC{0,40}", ascii in "[0-9A-Za-z]{26}") {
        for codec in &CODECS {
            for text in [&text, &ascii] {
                if let Ok(number) = (codec.decode)(text) {
                    prop_assert!((codec.encode)(number).eq_ignore_ascii_case(text));
                }
            }
        }
    }
}

#[test]
fn idgen_codec_text_as_a_key_can_be_found_by_its_str() {
    let mut counts = std::collections::HashMap::new();
    for number in [7_u64, 7, u64::MAX] {
        *counts.entry(Crockford::encode_u64(number)).or_insert(0) += 1;
    }
    assert_eq!(
        (counts.get("0000000000007"), counts.get("FZZZZZZZZZZZZ"), counts.len()),
        (Some(&2), Some(&1), 2)
    );
}
