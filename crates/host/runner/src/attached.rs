//! Tasks that run for one client, as with `service run`. They start when the client has attached, so that it gets all output unchanged.

use std::time::Duration;

use skep_engine_api::TaskEngine;
use skep_types::container::ATTACHED_LABEL;
use skep_types::container::{ContainerInfo, CreateContainer};

/// Interval for checking whether the client has attached.
const POLL: Duration = Duration::from_millis(20);
/// Max time to wait for the client. It needs less than a second, or an election of the managers.
const LIMIT: Duration = Duration::from_secs(60);

/// Prepares the container of such a task for its client.
pub(crate) fn adapt(mut request: CreateContainer) -> CreateContainer {
    if request.config.labels.contains_key(ATTACHED_LABEL) {
        // Also shows the client that this node waits for it.
        request.config.stdin_once = true;
        // Only other nodes need a log without a limit, from which the client reads the output.
        request.host.log_opts.clear();
    }
    request
}

/// Waits for the client of a container, if it runs for one. Returns the reason if none has attached.
pub(crate) async fn wait(engine: &dyn TaskEngine, info: &ContainerInfo) -> Result<(), String> {
    if !info.config.labels.contains_key(ATTACHED_LABEL) {
        return Ok(());
    }
    let attached = async {
        while !engine.has_waiting_client(&info.id) {
            tokio::time::sleep(POLL).await;
        }
    };
    let late = |_| format!("the client of service run has not attached within {} s: run the command again", LIMIT.as_secs());
    tokio::time::timeout(LIMIT, attached).await.map_err(late)
}
