//! The secrets and configs that this host's tasks need, and the certificates of its entry. They are kept in memory only and never
//! written to disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_types::file::{FileKind, FileRef, StoredFile};
use skep_types::{FileId, TaskId};
use tokio::sync::watch;

use crate::ExecError;

/// Timeout for the files of a task. Managers send them before the task, so a task only waits after a restart of the
/// agent, until a manager is found. If a file has been removed in the meantime, the task fails with an error that names
/// it.
const WAIT: Duration = Duration::from_secs(30);

/// Max rejections stored for tasks that have not requested their files yet. More than the tasks that start on a host at
/// the same time.
const REFUSALS: usize = 1000;

#[derive(Default)]
struct All {
    files: BTreeMap<FileId, Arc<StoredFile>>,
    /// Incremented with each change of `files`.
    version: u64,
    refused: BTreeMap<(TaskId, FileId), String>,
}

impl All {
    /// Returns a task's file. A copy that a driver provided for this task takes precedence over the common one.
    fn find(&self, task: TaskId, file: FileId) -> Option<&Arc<StoredFile>> {
        self.files.get(&StoredFile::id_for(file, task)).or_else(|| self.files.get(&file))
    }

    fn is_settled(&self, task: TaskId, file: FileId) -> bool {
        self.find(task, file).is_some() || self.refused.contains_key(&(task, file))
    }
}

#[derive(Clone)]
pub(crate) struct TaskFiles(watch::Sender<All>);

impl Default for TaskFiles {
    fn default() -> Self {
        Self(watch::channel(All::default()).0)
    }
}

impl TaskFiles {
    pub(crate) fn put(&self, file: Arc<StoredFile>) {
        self.0.send_modify(|all| {
            all.files.insert(file.id, file);
            all.version += 1;
        });
    }

    pub(crate) fn forget(&self, ids: &[FileId]) {
        self.0.send_modify(|all| {
            all.files.retain(|id, _| !ids.contains(id));
            all.version += 1;
        });
    }

    /// Records that a task does not get a file, with the reason.
    pub(crate) fn refuse(&self, task: TaskId, file: FileId, why: String) {
        self.0.send_modify(|all| {
            if all.refused.len() >= REFUSALS {
                all.refused.pop_first();
            }
            all.refused.insert((task, file), why);
        });
    }

    /// Returns a number that changes with the stored files.
    pub(crate) fn version(&self) -> u64 {
        self.0.borrow().version
    }

    /// Returns the IDs of all stored files.
    pub(crate) fn ids(&self) -> Vec<FileId> {
        self.0.borrow().files.keys().copied().collect()
    }

    pub(crate) fn all(&self) -> Vec<Arc<StoredFile>> {
        self.0.borrow().files.values().cloned().collect()
    }

    /// Returns a file that belongs to no task.
    pub(crate) fn find(&self, id: FileId) -> Option<Arc<StoredFile>> {
        self.0.borrow().files.get(&id).cloned()
    }

    /// Returns the secrets of a task that have arrived.
    pub(crate) fn secrets(&self, task: TaskId, files: &[FileRef]) -> Vec<Arc<StoredFile>> {
        let all = self.0.borrow();
        let found = files.iter().filter_map(|file| all.find(task, file.id));
        found.filter(|file| file.spec.kind == FileKind::Secret).cloned().collect()
    }

    /// Waits for the next change after this call.
    pub(crate) fn changes(&self) -> impl Future<Output = ()> + use<> {
        let mut all = self.0.subscribe();
        async move {
            if all.changed().await.is_err() {
                // No further changes are possible.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Waits for the files that a task's container needs and returns them in the given order.
    pub(crate) async fn wait(&self, task: TaskId, files: &[FileRef]) -> Result<Vec<Arc<StoredFile>>, ExecError> {
        let mut all = self.0.subscribe();
        let settled = |all: &All| {
            let refused = files.iter().any(|f| all.refused.contains_key(&(task, f.id)));
            refused || files.iter().all(|f| all.is_settled(task, f.id))
        };
        // A timeout is reported below as a missing file.
        let _ = tokio::time::timeout(WAIT, all.wait_for(settled)).await;
        let found = files.iter().map(|f| self.0.borrow().find(task, f.id).cloned()).collect::<Option<Vec<_>>>();
        found.ok_or_else(|| {
            let mut why = None;
            self.0.send_if_modified(|all| {
                why = files.iter().find_map(|f| all.refused.remove(&(task, f.id)));
                false
            });
            let all = self.0.borrow();
            let missing = files.iter().find(|f| all.find(task, f.id).is_none());
            let (kind, name) = missing.map_or(("file", ""), |f| (f.kind.as_str(), f.name.as_str()));
            let message = why.unwrap_or_else(|| {
                format!("the managers did not send the {kind} {name} of the task within {} s", WAIT.as_secs())
            });
            ExecError { temporary: false, message }
        })
    }
}

#[cfg(test)]
mod tests {
    use skep_types::file::{FileKind, FileSpec};
    use skep_types::object::Meta;
    use skep_types::spec::Labels;

    use super::*;

    fn file(id: FileId, data: &str) -> Arc<StoredFile> {
        let data = data.as_bytes().to_vec().into();
        let (kind, name, labels) = (FileKind::Secret, "s".to_owned(), Labels::new());
        Arc::new(StoredFile {
            id,
            meta: Meta::default(),
            spec: FileSpec { kind, name, labels, data, template: false, driver: None },
        })
    }

    fn named(id: FileId) -> FileRef {
        FileRef { kind: FileKind::Secret, id, name: "s".into(), target: "s".into(), uid: 0, gid: 0, mode: 0o400 }
    }

    #[tokio::test(start_paused = true)]
    async fn task_gets_own_copy_of_file_or_reason_for_rejection() {
        let (stored, secret, task) = (TaskFiles::default(), FileId(7), TaskId(1));
        let got = async |task: TaskId| {
            let files = stored.wait(task, &[named(secret)]).await.map_err(|e| e.message)?;
            Ok::<_, String>(String::from_utf8_lossy(&files[0].spec.data.0).into_owned())
        };
        assert!(got(task).await.expect_err("nothing was sent").contains("did not send the secret s"));
        stored.put(file(StoredFile::id_for(secret, task), "own"));
        assert_eq!(got(task).await.as_deref(), Ok("own"));
        stored.refuse(TaskId(2), secret, "the vault is sealed".into());
        let begun = tokio::time::Instant::now();
        assert_eq!(got(TaskId(2)).await.expect_err("refused"), "the vault is sealed");
        assert!(begun.elapsed() < WAIT, "at once");
        stored.put(file(secret, "all"));
        assert_eq!((got(TaskId(3)).await.as_deref(), got(task).await.as_deref()), (Ok("all"), Ok("own")));
    }
}
