//! Runs commands of services in the containers of their tasks.

use std::sync::Arc;

use skep_types::TaskId;

use crate::shared::Shared;
use crate::tunnel;

/// Runs a command in the container of a task and returns its output, up to `max_bytes`.
///
/// # Errors
/// Returns the reason.
pub(crate) async fn run(shared: &Arc<Shared>, task: TaskId, command: &str, max_bytes: usize) -> Result<Vec<u8>, String> {
    let Some(runner) = &shared.config.scale_sources else { return Err("the leader cannot run it".to_owned()) };
    let task = task.to_string();
    let connections = tokio::try_join!(tunnel::open(shared, &task), tunnel::open(shared, &task));
    let (control, output) = connections.map_err(|error| plain(&error.message).to_owned())?;
    runner.run([control, output], command, max_bytes).await
}

/// Removes the prefix that is only for Docker's clients.
fn plain(message: &str) -> &str {
    message.split_once(" desc = ").map_or(message, |(_, plain)| plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_no_prefix_of_grpc() {
        assert_eq!(plain("rpc error: code = NotFound desc = task x not found"), "task x not found");
        assert_eq!(plain("node1 does not answer"), "node1 does not answer");
    }
}
