//! The simulated files of an agent. They survive crashes.

use std::collections::BTreeMap;
use std::sync::Mutex;

use skep_agent::FileStore;
use skep_types::sync::lock;

#[derive(Debug, Default)]
pub(crate) struct SimMemory(Mutex<BTreeMap<String, Vec<u8>>>);

impl SimMemory {
    fn files(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        lock(&self.0)
    }

    /// Deletes all files, as after leaving a swarm.
    pub(crate) fn wipe(&self) {
        self.files().clear();
    }
}

impl FileStore for SimMemory {
    fn put(&self, name: &str, bytes: &[u8], _: bool) -> std::io::Result<()> {
        self.files().insert(name.to_owned(), bytes.to_vec());
        Ok(())
    }

    fn get(&self, name: &str) -> std::io::Result<Option<Vec<u8>>> {
        Ok(self.files().get(name).cloned())
    }

    fn delete(&self, name: &str) -> std::io::Result<()> {
        self.files().remove(name);
        Ok(())
    }

    fn list(&self, folder: &str) -> Vec<String> {
        let folder = format!("{folder}/");
        self.files().keys().filter(|n| n.starts_with(&folder)).cloned().collect()
    }
}
