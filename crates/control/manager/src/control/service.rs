//! Services: create, update, roll back and remove. A spec is validated against the same tables that it is written to.

use std::sync::Arc;

use skep_options::{ServiceOptions, hosts};
use skep_plan::{allocate, endpoints_compatible, next_revision, protection};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::image::ImagePin;
use skep_types::object::{JobStatus, Service, UpdateState, UpdateStatus, Version};
use skep_types::reference::is_same_image;
use skep_types::spec::{PortConfig, Protocol, PublishMode, ServiceMode, ServiceSpec, TaskSpec};
use skep_types::{ServiceId, Time, names};
use tokio::sync::MutexGuard;

use super::{expiry, history, lookup, options, traefik, userns, validate};
use crate::error::{WriteError, rpc};
use crate::shared::Shared;
use crate::zones::TimeZones;

/// An error of a decision: rejected by the rules, or not written.
pub(crate) enum DecisionError {
    Rejected(ControlError),
    Write(WriteError),
}

impl From<WriteError> for DecisionError {
    fn from(e: WriteError) -> Self {
        Self::Write(e)
    }
}

impl From<ControlError> for DecisionError {
    fn from(e: ControlError) -> Self {
        Self::Rejected(e)
    }
}

impl From<DecisionError> for ControlError {
    fn from(error: DecisionError) -> Self {
        match error {
            DecisionError::Rejected(e) => e,
            DecisionError::Write(e) => e.into_control(),
        }
    }
}

/// The error for an update that is based on an outdated version.
pub(crate) fn out_of_sequence() -> ControlError {
    rpc(Code::Unknown, "update out of sequence")
}

/// Checks that an update based on the version `read` of an object does not undo another change.
pub(crate) fn check_version(shared: &Shared, key: ObjectKey, current: Version, read: Version) -> Result<(), ControlError> {
    match current == read || shared.tables.has_same_spec(key, read) {
        true => Ok(()),
        false => Err(out_of_sequence()),
    }
}

pub(crate) async fn create(shared: &Shared, mut spec: ServiceSpec) -> Result<ControlResponse, ControlError> {
    let id = ServiceId(shared.clock.new_id());
    let nameless = spec.name.is_empty().then(|| shared.clock.random());
    let _turn = turn_for_hosts(shared, &spec, false).await;
    shared
        .decide(|store| -> Result<_, DecisionError> {
            if let Some(dice) = nameless {
                // There are more possible names than services, so one is free.
                let names = (0..).map(|attempt| names::random_name(dice, attempt));
                spec.name = names.into_iter().find(|n| store.service_by_name(n).is_none()).unwrap_or_default();
            }
            let now = shared.clock.now();
            let mut pinned = spec.clone();
            shared.images.pin(store, None, &mut pinned.task);
            let ops = add(store, &*shared.config.zones, id, &pinned, now)?;
            let reads = validate::reads_of_files(store, &spec.task.container);
            Ok((Transaction::new(now, reads, ops), ()))
        })
        .await?;
    Ok(ControlResponse::ServiceCreated { id })
}

/// Waits for other requests that may change host names. The tables do not reject two certificates for a host name, or priorities that
/// contradict each other, so each request must see the result of the previous one.
async fn turn_for_hosts<'a>(shared: &'a Shared, spec: &ServiceSpec, rollback: bool) -> Option<MutexGuard<'a, ()>> {
    if rollback || hosts::has_host(spec) || hosts::traefik::has_labels(&spec.labels) {
        return Some(shared.host_turns.lock().await);
    }
    None
}

