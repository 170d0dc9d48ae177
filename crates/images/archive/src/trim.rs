//! Passes an archive on without the data after its end. Some archives have gigabytes of padding there.

use std::io::{self, Read};

use crate::reader::ArchiveReader;

/// Bytes after the end that still belong to the archive. Archivers fill records of up to 1 MiB.
const MAX_TAIL: usize = 1 << 20;
/// Bytes that are read at once.
const PIECE: usize = 64 << 10;

/// A reader that records the data read from it.
#[derive(Debug)]
struct Recorder<R> {
    inner: R,
    bytes: Vec<u8>,
}

impl<R: Read> Read for Recorder<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buf)?;
        self.bytes.extend_from_slice(&buf[..count]);
        Ok(count)
    }
}

/// Reads an uncompressed archive up to its end. The data after it is also read from the source, and discarded.
#[derive(Debug)]
pub struct Trimmed<R> {
    archive: ArchiveReader<Recorder<R>>,
    piece: Vec<u8>,
    /// Number of recorded bytes that were returned.
    returned: usize,
    /// Bytes that may follow the end of the archive. `None` before the end.
    tail: Option<usize>,
}

impl<R: Read> Trimmed<R> {
    /// Starts reading at the beginning of an archive.
    pub fn new(inner: R) -> Self {
        let archive = ArchiveReader::new(Recorder { inner, bytes: Vec::new() });
        Self { archive, piece: vec![0; PIECE], returned: 0, tail: None }
    }
}

impl<R: Read> Read for Trimmed<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        loop {
            let recorder = self.archive.source();
            let waiting = &recorder.bytes[self.returned..];
            if !waiting.is_empty() || buf.is_empty() {
                let count = waiting.len().min(buf.len());
                buf[..count].copy_from_slice(&waiting[..count]);
                self.returned += count;
                return Ok(count);
            }
            recorder.bytes.clear();
            self.returned = 0;
            match &mut self.tail {
                Some(0) => return io::copy(&mut recorder.inner, &mut io::sink()).map(|_| 0),
                Some(left) => {
                    let room = buf.len().min(*left);
                    let count = recorder.inner.read(&mut buf[..room])?;
                    *left = if count == 0 { 0 } else { *left - count };
                    return Ok(count);
                }
                None => {
                    if self.archive.read(&mut self.piece)? == 0 && self.archive.next_entry()?.is_none() {
                        self.tail = Some(MAX_TAIL);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_padding_after_the_end_is_dropped() {
        let mut archive = tar::Builder::new(Vec::new());
        for (name, size) in [("a", 3), ("zeros", 200_000), ("empty", 0)] {
            let mut header = tar::Header::new_gnu();
            header.set_size(size);
            archive.append_data(&mut header, name, io::repeat(0).take(size)).expect("packed");
        }
        let archive = archive.into_inner().expect("finished");
        for padding in [0, 10_240, 100 << 20] {
            let mut source = archive.as_slice().chain(io::repeat(0).take(padding));
            let mut out = Vec::new();
            Trimmed::new(&mut source).read_to_end(&mut out).expect("readable");
            assert!(out.starts_with(&archive));
            assert_eq!(out.len(), archive.len() + usize::try_from(padding).expect("small").min(MAX_TAIL));
            assert_eq!(source.read(&mut [0]).expect("readable"), 0, "the source was read to its end");
        }
        assert!(Trimmed::new(&archive[..10_000]).read_to_end(&mut Vec::new()).is_err(), "cut in the content of a file");
    }
}
