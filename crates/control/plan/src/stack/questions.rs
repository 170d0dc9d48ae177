//! The protections and files that a service loses with another spec.

use std::path::{Path, PathBuf};

use skep_options::{backup, hosts, standby};
use skep_state::Store;
use skep_types::history::COMPOSE_LABEL;
use skep_types::object::Service;
use skep_types::path::is_system;
use skep_types::protection::SwarmProtection;
use skep_types::spec::{Mount, MountKind, PortConfig, Protocol, ServiceSpec};
use skep_types::stack::IMAGE_VOLUME_LABEL;
use skep_types::stack_plan::{PlannedDirectory, Protection, Question, StackPlan};

use crate::deploy::is_risky_return;

/// The usual ports of SQL Server, Oracle, etcd, MySQL, PostgreSQL, CouchDB, Redis, Neo4j, Cassandra, Elasticsearch, memcached,
/// CockroachDB and MongoDB. Scanners try them on all public addresses, and several of these programs have no password by default.
const DATABASE_PORTS: [u16; 13] = [1433, 1521, 2379, 3306, 5432, 5984, 6379, 7687, 9042, 9200, 11211, 26257, 27017];

/// Returns the label that gives a service a protection.
#[must_use]
pub fn label_of(protection: Protection) -> &'static str {
    match protection {
        Protection::Login => hosts::AUTH,
        Protection::AllowedAddresses => hosts::ALLOW,
        Protection::Backups => backup::BACKUP,
        Protection::Standby => standby::COPIES,
    }
}

/// Returns the losses of a service that gets another spec, with which the swarm gives it `given`.
pub(super) fn of_service(service: &Service, new: &ServiceSpec, given: &SwarmProtection) -> Vec<Question> {
    let is_of_swarm = |label| service.given(label).is_some() || given.labels.contains_key(label);
    let mut all = of(&service.spec, new);
    all.retain(|question| !matches!(question, Question::Unprotected(protection) if is_of_swarm(label_of(*protection))));
    for (protection, cause) in [(Protection::Backups, &given.no_backups), (Protection::Standby, &given.no_standby)] {
        let lost = cause.clone().filter(|_| service.given(label_of(protection)).is_some());
        all.extend(lost.map(|cause| Question::LeftOut(protection, cause)));
    }
    if service.given(standby::COPIES).is_some() && service.tie().is_none() {
        all.extend(given.tie.clone().map(Question::Tied));
    }
    all
}

/// Returns the losses that follow from the specs alone.
pub(super) fn of(old: &ServiceSpec, new: &ServiceSpec) -> Vec<Question> {
    let protections = [Protection::Login, Protection::AllowedAddresses, Protection::Backups, Protection::Standby];
    let is_lost = |one: &Protection| old.labels.contains_key(label_of(*one)) && !new.labels.contains_key(label_of(*one));
    let mut all: Vec<Question> = protections.into_iter().filter(is_lost).map(Question::Unprotected).collect();
    for mount in &new.task.container.mounts {
        if let Some(old) = mount_at(old, &mount.target) {
            all.extend(of_mount(old, mount));
        } else if let Some(path) = mount.volume_labels.get(IMAGE_VOLUME_LABEL) {
            all.push(Question::NamedImageVolume(path.clone()));
        } else if has_data(mount) {
            // It hides a part of an outer mount.
            all.extend(mount_around(old, &mount.target).and_then(|outer| lost_files(&mount.target, outer, Some(mount))));
        }
    }
    for dropped in old.task.container.mounts.iter().filter(|mount| mount_at(new, &mount.target).is_none()) {
        all.extend(lost_files(&dropped.target, dropped, mount_around(new, &dropped.target)));
    }
    if old.mode.as_str() != new.mode.as_str() && !old.mode.is_job() && !new.mode.is_job() {
        all.push(Question::OtherMode);
    }
    all
}

/// Returns the specs of a rollback whose images may be unable to read the present files. Docker's clients ask nothing, so only services of
/// `skep up` count.
pub fn risky_returns(plan: &StackPlan) -> impl Iterator<Item = &ServiceSpec> {
    plan.services.iter().filter_map(|service| {
        let present = &service.old.as_ref()?.spec;
        let is_asked = plan.version.is_some() && present.task.container.labels.contains_key(COMPOSE_LABEL);
        (is_asked && is_risky_return(&service.spec, present)).then_some(&service.spec)
    })
}

/// Returns the mounts of volumes to which a service of `skep up` can no longer write, each with the name of that service.
pub fn read_only_volumes(plan: &StackPlan) -> impl Iterator<Item = (&str, &Mount)> {
    let changes = plan.services.iter().filter_map(|service| Some((&service.old.as_ref()?.spec, &service.spec)));
    changes.filter(|(old, _)| old.task.container.labels.contains_key(COMPOSE_LABEL)).flat_map(|(old, new)| {
        let becomes_read_only =
            |mount: &&Mount| mount_at(new, &mount.target).is_some_and(|next| next.read_only && next.source == mount.source);
        let volumes = old.task.container.mounts.iter().filter(|mount| mount.kind == MountKind::Volume && has_data(mount));
        volumes.filter(becomes_read_only).map(|mount| (new.name.as_str(), mount))
    })
}

