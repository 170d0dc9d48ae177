//! SHA-256 digests. `aws-lc-rs` has the fastest code for each processor.

use std::io::{self, Read, Write};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{Builder, JoinHandle};

use aws_lc_rs::digest::{Context, SHA256, digest};

/// Bytes that are hashed at once: enough to make the change of threads cheap, and few enough to stay in the processor's cache.
const PIECE: usize = 256 << 10;
/// Max pieces that wait to be hashed. Together with the two that are being filled and hashed, a stream takes 1.5 MB.
const WAITING: usize = 4;

/// Formats a SHA-256 hash as `sha256:<hex>`.
fn digest_text(hash: &[u8]) -> String {
    hash.iter().fold("sha256:".to_owned(), |mut text, byte| {
        text.push_str(&format!("{byte:02x}"));
        text
    })
}

/// Returns the digest of bytes in memory.
pub(crate) fn digest_of(bytes: &[u8]) -> String {
    digest_text(digest(&SHA256, bytes).as_ref())
}

/// Reads a stream to its end and returns its digest and size.
pub(crate) fn digest_stream(mut reader: impl Read) -> io::Result<(String, u64)> {
    let mut hash = Context::new(&SHA256);
    let mut size = 0;
    let mut piece = vec![0; PIECE];
    loop {
        match reader.read(&mut piece) {
            Ok(0) => return Ok((digest_text(hash.finish().as_ref()), size)),
            Ok(len) => {
                hash.update(&piece[..len]);
                size += len as u64;
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
}

/// Hashes a stream on a separate thread, while the caller continues to process the stream.
#[derive(Debug)]
pub(crate) struct Hasher {
    piece: Vec<u8>,
    full: SyncSender<Vec<u8>>,
    /// Pieces that have been hashed, to be filled again.
    empty: Receiver<Vec<u8>>,
    thread: JoinHandle<String>,
}

impl Hasher {
    pub(crate) fn start() -> io::Result<Self> {
        let (full, waiting) = sync_channel::<Vec<u8>>(WAITING);
        let (done, empty) = sync_channel(WAITING + 2);
        let work = move || {
            let mut hash = Context::new(&SHA256);
            for mut piece in waiting {
                hash.update(&piece);
                piece.clear();
                // The piece is not needed after the end of the stream.
                let _ = done.try_send(piece);
            }
            digest_text(hash.finish().as_ref())
        };
        let thread = Builder::new().name("image-hash".to_owned()).spawn(work)?;
        Ok(Self { piece: Vec::new(), full, empty, thread })
    }

    pub(crate) fn update(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let room = bytes.len().min(PIECE - self.piece.len());
            self.piece.extend_from_slice(&bytes[..room]);
            bytes = &bytes[room..];
            if self.piece.len() == PIECE {
                self.pass()?;
            }
        }
        Ok(())
    }

    fn pass(&mut self) -> io::Result<()> {
        let next = self.empty.try_recv().unwrap_or_else(|_| Vec::with_capacity(PIECE));
        let piece = std::mem::replace(&mut self.piece, next);
        self.full.send(piece).map_err(|_| ended())
    }

    /// Returns the digest of the whole stream.
    pub(crate) fn finish(mut self) -> io::Result<String> {
        self.pass()?;
        drop(self.full);
        self.thread.join().map_err(|_| ended())
    }
}

fn ended() -> io::Error {
    io::Error::other("the thread that computes the digest has ended")
}

/// Reader or writer that hashes the bytes that pass. A reader fails beyond a limit.
#[derive(Debug)]
pub(crate) struct Meter<T> {
    inner: T,
    hasher: Hasher,
    count: u64,
    limit: u64,
}

impl<T> Meter<T> {
    pub(crate) fn new(inner: T, limit: u64) -> io::Result<Self> {
        Ok(Self { inner, hasher: Hasher::start()?, count: 0, limit })
    }

    /// Returns the inner value and the digest of the bytes that have passed.
    pub(crate) fn finish(self) -> io::Result<(T, String)> {
        Ok((self.inner, self.hasher.finish()?))
    }
}

impl<T: Read> Read for Meter<T> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let len = self.inner.read(buf)?;
        self.hasher.update(&buf[..len])?;
        self.count += len as u64;
        if self.count > self.limit {
            return Err(io::Error::other(format!("more than {} bytes", self.limit)));
        }
        Ok(len)
    }
}

impl<T: Write> Write for Meter<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.inner.write(bytes)?;
        self.hasher.update(&bytes[..len])?;
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_has_the_same_digest_on_every_way() {
        let bytes: Vec<u8> = (0..3 * PIECE as u32 + 7).map(|n| (n / 3) as u8).collect();
        let expected = digest_of(&bytes);
        assert_eq!(digest_stream(bytes.as_slice()).expect("read"), (expected.clone(), bytes.len() as u64));
        let mut reader = Meter::new(bytes.as_slice(), bytes.len() as u64).expect("started");
        io::copy(&mut reader, &mut io::sink()).expect("read");
        assert_eq!(reader.finish().expect("hashed").1, expected);
        let mut writer = Meter::new(Vec::new(), 0).expect("started");
        writer.write_all(&bytes).expect("written");
        assert!(writer.finish().expect("hashed") == (bytes.clone(), expected));
        assert_eq!(digest_of(b""), "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");

        let mut bounded = Meter::new(bytes.as_slice(), 1_000).expect("started");
        assert!(io::copy(&mut bounded, &mut io::sink()).is_err());
    }
}
