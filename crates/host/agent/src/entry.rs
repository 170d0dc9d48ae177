//! Passes the host names of services to the proxy of this host, the entry, and confirms the data plane when the entry uses it.
//!
//! This happens beside the configuration of the network, which must not wait for the entry.

use std::sync::Arc;
use std::time::Duration;

use skep_types::NodeId;
use skep_types::dataplane::{DataPlane, SharedPart};
use skep_types::entry::{EntryFiles, EntryView};
use tokio::sync::watch;

use crate::lag::{Lag, Part};
use crate::stored::TaskFiles;

/// Max time to wait for the entry before a data plane is confirmed. The managers stop a task after two seconds in any case.
const WAIT: Duration = Duration::from_millis(1500);
/// Time after which an attempt is replaced by one with the latest configuration.
const ATTEMPT: Duration = Duration::from_secs(10);

/// Configuration of the entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EntryConfig {
    /// ID of this node.
    pub node: NodeId,
    /// Host names with their tasks. The addresses are those on the ingress network.
    pub view: EntryView,
    /// Files that the view names. Those that have not arrived yet are missing.
    pub files: EntryFiles,
}

/// The part of a data plane that the entry needs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EntryTarget {
    /// Number of the data plane. 0 until the first one.
    number: u64,
    /// The network has applied this data plane, too.
    is_applied: bool,
    node: Option<NodeId>,
    view: Option<SharedPart<EntryView>>,
}

impl EntryTarget {
    pub(crate) fn new(number: u64, plane: &DataPlane) -> Self {
        let withdraw = |view: SharedPart<EntryView>| view.with(|view| view.is_withdrawn = true);
        let view = if plane.underlay.is_withdrawn { plane.entry.clone().map(withdraw) } else { plane.entry.clone() };
        Self { number, is_applied: true, node: plane.node, view }
    }

    /// Returns a target that the entry follows, and that is not confirmed to the managers.
    pub(crate) fn unconfirmed(self) -> Self {
        Self { is_applied: false, ..self }
    }
}

/// The files of a view, with the inputs that they were collected from.
#[derive(Default)]
struct NeededFiles {
    view: EntryView,
    version: u64,
    files: EntryFiles,
}

impl NeededFiles {
    fn follow(&mut self, view: EntryView, stored: &TaskFiles) -> EntryFiles {
        if self.version != stored.version() || !self.view.has_same_files(&view) {
            self.version = stored.version();
            let files: EntryFiles =
                Arc::new(view.files().filter_map(|id| Some((id, stored.find(id)?.spec.data.clone()))).collect());
            if self.files != files {
                self.files = files;
            }
        }
        self.view = view;
        Arc::clone(&self.files)
    }
}

/// Follows the data planes that this host's network has applied, until their sender is dropped. `apply` configures the entry, see
/// [`crate::Executor::set_entry`]. `done` gets the numbers of the data planes that the entry uses.
pub(crate) async fn follow<F: Future<Output = ()>>(
    apply: impl Fn(Option<EntryConfig>) -> F,
    stored: TaskFiles,
    target: watch::Receiver<EntryTarget>,
    done: watch::Sender<u64>,
    lag: Lag,
) {
    let used = watch::Sender::new(0);
    tokio::select! {
        biased;
        () = confirm(target.clone(), used.subscribe(), &done) => {}
        () = configure(apply, &stored, target, &used, &lag) => {}
    }
}

/// Confirms each data plane when the entry uses it, or after [`WAIT`].
async fn confirm(mut target: watch::Receiver<EntryTarget>, mut used: watch::Receiver<u64>, done: &watch::Sender<u64>) {
    let is_new = |target: &EntryTarget| target.is_applied && target.number > *done.borrow();
    loop {
        let Ok(number) = target.wait_for(is_new).await.map(|target| target.number) else { return };
        if tokio::time::timeout(WAIT, used.wait_for(|used| *used >= number)).await.is_err() {
            tracing::warn!("agent: the entry does not confirm its configuration; tasks may lose requests when they stop");
        }
        done.send_replace(number);
    }
}

/// Sends the latest configuration until the entry has confirmed it.
async fn configure<F: Future<Output = ()>>(
    apply: impl Fn(Option<EntryConfig>) -> F,
    stored: &TaskFiles,
    mut target: watch::Receiver<EntryTarget>,
    used: &watch::Sender<u64>,
    lag: &Lag,
) {
    let (mut last, mut needed) = (None, NeededFiles::default());
    loop {
        let files_changed = stored.changes();
        let current = target.borrow_and_update().clone();
        if current.number > 0 {
            let view = current.view.as_deref().cloned();
            let files = needed.follow(view.clone().unwrap_or_default(), stored);
            let config = current.node.zip(view).map(|(node, view)| EntryConfig { node, view, files });
            // After an attempt without an answer, the entry may have either configuration.
            if last.take().as_ref() != Some(&config) {
                lag.begin(Part::Entry);
                if tokio::time::timeout(ATTEMPT, apply(config.clone())).await.is_err() {
                    continue;
                }
                lag.end(Part::Entry);
            }
            last = Some(config);
            used.send_replace(current.number);
        }
        tokio::select! {
            changed = target.changed() => if changed.is_err() { return },
            () = files_changed => {}
        }
    }
}

#[cfg(test)]
mod tests;
