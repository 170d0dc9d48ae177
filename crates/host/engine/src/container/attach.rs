//! Streams between clients and a container's first process. Clients may attach before the container starts.

use std::time::Duration;

use async_recursion::async_recursion as boxed;
use skep_host_api::shim::{FrameKind, Response, ShimRequest};
use tokio::sync::{mpsc, watch};

use super::{Container, Phase};
use crate::error::{Result, internal};
use crate::shim_client::{Frame, ShimConnection, next_frame, send_frame};

/// Chunks buffered in each direction. When the buffer is full, the sender waits.
const QUEUE: usize = 32;

/// Max time to wait until the exit of a container has been recorded.
const RECORD_LIMIT: Duration = Duration::from_secs(10);

/// The input and output of a process. The output ends with the process; dropping the stream detaches the client.
#[derive(Debug)]
pub struct AttachStream {
    /// Data for standard input; `None` closes it.
    pub input: mpsc::Sender<Option<Vec<u8>>>,
    /// Output of the process; `true` marks standard error.
    pub output: mpsc::Receiver<(bool, Vec<u8>)>,
}

/// The engine's side of an [`AttachStream`].
#[derive(Debug)]
pub(crate) struct Ends {
    pub(crate) input: mpsc::Receiver<Option<Vec<u8>>>,
    pub(crate) output: mpsc::Sender<(bool, Vec<u8>)>,
}

/// A client that attached before the container started.
#[derive(Debug)]
pub(crate) struct PendingClient {
    request: ShimRequest,
    ends: Ends,
}

pub(crate) fn channel() -> (AttachStream, Ends) {
    let (input, input_end) = mpsc::channel(QUEUE);
    let (output_end, output) = mpsc::channel(QUEUE);
    (AttachStream { input, output }, Ends { input: input_end, output: output_end })
}

/// Called with the shim's last response, or `None` if the connection broke. The call happens before the output stream
/// ends, so that a client that sees the end of the stream can read the exit code.
pub(crate) type OnExit = Box<dyn FnOnce(Option<Response>) + Send>;

/// The step between the end of a process and the end of its output stream.
pub(crate) enum OutputEnd {
    /// The exit code of an exec is stored. The exec keeps running if its client disconnects.
    Exec(OnExit),
    /// The owner of the container records the exit, so that a client that sees the end of the stream can read the exit code.
    Container {
        phase: watch::Receiver<Phase>,
        /// Number of exits before this one.
        exits: u64,
    },
}

/// Forwards data in both directions until the process ends or the client disconnects.
pub(crate) fn pump(connection: ShimConnection, ends: Ends, end: OutputEnd) {
    let (mut read, mut write) = connection.split();
    let Ends { mut input, output } = ends;
    let writer = tokio::spawn(async move {
        while let Some(message) = input.recv().await {
            let sent = match message {
                Some(data) => send_frame(&mut write, FrameKind::Stdin, &data).await,
                None => send_frame(&mut write, FrameKind::StdinEnd, &[]).await,
            };
            if sent.is_err() {
                return;
            }
        }
        // The client has closed its input. Keep the connection open, because the output still uses it.
        std::future::pending::<()>().await;
        drop(write);
    });
    tokio::spawn(async move {
        let is_exec = matches!(end, OutputEnd::Exec(_));
        let mut last = None;
        loop {
            let frame = tokio::select! {
                frame = next_frame(&mut read) => frame,
                () = output.closed(), if !is_exec => break,
            };
            match frame {
                Ok(Frame::Output(stderr, data)) => {
                    // Keep reading an exec's output after its client has disconnected: the exit code is still needed.
                    if output.send((stderr, data)).await.is_err() && !is_exec {
                        break;
                    }
                }
                Ok(Frame::Message(response @ Response::Exited(_))) => {
                    last = Some(response);
                    break;
                }
                Ok(Frame::Message(_)) => {}
                Err(_) => break,
            }
        }
        writer.abort();
        match end {
            OutputEnd::Exec(on_exit) => on_exit(last),
            OutputEnd::Container { mut phase, exits } => {
                let recorded = phase.wait_for(|p| p.exits != exits || p.removed);
                // The shim also disconnects clients that do not read.
                let _ = tokio::time::timeout(RECORD_LIMIT, recorded).await;
            }
        }
        drop(output);
    });
}

impl Container {
    /// Attaches a client. If the container is not running, the client is connected when it starts and sees all of its
    /// output.
    ///
    /// # Errors
    /// 500 when the shim does not respond.
    #[boxed]
    pub async fn attach(&self, stdin: bool, stdout: bool, stderr: bool) -> Result<AttachStream> {
        let request = ShimRequest::Attach { stdin, stdout, stderr };
        let (stream, ends) = channel();
        if self.is_running() {
            self.connect_attached(&request, ends).await?;
        } else {
            let mut pending = crate::lock(&self.pending);
            pending.retain(|client| !client.ends.output.is_closed());
            pending.push(PendingClient { request, ends });
        }
        Ok(stream)
    }

    async fn connect_attached(&self, request: &ShimRequest, ends: Ends) -> Result<()> {
        let fail = |e: &dyn std::fmt::Display| internal(&format!("attach to container {}", self.id), e);
        let phase = self.watch();
        let exits = phase.borrow().exits;
        let mut connection = ShimConnection::open(&self.bundle).await.map_err(|e| fail(&e))?;
        connection.call(request).await.map_err(|e| fail(&e))?;
        pump(connection, ends, OutputEnd::Container { phase, exits });
        Ok(())
    }

    /// True if a client has attached before the start, and is still connected.
    pub(crate) fn has_waiting_client(&self) -> bool {
        crate::lock(&self.pending).iter().any(|client| !client.ends.output.is_closed())
    }

    /// Connects the clients that attached before the start.
    pub(super) async fn attach_pending(&self) {
        let waiting = std::mem::take(&mut *crate::lock(&self.pending));
        for pending in waiting {
            // If this fails, the stream of the client ends.
            let _ = self.connect_attached(&pending.request, pending.ends).await;
        }
    }

    /// Ends the streams of clients that attached before a start that failed.
    pub(super) fn drop_pending(&self) {
        crate::lock(&self.pending).clear();
    }
}

/// Sends a single request to a shim on a new connection.
pub(crate) async fn call_shim(bundle: &std::path::Path, request: &ShimRequest) -> std::io::Result<Response> {
    let mut connection = ShimConnection::open(bundle).await?;
    connection.call(request).await
}
