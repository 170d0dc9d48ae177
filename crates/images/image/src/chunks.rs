//! Archives that pass between asynchronous clients and blocking threads in chunks.

use std::io::{Error, ErrorKind, Read, Result, Write};

use skep_engine_api::Archive;
use tokio::sync::mpsc;

/// Sends an archive to a client from a blocking thread.
pub(crate) struct Pieces(pub(crate) mpsc::Sender<Result<Vec<u8>>>);

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.0.blocking_send(Ok(bytes.to_vec())).map_err(|_| Error::from(ErrorKind::BrokenPipe))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

/// Reads an archive in a blocking thread.
#[derive(Debug)]
pub struct Chunks {
    archive: Archive,
    chunk: Vec<u8>,
    at: usize,
}

impl Chunks {
    /// Reads the chunks of an archive.
    #[must_use]
    pub fn new(archive: Archive) -> Self {
        Self { archive, chunk: Vec::new(), at: 0 }
    }
}

impl Read for Chunks {
    fn read(&mut self, buf: &mut [u8]) -> Result<usize> {
        if self.at == self.chunk.len() {
            (self.chunk, self.at) = (self.archive.blocking_recv().transpose()?.unwrap_or_default(), 0);
        }
        let n = buf.len().min(self.chunk.len() - self.at);
        buf[..n].copy_from_slice(&self.chunk[self.at..self.at + n]);
        self.at += n;
        Ok(n)
    }
}
