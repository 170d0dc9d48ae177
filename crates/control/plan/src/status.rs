//! Decides whether the data of a swarm are safe. `skep why`, the alerts, `swarm status` and the web page show this result, and judge
//! nothing themselves.
//!
//! The status is never better than the truth: a protection that the tables cannot confirm is a problem.

mod backups;
mod mounts;
mod problem;
mod standbys;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use skep_options::EXPIRES;
use skep_options::standby::is_wanted;
use skep_state::Store;
use skep_types::object::{NodeState, Service};
use skep_types::stamp::ClaimedFiles;
use skep_types::volume_record::VolumeRecord;
use skep_types::{NodeId, ServiceId, Time};

use crate::standby::{JournalRestart, awaited_restart, needs_node, uses_directory};
use crate::volume::{self, User};
pub(crate) use backups::backup_alert;
pub use backups::{BackupStatus, Backups};
pub use mounts::Gaps;
pub use problem::{Problem, Reason, Verdict};
pub(crate) use standbys::standby_alert;
pub use standbys::{SlotStatus, StandbyRequest, periodic_cause};

/// Time for a new holder to report its volumes. It has confirmed the files to the move or the standby, and its last report may be older.
pub(crate) const NEXT_REPORT: Duration = Duration::from_secs(10);

/// The state of all data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataStatus {
    /// The volumes with records, ordered by name.
    pub volumes: Vec<VolumeStatus>,
    /// The services that have mounts, backups or standbys.
    pub services: BTreeMap<ServiceId, ServiceStatus>,
}

/// The protection of a service's data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceStatus {
    /// Name of the service.
    pub name: String,
    /// The standbys that it should have.
    pub request: StandbyRequest,
    /// The slots that have or should have a standby.
    pub slots: Vec<SlotStatus>,
    /// The backups that it makes. Another service may make those of its volumes.
    pub backups: Option<Backups>,
    /// The files of its volumes should have backups, whichever service makes them.
    pub saves_files: bool,
    /// The parts that its settings leave out.
    pub gaps: Gaps,
    /// Its data that are in no volume with a record.
    pub unrecorded: Vec<Problem>,
    /// The restart that its volumes need for their journal.
    pub restart: Option<JournalRestart>,
}

/// The protection of a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeStatus {
    /// Name of the volume.
    pub name: String,
    /// The node that has or had its files.
    pub holder: NodeId,
    /// The services that mount it.
    pub users: BTreeSet<ServiceId>,
    /// Only previews use it. It is deleted with them, so it needs no protection.
    pub is_preview: bool,
    /// Its backups, or the dumps in their place. They may have ended.
    pub backup: Option<BackupStatus>,
    /// Its standby.
    pub standby: Option<SlotStatus>,
    /// Its problems, the most serious one first.
    pub problems: Vec<Problem>,
}

impl VolumeStatus {
    /// Returns the answer to the question whether its data are safe.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        match Verdict::of(&self.problems) {
            Verdict::Safe if self.users.is_empty() || self.is_preview => Verdict::Unneeded,
            verdict => verdict,
        }
    }
}

impl ServiceStatus {
    fn problems(&self) -> impl Iterator<Item = &Problem> {
        let backups = self.backups.iter().flat_map(|backups| &backups.items).flat_map(|backup| &backup.problems);
        self.slots.iter().flat_map(|slot| &slot.problems).chain(backups).chain(&self.unrecorded)
    }

    /// True if one of its standbys or backups does not work, and that is not because a user has stopped it.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        let is_open = |problem: &Problem| problem.needs_alert || problem.reason == Reason::BackupOnHolder;
        self.problems().any(|problem| {
            problem.reason.verdict() == Verdict::Failed && is_open(problem) || problem.reason == Reason::DirectoryChanged
        })
    }
}

impl DataStatus {
    /// Returns the problems of a service's volumes, and then its further ones.
    #[must_use]
    pub fn problems_of(&self, service: ServiceId) -> Vec<&Problem> {
        let volumes = self.volumes.iter().filter(|volume| volume.users.contains(&service));
        let mut all = Vec::new();
        for problem in volumes
            .flat_map(|volume| &volume.problems)
            .chain(self.services.get(&service).into_iter().flat_map(ServiceStatus::problems))
        {
            if !all.contains(&problem) {
                all.push(problem);
            }
        }
        all
    }
}

