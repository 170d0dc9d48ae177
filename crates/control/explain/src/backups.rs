//! Scheduled backups of a service: the last one, the next one, and failures.

use serde_json::Value;
use skep_options::backup::{BACKUP, DUMP, TO, ZONE};
use skep_units::date::{Moment, parse};

use crate::protection::{given, option};
use crate::schedule::next_time;
use crate::{ago, text};

/// Returns the backups of a service with their names.
fn items(service: &Value) -> impl Iterator<Item = (&String, &Value)> {
    service.pointer("/Backup/Volumes").and_then(Value::as_object).into_iter().flatten()
}

/// True if a user has stopped a service whose backups need its container.
fn rests(service: &Value) -> bool {
    service.pointer("/Spec/Mode/Replicated/Replicas").is_some_and(|replicas| *replicas == 0)
        && !crate::is_asleep(service)
        && service["Spec"]["Labels"][DUMP].as_str().is_some_and(|command| !command.trim().is_empty())
}

/// True if a backup failed or is too old.
pub(crate) fn has_failed(service: &Value) -> bool {
    !rests(service) && items(service).any(|(_, item)| item["Failure"].is_object() || item["IsOverdue"] == true)
}

/// Describes the last backup of a volume, and what went wrong since then.
fn line(name: &str, item: &Value, now: Moment) -> String {
    let last = match text(item, "/Last/Time") {
        "" => "there is none yet".to_owned(),
        time => format!("the last one is from {}", ago(time, now)),
    };
    let next = text(item, "/NextAttempt");
    let state = match (text(item, "/Failure/Error"), item["StartedAt"].is_string()) {
        ("", true) => "; one is being made".to_owned(),
        ("", false) if item["DueAt"].is_string() && name.ends_with(".dump") => {
            "; the next one waits for a running task or its target".to_owned()
        }
        ("", false) if item["DueAt"].is_string() => "; the next one waits for its node or its target".to_owned(),
        ("", false) if item["IsUnchanged"] == true => ", and no task has run since".to_owned(),
        ("", false) => item["Warning"].as_str().map(|warning| format!(", but {warning}")).unwrap_or_default(),
        (error, is_working) => {
            let again = match parse(next).map(|next| next - now) {
                _ if is_working => "; trying again".to_owned(),
                Some(wait) if wait > 0 => format!("; trying again in {}", skep_units::date::span(wait).to_lowercase()),
                _ if item["DueAt"].is_string() => "; trying again".to_owned(),
                _ => String::new(),
            };
            format!(". The last attempt failed {}: {error}{again}", ago(text(item, "/Failure/Time"), now))
        }
    };
    format!("  Backup of {name}: {last}{state}")
}

/// Returns what the containers of a service can write to and its backups do not contain. With a dump, the user has chosen the
/// content.
#[must_use]
pub fn not_backed_up(service: &Value) -> Vec<String> {
    let has = |label: &str| option(service, label).is_some_and(|value| !value.trim().is_empty());
    if !has(BACKUP) || has(DUMP) {
        return Vec::new();
    }
    let mounts = service.pointer("/Spec/TaskTemplate/ContainerSpec/Mounts").and_then(Value::as_array).into_iter().flatten();
    mounts.filter(|mount| mount["ReadOnly"] != true).filter_map(uncovered).collect()
}

/// Describes a mount that backups do not contain, with the remedy.
fn uncovered(mount: &Value) -> Option<String> {
    let (source, target) = (text(mount, "/Source"), text(mount, "/Target"));
    let driver = &mount["VolumeOptions"]["DriverConfig"];
    let has_options = driver["Options"].as_object().is_some_and(|options| !options.is_empty());
    // Sockets, devices and the files of the kernel have no data that a backup could restore.
    let is_special = source.ends_with(".sock")
        || ["/dev", "/proc", "/sys", "/run", "/var/run"].iter().any(|top| std::path::Path::new(source).starts_with(top));
    let cause = match text(mount, "/Type") {
        "bind" if !is_special => format!("is a bind mount of {source}: use a named volume, or mount it read-only"),
        "volume" if source.is_empty() => "is a volume without a name: give it one".to_owned(),
        "volume" if text(driver, "/Options/type") == "tmpfs" => return None,
        "volume" if has_options || !matches!(text(driver, "/Name"), "" | "local") => {
            format!("is the volume {source}, whose driver or options place its files elsewhere: back them up there")
        }
        _ => return None,
    };
    Some(format!("{target} {cause}"))
}

/// Says that a service has no backup until its first time. An empty volume may be about to be restored, and its backup would become the latest
/// one.
#[must_use]
pub fn first_backup(service: &Value) -> Option<String> {
    let mounts = service.pointer("/Spec/TaskTemplate/ContainerSpec/Mounts")?.as_array()?;
    let is_backed_up = |mount: &&Value| mount["Type"] == "volume" && mount["ReadOnly"] != true && uncovered(mount).is_none();
    let volume = mounts.iter().filter(is_backed_up).map(|mount| text(mount, "/Source")).find(|name| !name.contains("{{"))?;
    // The managers make the first backup for the settings of the swarm without a request.
    let is_protected = [BACKUP, TO].iter().any(|label| given(service, label).is_some());
    let is_waiting = !is_protected && service["Backup"].is_object() && items(service).next().is_none();
    is_waiting
        .then(|| format!("{volume} has no backup before the first scheduled one. To make one now: skep volume backup {volume}"))
}

