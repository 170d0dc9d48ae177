//! Finds the data of a service that its standbys and backups leave out.

use std::path::Path;

use skep_options::EXPIRES;
use skep_options::backup::{self, BACKUP, DUMP, TO};
use skep_options::volume::recorded_names;
use skep_types::object::Service;
use skep_types::path::is_system;
use skep_types::spec::{ContainerSpec, Mount, MountKind};
use skep_types::volume::is_on_disk;

use super::{Problem, Reason};

/// The parts of a service's data that its settings leave out. They follow from the service alone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Gaps {
    /// The reason why the swarm gives it no standby.
    pub no_standby: Option<String>,
    /// The reason why its standby takes over only on request.
    pub tie: Option<String>,
    /// The reason why the swarm gives it no backups.
    pub no_backups: Option<String>,
    /// The writable mounts that its backups do not contain, each with the remedy. With a dump, the user has chosen the content.
    pub not_backed_up: Vec<String>,
    /// A volume without a backup until the first due time. It may be about to be restored, and its backup would become the latest one.
    pub awaits_first: Option<String>,
}

impl Gaps {
    /// Returns those of a service.
    #[must_use]
    pub fn of(service: &Service) -> Self {
        let written = || service.spec.task.container.written_mounts();
        let given = service.protection.as_deref();
        // The managers make the first backup for the settings of the swarm without a request.
        let is_waiting = [BACKUP, TO].iter().all(|label| service.given(label).is_none())
            && service.backup.as_ref().is_some_and(|state| state.items.is_empty());
        let is_saved =
            |mount: &&Mount| mount.kind == MountKind::Volume && uncovered(mount).is_none() && !mount.source.contains("{{");
        Self {
            no_standby: given.and_then(|given| given.no_standby.clone()),
            tie: service.tie().map(str::to_owned),
            no_backups: given.and_then(|given| given.no_backups.clone()),
            not_backed_up: if saves_files(service) { written().filter_map(uncovered).collect() } else { Vec::new() },
            awaits_first: if is_waiting { written().find(is_saved).map(|mount| mount.source.clone()) } else { None },
        }
    }
}

fn has(service: &Service, label: &str) -> bool {
    service.label(label).is_some_and(|value| !value.trim().is_empty())
}

pub(super) fn saves_files(service: &Service) -> bool {
    has(service, BACKUP) && !has(service, DUMP) && !backup::is_off(&service.spec.labels)
}

/// Returns the driver of a volume, and its option `type`.
fn driver(mount: &Mount) -> (&str, &str) {
    (mount.volume_driver.as_deref().unwrap_or_default(), mount.volume_options.get("type").map_or("", String::as_str))
}

/// Describes a mount that backups do not contain, with the remedy.
fn uncovered(mount: &Mount) -> Option<String> {
    let Mount { source, target, .. } = mount;
    let (driver, kind) = driver(mount);
    let cause = match mount.kind {
        MountKind::Bind if !is_system(Path::new(source)) => {
            format!("is a bind mount of {source}: use a named volume, or mount it read-only")
        }
        MountKind::Volume if source.is_empty() => "is a volume without a name: give it one".to_owned(),
        MountKind::Volume if kind == "tmpfs" => return None,
        MountKind::Volume if !mount.volume_options.is_empty() || !is_on_disk(driver, "") => {
            format!("is the volume {source}, whose driver or options place its files elsewhere: back them up there")
        }
        _ => return None,
    };
    Some(format!("{target} {cause}"))
}

/// Returns a problem for each mount whose files stay on one node without a record or a backup.
pub(super) fn unrecorded(service: &Service) -> Vec<Problem> {
    let spec = &service.spec;
    let is_declined = backup::is_off(&spec.labels) || spec.labels.contains_key(EXPIRES) || has(service, DUMP);
    let has_record = |mount: &Mount| {
        let alone = ContainerSpec { mounts: vec![mount.clone()], ..ContainerSpec::default() };
        !recorded_names(service, &alone, 1).is_empty()
    };
    let problem = |mount: &Mount| {
        let (driver, kind) = driver(mount);
        let (object, reason, text) = match mount.kind {
            MountKind::Bind if is_system(Path::new(&mount.source)) => return None,
            MountKind::Bind => (&mount.source, Reason::BindMount, "a bind mount"),
            _ if is_declined || spec.mode.is_job() || backup::is_off(&mount.volume_labels) => return None,
            _ if !is_on_disk(driver, kind) => return None,
            _ if mount.source.is_empty() => (&mount.target, Reason::AnonymousVolume, "a volume without a name"),
            _ if service.backup.is_some() || has_record(mount) => return None,
            _ => (&mount.source, Reason::VolumePerNode, "a volume with other files on each node"),
        };
        Some(Problem::new(object, reason, format!("{text}, without backup or standby")))
    };
    spec.task.container.written_mounts().filter_map(problem).collect()
}
