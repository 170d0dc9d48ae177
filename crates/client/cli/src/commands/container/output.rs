//! Output of a container: frames that contain the stream number, or unframed bytes from a terminal.

use std::io::Write;

use tokio::io::{AsyncRead, AsyncReadExt};

use crate::app::Failure;
use crate::client::ResponseStream;
use crate::output::print_bytes;

/// Maximum size of a frame. Daemons send chunks of 32 KiB; log lines can be longer.
const MAX_FRAME: usize = 64 << 20;

/// Maximum amount of buffered output.
const MAX_BUFFERED: usize = 64 << 10;

/// Buffers output while more data is available, and writes it as soon as the stream is idle.
#[derive(Debug, Default)]
pub(crate) struct BufferedOutput {
    is_stderr: bool,
    buffer: Vec<u8>,
}

impl BufferedOutput {
    /// Returns the buffer for a stream. Stream 2 is standard error, all others are standard output. The order of the
    /// output is kept.
    pub(crate) fn buffer_for(&mut self, stream: u8) -> Result<&mut Vec<u8>, Failure> {
        if self.is_stderr != (stream == 2) {
            self.flush()?;
            self.is_stderr = stream == 2;
        }
        Ok(&mut self.buffer)
    }

    /// Writes the buffer if it is full or the stream is idle.
    pub(crate) fn flush_if_idle(&mut self, idle: bool) -> Result<(), Failure> {
        if idle || self.buffer.len() > MAX_BUFFERED { self.flush() } else { Ok(()) }
    }

    /// Writes the buffer.
    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        let bytes = std::mem::take(&mut self.buffer);
        if bytes.is_empty() {
            return Ok(());
        }
        write_to(if self.is_stderr { 2 } else { 1 }, &bytes)
    }
}

fn write_to(stream: u8, bytes: &[u8]) -> Result<(), Failure> {
    match stream {
        2 => {
            // Errors of standard error cannot be reported anywhere.
            let _ = std::io::stderr().write_all(bytes);
            Ok(())
        }
        3 => Err(Failure::new(format!("error from daemon in stream: {}", String::from_utf8_lossy(bytes).trim_end()))),
        _ => print_bytes(bytes),
    }
}

impl Drop for BufferedOutput {
    fn drop(&mut self) {
        // Show the output before a failure. A further error cannot be reported here.
        let _ = self.flush();
    }
}

/// Copies a response to standard output and standard error until it ends. With `tty`, the output has no frames.
///
/// # Errors
/// Fails if the connection is lost or standard output cannot be written.
pub(crate) async fn copy(mut stream: ResponseStream, tty: bool) -> Result<u8, Failure> {
    if stream.multiplexed == Some(false) || tty && stream.multiplexed.is_none() {
        while let Some(bytes) = stream.next().await? {
            print_bytes(&bytes)?;
        }
        return Ok(0);
    }
    copy_frames(stream, |_, _| {}).await
}

/// Copies a response with frames like [`copy`], and passes each with its stream number to `inspect`.
pub(crate) async fn copy_frames(mut stream: ResponseStream, mut inspect: impl FnMut(u8, &[u8])) -> Result<u8, Failure> {
    let mut out = BufferedOutput::default();
    while let Some(head) = stream.exactly(8).await? {
        let Some(bytes) = stream.exactly(length(&head)?).await? else { break };
        if head[0] == 3 {
            out.flush()?;
            write_to(3, &bytes)?;
        }
        inspect(head[0], &bytes);
        out.buffer_for(head[0])?.extend_from_slice(&bytes);
        out.flush_if_idle(stream.is_idle())?;
    }
    out.flush()?;
    Ok(0)
}

fn length(head: &[u8]) -> Result<usize, Failure> {
    let length = u32::from_be_bytes([head[4], head[5], head[6], head[7]]);
    match usize::try_from(length) {
        Ok(n) if n <= MAX_FRAME => Ok(n),
        _ => Err(Failure::new(format!("invalid container output: frame of {length} bytes"))),
    }
}

/// Copies the output of a raw connection to standard output and standard error until it ends.
///
/// # Errors
/// Fails as [`copy`] does.
pub(crate) async fn copy_raw(from: &mut (impl AsyncRead + Unpin), multiplexed: bool) -> Result<(), Failure> {
    let broken = |e: std::io::Error| Failure::new(format!("read the container's output: {e}"));
    if !multiplexed {
        let mut chunk = vec![0u8; 32 << 10];
        loop {
            match from.read(&mut chunk).await.map_err(broken)? {
                0 => return Ok(()),
                n => print_bytes(&chunk[..n])?,
            }
        }
    }
    frames(from, write_to).await
}

/// Reads frames until the stream ends and passes each with its stream number to `handle`.
///
/// # Errors
/// Fails if the connection is lost, a frame is invalid or `handle` fails.
pub(crate) async fn frames(
    from: &mut (impl AsyncRead + Unpin),
    mut handle: impl FnMut(u8, &[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let broken = |e: std::io::Error| Failure::new(format!("read the container's output: {e}"));
    let mut head = [0u8; 8];
    loop {
        if let Err(e) = from.read_exact(&mut head).await {
            return if e.kind() == std::io::ErrorKind::UnexpectedEof { Ok(()) } else { Err(broken(e)) };
        }
        let mut bytes = vec![0u8; length(&head)?];
        from.read_exact(&mut bytes).await.map_err(broken)?;
        handle(head[0], &bytes)?;
    }
}
