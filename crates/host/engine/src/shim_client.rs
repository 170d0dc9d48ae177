//! Client for a shim's socket, used by the daemon.

use std::io;
use std::path::Path;

use async_recursion::async_recursion as boxed;
use skep_host_api::shim::{FrameKind, MAX_FRAME, Response, SOCKET_FILE, ShimRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

/// A connection to a shim.
#[derive(Debug)]
pub(crate) struct ShimConnection {
    read: OwnedReadHalf,
    write: OwnedWriteHalf,
}

/// A frame from the shim.
#[derive(Debug)]
pub(crate) enum Frame {
    /// A response.
    Message(Response),
    /// Output of a process; `true` for standard error.
    Output(bool, Vec<u8>),
}

impl ShimConnection {
    /// Connects to the shim of a bundle.
    ///
    /// # Errors
    /// When no shim listens there.
    #[boxed]
    pub(crate) async fn open(bundle: &Path) -> io::Result<Self> {
        let stream = UnixStream::connect(bundle.join(SOCKET_FILE)).await?;
        let (read, write) = stream.into_split();
        Ok(Self { read, write })
    }

    /// Sends a request and waits for the response.
    ///
    /// # Errors
    /// When the connection breaks or the response is malformed.
    #[boxed]
    pub(crate) async fn call(&mut self, request: &ShimRequest) -> io::Result<Response> {
        send_request(&mut self.write, request).await?;
        loop {
            if let Frame::Message(response) = self.next().await? {
                return Ok(response);
            }
        }
    }

    /// Waits for the next frame.
    ///
    /// # Errors
    /// `UnexpectedEof` when the shim has closed the connection.
    #[boxed]
    pub(crate) async fn next(&mut self) -> io::Result<Frame> {
        next_frame(&mut self.read).await
    }

    /// Sends a request without waiting. Use [`ShimConnection::next`] to read the responses.
    ///
    /// # Errors
    /// When the connection breaks.
    #[boxed]
    pub(crate) async fn send(&mut self, request: &ShimRequest) -> io::Result<()> {
        send_request(&mut self.write, request).await
    }

    /// Splits the connection into its two directions.
    #[must_use]
    pub(crate) fn split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        (self.read, self.write)
    }
}

/// Reads one frame.
///
/// # Errors
/// When the connection breaks or the frame is malformed.
#[boxed]
pub(crate) async fn next_frame(read: &mut OwnedReadHalf) -> io::Result<Frame> {
    let mut head = [0u8; 5];
    read.read_exact(&mut head).await?;
    let len = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
    if len > MAX_FRAME {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "frame of a shim is too long"));
    }
    let mut body = vec![0u8; len];
    read.read_exact(&mut body).await?;
    match FrameKind::of(head[4]) {
        Some(FrameKind::Message) => {
            serde_json::from_slice(&body).map(Frame::Message).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))
        }
        Some(FrameKind::Stdout) => Ok(Frame::Output(false, body)),
        Some(FrameKind::Stderr) => Ok(Frame::Output(true, body)),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "unknown frame of a shim")),
    }
}

/// Writes one frame.
///
/// # Errors
/// When the connection breaks.
#[boxed]
pub(crate) async fn send_frame(write: &mut OwnedWriteHalf, kind: FrameKind, body: &[u8]) -> io::Result<()> {
    let len = u32::try_from(body.len()).map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "frame too long"))?;
    let mut frame = Vec::with_capacity(body.len() + 5);
    frame.extend_from_slice(&len.to_le_bytes());
    frame.push(kind as u8);
    frame.extend_from_slice(body);
    write.write_all(&frame).await
}

/// Writes a request.
///
/// # Errors
/// When the connection breaks.
#[boxed]
pub(crate) async fn send_request(write: &mut OwnedWriteHalf, request: &ShimRequest) -> io::Result<()> {
    let body = serde_json::to_vec(request).map_err(io::Error::other)?;
    send_frame(write, FrameKind::Message, &body).await
}
