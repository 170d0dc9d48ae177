//! Raw streams between clients and processes, for attach and exec.
//!
//! A client that requests an upgrade gets the connection itself. Without an upgrade, the output is the response body, and the
//! request body is the input.

use std::pin::Pin;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode, Version as HttpVersion, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use hyper::body::Body as _;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use skep_engine_api::{AgentConnection, Stdio};
use skep_types::host::LogRecord;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, WriteHalf};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use crate::body::upload;
use crate::error::{ApiError, Handled};
use crate::host::detach::DetachKeys;
use crate::version::{ApiVersion, NEWEST};

/// Time that a client has to close its side after it received all output.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for the process's reaction to the last input of a client whose session ends with its input.
const LAST_OUTPUT: Duration = Duration::from_millis(500);
/// Interval for checking that the client of a silent process still exists.
const PROBE: Duration = Duration::from_secs(1);
/// Max bytes read from a client at once.
const CHUNK: usize = 32 << 10;
/// Max chunks buffered for a client without an upgrade.
const QUEUE: usize = 4;

/// Waits for the connection, which is available after the response has been returned. Returns `None` if the client is gone.
pub(crate) type Opening = Pin<Box<dyn Future<Output = Option<Box<dyn AgentConnection>>> + Send>>;

/// A request for a raw stream.
pub(crate) struct Hijack {
    upgrade: Option<OnUpgrade>,
    input: Body,
    version: ApiVersion,
}

impl Hijack {
    /// Takes the upgrade out of the request.
    pub(crate) fn new(request: &mut Request<Body>) -> Self {
        let is_upgrade = request.headers().contains_key(header::UPGRADE);
        let version = request.extensions().get::<ApiVersion>().copied().unwrap_or(NEWEST);
        let upgrade = is_upgrade.then(|| hyper::upgrade::on(request));
        Self { upgrade, input: Body::empty(), version }
    }

    /// Like [`Self::new`], for a connection that carries another protocol.
    pub(crate) fn for_tunnel(request: &mut Request<Body>) -> Handled<Self> {
        let refusal =
            || ApiError::invalid("a tunnel requires a connection upgrade (headers Connection: Upgrade, Upgrade: tcp)");
        Some(Self::new(request)).filter(Self::is_upgrade).ok_or_else(refusal)
    }

    /// Uses the request body as the input of a client that did not request an upgrade.
    pub(crate) fn with_input(self, input: Body) -> Self {
        Self { input, ..self }
    }

    /// True if the client requested an upgrade of the connection.
    pub(crate) fn is_upgrade(&self) -> bool {
        self.upgrade.is_some()
    }

    /// Returns the response and the connection, on which both sides speak HTTP/2 from now on.
    pub(crate) fn accept_http2(self) -> Handled<(Response, Opening)> {
        let upgrade = self.upgrade.ok_or_else(|| ApiError::invalid("this call opens a raw connection: send `Upgrade: h2c`"))?;
        let headers = [(header::CONNECTION, "Upgrade"), (header::UPGRADE, "h2c")];
        Ok(((StatusCode::SWITCHING_PROTOCOLS, headers).into_response(), connection(upgrade)))
    }

    /// Returns the response and the connection. The stream is raw for a terminal and multiplexed otherwise.
    pub(crate) fn accept(self, tty: bool) -> (Response, Opening) {
        let raw = "application/vnd.docker.raw-stream";
        let Some(upgrade) = self.upgrade else {
            let (near, far) = tokio::io::duplex(CHUNK);
            let mut response = ([(header::CONTENT_TYPE, raw)], exchange(near, self.input)).into_response();
            // In this version, the body has no chunk headers and ends with the connection, as in Docker's responses.
            *response.version_mut() = HttpVersion::HTTP_10;
            return (response, Box::pin(std::future::ready(Some(Box::new(far) as _))));
        };
        let kind = self.version.stream_type(tty);
        let headers = [(header::CONTENT_TYPE, kind), (header::CONNECTION, "Upgrade"), (header::UPGRADE, "tcp")];
        ((StatusCode::SWITCHING_PROTOCOLS, headers).into_response(), connection(upgrade))
    }
}

/// Waits for the connection of an accepted upgrade.
fn connection(upgrade: OnUpgrade) -> Opening {
    Box::pin(async { upgrade.await.ok().map(|io| Box::new(TokioIo::new(io)) as _) })
}

/// Copies a request body into a connection and returns what the connection sends as a response body.
fn exchange(connection: DuplexStream, input: Body) -> Body {
    let (mut read, write) = tokio::io::split(connection);
    let sending = tokio::spawn(send_body(input, write));
    let (sender, receiver) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        let mut chunk = vec![0; CHUNK];
        loop {
            let read = tokio::select! {
                read = read.read(&mut chunk) => read,
                () = sender.closed() => break,
            };
            match read {
                Ok(n) if n > 0 && sender.send(std::io::Result::Ok(Bytes::copy_from_slice(&chunk[..n]))).await.is_ok() => {}
                _ => break,
            }
        }
        sending.abort();
    });
    Body::from_stream(ReceiverStream::new(receiver))
}

async fn send_body(input: Body, mut write: WriteHalf<DuplexStream>) {
    // Without a body, the input stays open: the client only reads.
    if input.is_end_stream() {
        return std::future::pending().await;
    }
    // An error means that one side has closed the connection.
    if tokio::io::copy(&mut upload(input), &mut write).await.is_ok() {
        let _ = write.shutdown().await;
    }
}

/// Origin of a frame's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FrameSource {
    Stdout = 1,
    Stderr = 2,
    /// An error of the daemon. Clients print it and exit with an error.
    Daemon = 3,
}

