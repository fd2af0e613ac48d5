//! Generated changes of generated types: a value is read without loss or refused, as "Changing your types" in `docs/types.md` says.

mod generator;
mod schema;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::Ordering;

use serde::de::DeserializeSeed;
use serde::{Deserialize, Deserializer, Serialize};
use synod_service::Format;

use super::support::{Buffered, Keep, Single, convert, restore};
use generator::{Change, Generator};
use schema::{Field, Fields, NORMALISES, ROTATION, Type, Value, complete, set};

const SEEDS: u64 = 168;

/// Each change, and whether it can be refused outside of the buffer of serde.
const TABLE: [(Change, bool); 14] = [
    (Change::AddVariant, false),
    (Change::AddOptionalField, false),
    (Change::AddDefaultField, false),
    (Change::AddMandatoryField, true),
    (Change::FirstFieldOfVariant, false),
    (Change::Reorder, false),
    (Change::RenameWithAlias, false),
    (Change::Rename, true),
    (Change::Remove, true),
    (Change::Retire, false),
    (Change::WrapInOption, false),
    (Change::OtherNumber, true),
    (Change::ListToSet, true),
    (Change::SetToList, false),
];

/// The types of the old and the new program. They aren't thread-local, because states are read on other threads.
static TYPES: Mutex<[Type; 2]> = Mutex::new([Type::Text, Type::Text]);

#[derive(Clone, PartialEq, Debug, Serialize)]
struct Program<const NEW: usize>(Value);

impl<'de, const NEW: usize> Deserialize<'de> for Program<NEW> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        TYPES.lock().unwrap()[NEW].deserialize(from).map(Self)
    }
}

#[synod_slow::slow]
#[test]
fn every_change_is_read_without_loss_or_refused() {
    let mut outcomes = BTreeMap::<_, BTreeSet<_>>::new();
    for seed in 0..SEEDS {
        let (old, value, changes, new) = case(seed);
        *TYPES.lock().unwrap() = [old, new.clone()];

        let direct = convert::<Program<1>>(Program::<0>(value.clone()));
        let buffered = convert(Buffered::In { value: Program::<0>(value.clone()) });
        let buffered = buffered.map(|Buffered::In { value }| value);
        // Any change that makes two elements of a set equal is refused.
        let is_merged = direct.as_ref().is_err_and(|error| error.contains("duplicate"));
        if let (&[change], false) = (&changes[..], is_merged && changes != [Change::ListToSet]) {
            outcomes.entry(change).or_default().insert(direct.is_ok());
        }
        for (is_buffered, read) in [(false, direct), (true, buffered)] {
            let expected = Model { is_buffered }.read(&value, &new);
            let context =
                || format!("seed {seed}, {changes:?}, buffered: {is_buffered}\n{value:?}\n{new:?}\n{read:?}");
            assert_eq!(read.as_ref().ok().map(|it| &it.0), expected.as_ref(), "{}", context());
        }
        assert_order_is_irrelevant(seed, value);
    }
    for (change, can_be_refused) in TABLE {
        let outcomes = &outcomes[&change];
        assert_eq!(outcomes.contains(&false), can_be_refused, "{change:?}");
        assert!(can_be_refused || outcomes.contains(&true), "{change:?}");
    }
}

/// All replicas must judge the same bytes alike, even if entries can only be paired by guessing.
fn assert_order_is_irrelevant(seed: u64, value: Value) {
    let Value::List(values) = value else { panic!("every value is a list") };
    let value = Value::Map((0..).map(|key| format!("key {key}")).zip(values).collect());
    for list in TYPES.lock().unwrap().iter_mut() {
        let Type::List(of) = list else { panic!("every type is a list") };
        *list = Type::Map(of.clone());
    }
    let stored = Keep::<_>(vec![Buffered::In { value: Program::<0>(value) }]);
    let snapshot = Single::new(Format::Cbor, stored).snapshot().unwrap();
    NORMALISES.store(true, Ordering::Relaxed);
    let verdicts = [1, 2, 0].map(|rotation| {
        ROTATION.store(rotation, Ordering::Relaxed);
        restore::<Buffered<Program<1>>, 0>(&snapshot)
    });
    NORMALISES.store(false, Ordering::Relaxed);
    assert!(verdicts.iter().all(|verdict| *verdict == verdicts[0]), "seed {seed}: {verdicts:?}");
}

