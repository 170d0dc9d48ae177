//! Releases network namespaces and links in the background. The kernel waits for all CPUs when it deletes a link or closes a socket
//! that has changed nftables, which takes 10 ms or more each time. It deletes the links of a namespace together with the
//! namespace, and many namespaces at once.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

use super::{NamespaceSockets, lock, route};

/// Time for the kernel to delete a link with the namespace of its other end. If a process is still in that namespace, the link is
/// deleted explicitly.
const PATIENCE: Duration = Duration::from_secs(3);

/// Max namespaces and links that wait. Beyond it, sockets are closed by the caller, and links are left to the kernel alone.
const WAITING: usize = 1024;

/// A socket or link to release.
enum Leftover {
    /// Sockets in a namespace, which keep it alive.
    Sockets(Arc<Mutex<NamespaceSockets>>),
    /// A link in the namespace of the session.
    Link(Weak<Mutex<NamespaceSockets>>, String),
}

/// The thread that releases everything. It ends with the value.
#[derive(Debug)]
pub(super) struct Leaving(Option<SyncSender<Leftover>>);

impl Leaving {
    pub(super) fn start() -> Self {
        let (sender, items) = sync_channel(WAITING);
        // Without the thread, everything is released at once.
        let started = thread::Builder::new().name("skep-leaving".to_owned()).spawn(move || release(&items));
        Self(started.is_ok().then_some(sender))
    }

    /// Closes the sockets of a namespace.
    pub(super) fn close(&self, session: Arc<Mutex<NamespaceSockets>>) {
        if let Some(sender) = &self.0 {
            // An item that is not accepted is dropped here.
            let _ = sender.try_send(Leftover::Sockets(session));
        }
    }

    /// Makes sure that a link is deleted soon.
    pub(super) fn watch(&self, session: &Arc<Mutex<NamespaceSockets>>, name: &str) {
        if let Some(sender) = &self.0 {
            let _ = sender.try_send(Leftover::Link(Arc::downgrade(session), name.to_owned()));
        }
    }
}

fn release(items: &Receiver<Leftover>) {
    // Links in the order of their deadlines. Each belongs to a container that was just removed.
    let mut links: VecDeque<(Instant, Weak<Mutex<NamespaceSockets>>, String)> = VecDeque::new();
    loop {
        let next = match links.front() {
            Some((due, ..)) => items.recv_timeout(due.saturating_duration_since(Instant::now())),
            None => items.recv().map_err(|_| RecvTimeoutError::Disconnected),
        };
        match next {
            Ok(Leftover::Sockets(session)) => drop(session),
            Ok(Leftover::Link(session, name)) => links.push_back((Instant::now() + PATIENCE, session, name)),
            Err(RecvTimeoutError::Timeout) => {
                let Some((_, session, name)) = links.pop_front() else { continue };
                let Some(session) = session.upgrade() else { continue };
                // It is disconnected, so a failure has no consequences.
                let _ = route::delete_link(&mut lock(&session).route, &name);
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
