//! Reads the rest of a request body before an error is returned.
//!
//! If the connection closes while the client is still sending, the client reports "broken pipe" and not the error.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use skep_types::sync::lock;
use tokio::sync::mpsc;

/// Max bytes that are read and discarded. It covers the archives and images that users upload.
const MAX_BYTES: usize = 4 << 30;
/// Max time for reading, so that a slow client does not keep the connection busy.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A request body that can still be read after the handler has dropped it.
#[derive(Debug)]
pub(crate) struct SharedBody<B>(Arc<Mutex<B>>);

impl<B> Clone for SharedBody<B> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<B: Body<Data = Bytes> + Unpin> SharedBody<B> {
    pub(crate) fn new(body: B) -> Self {
        Self(Arc::new(Mutex::new(body)))
    }

    fn lock(&self) -> MutexGuard<'_, B> {
        // After a panic, the body returns an error or its next frame.
        lock(&self.0)
    }

    /// Reads and discards the rest of the body, up to the limits.
    pub(crate) async fn drain(mut self) {
        let read = async {
            let mut bytes = 0;
            while let Some(Ok(frame)) = std::future::poll_fn(|cx| Pin::new(&mut self).poll_frame(cx)).await {
                bytes += frame.data_ref().map_or(0, Bytes::len);
                if bytes > MAX_BYTES {
                    return;
                }
            }
        };
        // After a timeout, the client may miss the error.
        let _ = tokio::time::timeout(TIMEOUT, read).await;
    }
}

/// Passes on the progress of work with an upload, then reads the rest of its body. The response of such a request begins before an error
/// is known.
pub(crate) fn drain_after<T, B>(mut progress: mpsc::Receiver<T>, body: SharedBody<B>) -> mpsc::Receiver<T>
where
    T: Send + 'static,
    B: Body<Data = Bytes> + Unpin + Send + 'static,
{
    // The sender of `progress` has its own queue.
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        loop {
            tokio::select! {
                step = progress.recv() => match step {
                    // Fails if the client has disconnected.
                    Some(step) => _ = sender.send(step).await,
                    None => break,
                },
                // Dropping `progress` ends the work, which may be silent for a long time.
                () = sender.closed() => return,
            }
        }
        body.drain().await;
    });
    receiver
}

impl<B: Body<Data = Bytes> + Unpin> Body for SharedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        Pin::new(&mut *self.lock()).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.lock().is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.lock().size_hint()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::server::authorize::ClientIdentity;
    use crate::server::listen::serve_client;
    use crate::test_app::{Daemon, FAILURE, app};

    #[tokio::test]
    async fn clients_that_are_still_sending_receive_the_error() {
        for path in ["/images/load", "/build", "/build?version=2", "/skep/v1/build"] {
            let app = app(&Arc::new(Daemon::default()));
            let (mut client, server) = tokio::io::duplex(1 << 12);
            let body = vec![0; 1 << 20];
            let head =
                format!("POST {path} HTTP/1.1\r\nHost: d\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
            let request = async {
                client.write_all(head.as_bytes()).await.expect("the head is read");
                client.write_all(&body).await.unwrap_or_else(|e| panic!("{path}: the body must be read: {e}"));
                let mut response = String::new();
                client.read_to_string(&mut response).await.expect("a response");
                response
            };
            let serving = serve_client(server, app.router(), app, ClientIdentity::default());
            let (response, ()) = tokio::join!(request, serving);
            assert!(response.starts_with("HTTP/1.1 200") && response.contains(FAILURE), "{path}: {response}");
        }
    }

    #[tokio::test]
    async fn silent_work_ends_when_its_client_leaves() {
        let (work, progress) = mpsc::channel::<()>(1);
        drop(drain_after(progress, SharedBody::new(axum::body::Body::empty())));
        work.closed().await;
    }
}