/// Returns the operations that create a service.
///
/// # Errors
/// Fails if the spec is invalid, or needs a name or resources that are in use.
pub(crate) fn add(
    store: &Store,
    zones: &dyn TimeZones,
    id: ServiceId,
    spec: &ServiceSpec,
    now: Time,
) -> Result<Vec<Op>, ControlError> {
    let (spec, mut ops) = traefik::translate(store, spec, None)?;
    let mut service = Service::new(id, with_task_options(spec, None)?, now);
    protection::apply(store, None, &mut service);
    let (spec, options) = (&service.spec, ServiceOptions::of(&service));
    validate::service(store, spec, &options, None)?;
    expiry::check(&spec.labels, None, now)?;
    if store.service_by_name(&spec.name).is_some() {
        let text = format!("name conflicts with an existing object: service {} already exists", spec.name);
        return Err(rpc(Code::AlreadyExists, text));
    }
    options::apply(store, zones, &options, None, &mut service, false, now)?;
    allocate::service(store, &mut service).map_err(|e| rpc(Code::FailedPrecondition, e))?;
    let spec = Arc::new(service.spec.task.clone());
    ops.extend([Op::PutRevision { service: id, revision: 1, spec }, Op::PutService(Box::new(service))]);
    Ok(ops)
}

/// Copies the labels that nodes act on to the task spec, so that a change replaces the tasks.
fn with_task_options(mut spec: ServiceSpec, old: Option<&ServiceSpec>) -> Result<ServiceSpec, ControlError> {
    spec.task.can_be_busy = skep_options::stops_busy_last(&spec.labels);
    let container = &spec.task.container;
    let has_no_check = match container.health.as_ref().and_then(|health| health.test.first()) {
        Some(kind) => kind == "NONE",
        // An image may have its own check.
        None => skep_types::program::is_program(&container.image),
    };
    if spec.task.can_be_busy && (has_no_check || !matches!(spec.mode, ServiceMode::Replicated { .. })) {
        let text = format!("label {}=busy needs a replicated service with a health check", skep_options::STOP_LAST);
        return Err(crate::error::invalid(text));
    }
    userns::apply(spec, old)
}

/// Whether the tasks of `old` can stay. Changed registry credentials do not affect running tasks, nor does the node that had the
/// image.
fn same_task(old: &TaskSpec, new: &TaskSpec) -> bool {
    let strip = |t: &TaskSpec| {
        let mut t = TaskSpec { registry_auth: None, image_pin: None, ..t.clone() };
        t.container.image.clear();
        t
    };
    let [before, after] = [old, new].map(|t| t.image_pin.as_ref().map(ImagePin::ids));
    before == after && is_same_image(&old.container.image, &new.container.image) && strip(old) == strip(new)
}

pub(crate) async fn update(
    shared: &Shared,
    target: &str,
    version: Version,
    spec: &ServiceSpec,
    rollback: bool,
) -> Result<ControlResponse, ControlError> {
    let _turn = turn_for_hosts(shared, spec, rollback).await;
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let old = lookup::service(store, target)?;
            check_version(shared, ObjectKey::Service(old.id), old.meta.version, version)?;
            let requested = if rollback {
                old.previous_spec
                    .as_deref()
                    .ok_or_else(|| rpc(Code::FailedPrecondition, format!("service {} does not have a previous spec", old.id)))?
            } else {
                spec
            };
            let mut requested = requested.clone();
            if rollback {
                skep_options::keep_end(&old.spec.labels, &mut requested.labels);
            } else {
                shared.images.pin(store, Some(&old), &mut requested.task);
                skep_options::volume::keep_one_copy(&old.spec, &mut requested);
            }
            let now = shared.clock.now();
            let all = replace_spec(store, &*shared.config.zones, &old, &requested, rollback, now)?;
            let mut reads = validate::reads_of_files(store, &requested.task.container);
            reads.push((ObjectKey::Service(old.id), old.meta.version));
            Ok((Transaction::new(now, reads, all), ()))
        })
        .await?;
    Ok(ControlResponse::Done)
}

