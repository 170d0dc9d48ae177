//! The names of labels, their check, and the options that consist of one label.

use std::net::Ipv4Addr;
use std::time::Duration;

use skep_types::spec::{Labels, RestartCondition, RestartPolicy, ServiceSpec, TaskSpec};
use skep_types::stack::SHARED_PATHS_LABEL;
use skep_types::{Time, userns};

use crate::table::LABELS;
use crate::{backup, hosts, spelling, standby, value};

/// Prefix of all options.
const PREFIX: &str = "skep.";
/// Precedes [`PREFIX`] in the labels that Skep sets itself, and in [`SHARED_PATHS_LABEL`].
const DOMAIN: &str = "com.";
/// Service option: the restart delay doubles with each consecutive crash, up to this duration.
pub const BACKOFF: &str = "skep.restart.backoff";
/// Service option: an update fails if its new tasks are not running within this time.
pub const DEADLINE: &str = "skep.update.deadline";
/// Service option: with the value `local`, nodes that run tasks of the service forward requests to published ports only
/// to these tasks.
pub const PREFER: &str = "skep.mesh.prefer";
/// Service option: with the value `on`, tasks move to nodes that have fewer of them, for example after a node has returned.
pub const REBALANCE: &str = "skep.rebalance";
/// Service option: with the value `off`, a proof of its backups only restores the files.
pub const PROOF: &str = "skep.proof";
/// Service option: with the value `auto`, each task has a user namespace.
pub const USERNS: &str = "skep.userns";
/// Service option: with the value `busy`, tasks whose health command ends with code 2 are the last to stop.
pub const STOP_LAST: &str = "skep.stop.last";
/// Service option: times at which a job runs, such as `0 3 * * *`.
pub const SCHEDULE: &str = "skep.schedule";
/// Service option: time zone of the schedule.
pub const SCHEDULE_ZONE: &str = "skep.schedule.zone";
/// Service option: what happens if a job is due while its previous run is still active.
pub const SCHEDULE_OVERLAP: &str = "skep.schedule.overlap";
/// Service option: how late a missed run may still start.
pub const SCHEDULE_LATE: &str = "skep.schedule.late";
/// Service option: range of a delay that is fixed for each job.
pub const SCHEDULE_SPREAD: &str = "skep.schedule.spread";
/// Service option: time after which a run is stopped.
pub const SCHEDULE_TIMEOUT: &str = "skep.schedule.timeout";
/// Service option: the job runs when these jobs have succeeded.
pub const SCHEDULE_AFTER: &str = "skep.schedule.after";
/// Service option: no run starts automatically.
pub const SCHEDULE_PAUSE: &str = "skep.schedule.pause";
/// Start of the options that let the number of tasks follow the load.
pub const SCALE: &str = "skep.scale.";
/// Service option: maximum number of tasks, which enables autoscaling.
pub const SCALE_MAX: &str = "skep.scale.max";
/// Service option: minimum number of tasks.
pub const SCALE_MIN: &str = "skep.scale.min";
/// Service option: target for the CPU usage of a task.
pub const SCALE_CPU: &str = "skep.scale.cpu";
/// Service option: target for the memory usage of a task.
pub const SCALE_MEMORY: &str = "skep.scale.memory";
/// Service option: target for the open TCP connections of a task.
pub const SCALE_CONNECTIONS: &str = "skep.scale.connections";
/// Service option: target for the new TCP connections of a task per second.
pub const SCALE_ACCEPTS: &str = "skep.scale.accepts";
/// Service option: source of a number for the whole service: a URL, or a command that runs in a task.
pub const SCALE_VALUE: &str = "skep.scale.value";
/// Service option: share of that number that one task can handle.
pub const SCALE_EACH: &str = "skep.scale.each";
/// Service option: time without work after which no task is left.
pub const SCALE_IDLE: &str = "skep.scale.idle";
/// Service option: how long fewer tasks must be sufficient before any are removed.
pub const SCALE_HOLD: &str = "skep.scale.hold";
/// Service option: with the value `watch`, autoscaling only reports what it would do.
pub const SCALE_MODE: &str = "skep.scale.mode";
/// Service option: how long a task waits for the node with the files of its volumes before it starts elsewhere with empty ones.
pub const VOLUME_WAIT: &str = "skep.volume.wait";
/// Service option: command that runs in the container before a task stops because its volumes move to another node.
pub const VOLUME_BEFORE: &str = "skep.volume.before";
/// Service option: all tasks use the same files of their volumes, and therefore run on one node.
pub const VOLUME_SHARED: &str = "skep.volume.shared";
/// Service option: the name of the main service, beside whose tasks those of this service run.
pub const GROUP: &str = "skep.group";
/// Option of services, networks, secrets and configs: the time at which the managers remove the object. Objects of a stack end together.
pub const EXPIRES: &str = "skep.expires";
/// Node option: with the value `update`, draining the node replaces tasks according to the update order and parallelism
/// of their services. With `return`, tasks with volumes on the node wait for it.
pub const DRAIN: &str = "skep.drain";
/// Node option: the address at which visitors reach the node.
pub const ADDRESS: &str = "skep.address";
/// All options of nodes.
const OF_NODES: [&str; 2] = [ADDRESS, DRAIN];

