//! Tasks whose containers are being created. The creation continues when the agent no longer waits for it.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_types::TaskId;
use tokio::sync::watch;

#[derive(Clone, Default)]
pub(crate) struct Creations(Arc<watch::Sender<BTreeSet<TaskId>>>);

/// Marks a task whose container is being created, until it is dropped.
pub(crate) struct Creation {
    task: TaskId,
    all: Creations,
}

impl Creations {
    pub(crate) fn begin(&self, task: TaskId) -> Creation {
        self.0.send_modify(|tasks| _ = tasks.insert(task));
        Creation { task, all: self.clone() }
    }

    /// Waits until no container is being created for a task.
    pub(crate) async fn wait_for_end(&self, task: TaskId) {
        // The sender lives as long as `self`.
        let _ = self.0.subscribe().wait_for(|tasks| !tasks.contains(&task)).await;
    }
}

impl Drop for Creation {
    fn drop(&mut self) {
        self.all.0.send_modify(|tasks| _ = tasks.remove(&self.task));
    }
}
