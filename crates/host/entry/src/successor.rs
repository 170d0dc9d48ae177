//! Replaces the process of the entry by one of another release, without losing a connection:
//!
//! 1. The daemon waits until it has all files of the former process, which still serves all clients and gets each configuration.
//! 2. The daemon starts the next process, which gets copies of the listening sockets.
//! 3. As soon as the next process has its configuration, the former one accepts no more connections, and finishes its requests.
//!
//! If the daemon ends during a change, the former process ends as well.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use skep_types::ServiceId;
use tokio::net::UnixStream;
use tokio::sync::{oneshot, watch};

use crate::control::{self, Command, Inbox, Status};
use crate::requests::RequestLog;
use crate::supervisor::{HeldFiles, Target, send_latest};

/// The connection to a process of another release.
#[derive(Debug)]
pub(crate) struct FormerProcess {
    pub(crate) stream: UnixStream,
    pub(crate) inbox: Inbox,
    pub(crate) held: HeldFiles,
}

/// Receivers for the reports of a process that finishes its requests.
pub(crate) struct Reports {
    /// Services without tasks for which requests wait.
    pub(crate) requested: watch::Sender<Vec<ServiceId>>,
    pub(crate) requests: Arc<RequestLog>,
}

/// A process that ends as soon as this value is dropped.
#[derive(Debug)]
pub(crate) struct Predecessor {
    /// The receiver notices the end.
    _successor: oneshot::Sender<Infallible>,
}

impl Predecessor {
    /// Continues to configure the process until its last request has ended.
    ///
    /// # Errors
    /// The process has ended.
    pub(crate) async fn retire(former: FormerProcess, target: watch::Receiver<Target>, reports: Reports) -> io::Result<Self> {
        control::send(&former.stream, &Command::Retire, &[]).await?;
        let (successor, is_replaced) = oneshot::channel();
        tokio::spawn(former.follow(target, reports, is_replaced));
        Ok(Self { _successor: successor })
    }
}

impl FormerProcess {
    async fn follow(
        self,
        mut target: watch::Receiver<Target>,
        reports: Reports,
        mut is_replaced: oneshot::Receiver<Infallible>,
    ) {
        let Self { stream, mut inbox, held } = self;
        let observe = async {
            while let Ok((status, _)) = inbox.receive::<Status>(&stream).await {
                held.follow(&status);
                reports.requests.extend(status.requests);
                if !status.requested.is_empty() {
                    reports.requested.send_replace(status.requested);
                }
            }
        };
        let configure = async {
            let mut is_stopped = false;
            while send_latest(&stream, &mut target, &held, None).await.is_ok() {
                tokio::select! {
                    changed = target.changed() => if changed.is_err() { return },
                    _ = &mut is_replaced, if !is_stopped => {
                        is_stopped = true;
                        if control::send(&stream, &Command::Stop, &[]).await.is_err() {
                            return;
                        }
                    }
                }
            }
        };
        // Without a connection, the process ends on its own.
        tokio::select! {
            () = configure => {}
            () = observe => {}
        }
    }
}
