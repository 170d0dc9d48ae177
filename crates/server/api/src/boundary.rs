//! Unix sockets on which the response to an upgrade and the stream after it never arrive in the same read.
//!
//! Some clients read the response through a buffer, and the stream directly from the socket below it (docker-py does). Output that
//! arrives together with the response would stay in the buffer and be lost. The kernel ends a read after a message with a file
//! descriptor, so the response is sent with one. Clients that do not ask for descriptors get none: the kernel closes it.
//!
//! Other clients take a short read for an empty socket, and sleep until more arrives (tokio does). Output that was queued behind the
//! response would not wake them. So the stream also waits until the response has been read. The descriptor is one end of a pipe, and the
//! other end reports that the kernel has closed it.

use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::time::Sleep;

/// Beginning of the response that accepts an upgrade. The server writes the whole head at once.
const SWITCHING: &[u8] = b"HTTP/1.1 101 ";
/// Max time that the stream waits for the client to read the response. A client may keep the descriptor, or send all of its input first.
const READ_LIMIT: Duration = Duration::from_secs(10);

/// A connection of a client.
#[derive(Debug)]
pub(crate) struct BoundaryStream {
    stream: UnixStream,
    unread: Option<UnreadResponse>,
}

/// A response to an upgrade that may still be in the socket.
#[derive(Debug)]
struct UnreadResponse {
    /// Ends when the client has read the response, or has disconnected.
    pipe: pipe::Receiver,
    limit: Pin<Box<Sleep>>,
}

impl BoundaryStream {
    pub(crate) fn new(stream: UnixStream) -> Self {
        Self { stream, unread: None }
    }

    /// Waits until the client has read the response to an upgrade, if one was sent.
    fn poll_response_read(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(UnreadResponse { pipe, limit }) = &mut self.unread
            && pipe.poll_read_ready(cx).is_pending()
        {
            ready!(limit.as_mut().poll(cx));
        }
        self.unread = None;
        Poll::Ready(())
    }
}

fn send(stream: &UnixStream, bytes: &[u8], marker: &pipe::Sender) -> io::Result<usize> {
    let mut space = [std::mem::MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    let fds = [marker.as_fd()];
    control.push(SendAncillaryMessage::ScmRights(&fds));
    match sendmsg(stream, &[IoSlice::new(bytes)], &mut control, SendFlags::NOSIGNAL) {
        // The client has many unread descriptors. It gets the response without a boundary.
        Err(rustix::io::Errno::TOOMANYREFS) => stream.try_write(bytes),
        sent => Ok(sent?),
    }
}

impl AsyncRead for BoundaryStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for BoundaryStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_response_read(cx));
        let Self { stream, unread } = &mut *self;
        // If the daemon is out of descriptors, the client gets the response without a boundary.
        let Some(Ok((marker, pipe))) = buf.starts_with(SWITCHING).then(pipe::pipe) else {
            return Pin::new(stream).poll_write(cx, buf);
        };
        loop {
            ready!(stream.poll_write_ready(cx))?;
            match stream.try_io(Interest::WRITABLE, || send(stream, buf, &marker)) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                sent => {
                    *unread = Some(UnreadResponse { pipe, limit: Box::pin(tokio::time::sleep(READ_LIMIT)) });
                    return Poll::Ready(sent);
                }
            }
        }
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        ready!(self.poll_response_read(cx));
        match parts.first().filter(|first| first.starts_with(SWITCHING)) {
            Some(head) => self.poll_write(cx, head),
            None => Pin::new(&mut self.stream).poll_write_vectored(cx, parts),
        }
    }

    /// True, so that the server writes responses from where they are. It would copy up to 400 KiB of each otherwise.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    const HEAD: &[u8] = b"HTTP/1.1 101 Switching Protocols\r\nupgrade: tcp\r\n\r\n";

    #[tokio::test(start_paused = true)]
    async fn stream_begins_with_a_read_of_its_own() {
        let (near, far) = std::os::unix::net::UnixStream::pair().expect("a pair");
        near.set_nonblocking(true).expect("set");
        let mut server = BoundaryStream::new(UnixStream::from_std(near).expect("a stream"));
        for part in [HEAD, b"hello\n", b"more\n"] {
            server.write_all(part).await.expect("written");
        }
        // Everything has been written before the client reads for the first time.
        let (mut client, mut bytes) = (far, [0; 4096]);
        let count = client.read(&mut bytes).expect("read");
        assert_eq!(&bytes[..count], HEAD);
        let count = client.read(&mut bytes).expect("read");
        assert_eq!(&bytes[..count], b"hello\nmore\n");
    }

    #[tokio::test]
    async fn first_output_wakes_a_client_that_sleeps_after_a_short_read() {
        let (near, mut client) = UnixStream::pair().expect("a pair");
        let mut server = BoundaryStream::new(near);
        server.write_all(HEAD).await.expect("written");
        let read = async {
            let mut bytes = [0; 4096];
            for expected in [HEAD, b"hello\n"] {
                let count = client.read(&mut bytes).await.expect("read");
                assert_eq!(&bytes[..count], expected);
            }
        };
        // The output is there before the client reads, and the connection stays open after it.
        let both = async { tokio::join!(biased; server.write_all(b"hello\n"), read).0 };
        tokio::time::timeout(READ_LIMIT / 2, both).await.expect("the client gets the output").expect("written");
    }
}
