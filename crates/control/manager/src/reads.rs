//! Answers reads from the tables of a manager that does not lead. The leader only names the index that these tables must have reached,
//! so the answer is as current as its own. Lists can be larger than any message, and observers exist to relieve the leader.

use std::sync::Arc;
use std::time::Duration;

use skep_state::Store;
use skep_types::control::{Code, ControlError, ControlRequest, ControlResponse};
use skep_wire::{ControlAnswer, ControlCall};
use tokio::time::timeout;

use crate::control::{self, lists};
use crate::error::rpc;
use crate::shared::{CALL_TIMEOUT, Shared};

/// If the tables need longer to catch up, for example because of a slow disk, the leader answers instead.
const CATCH_UP: Duration = Duration::from_millis(500);

/// True if this manager answers the request from its own tables.
fn is_local(shared: &Shared, request: &ControlRequest) -> bool {
    match request {
        ControlRequest::ListNodes
        | ControlRequest::ListServices
        | ControlRequest::ListTasks
        | ControlRequest::CountTasks
        | ControlRequest::SelectTasks(_)
        | ControlRequest::ListNetworks
        | ControlRequest::GetNetworkAddresses { .. }
        | ControlRequest::ListFiles { .. } => true,
        ControlRequest::GetCluster
        | ControlRequest::GetService { .. }
        | ControlRequest::GetTask { .. }
        | ControlRequest::GetNetwork { .. }
        | ControlRequest::GetFile { .. }
        | ControlRequest::GetStackHistory { .. } => shared.advice.borrow().observers.contains(&shared.config.node),
        _ => false,
    }
}

/// Answers a read. Returns `None` if the request must be passed to the leader.
pub(crate) async fn answer(shared: &Shared, request: &ControlRequest) -> Result<Option<ControlResponse>, ControlError> {
    if !is_local(shared, request) {
        return Ok(None);
    }
    let patience = shared.pace().stretch(CATCH_UP);
    // The tables of a new manager are still empty.
    if shared.store().cluster().is_none() || shared.is_leading() || shared.disk_trouble().is_some() {
        return Ok(None);
    }
    if !matches!(request, ControlRequest::ListNodes) {
        return from_tables(shared, request, patience).await;
    }
    let ControlAnswer::NodeHealth(health) = call(shared, ControlCall::GetNodeHealth).await? else { return Err(unexpected()) };
    let is_current = timeout(patience, shared.tables.reached(health.applied)).await.is_ok();
    let store = shared.store();
    Ok(is_current.then(|| lists::nodes(shared, &store, store.nodes(), &health)))
}

/// Answers from this manager's tables. Returns `None` if they do not catch up in time.
async fn from_tables(
    shared: &Shared,
    request: &ControlRequest,
    within: Duration,
) -> Result<Option<ControlResponse>, ControlError> {
    if !catch_up(shared, within).await? {
        return Ok(None);
    }
    Box::pin(control::answer(shared, request.clone())).await.map(Some)
}

/// Waits until this manager's tables have all writes that were acknowledged before this call. False if that takes too long.
async fn catch_up(shared: &Shared, within: Duration) -> Result<bool, ControlError> {
    let ControlResponse::Applied(index) = ask_leader(shared, ControlRequest::GetApplied).await? else {
        return Err(unexpected());
    };
    Ok(timeout(within, shared.tables.reached(index)).await.is_ok())
}

/// Returns tables with all writes that were acknowledged before this call.
pub(crate) async fn current_store(shared: &Shared) -> Result<Arc<Store>, ControlError> {
    if catch_up(shared, CALL_TIMEOUT).await? { Ok(shared.store()) } else { Err(behind("read the state of the swarm")) }
}

/// Like [`current_store`], but accepts tables that do not catch up: logs and shells are needed most when a manager's disk is full.
pub(crate) async fn best_store(shared: &Shared) -> Result<Arc<Store>, ControlError> {
    catch_up(shared, CALL_TIMEOUT).await?;
    Ok(shared.store())
}

fn behind(operation: &str) -> ControlError {
    rpc(Code::Unavailable, format!("{operation}: this manager is too far behind the leader: use another one"))
}

/// Returns the answer of the leader, which may be this manager.
pub(crate) async fn ask_leader(shared: &Shared, request: ControlRequest) -> Result<ControlResponse, ControlError> {
    match call(shared, ControlCall::Request(Box::new(request))).await? {
        ControlAnswer::Response(response) => Ok(*response),
        _ => Err(unexpected()),
    }
}

async fn call(shared: &Shared, call: ControlCall) -> Result<ControlAnswer, ControlError> {
    match shared.call(call).await? {
        ControlAnswer::Error(e) => Err(e),
        answer => Ok(answer),
    }
}

pub(crate) fn unexpected() -> ControlError {
    rpc(Code::Internal, "unexpected answer from the leader")
}