/// Returns the lines about the backups of a service. There are none for services without a schedule for them.
pub(crate) fn lines(service: &Value, now: Moment) -> Vec<String> {
    if !service["Backup"].is_object() {
        return Vec::new();
    }
    let mut lines: Vec<String> = items(service).map(|(name, item)| line(name, item, now)).collect();
    lines.extend(not_backed_up(service).iter().map(|text| format!("  Not in the backups: {text}")));
    lines.extend(first_backup(service).map(|text| format!("  {text}")));
    let zone = option(service, ZONE).unwrap_or("UTC");
    // After a failure, the next attempt has its own time.
    if items(service).next().is_none() || items(service).any(|(_, item)| item["NextAttempt"].is_null()) {
        lines.extend(next_time(text(service, "/Backup/NextRun"), zone, now).map(|next| format!("  Next backup {next}")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn writable_mounts_outside_of_the_backups_are_named() {
        let options = |kind: &str| json!({"DriverConfig": {"Options": {"type": kind, "device": "x"}}});
        let mounts = json!([
            {"Type": "volume", "Source": "pg", "Target": "/pg"},
            {"Type": "bind", "Source": "/srv/uploads", "Target": "/uploads"},
            {"Type": "bind", "Source": "/etc/app", "Target": "/config", "ReadOnly": true},
            {"Type": "bind", "Source": "/var/run/docker.sock", "Target": "/socket"},
            {"Type": "volume", "Target": "/anonymous"},
            {"Type": "volume", "Source": "nas", "Target": "/nas", "VolumeOptions": options("nfs")},
            {"Type": "volume", "Source": "memory", "Target": "/memory", "VolumeOptions": options("tmpfs")},
            {"Type": "tmpfs", "Target": "/tmp"},
        ]);
        let mut spec = json!({"Labels": {BACKUP: "@daily"}, "TaskTemplate": {"ContainerSpec": {"Mounts": mounts}}});
        let found = not_backed_up(&json!({"Spec": spec}));
        let targets: Vec<&str> = found.iter().filter_map(|text| text.split(' ').next()).collect();
        assert_eq!(targets, ["/uploads", "/anonymous", "/nas"]);
        let why = lines(&json!({"Spec": spec, "Backup": {}}), 0);
        assert!(why[0].starts_with("  Not in the backups: /uploads is a bind mount of /srv/uploads"), "{why:?}");
        assert!(why[3].ends_with("To make one now: skep volume backup pg"), "{why:?}");
        assert_eq!(first_backup(&json!({"Spec": spec, "Backup": {"Volumes": {"pg": {}}}})), None);
        assert_eq!(first_backup(&json!({"Spec": spec, "Protection": {"Labels": {TO: "/nas"}}, "Backup": {}})), None);
        spec["Labels"][DUMP] = "pg_dump".into();
        assert_eq!(not_backed_up(&json!({"Spec": spec})), [""; 0]);
    }

    #[test]
    fn age_of_the_last_backup_and_failures_are_described() {
        let now = parse("2026-12-19T15:00:00Z").expect("valid");
        let service = |item: Value, replicas: u64| {
            let backup = json!({"NextRun": "2026-12-20T03:00:00Z", "Volumes": {"pg": item}});
            json!({"Spec": {"Name": "db", "Mode": {"Replicated": {"Replicas": replicas}}}, "Backup": backup})
        };
        let first = |item: Value| lines(&service(item, 1), now)[0].clone();
        let last = json!({"Time": "2026-12-19T03:00:00Z"});
        let fine = service(json!({"Last": last}), 1);
        let expected = ["  Backup of pg: the last one is from 12 hours ago", "  Next backup at 03:00 UTC, in 12 hours"];
        assert_eq!(lines(&fine, now), expected);
        assert!(!has_failed(&fine));
        assert_eq!(first(json!({"StartedAt": "x", "DueAt": "x"})), "  Backup of pg: there is none yet; one is being made");
        let failure = json!({"Time": "2026-12-19T14:58:00Z", "Error": "node1: full"});
        let failed = json!({"Last": last, "Failure": failure, "DueAt": "x", "NextAttempt": "2026-12-19T15:05:00Z"});
        assert_eq!(lines(&service(failed.clone(), 1), now).len(), 1);
        assert_eq!(
            first(failed.clone()),
            "  Backup of pg: the last one is from 12 hours ago. The last attempt failed 2 minutes ago: node1: full; trying again in 5 minutes"
        );
        let mut stopped = service(failed.clone(), 0);
        assert!(has_failed(&service(failed, 1)) && has_failed(&stopped));
        stopped["Spec"]["Labels"] = json!({DUMP: "pg_dump"});
        assert!(!has_failed(&stopped));
        assert!(
            first(json!({"Last": last, "Warning": "its command has printed: x"}))
                .ends_with("ago, but its command has printed: x")
        );
        assert_eq!(lines(&json!({"Spec": {"Name": "web"}}), now), [""; 0]);
    }
}