/// Returns the maximum restart delay if the delay grows with each crash. `None` if it is constant.
#[must_use]
pub fn backoff(service: &Labels) -> Option<Duration> {
    value(service, BACKOFF).and_then(|v| duration(&v))
}

/// Returns the time that an update may take without progress. `None` if it is unlimited.
#[must_use]
pub fn deadline(service: &Labels) -> Option<Duration> {
    value(service, DEADLINE).and_then(|v| duration(&v))
}

/// Returns true if nodes that run tasks of the service forward requests to published ports only to these tasks.
#[must_use]
pub fn prefers_local(service: &Labels) -> bool {
    value(service, PREFER).is_some_and(|v| v == "local")
}

/// Returns true if tasks of the service move to nodes that have fewer of them.
#[must_use]
pub fn rebalances(service: &Labels) -> bool {
    value(service, REBALANCE).is_some_and(|v| v == "on")
}

/// Returns true if busy tasks are the last to stop when the service scales in.
#[must_use]
pub fn stops_busy_last(service: &Labels) -> bool {
    value(service, STOP_LAST).is_some_and(|v| v == "busy")
}

/// Returns the name of the main service, if this one is a member of its group.
#[must_use]
pub fn main_service(spec: &ServiceSpec) -> Option<&str> {
    spec.labels.get(GROUP).map(|name| name.trim()).filter(|name| *name != spec.name)
}

/// Returns true if this value of [`VOLUME_SHARED`] lets all tasks of a service use the same files.
#[must_use]
pub fn is_shared(text: &str) -> bool {
    spelling::of(VOLUME_SHARED, text) == "true"
}

/// Returns true if all tasks of the service use the same files of their volumes.
#[must_use]
pub fn shares_volumes(service: &Labels) -> bool {
    service.get(VOLUME_SHARED).is_some_and(|text| is_shared(text))
}

/// Returns true if the service may have no task while it has no work.
#[must_use]
pub fn scales_to_zero(service: &Labels) -> bool {
    value(service, SCALE_MIN).is_some_and(|v| v == "0")
}

/// Returns the address of a node for visitors, if the user has named it.
#[must_use]
pub fn address(node: &Labels) -> Option<Ipv4Addr> {
    node.get(ADDRESS)?.trim().parse().ok()
}

/// Returns true if draining the node respects the update order of the services.
#[must_use]
pub fn drains_by_update(node: &Labels) -> bool {
    node.get(DRAIN).is_some_and(|v| v == "update")
}

/// Returns true if the node will return after it was drained, so that tasks with volumes wait for it.
#[must_use]
pub fn returns_after_drain(node: &Labels) -> bool {
    node.get(DRAIN).is_some_and(|v| v == "return")
}

