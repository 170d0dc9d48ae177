//! The deserializer. It accepts only the encoding that the requested type needs.
//!
//! The functions for compound values are never inlined. An optimised crate then calls the instances that its dependencies have
//! compiled, instead of compiling its own.

use serde::Deserializer;
use serde::de::value::BorrowedStrDeserializer;
use serde::de::{DeserializeSeed, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};

use crate::Error;
use crate::token::{self, Token};

/// Maximum nesting of values. Real messages need about twenty levels; the limit protects the stack.
const DEPTH: u8 = 128;

/// Deserializes consecutive values from a byte slice.
#[derive(Debug)]
pub(crate) struct Reader<'de> {
    rest: &'de [u8],
    /// Remaining number of nesting levels.
    depth: u8,
    /// A value was skipped, because the type has no field for it.
    pub(crate) has_skipped: bool,
}

impl<'de> Reader<'de> {
    /// Creates a reader for the beginning of `bytes`.
    pub(crate) fn new(bytes: &'de [u8]) -> Self {
        Self { rest: bytes, depth: DEPTH, has_skipped: false }
    }

    fn next(&mut self) -> Result<Token<'de>, Error> {
        token::next(&mut self.rest)
    }

    /// Enters a nested value.
    fn down(&mut self) -> Result<(), Error> {
        self.depth = self.depth.checked_sub(1).ok_or_else(|| Error("values are nested too deeply".to_owned()))?;
        Ok(())
    }

    /// Leaves a nested value. `left` is the number of parts that were not read.
    fn up(&mut self, left: u32) -> Result<(), Error> {
        self.depth += 1;
        if left == 0 { Ok(()) } else { Err(Error(format!("{left} more elements than expected"))) }
    }

    #[inline(never)]
    fn list<V: Visitor<'de>>(&mut self, n: u32, visitor: V) -> Result<V::Value, Error> {
        self.down()?;
        let mut parts = Parts { reader: self, left: n };
        let value = visitor.visit_seq(&mut parts)?;
        let left = parts.left;
        self.up(left)?;
        Ok(value)
    }

    #[inline(never)]
    fn map<V: Visitor<'de>>(&mut self, n: u32, visitor: V) -> Result<V::Value, Error> {
        self.down()?;
        let mut parts = Parts { reader: self, left: n };
        let value = visitor.visit_map(&mut parts)?;
        let left = parts.left;
        self.up(left)?;
        Ok(value)
    }

    fn number<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Error> {
        match self.next()? {
            Token::Unsigned(n) => visitor.visit_u64(n),
            Token::Signed(n) => visitor.visit_i64(n),
            other => Err(other.instead_of(&visitor)),
        }
    }

    fn float<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Error> {
        match self.next()? {
            Token::Float(n) => visitor.visit_f64(n),
            other => Err(other.instead_of(&visitor)),
        }
    }

    fn text<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Error> {
        match self.next()? {
            Token::Text(s) => visitor.visit_borrowed_str(s),
            other => Err(other.instead_of(&visitor)),
        }
    }

    fn bytes<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Error> {
        match self.next()? {
            Token::Bytes(b) => visitor.visit_borrowed_bytes(b),
            other => Err(other.instead_of(&visitor)),
        }
    }

    /// Reads a value without content: nil, or an empty list, which the writer produces for structs without fields.
    fn unit<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value, Error> {
        match self.next()? {
            Token::Nil | Token::List(0) => visitor.visit_unit(),
            other => Err(other.instead_of(&visitor)),
        }
    }
}

/// Defines the methods for types that are read in the same way.
macro_rules! read_as {
    ($($by:ident: $($method:ident)*;)*) => {$($(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.$by(visitor)
        }
    )*)*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    read_as! {
        number: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
            deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64;
        float: deserialize_f32 deserialize_f64;
        text: deserialize_char deserialize_str deserialize_string deserialize_identifier;
        bytes: deserialize_bytes deserialize_byte_buf;
        unit: deserialize_unit;
    }

    /// Must equal the setting of the writer, because it changes the encoding of some types, for example IP addresses.
    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.next()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(b) => visitor.visit_bool(b),
            Token::Unsigned(n) => visitor.visit_u64(n),
            Token::Signed(n) => visitor.visit_i64(n),
            Token::Float(n) => visitor.visit_f64(n),
            Token::Text(s) => visitor.visit_borrowed_str(s),
            Token::Bytes(b) => visitor.visit_borrowed_bytes(b),
            Token::List(n) => self.list(n, visitor),
            Token::Map(n) => self.map(n, visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        token::skip(&mut self.rest)?;
        self.has_skipped = true;
        visitor.visit_unit()
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.next()? {
            Token::Bool(b) => visitor.visit_bool(b),
            other => Err(other.instead_of(&visitor)),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if token::nil(&mut self.rest) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        self.unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.next()? {
            Token::List(n) => self.list(n, visitor),
            other => Err(other.instead_of(&visitor)),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(self, _: &'static str, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.next()? {
            Token::Map(n) => self.map(n, visitor),
            other => Err(other.instead_of(&visitor)),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_map(visitor)
    }

    /// A variant without content is encoded as its name, any other as a map from its name to its content.
    #[inline(never)]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let (name, holds) = match self.next()? {
            Token::Text(name) => (name, false),
            Token::Map(1) => match self.next()? {
                Token::Text(name) => (name, true),
                other => return Err(other.instead_of(&"the name of a variant")),
            },
            other => return Err(other.instead_of(&visitor)),
        };
        self.down()?;
        let value = visitor.visit_enum(Variant { reader: self, name, holds })?;
        self.up(0)?;
        Ok(value)
    }
}

/// Access to the elements of a list or the entries of a map.
struct Parts<'a, 'de> {
    reader: &'a mut Reader<'de>,
    left: u32,
}

impl Parts<'_, '_> {
    /// Returns true if there is another element, and counts it as read.
    fn more(&mut self) -> bool {
        let more = self.left > 0;
        self.left -= u32::from(more);
        more
    }

    /// Returns the expected number of elements. It is limited by the number of remaining bytes, because the encoded
    /// length may be wrong.
    fn hint(&self) -> Option<usize> {
        usize::try_from(self.left).ok().map(|n| n.min(self.reader.rest.len()))
    }
}

impl<'de> SeqAccess<'de> for Parts<'_, 'de> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        if self.more() { seed.deserialize(&mut *self.reader).map(Some) } else { Ok(None) }
    }

    fn size_hint(&self) -> Option<usize> {
        self.hint()
    }
}

impl<'de> MapAccess<'de> for Parts<'_, 'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        if self.more() { seed.deserialize(&mut *self.reader).map(Some) } else { Ok(None) }
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        self.hint()
    }
}

/// Access to a variant of an enum.
struct Variant<'a, 'de> {
    reader: &'a mut Reader<'de>,
    name: &'de str,
    /// The variant has content.
    holds: bool,
}

impl<'a, 'de> Variant<'a, 'de> {
    fn content(self) -> Result<&'a mut Reader<'de>, Error> {
        if self.holds { Ok(self.reader) } else { Err(Error(format!("variant {} has no content", self.name))) }
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Error> {
        Ok((seed.deserialize(BorrowedStrDeserializer::new(self.name))?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        if self.holds { serde::Deserialize::deserialize(self.reader) } else { Ok(()) }
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self.content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.content()?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &'static [&'static str], visitor: V) -> Result<V::Value, Error> {
        self.content()?.deserialize_map(visitor)
    }
}
