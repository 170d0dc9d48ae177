//! Lets the agents of a thread take turns with edits of their data planes.
//!
//! An edit with thousands of items takes an agent milliseconds. Here, thousands of agents share a thread, and their edits in a row
//! would hold up all heartbeats until the nodes are down. A real host never waits for the edits of another one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Poll, ready};

use futures_util::{FutureExt, StreamExt};
use skep_types::session::ManagerMessage;
use skep_wire::SessionStream;
use tokio::sync::Mutex;

/// Max messages that wait behind an edit, in place of the buffers of a connection.
const MAX_WAITING: usize = 1024;

thread_local! {
    static TURN: Arc<Mutex<()>> = Arc::default();
}

/// Waits for the edits that came earlier, and then lets the other work of this thread run.
async fn next_turn() {
    let _turn = TURN.with(Arc::clone).lock_owned().await;
    tokio::task::yield_now().await;
}

/// Delays each edit until its turn. Only heartbeats overtake it.
pub(crate) fn take_turns(incoming: SessionStream) -> SessionStream {
    let mut incoming = incoming.fuse();
    let mut waiting = VecDeque::new();
    let mut turn = None;
    Box::pin(futures_util::stream::poll_fn(move |context| {
        while waiting.len() < MAX_WAITING
            && let Poll::Ready(Some(message)) = incoming.poll_next_unpin(context)
        {
            let is_edit = matches!(message, Ok(ManagerMessage::Edits(..)));
            if matches!(message, Ok(ManagerMessage::Heartbeat)) || (waiting.is_empty() && !is_edit) {
                return Poll::Ready(Some(message));
            }
            waiting.push_back(message);
        }
        match waiting.front() {
            Some(Ok(ManagerMessage::Edits(..))) => {
                ready!(turn.get_or_insert_with(|| next_turn().boxed()).poll_unpin(context));
                turn = None;
            }
            None if !incoming.is_done() => return Poll::Pending,
            _ => {}
        }
        Poll::Ready(waiting.pop_front())
    }))
}
