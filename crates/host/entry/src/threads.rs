//! The threads that serve clients. Each has a runtime of its own, and keeps a client's connection together with the connections to tasks
//! that its requests use. With a shared runtime, the parts of a request would wake other threads, which costs more than the work itself.

use std::io;
use std::sync::Arc;

use tokio::runtime::{Builder, Handle};

/// Threads for connections.
#[derive(Debug)]
pub(crate) struct Threads(Vec<Arc<Handle>>);

impl Threads {
    /// Starts threads that run until the process ends.
    pub(crate) fn start(count: usize) -> io::Result<Self> {
        let start = |_| {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            let handle = Arc::new(runtime.handle().clone());
            let thread = std::thread::Builder::new().name("skep-entry".to_owned());
            thread.spawn(move || runtime.block_on(std::future::pending::<()>())).map(|_| handle)
        };
        (0..count).map(start).collect::<io::Result<_>>().map(Self)
    }

    /// Uses the runtime of the caller, whose clock a test can control.
    pub(crate) fn current() -> Self {
        Self(vec![Arc::new(Handle::current())])
    }

    /// Runs a connection on the thread that has the fewest.
    pub(crate) fn spawn(&self, connection: impl Future<Output = ()> + Send + 'static) {
        // Each connection holds a reference to its runtime.
        if let Some(runtime) = self.0.iter().min_by_key(|runtime| Arc::strong_count(runtime)) {
            let counted = Arc::clone(runtime);
            runtime.spawn(async move {
                connection.await;
                drop(counted);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn open_connections_are_spread_evenly() {
        let (threads, (sender, mut ids)) = (Threads::start(3).unwrap(), mpsc::channel(6));
        for _ in 0..6 {
            let sender = sender.clone();
            threads.spawn(async move {
                sender.send(std::thread::current().id()).await.unwrap();
                sender.closed().await;
            });
        }
        let mut all = Vec::new();
        while all.len() < 6 {
            all.extend(ids.recv().await);
        }
        assert_eq!(all.iter().collect::<HashSet<_>>().len(), 3);
        assert!(all.iter().all(|id| all.iter().filter(|other| *other == id).count() == 2), "{all:?}");
    }
}
