//! Starts deploys, and advances them while this manager is the leader. `skep_plan::deploy` decides the steps.

mod answers;
mod follow;
mod restore;
mod workers;
mod writer;

use std::sync::Arc;

use skep_plan::deploy::{self, ServiceWrite, ServiceWriter};
use skep_raft::MAX_PROPOSAL_BYTES;
use skep_state::Store;
use skep_types::Time;
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::deploy::{Deploy, DeployOrder, DeployRecord, DeployRequest, DeployState, DeployStep, StepChange};
use skep_types::reason::Reason;
use skep_types::spec::ServiceSpec;

use self::answers::Baseline;
pub use self::answers::Prober;
pub(crate) use self::answers::watch_addresses;
pub(crate) use self::follow::run;
pub(crate) use self::restore::{await_reading, find_backups, request as backup_request, run as restore_volumes};
pub(crate) use self::workers::survey as survey_workers;
use self::writer::BATCH_BYTES;
pub(crate) use self::writer::Batch;
use crate::control::DecisionError;
use crate::shared::Shared;
use crate::{client, stacks};

/// Earlier deploys whose result is kept. The specs of a service reach back less far.
const MAX_EARLIER: usize = 50;
/// Room in a log entry for the state and the errors of a step.
const STEP_BYTES: usize = 1 << 10;
/// Copies of a spec in the change of its service: current and previous spec, revision and history.
const COPIES: usize = 4;

/// Answers a request with the deploy of the stack.
pub(crate) async fn answer(shared: &Shared, stack: &str, request: DeployRequest) -> Result<ControlResponse, ControlError> {
    let cancel = |store: &Store, now| {
        let mut deploy = latest(store, stack, now)?;
        deploy.is_cancelled |= deploy.record.state == DeployState::Running;
        Ok(deploy)
    };
    let mut deploy = match request {
        DeployRequest::Get => latest(&shared.store(), stack, shared.clock.now())?,
        DeployRequest::Cancel => advance(shared, stack, cancel).await?,
        DeployRequest::Start(order) => {
            let baseline = match order.operation {
                Some(_) => Baseline::default(),
                None => Baseline::read(shared, stack, &order).await,
            };
            advance(shared, stack, |store, now| start(shared, store, stack, &order, &baseline, now)).await?
        }
    };
    // Clients request the state several times a second, and need no specs.
    deploy.drop_specs();
    Ok(ControlResponse::Deploy(Box::new(deploy)))
}

fn latest(store: &Store, stack: &str, now: Time) -> Result<Deploy, ControlError> {
    let found = store.deploy(stack).filter(|deploy| !deploy::is_obsolete(store, deploy, now));
    found
        .map(|deploy| Deploy::clone(deploy))
        .ok_or_else(|| ControlError::new(Code::NotFound, format!("stack {stack} has no deploy")).because(Reason::NoDeploy))
}

/// Writes the deploy that `read` returns in one transaction with its next steps.
async fn advance(
    shared: &Shared,
    stack: &str,
    read: impl Fn(&Store, Time) -> Result<Deploy, ControlError>,
) -> Result<Deploy, ControlError> {
    let mut is_unsure = shared.deploying.lock().await;
    let _hosts = shared.host_turns.lock().await;
    // Deploys have no version, so a write that may still be committed must be in the tables before the next decision.
    if std::mem::replace(&mut *is_unsure, true) {
        shared.write_ops(vec![]).await.map_err(DecisionError::Write)?;
    }
    let decide = |store: &Store| -> Result<_, DecisionError> {
        let now = shared.clock.now();
        let (mut next, mut batch) = (read(store, now)?, Batch::new(shared, store, now));
        deploy::advance(&mut next, &mut batch, now);
        let (tables, mut transaction) = batch.into_parts();
        if store.deploy(stack).is_none_or(|old| **old != next) {
            // A deploy that has ended still records single workers.
            if next.record.state.is_final() && store.deploy(stack).is_none_or(|old| old.record != next.record) {
                stacks::store_versions(&tables, &next, &mut transaction);
            }
            let obsolete = store.deploys().filter(|old| deploy::is_obsolete(store, old, now));
            transaction.deploys = obsolete.map(|old| (old.stack.clone(), None)).collect();
            transaction.deploys.push((stack.to_owned(), Some(Arc::new(next.clone()))));
        }
        Ok((transaction, next))
    };
    let result = shared.decide(decide).await;
    *is_unsure = matches!(result, Err(DecisionError::Write(_)));
    Ok(result?)
}