/// Returns the state of all data.
#[must_use]
pub fn status(store: &Store, now: Time) -> DataStatus {
    let has_data = |service: &Service| !service.spec.task.container.mounts.is_empty() || service.backup.is_some();
    let with_data = store.visible_services().filter(|service| has_data(service));
    let services = with_data.map(|service| (service.id, of_service(store, service, now))).collect();
    let saved = backups::by_volume(store, &services);
    let of = |record: &VolumeRecord| of_volume(store, record, &services, saved.get(record.claim.name.as_str()).copied(), now);
    let mut volumes: Vec<VolumeStatus> = store.volumes().map(of).collect();
    volumes.sort_by(|a, b| a.name.cmp(&b.name));
    DataStatus { volumes, services }
}

fn of_service(store: &Store, service: &Service, now: Time) -> ServiceStatus {
    ServiceStatus {
        name: service.spec.name.clone(),
        request: StandbyRequest::of(service),
        slots: standbys::slots(store, service),
        backups: backups::of_service(store, service, now),
        saves_files: mounts::saves_files(service),
        gaps: Gaps::of(service),
        unrecorded: mounts::unrecorded(service),
        restart: awaited_restart(store, service),
    }
}

fn of_volume(
    store: &Store,
    record: &VolumeRecord,
    services: &BTreeMap<ServiceId, ServiceStatus>,
    saved: Option<&BackupStatus>,
    now: Time,
) -> VolumeStatus {
    let name = &record.claim.name;
    let mut users = volume::users(store, name);
    users.retain(|user| !user.service.is_hidden());
    let of_users = || users.iter().filter_map(|user| services.get(&user.service.id));
    let backup = saved.cloned().or_else(|| backups::without_item(store, name, of_users()));
    let is_scheduled = backup.as_ref().is_some_and(|backup| backup.is_scheduled);
    let is_preview =
        !is_scheduled && !users.is_empty() && users.iter().all(|user| user.service.spec.labels.contains_key(EXPIRES));
    // The obstacles differ between the services that share a standby.
    let slots = of_users().flat_map(|service| &service.slots).filter(|slot| slot.copies(name));
    let standby = slots.max_by_key(|slot| Verdict::of(&slot.problems)).cloned().or_else(|| standbys::of_unused(store, name));
    let mut problems = Vec::new();
    if !users.is_empty() {
        problems.extend(lost_files(store, record, now));
    }
    if !users.is_empty() && !is_preview {
        // A standby is no backup: it also copies mistakes.
        problems.extend((!is_scheduled).then(|| {
            Problem::new(name, Reason::NoBackup, "no backup".to_owned()).with_remedy("skep protect --to s3://BUCKET/PREFIX")
        }));
        problems.extend(backup.iter().flat_map(|backup| backup.problems.clone()));
        match &standby {
            Some(slot) => problems.extend(slot.problems.clone()),
            None => problems.extend(missing_standby(store, name, &users)),
        }
    }
    problem::sort(&mut problems);
    let users = users.iter().map(|user| user.service.id).collect();
    VolumeStatus { name: name.clone(), holder: record.holder, users, is_preview, backup, standby, problems }
}

/// Returns the problem that tasks cannot reach the files of a volume.
fn lost_files(store: &Store, record: &VolumeRecord, now: Time) -> Option<Problem> {
    let is_arriving = matches!(record.claim.files, ClaimedFiles::Installed { .. }) && now.since(record.since) < NEXT_REPORT;
    let (reason, text) = match store.node(record.holder) {
        None => (Reason::HolderAway, "its node was removed".to_owned()),
        Some(node) if node.state != NodeState::Ready => {
            (Reason::HolderAway, format!("its node {} is {}", node.name(), node.state.as_str()))
        }
        Some(_) if is_arriving || !volume::is_missing(store, record) => return None,
        Some(node) if uses_directory(store, record) => {
            let text = format!(
                "its directory on {} was moved or replaced while a task uses it, so no copy gets the changes",
                node.name()
            );
            (Reason::FilesMissing, text)
        }
        Some(node) => (Reason::FilesMissing, format!("its files are missing on {}", node.name())),
    };
    Some(Problem::new(&record.claim.name, reason, text))
}

fn missing_standby(store: &Store, volume: &str, users: &[User]) -> Option<Problem> {
    let user = users.iter().find(|user| is_wanted(&user.service) && needs_node(store, &user.service, user.slot))?;
    let problem = Problem::new(volume, Reason::NoStandby, "the standby is missing".to_owned());
    Some(problem.with_remedy(format!("skep why {}", user.service.spec.name)))
}
