//! Namespaces that a task shares with other tasks of its group. The managers choose these tasks.

use std::time::Duration;

use skep_engine_api::TaskEngine;
use skep_types::container::{ContainerState, HostConfig, TASK_LABEL};
use skep_types::control::Assignment;
use skep_types::object::Task;
use skep_types::spec::HostSettings;

/// Interval for checking whether the other containers run.
const POLL: Duration = Duration::from_millis(100);

/// Returns the name of the container that a service lends to a task.
fn container<'a>(task: &'a Task, service: &str) -> Option<&'a String> {
    task.joins.iter().find(|name| name.split('.').next() == Some(service))
}

/// Replaces `service:NAME` in the modes of a task's container. Without a lender the mode is invalid, and never a namespace of its own.
pub(crate) fn resolve(task: &Task, host: &mut HostConfig) {
    for mode in [&mut host.network_mode, &mut host.ipc_mode, &mut host.sharing.pid] {
        if let Some(service) = HostSettings::lender(mode) {
            *mode = format!("container:{}", container(task, service).unwrap_or(mode));
        }
    }
}

/// Waits until the lenders of a task run. If one of them fails instead, the managers stop this task, which ends the wait.
pub(crate) async fn wait(engine: &dyn TaskEngine, assignment: &Assignment) {
    for id in assignment.task.joins.iter().filter_map(|name| name.rsplit('.').next()) {
        while engine.labelled(TASK_LABEL, id).is_none_or(|lender| lender.state != ContainerState::Running) {
            tokio::time::sleep(POLL).await;
        }
    }
}
