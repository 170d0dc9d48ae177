//! Commands that run in the container of a task after its start and before its stop.

use std::time::Duration;

use skep_engine_api::TaskEngine;
use skep_types::container::{ContainerState, TASK_LABEL};
use skep_types::control::Assignment;
use skep_types::exec::ExecConfig;
use skep_types::mask::Mask;

/// Time in which the engine notices the end of a container that has killed its hook.
const EXIT_WAIT: Duration = Duration::from_secs(1);

/// Runs commands in their order, until one fails.
async fn run(engine: &dyn TaskEngine, container: &str, kind: &str, hooks: &[ExecConfig]) -> Result<(), String> {
    for (number, hook) in (1..).zip(hooks) {
        let cause = match engine.run(container, hook.clone()).await {
            Ok((0, _)) => continue,
            Ok((code, output)) => {
                format!(
                    "exit code {code}{}",
                    output.trim().lines().last().map(|line| format!(": {}", crate::unhealthy::line(line))).unwrap_or_default()
                )
            }
            Err(error) => error.message,
        };
        return Err(format!("{kind} hook {number} failed: {cause}"));
    }
    Ok(())
}

/// Runs the hooks after the start. Stops the container if one fails, because its task ends.
pub(crate) async fn post_start(engine: &dyn TaskEngine, assignment: &Assignment, container: &str) -> Result<(), String> {
    let Some(settings) = &assignment.spec.container.settings else { return Ok(()) };
    let result = run(engine, container, "post_start", &settings.post_start).await;
    if result.is_err() {
        // A hook dies with its container, whose own exit is the better explanation.
        if let Ok(mut phase) = engine.watch(container) {
            let has_ended =
                tokio::time::timeout(EXIT_WAIT, phase.wait_for(|phase| phase.state != ContainerState::Running)).await.is_ok();
            if has_ended && phase.borrow().exit_code != 0 {
                return Ok(());
            }
        }
        let grace = assignment.spec.container.grace().as_secs().try_into().unwrap_or(i64::MAX);
        // Fails if the container has ended, which may be the cause.
        let _ = engine.stop(container, grace).await;
    }
    result
}

/// Runs the hooks before the stop. One that exceeds the limit ends with the container.
pub(crate) async fn pre_stop(engine: &dyn TaskEngine, assignment: &Assignment, limit: Duration) {
    let Some(settings) = assignment.spec.container.settings.as_ref().filter(|all| !all.pre_stop.is_empty()) else { return };
    let container = engine.labelled(TASK_LABEL, &assignment.task.id.to_string());
    let Some(container) = container.filter(|container| container.state == ContainerState::Running) else { return };
    let result = tokio::time::timeout(limit, run(engine, &container.id, "pre_stop", &settings.pre_stop)).await;
    if let Err(error) = result.unwrap_or_else(|_| Err(format!("the pre_stop hooks took more than {} s", limit.as_secs()))) {
        let error = Mask::of_task(&assignment.task.service_name, &assignment.spec, []).apply(&error);
        tracing::warn!(task = %assignment.task.name(), %error, "runner: the task stops although its hooks have not succeeded");
    }
}
