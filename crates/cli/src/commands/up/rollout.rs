//! Hands the services of a stack to the managers as one deploy.

use serde_json::json;
use skep_compose::{Condition, Stack, StackService};
use skep_own_api::deploy::{DeployBody, ServiceBody};
use skep_types::reason::Reason;

use super::plan::StackChange;
use crate::app::{App, Failure};
use crate::commands::stack::deploy::{self, DeployOptions, PreparedStack};
use crate::commands::stack::managed::ManagedDeploy;
use crate::commands::stack::plan;
use crate::output::warn;

/// Max attempts to prepare a stack. Each further one follows the loss of a leader, which rarely happens twice within seconds.
const ATTEMPTS: usize = 3;

/// Waits until the stack can be deployed. Fails if the managers cannot keep the order of its services.
pub(super) async fn await_turn(app: &App, stack: &Stack) -> Result<(), Failure> {
    if ManagedDeploy::of(app, &stack.name).await?.await_turn().await? {
        return Ok(());
    }
    let waits = |service: &&StackService| service.dependencies.iter().any(|one| one.condition == Condition::Completed);
    if let Some(StackService { position, key, .. }) = stack.services.iter().find(waits) {
        return Err(Failure::new(format!("{position}: service {key} waits for a job: this needs managers that run Skep")));
    }
    warn("WARNING: this daemon has no deploys of whole stacks, so all services change at once, and each rolls back alone");
    Ok(())
}

/// Makes the change, and waits until all services run.
pub(super) async fn run(app: &App, stack: &Stack, change: &StackChange, options: DeployOptions) -> Result<(), Failure> {
    let prepared = prepare(app, stack, options).await?;
    let mut services: Vec<&StackService> = stack.services.iter().collect();
    services.sort_by_key(|service| service.stage);
    let body = DeployBody {
        services: services.into_iter().map(|service| request(service, change, &prepared)).collect(),
        remove: change.removed().iter().map(|(name, _)| name.clone()).collect(),
        ..DeployBody::default()
    };
    if !body.services.is_empty() || !body.remove.is_empty() {
        ManagedDeploy::of(app, &stack.name).await?.run(body, &prepared.current, true, false).await?;
    }
    deploy::finish(app.client().await?, stack, &prepared.current).await;
    Ok(())
}

async fn prepare<'a>(app: &App, stack: &'a Stack, options: DeployOptions) -> Result<PreparedStack<'a>, Failure> {
    for _ in 1..ATTEMPTS {
        match deploy::prepare_stack(app, stack, options).await {
            // An object may or may not have been created, so the next attempt reads the swarm again.
            Err(failure) if failure.reason.is_some_and(Reason::is_election) => {
                warn("The leader of the managers was lost. Reading the stack again");
            }
            result => return result,
        }
    }
    deploy::prepare_stack(app, stack, options).await
}

fn request(service: &StackService, change: &StackChange, prepared: &PreparedStack<'_>) -> ServiceBody {
    let name = &service.name;
    let mut spec = prepared.bodies.get(name).cloned();
    let registry_auth = prepared.headers.get(name.as_str()).cloned();
    if let (Some(existing), Some(desired)) = (plan::service(&prepared.current, name), &spec) {
        let (changes, mut body) = plan::update(existing, desired);
        if change.restarts(name) {
            body["TaskTemplate"]["ForceUpdate"] = json!(body["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0) + 1);
        }
        // Only the managers can compare the credentials.
        spec = (!changes.is_empty() || change.restarts(name) || registry_auth.is_some()).then_some(body);
    }
    let awaited = |is_start_enough: bool| {
        let all = service.dependencies.iter().filter(|one| (one.condition == Condition::Started) == is_start_enough);
        all.map(|one| one.service.clone()).collect()
    };
    ServiceBody { name: name.clone(), spec, registry_auth, after: awaited(false), after_start: awaited(true) }
}
