//! The effect of labels on the volumes of a service: their protection, and the names that have records.

use std::collections::BTreeSet;
use std::time::Duration;

use skep_types::history::COMPOSE_LABEL;
use skep_types::object::Service;
use skep_types::spec::{ContainerSpec, Labels, ServiceMode, ServiceSpec};
use skep_types::volume::on_node;
use skep_types::volume_record::{MAX_SLOT, slot_name};

use crate::{SCALE_MAX, VOLUME_SHARED, VOLUME_WAIT, backup, shares_volumes, standby, volume_wait};

/// Time for which a replica waits for the node with its own files, enough for most reboots.
const REPLICA_WAIT: Duration = Duration::from_secs(120);

/// True if the labels of a service show that its files matter.
#[must_use]
pub fn requests_protection(service: &Labels) -> bool {
    if service.contains_key(VOLUME_WAIT) {
        return volume_wait(service).is_none();
    }
    standby::is_requested(service) || service.contains_key(backup::BACKUP)
}

/// Returns how long a task waits for the node with the files of its volumes. `None` means without limit, which is the default unless
/// each node has its own files under their names.
#[must_use]
pub fn wait(service: &Service) -> Option<Duration> {
    let labels = &service.spec.labels;
    let has_records = || !recorded_names(service, &service.spec.task.container, 1).is_empty();
    volume_wait(labels).or_else(|| {
        (!requests_protection(labels) && service.given(backup::BACKUP).is_none() && !has_records()).then_some(REPLICA_WAIT)
    })
}

/// True if the volumes of a service are required: its tasks never start without their files.
#[must_use]
pub fn is_required(service: &Service) -> bool {
    wait(service).is_none()
}

/// Returns the highest number of tasks that a service can have at a time. `None` if it has one on each node.
#[must_use]
pub fn max_tasks(spec: &ServiceSpec) -> Option<u64> {
    match spec.mode {
        ServiceMode::Replicated { replicas } => {
            Some(spec.labels.get(SCALE_MAX).and_then(|max| max.trim().parse().ok()).unwrap_or(replicas).max(replicas))
        }
        ServiceMode::ReplicatedJob { max_concurrent, total_completions } => Some(max_concurrent.min(total_completions)),
        ServiceMode::Global | ServiceMode::GlobalJob => None,
    }
}

/// True if a replicated service can have more than one task.
#[must_use]
pub fn has_many_tasks(spec: &ServiceSpec) -> bool {
    !spec.mode.is_job() && max_tasks(spec) > Some(1)
}

/// True if all tasks of a service use the same files under the name of a volume.
#[must_use]
pub fn has_one_copy(spec: &ServiceSpec) -> bool {
    !spec.mode.is_global() && (!has_many_tasks(spec) || shares_volumes(&spec.labels))
}

/// Lets the further tasks of a service of `skep up` use the files of its only one, as they would with `replicas` in its Compose file.
pub fn keep_one_copy(old: &ServiceSpec, new: &mut ServiceSpec) {
    let is_kept = |name: &str| !name.contains("{{") && on_node(&old.task.container).any(|other| other == name);
    if new.task.container.labels.contains_key(COMPOSE_LABEL)
        && !has_many_tasks(old)
        && has_many_tasks(new)
        && on_node(&new.task.container).any(is_kept)
    {
        new.labels.entry(VOLUME_SHARED.to_owned()).or_insert_with(|| "true".to_owned());
    }
}

/// Returns the names of all volumes that a slot has on its node, with or without a record.
#[must_use]
pub fn slot_volumes(service: &Service, slot: u64) -> BTreeSet<String> {
    let (spec, id) = (&service.spec, service.id.to_string());
    on_node(&spec.task.container).filter_map(|name| slot_name(spec, &id, name, slot, "")).collect()
}

/// Returns the names of the volumes with records for a task in a slot. Names under which several tasks have their own files on their own
/// nodes have no record, and neither have names that depend on the node or the task.
#[must_use]
pub fn recorded_names(service: &Service, container: &ContainerSpec, slot: u64) -> BTreeSet<String> {
    let Some(tasks) = max_tasks(&service.spec) else { return BTreeSet::new() };
    let has_one_copy = tasks <= 1 || shares_volumes(&service.spec.labels);
    let recorded = |name: &str| {
        if !name.contains("{{") {
            return has_one_copy.then(|| name.to_owned());
        }
        if slot > MAX_SLOT {
            return None;
        }
        let id = service.id.to_string();
        let of = |slot, place| slot_name(&service.spec, &id, name, slot, place);
        let own = of(slot, "a")?;
        let is_own = has_one_copy || of(slot + 1, "a")? != own;
        (is_own && of(slot, "b")? == own).then_some(own)
    };
    on_node(container).filter_map(recorded).collect()
}

#[cfg(test)]
mod tests {
    use skep_types::spec::Mount;
    use skep_types::{ServiceId, Time};

    use super::*;

    #[test]
    fn only_files_without_a_record_have_a_default_limit() {
        for (replicas, name, label, expected) in [
            (1, "pg", None, None),
            (3, "pg-{{.Task.Slot}}", None, None),
            (3, "cache", None, Some(REPLICA_WAIT)),
            (1, "{{.Node.Hostname}}", None, Some(REPLICA_WAIT)),
            (3, "cache", Some("forever"), None),
            (1, "pg", Some("0"), Some(Duration::ZERO)),
        ] {
            let mut spec = ServiceSpec { mode: ServiceMode::Replicated { replicas }, ..ServiceSpec::default() };
            spec.task.container.mounts = vec![Mount { source: name.to_owned(), ..Mount::default() }];
            spec.labels.extend(label.map(|value| (VOLUME_WAIT.to_owned(), value.to_owned())));
            assert_eq!(wait(&Service::new(ServiceId(1), spec, Time(1))), expected, "{replicas} with {name}");
        }
    }

    #[test]
    fn names_that_many_tasks_share_have_no_record() {
        let names = |mode, slot| {
            let mut spec = ServiceSpec { name: "db".to_owned(), mode, ..ServiceSpec::default() };
            let sources = ["pg", "slot-{{.Task.Slot}}", "{{.Service.Name}}", "on-{{.Node.Hostname}}", "{{.Task.ID}}", ""];
            spec.task.container.mounts = sources.map(|source| Mount { source: source.to_owned(), ..Mount::default() }).into();
            let service = Service::new(ServiceId(1), spec, Time(1));
            recorded_names(&service, &service.spec.task.container, slot).into_iter().collect::<Vec<_>>()
        };
        assert_eq!(names(ServiceMode::Replicated { replicas: 1 }, 2), ["db", "pg", "slot-2"]);
        assert_eq!(names(ServiceMode::Replicated { replicas: 2 }, 2), ["slot-2"]);
        assert_eq!(names(ServiceMode::Replicated { replicas: 200 }, MAX_SLOT + 1), [""; 0]);
        assert_eq!(names(ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 3 }, 0), ["db", "pg", "slot-0"]);
        assert_eq!(names(ServiceMode::Global, 0), [""; 0]);
    }
}
