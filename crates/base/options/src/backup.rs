//! The labels that give a service scheduled backups.

use skep_types::Time;
use skep_types::backup::NODE;
use skep_types::object::Service;
use skep_types::schedule::{NextRun, OffsetChange};
use skep_types::spec::{ContainerSpec, Labels, Mount, MountKind, ServiceSpec};
use skep_types::template::{TemplateContext, expand};
use skep_types::volume::{is_on_disk, on_node};
use skep_units::retention::Retention;

use crate::calendar::{Calendar, offset_at};
use crate::shares_volumes;
use crate::volume::max_tasks;

/// Service option: times at which the volumes are backed up, such as `0 3 * * *`.
pub const BACKUP: &str = "skep.backup";
/// Service option: directory, object store or node for the backups.
pub const TO: &str = "skep.backup.to";
/// Service option: secret with the key of the backups and the access keys.
pub const SECRET: &str = "skep.backup.secret";
/// Service option: numbers of backups to keep, such as `7d 4w 12m`.
pub const KEEP: &str = "skep.backup.keep";
/// Service option: command whose output is stored instead of the files.
pub const DUMP: &str = "skep.backup.dump";
/// Service option: command that locks a database during the last pass.
pub const LOCK: &str = "skep.backup.lock";
/// Service option: time zone of the schedule.
pub const ZONE: &str = "skep.backup.zone";

/// True for the name of an option for backups.
#[must_use]
pub fn is_label(label: &str) -> bool {
    label.strip_prefix(BACKUP).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Returns the first option for backups among the labels of a service.
#[must_use]
pub fn first_label(labels: &Labels) -> Option<&str> {
    labels.keys().map(String::as_str).find(|label| is_label(label))
}

/// True if the labels of a service or a volume decline backups, whatever their other ones and the settings of the swarm say.
#[must_use]
pub fn is_off(labels: &Labels) -> bool {
    labels.get(BACKUP).is_some_and(|value| ["off", "no", "false"].iter().any(|off| value.trim().eq_ignore_ascii_case(off)))
}

/// Returns the name of the secret that the backups of a service need.
#[must_use]
pub fn used_secret(service: &Service) -> Option<&str> {
    service.label(SECRET).map(str::trim)
}

/// When and how a service is backed up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    calendar: Calendar,
    zone: String,
    /// Absolute path of a directory, `s3://BUCKET/PREFIX` or `node:NAME`.
    pub to: String,
    /// Name of the secret with the keys.
    pub secret: String,
    /// Numbers of backups to keep. Empty to keep all.
    pub keep: String,
    /// Command whose output is stored instead of the files.
    pub dump: Option<String>,
    /// Command that locks the database during the last pass.
    pub lock: Option<String>,
}

/// True if one value of [`KEEP`] keeps every backup that another one keeps. An empty one keeps all, and an invalid one is refused.
#[must_use]
pub fn keeps_as_long(own: &str, other: &str) -> bool {
    own.parse::<Retention>().ok().is_none_or(|own| other.parse().is_ok_and(|other| own.covers(&other)))
}

/// Returns the name under which a target has the dumps of a service.
#[must_use]
pub fn dump_name(service: &str) -> String {
    format!("{service}.dump")
}

/// Returns the names of the volumes that backups can contain, which may have placeholders. The files of others are not in a directory of Skep.
pub fn volumes(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    let is_plain = |mount: &&Mount| {
        mount.kind == MountKind::Volume
            && !mount.source.is_empty()
            && is_on_disk(mount.volume_driver.as_deref().unwrap_or_default(), "")
            && mount.volume_options.is_empty()
    };
    container.mounts.iter().filter(is_plain).map(|mount| mount.source.as_str())
}

/// Returns the names of the volumes whose own label leaves them out of backups.
pub fn left_out(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    container.mounts.iter().filter(|mount| is_off(&mount.volume_labels)).map(|mount| mount.source.as_str())
}

/// True if a volume is one of those that are [`left_out`].
#[must_use]
pub fn leaves_out(container: &ContainerSpec, volume: &str) -> bool {
    left_out(container).any(|name| name == volume)
}

/// Returns the [`volumes`] that are not [`left_out`].
pub fn saved(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    volumes(container).filter(|name| !leaves_out(container, name))
}

/// True if no volume of a container that has files on its node should have backups.
#[must_use]
pub fn are_all_left_out(container: &ContainerSpec) -> bool {
    on_node(container).all(|name| leaves_out(container, name))
}

/// Checks the labels of a volume.
///
/// # Errors
/// Names an option that has no effect there.
pub fn check_volume_labels(mount: &Mount) -> Result<(), String> {
    let has_effect = |label: &str| label == BACKUP && is_off(&mount.volume_labels);
    let Some(label) = mount.volume_labels.keys().find(|label| label.starts_with("skep.") && !has_effect(label)) else {
        return Ok(());
    };
    Err(format!(
        "label {label} of the volume {}: a volume can only have {BACKUP}=off: give the label to its service",
        mount.source
    ))
}

/// Returns a volume that tasks on several nodes have, each with its own files.
fn shared_name(spec: &ServiceSpec) -> Option<&str> {
    let is_single = max_tasks(spec).is_some_and(|tasks| tasks <= 1);
    let binds = |text: &String| {
        let key = text.split_once("==").map(|(key, _)| key.trim().to_ascii_lowercase());
        key.is_some_and(|key| matches!(key.as_str(), "node.id" | "node.hostname"))
    };
    if is_single || shares_volumes(&spec.labels) || spec.task.placement.constraints.iter().any(binds) {
        return None;
    }
    // The values that differ between two tasks.
    let of = |name: &str, task: &str| {
        let task = task.to_owned();
        let context = TemplateContext {
            node_id: task.clone(),
            node_hostname: task.clone(),
            task_name: task.clone(),
            task_slot: task,
            ..TemplateContext::default()
        };
        expand(name, &context).ok()
    };
    saved(&spec.task.container).find(|name| of(name, "1") == of(name, "2"))
}

