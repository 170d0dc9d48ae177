//! The latest status of each task until a manager has acknowledged it. Holds at most one status per task of this host.
//! A status is kept until it is committed.

use std::collections::BTreeMap;
use std::sync::Mutex;

use skep_types::TaskId;
use skep_types::control::StatusReport;
use skep_types::object::TaskStatus;
use skep_types::sync::lock;
use tokio::sync::Notify;

/// Max reports in one message that the managers accept.
const MAX_REPORTS: usize = 1000;

#[derive(Debug, Default)]
pub(crate) struct Reporter {
    pending: Mutex<BTreeMap<TaskId, TaskStatus>>,
    pub(crate) updated: Notify,
}

impl Reporter {
    fn pending(&self) -> std::sync::MutexGuard<'_, BTreeMap<TaskId, TaskStatus>> {
        // Entries are inserted and removed whole.
        lock(&self.pending)
    }

    pub(crate) fn put(&self, task: TaskId, status: &TaskStatus) {
        self.pending().insert(task, status.clone());
        self.updated.notify_one();
    }

    pub(crate) fn forget(&self, task: TaskId) {
        self.pending().remove(&task);
    }

    pub(crate) fn batch(&self) -> Vec<StatusReport> {
        self.pending()
            .iter()
            .take(MAX_REPORTS)
            .map(|(task, status)| StatusReport { task: *task, status: status.clone() })
            .collect()
    }

    /// Removes the reported statuses unless a newer one has been added.
    pub(crate) fn acknowledged(&self, batch: &[StatusReport]) {
        let mut p = self.pending();
        for r in batch {
            if p.get(&r.task) == Some(&r.status) {
                p.remove(&r.task);
            }
        }
        if !p.is_empty() {
            self.updated.notify_one();
        }
    }
}
