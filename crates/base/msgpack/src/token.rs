//! The tokenizer. It does not depend on the type that is read, so it is compiled only once.

use serde::de::{Expected, Unexpected};

use crate::Error;

/// A simple value, or the start of a list or map with the given number of elements or entries.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Token<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Text(&'de str),
    Bytes(&'de [u8]),
    List(u32),
    Map(u32),
}

impl Token<'_> {
    /// Returns the error for a token of the wrong type.
    #[cold]
    pub(crate) fn instead_of(self, expected: &dyn Expected) -> Error {
        let found = match self {
            Self::Nil => Unexpected::Unit,
            Self::Bool(b) => Unexpected::Bool(b),
            Self::Unsigned(n) => Unexpected::Unsigned(n),
            Self::Signed(n) => Unexpected::Signed(n),
            Self::Float(n) => Unexpected::Float(n),
            Self::Text(s) => Unexpected::Str(s),
            Self::Bytes(b) => Unexpected::Bytes(b),
            Self::List(_) => Unexpected::Seq,
            Self::Map(_) => Unexpected::Map,
        };
        serde::de::Error::invalid_type(found, expected)
    }
}

/// Removes `N` bytes from the input.
fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], Error> {
    let (first, after) = rest.split_first_chunk().ok_or_else(ends)?;
    *rest = after;
    Ok(*first)
}

fn ends() -> Error {
    Error("unexpected end of input within a value".to_owned())
}

/// Removes a length of 1, 2 or 4 bytes from the input; `wide` is 0, 1 or 2.
fn length(rest: &mut &[u8], wide: u8) -> Result<u32, Error> {
    Ok(match wide {
        0 => u8::from_be_bytes(take(rest)?).into(),
        1 => u16::from_be_bytes(take(rest)?).into(),
        _ => u32::from_be_bytes(take(rest)?),
    })
}

/// Removes `n` bytes from the input.
fn bytes<'de>(rest: &mut &'de [u8], n: u32) -> Result<&'de [u8], Error> {
    let (first, after) = usize::try_from(n).ok().and_then(|n| rest.split_at_checked(n)).ok_or_else(ends)?;
    *rest = after;
    Ok(first)
}

/// Removes a string of `n` bytes from the input.
fn text<'de>(rest: &mut &'de [u8], n: u32) -> Result<Token<'de>, Error> {
    std::str::from_utf8(bytes(rest, n)?).map(Token::Text).map_err(|e| Error(format!("invalid UTF-8 text: {e}")))
}

/// Removes the next token from the input.
pub(crate) fn next<'de>(rest: &mut &'de [u8]) -> Result<Token<'de>, Error> {
    let [marker] = take(rest)?;
    Ok(match marker {
        0x00..=0x7f => Token::Unsigned(marker.into()),
        0x80..=0x8f => Token::Map(u32::from(marker & 0x0f)),
        0x90..=0x9f => Token::List(u32::from(marker & 0x0f)),
        0xa0..=0xbf => text(rest, u32::from(marker & 0x1f))?,
        0xc0 => Token::Nil,
        0xc2 | 0xc3 => Token::Bool(marker == 0xc3),
        0xc4..=0xc6 => {
            let n = length(rest, marker - 0xc4)?;
            Token::Bytes(bytes(rest, n)?)
        }
        0xca => Token::Float(f32::from_be_bytes(take(rest)?).into()),
        0xcb => Token::Float(f64::from_be_bytes(take(rest)?)),
        0xcc => Token::Unsigned(u8::from_be_bytes(take(rest)?).into()),
        0xcd => Token::Unsigned(u16::from_be_bytes(take(rest)?).into()),
        0xce => Token::Unsigned(u32::from_be_bytes(take(rest)?).into()),
        0xcf => Token::Unsigned(u64::from_be_bytes(take(rest)?)),
        0xd0 => Token::Signed(i8::from_be_bytes(take(rest)?).into()),
        0xd1 => Token::Signed(i16::from_be_bytes(take(rest)?).into()),
        0xd2 => Token::Signed(i32::from_be_bytes(take(rest)?).into()),
        0xd3 => Token::Signed(i64::from_be_bytes(take(rest)?)),
        0xd9..=0xdb => {
            let n = length(rest, marker - 0xd9)?;
            text(rest, n)?
        }
        0xdc | 0xdd => Token::List(length(rest, marker - 0xdb)?),
        0xde | 0xdf => Token::Map(length(rest, marker - 0xdd)?),
        0xe0..=0xff => Token::Signed(i8::from_be_bytes([marker]).into()),
        // Extension types, which the writer never produces, and a byte that MessagePack does not use.
        0xc1 | 0xc7..=0xc9 | 0xd4..=0xd8 => return Err(Error(format!("unsupported type byte {marker:#04x}"))),
    })
}

/// Removes a nil value from the input, if it is next. Returns true if it was.
pub(crate) fn nil(rest: &mut &[u8]) -> bool {
    match rest {
        [0xc0, after @ ..] => {
            *rest = after;
            true
        }
        _ => false,
    }
}

/// Removes a complete value of any type from the input.
pub(crate) fn skip(rest: &mut &[u8]) -> Result<(), Error> {
    let mut left: u64 = 1;
    while left > 0 {
        let parts = match next(rest)? {
            Token::List(n) => n.into(),
            Token::Map(n) => 2 * u64::from(n),
            _ => 0,
        };
        // Lengths may be wrong, but reading ends at the end of the input.
        left = (left - 1).saturating_add(parts);
    }
    Ok(())
}