/// Returns the time after which the label [`VOLUME_WAIT`] lets a task start without the files of its volumes. A stored value that this
/// release cannot read sets no limit.
#[must_use]
pub fn volume_wait(service: &Labels) -> Option<Duration> {
    skep_units::duration::parse_positive(&value(service, VOLUME_WAIT)?).ok()
}

/// Returns the time at which an object is removed. `None` if it stays.
#[must_use]
pub fn expires(labels: &Labels) -> Option<Time> {
    let nanoseconds = skep_units::date::parse(labels.get(EXPIRES)?)?;
    i64::try_from(nanoseconds).ok().map(Time)
}

/// Lets an earlier spec of a service end at the time of the current one: a rollback must not shorten a preview.
pub fn keep_end(current: &Labels, restored: &mut Labels) {
    match current.get(EXPIRES) {
        Some(end) => drop(restored.insert(EXPIRES.to_owned(), end.clone())),
        None => drop(restored.remove(EXPIRES)),
    }
}

/// Returns true if this value of [`SCHEDULE_PAUSE`] stops the schedule of a job.
#[must_use]
pub fn is_pause(text: &str) -> bool {
    spelling::of(SCHEDULE_PAUSE, text) == "true"
}

/// Returns true if this value of [`SCALE_MODE`] lets autoscaling only report what it would do.
#[must_use]
pub fn is_watch(text: &str) -> bool {
    spelling::of(SCALE_MODE, text) == "watch"
}

/// The labels that give a job a schedule.
pub const TRIGGERS: [&str; 2] = [SCHEDULE, SCHEDULE_AFTER];

/// Returns true if the service is a job that runs at certain times, or after other jobs.
#[must_use]
pub fn has_schedule(service: &Labels) -> bool {
    TRIGGERS.iter().any(|label| service.contains_key(*label))
}

/// Returns the policy for a program that has failed. By default, a job with a schedule runs once, as under cron: it may have done a part
/// of its work.
#[must_use]
pub fn restart_policy(service: &Labels, task: &TaskSpec) -> RestartPolicy {
    let condition = if has_schedule(service) { RestartCondition::None } else { RestartCondition::Any };
    task.restart.clone().unwrap_or(RestartPolicy { condition, ..RestartPolicy::default() })
}

/// Returns true if the service is a job that runs after other jobs.
#[must_use]
pub fn follows_jobs(service: &Labels) -> bool {
    service.contains_key(SCHEDULE_AFTER)
}

/// Checks the options among a service's labels. The values of schedules and backups are checked when the next run is calculated, and
/// those of autoscaling together with the resources of the tasks.
///
/// # Errors
/// Returns a text that names the first invalid option and the permitted values.
pub fn check_service(labels: &Labels) -> Result<(), String> {
    hosts::read(labels)?;
    check_values(labels)
}

/// Checks the names of all options, and the values that belong to no group.
pub(crate) fn check_values(labels: &Labels) -> Result<(), String> {
    let known: Vec<&str> = LABELS.iter().map(|label| label.name).filter(|name| !OF_NODES.contains(name)).collect();
    check(labels, "service", &known, |key, v| match key {
        SHARED_PATHS_LABEL => Ok(()),
        PREFER => matches!(v, "local" | "any").then_some(()).ok_or("local or any"),
        EXPIRES => expires(labels).map(drop).ok_or("a time such as 2026-12-23T21:00:00Z"),
        VOLUME_WAIT if v == "forever" || skep_units::duration::parse_positive(v).is_ok() => Ok(()),
        VOLUME_WAIT => Err("a duration such as 10m, 0 or forever"),
        VOLUME_BEFORE => (!v.trim().is_empty()).then_some(()).ok_or("a command such as psql -c CHECKPOINT"),
        VOLUME_SHARED => matches!(v, "true" | "false").then_some(()).ok_or("true or false"),
        GROUP => (!v.trim().is_empty()).then_some(()).ok_or("the name of a service"),
        standby::SYNC => matches!(v.trim(), "on" | "off").then_some(()).ok_or("on or off"),
        standby::COPIES => matches!(v.trim(), "1" | "2").then_some(()).ok_or("2 for a standby, or 1"),
        USERNS => (v == "host" || userns::size(v).is_some()).then_some(()).ok_or(userns::MODES),
        STOP_LAST => (v == "busy").then_some(()).ok_or("busy"),
        REBALANCE | PROOF => matches!(v, "on" | "off").then_some(()).ok_or("on or off"),
        _ if [SCHEDULE, SCALE, hosts::HOST, backup::BACKUP].into_iter().any(|start| key.starts_with(start)) => Ok(()),
        _ => duration(v).map(drop).ok_or("a duration above zero, such as 90s or 1h30m"),
    })
}

