//! What programs do with ids that they have: serialize, print, hash and sort them.
//!
//! Each row has 100 different ids, in the same representation for all crates.

use std::collections::HashSet;
use std::fmt::Display;
use std::hash::Hash;
use std::hint::black_box;

use ferroid::id::SnowflakeTwitterId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod_benches::micro::{self, Criterion, Group, group, must, single};
use synod_idgen::{SnowflakeId, Ulid, Uuid};

const IDS: u64 = 100;

pub(crate) fn uuids(criterion: &mut Criterion) {
    let group = &mut group(criterion, "idgen UUID, values", IDS);
    measure(group, "synod-idgen", Uuid::from_u128);
    measure(group, "uuid", uuid::Uuid::from_u128);
}

/// `ulid` writes text in postcard too, so only JSON has the same representation.
pub(crate) fn ulids(criterion: &mut Criterion) {
    let group = &mut group(criterion, "idgen ULID, values", IDS);
    measure(group, "synod-idgen", Ulid::from_u128);
    measure(group, "ulid", ulid::Ulid);
}

/// ferroid writes a number in JSON too, so only postcard has the same representation.
pub(crate) fn snowflakes(criterion: &mut Criterion) {
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
    struct Theirs(#[serde(with = "ferroid::serde::as_int")] SnowflakeTwitterId);

    let group = &mut group(criterion, "idgen snowflake, values", IDS);
    let numbers = || bits().map(|bits| (bits >> 65) as u64);
    let ours = Vec::from_iter(numbers().map(|id| must(SnowflakeId::from_u64(id))));
    micro::serde(group, "synod-idgen", &ours);
    let theirs = Vec::from_iter(numbers().map(|id| Theirs(SnowflakeTwitterId::from_raw(id))));
    micro::serde(group, "ferroid", &theirs);
}

fn measure<T>(group: &mut Group<'_>, name: &str, id: fn(u128) -> T)
where
    T: Copy + Ord + Hash + Display + Serialize + DeserializeOwned,
{
    let ids = Vec::from_iter(bits().map(id));
    micro::serde(group, name, &ids);
    single(group, name, "to_string", || ids.iter().for_each(|id| drop(black_box(id.to_string()))));
    let set = HashSet::<T>::from_iter(ids.clone());
    single(group, name, "find in a HashSet", || black_box(&ids).iter().filter(|id| set.contains(id)).count());
    single(group, name, "sort", || {
        let mut ids = black_box(&ids).clone();
        ids.sort_unstable();
        ids
    });
}

fn bits() -> impl Iterator<Item = u128> {
    (1..=IDS).map(|number| u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
}