/// Asks before services publish ports that give everyone access to their data. A port that is open already has been accepted.
pub(super) fn add_open_ports(plan: &mut StackPlan) {
    for service in &plan.services {
        let mut known = service.old.as_ref().map(|old| open_ports(&old.spec)).unwrap_or_default();
        for question in open_ports(&service.spec) {
            if !known.contains(&question) {
                known.push(question.clone());
                plan.questions.push((service.spec.name.clone(), question));
            }
        }
    }
}

fn open_ports(spec: &ServiceSpec) -> Vec<Question> {
    let is_open = |port: &&PortConfig| port.protocol == Protocol::Tcp && port.host_ip.is_none();
    let database = |port: &PortConfig| [port.target, port.published].into_iter().find(|one| DATABASE_PORTS.contains(one));
    let databases = spec.endpoint.ports.iter().filter(is_open).filter_map(database).map(Question::OpenDatabase);
    databases.chain(hosts::bypassed(spec).into_iter().map(|(host, port)| Question::Bypass { host, port })).collect()
}

/// True if a question is about a bind mount, or a volume that binds a path, that gives way to a volume with the same files.
pub(super) fn is_same_directory(store: &Store, planned: &[PlannedDirectory], spec: &ServiceSpec, question: &Question) -> bool {
    let Question::OtherFiles { target, old, new } = question else { return false };
    let old = mount_at(spec, target).and_then(|mount| mount.volume_options.get("device")).unwrap_or(old);
    let held = || Some(&store.node(store.volume(new)?.holder)?.directory(new)?.path);
    let path = planned.iter().find(|directory| directory.volume == *new).map(|directory| &directory.path).or_else(held);
    path.is_some_and(|path| Path::new(old).starts_with(path))
}

fn of_mount(old: &Mount, new: &Mount) -> Option<Question> {
    let other_files = || Question::OtherFiles { target: old.target.clone(), old: old.source.clone(), new: new.source.clone() };
    match (old.kind, new.kind) {
        (MountKind::Volume, _) if old.source.is_empty() => {
            (!new.source.is_empty()).then(|| Question::NamedVolume(old.target.clone()))
        }
        // The same file gives either of them, depending on the computer that deploys it.
        (MountKind::Bind, MountKind::Volume) | (MountKind::Volume, MountKind::Bind) => Some(other_files()),
        (MountKind::Volume, MountKind::Image) => Some(other_files()),
        (MountKind::Volume, MountKind::Volume) if old.source != new.source => Some(other_files()),
        (MountKind::Volume, MountKind::Volume) if old.volume_options != new.volume_options => {
            Some(Question::VolumeOptions(old.source.clone()))
        }
        _ => lost_files(&old.target, old, Some(new)),
    }
}

fn mount_at<'a>(spec: &'a ServiceSpec, path: &str) -> Option<&'a Mount> {
    spec.task.container.mounts.iter().find(|mount| Path::new(&mount.target) == Path::new(path))
}

/// Returns the innermost mount that contains a path.
fn mount_around<'a>(spec: &'a ServiceSpec, path: &str) -> Option<&'a Mount> {
    let around = spec.task.container.mounts.iter().filter(|mount| Path::new(path).starts_with(&mount.target));
    around.max_by_key(|mount| Path::new(&mount.target).components().count())
}

/// True if tasks write files to a mount that the next task finds again.
fn has_data(mount: &Mount) -> bool {
    match mount.kind {
        MountKind::Volume => !mount.read_only && !mount.source.is_empty(),
        MountKind::Bind => !mount.read_only && !is_system(Path::new(&mount.source)),
        MountKind::Image | MountKind::Tmpfs => false,
    }
}

/// Returns the place in which a mount stores a path of the container, beginning with its source. Empty if it has no source.
fn place_of(path: &str, mount: &Mount) -> PathBuf {
    if mount.source.is_empty() {
        return PathBuf::new();
    }
    let inner = Path::new(path).strip_prefix(&mount.target).unwrap_or(Path::new(""));
    Path::new(&mount.source).join(&mount.subpath).join(inner).components().collect()
}

/// Returns a question if a path of the container no longer leads to the data in `old`. Both mounts are at or above the path.
fn lost_files(path: &str, old: &Mount, new: Option<&Mount>) -> Option<Question> {
    let (before, after) = (place_of(path, old), new.map(|new| place_of(path, new)).unwrap_or_default());
    (has_data(old) && before != after).then(|| Question::OtherFiles {
        target: path.to_owned(),
        old: before.display().to_string(),
        new: after.display().to_string(),
    })
}
