//! `/skep/v1/stacks/{name}/plan`, `/apply` and `/rollback`: the way to a goal of a stack, such as its files or one of its versions.

mod goal;
mod removal;
mod view;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::Request;
use axum::response::IntoResponse;
use skep_own_api::deploy::DeployView;
use skep_own_api::history::{RollbackBody, StartedRollback};
use skep_own_api::plan::{AppliedView, FixedView, ObjectAction, ObstacleView, StackBody};
use skep_types::control::{Code, ControlRequest};
use skep_types::deploy::{DeployOrder, DeployOrigin, DeployRequest};
use skep_types::reason::Reason;
use skep_types::stack_plan::{FileAction, RestoreGoal, StackGoal, StackPlan, StackSpec};

use super::deploys;
use super::request::typed;
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::host::networks::check_name;

/// Max size of a request: that of 1,000 services with 20 configs of the largest size.
const MAX_BODY: usize = 32 << 20;
/// Max plans for a request. The second one has the IDs of the new objects. Only a concurrent removal needs a third one.
const MAX_PLANS: usize = 3;

async fn read_body(request: Request<Body>) -> Handled<StackBody> {
    typed(JsonBody::read(request, MAX_BODY).await?)
}

async fn make_plan(app: &ApiState, stack: &str, goal: &StackGoal, simulates: bool) -> Handled<StackPlan> {
    let plan = app.cluster.plan_stack(stack, goal, simulates).await?;
    for network in &plan.networks {
        check_name(app, &network.spec.name, true).await?;
    }
    Ok(plan)
}

/// Returns the changes that `apply` would make. It writes nothing.
///
/// - Request: [`StackBody`]
/// - Response: [`skep_own_api::plan::PlanView`]
pub(crate) async fn plan(State(app): State<ApiState>, Path(stack): Path<String>, request: Request<Body>) -> Handled {
    let goal = goal::read(&app, &stack, read_body(request).await?).await?;
    Ok(Json(view::plan(&make_plan(&app, &stack, &goal, true).await?)).into_response())
}

/// Deploys, rolls back, stops, starts, restores or removes a stack. It writes networks, secrets and configs, and starts the deploy of the
/// services without waiting for it.
///
/// - Request: [`StackBody`]
/// - Response: [`AppliedView`]
pub(crate) async fn apply(State(app): State<ApiState>, Path(stack): Path<String>, request: Request<Body>) -> Handled {
    let mut body = read_body(request).await?;
    let accepted = body.accepted.take();
    if body.remove {
        let goal = goal::read(&app, &stack, body).await?;
        return Ok(Json(removal::carry_out(&app, &stack, &goal, accepted.as_deref()).await?).into_response());
    }
    let origin = DeployOrigin { author: body.author.clone(), commit: body.commit.clone(), restores: None };
    let order = DeployOrder { key: body.key.clone(), origin, ..DeployOrder::default() };
    deploys::check_order(&stack, &order)?;
    let is_rollback = body.rollback.is_some();
    match deploys::call(&app, stack.clone(), DeployRequest::Get).await {
        // The answer to this request was lost, and the stack has changed since.
        Ok(deploy) if !order.key.is_empty() && deploy.key == order.key => {
            return Ok(Json(AppliedView { deploy: Some(deploys::shown(&deploy)), ..AppliedView::default() }).into_response());
        }
        Ok(deploy) if !deploy.record.state.is_final() && !is_rollback => return Err(deploy.in_progress().into()),
        Err(error) if error.0.reason() != Some(Reason::NoDeploy) => return Err(error),
        Ok(_) | Err(_) => {}
    }
    let goal = goal::read(&app, &stack, body).await?;
    let (applied, _) = carry_out(&app, &stack, goal, order, accepted.as_deref()).await?;
    Ok(Json(applied).into_response())
}

/// Starts a deploy that returns a stack to an earlier version.
///
/// - Request: [`RollbackBody`]
/// - Response: [`StartedRollback`]
pub(crate) async fn roll_back(State(app): State<ApiState>, Path(stack): Path<String>, body: JsonBody) -> Handled {
    let goal = goal::of_version(&app, &stack, typed::<RollbackBody>(body)?).await?;
    let (applied, plan) = carry_out(&app, &stack, goal, DeployOrder::default(), None).await?;
    let view = view::plan(&plan);
    let nothing = || ApiError::invalid(format!("roll back stack {stack}: that deploy has no service that can return"));
    let deploy: DeployView = applied.deploy.ok_or_else(nothing)?;
    let number = plan.version.unwrap_or_default();
    Ok(Json(StartedRollback { number, warnings: [view.questions, view.warnings].concat(), deploy }).into_response())
}