/// A type, a value, changes, and the new type. Even seeds go through the table, and odd ones add up to three more changes.
fn case(seed: u64) -> (Type, Value, Vec<Change>, Type) {
    let mut random = Generator::new(seed);
    let mut changes = vec![TABLE[usize::try_from(seed / 2).unwrap() % TABLE.len()].0];
    changes.extend((0..seed % 2 * 3).map(|_| random.pick(&TABLE).0));
    // It doesn't matter what happens inside a retired field, so nothing changes there.
    changes.sort_by_key(|change| *change != Change::Retire);
    loop {
        let old = random.any_type(3);
        let (mut new, mut applied) = (old.clone(), changes.clone());
        applied.retain(|change| (0..30).any(|_| random.change(&mut new, *change)));
        if !applied.is_empty() {
            let value = Value::List((0..4).map(|_| random.value(&old)).collect());
            return (Type::List(Box::new(old)), value, applied, Type::List(Box::new(new)));
        }
    }
}

/// The manual's rules, without any encoding. `None` means that the value is refused.
struct Model {
    is_buffered: bool,
}

impl Model {
    fn read(&self, value: &Value, new: &Type) -> Option<Value> {
        Some(match (value, new) {
            (Value::Option(None), Type::Option(_)) | (Value::Text(_), Type::Text) => value.clone(),
            (Value::Option(Some(value)), Type::Option(of)) => {
                Value::Option(Some(Box::new(self.read(value, of)?)))
            }
            (_, Type::Option(of)) => Value::Option(Some(Box::new(self.read(value, of)?))),
            (Value::List(values), _) => self.elements(values.iter(), new)?,
            (Value::Set(values), _) => self.elements(values.iter().map(|it| &it.1), new)?,
            (Value::Map(map), Type::Map(of)) => Value::Map(
                map.iter().map(|(key, it)| Some((key.clone(), self.read(it, of)?))).collect::<Option<_>>()?,
            ),
            (Value::Struct(name, values), Type::Struct(_, fields)) => {
                Value::Struct(name, self.fields(values, fields)?)
            }
            (Value::Variant(name, variant, values), Type::Enum(_, variants, _)) => {
                let variant = variants.iter().find(|it| it.names.contains(variant))?;
                let values = match (values, &variant.fields) {
                    (None, None) => None,
                    (None, Some(fields)) if !self.is_buffered => Some(self.fields(&Vec::new(), fields)?),
                    (values, fields) => Some(self.fields(values.as_ref()?, fields.as_ref()?)?),
                };
                Value::Variant(name, variant.names[0], values)
            }
            _ => number(value, new)?,
        })
    }

    fn elements<'a>(&self, values: impl Iterator<Item = &'a Value>, new: &Type) -> Option<Value> {
        let (Type::List(of) | Type::Set(of)) = new else { return None };
        let values: Vec<_> = values.map(|value| self.read(value, of)).collect::<Option<_>>()?;
        match new {
            Type::List(_) => Some(Value::List(values)),
            _ => Some(set(values.clone())).filter(|set| set.len() == values.len()).map(Value::Set),
        }
    }

    fn fields(&self, values: &Fields, fields: &[Field]) -> Option<Fields> {
        let mut read = vec![None; fields.len()];
        for (name, value) in values {
            let index = fields.iter().position(|field| field.names.contains(name))?;
            read[index] = Some(self.read(value, &fields[index].of)?);
        }
        complete(fields, read)
    }
}

#[expect(clippy::cast_possible_truncation, reason = "each result is compared with its source")]
fn number(value: &Value, new: &Type) -> Option<Value> {
    let float = match (value, new) {
        (Value::Integer(it), Type::U32) => return u32::try_from(*it).ok().map(|_| value.clone()),
        (Value::Integer(_), Type::I64) => return Some(value.clone()),
        (Value::Integer(it), _) => Some(*it as f64).filter(|float| *float as i128 == i128::from(*it))?,
        (Value::F32(bits), _) => f32::from_bits(*bits).into(),
        (Value::F64(bits), _) => f64::from_bits(*bits),
        _ => return None,
    };
    match new {
        Type::F32 if f64::from(float as f32) == float => Some(Value::F32((float as f32).to_bits())),
        Type::F64 => Some(Value::F64(float.to_bits())),
        _ => None,
    }
}