/// Returns the operations that give a service a new spec.
///
/// # Errors
/// Fails if the spec is invalid or needs resources that are in use.
pub(crate) fn replace_spec(
    store: &Store,
    zones: &dyn TimeZones,
    old: &Service,
    requested: &ServiceSpec,
    rollback: bool,
    now: Time,
) -> Result<Vec<Op>, ControlError> {
    if requested.name != old.spec.name {
        return Err(rpc(Code::Unimplemented, "renaming services is not supported"));
    }
    if requested.mode.as_str() != old.spec.mode.as_str() {
        return Err(rpc(Code::Unimplemented, "service mode change is not allowed"));
    }
    let (requested, mut ops) = traefik::translate(store, requested, Some(old.id))?;
    let spec = with_task_options(requested, Some(&old.spec))?;
    let mut service = Service { spec, previous_spec: Some(Box::new(old.spec.clone())), ..old.clone() };
    protection::apply(store, Some(old), &mut service);
    let options = ServiceOptions::of(&service);
    validate::service(store, &service.spec, &options, Some(old.id))?;
    expiry::check(&service.spec.labels, Some(&old.spec.labels), now)?;
    ops.extend(revise(store, old, &mut service, &options, rollback, now));
    options::apply(store, zones, &options, Some(old), &mut service, rollback, now)?;
    allocate::service(store, &mut service).map_err(|e| rpc(Code::FailedPrecondition, e))?;
    // Load may determine the number of tasks, instead of the request.
    ops.extend(history::update(store, old, &service.spec, now));
    ops.push(Op::PutService(Box::new(service)));
    Ok(ops)
}

/// Whether entries can reach the running tasks of `old` at the port of its new host names. Tasks get their address on the ingress
/// network when they are created.
fn reachable_by_entries(store: &Store, old: &Service, requested: &ServiceSpec, options: &ServiceOptions) -> bool {
    let is_published = |target| {
        let is_tcp = |port: &PortConfig| port.mode == PublishMode::Ingress && port.protocol == Protocol::Tcp;
        old.ports.iter().any(|port| is_tcp(port) && port.target == target)
    };
    let known = hosts::routed_ports(store.options(old.id).hosts(), &old.spec);
    hosts::routed_ports(options.hosts(), requested).into_iter().all(|port| known.contains(&port) || is_published(port))
}

/// Starts the update of a service that has its new spec. Returns a new revision if running tasks must be replaced.
fn revise(store: &Store, old: &Service, service: &mut Service, options: &ServiceOptions, rollback: bool, now: Time) -> Vec<Op> {
    let requested = &service.spec;
    let same_endpoint =
        endpoints_compatible(&requested.endpoint, &old.spec.endpoint) && reachable_by_entries(store, old, requested, options);
    let mut ops = Vec::new();
    let put = |revision| Op::PutRevision { service: old.id, revision, spec: Arc::new(requested.task.clone()) };
    if !same_endpoint || !same_task(&old.spec.task, &requested.task) {
        let known = store
            .revisions(old.id)
            .find(|(r, t)| rollback && *r != old.revision && same_task(t, &requested.task))
            .map(|(r, _)| r);
        service.revision = next_revision(store, old, same_endpoint, known);
        ops.push(put(service.revision));
    } else if old.spec.task != requested.task {
        ops.push(put(old.revision));
    }
    // Jobs have no rolling updates: the next iteration uses the restored spec immediately.
    service.update_status = (rollback && !requested.mode.is_job()).then(|| UpdateStatus {
        state: UpdateState::RollbackStarted,
        started_at: now,
        completed_at: None,
        message: "manually requested rollback".into(),
        slots: 0,
    });
    // Every update runs a job again, unless it has a schedule.
    service.job = old.job.map(|j| JobStatus { iteration: j.iteration + 1, last_execution: now });
    ops
}

/// Returns the operations that remove a service.
pub(crate) fn delete(store: &Store, old: &Service, now: Time) -> Vec<Op> {
    [history::remove(store, old, now), vec![Op::DeleteService(old.id)]].concat()
}

pub(crate) async fn remove(shared: &Shared, target: &str) -> Result<ControlResponse, ControlError> {
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let old = lookup::service(store, target)?;
            let now = shared.clock.now();
            let ops = delete(store, &old, now);
            // Clients remove the services of a stack concurrently. One of the requests must see that it is the last, and delete the history.
            let sibling = history::sibling(store, &old).map(|other| (ObjectKey::Service(other.id), other.meta.version));
            Ok((Transaction::new(now, sibling.into_iter().collect(), ops), ()))
        })
        .await?;
    Ok(ControlResponse::Done)
}
