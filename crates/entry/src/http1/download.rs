//! Separates the body of a response from its framing.
//!
//! ```text
//! Length ─────────────────────────────────────────┐
//! UntilClosed ────────────────────────────────────┼──► Done
//! ChunkSize ──► Chunk ──► ChunkEnd ──► ChunkSize  │
//!     └──► Trailers ──────────────────────────────┘
//! ```

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use hyper::HeaderMap;
use hyper::body::Frame;

use super::head::{MAX_HEADERS, header, take_lines};
use super::invalid;

/// Max bytes of the line with a chunk's size, including extensions, which nearly no server sends.
const MAX_SIZE_LINE: usize = 4 << 10;
/// Max bytes of the headers after a body. They contain a checksum or a status.
const MAX_TRAILERS: usize = 16 << 10;

/// The next part of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decoder {
    /// Rest of a body with a known length.
    Length(u64),
    /// Everything up to the end of the connection.
    UntilClosed,
    /// Line with the size of a chunk.
    ChunkSize,
    /// Rest of a chunk.
    Chunk(u64),
    /// Line break after a chunk.
    ChunkEnd,
    /// Headers after the last chunk, with the number of bytes that were searched for their end.
    Trailers(usize),
    Done,
}

impl Decoder {
    /// Returns the number of remaining bytes, if it is known.
    pub(super) fn remaining(self) -> Option<u64> {
        match self {
            Self::Length(left) => Some(left),
            Self::Done => Some(0),
            _ => None,
        }
    }

    /// Removes the next piece of the body from `input`. Returns `None` if more input is needed, or the body has ended.
    pub(super) fn next(&mut self, input: &mut BytesMut) -> io::Result<Option<Frame<Bytes>>> {
        while !input.is_empty() {
            match *self {
                Self::Done => break,
                Self::UntilClosed => return Ok(Some(Frame::data(input.split().freeze()))),
                Self::Length(left) => return Ok(Some(self.data(input, left, Self::Length, Self::Done))),
                Self::Chunk(left) => return Ok(Some(self.data(input, left, Self::Chunk, Self::ChunkEnd))),
                Self::ChunkSize => match chunk_size(input)? {
                    None => break,
                    Some(0) => *self = Self::Trailers(0),
                    Some(size) => *self = Self::Chunk(size),
                },
                Self::ChunkEnd | Self::Trailers(_) if input[..] == *b"\r" => break,
                Self::ChunkEnd | Self::Trailers(_) if input.starts_with(b"\r\n") => {
                    input.advance(2);
                    *self = if *self == Self::ChunkEnd { Self::ChunkSize } else { Self::Done };
                }
                Self::ChunkEnd => return Err(invalid("a chunk is longer than its size")),
                Self::Trailers(mut searched) => {
                    let text = take_lines(input, &mut searched, MAX_TRAILERS)?;
                    *self = if text.is_some() { Self::Done } else { Self::Trailers(searched) };
                    return text.as_ref().map(trailers).transpose();
                }
            }
        }
        Ok(None)
    }

    /// Takes up to `left` bytes. The next state is `more` with the number of missing bytes, or `after` if none is missing.
    fn data(&mut self, input: &mut BytesMut, left: u64, more: fn(u64) -> Self, after: Self) -> Frame<Bytes> {
        let count = input.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let left = left - count as u64;
        *self = if left > 0 { more(left) } else { after };
        Frame::data(input.split_to(count).freeze())
    }
}

/// Removes the line with the size of a chunk from `input` if it is complete.
fn chunk_size(input: &mut BytesMut) -> io::Result<Option<u64>> {
    // The parser would take an empty line for the last chunk.
    let has_digit = input.first().is_some_and(u8::is_ascii_hexdigit);
    match httparse::parse_chunk_size(&input[..input.len().min(MAX_SIZE_LINE)]) {
        Ok(httparse::Status::Complete((length, size))) if has_digit => {
            input.advance(length);
            Ok(Some(size))
        }
        Ok(httparse::Status::Partial) if has_digit && input.len() < MAX_SIZE_LINE => Ok(None),
        _ => Err(invalid("a chunk has no valid size")),
    }
}

fn trailers(text: &Bytes) -> io::Result<Frame<Bytes>> {
    let mut slots = vec![httparse::EMPTY_HEADER; MAX_HEADERS];
    let parsed = match httparse::parse_headers(text, &mut slots).map_err(invalid)? {
        httparse::Status::Complete((length, parsed)) if length == text.len() => parsed,
        _ => return Err(invalid("the trailers have no end")),
    };
    let mut all = HeaderMap::new();
    for parsed in parsed {
        let (name, value) = header(text, parsed)?;
        all.try_append(name, value).map_err(invalid)?;
    }
    Ok(Frame::trailers(all))
}
