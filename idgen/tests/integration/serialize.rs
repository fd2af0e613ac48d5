//! Ids with serde: text in formats for people, and numbers or bytes in binary formats.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{from_str, to_string};
use serde_test::{Configure as _, Token, assert_de_tokens, assert_de_tokens_error, assert_tokens};
use synod_idgen::ksuid::Ksuid;
use synod_idgen::layout::{Discord, Id, Twitter};
use synod_idgen::node::NodeId;
use synod_idgen::ulid::Ulid;
use synod_idgen::uuid::Uuid;

use crate::text_formats::{Flattened, check_key, check_row, from_csv};

#[test]
fn idgen_p31_ids_are_strings_in_json_and_can_also_be_read_from_numbers() {
    let id = Id::<Twitter>::from_u64((1 << 53) + 1).unwrap();
    assert_eq!(to_string(&id).unwrap(), "\"9007199254740993\"");
    // Where JSON numbers are doubles, this id would change.
    assert_eq!(from_str::<f64>("9007199254740993").unwrap().to_string(), "9007199254740992");
    assert_eq!(from_str::<Id<Twitter>>("\"9007199254740993\"").unwrap(), id);
    assert_eq!(from_str::<Id<Twitter>>("4711").unwrap().as_u64(), 4711);
    let discord = Id::<Discord>::from_u64(u64::MAX).unwrap();
    assert_eq!(from_str::<Id<Discord>>(&to_string(&discord).unwrap()).unwrap(), discord);
}

#[test]
fn idgen_p31_large_ids_are_read_even_if_serde_forgets_that_the_format_is_binary() {
    let id = Id::<Twitter>::from_u64(1 << 60).unwrap();
    let tokens = [Token::Tuple { len: 1 }, Token::U64(1 << 60), Token::TupleEnd];
    assert_tokens(&id.compact(), &tokens);
    assert_de_tokens(&id.readable(), &tokens);
    let error = "JavaScript may have rounded the id 1152921504606846976; send it as a string";
    assert_de_tokens_error::<serde_test::Readable<Id<Twitter>>>(&[Token::I64(1 << 60)], error);
}

#[test]
fn idgen_p31_invalid_ids_are_rejected() {
    for text in [
        "-1",
        "\"-1\"",
        "9223372036854775808",
        "\"9223372036854775808\"",
        "1.0",
        "1e3",
        "\"07\"",
        "\"\"",
        "null",
        "[]",
    ] {
        assert!(from_str::<Id<Twitter>>(text).is_err(), "{text}");
    }
}

#[test]
fn idgen_p03_a_node_in_a_configuration_is_a_number_in_range() {
    let node = NodeId::<Twitter>::new(1023).unwrap();
    assert_eq!(to_string(&node).unwrap(), "1023");
    assert_eq!(from_str::<NodeId<Twitter>>("1023").unwrap(), node);
    let refused = from_str::<NodeId<Twitter>>("1024").unwrap_err().to_string();
    assert!(refused.starts_with("node 1024 is out of range: Snowflake has nodes 0 to 1023"), "{refused}");
    for text in ["-1", "4294967296", "1.5", "null", "[]"] {
        assert!(from_str::<NodeId<Twitter>>(text).is_err(), "{text}");
    }
    assert_tokens(&node.compact(), &[Token::U32(1023)]);
}

