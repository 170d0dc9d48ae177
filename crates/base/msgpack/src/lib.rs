//! MessagePack with named fields: the format of logs, snapshots and messages between nodes. Named fields allow new
//! fields to be added. Untrusted input must never cause a panic, and only the encoding that [`write`] produces is
//! accepted.
//!
//! Values are written with `rmp-serde`. The reader is an own implementation: that of `rmp-serde` is compiled for every
//! type with support for all of MessagePack, which took half of the build time of the crates with messages. This one
//! supports only what the type needs.

mod read;
mod token;

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

use read::Reader;

/// Error for input that does not match the type, or for a value that cannot be serialized.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl serde::de::Error for Error {
    fn custom<T: std::fmt::Display>(what: T) -> Self {
        Self(what.to_string())
    }
}

/// Serializes a value.
///
/// # Errors
/// Returns [`Error`] if the value's implementation of `Serialize` fails.
pub fn to_vec<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, Error> {
    // With the writer that most callers of `write` use, each type is compiled once.
    let mut out = Vec::with_capacity(128);
    write(&mut out, value).map_err(|e| Error(e.to_string()))?;
    Ok(out)
}

/// Serializes a value and writes it to `out`.
///
/// # Errors
/// Returns the error of `out`.
pub fn write<T: Serialize + ?Sized>(mut out: impl io::Write, value: &T) -> io::Result<()> {
    rmp_serde::encode::write_named(&mut out, value).map_err(io::Error::other)
}

/// Deserializes the value at the beginning of `bytes`. Unknown fields and all bytes after the value are ignored.
///
/// # Errors
/// Returns [`Error`] if the bytes do not match the type.
pub fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    decode(bytes).map(|decoded| decoded.value)
}

/// The result of [`decode`].
#[derive(Debug)]
pub struct Decoded<T> {
    /// The fields that the type has.
    pub value: T,
    /// The input has further fields, at any depth.
    pub has_unknown: bool,
}

/// Deserializes like [`from_slice`], and reports whether it has ignored fields.
///
/// # Errors
/// Returns [`Error`] if the bytes do not match the type.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<Decoded<T>, Error> {
    let mut reader = Reader::new(bytes);
    let value = T::deserialize(&mut reader)?;
    Ok(Decoded { value, has_unknown: reader.has_skipped })
}

/// Deserializes a value from a stream. This is for values that do not fit in memory as bytes; it takes longer to
/// compile than [`from_slice`].
///
/// # Errors
/// Returns [`Error`] if the bytes do not match the type, or if reading fails.
pub fn from_read<T: DeserializeOwned>(from: impl io::Read) -> Result<T, Error> {
    rmp_serde::from_read(from).map_err(|e| Error(e.to_string()))
}

#[cfg(test)]
mod tests;
