//! Decides whether a service differs from its goal. The equality of whole specs decides, so no field can be forgotten.

use skep_options::{GROUP, SCALE_MAX, SCALE_MIN, SCALE_MODE, migrations};
use skep_types::health::HealthConfig;
use skep_types::object::Service;
use skep_types::spec::{SelinuxContext, ServiceMode, ServiceSpec, UpdateConfig};
use skep_types::stack::START_FIRST_LABEL;

/// Clears a part of a spec that changes without a change of the files.
pub(crate) type SpecPart = fn(&mut ServiceSpec);
/// The labels of `skep protect` in the specs of release 0.3.0.
pub(super) const PROTECTION: SpecPart = |spec| drop(migrations::take_added(&mut spec.labels));
/// The counter of `service update --force`, which also runs a job.
pub(super) const RESTARTS: SpecPart = |spec| spec.task.force_update = 0;
/// The number that `service scale` and autoscaling set.
pub(super) const REPLICAS: SpecPart = |spec| {
    if let ServiceMode::Replicated { replicas } = &mut spec.mode {
        *replicas = 0;
    }
};

/// True if two specs differ in some of these parts, and in nothing else.
pub(crate) fn differs_only_in(old: &ServiceSpec, new: &ServiceSpec, parts: &[SpecPart]) -> bool {
    let rest = |spec: &ServiceSpec| {
        let mut spec = spec.clone();
        parts.iter().for_each(|clear| clear(&mut spec));
        spec
    };
    old != new && rest(old) == rest(new)
}

/// True if two specs have the same effect. Clients differ in the defaults that they send, and in the order of lists.
pub(super) fn is_equivalent(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    one == other || normal(one) == normal(other)
}

/// True if a change concerns only the way in which later updates replace tasks.
pub(super) fn only_reorders(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let rest = |spec: &ServiceSpec| {
        let mut spec = ServiceSpec { update: None, rollback: None, ..spec.clone() };
        spec.labels.remove(START_FIRST_LABEL);
        spec
    };
    old.task.force_update == new.task.force_update && is_equivalent(&rest(old), &rest(new))
}

/// True if the name of an image stays, and stands for a newer build. A rollback also returns to an older one.
pub(super) fn has_other_build(old: &ServiceSpec, new: &ServiceSpec, is_rollback: bool) -> bool {
    let Some((running, requested)) = old.task.image_pin.as_ref().zip(new.task.image_pin.as_ref()) else { return false };
    old.task.container.image == new.task.container.image
        && running.ids() != requested.ids()
        && (is_rollback || running.named < requested.named)
}

/// True if two specs give their tasks the same container.
pub(super) fn has_same_container(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    normal(one).task.container == normal(other).task.container
}

fn normal(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    // The managers derive these, or keep them.
    spec.traefik.clear();
    PROTECTION(&mut spec);
    spec.task.restart = Some(skep_options::restart_policy(&spec.labels, &spec.task));
    let task = &mut spec.task;
    task.userns.clear();
    task.can_be_busy = false;
    task.image_pin = None;
    task.registry_auth = None;
    task.force_update = 0;

    task.networks.sort_by_key(|network| network.target);
    let container = &mut task.container;
    container.health.take_if(|health| *health == HealthConfig::default());
    container.selinux.take_if(|context| *context == SelinuxContext::default());
    container.files.sort_by(|a, b| (a.kind, &a.name, &a.target).cmp(&(b.kind, &b.name, &b.target)));
    container.mounts.sort_by(|a, b| a.target.cmp(&b.target));
    for mount in &mut container.mounts {
        mount.volume_driver.take_if(|driver| driver == "local");
    }
    for config in [&mut spec.update, &mut spec.rollback] {
        let config = config.get_or_insert_default();
        if config.monitor.is_zero() {
            config.monitor = UpdateConfig::default().monitor;
        }
    }
    spec.endpoint.ports.sort_by_key(|port| (port.published, port.target, port.protocol, port.host_ip));
    spec
}

/// Gives a requested spec the numbers that the swarm maintains. Returns the number of tasks if the load determines it.
pub(super) fn keep_counters(old: &Service, spec: &mut ServiceSpec) -> Option<u64> {
    spec.task.force_update = old.spec.task.force_update;
    let (&ServiceMode::Replicated { replicas: present }, ServiceMode::Replicated { .. }) = (&old.spec.mode, &spec.mode) else {
        return None;
    };
    let by_load = number_by_load(old, spec);
    // A member of a group has the number of its main service.
    let stays_member = skep_options::main_service(spec).is_some() && old.spec.labels.get(GROUP) == spec.labels.get(GROUP);
    if let Some(replicas) = by_load.or(stays_member.then_some(present)) {
        spec.mode = ServiceMode::Replicated { replicas };
    }
    by_load
}

/// `None` if the requested number counts: 0 stops a service, and any number starts a stopped one.
fn number_by_load(old: &Service, spec: &ServiceSpec) -> Option<u64> {
    let present = old.spec.mode.replicas();
    let is_asleep = old.scale.as_ref()?.is_asleep;
    let is_watched = |spec: &ServiceSpec| spec.labels.get(SCALE_MODE).is_some_and(|mode| skep_options::is_watch(mode));
    if spec.mode.replicas() == 0 || present == 0 && !is_asleep || is_watched(&old.spec) || is_watched(spec) {
        return None;
    }
    // The managers reject invalid limits.
    let limit = |name: &str| spec.labels.get(name)?.trim().parse::<u64>().ok();
    Some(present.max(limit(SCALE_MIN).unwrap_or(1)).min(limit(SCALE_MAX)?))
}
