//! Ids as text, as anybody may send them.

use synod_idgen::codec::{Base32Hex, Base58, Base62, CodecError, Crockford, Decimal, Hex};
use synod_idgen::ksuid::Ksuid;
use synod_idgen::ulid::Ulid;
use synod_idgen::uuid::Uuid;

/// Text that decodes must encode to the same text, apart from upper and lower case where both are allowed. Rejected text
/// must be rejected for the right reason. If the input is long enough, it is also used as the bytes of an id, which must
/// survive encoding and decoding.
pub fn id_text(data: &[u8]) {
    if let Ok(text) = std::str::from_utf8(data) {
        numbers(text);
        ids(text);
    }
    if let Some(octets) = data.first_chunk::<20>() {
        let id = Ksuid::from_bytes(*octets);
        assert_eq!(Ksuid::decode(&id.encode()), Ok(id), "KSUID");
    }
    if let Some(octets) = data.first_chunk::<16>() {
        round_trips(Uuid::from_bytes(*octets));
    }
}

fn round_trips(id: Uuid) {
    assert_eq!(Uuid::parse_hyphenated(&id.to_hyphenated()), Ok(id), "hyphenated");
    assert_eq!(Uuid::parse_simple(&id.to_simple()), Ok(id), "simple");
    assert_eq!(Uuid::parse_urn(&id.to_urn()), Ok(id), "URN");
    assert_eq!(Uuid::parse_braced(&id.to_braced()), Ok(id), "braced");
    assert_eq!(Ulid::decode(&Ulid::from(id).encode()), Ok(id.into()), "ULID");
    let v6 = id.to_v6().map(|v6| (v6.ticks(), v6.clock_sequence(), v6.node()));
    assert_eq!(v6.is_some(), id.ticks().is_some(), "exactly versions 1 and 6 have ticks");
    if let Some(fields) = v6 {
        assert_eq!(fields, (id.ticks(), id.clock_sequence(), id.node()), "version 6 has the same fields");
    }
}

fn assert_same(text: &str, encoded: &str, ignore_case: bool) {
    let same = if ignore_case { encoded.eq_ignore_ascii_case(text) } else { encoded == text };
    assert!(same, "{text} was decoded, but is encoded as {encoded}");
}

fn assert_reason(text: &str, error: CodecError, is_symbol: impl Fn(char) -> bool) {
    match error {
        CodecError::Length { actual, expected } => {
            assert!(actual == text.len() && expected != actual, "the error reports a wrong length");
        }
        CodecError::Symbol { position, found } => {
            let rest = text.get(position..).expect("a position between two characters");
            assert!(rest.starts_with(found), "there is another character at this position");
            assert!(
                text[..position].chars().all(&is_symbol) && !is_symbol(found),
                "not the first wrong symbol"
            );
        }
        _ => assert!(text.chars().all(is_symbol), "a wrong symbol was reported as an overflow"),
    }
}

fn numbers(text: &str) {
    macro_rules! alphabet {
        ($alphabet:ident, $ignore_case:literal, $is_symbol:expr) => {
            match $alphabet::decode_u128(text) {
                Ok(number) => assert_same(text, &$alphabet::encode_u128(number), $ignore_case),
                Err(error) => assert_reason(text, error, $is_symbol),
            }
            match $alphabet::decode_u64(text) {
                Ok(number) => assert_same(text, &$alphabet::encode_u64(number), $ignore_case),
                Err(error) => assert_reason(text, error, $is_symbol),
            }
        };
    }
    let alphanumeric = |c: char| c.is_ascii_alphanumeric();
    alphabet!(Crockford, true, |c: char| alphanumeric(c) && !"ILOUilou".contains(c));
    alphabet!(Base32Hex, true, |c: char| c.is_digit(32));
    alphabet!(Base58, false, |c: char| alphanumeric(c) && !"0IOl".contains(c));
    alphabet!(Base62, false, alphanumeric);
    alphabet!(Hex, true, |c: char| c.is_ascii_hexdigit());
    alphabet!(Decimal, false, |c: char| c.is_ascii_digit());
}

fn ids(text: &str) {
    if let Ok(id) = Uuid::parse_hyphenated(text) {
        assert_same(text, &id.to_string(), true);
    }
    for (decoded, length) in [
        (Uuid::parse_simple(text), Uuid::NIL.to_simple().as_str().len()),
        (Uuid::parse_urn(text), Uuid::NIL.to_urn().len()),
        (Uuid::parse_braced(text), Uuid::NIL.to_braced().len()),
    ] {
        match decoded {
            Ok(id) => {
                let forms = [id.to_simple().to_string(), id.to_urn().to_string(), id.to_braced().to_string()];
                assert!(
                    forms.iter().any(|form| form.eq_ignore_ascii_case(text)),
                    "{text} was decoded, but is none of {forms:?}"
                );
            }
            Err(CodecError::Length { expected, actual }) => {
                assert_eq!((actual, expected), (text.len(), length));
            }
            Err(CodecError::Symbol { position, found }) => {
                assert!(text.get(position..).is_some_and(|rest| rest.starts_with(found)), "{text}");
            }
            Err(other) => panic!("unexpected error: {other}"),
        }
    }
    let strict = Ulid::decode(text);
    if let Ok(id) = strict {
        assert_same(text, &id.to_string(), true);
        assert_eq!(Ulid::decode_with_aliases(text), strict, "accepting aliases changes nothing here");
    }
    if let Ok(id) = Ulid::decode_with_aliases(text) {
        let plain = text.replace(['I', 'i', 'L', 'l'], "1").replace(['O', 'o'], "0");
        assert_same(&plain, &id.to_string(), true);
    }
    if let Ok(id) = text.parse::<Ksuid>() {
        assert_same(text, &id.to_string(), false);
    }
}

/// Valid ids of each kind, and some that are almost valid.
pub fn id_text_seeds() -> Vec<Vec<u8>> {
    [
        "01ARZ3NDEKTSV4RRFFQ69G5FAV",
        "7ZZZZZZZZZZZZZZZZZZZZZZZZZ",
        "8ZZZZZZZZZZZZZZZZZZZZZZZZZ",
        "oiLarz3ndektsv4rrffq69g5fa",
        "550e8400-e29b-41d4-a716-446655440000",
        "C232AB00-9414-11EC-B3C8-9F6BDECED846",
        "c232ab00941411ecb3c89f6bdeced846",
        "urn:uuid:1ec9414c-232a-6b00-b3c8-9f6bdeced846",
        "{017f22e2-79b0-7cc3-98c4-dc0c0c07398f}",
        "0ujtsYcgvSTl8PAuAdqWYSMnLOv",
        "aWgEPTl1tmebfsQzFP4bxwgy80V",
        "YcVfxkQb6JRzqk5kF2tNLv",
        "7n42DGM5Tflk9n8mt7Fhc7",
        "340282366920938463463374607431768211455",
        "18446744073709551616",
        "lYGhA16ahyf",
        "jpXCZedGfVQ",
        "fzzzzzzzzzzzz",
        "é81d4fae-7dec-11d0-a765-00a0c91e6b6",
    ]
    .map(|text| text.as_bytes().to_vec())
    .to_vec()
}