impl Backup {
    /// Reads the labels of a service. Returns `None` if it has no scheduled backups.
    ///
    /// # Errors
    /// Returns a text that names the wrong label and the correct setting.
    pub(crate) fn read(spec: &ServiceSpec) -> Result<Option<Self>, String> {
        let get = |key: &str| spec.labels.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
        let Some(first) = first_label(&spec.labels) else { return Ok(None) };
        if is_off(&spec.labels) {
            return Ok(None);
        }
        if let Some(label) = [DUMP, LOCK].into_iter().find(|label| spec.mode.is_job() && get(label).is_some()) {
            return Err(format!(
                "label {label}: a job has no container for this command: use it for a service that keeps running"
            ));
        }
        let needed = |key: &str, example: &str| {
            get(key).ok_or_else(|| format!("label {first} has no effect without {key}: for example {key}={example}"))
        };
        let text = needed(BACKUP, "0 3 * * *")?;
        let calendar = Calendar::of_label(BACKUP, ZONE, text, &spec.name)?;
        let to = needed(TO, "/mnt/nas/backups or s3://BUCKET/PREFIX. skep protect --to sets one for all services")?
            .trim_end_matches('/');
        let name = to.strip_prefix("s3://").or(to.strip_prefix(NODE));
        if !name.map_or(to.starts_with('/'), |name| !name.is_empty() && !name.starts_with('/')) {
            return Err(format!(
                "label {TO}={to}: the value must be the absolute path of a directory on the node, s3://BUCKET/PREFIX or node:NAME"
            ));
        }
        let keep = get(KEEP).unwrap_or_default();
        if !keep.is_empty() {
            keep.parse::<Retention>().map_err(|e| format!("label {KEEP}={keep}: {e}"))?;
        }
        let (dump, lock) = (get(DUMP).map(str::to_owned), get(LOCK).map(str::to_owned));
        if dump.is_some() && lock.is_some() {
            return Err(format!("label {LOCK} has no effect with {DUMP}: let that command take its own locks"));
        }
        if dump.is_none() && saved(&spec.task.container).next().is_none() {
            return Err(format!(
                "label {BACKUP}: the service has no named volume with files in a directory of Skep. To store the output of a command, \
                 add {DUMP}"
            ));
        }
        if dump.is_none()
            && let Some(name) = shared_name(spec)
        {
            return Err(format!(
                "label {BACKUP}: tasks on several nodes have their own files in {name}: call the volume {name}-{{{{.Task.Slot}}}}, or \
                 store the output of a command with {DUMP}"
            ));
        }
        let zone = get(ZONE).unwrap_or("UTC").to_owned();
        let secret = needed(SECRET, "backup-key")?.to_owned();
        Ok(Some(Self { calendar, zone, to: to.to_owned(), secret, keep: keep.to_owned(), dump, lock }))
    }

    /// Returns the name of the time zone. `None` for UTC.
    #[must_use]
    pub fn zone(&self) -> Option<&str> {
        Some(self.zone.as_str()).filter(|zone| *zone != "UTC")
    }

    /// Returns the first due time after `from`.
    pub fn next(&self, zone: &[OffsetChange], from: Time) -> Option<NextRun> {
        self.calendar.next(zone, from).map(|at| NextRun { at, offset: offset_at(zone, at) })
    }

    /// Returns the latest due time.
    pub fn latest(&self, zone: &[OffsetChange], now: Time) -> Option<Time> {
        self.calendar.latest(zone, now)
    }

    /// True if these backups are made at least as often as the others, and stay at least as long.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        // The longest gap among a month of daily backups shows days that a schedule skips.
        let gap = |backup: &Self| {
            let times = std::iter::successors(Some(Time(0)), |time| backup.calendar.next(&[], *time)).skip(1).take(33);
            times.collect::<Vec<_>>().array_windows().map(|[first, next]| next.since(*first)).max()
        };
        keeps_as_long(&self.keep, &other.keep) && (self.calendar == other.calendar || gap(self) <= gap(other))
    }

    /// Returns the time at which a backup is older than two periods.
    pub fn overdue(&self, zone: &[OffsetChange], backup: Time) -> Option<Time> {
        let following = self.calendar.next(zone, backup)?;
        self.calendar.next(zone, following)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_found() {
        let labels = |key: &str| Labels::from([(key.to_owned(), "s3-key".to_owned())]);
        assert_eq!((first_label(&labels(KEEP)), first_label(&labels("skep.backups"))), (Some(KEEP), None));
    }

    #[test]
    fn volume_can_only_be_left_out() {
        let mount = |label: &str, value: &str| Mount {
            source: "cache".to_owned(),
            volume_labels: [(label.to_owned(), value.to_owned())].into(),
            ..Mount::default()
        };
        let mounts = [mount(BACKUP, "off"), mount("team", "a"), mount(BACKUP, "@daily"), mount("skep.volume.copies", "1")];
        assert_eq!(mounts.each_ref().map(|mount| check_volume_labels(mount).is_ok()), [true, true, false, false]);
        let container = ContainerSpec { mounts: mounts[..2].to_vec(), ..ContainerSpec::default() };
        assert!(saved(&container).next().is_none() && are_all_left_out(&container));
    }
}