/// Writes the networks, secrets, configs and directories of a goal, and starts the deploy of its services. Each step can be repeated.
async fn carry_out(
    app: &ApiState,
    stack: &str,
    mut goal: StackGoal,
    request: DeployOrder,
    accepted: Option<&[String]>,
) -> Handled<(AppliedView, StackPlan)> {
    let mut applied = AppliedView::default();
    for _ in 0..MAX_PLANS {
        let plan = make_plan(app, stack, &goal, false).await?;
        check(stack, &plan, accepted)?;
        if plan.has_objects() {
            write_objects(app, &plan).await?;
            applied.objects.extend(view::objects(&plan));
            if let StackGoal::Files(StackSpec { facts: Some(facts), .. }) = &mut goal {
                // The reports of the nodes are newer now.
                facts.directories.retain(|(path, _), _| plan.directories.iter().all(|adopted| adopted.path != *path));
            }
            continue;
        }
        let mut order = DeployOrder { key: request.key, origin: request.origin, ..plan.order() };
        if let StackGoal::Version { history, .. } | StackGoal::Restored(RestoreGoal { history, .. }) = &goal {
            let restored = history.versions.iter().find(|version| Some(version.number) == plan.version);
            order.origin.commit = restored.map(|version| version.commit.clone()).unwrap_or_default();
            order.origin.restores = plan.version;
        }
        if !order.services.is_empty() || !order.removals.is_empty() {
            applied.deploy = Some(deploys::start(app, stack.to_owned(), order).await?);
        }
        for file in &plan.unused {
            // The next deploy tries again.
            if app.cluster.call(ControlRequest::RemoveFile { kind: file.spec.kind, target: file.id.to_string() }).await.is_ok()
            {
                applied.objects.push(view::file(file, ObjectAction::Remove));
            }
        }
        return Ok((applied, plan));
    }
    let text = format!("deploy stack {stack}: another client keeps changing its networks, secrets or configs: try again");
    Err(ApiError::new(Code::Conflict, text))
}

/// Refuses a plan that cannot reach its goal, or that has a question which the user has not seen.
fn check(stack: &str, plan: &StackPlan, accepted: Option<&[String]>) -> Handled<()> {
    if let Some(ObstacleView { service, text }) = view::obstacles(plan).next() {
        return Err(ApiError::invalid(format!("deploy stack {stack}: service {service}: {text}")));
    }
    if let Some(path) = plan.unknown_paths.first() {
        let text = format!("deploy stack {stack}: not all nodes have described {path}: repeat the command to see the new plan");
        return Err(ApiError::new(Code::Conflict, text));
    }
    if let Some(FixedView { setting, kind, name, .. }) = plan.fixed.iter().find(|fixed| fixed.affects_tasks).map(view::fixed) {
        let text = format!("deploy stack {stack}: {setting} of the {kind} {name} cannot be changed: use another name");
        return Err(ApiError::invalid(text));
    }
    let mut questions = skep_explain::stack::questions(plan).into_iter();
    match accepted.and_then(|accepted| questions.find(|question| !accepted.contains(question))) {
        Some(question) => Err(ApiError::new(
            Code::Conflict,
            format!(
                "deploy stack {stack}: the swarm has changed since the plan: {question}. Repeat the command to see the new plan"
            ),
        )),
        None => Ok(()),
    }
}

async fn write_objects(app: &ApiState, plan: &StackPlan) -> Handled<()> {
    let networks = plan.networks.iter().map(|network| ControlRequest::CreateNetwork { spec: network.spec.clone() });
    let files = plan.files.iter().map(|(action, file)| {
        let spec = Box::new(file.spec.clone());
        match action {
            FileAction::Create | FileAction::NewVersion => ControlRequest::CreateFile { spec },
            FileAction::Relabel => ControlRequest::UpdateFile { target: file.id.to_string(), version: file.meta.version, spec },
        }
    });
    for request in networks.chain(files).collect::<Vec<_>>() {
        match app.cluster.call(request).await {
            // An earlier attempt has created it. The next plan compares it.
            Err(error) if error.code == Code::AlreadyExists => {}
            result => drop(result?),
        }
    }
    for directory in &plan.directories {
        app.cluster.adopt_directory(directory).await?;
    }
    Ok(())
}
