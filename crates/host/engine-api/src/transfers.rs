//! Threads for blocking work whose pace a client sets. In the daemon's common pool, stalled clients would hold up containers and networks.

use std::sync::OnceLock;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

/// Max threads of each kind. More transfers than this only compete for the disk, so further ones wait.
const MAX_THREADS: usize = 128;

/// A kind of transfer. Each has its own threads, so a full pool cannot block the other end of `save | load`.
#[derive(Debug, Clone, Copy)]
pub enum TransferPool {
    /// An image from a client or a web server.
    ImageIn,
    /// An image to a client.
    ImageOut,
    /// The context of a build.
    BuildIn,
    /// The files that a build returns.
    BuildOut,
}

impl TransferPool {
    /// Like [`tokio::task::spawn_blocking`], on the threads of this kind.
    pub fn spawn<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
        static POOLS: [OnceLock<Option<Runtime>>; 4] = [const { OnceLock::new() }; 4];
        let build =
            || Builder::new_current_thread().max_blocking_threads(MAX_THREADS).thread_name("skep-transfer").build().ok();
        let Some(pool) = POOLS[self as usize].get_or_init(build) else { return tokio::task::spawn_blocking(work) };
        let caller = Handle::current();
        pool.spawn_blocking(move || {
            // The pool's own runtime runs neither tasks nor timers.
            let _caller = caller.enter();
            work()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stalled_transfers_block_no_other_work() {
        let stall = |_| {
            let (client, data) = std::sync::mpsc::sync_channel::<()>(0);
            (client, TransferPool::ImageOut.spawn(move || data.recv()))
        };
        let _stalled: Vec<_> = (0..600).map(stall).collect();
        assert_eq!(tokio::task::spawn_blocking(|| 1).await.unwrap(), 1);
        assert_eq!(TransferPool::ImageIn.spawn(|| 2).await.unwrap(), 2);
    }
}
