//! An accepted connection with its peer's identity. It reports received data as a sign of life, and is closed when the server
//! stops, even if the peer keeps it open.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use skep_pki::Identity;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

/// Minimum time between two reports of received data. It is short compared to the time after which a node counts as silent.
const REPORT: Duration = Duration::from_millis(100);

/// Called when a node has sent data.
pub(crate) type OnReceived = Arc<dyn Fn(Identity) + Send + Sync>;

/// The peer of a connection.
#[derive(Debug, Clone, Copy)]
pub struct PeerInfo {
    /// Address of the peer.
    pub remote: SocketAddr,
    /// Identity in the peer's certificate. `None` for a node that is joining.
    pub identity: Option<Identity>,
}

pub(crate) struct Conn {
    stream: TlsStream<TcpStream>,
    info: PeerInfo,
    cut: Pin<Box<dyn Future<Output = ()> + Send>>,
    received: OnReceived,
    /// Time of the last call of `received`.
    reported: Option<Instant>,
}

impl Conn {
    pub(crate) fn new(
        stream: TlsStream<TcpStream>,
        info: PeerInfo,
        received: OnReceived,
        mut stop: watch::Receiver<bool>,
    ) -> Self {
        let cut = Box::pin(async move {
            // An error means that the server was dropped.
            let _ = stop.wait_for(|s| *s).await;
        });
        Self { stream, info, cut, received, reported: None }
    }

    /// Reports that data has arrived, unless that was reported a moment ago.
    fn note(&mut self) {
        let Some(identity) = self.info.identity else { return };
        let now = Instant::now();
        if self.reported.is_none_or(|at| now.duration_since(at) >= REPORT) {
            self.reported = Some(now);
            (self.received)(identity);
        }
    }
}

impl Connected for Conn {
    type ConnectInfo = PeerInfo;
    fn connect_info(&self) -> PeerInfo {
        self.info
    }
}

impl AsyncRead for Conn {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.cut.as_mut().poll(cx).is_ready() {
            // A completed future must not be polled again.
            self.cut = Box::pin(std::future::ready(()));
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        if buf.filled().len() > before {
            self.note();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Conn {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
