//! Presents the messages of a tunnel as a byte stream, for both ends.

use std::sync::Arc;
use std::time::Duration;

use skep_types::file::Bytes;
use skep_types::tunnel::TunnelMessage;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;

use crate::TunnelStream;

/// Max buffered bytes per direction. When the buffer is full, the writer waits.
const BUFFER: usize = 64 << 10;
/// Interval for checking that the stream of a client still exists.
const PROBE: Duration = Duration::from_secs(1);
/// Max bytes per message.
const CHUNK: usize = 32 << 10;

/// Returns the stream of a tunnel. As with TCP, each direction can be closed separately; a broken tunnel closes both.
/// `kept` is dropped when both directions have ended.
#[must_use]
pub fn stream(incoming: TunnelStream, out: mpsc::Sender<TunnelMessage>, kept: impl Send + 'static) -> DuplexStream {
    open(incoming, out, kept, false)
}

/// Like [`stream`], for the side that has requested the tunnel. Dropping it ends the tunnel, even if the other side has more to send.
#[must_use]
pub fn client_stream(incoming: TunnelStream, out: mpsc::Sender<TunnelMessage>) -> DuplexStream {
    open(incoming, out, (), true)
}

fn open(
    mut incoming: TunnelStream,
    out: mpsc::Sender<TunnelMessage>,
    kept: impl Send + 'static,
    is_client: bool,
) -> DuplexStream {
    let (near, far) = tokio::io::duplex(BUFFER);
    let (mut read, mut write) = tokio::io::split(far);
    tokio::spawn(async move {
        // Both directions return true if they were closed normally.
        let send = async {
            let mut chunk = vec![0; CHUNK];
            loop {
                let read = tokio::select! {
                    read = read.read(&mut chunk) => read,
                    // Detects a broken tunnel even if there is no data. Otherwise a silent process would keep it open.
                    () = out.closed() => return false,
                };
                let message = match read {
                    Ok(0) | Err(_) => TunnelMessage::End,
                    Ok(n) => TunnelMessage::Data(Bytes(Arc::from(&chunk[..n]))),
                };
                let last = message == TunnelMessage::End;
                if out.send(message).await.is_err() {
                    return false;
                }
                if last {
                    return true;
                }
            }
        };
        let receive = async {
            let mut readable = true;
            let mut probes = tokio::time::interval_at(tokio::time::Instant::now() + PROBE, PROBE);
            loop {
                let message = tokio::select! {
                    message = incoming.next() => message,
                    _ = probes.tick(), if is_client => {
                        if write.write(&[]).await.is_err() {
                            return false;
                        }
                        continue;
                    }
                };
                let Some(message) = message else { return false };
                match message {
                    TunnelMessage::Begin { .. } => {}
                    // The reader may have closed its side, but data in the other direction can still be on its way.
                    TunnelMessage::Data(bytes) => readable = readable && write.write_all(&bytes.0).await.is_ok(),
                    TunnelMessage::End => return write.shutdown().await.is_ok(),
                }
            }
        };
        let complete = {
            tokio::pin!(send, receive);
            tokio::select! {
                ended = &mut send => ended && receive.await,
                ended = &mut receive => ended && send.await,
            }
        };
        // The last data may still be in the connection, which closes together with `incoming`. The other end closes it
        // after it has received everything.
        drop(out);
        while complete && incoming.next().await.is_some() {}
        drop(kept);
    });
    near
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_stream::wrappers::ReceiverStream;

    /// Returns both ends of a tunnel.
    fn pair() -> (DuplexStream, DuplexStream) {
        let ((a, from_a), (b, from_b)) = (mpsc::channel(4), mpsc::channel(4));
        (stream(Box::pin(ReceiverStream::new(from_b)), a, ()), stream(Box::pin(ReceiverStream::new(from_a)), b, ()))
    }

    #[tokio::test]
    async fn directions_close_separately() {
        let (mut here, mut there) = pair();
        let sent = vec![7u8; 3 * BUFFER];
        let expected = sent.clone();
        let asking = tokio::spawn(async move {
            here.write_all(&sent).await.expect("taken");
            here.shutdown().await.expect("ended");
            let mut answer = Vec::new();
            here.read_to_end(&mut answer).await.expect("answered");
            answer
        });
        let mut got = Vec::new();
        there.read_to_end(&mut got).await.expect("heard to the end");
        assert_eq!(got, expected);
        there.write_all(b"well").await.expect("taken");
        drop(there);
        assert_eq!(asking.await.expect("no panic"), b"well");
    }

    #[tokio::test]
    async fn data_arrives_after_the_sender_stopped_reading() {
        let (mut here, mut there) = pair();
        there.write_all(b"enough").await.expect("taken");
        drop(there);
        // More than all buffers can hold.
        let asking = tokio::spawn(async move {
            let (mut read, mut write) = tokio::io::split(&mut here);
            let mut answer = Vec::new();
            let (_, read) = tokio::join!(write.write_all(&[7; 16 * BUFFER]), read.read_to_end(&mut answer));
            read.expect("an end");
            answer
        });
        assert_eq!(asking.await.expect("no panic"), b"enough");
    }

    #[tokio::test]
    async fn broken_tunnel_closes_both_directions() {
        let (out, from_here) = mpsc::channel(4);
        let (to_here, incoming) = mpsc::channel(4);
        let mut here = stream(Box::pin(ReceiverStream::new(incoming)), out, ());
        drop((to_here, from_here));
        let mut answer = Vec::new();
        assert_eq!(here.read_to_end(&mut answer).await.expect("an end"), 0);
    }
    /// Like an exec whose input has ended and that produces no output.
    #[tokio::test]
    async fn silent_end_of_broken_tunnel_releases_its_resources() {
        let (out, from_here) = mpsc::channel(4);
        let (to_here, incoming) = mpsc::channel(4);
        let (kept, gone) = tokio::sync::oneshot::channel::<()>();
        let mut here = stream(Box::pin(ReceiverStream::new(incoming)), out, kept);
        to_here.send(TunnelMessage::End).await.expect("taken");
        let mut input = Vec::new();
        here.read_to_end(&mut input).await.expect("the end of the input");
        drop((to_here, from_here));
        assert!(gone.await.is_err());
        assert!(here.write_all(b"too late").await.is_err());
    }
}