/// Checks the text of an id in JSON, and that invalid text is rejected.
fn text<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(id: &T, text: &str) {
    let json = format!("\"{text}\"");
    assert_eq!(to_string(id).unwrap(), json);
    assert_eq!(from_str::<T>(&json).unwrap(), *id);
    let longer = format!("\"{text}0\"");
    for wrong in ["\"\"", "7", "null", "[1]", longer.as_str()] {
        assert!(from_str::<T>(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn idgen_p31_long_ids_are_strings_in_json() {
    let uuid = Uuid::from_u128(0x550e_8400_e29b_41d4_a716_4466_5544_0000);
    text(&uuid, "550e8400-e29b-41d4-a716-446655440000");
    text(&Ulid::MAX, "7ZZZZZZZZZZZZZZZZZZZZZZZZZ");
    text(&Ksuid::MAX, "aWgEPTl1tmebfsQzFP4bxwgy80V");
    // The same rules apply as for text.
    assert!(from_str::<Ulid>("\"8ZZZZZZZZZZZZZZZZZZZZZZZZZ\"").is_err());
    assert!(from_str::<Ksuid>("\"aWgEPTl1tmebfsQzFP4bxwgy80W\"").is_err());
}

const UUID: Uuid = Uuid::from_u128(0x550e_8400_e29b_41d4_a716_4466_5544_0000);
const UUID_FORMS: [&str; 4] = [
    "550E8400-E29B-41D4-A716-446655440000",
    "550e8400e29b41d4a716446655440000",
    "{550e8400-e29b-41d4-a716-446655440000}",
    "urn:uuid:550e8400-e29b-41d4-a716-446655440000",
];

#[test]
fn a_uuid_is_read_in_all_forms_that_the_crate_uuid_reads() {
    for form in UUID_FORMS {
        assert_eq!(from_str::<Uuid>(&format!("\"{form}\"")).unwrap(), UUID);
        let ends = [&form[1..], &form[..form.len() - 1]];
        let wrong = ['-', 'x', 'é', '0'].map(|symbol| form.replacen('4', &format!("{symbol}{symbol}"), 1));
        for text in ends.into_iter().chain(wrong.iter().map(String::as_str)).chain([&*form.replace('4', "x")])
        {
            assert!(::uuid::Uuid::parse_str(text).is_err(), "{text}");
            assert!(from_str::<Uuid>(&format!("\"{text}\"")).is_err(), "{text}");
        }
    }
}

/// The crates `ulid` and `svix-ksuid` write text in every format, and so do the types of `uuid::fmt`.
#[synod_slow::slow]
#[test]
fn text_is_read_from_binary_formats() {
    fn read<T: DeserializeOwned>(text: &str) -> [Option<T>; 3] {
        let mut cbor = Vec::new();
        ciborium::into_writer(text, &mut cbor).unwrap();
        [
            ciborium::from_reader(&cbor[..]).ok(),
            rmp_serde::from_slice(&rmp_serde::to_vec(text).unwrap()).ok(),
            postcard::from_bytes(&postcard::to_allocvec(text).unwrap()).ok(),
        ]
    }
    for form in UUID_FORMS {
        assert_eq!(read(form), [Some(UUID); 3]);
    }
    assert_eq!(read("7ZZZZZZZZZZZZZZZZZZZZZZZZZ"), [Some(Ulid::MAX); 3]);
    assert_eq!(read("aWgEPTl1tmebfsQzFP4bxwgy80V"), [Some(Ksuid::MAX); 3]);
    assert_eq!(read::<Ulid>("8ZZZZZZZZZZZZZZZZZZZZZZZZZ"), [None; 3]);
}

#[synod_slow::slow]
#[test]
fn a_uuid_is_read_with_its_cbor_tag() {
    let tagged = [&[0xd8, 37, 0x50][..], &UUID.to_bytes()].concat();
    assert_eq!(ciborium::from_reader::<Uuid, _>(&tagged[..]).unwrap(), UUID);
}

#[derive(serde::Serialize, serde::Deserialize, PartialEq, Debug)]
struct Row {
    twitter: Id<Twitter>,
    discord: Option<Id<Discord>>,
    node: NodeId<Twitter>,
    uuid: Uuid,
    ulid: Ulid,
    ksuid: Ksuid,
}

#[synod_slow::slow]
#[test]
fn ids_are_read_back_from_csv_toml_and_query_strings() {
    // The text of the small ULIDs and KSUIDs has only digits, so csv takes it for a number.
    for bits in [0, 7, (1 << 53) + 1, u64::MAX >> 1, u64::MAX] {
        let row = Row {
            twitter: Id::from_u64(bits >> 1).unwrap(),
            discord: Some(Id::from_u64(bits).unwrap()),
            node: NodeId::new(1023).unwrap(),
            uuid: Uuid::from_u128(bits.into()),
            ulid: Ulid::from_u128(bits.into()),
            ksuid: Ksuid::from_parts(0, bits.into()),
        };
        check_row(&row);
        check_key(row.twitter);
        // Like a `u32`, a node can't be the key of a flattened map, which serde reads in the same way as an untagged enum.
        let nodes = std::collections::BTreeMap::from([(row.node, ())]);
        assert_eq!(nodes, from_str(&to_string(&nodes).unwrap()).unwrap());
        check_key(row.ksuid);
    }
}

#[synod_slow::slow]
#[test]
fn text_that_looks_like_a_float_is_never_misread_from_csv() {
    let text = "000000000000000000000001E5";
    assert_eq!(from_csv::<Ulid>(text, false).unwrap().to_string(), text);
    let row =
        |id, ulid| format!("twitter,discord,node,uuid,ulid,ksuid\n{id},1,1,{UUID},{ulid},{}", Ksuid::MAX);
    let read = |id, ulid| from_csv::<Flattened<Row>>(&row(id, ulid), true).map(|row| row.fields.twitter);
    assert_eq!(read("4711", "7ZZZZZZZZZZZZZZZZZZZZZZZZZ").unwrap().as_u64(), 4711);
    assert!(read("4711", text).is_err());
    // A spreadsheet has rounded this id.
    assert!(read("1.15292E+18", "7ZZZZZZZZZZZZZZZZZZZZZZZZZ").is_err());
}

/// An untagged enum takes the first variant that accepts a value, so an id must not accept what another variant has written.
#[synod_slow::slow]
#[test]
fn untagged_enums_keep_their_variant() {
    #[derive(serde::Serialize, serde::Deserialize, PartialEq, Debug)]
    #[serde(untagged)]
    enum Key {
        Uuid(Uuid),
        Ulid(Ulid),
        Ksuid(Ksuid),
        Node(NodeId<Twitter>),
        Number(u64),
        Name(String),
        List(Vec<u32>),
    }
    let from_json = from_str::<Key>("\"7\"").unwrap();
    let from_cell = from_csv::<(Key,)>("4711", false).unwrap().0;
    let list = rmp_serde::from_slice(&rmp_serde::to_vec(&Key::List(vec![1; 16])).unwrap()).unwrap();
    assert_eq!(
        [from_json, from_cell, list],
        [Key::Name("7".into()), Key::Number(4711), Key::List(vec![1; 16])]
    );
    for key in [Key::Uuid(UUID), Key::Ksuid(Ksuid::MAX), Key::Node(NodeId::new(7).unwrap())] {
        assert_eq!(from_str::<Key>(&to_string(&key).unwrap()).unwrap(), key);
        assert_eq!(rmp_serde::from_slice::<Key>(&rmp_serde::to_vec(&key).unwrap()).unwrap(), key);
    }
}

#[synod_slow::slow]
#[test]
fn toml_may_contain_a_large_id_as_a_number() {
    let id = toml::Value::Integer(i64::MAX).try_into::<Id<Twitter>>().unwrap();
    assert_eq!(id.as_i64(), i64::MAX);
}

#[test]
fn idgen_p31_binary_formats_contain_bytes() {
    const OCTETS: &[u8; 20] = &[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19];
    let sixteen = OCTETS.first_chunk::<16>().unwrap();
    assert_tokens(&Uuid::from_bytes(*sixteen).compact(), &[Token::Bytes(sixteen)]);
    assert_tokens(&Ulid::from_bytes(*sixteen).compact(), &[Token::Bytes(sixteen)]);
    assert_tokens(&Ksuid::from_bytes(*OCTETS).compact(), &[Token::Bytes(OCTETS)]);

    // Some formats have no bytes, but sequences.
    let mut sequence = vec![Token::Seq { len: Some(16) }];
    sequence.extend(sixteen.iter().map(|octet| Token::U8(*octet)));
    sequence.push(Token::SeqEnd);
    assert_de_tokens(&Uuid::from_bytes(*sixteen).compact(), &sequence);

    let refused = |octets: &'static [u8], error: &str| {
        assert_de_tokens_error::<serde_test::Compact<Uuid>>(&[Token::Bytes(octets)], error);
    };
    refused(&OCTETS[..15], "invalid length 15, expected 16 bytes of a UUID");
    refused(OCTETS, "invalid length 20, expected 16 bytes of a UUID");
    sequence.insert(17, Token::U8(1));
    let error = "invalid length 17, expected 16 bytes of a UUID";
    assert_de_tokens_error::<serde_test::Compact<Uuid>>(&sequence[..18], error);
}

/// For flattened fields and for tagged or untagged enums, serde first reads the whole value and forgets that the format is binary. So a type that expects
/// text gets bytes.
#[synod_slow::slow]
#[test]
fn idgen_p31_bytes_are_read_even_if_serde_forgets_that_the_format_is_binary() {
    #[derive(serde::Deserialize, PartialEq, Debug)]
    struct Ids {
        uuid: Uuid,
        ulid: Ulid,
        ksuid: Ksuid,
    }
    #[derive(serde::Deserialize, PartialEq, Debug)]
    struct Outer {
        #[serde(flatten)]
        ids: Ids,
    }
    let ids = Ids { uuid: Uuid::MAX, ulid: Ulid::from_u128(7), ksuid: Ksuid::MAX };
    assert_de_tokens(
        &Outer { ids }.compact(),
        &[
            Token::Map { len: Some(3) },
            Token::Str("uuid"),
            Token::Bytes(&[0xff; 16]),
            Token::Str("ulid"),
            Token::ByteBuf(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7]),
            Token::Str("ksuid"),
            Token::BorrowedBytes(&[0xff; 20]),
            Token::MapEnd,
        ],
    );
    let short = [Token::Map { len: Some(1) }, Token::Str("uuid"), Token::Bytes(&[0xff; 15]), Token::MapEnd];
    assert_de_tokens_error::<serde_test::Compact<Outer>>(
        &short,
        "invalid length 15, expected a UUID as text, or as 16 bytes",
    );
}

#[test]
fn idgen_p31_ids_can_be_keys_in_json_and_contain_escapes() {
    let map = std::collections::BTreeMap::from([(Uuid::MAX, Ulid::MAX), (Uuid::NIL, Ulid::NIL)]);
    let json = to_string(&map).unwrap();
    assert_eq!(from_str::<std::collections::BTreeMap<Uuid, Ulid>>(&json).unwrap(), map);
    let value = serde_json::to_value(Ksuid::MAX).unwrap();
    assert_eq!(serde_json::from_value::<Ksuid>(value).unwrap(), Ksuid::MAX);
    // With an escape, the text is not a slice of the input.
    let escaped = format!("\"7\\u005a{}\"", "Z".repeat(24));
    assert_eq!(from_str::<Ulid>(&escaped).unwrap(), Ulid::MAX);
}

#[cfg(feature = "uuid")]
#[test]
fn idgen_uuid_ids_can_be_converted_to_the_crate_uuid_and_back() {
    let ours: Uuid = "018f4e2a-1234-7abc-8def-0123456789ab".parse().unwrap();
    let theirs: ::uuid::Uuid = ours.into();
    assert_eq!(theirs.to_string(), ours.to_string());
    assert_eq!(theirs.as_bytes(), &ours.to_bytes());
    assert_eq!(theirs.get_version_num(), 7);
    assert_eq!(Uuid::from(theirs), ours);
}
