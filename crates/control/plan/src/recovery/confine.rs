//! Keeps the nodes of a rehearsal from reaching the production for a task. The network rules stop only the container's own connections.

use std::path::Path;

use skep_state::Store;
use skep_types::host_access::{self, AccessKind};
use skep_types::path::is_system;
use skep_types::spec::{Mount, MountKind, TaskSpec};

/// The log driver of tasks that name none, or one that sends elsewhere.
const LOCAL_LOG: &str = "json-file";

/// True for a volume whose driver or options can lead to the files of the production.
pub(super) fn is_elsewhere(mount: &Mount) -> bool {
    let driver = mount.volume_driver.as_deref().unwrap_or_default();
    mount.kind == MountKind::Volume && !host_access::of_volume(driver, &mount.volume_options).is_empty()
}

/// Returns the spec that a node gets for a task. The service keeps its own, so this also covers later deploys and rollbacks.
#[must_use]
pub fn confined(store: &Store, mut task: TaskSpec) -> TaskSpec {
    if !super::is_trial(store) {
        return task;
    }
    // The spare host may have the same default driver as the production.
    if task.log_driver.is_none() || host_access::of_task(&task).iter().any(|access| access.kind == AccessKind::LogDriver) {
        task.log_driver = Some(LOCAL_LOG.to_owned());
        task.log_options.clear();
    }
    for mount in &mut task.container.mounts {
        if is_elsewhere(mount) {
            mount.volume_driver = None;
            mount.volume_options.clear();
            mount.subpath.clear();
            if !mount.source.is_empty() {
                // The host may still have the volume with its options.
                mount.source.push_str("-rehearsal");
            }
        } else if mount.kind == MountKind::Bind && !is_system(Path::new(&mount.source)) {
            // The file server with the backups is mounted, and often has such paths, too.
            (mount.read_only, mount.bind.shallow_readonly) = (true, false);
        }
    }
    task
}
