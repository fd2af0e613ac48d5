//! Round trips through formats that have no types, or guess them. The tests of `synod-clock` and `synod-idgen` share this file.
//! `compat` covers JSON and the binary formats.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, PartialEq, Debug)]
pub(crate) struct Flattened<T> {
    #[serde(flatten)]
    pub(crate) fields: T,
}

pub(crate) fn to_csv(row: &impl Serialize, has_headers: bool) -> String {
    let mut writer = csv::WriterBuilder::new().has_headers(has_headers).from_writer(Vec::new());
    writer.serialize(row).unwrap();
    String::from_utf8(writer.into_inner().unwrap()).unwrap()
}

pub(crate) fn from_csv<T: DeserializeOwned>(text: &str, has_headers: bool) -> csv::Result<T> {
    let mut reader = csv::ReaderBuilder::new().has_headers(has_headers).from_reader(text.as_bytes());
    reader.deserialize().next().unwrap()
}

/// Checks a struct whose fields are single values. It is also read as a flattened field, for which serde buffers the values.
pub(crate) fn check_row<T: Serialize + DeserializeOwned + PartialEq + Debug>(row: &T) {
    let csv = to_csv(row, true);
    assert_eq!(&from_csv::<T>(&csv, true).unwrap(), row);
    assert_eq!(&from_csv::<Flattened<T>>(&csv, true).unwrap().fields, row);
    let query = serde_urlencoded::to_string(row).unwrap();
    assert_eq!(&serde_urlencoded::from_str::<T>(&query).unwrap(), row);
    assert_eq!(&serde_urlencoded::from_str::<Flattened<T>>(&query).unwrap().fields, row);
    assert_eq!(&toml::from_str::<T>(&toml::to_string(row).unwrap()).unwrap(), row);
}

/// Checks a key of a JSON object, directly and in a flattened map.
pub(crate) fn check_key<T: Serialize + DeserializeOwned + Ord + Debug>(key: T) {
    let map = BTreeMap::from([(key, ())]);
    let json = serde_json::to_string(&map).unwrap();
    assert_eq!(serde_json::from_str::<BTreeMap<T, ()>>(&json).unwrap(), map);
    assert_eq!(serde_json::from_str::<Flattened<BTreeMap<T, ()>>>(&json).unwrap().fields, map);
}
