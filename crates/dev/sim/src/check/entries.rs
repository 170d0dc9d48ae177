//! Deserializes each log entry once for all managers. That would otherwise be an eighth of the work of a simulation.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use skep_state::{Transaction, Unreadable};
use skep_types::sync::lock;

/// Number of entries that are kept. A manager that restarts reads at most a few hundred after its last snapshot.
const KEPT: usize = 1024;

/// A log entry as bytes, and the transaction in it.
type Entry = (Vec<u8>, Arc<Transaction>);

/// The latest log entries by index, with the bytes that they were read from.
#[derive(Debug, Default)]
pub(super) struct Entries(Mutex<BTreeMap<u64, Entry>>);

impl Entries {
    /// Returns the transaction of an entry. Different bytes at the same index are never confused.
    pub(super) fn decode(&self, index: u64, bytes: &[u8]) -> Result<Arc<Transaction>, Unreadable> {
        let mut known = lock(&self.0);
        if let Some((_, transaction)) = known.get(&index).filter(|(read, _)| read == bytes) {
            return Ok(transaction.clone());
        }
        let transaction = Arc::new(Transaction::decode(bytes)?);
        known.insert(index, (bytes.to_vec(), transaction.clone()));
        if known.len() > KEPT {
            known.pop_first();
        }
        Ok(transaction)
    }
}
