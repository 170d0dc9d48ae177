//! The labels that give the tasks of a service standbys.

use std::time::Duration;

use skep_types::object::Service;
use skep_types::spec::{Labels, MountKind, ServiceMode, ServiceSpec};
use skep_types::standby::{CopyMode, CopyTimes, StandbySettings};
use skep_types::volume::on_node;
use skep_types::volume_record::slot_name;
use skep_units::duration;

use crate::volume::max_tasks;
use crate::{VOLUME_WAIT, shares_volumes, volume_wait};

/// Max tasks of a service with standbys. Each has its own standby, and a host has room for few.
const MAX_TASKS: u64 = 16;
/// Defaults of the times.
const DEFAULT_TIMES: CopyTimes =
    CopyTimes { interval: Duration::from_secs(60), freeze: Duration::from_millis(500), can_grow: true };
const DEFAULT_MAX_AGE: Duration = Duration::from_secs(300);
/// Shortest interval. Each copy syncs the disks of both nodes.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest wait for the node with the volumes. A takeover can last 40 seconds.
const MIN_WAIT: Duration = Duration::from_secs(60);
/// Longest freeze. A database without an answer for longer has failed.
const MAX_FREEZE: Duration = Duration::from_secs(30);

/// Service option: number of nodes with the files of a task's volumes. `2` keeps a standby.
pub const COPIES: &str = "skep.volume.copies";
/// Service option: with `off`, the volumes have periodic copies instead of a journal.
pub const SYNC: &str = "skep.volume.sync";
/// Service option: age that a periodic copy should not exceed.
pub const INTERVAL: &str = "skep.volume.interval";
/// Service option: max time for which containers are frozen for a copy.
pub const FREEZE: &str = "skep.volume.freeze";
/// Service option: max age of a copy with which a standby takes over automatically.
pub const MAX_AGE: &str = "skep.volume.max-age";
/// The options that need a standby.
pub const SETTINGS: [&str; 4] = [SYNC, INTERVAL, FREEZE, MAX_AGE];

/// True if the tasks of a service with these labels have standbys.
#[must_use]
pub fn is_requested(service: &Labels) -> bool {
    service.get(COPIES).is_some_and(|copies| copies.trim() == "2")
}

/// True if a service has standbys, by its labels or by the settings of the swarm.
#[must_use]
pub fn is_wanted(service: &Service) -> bool {
    is_requested(&service.spec.labels) || service.given(COPIES).is_some()
}

/// True if a service is meant to continue on its standby without a command.
#[must_use]
pub fn fails_over(service: &Service) -> bool {
    is_requested(&service.spec.labels) || (service.given(COPIES).is_some() && service.tie().is_none())
}

/// Returns the age that the copies of a service with these labels should not exceed.
#[must_use]
pub fn interval(service: &Labels) -> Duration {
    service.get(INTERVAL).and_then(|text| duration::parse_positive(text).ok()).unwrap_or(DEFAULT_TIMES.interval)
}

/// Checks that each slot has volumes of its own that another node can use.
fn check_volumes(spec: &ServiceSpec) -> Result<(), String> {
    let (ServiceMode::Replicated { .. }, Some(tasks)) = (&spec.mode, max_tasks(spec)) else {
        return Err("only replicated services can have standbys".to_owned());
    };
    // Tasks that share their volumes have one standby.
    let tasks =
        if shares_volumes(&spec.labels) && on_node(&spec.task.container).any(|name| !name.contains("{{")) { 1 } else { tasks };
    if tasks > MAX_TASKS {
        return Err(format!("a service with standbys can have {MAX_TASKS} tasks, not {tasks}"));
    }
    let container = &spec.task.container;
    if on_node(container).next().is_none() {
        return Err("the service has no named volume with files on its node".to_owned());
    }
    for name in on_node(container) {
        let mut mounts = container.mounts.iter().filter(|mount| mount.kind == MountKind::Volume && mount.source == name);
        if mounts.any(|mount| !mount.volume_options.is_empty()) {
            return Err(format!(
                "the options of {name} place its files outside of Skep's directory: if they only bind a directory, deploy it with skep \
                 up. Otherwise, copy the files to a volume without options"
            ));
        }
        let of = |slot, place| slot_name(spec, "", name, slot, place);
        if of(1, "a") != of(1, "b") {
            return Err(format!("the name {name} differs between nodes or tasks: use {{{{.Task.Slot}}}} in it instead"));
        }
        if tasks > 1 && of(1, "a") == of(2, "a") {
            return Err(format!(
                "tasks on several nodes have their own files in {name}: use {{{{.Task.Slot}}}} in the volume's name"
            ));
        }
    }
    Ok(())
}

/// Reads the labels of a service. Returns `None` if its tasks have no standbys.
///
/// # Errors
/// Returns a text that names the wrong label and the correct setting.
pub(crate) fn read(spec: &ServiceSpec) -> Result<Option<StandbySettings>, String> {
    if !is_requested(&spec.labels) {
        return match SETTINGS.into_iter().find(|label| spec.labels.contains_key(*label)) {
            // With `1`, a user has switched the standbys off, and may switch them on again.
            Some(label) if !spec.labels.contains_key(COPIES) => Err(format!("label {label} has no effect without {COPIES}=2")),
            _ => Ok(None),
        };
    }
    check_volumes(spec).map_err(|e| format!("label {COPIES}=2: {e}"))?;
    // The syntax is checked together with the names of all labels.
    let get = |label: &str| spec.labels.get(label).and_then(|text| duration::parse_positive(text).ok());
    let wrong = |label: &str, rule: &str| {
        Err(format!("label {label}={}: the value must be {rule}", spec.labels.get(label).map_or("", String::as_str)))
    };
    let interval = interval(&spec.labels);
    let freeze = get(FREEZE).unwrap_or(DEFAULT_TIMES.freeze);
    if interval < MIN_INTERVAL {
        return wrong(INTERVAL, "at least 1s");
    }
    if freeze > MAX_FREEZE {
        return wrong(FREEZE, "at most 30s");
    }
    if volume_wait(&spec.labels).is_some_and(|wait| wait < MIN_WAIT) {
        return wrong(VOLUME_WAIT, "at least 1m, or the task would start with empty volumes before its standby takes over");
    }
    let max_age = get(MAX_AGE).unwrap_or(DEFAULT_MAX_AGE.max(interval.saturating_mul(2)));
    if max_age <= interval {
        return wrong(MAX_AGE, &format!("longer than {INTERVAL}, which is {}", span(interval)));
    }
    let mode = match spec.labels.get(SYNC).map(|value| value.trim()) {
        Some("off") => CopyMode::Periodic,
        _ if spec.labels.contains_key(INTERVAL) => CopyMode::PreferJournal,
        _ => CopyMode::Journal,
    };
    Ok(Some(StandbySettings { times: CopyTimes { interval, freeze, can_grow: get(FREEZE).is_none() }, max_age, mode }))
}

/// Formats a duration in whole seconds, as in a label.
#[must_use]
pub fn span(time: Duration) -> String {
    duration::format(i64::try_from(time.as_secs()).unwrap_or(i64::MAX).saturating_mul(1_000_000_000))
}
