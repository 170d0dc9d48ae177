//! Copies the output of processes to the log and to attached clients.

use std::time::Duration;

use skep_host_api::shim::FrameKind;

use super::client::{ClientRole, ShimClient};
use super::log::ContainerLog;
use super::session::ProcessSession;

/// Time for which output is still read after a process has ended, if another process (such as a child of an exec) keeps
/// the pipe open.
pub(crate) const LINGER: Duration = Duration::from_millis(200);

/// True if a client that streams this session is so slow that the output must wait.
pub(crate) fn blocked(session: &ProcessSession, clients: &[ShimClient]) -> bool {
    clients.iter().any(|c| !c.has_room(session.exited.is_some()) && !c.dead && streams(c, session))
}

fn streams(client: &ShimClient, session: &ProcessSession) -> bool {
    matches!(&client.role, ClientRole::Attached { exec, .. } if *exec == session.exec)
}

/// Reads one descriptor of a session once. Returns true if more output may be available.
pub(crate) fn pump(
    session: &mut ProcessSession,
    stderr: bool,
    clients: &mut [ShimClient],
    log: Option<&mut ContainerLog>,
) -> bool {
    let mut chunk = [0u8; 32 << 10];
    let slot = if stderr { &mut session.streams.stderr } else { &mut session.streams.stdout };
    let Some(fd) = slot else { return false };
    match rustix::io::read(&*fd, &mut chunk) {
        Ok(0) => {
            *slot = None;
            false
        }
        Ok(n) => {
            let kind = if stderr { FrameKind::Stderr } else { FrameKind::Stdout };
            for client in clients.iter_mut() {
                let is_attached = matches!(&client.role, ClientRole::Attached { exec, stdout, stderr: e, .. }
                    if *exec == session.exec && if stderr { *e } else { *stdout });
                if is_attached {
                    client.send(kind, &chunk[..n]);
                }
            }
            if let Some(log) = log {
                log.write(stderr, &chunk[..n]);
            }
            true
        }
        Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => false,
        // A terminal whose other side is closed returns EIO.
        Err(_) => {
            *slot = None;
            false
        }
    }
}

/// True if a session's process has ended and its output has been read.
pub(crate) fn is_over(session: &ProcessSession) -> bool {
    let Some((_, at)) = session.exited else { return false };
    (session.streams.stdout.is_none() && session.streams.stderr.is_none()) || at.elapsed() > LINGER
}