/// Checks the options among a node's labels.
///
/// # Errors
/// Returns a text that names the first invalid option and the permitted values.
pub fn check_node(labels: &Labels) -> Result<(), String> {
    check(labels, "node", &OF_NODES, |key, v| match key {
        ADDRESS => address(labels).map(drop).ok_or("an IPv4 address such as 203.0.113.11"),
        _ => matches!(v, "update" | "at-once" | "return").then_some(()).ok_or("update, at-once or return"),
    })
}

fn check(
    labels: &Labels,
    of: &str,
    known: &[&str],
    fits: impl Fn(&str, &str) -> Result<(), &'static str>,
) -> Result<(), String> {
    for (key, value) in labels {
        if known.contains(&key.as_str()) {
            fits(key, &spelling::of(key, value))
                .map_err(|expected| format!("label {key}={value}: the value must be {expected}"))?;
        } else if key.starts_with(PREFIX) {
            return Err(match meant_option(key, known) {
                Some(meant) => format!("unknown {of} label {key}: did you mean {meant}?"),
                None => format!("unknown {of} label {key}: supported {}", supported(key, known)),
            });
        } else if let Some(meant) = meant_option(key, known) {
            return Err(format!("unknown {of} label {key:?}: did you mean {meant}?"));
        }
    }
    Ok(())
}

/// Returns the option that a misspelled label stands for. Names such as `skep_version` are free for other uses, so with
/// another separator than the dot, only an otherwise exact name counts.
fn meant_option<'a>(key: &str, known: &[&'a str]) -> Option<&'a str> {
    let key = key.trim().to_ascii_lowercase();
    let closest = |key: &str| skep_units::closest(key, known.iter().copied());
    if key.starts_with(PREFIX) {
        return closest(&key).or_else(|| closest(&format!("{DOMAIN}{key}")));
    }
    if let Some(short) = key.strip_prefix(DOMAIN).filter(|short| short.starts_with(PREFIX)) {
        // Skep's own labels must not be taken for typos of options.
        return closest(&key).or_else(|| known.iter().copied().find(|known| *known == short));
    }
    let with_dots = |key: &str| key.replace(['_', '-', '/', ':'], ".");
    let key = Some(with_dots(&key)).filter(|key| key.starts_with(PREFIX))?;
    known.iter().copied().find(|known| with_dots(known) == key)
}

