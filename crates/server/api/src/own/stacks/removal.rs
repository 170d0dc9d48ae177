//! Removes a stack. Each step can be repeated.

use skep_own_api::plan::AppliedView;
use skep_types::control::{Code, ControlError, ControlRequest};
use skep_types::deploy::DeployRequest;
use skep_types::reason::Reason;
use skep_types::stack_plan::{StackGoal, StackObject};

use super::{MAX_PLANS, check, view};
use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::own::deploys;
use crate::swarm::services;

/// Returns when a new plan has nothing left to remove.
pub(super) async fn carry_out(
    app: &ApiState,
    stack: &str,
    goal: &StackGoal,
    accepted: Option<&[String]>,
) -> Handled<AppliedView> {
    check(stack, &app.cluster.plan_stack(stack, goal, false).await?, accepted)?;
    // Its later steps would create services again.
    match deploys::call(app, stack.to_owned(), DeployRequest::Cancel).await {
        Err(error) if error.0.reason() != Some(Reason::NoDeploy) => return Err(error),
        Ok(_) | Err(_) => {}
    }
    let mut applied = AppliedView::default();
    let mut failure = None;
    for round in 0..=MAX_PLANS {
        let plan = app.cluster.plan_stack(stack, goal, false).await?;
        if plan.removals.is_empty() && plan.ending.is_empty() {
            return Ok(applied);
        }
        if round == MAX_PLANS {
            break;
        }
        let all = services::fetch(app, ControlRequest::ListServices).await?;
        for service in all.iter().filter(|service| plan.removals.binary_search(&service.spec.name).is_ok()) {
            let id = service.id.to_string();
            match remove(app, ControlRequest::RemoveService { target: id.clone() }).await {
                Ok(()) => drop(applied.removed.insert(service.spec.name.clone(), id)),
                Err(error) => failure = Some(error),
            }
        }
        for object in &plan.ending {
            let request = match object.0 {
                StackObject::Network(id) => ControlRequest::RemoveNetwork { target: id.to_string() },
                StackObject::File(kind, id) => ControlRequest::RemoveFile { kind, target: id.to_string() },
            };
            match remove(app, request).await {
                Ok(()) => applied.objects.push(view::ending(object)),
                Err(error) => failure = Some(error),
            }
        }
    }
    let cause = failure.as_ref().map_or("another client keeps adding objects to it", ControlError::plain);
    Err(ApiError::new(Code::Conflict, format!("remove stack {stack}: {cause}. Repeat the command to remove the rest")))
}

async fn remove(app: &ApiState, request: ControlRequest) -> Result<(), ControlError> {
    match app.cluster.call(request).await {
        Err(error) if error.code != Code::NotFound => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}
