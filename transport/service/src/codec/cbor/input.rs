//! Where the deserializer gets its items: from a slice, or from a stream.

use std::borrow::Cow;

use minicbor::Decoder;
use minicbor::data::Type;
use minicbor::decode::Error;
use serde::de::Visitor;

use super::head::Head;
use crate::codec::error::CodecError;
use crate::codec::window::Window;

type Read<T> = Result<T, CodecError>;

/// Enough for every head and scalar that we write. The longest is a 128-bit integer.
const SCALAR_BYTES: usize = 32;

/// The initial byte of the empty string. Up to [`LAST_SHORT_STRING`], it includes the length (RFC 8949, section 3).
const EMPTY_STRING: u8 = 0x60;
const LAST_SHORT_STRING: u8 = 0x77;

/// The fields of a struct, or the variants of an enum.
pub(super) type Names = &'static [&'static str];

pub(super) trait Input<'de> {
    /// Consumes the head of the next item.
    fn head(&mut self) -> Read<Head>;

    /// Consumes a scalar other than a string, or the head of an array, a map or a tagged item.
    fn next<T>(&mut self, read: impl FnOnce(&mut Decoder<'_>) -> Result<T, Error>) -> Read<T>;

    /// Like [`next`](Self::next), but consumes nothing.
    fn peek<T>(&mut self, read: impl FnOnce(&mut Decoder<'_>) -> Result<T, Error>) -> Read<T>;

    /// The first byte of the next item.
    fn initial_byte(&mut self) -> Option<u8>;

    /// May consume the next item if it is one of these names. That saves validating it as UTF-8.
    fn known_name(&mut self, _names: Names) -> Option<&'static str> {
        None
    }

    fn visit_str<V: Visitor<'de>>(&mut self, visitor: V) -> Read<V::Value>;

    fn visit_bytes<V: Visitor<'de>>(&mut self, visitor: V) -> Read<V::Value>;

    fn variant_name(&mut self) -> Read<Cow<'de, str>>;

    fn byte_string(&mut self) -> Read<&[u8]>;

    /// Where the next item begins. `None` in a stream, to which nobody can return.
    fn offset(&self) -> Option<usize>;

    fn remaining(&self) -> usize;
}

impl<'de> Input<'de> for Decoder<'de> {
    fn head(&mut self) -> Read<Head> {
        self.next(Head::read)
    }

    fn next<T>(&mut self, read: impl FnOnce(&mut Decoder<'_>) -> Result<T, Error>) -> Read<T> {
        Ok(read(self)?)
    }

    fn peek<T>(&mut self, read: impl FnOnce(&mut Decoder<'_>) -> Result<T, Error>) -> Read<T> {
        Ok(read(&mut self.probe())?)
    }

    fn initial_byte(&mut self) -> Option<u8> {
        self.input().get(self.position()).copied()
    }

    fn known_name(&mut self, names: Names) -> Option<&'static str> {
        let [initial @ EMPTY_STRING..=LAST_SHORT_STRING, rest @ ..] = self.input().get(self.position()..)?
        else {
            return None;
        };
        let text = rest.get(..usize::from(initial - EMPTY_STRING))?;
        let name = names.iter().find(|name| name.as_bytes() == text)?;
        self.set_position(self.position() + 1 + text.len());
        Some(name)
    }

    fn visit_str<V: Visitor<'de>>(&mut self, visitor: V) -> Read<V::Value> {
        visitor.visit_borrowed_str(self.str()?)
    }

    fn visit_bytes<V: Visitor<'de>>(&mut self, visitor: V) -> Read<V::Value> {
        visitor.visit_borrowed_bytes(self.bytes()?)
    }

    fn variant_name(&mut self) -> Read<Cow<'de, str>> {
        Ok(self.str()?.into())
    }

    fn byte_string(&mut self) -> Read<&[u8]> {
        Ok(self.bytes()?)
    }

    fn offset(&self) -> Option<usize> {
        Some(self.position())
    }

    fn remaining(&self) -> usize {
        self.input().len().saturating_sub(self.position())
    }
}

impl<'de> Input<'de> for &mut Window {
    fn head(&mut self) -> Read<Head> {
        self.next(Head::read)
    }

    fn next<T>(&mut self, read: impl FnOnce(&mut Decoder<'_>) -> Result<T, Error>) -> Read<T> {
        let (value, len) = self.peek(|input| Ok((read(input)?, input.position())))?;
        self.take(len).ok_or_else(Error::end_of_input)?;
        Ok(value)
    }

    fn peek<T>(&mut self, read: impl FnOnce(&mut Decoder<'_>) -> Result<T, Error>) -> Read<T> {
        Ok(read(&mut Decoder::new(self.ahead(SCALAR_BYTES)))?)
    }

    fn initial_byte(&mut self) -> Option<u8> {
        self.ahead(1).first().copied()
    }

    fn visit_str<V: Visitor<'de>>(&mut self, visitor: V) -> Read<V::Value> {
        visitor.visit_str(string(self)?.str()?)
    }

    fn visit_bytes<V: Visitor<'de>>(&mut self, visitor: V) -> Read<V::Value> {
        visitor.visit_bytes(string(self)?.bytes()?)
    }

    fn variant_name(&mut self) -> Read<Cow<'de, str>> {
        Ok(string(self)?.str()?.to_owned().into())
    }

    fn byte_string(&mut self) -> Read<&[u8]> {
        Ok(string(self)?.bytes()?)
    }

    fn offset(&self) -> Option<usize> {
        None
    }

    fn remaining(&self) -> usize {
        Window::remaining(self)
    }
}

/// Consumes a whole string. Without its major type, the head is the length as an unsigned integer (RFC 8949, section 3.1).
fn string(window: &mut Window) -> Result<Decoder<'_>, Error> {
    let mut head = [0; 9];
    head.iter_mut().zip(window.ahead(9)).for_each(|(copy, byte)| *copy = *byte);
    head[0] &= 0x1f;
    let mut head = Decoder::new(&head);
    let len = usize::try_from(head.u64()?).unwrap_or(usize::MAX).saturating_add(head.position());
    window.take(len).map(Decoder::new).ok_or_else(Error::end_of_input)
}

/// Counts off an item of an array or a map. `left` is `None` if a break will end it.
pub(super) fn has_next<'de>(input: &mut impl Input<'de>, left: &mut Option<u64>) -> Read<bool> {
    if left.is_none() && input.peek(|input| input.datatype())? == Type::Break {
        input.next(|input| {
            input.set_position(input.position() + 1);
            Ok(())
        })?;
        *left = Some(0);
    }
    let has_next = *left != Some(0);
    *left = left.map(|left| left.saturating_sub(1));
    Ok(has_next)
}
