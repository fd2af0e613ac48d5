//! The serializer.

use core::any::type_name;

use minicbor::Encoder;
use minicbor::data::Tag;
use serde::ser::{self, Serialize};

use super::output::{ItemType, Output, Role};
use super::tags;
use crate::codec::error::CodecError;
use crate::codec::trail::is_cow_map;

type Done = Result<(), CodecError>;

#[cfg_attr(not(debug_assertions), inline(always))]
pub(super) fn write<T: Serialize, W: Output>(value: &T, out: W, max_depth: usize) -> Result<W, CodecError> {
    let (out, current) = (Encoder::new(out), type_name::<T>());
    let mut writer = Writer { out, current, depth: 0, max_depth, somes: 0, is_packed: false };
    value.serialize(&mut writer)?;
    Ok(writer.out.into_writer())
}

struct Writer<W> {
    out: Encoder<W>,
    /// The type of the value that was begun last.
    current: &'static str,
    depth: usize,
    max_depth: usize,
    /// How many `Some` directly surround the next item.
    somes: usize,
    /// Whether a `u8` is part of a byte string.
    is_packed: bool,
}

impl<W: Output> Writer<W> {
    /// Begins an item other than null.
    fn item(&mut self) -> &mut Encoder<W> {
        self.somes = 0;
        &mut self.out
    }

    fn nested<T: Serialize + ?Sized>(&mut self, value: &T) -> Done {
        if self.depth == self.max_depth {
            return Err(CodecError::too_deep(self.max_depth));
        }
        // No field has the type `str`, so this is a literal, such as an enum's tag. A tag comes first, so its mark gets the type of the enum.
        if type_name::<T>() == type_name::<str>() {
            self.mark(Role::Literal);
        }
        (self.depth, self.current) = (self.depth + 1, type_name::<T>());
        value.serialize(&mut *self)?;
        self.depth -= 1;
        Ok(())
    }

    #[inline]
    fn mark(&mut self, role: Role) -> &mut Self {
        self.out.writer_mut().mark(ItemType { role, type_name: self.current });
        self
    }

    /// Begins the map from the name of a variant to its data.
    #[inline]
    fn variant(&mut self, owner: &'static str, index: u32, name: &str) -> Result<&mut Self, CodecError> {
        self.mark(Role::Variant { owner, index }).item().map(1)?.str(name)?;
        Ok(self)
    }

    /// Writes a `CowMap` with the output's observer, and returns whether there is one. `entry` writes the next entry.
    fn observed_map(
        &mut self,
        len: usize,
        entry: &mut dyn FnMut(&mut Self) -> Done,
    ) -> Result<bool, CodecError> {
        let Some(out) = self.item().writer_mut().encoded() else { return Ok(false) };
        // Maps inside this one find no observer.
        let Some(observer) = out.observer.take() else { return Ok(false) };
        let wanted = if observer.borrow_mut().begin_map(out, len)? { len } else { 0 };
        for count in 1..=wanted {
            entry(self)?;
            self.out
                .writer_mut()
                .encoded()
                .map_or(Ok(()), |out| observer.borrow_mut().end_entry(out, count == len))?;
        }
        if let Some(out) = self.out.writer_mut().encoded() {
            out.observer = Some(observer);
        }
        Ok(true)
    }

    #[inline]
    fn array(&mut self, len: Option<usize>) -> Result<Items<'_, W>, CodecError> {
        match len {
            Some(len) => self.item().array(len as u64)?,
            None => self.item().begin_array()?,
        };
        Ok(Items { writer: self, announced: len, written: 0 })
    }

    #[inline]
    fn map(&mut self, len: Option<usize>) -> Result<Items<'_, W>, CodecError> {
        match len {
            Some(len) => self.item().map(len as u64)?,
            None => self.item().begin_map()?,
        };
        Ok(Items { writer: self, announced: len, written: 0 })
    }
}

macro_rules! scalars {
    ($($method:ident($type:ty) as $item:ident),*) => {$(
        fn $method(self, value: $type) -> Done {
            self.item().$item(value)?;
            Ok(())
        }
    )*};
}

impl<'a, W: Output> ser::Serializer for &'a mut Writer<W> {
    type Ok = ();
    type Error = CodecError;
    type SerializeSeq = Items<'a, W>;
    type SerializeTuple = Items<'a, W>;
    type SerializeTupleStruct = Items<'a, W>;
    type SerializeTupleVariant = Items<'a, W>;
    type SerializeMap = Items<'a, W>;
    type SerializeStruct = Items<'a, W>;
    type SerializeStructVariant = Items<'a, W>;

    scalars! {
        serialize_bool(bool) as bool, serialize_f32(f32) as f32, serialize_f64(f64) as f64,
        serialize_i8(i8) as i8, serialize_i16(i16) as i16, serialize_i32(i32) as i32, serialize_i64(i64) as i64,
        serialize_u16(u16) as u16, serialize_u32(u32) as u32, serialize_u64(u64) as u64,
        serialize_i128(i128) as i128, serialize_u128(u128) as u128,
        serialize_str(&str) as str, serialize_bytes(&[u8]) as bytes
    }

    fn serialize_u8(self, value: u8) -> Done {
        if self.is_packed {
            return self.out.writer_mut().write_all(&[value]).map_err(CodecError::new);
        }
        self.serialize_u64(value.into())
    }

