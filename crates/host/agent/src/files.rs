//! The agent's state on disk: assignments with their latest status, and the managers. Files are replaced atomically.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use serde::Serialize;
use serde::de::DeserializeOwned;
use skep_types::TaskId;
use skep_types::control::Assignment;
use skep_types::object::{TaskState, TaskStatus};
use skep_types::sync::lock;

/// Small named files that survive a crash, as a trait that simulations implement. Names are relative and have at most
/// one folder.
pub trait FileStore: Send + Sync + 'static {
    /// Writes a file atomically. With `durable`, it also survives a power failure.
    ///
    /// # Errors
    /// Returns the disk's error. The previous content is then unchanged.
    fn put(&self, name: &str, bytes: &[u8], durable: bool) -> std::io::Result<()>;
    /// Reads a file. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Returns the disk's error.
    fn get(&self, name: &str) -> std::io::Result<Option<Vec<u8>>>;
    /// Removes a file. Succeeds if it does not exist.
    ///
    /// # Errors
    /// Returns the disk's error.
    fn delete(&self, name: &str) -> std::io::Result<()>;
    /// Lists the files of a folder in order, with the folder's name.
    fn list(&self, folder: &str) -> Vec<String>;
}

/// A directory that stores the files.
#[derive(Debug, Clone)]
pub struct DirMemory(PathBuf);

impl DirMemory {
    /// Opens the directory and creates it if necessary.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn open(dir: &Path) -> std::io::Result<Self> {
        std::fs::create_dir_all(dir.join(TASKS))?;
        Ok(Self(dir.to_path_buf()))
    }
}

impl FileStore for DirMemory {
    fn put(&self, name: &str, bytes: &[u8], durable: bool) -> std::io::Result<()> {
        let path = self.0.join(name);
        let tmp = path.with_extension("tmp");
        let mut f = std::fs::File::create(&tmp)?;
        f.write_all(bytes)?;
        if durable {
            f.sync_data()?;
        }
        std::fs::rename(&tmp, path)
    }

    fn get(&self, name: &str) -> std::io::Result<Option<Vec<u8>>> {
        match std::fs::read(self.0.join(name)) {
            Ok(b) => Ok(Some(b)),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(e),
        }
    }

    fn delete(&self, name: &str) -> std::io::Result<()> {
        match std::fs::remove_file(self.0.join(name)) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(e),
            _ => Ok(()),
        }
    }

    fn list(&self, folder: &str) -> Vec<String> {
        let Ok(entries) = std::fs::read_dir(self.0.join(folder)) else { return vec![] };
        let mut names: Vec<String> = entries
            .flatten()
            .filter_map(|e| Some(format!("{folder}/{}", e.file_name().to_str()?)))
            .filter(|n| n.ends_with(".json"))
            .collect();
        names.sort();
        names
    }
}

const TASKS: &str = "tasks";

#[derive(Clone)]
pub(crate) struct AgentFiles {
    memory: Arc<dyn FileStore>,
    /// Stored statuses, one per task. The session reads them whenever an assignment changes, and must not wait for the disk.
    statuses: Arc<Mutex<BTreeMap<TaskId, TaskStatus>>>,
}

fn task(id: TaskId) -> String {
    format!("{TASKS}/{id}.json")
}