/// Returns the labels without those that the object already has with a misspelled prefix. Earlier releases accepted them, and they must not
/// prevent an update. `old` are the labels before the update.
#[must_use]
pub fn without_kept(labels: &Labels, old: &Labels) -> Labels {
    let is_checked = |(key, value): &(&String, &String)| {
        // Other labels can give an option its meaning, as those of Traefik do.
        let lower = key.trim().to_ascii_lowercase();
        let short = lower.strip_prefix(DOMAIN).unwrap_or(&lower);
        let may_be_misspelled = !key.starts_with(PREFIX) && short.starts_with(PREFIX.trim_end_matches('.'));
        !may_be_misspelled || old.get(*key) != Some(value)
    };
    labels.iter().filter(is_checked).map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// Returns the error for a label of a service that has no effect, because its prefix is misspelled.
#[must_use]
pub fn misspelled(key: &str) -> Option<String> {
    if key.starts_with(PREFIX) {
        return None;
    }
    check_service(&[(key.to_owned(), String::new())].into()).err()
}

/// Lists the known labels of the same group as an unknown one, such as `skep.scale`, or all if there is no such group.
fn supported(key: &str, known: &[&str]) -> String {
    let known: Vec<&str> = known.iter().copied().filter(|known| known.starts_with(PREFIX)).collect();
    let group = |key: &str| key.split('.').nth(1).map(str::to_owned);
    let related: Vec<&str> = known.iter().copied().filter(|known| group(known) == group(key)).collect();
    match related.as_slice() {
        [] => format!("labels that begin with {PREFIX} are {}", known.join(", ")),
        [one] => format!("is {one}"),
        all => format!("are {}", all.join(", ")),
    }
}

/// Parses a duration that is longer than zero.
fn duration(text: &str) -> Option<Duration> {
    skep_units::duration::parse_positive(text).ok().filter(|duration| !duration.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(key: &str, value: &str) -> Labels {
        [(key.to_owned(), value.to_owned())].into()
    }

    #[test]
    fn options_are_parsed_or_rejected_by_name() {
        for (text, seconds) in [("90s", 90.0), ("1h30m", 5_400.0), ("1500ms", 1.5), ("2m0s", 120.0)] {
            assert_eq!(backoff(&one(BACKOFF, text)), Some(Duration::from_secs_f64(seconds)), "{text}");
            assert!(check_service(&one(DEADLINE, text)).is_ok());
        }
        for bad in ["", "0s", "5", "s", "-1s", "1y", "99999999999999h", "5sm"] {
            let refused = check_service(&one(DEADLINE, bad)).expect_err(bad);
            assert!(
                refused.starts_with(&format!("label skep.update.deadline={bad}: the value must be a duration")),
                "{refused}"
            );
            assert_eq!(deadline(&one(DEADLINE, bad)), None);
        }
        assert!(drains_by_update(&one(DRAIN, "update")) && !drains_by_update(&one(DRAIN, "at-once")));
        assert!(check_node(&one(DRAIN, "at-once")).is_ok() && check_node(&one(DRAIN, "slow")).is_err());
        assert!(check_node(&one(ADDRESS, "203.0.113.11")).is_ok() && check_node(&one(ADDRESS, "a.test")).is_err());
        let refused = check_service(&one("skep.drain", "update")).expect_err("of nodes only");
        assert!(refused.contains("skep.restart.backoff, skep.scale.accepts"), "{refused}");
        for (misspelt, similar) in [("skep.scale.cpus", "skep.scale.cpu"), ("skep.shedule", "skep.schedule")] {
            let refused = check_service(&one(misspelt, "1")).expect_err(misspelt);
            assert_eq!(refused, format!("unknown service label {misspelt}: did you mean {similar}?"));
        }
        for (unknown, supported) in [
            ("skep.restart", "supported is skep.restart.backoff"),
            (
                "skep.volume",
                "supported are skep.volume.before, skep.volume.copies, skep.volume.freeze, skep.volume.interval, skep.volume.max-age, skep.volume.shared, skep.volume.sync, skep.volume.wait",
            ),
        ] {
            let refused = check_service(&one(unknown, "1")).expect_err(unknown);
            assert_eq!(refused, format!("unknown service label {unknown}: {supported}"));
        }
        assert!(prefers_local(&one(PREFER, "local")) && !prefers_local(&one(PREFER, "any")));
        assert!(check_service(&one(PREFER, "any")).is_ok() && check_service(&one(PREFER, "near")).is_err());
        assert!(rebalances(&one(REBALANCE, "on")) && !rebalances(&one(REBALANCE, "off")));
        assert!(check_service(&one(REBALANCE, "off")).is_ok() && check_service(&one(REBALANCE, "maybe")).is_err());
        assert!(check_service(&one("com.example.skep.x", "y")).is_ok());
    }

    #[test]
    fn restored_spec_keeps_the_current_end() {
        let (first, second) = (one(EXPIRES, "1970-01-01T00:00:01Z"), one(EXPIRES, "1970-01-01T00:00:02Z"));
        assert_eq!((check_service(&first), expires(&first)), (Ok(()), Some(Time(1_000_000_000))));
        for (current, restored) in [(&second, &first), (&second, &Labels::new()), (&Labels::new(), &first)] {
            let mut labels = restored.clone();
            keep_end(current, &mut labels);
            assert_eq!(labels, *current);
        }
        let refused = check_service(&one(EXPIRES, "3d")).expect_err("no time");
        assert_eq!(refused, "label skep.expires=3d: the value must be a time such as 2026-12-23T21:00:00Z");
        assert_eq!(expires(&one(EXPIRES, "9999-01-01T00:00:00Z")), None, "beyond the range of times");
    }

    #[test]
    fn tasks_wait_for_their_volumes_as_long_as_the_label_says() {
        let minutes = |count: u64| Some(Duration::from_secs(count * 60));
        assert_eq!(volume_wait(&Labels::new()), None);
        for (text, expected) in [("0", minutes(0)), ("0s", minutes(0)), ("10m", minutes(10)), ("forever", None)] {
            let labels = one(VOLUME_WAIT, text);
            assert_eq!((check_service(&labels), volume_wait(&labels)), (Ok(()), expected), "{text}");
        }
        for bad in ["", "-1s", "5", "never", "1y"] {
            assert_eq!(volume_wait(&one(VOLUME_WAIT, bad)), None, "{bad}");
            let refused = check_service(&one(VOLUME_WAIT, bad)).expect_err(bad);
            let expected = format!("label skep.volume.wait={bad}: the value must be a duration such as 10m, 0 or forever");
            assert_eq!(refused, expected);
        }
        assert!(returns_after_drain(&one(DRAIN, "return")) && check_node(&one(DRAIN, "return")).is_ok());
    }

    #[test]
    fn labels_with_and_without_the_domain_name_each_other() {
        for (key, meant) in [
            ("com.skep.shared-path", SHARED_PATHS_LABEL),
            ("com.skep.shared_paths", SHARED_PATHS_LABEL),
            ("skep.shared-paths", SHARED_PATHS_LABEL),
            ("skep.shared-path", SHARED_PATHS_LABEL),
            ("com.skep.host", hosts::HOST),
        ] {
            let refused = check_service(&one(key, "/x")).expect_err(key);
            assert!(refused.ends_with(&format!(": did you mean {meant}?")), "{refused}");
        }
        let stored = one("com.skep.shared-path", "/x");
        assert_eq!(without_kept(&stored, &stored), Labels::new());
        for key in [SHARED_PATHS_LABEL, "com.skep.stopped", "com.skep.braces", "com.skep.protect", "com.skep.swarm-host"] {
            assert_eq!(check_service(&one(key, "/x")), Ok(()), "{key}");
        }
    }

    #[test]
    fn misspelled_prefixes_are_rejected_unless_the_object_has_them() {
        for key in
            ["Skep.host.allow", "SKEP.HOST.ALLOW", " skep.host.allow", "skep_host_allow", "skep-host-allow", "Skep.host.alow"]
        {
            let labels = one(key, "10.0.0.0/8");
            let expected = format!("unknown service label {key:?}: did you mean skep.host.allow?");
            assert_eq!((check_service(&labels), misspelled(key)), (Err(expected.clone()), Some(expected)));
            assert_eq!(without_kept(&labels, &labels), Labels::new());
            assert_eq!(without_kept(&labels, &one(key, "other")), labels);
        }
        assert!(misspelled("SKEP_VOLUME_MAX_AGE").is_some() && check_node(&one("Skep.drain", "update")).is_err());
        for key in ["skep_version", "skep-test", "skeptic.host", "com.skep.preview", "skep", "", DEADLINE] {
            assert_eq!(misspelled(key), None, "{key}");
        }
        let traefik = one("traefik.enable", "true");
        assert_eq!(without_kept(&traefik, &traefik), traefik);
        assert_eq!(without_kept(&one(DEADLINE, "x"), &one(DEADLINE, "x")), one(DEADLINE, "x"));
    }
}