    fn serialize_char(self, value: char) -> Done {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_none(self) -> Done {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Done {
        self.somes += 1;
        self.nested(value)
    }

    fn serialize_unit(self) -> Done {
        for _ in 0..core::mem::take(&mut self.somes) {
            self.out.tag(Tag::new(tags::SOME))?;
        }
        self.out.null()?;
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Done {
        self.serialize_unit()
    }

    fn serialize_unit_variant(self, owner: &'static str, index: u32, variant: &'static str) -> Done {
        self.mark(Role::Variant { owner, index }).serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Done {
        self.nested(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        owner: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Done {
        self.variant(owner, index, variant)?.nested(value)
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<Items<'a, W>, CodecError> {
        self.mark(Role::Sequence).array(len)
    }

    /// Writes a sequence of `u8` as a byte string, since an array would take up to twice the size. The type name only selects the shorter of
    /// two valid encodings.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Done {
        self.current = type_name::<I>();
        self.mark(Role::Sequence);
        let items = items.into_iter();
        let len = exact_len(&items);
        let packed = len.filter(|_| type_name::<I::Item>() == type_name::<&u8>());
        let mut list = match packed {
            Some(len) => {
                self.item().tag(Tag::new(tags::U8_ARRAY))?.bytes_len(len as u64)?;
                self.is_packed = true;
                Items { writer: &mut *self, announced: packed, written: 0 }
            }
            None => self.array(len)?,
        };
        for item in items {
            list.item(&item)?;
        }
        list.finish()?;
        self.is_packed = false;
        Ok(())
    }

    fn serialize_tuple(self, len: usize) -> Result<Items<'a, W>, CodecError> {
        self.array(Some(len))
    }

    fn serialize_tuple_struct(self, _: &'static str, len: usize) -> Result<Items<'a, W>, CodecError> {
        self.array(Some(len))
    }

    fn serialize_tuple_variant(
        self,
        owner: &'static str,
        index: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Items<'a, W>, CodecError> {
        self.variant(owner, index, variant)?.array(Some(len))
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Items<'a, W>, CodecError> {
        self.mark(Role::Map).map(len)
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(self, entries: I) -> Done {
        let mut entries = entries.into_iter();
        let len = exact_len(&entries);
        if let Some(len) = len.filter(|_| is_cow_map(type_name::<I>())) {
            let mut entry = |writer: &mut Writer<W>| {
                let (key, value) = entries.next().ok_or_else(|| CodecError::new("a map has ended early"))?;
                writer.nested(&key).and_then(|()| writer.nested(&value))
            };
            if self.observed_map(len, &mut entry)? {
                return Ok(());
            }
        }
        let mut map = self.serialize_map(len)?;
        for (key, value) in entries {
            ser::SerializeMap::serialize_entry(&mut map, &key, &value)?;
        }
        map.finish()
    }

    fn serialize_struct(self, owner: &'static str, len: usize) -> Result<Items<'a, W>, CodecError> {
        self.mark(Role::Struct { owner }).map(Some(len))
    }

    fn serialize_struct_variant(
        self,
        owner: &'static str,
        index: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Items<'a, W>, CodecError> {
        self.variant(owner, index, variant)?.mark(Role::Struct { owner }).map(Some(len))
    }

    /// Serde buffers tagged, untagged and flattened values, and its buffer always claims to be human-readable. If we didn't, an `IpAddr`
    /// or a `Uuid` in such a value would be written in one form and read in the other.
    fn is_human_readable(&self) -> bool {
        true
    }
}

fn exact_len(items: &impl Iterator) -> Option<usize> {
    Some(items.size_hint().0).filter(|len| items.size_hint().1 == Some(*len))
}

/// An array or a map that is being written.
struct Items<'a, W> {
    writer: &'a mut Writer<W>,
    announced: Option<usize>,
    written: usize,
}

impl<W: Output> Items<'_, W> {
    fn item<T: Serialize + ?Sized>(&mut self, value: &T) -> Done {
        self.written += 1;
        self.writer.nested(value)
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Done {
        self.writer.out.str(name)?;
        self.item(value)
    }

    #[inline]
    fn finish(self) -> Done {
        match self.announced {
            None => Ok(self.writer.out.end().map(drop)?),
            Some(len) if len == self.written => Ok(()),
            Some(len) => {
                Err(CodecError::new(format_args!("a type announces {len} items, but has {}", self.written)))
            }
        }
    }
}

macro_rules! lists {
    ($($trait:ident::$method:ident($($name:ident)?) as $write:ident),*) => {$(
        impl<W: Output> ser::$trait for Items<'_, W> {
            type Ok = ();
            type Error = CodecError;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Done {
                self.$write($($name,)? value)
            }

            $(fn skip_field(&mut self, $name: &'static str) -> Done {
                let _ = $name;
                self.writer.out.writer_mut().skip();
                Ok(())
            })?

            fn end(self) -> Done {
                self.finish()
            }
        }
    )*};
}

lists! {
    SerializeSeq::serialize_element() as item,
    SerializeTuple::serialize_element() as item,
    SerializeTupleStruct::serialize_field() as item,
    SerializeTupleVariant::serialize_field() as item,
    SerializeStruct::serialize_field(name) as field,
    SerializeStructVariant::serialize_field(name) as field
}

impl<W: Output> ser::SerializeMap for Items<'_, W> {
    type Ok = ();
    type Error = CodecError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Done {
        self.item(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Done {
        self.writer.nested(value)
    }

    fn end(self) -> Done {
        self.finish()
    }
}
