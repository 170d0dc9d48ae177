//! The settings that the services of Compose files get where the files are silent.

use std::time::Duration;

use skep_options::volume::has_one_copy;
use skep_options::{GROUP, VOLUME_WAIT, hosts, shares_volumes};
use skep_state::Store;
use skep_types::NetworkId;
use skep_types::history::COMPOSE_LABEL;
use skep_types::spec::{FailureAction, PublishMode, RestartCondition, RestartPolicy, ServiceSpec, UpdateConfig, UpdateOrder};
use skep_types::stack::START_FIRST_LABEL;
use skep_types::stack_plan::{GivenSetting, Interruption, StackService};
use skep_types::volume::on_node;

use super::compare;
use crate::protection::has_devices;

/// Time in which failed health checks do not end a new task with files, unless the service has a deadline.
const SLOW_START: Duration = Duration::from_secs(300);
/// Max interval of the health check during that time, as in Docker.
const START_INTERVAL: Duration = Duration::from_secs(5);

/// Adds all defaults to a service. Its secrets and configs must have their IDs.
pub(super) fn complete(store: &Store, stack: &str, service: &mut StackService) {
    prefer_rollback(service);
    protect_volumes(&mut service.spec);
    permit_slow_start(service);
    // The services of other clients and earlier releases follow when their tasks are replaced anyway.
    let follows = |old: &ServiceSpec| {
        old.task.container.labels.contains_key(COMPOSE_LABEL)
            || old.mode.as_str() != service.spec.mode.as_str()
            || !compare::has_same_container(old, &service.spec)
    };
    if store.service_by_name(&service.spec.name).is_none_or(|old| follows(&old.spec)) {
        behave_as_in_compose(stack, service);
    }
}

/// Lets updates roll back on failure, because there may be no one to watch. New tasks start first where that is safe, so that no request
/// is lost.
fn prefer_rollback(StackService { spec, given, .. }: &mut StackService) {
    // Jobs have no updates.
    if spec.mode.is_job() {
        return;
    }
    let may_end = may_end(spec);
    let may_overlap = !may_end && obstacle(spec).is_none();
    let starts_first = spec.update.as_ref().is_some_and(|update| update.order == UpdateOrder::StartFirst);
    if starts_first && given.contains(&GivenSetting::Order) && !is_server(spec) {
        spec.labels.insert(START_FIRST_LABEL.to_owned(), "true".to_owned());
    }
    let update = spec.update.get_or_insert_default();
    if !given.contains(&GivenSetting::FailureAction) {
        update.failure_action = FailureAction::Rollback;
    }
    // A rolling update counts exit code 0 as a failure. The deploy distinguishes them, and rolls back itself.
    if may_end && !given.contains(&GivenSetting::MaxFailureRatio) {
        update.max_failure_ratio = 1.0;
        spec.rollback.get_or_insert(UpdateConfig { max_failure_ratio: 1.0, ..UpdateConfig::default() });
    }
    if may_overlap && !given.contains(&GivenSetting::Order) {
        update.order = UpdateOrder::StartFirst;
        spec.rollback.get_or_insert(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
    }
}

/// True if a service has a host name or a published port.
pub(crate) fn is_server(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(hosts::HOST)
        || spec.labels.get("traefik.enable").is_some_and(|value| value == "true")
        || !spec.endpoint.ports.is_empty()
}

/// True if exit code 0 can be the normal end of a service's tasks.
fn may_end(spec: &ServiceSpec) -> bool {
    spec.task.restart.as_ref().is_some_and(|policy| policy.condition != RestartCondition::Any) && !is_server(spec)
}

/// Returns the reason why the new task of a service cannot start while the old one runs.
fn obstacle(spec: &ServiceSpec) -> Option<Interruption> {
    let resources = &spec.task.resources;
    let reserves = resources.reserve_nano_cpus > 0 || resources.reserve_memory > 0 || !resources.reserve_generic.is_empty();
    let obstacles = [
        (spec.task.container.writes_files() && !serves_shared_files(spec), Interruption::WritesFiles),
        (spec.endpoint.ports.iter().any(|port| port.mode == PublishMode::Host), Interruption::HostPort),
        (uses_host_network(spec), Interruption::HostNetwork),
        (has_devices(spec), Interruption::Device),
        (spec.task.placement.max_replicas > 0, Interruption::MaxReplicas),
        (reserves, Interruption::Reservations),
        (spec.mode.is_global(), Interruption::Global),
        (spec.labels.contains_key(GROUP) && !is_server(spec), Interruption::Group),
    ];
    obstacles.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

pub(super) fn uses_host_network(spec: &ServiceSpec) -> bool {
    spec.task.networks.iter().any(|network| network.target == NetworkId::HOST)
}

/// Returns the reason why an update leaves a slot without a task for a moment.
pub(super) fn interruption(spec: &ServiceSpec) -> Option<Interruption> {
    let stops_first = spec.update.as_ref().is_some_and(|update| update.order != UpdateOrder::StartFirst);
    stops_first.then(|| obstacle(spec).unwrap_or(Interruption::Order))
}

/// True if several replicas of a server write to the same files, so that one more does no harm.
fn serves_shared_files(spec: &ServiceSpec) -> bool {
    is_server(spec)
        && spec.mode.replicas() > 1
        && shares_volumes(&spec.labels)
        && spec.task.container.written_mounts().all(|mount| !mount.source.contains("{{"))
}

/// Gives the health check of a service with files a start period. Compose never stops an unhealthy container, and a database that is
/// stopped during its first start stays incomplete.
fn permit_slow_start(StackService { spec, given, .. }: &mut StackService) {
    if !spec.task.container.writes_files() || given.contains(&GivenSetting::StartPeriod) {
        return;
    }
    let check = spec.task.container.health.as_mut();
    let Some(check) = check.filter(|check| check.test.first().is_none_or(|kind| kind != "NONE")) else { return };
    check.start_period = skep_options::deadline(&spec.labels).unwrap_or(SLOW_START);
    if check.start_interval.is_zero() {
        check.start_interval = check.probe_interval(false).min(START_INTERVAL);
    }
}

/// Lets a service wait for its volumes without a limit: on one host, a volume is always there. Tasks that have their own files on each
/// node under one name keep the default.
fn protect_volumes(spec: &mut ServiceSpec) {
    let is_own = |name: &str| has_one_copy(spec) || name.contains(".Task.Slot") && !spec.mode.is_global();
    if on_node(&spec.task.container).any(is_own) {
        spec.labels.entry(VOLUME_WAIT.to_owned()).or_insert_with(|| "forever".to_owned());
    }
}

/// Gives tasks the names of Compose's containers, and lets a program end that has done its work.
fn behave_as_in_compose(stack: &str, StackService { spec, key, .. }: &mut StackService) {
    spec.task.container.labels.insert(COMPOSE_LABEL.to_owned(), "true".to_owned());
    // The networks of the host have no aliases.
    for network in spec.task.networks.iter_mut().filter(|network| !network.aliases.is_empty()) {
        network.aliases.push(format!("{stack}-{key}-1"));
    }
    if !is_server(spec) && !spec.mode.is_job() {
        spec.task.restart.get_or_insert(RestartPolicy { condition: RestartCondition::OnFailure, ..RestartPolicy::default() });
    }
}