impl FrameSource {
    /// Returns the stream of a process's output.
    pub(crate) fn of(stderr: bool) -> Self {
        if stderr { Self::Stderr } else { Self::Stdout }
    }
}

/// Encodes output in Docker's format: stream, three zero bytes, length, data. Terminal output stays raw.
pub(crate) fn frame(source: FrameSource, tty: bool, data: &[u8]) -> Vec<u8> {
    if tty {
        return data.to_vec();
    }
    let mut out = Vec::with_capacity(data.len() + 8);
    out.extend_from_slice(&[source as u8, 0, 0, 0]);
    out.extend_from_slice(&u32::try_from(data.len()).unwrap_or(u32::MAX).to_be_bytes());
    out.extend_from_slice(data);
    out
}

/// The streams of a process and how they are sent to the client.
pub(crate) struct ProcessStreams {
    /// Live streams, or `None` if only earlier output was requested.
    pub(crate) stdio: Option<Stdio>,
    /// Earlier output, which is sent first.
    pub(crate) history: Option<mpsc::Receiver<LogRecord>>,
    /// Sends raw output. Otherwise, the output is multiplexed.
    pub(crate) is_raw: bool,
    /// Passes the client's input to the process.
    pub(crate) has_input: bool,
    /// The client has requested standard output.
    pub(crate) has_stdout: bool,
    /// The client has requested standard error.
    pub(crate) has_stderr: bool,
    /// Ends the session when the client's input ends. The process's standard input stays open for other clients.
    pub(crate) keeps_input_open: bool,
    /// Detach keys, which exist only for terminals.
    pub(crate) detach_keys: Option<DetachKeys>,
}

/// Waits for `next`, or fails when the client is gone. The end of its input does not show that, but a write fails even without data.
async fn while_connected<T>(client: &mut (impl AsyncWrite + Unpin), next: impl Future<Output = T>) -> std::io::Result<T> {
    let mut next = std::pin::pin!(next);
    loop {
        match tokio::time::timeout(PROBE, &mut next).await {
            Ok(value) => return Ok(value),
            Err(_) => _ = client.write(&[]).await?,
        }
    }
}

/// Copies data between a client and a tunnel, until both have closed their sides or one of them is gone.
pub(crate) async fn relay(client: Box<dyn AgentConnection>, tunnel: impl AsyncRead + AsyncWrite) -> std::io::Result<()> {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_tunnel, mut to_tunnel) = tokio::io::split(tunnel);
    let send = async {
        tokio::io::copy(&mut from_client, &mut to_tunnel).await?;
        to_tunnel.shutdown().await
    };
    let receive = async {
        let mut chunk = vec![0; CHUNK];
        loop {
            match while_connected(&mut to_client, from_tunnel.read(&mut chunk)).await?? {
                0 => return to_client.shutdown().await,
                count => to_client.write_all(&chunk[..count]).await?,
            }
            to_client.flush().await?;
        }
    };
    tokio::try_join!(send, receive).map(drop)
}

/// Copies data between a client and a process until the output ends or the client disconnects. Returns true if the client used the
/// detach keys.
pub(crate) async fn carry(connection: Box<dyn AgentConnection>, session: ProcessStreams) -> bool {
    let ProcessStreams { stdio, history, is_raw, has_input, has_stdout, has_stderr, keeps_input_open, mut detach_keys } =
        session;
    let (input, mut output) = stdio.map(|s| (s.input, s.output)).unzip();
    let (mut read, mut write) = tokio::io::split(connection);
    let (detach, detached) = oneshot::channel();
    let reader = tokio::spawn(async move {
        let mut chunk = vec![0; CHUNK];
        loop {
            let (data, is_detached) = match read.read(&mut chunk).await {
                // The client closed its side: its input has ended, but it may still read.
                Ok(0) | Err(_) => (None, false),
                Ok(n) => match &mut detach_keys {
                    Some(keys) => {
                        let (data, is_detached) = keys.filter(&chunk[..n]);
                        (Some(data), is_detached)
                    }
                    None => (Some(chunk[..n].to_vec()), false),
                },
            };
            let is_end = data.is_none();
            if is_end && has_input && keeps_input_open {
                let _ = detach.send(false);
                return;
            }
            // Read the input even if the process does not: closing a connection with unread data resets it, and the client would
            // report an error.
            if has_input && let Some(input) = input.as_ref() {
                let _ = input.send(data).await;
            }
            if is_detached {
                let _ = detach.send(true);
                return;
            }
            if is_end {
                return;
            }
        }
    });
    let send = async {
        if let Some(mut history) = history {
            while let Some(record) = history.recv().await {
                write.write_all(&frame(FrameSource::of(record.stderr), is_raw, record.line.as_bytes())).await?;
            }
        }
        if let Some(output) = &mut output {
            while let Some((stderr, data)) = while_connected(&mut write, output.recv()).await? {
                let is_requested = if stderr { has_stderr } else { has_stdout };
                if is_requested {
                    write.write_all(&frame(FrameSource::of(stderr), is_raw, &data)).await?;
                }
            }
        }
        std::io::Result::Ok(())
    };
    let is_detached = {
        let mut send = std::pin::pin!(send);
        tokio::select! {
            // An error means that the client has disconnected.
            _ = &mut send => false,
            Ok(by_keys) = detached => {
                if !by_keys {
                    let _ = tokio::time::timeout(LAST_OUTPUT, send.as_mut()).await;
                }
                by_keys
            }
        }
    };
    let _ = write.shutdown().await;
    let abort = reader.abort_handle();
    if tokio::time::timeout(CLOSE_TIMEOUT, reader).await.is_err() {
        abort.abort();
    }
    is_detached
}
