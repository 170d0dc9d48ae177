//! Compresses earlier specs for the tables. They differ little from each other.

use std::io::{self, Read, Write};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use skep_types::file::Bytes;

pub(crate) fn deflate(plain: &[u8]) -> Bytes {
    let mut out = DeflateEncoder::new(Vec::new(), Compression::default());
    // Cannot fail: the output is memory.
    let _ = out.write_all(plain);
    out.finish().unwrap_or_default().into()
}

/// Returns at most `limit` bytes of the content.
pub(crate) fn inflate(packed: &Bytes, limit: u64) -> io::Result<Vec<u8>> {
    let mut plain = Vec::new();
    DeflateDecoder::new(&*packed.0).take(limit).read_to_end(&mut plain)?;
    Ok(plain)
}
