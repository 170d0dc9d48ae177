//! Gets the plan for a stack from the managers, and stops a deploy that could not make the swarm equal to it.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_compose::Stack;
use skep_own_api::plan::{PlanView, PlannedChange, PlannedService, StackBody};
use skep_types::migrations::PREVIOUS;
use skep_types::spec::NetworkAttachmentSpec;

use super::defaults::{behave_as_in_compose, behaves_as_in_compose};
use super::mounts::mounts;
use super::start::DeployedServices;
use super::ties;
use crate::app::{App, Failure};
use crate::client::{ClientError, escape};
use crate::commands::stack::compare::changes;
use crate::commands::stack::image::Resolve;
use crate::commands::stack::managed::ManagedDeploy;
use crate::commands::stack::request::{Lookups, fixed_text};
use crate::grammar::Matches;
use crate::output::warn;

/// A request with its plan.
pub(super) struct PlannedStack {
    pub(super) request: StackBody,
    pub(super) plan: PlanView,
    /// False if a part of the files could not be compared, or cannot be applied.
    pub(super) is_exact: bool,
    /// Warnings about images that get no digest.
    pub(super) unpinned: Vec<String>,
}

/// Completes the specs, and returns their plan. The services in `kept` stay as they are.
pub(super) async fn plan(
    app: &App,
    matches: &Matches,
    stack: &mut Stack,
    before: &DeployedServices,
    kept: &BTreeSet<String>,
) -> Result<PlannedStack, Failure> {
    let sends_credentials = matches.on("with-registry-auth");
    for service in stack.services.iter_mut().filter(|service| before.spec(&service.name).is_none_or(behaves_as_in_compose)) {
        behave_as_in_compose(&stack.name, service);
    }
    let lookups = Lookups::read(app, stack, Resolve::Always, sends_credentials).await?;
    let plan_for = async |stack: &Stack| {
        let (mut request, unpinned) = lookups.request(app, stack);
        request.keep = kept.iter().cloned().collect();
        let plan = ManagedDeploy::of(app, &stack.name).await?.plan(&request).await?;
        let is_exact = plan.fixed.is_empty() && lookups.images.values().all(Result::is_ok);
        Ok::<_, Failure>(PlannedStack { request, plan, is_exact, unpinned })
    };
    let mut planned = plan_for(stack).await?;
    // The services of other clients and earlier releases follow when their tasks are replaced anyway.
    let replaced: BTreeSet<&String> =
        planned.plan.services.iter().filter(|one| has_new_container(one)).map(|one| &one.name).collect();
    let mut has_adopted = false;
    for service in stack.services.iter_mut().filter(|one| replaced.contains(&one.name) && !behaves_as_in_compose(&one.body)) {
        behave_as_in_compose(&stack.name, service);
        has_adopted = true;
    }
    if has_adopted {
        planned = plan_for(stack).await?;
    }
    let mut problems: Vec<(String, bool)> =
        planned.plan.fixed.iter().map(|one| (fixed_text(stack, one), one.affects_tasks)).collect();
    for (image, cause) in lookups.images.iter().filter_map(|(image, found)| Some((image, found.as_ref().err()?))) {
        let login = if sends_credentials { "skep login" } else { "--with-registry-auth" };
        let text = format!(
            "could not look up the image {image}, so services that already run it keep their version: {cause}. If it is private, use {login}"
        );
        problems.push((text, matches.text("pull") == Some("always")));
    }
    problems.extend(missing_volumes(app, stack, before).await?.into_iter().map(|text| (text, true)));
    problems.extend(unsupported_address(app, stack).await?.map(|text| (text, true)));
    let errors: String = problems.extract_if(.., |(_, stops)| *stops).map(|(text, _)| text + "\n").collect();
    problems.iter().for_each(|(text, _)| warn(&format!("WARNING: {text}")));
    if errors.is_empty() { Ok(planned) } else { Err(Failure::new(errors + "Nothing was changed")) }
}

fn has_new_container(service: &PlannedService) -> bool {
    service.change == PlannedChange::Replace
        || changes(&service.old_spec, &service.spec).iter().any(|change| change.path.starts_with("TaskTemplate.ContainerSpec"))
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
    if !ties::volume_nodes(app, volume).await?.is_empty() {
        return Ok(true);
    }
    // The managers have no records of the volumes of plugins and file servers.
    let nodes = app.client().await?.call("GET", "/nodes", None).await?;
    for node in nodes.as_array().into_iter().flatten().filter(|node| node["Status"]["State"] == "ready") {
        match app
            .at_node(super::text(&node["ID"]))
            .unversioned()
            .call("GET", &format!("/volumes/{}", escape(volume)), None)
            .await
        {
            Err(ClientError::Refused { status: 404, .. }) => {}
            result => return Ok(result.map(|_| true)?),
        }
    }
    Ok(false)
}

/// Returns an error if a manager would ignore a fixed address.
async fn unsupported_address(app: &App, stack: &Stack) -> Result<Option<String>, Failure> {
    let has_address = |network: &Value| network["DriverOpts"][NetworkAttachmentSpec::ADDRESS].is_string();
    let mut services = stack.services.iter();
    let Some(service) =
        services.find(|one| one.body["TaskTemplate"]["Networks"].as_array().into_iter().flatten().any(has_address))
    else {
        return Ok(None);
    };
    let nodes = app.client().await?.call("GET", "/nodes", None).await?;
    let is_old =
        |node: &Value| node["ManagerStatus"].is_object() && node["Description"]["Engine"]["EngineVersion"] == PREVIOUS.version;
    let text = format!(
        "{}: service {}: managers of {} ignore ipv4_address: finish the upgrade",
        service.position, service.key, PREVIOUS.version
    );
    Ok(nodes.as_array().into_iter().flatten().any(is_old).then_some(text))
}