/// Runs a blocking disk operation without blocking other tasks of this thread. Otherwise, many tasks that start on a
/// busy disk would delay the node's heartbeats until the managers consider it down. On a single-threaded runtime, such
/// as in simulations, the operation runs directly.
fn aside<T>(work: impl FnOnce() -> T) -> T {
    match tokio::runtime::Handle::try_current().map(|h| h.runtime_flavor()) {
        Ok(tokio::runtime::RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

impl AgentFiles {
    pub(crate) fn new(memory: Arc<dyn FileStore>) -> Self {
        Self { memory, statuses: Arc::default() }
    }

    fn statuses(&self) -> MutexGuard<'_, BTreeMap<TaskId, TaskStatus>> {
        // Entries are inserted and removed whole.
        lock(&self.statuses)
    }

    pub(crate) fn put_task(&self, a: &Assignment) {
        let (name, state) = (task(a.task.id), a.task.status.state);
        let written = if a.spec.is_container {
            // Such a task starts nothing, so each of its steps can be repeated. One file lets a restarted agent follow its container.
            state != TaskState::Running || self.put_named(&name, a, false)
        } else {
            // Before the start, repeating a step after a power failure does no harm.
            self.put_named(&name, a, state >= TaskState::Starting)
        };
        // If writing failed, the file still has the older status, which counts after a restart.
        if written {
            self.statuses().insert(a.task.id, a.task.status.clone());
        }
    }

    pub(crate) fn delete_task(&self, id: TaskId) {
        self.statuses().remove(&id);
        if let Err(e) = self.memory.delete(&task(id)) {
            tracing::warn!(task = %id, error = %e, "agent: cannot delete the assignment");
        }
    }

    /// Returns the latest stored status of a task. Complete once [`Self::tasks`] has been called.
    pub(crate) fn tasks_status(&self, id: TaskId) -> Option<TaskStatus> {
        self.statuses().get(&id).cloned()
    }

    /// Returns all stored assignments. Unreadable ones are logged and skipped: the managers send them again.
    pub(crate) fn tasks(&self) -> Vec<Assignment> {
        let all: Vec<Assignment> = self.memory.list(TASKS).iter().filter_map(|n| self.named(n)).collect();
        self.statuses().extend(all.iter().map(|a| (a.task.id, a.task.status.clone())));
        all
    }

    /// Stores a value. With `durable`, it survives a power failure. Returns false if writing failed.
    pub(crate) fn put_named<T: Serialize>(&self, name: &str, value: &T, durable: bool) -> bool {
        let bytes = serde_json::to_vec(value).map_err(std::io::Error::other);
        let written = bytes.and_then(|b| aside(|| self.memory.put(name, &b, durable)));
        if let Err(e) = &written {
            // The task keeps running. After a restart, the managers send it again.
            tracing::warn!(name, error = %e, "agent: cannot write file");
        }
        written.is_ok()
    }

    pub(crate) fn named<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        let bytes = self.memory.get(name).map_err(|e| tracing::warn!(name, error = %e, "agent: cannot read file")).ok()??;
        serde_json::from_slice(&bytes).map_err(|e| tracing::warn!(name, error = %e, "agent: invalid file")).ok()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::atomic::{AtomicBool, Ordering};

    use skep_types::ServiceId;
    use skep_types::object::Task;
    use skep_types::spec::TaskSpec;

    use super::*;

    #[derive(Default)]
    struct Disk {
        full: AtomicBool,
        files: Mutex<BTreeMap<String, Vec<u8>>>,
    }

    impl FileStore for Disk {
        fn put(&self, name: &str, bytes: &[u8], _: bool) -> std::io::Result<()> {
            if self.full.load(Ordering::Relaxed) {
                return Err(std::io::ErrorKind::StorageFull.into());
            }
            self.files.lock().unwrap().insert(name.to_owned(), bytes.to_vec());
            Ok(())
        }

        fn get(&self, name: &str) -> std::io::Result<Option<Vec<u8>>> {
            Ok(self.files.lock().unwrap().get(name).cloned())
        }

        fn delete(&self, name: &str) -> std::io::Result<()> {
            self.files.lock().unwrap().remove(name);
            Ok(())
        }

        fn list(&self, _: &str) -> Vec<String> {
            self.files.lock().unwrap().keys().cloned().collect()
        }
    }

    /// A disk that completes a write only after another task has run.
    struct Slow(Mutex<std::sync::mpsc::Receiver<()>>);

    impl FileStore for Slow {
        fn put(&self, _: &str, _: &[u8], _: bool) -> std::io::Result<()> {
            let other = self.0.lock().unwrap().recv_timeout(std::time::Duration::from_secs(10));
            other.map_err(|_| std::io::ErrorKind::TimedOut.into())
        }

        fn get(&self, _: &str) -> std::io::Result<Option<Vec<u8>>> {
            Ok(None)
        }

        fn delete(&self, _: &str) -> std::io::Result<()> {
            Ok(())
        }

        fn list(&self, _: &str) -> Vec<String> {
            Vec::new()
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn slow_disk_does_not_block_other_tasks() {
        let (tx, rx) = std::sync::mpsc::sync_channel(1);
        let files = AgentFiles::new(Arc::new(Slow(Mutex::new(rx))));
        let written = tokio::spawn(async move {
            let other = tokio::spawn(async move { tx.send(()).unwrap() });
            let written = files.put_named("x", &1, true);
            other.await.unwrap();
            written
        });
        assert!(written.await.unwrap());
    }

    #[test]
    fn task_status_matches_stored_file() {
        let id = TaskId(7);
        let assignment = |state| {
            let mut task = Task::new(id, ServiceId(1), "web");
            task.status.state = state;
            let (ports, networks, each_host, service_labels) = Default::default();
            Assignment {
                task,
                spec: TaskSpec::default(),
                ports,
                networks,
                each_host,
                service_labels,
                trial: None,
                probe: None,
                has_run: false,
                is_server: false,
                has_journal: false,
            }
        };
        let disk = Arc::new(Disk::default());
        let files = AgentFiles::new(disk.clone());
        let state = |f: &AgentFiles| f.tasks_status(id).map(|s| s.state);
        assert_eq!(state(&files), None);
        files.put_task(&assignment(TaskState::Starting));
        files.put_task(&assignment(TaskState::Running));
        assert_eq!(state(&files), Some(TaskState::Running));
        disk.full.store(true, Ordering::Relaxed);
        files.put_task(&assignment(TaskState::Complete));
        assert_eq!(state(&files), Some(TaskState::Running), "the disk still has the older status");
        disk.full.store(false, Ordering::Relaxed);
        files.put_task(&assignment(TaskState::Complete));
        let again = AgentFiles::new(disk);
        assert_eq!(again.tasks().len(), 1);
        assert_eq!(state(&again), Some(TaskState::Complete));
        again.delete_task(id);
        assert_eq!(state(&again), None);
    }
}