/// Returns the deploy for a request, if the managers would accept all of its changes.
fn start(
    shared: &Shared,
    store: &Store,
    stack: &str,
    order: &DeployOrder,
    baseline: &Baseline,
    now: Time,
) -> Result<Deploy, ControlError> {
    let mut earlier = Vec::new();
    if let Ok(mut old) = latest(store, stack, now) {
        if !order.key.is_empty() && old.key == order.key {
            return Ok(old);
        }
        if !old.record.state.is_final() {
            // A restore that ends where it is would leave a part of the files.
            if !order.replaces || old.is_restoring() {
                return Err(old.in_progress());
            }
            deploy::end(&mut old, DeployState::Failed, now);
        }
        let is_empty = old.operation.is_none() && old.steps.iter().all(|step| step.change == StepChange::Keep);
        earlier = old.records().skip(usize::from(is_empty)).take(MAX_EARLIER).collect();
    }
    let mut deploy = Deploy {
        stack: stack.to_owned(),
        key: order.key.clone(),
        client: client::name(),
        origin: order.origin.clone(),
        is_rollback: order.replaces || order.operation.is_some(),
        operation: order.operation.clone(),
        record: DeployRecord { started: now, ..DeployRecord::default() },
        steps: try_out(shared, &mut Batch::new(shared, store, now), stack, order.clone())?,
        earlier,
        ..Deploy::default()
    };
    baseline.apply(&mut deploy);
    Ok(deploy)
}

/// Adds all changes of a request to a batch, and returns its steps.
pub(crate) fn try_out(
    shared: &Shared,
    batch: &mut Batch<'_>,
    stack: &str,
    mut order: DeployOrder,
) -> Result<Vec<DeployStep>, ControlError> {
    let store = batch.tables();
    let has_builds = order.replaces || order.operation.is_some();
    // Later steps use the images of this moment, also if their names get another meaning.
    for spec in order.services.iter_mut().filter_map(|service| service.spec.as_mut()) {
        let old = store.service_by_name(&spec.name).map(|old| &**old);
        // An earlier version has its own build.
        if !has_builds || spec.task.image_pin.is_none() {
            shared.images.pin(store, old, &mut spec.task);
        }
        spec.task.registry_auth = spec.task.registry_auth.take().or_else(|| old?.spec.task.registry_auth.clone());
    }
    let invalid = |cause| ControlError::new(Code::InvalidArgument, format!("deploy stack {stack}: {cause}"));
    let steps = deploy::steps(store, stack, &order).map_err(invalid)?;
    check_size(store, &steps).map_err(invalid)?;
    for (step, change) in steps.iter().filter_map(|step| Some((step, ServiceWrite::of(step)?))) {
        batch.add(change).map_err(|error| refusal(stack, &format!("service {}", step.service), &error))?;
    }
    Ok(steps)
}

/// Returns the error for a deploy in which the change of an object is refused.
pub(crate) fn refusal(stack: &str, object: &str, cause: &ControlError) -> ControlError {
    ControlError::new(cause.code, format!("deploy stack {stack}: {object}: {}", cause.plain()))
}

/// Checks that each transaction of a deploy fits into an entry of the log.
fn check_size(store: &Store, steps: &[DeployStep]) -> Result<(), String> {
    let size = |spec: &ServiceSpec| skep_state::encode_specs(&[spec]).len();
    let larger_spec = |step: &DeployStep| {
        let old = store.service_by_name(&step.service).filter(|_| step.change != StepChange::Keep).map(|old| &old.spec);
        old.into_iter().chain(step.spec.as_deref()).map(size).max().unwrap_or(0)
    };
    let sizes: Vec<usize> = steps.iter().map(larger_spec).collect();
    let total = sizes.iter().sum::<usize>() + COPIES * sizes.iter().max().unwrap_or(&0) + STEP_BYTES * steps.len();
    let limit = MAX_PROPOSAL_BYTES - BATCH_BYTES;
    if total > limit {
        let remedy = "split the stack, or use `skep stack deploy`";
        return Err(format!(
            "its {} services need {} KiB, and the limit is {} KiB: {remedy}",
            steps.len(),
            total >> 10,
            limit >> 10
        ));
    }
    Ok(())
}
