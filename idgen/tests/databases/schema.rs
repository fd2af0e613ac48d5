//! Each JSON Schema accepts what serde writes, and rejects other values.

use schemars::{JsonSchema, schema_for};
use serde::Serialize;
use serde_json::{Value as Json, json, to_value};
use synod_clock::hybrid::Millis48;
use synod_clock::interval::Interval;
use synod_clock::smear::TaiTime;
use synod_clock::{LamportStamp, NodeTimestamp, Timestamp, UnixTime};
use synod_idgen::layout::{Discord, Twitter};
use synod_idgen::{Id, Ksuid, NodeId, SnowflakeId, Ulid, Uuid};

use crate::values::Value;

/// A validator for the keywords that our schemas use.
fn accepts(schema: &Json, value: &Json) -> bool {
    match (schema["type"].as_str().unwrap(), value) {
        ("string", Json::String(text)) if schema["format"] == "uuid" => uuid::Uuid::parse_str(text).is_ok(),
        ("string", Json::String(text)) => {
            regex::Regex::new(schema["pattern"].as_str().unwrap()).unwrap().is_match(text)
        }
        ("integer", Json::Number(number)) => {
            number.as_u64().is_some_and(|number| number <= schema["maximum"].as_u64().unwrap_or(u64::MAX))
        }
        ("object", Json::Object(fields)) => {
            schema["required"]
                .as_array()
                .unwrap()
                .iter()
                .all(|name| fields.contains_key(name.as_str().unwrap()))
                && fields.iter().all(|(name, field)| accepts(&schema["properties"][name], field))
        }
        _ => false,
    }
}

fn check<T: JsonSchema + Serialize>(values: &[T], wrong: &Json) {
    let schema = schema_for!(T).to_value();
    for value in values.iter().rev().take(100).map(|value| to_value(value).unwrap()) {
        assert!(accepts(&schema, &value), "{value} in {schema}");
    }
    assert!(!accepts(&schema, wrong), "{wrong} in {schema}");
}

#[test]
fn schemas_describe_ids() {
    check(&Uuid::many(), &json!("7"));
    check(&Ulid::many(), &json!("8ZZZZZZZZZZZZZZZZZZZZZZZZZ"));
    check(&Ksuid::many(), &json!("bWgEPTl1tmebfsQzFP4bxwgy80V"));
    check(&SnowflakeId::many(), &json!("07"));
    check(&[Id::<Discord>::from_u64(u64::MAX).unwrap()], &json!("-1"));
    check(&[NodeId::<Twitter>::new(1023).unwrap()], &json!(1024));
}

#[test]
fn schemas_describe_times_and_timestamps() {
    check(&UnixTime::many(), &json!("1.5"));
    check(&TaiTime::many(), &json!(""));
    check(&<Timestamp>::many(), &json!("2024-01-01"));
    check(&[Timestamp::<Millis48>::MAX], &json!("10889-01-01T00:00:00Z"));
    check(&<NodeTimestamp>::many(), &json!({ "stamp": "2024-01-01T00:00:00Z" }));
    check(&[LamportStamp { time: u64::MAX, node: Ulid::MAX }], &json!({ "time": "1", "node": 1 }));
    check(&[Interval::new(UnixTime::MIN, UnixTime::MAX)], &json!({ "earliest": "1" }));
}
