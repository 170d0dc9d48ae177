//! Gets the plan for a stack from the managers, and stops a deploy that could not make the swarm equal to it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_compose::{PullPolicy, Stack, StackService};
use skep_own_api::plan::{FilesBody, ObstacleView, PlanView, StackBody};

use super::mounts::mounts;
use super::start::DeployedServices;
use super::{paths, platforms, text};
use crate::app::{App, Failure};
use crate::client::{ClientError, escape};
use crate::commands::stack::fetch;
use crate::commands::stack::image::Resolve;
use crate::commands::stack::managed::ManagedDeploy;
use crate::commands::stack::plan::Current;
use crate::commands::stack::request::{Lookups, fixed_text, service_body};
use crate::grammar::Matches;
use crate::output::warn;

/// Max plans for a deploy. The next two have the answers of the nodes about paths. Only a node that joins meanwhile needs a fourth one.
const MAX_PLANS: usize = 4;

/// The parts of a goal besides the objects to deploy.
#[derive(Default)]
pub(super) struct GoalContext {
    /// Names of the services of other profiles, or that the arguments do not select. As in Compose, they stay as they are.
    pub(super) kept: BTreeSet<String>,
    /// Services of the files that the arguments do not select.
    pub(super) unselected: Vec<StackService>,
    /// Paths of a node that each service needs.
    pub(super) paths: BTreeMap<String, BTreeSet<String>>,
    pub(super) files: FilesBody,
    /// Questions that only the client can find, each with the name of its service.
    pub(super) questions: Vec<(String, String)>,
}

/// A request with its plan.
pub(super) struct PlannedStack {
    pub(super) request: StackBody,
    pub(super) plan: PlanView,
    /// False if a part of the files could not be compared, or cannot be applied.
    pub(super) is_exact: bool,
    /// Warnings about images that get no digest.
    pub(super) unpinned: Vec<String>,
}

/// Finds the images and the external objects of a stack.
pub(super) async fn look_up(
    app: &App,
    matches: &Matches,
    stack: &Stack,
    before: &DeployedServices,
) -> Result<Lookups, Failure> {
    let current = Current { services: before.services(), ..fetch::without_services(app.client().await?, stack).await? };
    Lookups::read(app, stack, current, Resolve::Always, matches.on("with-registry-auth")).await
}

/// Returns the plan for a stack.
pub(super) async fn plan(
    app: &App,
    matches: &Matches,
    stack: &Stack,
    before: &DeployedServices,
    lookups: &Lookups,
    context: GoalContext,
) -> Result<PlannedStack, Failure> {
    let sends_credentials = matches.on("with-registry-auth");
    let (mut request, unpinned) = lookups.request(app, stack);
    platforms::confine_global(app, request.services.iter_mut().map(|service| &mut service.spec)).await?;
    request.keep = context.kept.into_iter().collect();
    request.unselected = context.unselected.iter().map(|service| service_body(service, service.body.clone())).collect();
    request.files = Some(context.files);
    for service in request.services.iter_mut().chain(&mut request.unselected) {
        service.paths = context.paths.get(text(&service.spec["Name"])).cloned().unwrap_or_default();
    }
    let plan = plan_with_paths(app, &stack.name, &mut request).await?;
    let is_exact = plan.fixed.is_empty() && lookups.images.values().all(Result::is_ok);
    let planned = PlannedStack { request, plan, is_exact, unpinned };
    let mut problems: Vec<(String, bool)> =
        planned.plan.fixed.iter().map(|one| (fixed_text(stack, one), one.affects_tasks)).collect();
    for (image, cause) in lookups.images.iter().filter_map(|(image, found)| Some((image, found.as_ref().err()?))) {
        let login = if sends_credentials { "skep login" } else { "--with-registry-auth" };
        // As in Compose, a pull that was requested must succeed. Otherwise a pipeline would report the old version as deployed.
        let is_requested = stack.services.iter().any(|one| one.image == *image && one.pull == PullPolicy::Always);
        let remedy = if is_requested { ". To keep the versions that run, use --pull missing" } else { "" };
        problems.push((
            format!("could not look up the image {image}: {cause}. If it is private, use {login}{remedy}"),
            is_requested,
        ));
    }
    problems.extend(missing_volumes(app, stack, before).await?.into_iter().map(|text| (text, true)));
    for ObstacleView { service, text } in &planned.plan.obstacles {
        let found = stack.services.iter().chain(&context.unselected).find(|one| one.name == *service);
        let start = found.map_or_else(|| format!("service {service}"), |one| format!("{}: service {}", one.position, one.key));
        problems.push((format!("{start}: {text}"), true));
    }
    let errors: String = problems.extract_if(.., |(_, stops)| *stops).map(|(text, _)| text + "\n").collect();
    problems.iter().for_each(|(text, _)| warn(&format!("WARNING: {text}")));
    if errors.is_empty() { Ok(planned) } else { Err(Failure::new(errors + "Nothing was changed")) }
}

/// Requests the plan, and adds the answers of the nodes that it needs to the request.
async fn plan_with_paths(app: &App, stack: &str, request: &mut StackBody) -> Result<PlanView, Failure> {
    let managed = ManagedDeploy::of(app, stack).await?;
    for _ in 0..MAX_PLANS {
        let plan = managed.plan(request).await?;
        if plan.unknown_paths.is_empty() || !plan.obstacles.is_empty() {
            return Ok(plan);
        }
        request.files.get_or_insert_default().paths.extend(paths::ask_nodes(app, &plan.unknown_paths).await?);
    }
    Err(Failure::new(format!(
        "plan stack {stack}: its nodes keep changing: check skep node ls, and try again. Nothing was changed"
    )))
}

/// Returns an error for each external volume that no node has. Its service would start with an empty one.
async fn missing_volumes(app: &App, stack: &Stack, before: &DeployedServices) -> Result<Vec<String>, Failure> {
    let mut errors = Vec::new();
    for (name, position) in stack.external_volumes.iter().filter(|(name, _)| !name.contains("{{")) {
        let has_it = |spec: &Value| mounts(spec).any(|mount| mount["Type"] == "volume" && mount["Source"] == name.as_str());
        let is_new =
            stack.services.iter().any(|service| has_it(&service.body) && !before.spec(&service.name).is_some_and(has_it));
        if is_new && !exists(app, name).await? {
            errors.push(format!(
                "{position}: external volume {name:?} not found: correct its name, or run skep volume create {name}"
            ));
        }
    }
    Ok(errors)
}

async fn exists(app: &App, volume: &str) -> Result<bool, Failure> {
    if !paths::volume_nodes(app, volume).await?.is_empty() {
        return Ok(true);
    }
    // The managers have no records of the volumes of plugins and file servers.
    let nodes = app.client().await?.call("GET", "/nodes", None).await?;
    for node in nodes.as_array().into_iter().flatten().filter(|node| node["Status"]["State"] == "ready") {
        match app.at_node(text(&node["ID"])).unversioned().call("GET", &format!("/volumes/{}", escape(volume)), None).await {
            Err(ClientError::Refused { status: 404, .. }) => {}
            result => return Ok(result.map(|_| true)?),
        }
    }
    Ok(false)
}
