//! Observes a manager, so that the simulator can check every step. An observer changes nothing.

use std::sync::Arc;

use skep_state::{Change, Rejection, Store, Transaction, Unreadable};

/// Receives every step of one manager.
pub trait Observer: Send + Sync + 'static {
    /// Deserializes the log entry at `index`. Several managers in one process can share the result.
    ///
    /// # Errors
    /// [`Unreadable`].
    fn decode(&self, index: u64, bytes: &[u8]) -> Result<Arc<Transaction>, Unreadable>;

    /// The log entry `bytes` was applied or rejected; `store` is the state afterwards.
    fn applied(&self, index: u64, bytes: &[u8], t: &Transaction, outcome: Result<&[Change], &Rejection>, store: &Store);

    /// The tables were replaced by a snapshot.
    fn restored(&self, store: &Store);

    /// This manager became the leader of a term and has caught up.
    fn leads(&self, term: u64);
}
