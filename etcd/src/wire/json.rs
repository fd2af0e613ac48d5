//! The JSON mapping of Protocol Buffers, as etcd's gateway uses it: fields keep their names and are left out if they have their default, 64-bit
//! numbers are strings, and bytes are base64. Input may also have names in camel case, plain numbers, and enums by number.

use base64::Engine as _;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use serde_json::{Map, Value};

const ANY_PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
const BASE64: GeneralPurpose = GeneralPurpose::new(&STANDARD, ANY_PADDING);
const BASE64_URL: GeneralPurpose = GeneralPurpose::new(&URL_SAFE, ANY_PADDING);

/// A message or a field. `names` are those of an enum's values, and are empty for all other types.
pub trait Json: Sized {
    fn to_json(&self, names: &[&str]) -> Value;

    /// # Errors
    /// The path of the field that is wrong, and what was expected there.
    fn from_json(value: Value, names: &[&str]) -> Result<Self, String>;
}

/// The fields of a message.
#[derive(Default)]
pub(super) struct Object(Map<String, Value>);

impl Object {
    pub(super) fn put<T: Json + Default + PartialEq>(&mut self, field: &str, value: &T, names: &[&str]) {
        if *value != T::default() {
            self.0.insert(spelling(field).to_owned(), value.to_json(names));
        }
    }

    pub(super) fn take<T: Json + Default>(&mut self, field: &str, names: &[&str]) -> Result<T, String> {
        let name = spelling(field);
        match self.0.iter_mut().find(|(key, _)| letters(key).eq(letters(name))).map(|(_, it)| it.take()) {
            None | Some(Value::Null) => Ok(T::default()),
            Some(value) => T::from_json(value, names).map_err(|why| format!("{name}: {why}")),
        }
    }
}

impl TryFrom<Value> for Object {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let Value::Object(fields) = value else { return Err("expected an object".to_owned()) };
        Ok(Self(fields))
    }
}

impl From<Object> for Value {
    fn from(object: Object) -> Self {
        Self::Object(object.0)
    }
}

pub(super) fn at_most_one<T>(fields: impl IntoIterator<Item = Option<T>>) -> Result<Option<T>, String> {
    let mut fields = fields.into_iter().flatten();
    match (fields.next(), fields.next()) {
        (first, None) => Ok(first),
        _ => Err("expected only one request in this object".to_owned()),
    }
}

/// etcd's name for a field, where that isn't ours.
fn spelling(field: &str) -> &str {
    match field {
        "id" => "ID",
        "ttl" => "TTL",
        "granted_ttl" => "grantedTTL",
        "kind" => "type",
        "member" => "memberID",
        "target_id" => "targetID",
        "peer_urls" => "peerURLs",
        "client_urls" => "clientURLs",
        "is_learner" => "isLearner",
        "db_size" => "dbSize",
        "db_size_in_use" => "dbSizeInUse",
        "raft_index" => "raftIndex",
        "raft_applied_index" => "raftAppliedIndex",
        "term" => "raftTerm",
        "auth_revision" => "authRevision",
        "perm_type" => "permType",
        "new_member" => "member",
        field => field,
    }
}

/// What a name in snake case and in camel case have in common.
fn letters(name: &str) -> impl Iterator<Item = u8> {
    name.bytes().filter(|it| *it != b'_').map(|it| it.to_ascii_lowercase())
}

fn integer<T: std::str::FromStr>(value: &Value) -> Result<T, String> {
    let number = match value {
        Value::String(text) => text.parse().ok(),
        Value::Number(number) => number.to_string().parse().ok(),
        _ => None,
    };
    number.ok_or_else(|| format!("expected an integer of type {}", std::any::type_name::<T>()))
}

macro_rules! integers {
    ($($type:ty => $to_json:expr,)*) => {$(
        impl Json for $type {
            fn to_json(&self, _: &[&str]) -> Value {
                $to_json(self).into()
            }

            fn from_json(value: Value, _: &[&str]) -> Result<Self, String> {
                integer(&value)
            }
        }
    )*};
}

integers! {
    i64 => ToString::to_string,
    u64 => ToString::to_string,
    u32 => Clone::clone,
}

/// Only enums have this type.
impl Json for i32 {
    fn to_json(&self, names: &[&str]) -> Value {
        (0..)
            .zip(names)
            .find(|(number, _)| number == self)
            .map_or_else(|| (*self).into(), |(_, it)| (*it).into())
    }

    fn from_json(value: Value, names: &[&str]) -> Result<Self, String> {
        let named = (0..).zip(names).find(|(_, name)| value == **name).map(|(number, _)| number);
        named.or_else(|| integer(&value).ok()).ok_or_else(|| format!("expected one of {}", names.join(", ")))
    }
}

impl Json for bool {
    fn to_json(&self, _: &[&str]) -> Value {
        (*self).into()
    }

    fn from_json(value: Value, _: &[&str]) -> Result<Self, String> {
        value.as_bool().ok_or_else(|| "expected true or false".to_owned())
    }
}

impl Json for String {
    fn to_json(&self, _: &[&str]) -> Value {
        self.as_str().into()
    }

    fn from_json(value: Value, _: &[&str]) -> Result<Self, String> {
        value.as_str().map(str::to_owned).ok_or_else(|| "expected a string".to_owned())
    }
}

impl Json for Bytes {
    fn to_json(&self, _: &[&str]) -> Value {
        BASE64.encode(self).into()
    }

    fn from_json(value: Value, _: &[&str]) -> Result<Self, String> {
        let decoded = value.as_str().and_then(|it| BASE64.decode(it).or_else(|_| BASE64_URL.decode(it)).ok());
        decoded.map(Self::from).ok_or_else(|| "expected a string in base64".to_owned())
    }
}

impl<T: Json> Json for Option<T> {
    fn to_json(&self, names: &[&str]) -> Value {
        self.as_ref().map_or(Value::Null, |it| it.to_json(names))
    }

    fn from_json(value: Value, names: &[&str]) -> Result<Self, String> {
        T::from_json(value, names).map(Some)
    }
}

impl<T: Json> Json for Vec<T> {
    fn to_json(&self, names: &[&str]) -> Value {
        self.iter().map(|it| it.to_json(names)).collect()
    }

    fn from_json(value: Value, names: &[&str]) -> Result<Self, String> {
        let Value::Array(items) = value else { return Err("expected an array".to_owned()) };
        items.into_iter().map(|it| T::from_json(it, names)).collect()
    }
}
