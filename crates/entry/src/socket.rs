//! Writes to TCP sockets.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::AsyncWrite;

/// Writes several buffers. A single one is sent with `send`, which skips the file layer of the kernel that `writev` passes through.
pub(crate) fn poll_write_buffers(
    stream: &mut (impl AsyncWrite + Unpin),
    cx: &mut Context<'_>,
    buffers: &[IoSlice<'_>],
) -> Poll<io::Result<usize>> {
    match buffers {
        [only] => Pin::new(stream).poll_write(cx, only),
        _ => Pin::new(stream).poll_write_vectored(cx, buffers),
    }
}
