//! Rebalancing: checks the label of a service, and records that a user wants its tasks to be spread over the nodes again.

use skep_plan::rebalance::check;
use skep_state::{ObjectKey, Op, Transaction};
use skep_types::control::{ControlError, ControlResponse};
use skep_types::object::Service;

use super::lookup;
use super::service::DecisionError;
use crate::error::invalid;
use crate::shared::Shared;

/// Requests that the tasks of a service are spread over the nodes again. The planner removes the request when that is done.
pub(super) async fn request(shared: &Shared, target: &str) -> Result<ControlResponse, ControlError> {
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let old = lookup::service(store, target)?;
            check(&old.spec).map_err(|reason| invalid(format!("rebalance service {}: {reason}", old.spec.name)))?;
            let now = shared.clock.now();
            if old.rebalance.is_some() {
                return Ok((Transaction::new(now, vec![], vec![]), ()));
            }
            let reads = vec![(ObjectKey::Service(old.id), old.meta.version)];
            let service = Service { rebalance: Some(now), ..Service::clone(&old) };
            Ok((Transaction::new(now, reads, vec![Op::PutService(Box::new(service))]), ()))
        })
        .await?;
    Ok(ControlResponse::Done)
}
