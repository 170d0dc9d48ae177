//! Outgoing TCP and TLS connections with the current certificates. They are never retried here.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use skep_types::pace::Pace;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::{CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT, KeepAlive, PATIENT, PATIENT_PROTOCOL, QUICK, Tls, WireError};

/// Source of the TLS settings.
#[derive(Clone)]
pub(crate) enum TlsSource {
    Node(Tls),
    /// Settings for a session, whose pings must be rarer than its heartbeats.
    Session(Tls, Pace),
    /// Settings for logs and tunnels.
    Patient(Tls),
    Fixed(Arc<ClientConfig>),
}

impl TlsSource {
    fn get(&self) -> Arc<ClientConfig> {
        match self {
            Self::Node(t) | Self::Session(t, _) => t.state().client.clone(),
            Self::Patient(t) => {
                let mut settings = ClientConfig::clone(&t.state().client);
                settings.alpn_protocols.insert(0, PATIENT_PROTOCOL.to_vec());
                Arc::new(settings)
            }
            Self::Fixed(c) => c.clone(),
        }
    }

    fn destination(&self, addr: std::net::SocketAddr) -> std::net::SocketAddr {
        match self {
            Self::Node(t) | Self::Session(t, _) | Self::Patient(t) => t.destination(addr),
            Self::Fixed(_) => addr,
        }
    }

    fn keep_alive(&self) -> KeepAlive {
        match self {
            Self::Node(_) => QUICK,
            Self::Session(_, pace) => {
                KeepAlive { interval: pace.stretch(QUICK.interval), timeout: pace.stretch(QUICK.timeout) }
            }
            Self::Patient(_) | Self::Fixed(_) => PATIENT,
        }
    }
}

#[derive(Clone)]
pub(crate) struct Connector {
    addr: String,
    name: ServerName<'static>,
    settings: TlsSource,
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, io::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), io::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let me = self.clone();
        Box::pin(async move {
            let late = |what: &'static str| move |_| io::Error::new(io::ErrorKind::TimedOut, what);
            let found = tokio::time::timeout(CONNECT_TIMEOUT, tokio::net::lookup_host(&me.addr));
            let found: Vec<_> =
                found.await.map_err(late("DNS lookup timed out"))??.map(|addr| me.settings.destination(addr)).collect();
            let tcp = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(&found[..]))
                .await
                .map_err(late("connecting timed out"))??;
            tcp.set_nodelay(true)?;
            let tls = TlsConnector::from(me.settings.get()).connect(me.name, tcp);
            let tls = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls).await.map_err(late("TLS handshake timed out"))??;
            Ok(TokioIo::new(tls))
        })
    }
}

/// Creates a channel to `addr` (`host:port`) whose server must have a certificate for `name`. It connects on the first
/// call and reconnects after a failure.
pub(crate) fn channel(addr: &str, name: &str, settings: TlsSource) -> Result<Channel, WireError> {
    let bad = |cause: String| WireError::Connect { addr: addr.to_owned(), cause };
    let name = ServerName::try_from(name.to_owned()).map_err(|e| bad(e.to_string()))?;
    let endpoint = Endpoint::from_shared(format!("http://{addr}"))
        .map_err(|e| bad(e.to_string()))?
        .http2_keep_alive_interval(settings.keep_alive().interval)
        .keep_alive_timeout(settings.keep_alive().timeout)
        .keep_alive_while_idle(true)
        // Raft batches and table lists exceed HTTP/2's default of 64 KiB.
        .initial_stream_window_size(4 * 1024 * 1024)
        .initial_connection_window_size(16 * 1024 * 1024);
    let connector = Connector { addr: addr.to_owned(), name, settings };
    Ok(endpoint.connect_with_connector_lazy(connector))
}
