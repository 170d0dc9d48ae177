//! Connects readers and writers that block with the connection to another node.

use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use skep_archive::pass::TreeSender;
use skep_engine::error::{Result, internal};
use skep_engine_api::VolumeLink;
use skep_types::moving::PassHeader;
use skep_types::reason::Reason;
use tokio::sync::mpsc;

/// Max size of the pieces in bytes.
const PIECE: usize = 256 << 10;
/// Max pieces that wait for the connection: 1 MiB.
const WAITING: usize = 4;

/// Sends the pass that `write` produces, and adds its bytes to `sent`. Returns the sender for the next pass, or `None` if the other node
/// does not have the files on which this one is based.
pub(crate) async fn send_pass(
    link: &dyn VolumeLink,
    header: PassHeader,
    sent: Arc<AtomicU64>,
    write: impl FnOnce(&mut dyn Write) -> io::Result<TreeSender> + Send + 'static,
) -> Result<Option<TreeSender>> {
    let (name, (pieces, receiver)) = (header.volume.clone(), mpsc::channel(WAITING));
    let work = tokio::task::spawn_blocking(move || {
        let mut out = BufWriter::with_capacity(PIECE, PieceWriter { pieces, sent });
        write(&mut out).and_then(|next| out.flush().map(|()| next))
    });
    let read = async { work.await.unwrap_or_else(|panic| Err(io::Error::other(panic))) };
    match tokio::join!(read, link.send(header, receiver)) {
        // Otherwise the other node has ended the connection, and its reason is better.
        (Err(e), _) if e.kind() != ErrorKind::BrokenPipe => {
            Err(internal(&format!("read volume {name}"), &e).because(reason_of(&e)))
        }
        (_, Err(e)) => Err(e),
        (Ok(next), Ok(Some(digest))) if digest == next.digest() => Ok(Some(next)),
        (_, Ok(Some(_))) => Err(internal(&format!("copy volume {name}"), "the copy differs from the original")),
        (_, Ok(None)) => Ok(None),
    }
}

/// Returns the reason of a failed pass.
pub(crate) fn reason_of(error: &io::Error) -> Option<Reason> {
    (error.kind() == ErrorKind::FileTooLarge).then_some(Reason::Outgrown)
}

/// Reads the pieces that arrive from another node.
pub(crate) struct PieceReader {
    pieces: mpsc::Receiver<Vec<u8>>,
    piece: Vec<u8>,
    at: usize,
}

impl PieceReader {
    pub(crate) fn new(pieces: mpsc::Receiver<Vec<u8>>) -> Self {
        Self { pieces, piece: Vec::new(), at: 0 }
    }
}

impl Read for PieceReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.at == self.piece.len() {
            // A connection that is lost ends in the same way as a complete one. The pass then lacks its end.
            let Some(piece) = self.pieces.blocking_recv() else { return Ok(0) };
            (self.piece, self.at) = (piece, 0);
        }
        let length = buffer.len().min(self.piece.len() - self.at);
        buffer[..length].copy_from_slice(&self.piece[self.at..self.at + length]);
        self.at += length;
        Ok(length)
    }
}

/// Sends pieces to another node, and counts their bytes.
struct PieceWriter {
    pieces: mpsc::Sender<Vec<u8>>,
    sent: Arc<AtomicU64>,
}

impl Write for PieceWriter {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        // Blocks of large volumes are larger than a message may be.
        let buffer = &buffer[..buffer.len().min(PIECE)];
        if self.pieces.blocking_send(buffer.to_vec()).is_err() {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the connection has ended"));
        }
        self.sent.fetch_add(buffer.len() as u64, Ordering::Relaxed);
        Ok(buffer.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
