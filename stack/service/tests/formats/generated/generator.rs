//! Random types, values, and changes of types.

use synod_transport::rng::Rng;

use super::schema::{Field, Fields, Name, Type, Value, Variant, set};

/// The rows of "Changing your types" in `docs/types.md`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Change {
    AddVariant,
    AddOptionalField,
    AddDefaultField,
    AddMandatoryField,
    FirstFieldOfVariant,
    Reorder,
    RenameWithAlias,
    Rename,
    Remove,
    Retire,
    WrapInOption,
    OtherNumber,
    ListToSet,
    SetToList,
}

pub(super) struct Generator {
    rng: Rng,
    names: usize,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self { rng: Rng::new(seed), names: 0 }
    }

    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.rng.below(limit as u64)).unwrap()
    }

    pub(super) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    pub(super) fn any_type(&mut self, depth: usize) -> Type {
        let inner = |this: &mut Self| Box::new(this.any_type(depth - 1));
        match if depth == 0 { 0 } else { self.below(10) } {
            0 => self.pick(&[Type::U32, Type::I64, Type::F32, Type::F64, Type::Text]),
            1 => Type::Option(inner(self)),
            2 | 3 => Type::List(inner(self)),
            4 => Type::Set(inner(self)),
            5 => Type::Map(inner(self)),
            6 | 7 => Type::Struct(self.name(), self.fields(depth - 1)),
            _ => {
                let mut variants: Vec<_> = (0..=self.below(3)).map(|_| self.variant(depth - 1)).collect();
                let other = (self.below(2) == 0).then(|| self.name());
                variants.extend(other.map(|name| Variant { names: vec![name], fields: None }));
                Type::Enum(self.name(), variants, other)
            }
        }
    }

    pub(super) fn value(&mut self, of: &Type) -> Value {
        let len = self.below(4);
        match of {
            Type::U32 => Value::Integer(self.pick(&[0, 5, 1 << 24, (1 << 24) + 1, u32::MAX.into()])),
            Type::I64 => Value::Integer(self.pick(&[0, 5, -1, 1 << 53, (1 << 53) + 1, i64::MIN, i64::MAX])),
            Type::F32 => Value::F32(self.pick(&[0.0, 0.1, 5.0, f32::MAX]).to_bits()),
            Type::F64 => Value::F64(self.pick(&[0.0, 0.1, 0.5, 1e300, 1e-300, f64::INFINITY]).to_bits()),
            Type::Text => Value::Text(self.pick(&["", "a", "b"]).to_owned()),
            Type::Option(of) => Value::Option((len > 0).then(|| Box::new(self.value(of)))),
            Type::List(of) => Value::List((0..len).map(|_| self.value(of)).collect()),
            Type::Set(of) => Value::Set(set((0..len).map(|_| self.value(of)))),
            Type::Map(of) => Value::Map((0..len).map(|key| (key.to_string(), self.value(of))).collect()),
            Type::Struct(name, fields) => Value::Struct(name, self.values(fields)),
            Type::Enum(name, variants, _) => {
                let variant = &variants[self.below(variants.len())];
                Value::Variant(name, variant.names[0], variant.fields.as_ref().map(|it| self.values(it)))
            }
        }
    }

    /// Changes a random part of a type. `false` if the change doesn't apply to that part.
    pub(super) fn change(&mut self, of: &mut Type, change: Change) -> bool {
        let descends = self.below(3) > 0;
        match (&mut *of, change) {
            (Type::Option(inner), Change::WrapInOption) if !matches!(**inner, Type::Option(_)) => {
                return self.change(inner, change);
            }
            (Type::Option(inner) | Type::List(inner) | Type::Set(inner) | Type::Map(inner), _)
                if descends =>
            {
                return self.change(inner, change);
            }
            (Type::Struct(_, fields), _) => return self.change_fields(fields, change),
            (Type::Enum(_, variants, other), _) => return self.change_variants(variants, *other, change),
            (Type::U32 | Type::I64 | Type::F32 | Type::F64, Change::OtherNumber) => {
                *of = self.pick(&[Type::U32, Type::I64, Type::F32, Type::F64]);
            }
            (Type::List(inner), Change::ListToSet) => *of = Type::Set(inner.clone()),
            (Type::Set(inner), Change::SetToList) => *of = Type::List(inner.clone()),
            (Type::Option(_), _) => return false,
            (_, Change::WrapInOption) => *of = Type::Option(Box::new(of.clone())),
            _ => return false,
        }
        true
    }

    fn change_fields(&mut self, fields: &mut Vec<Field>, change: Change) -> bool {
        let (at, descends) = (self.below(fields.len().max(1)), self.below(2) == 0);
        let (mut new, Some(field)) = (self.field(1), fields.get_mut(at)) else { return false };
        match change {
            _ if field.is_retired => return false,
            // The default would keep the old type.
            _ if descends => return field.default.is_none() && self.change(&mut field.of, change),
            Change::AddOptionalField => {
                fields.insert(at, Field { of: Type::Option(Box::new(new.of)), ..new });
            }
            Change::AddDefaultField => {
                new.default = Some(self.value(&new.of));
                fields.insert(at, new);
            }
            Change::AddMandatoryField => fields.insert(at, Field { of: Type::Text, ..new }),
            Change::Reorder => fields.reverse(),
            Change::RenameWithAlias => field.names.insert(0, self.name()),
            Change::Rename => field.names = new.names,
            Change::Remove => drop(fields.remove(at)),
            Change::Retire => field.is_retired = true,
            _ => return false,
        }
        true
    }

    fn change_variants(&mut self, variants: &mut Vec<Variant>, other: Option<Name>, change: Change) -> bool {
        let (at, descends) = (self.below(variants.len().max(1)), self.below(2) == 0);
        let Some(variant) = variants.get_mut(at).filter(|it| Some(it.names[0]) != other) else {
            return false;
        };
        match (change, &mut variant.fields) {
            (_, Some(fields)) if descends => return self.change_fields(fields, change),
            (Change::AddVariant, _) => variants.insert(at, self.variant(1)),
            (Change::FirstFieldOfVariant, None) => {
                variant.fields =
                    Some(vec![Field { of: Type::Option(Box::new(Type::Text)), ..self.field(0) }]);
            }
            (Change::Reorder, _) => variants.swap(0, at),
            (Change::RenameWithAlias, _) => variant.names.insert(0, self.name()),
            (Change::Rename, _) => variant.names = vec![self.name()],
            (Change::Remove, _) => drop(variants.remove(at)),
            _ => return false,
        }
        true
    }

    fn name(&mut self) -> Name {
        self.names += 1;
        format!("n{}", self.names).leak()
    }

    fn field(&mut self, depth: usize) -> Field {
        Field { names: vec![self.name()], of: self.any_type(depth), default: None, is_retired: false }
    }

    fn fields(&mut self, depth: usize) -> Vec<Field> {
        (0..=self.below(3)).map(|_| self.field(depth)).collect()
    }

    fn variant(&mut self, depth: usize) -> Variant {
        Variant { names: vec![self.name()], fields: (self.below(2) == 0).then(|| self.fields(depth)) }
    }

    fn values(&mut self, fields: &[Field]) -> Fields {
        fields.iter().map(|field| (field.names[0], self.value(&field.of))).collect()
    }
}
