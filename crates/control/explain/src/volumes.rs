//! Volumes whose files stay behind when the tasks of a node move elsewhere. A database then starts with an empty volume.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_options::SCALE_MAX;
use skep_options::backup::{BACKUP, DUMP};
use skep_own_api::forecast::{Forecast, TaskEffect};
use skep_types::reason::Wait;
use skep_types::spec::ServiceSpec;
use skep_types::volume::is_on_disk;
use skep_types::volume_record::slot_name;
use skep_units::date::Moment;

use crate::protection::option;
use crate::scale::clock;
use crate::{Names, is_active, name, text};

/// Max tasks whose other files are named.
const MAX_TASKS: usize = 5;
/// A day in nanoseconds.
const DAY: Moment = 86_400_000_000_000;

/// Returns the named volumes of a task's or service's template whose files are on the disk of one node. Anonymous volumes are new for
/// every task.
#[must_use]
pub fn local_volumes(template: &Value) -> Vec<&str> {
    let mounts = template["ContainerSpec"]["Mounts"].as_array().into_iter().flatten();
    let is_local = |mount: &&Value| {
        let driver = &mount["VolumeOptions"]["DriverConfig"];
        mount["Type"] == "volume"
            && is_on_disk(text(driver, "/Name"), text(driver, "/Options/type"))
            && !text(mount, "/Source").is_empty()
    };
    let mut seen = std::collections::BTreeSet::new();
    mounts.filter(is_local).map(|mount| text(mount, "/Source")).filter(|name| seen.insert(*name)).collect()
}

/// True if each task of a service has a volume whose name stands for the same files on every node.
#[must_use]
pub fn has_own_volume(spec: &Value) -> bool {
    let max = spec["Labels"][SCALE_MAX].as_str().and_then(|max| max.trim().parse().ok());
    let tasks = max.max(spec["Mode"]["Replicated"]["Replicas"].as_u64()).unwrap_or(1);
    let is_global = ["Global", "GlobalJob"].iter().any(|global| spec["Mode"].get(global).is_some());
    let is_shared = spec["Labels"][skep_options::VOLUME_SHARED].as_str().is_some_and(skep_options::is_shared);
    !is_global && local_volumes(&spec["TaskTemplate"]).iter().any(|name| tasks <= 1 || is_shared || name.contains(".Task.Slot"))
}

/// Returns what follows the wait of a task, and how to change it.
pub(crate) fn next_step(wait: Wait, service: &str) -> String {
    let (effect, value) = match wait == Wait::VolumesOrTimeout {
        true => ("Then it starts elsewhere with an empty volume. To prevent this", "forever"),
        false => ("To start it elsewhere with an empty volume instead", "0"),
    };
    format!("    {effect}: skep service update --label-add skep.volume.wait={value} {service}")
}

/// Returns the line with a command that ends the wait of a task. `None` for a remedy of a later release.
pub(crate) fn remedy(remedy: &Value, service: &Value, names: &Names) -> Option<String> {
    let (volume, node) = (text(remedy, "/Volume"), names.node(text(remedy, "/NodeID")));
    let flag = |field: &str, flag: &'static str| if remedy[field] == true { flag } else { "" };
    let line = match text(remedy, "/Kind") {
        // The move has a line of its own.
        "follow" if !matches!(text(service, "/VolumeMove/Step"), "" | "done" | "cancelled") => return None,
        "follow" => format!("The managers move {volume} to {node}, and the task starts there."),
        "activate" => format!("To let {node} run it: skep node update --availability active {node}"),
        "move" => {
            let aside = flag("Replace", ", and put its own files aside for a day");
            format!("To move the files to {node}{aside}: skep volume move{} {volume} {node}", flag("Replace", " --replace"))
        }
        "use-standby" => format!(
            "To continue with the copy on {node}, without the later changes: skep volume use {volume} {node} --accept-age any"
        ),
        "restore" => format!("To continue on {node} with the last backup: skep volume restore --node {node} {volume}"),
        "use" if remedy["Empty"] == true => {
            format!("To start on {node} with empty volumes where it has none: skep volume use --empty {volume} {node}")
        }
        "use" if remedy["IsNewest"] == true => {
            format!("To continue with the newest files in the swarm, on {node}: skep volume use {volume} {node}")
        }
        "use" => format!("To continue with the files that {node} has, which may be old: skep volume use {volume} {node}"),
        "remove-constraint" => {
            let (service, constraint) = (text(remedy, "/Service"), text(remedy, "/Constraint").replace('\'', "'\\''"));
            format!("To remove the constraint that is in the way: skep service update --constraint-rm '{constraint}' {service}")
        }
        _ => return None,
    };
    Some(format!("    {line}"))
}

/// Returns the way to backups that the managers do not know, because the service was created after them. A user must see it before the
/// remedies that give up the files.
pub(crate) fn earlier_backups(remedies: &[Value], service: &Value) -> Option<String> {
    let has_backups = option(service, BACKUP).is_some() && option(service, DUMP).is_none();
    let volume = text(remedies.first().filter(|first| has_backups && first["Kind"] == "use")?, "/Volume");
    Some(format!(
        "    Earlier backups may exist. skep volume backups {volume} lists them, and skep volume restore {volume} uses the last one."
    ))
}

/// Returns the way to the copy of a standby that has ended, for example with `stack stop`. Only its node knows about it, and it is usually
/// newer than the last backup.
pub(crate) fn kept_copy(remedies: &[Value], service: &Value) -> Option<String> {
    let is_incomplete = crate::standby::rows(service, "Standbys").any(|standby| standby["State"] == "outdated");
    let has_ended = crate::standby::is_requested(service) && (service["Standbys"].is_null() || is_incomplete);
    let gives_up_files = |first: &&Value| has_ended && matches!(text(first, "/Kind"), "restore" | "use");
    let volume = text(remedies.first().filter(gives_up_files)?, "/Volume");
    Some(format!(
        "    A standby that has ended keeps its copy for a day. If skep volume ls --swarm lists one, skep volume restore --kept ID \
         {volume} uses it."
    ))
}

/// Describes a move of a service's volumes that is in progress, or that was cancelled during the last day.
pub(crate) fn moving(service: &Value, runs: bool, names: &Names, now: Moment) -> Option<String> {
    let state = &service["VolumeMove"];
    let volumes: Vec<&str> = state["Volumes"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let (volumes, from, to) = (volumes.join(", "), names.node(text(state, "/From")), names.node(text(state, "/To")));
    let since = text(state, "/Since");
    let error = text(state, "/Error");
    let is_restore = state["IsRestore"] == true;
    let current = match text(state, "/Step") {
        "" | "done" => return None,
        "cancelled" => {
            let is_recent = skep_units::date::parse(since).is_some_and(|since| now - since < DAY);
            let what = if is_restore { "was not restored on" } else { "did not move to" };
            return is_recent.then(|| format!("  {volumes} {what} {to} at {}: {error}", clock(since, now)));
        }
        "copying" | "preparing" if runs => "its task keeps running",
        "copying" | "preparing" => "its files are being copied",
        "stopping" | "last-pass" if is_restore => "its task is stopped for the restore",
        "stopping" | "last-pass" => "its task is stopped for the last changes",
        _ => "its task starts there",
    };
    let failure = if error.is_empty() { String::new() } else { format!(". Trying again after an error: {error}") };
    let what = if is_restore { "being restored on".to_owned() } else { format!("moving from {from} to") };
    Some(format!("  {volumes} is {what} {to}; {current}{failure}"))
}

/// Names the running tasks whose volumes also have files on another node, because an earlier task ran there.
pub(crate) fn other_files(service: &Value, tasks: &[&Value], nodes: &[Value], names: &Names, now: Moment) -> Vec<String> {
    let of = |task: &&Value| {
        let left = task.get("LeftVolumes")?;
        let other = nodes.iter().find(|node| node["ID"] == left["NodeID"])?;
        let node = names.node(text(other, "/ID"));
        let when = if text(other, "/Status/State") == "down" { format!(", once {node} is back") } else { String::new() };
        let mut volumes = task_volumes(task, names.service(text(task, "/ServiceID")));
        let is_absent =
            |name: &mut String| service["VolumeNodes"][&*name].as_array().is_some_and(|all| !all.contains(&other["ID"]));
        let absent: Vec<String> = volumes.extract_if(.., is_absent).collect();
        let since = clock(text(left, "/Since"), now);
        let (task_name, own) = (name(task, names), names.node(text(task, "/NodeID")));
        let mut failovers = service["Failovers"].as_array().into_iter().flatten();
        let is_old = skep_units::date::parse(text(left, "/Since")).is_some_and(|since| now - since >= DAY);
        // Going back would lose far more changes than the failover has.
        if is_old && failovers.any(|failover| failover["From"] == left["NodeID"] && failover["Slot"] == task["Slot"]) {
            return None;
        }
        Some([
            format!("  {task_name} runs on {own}. Other files of {} are on {node}, unused since {since}.", volumes.join(", ")),
            match absent.is_empty() {
                true => format!("    To go back to those{when}: skep volume use {} {node}", volumes.first()?),
                false => format!("    The task cannot go back to those, because {node} lacks {}", absent.join(", ")),
            },
            format!("    To take the present files there{when}: skep volume move --replace {} {node}", volumes.first()?),
        ])
    };
    tasks.iter().filter_map(of).take(MAX_TASKS).flatten().collect()
}

/// Names the volumes of which a service has other files than the other services with the same name.
pub(crate) fn own_files(service: &Value, names: &Names) -> Vec<String> {
    let line = |own: &Value| {
        format!(
            "  It has its own files in {}. Those of the other services are on {}: to avoid confusion, give it another name with skep volume \
             copy",
            text(own, "/Volume"),
            names.node(text(own, "/Holder"))
        )
    };
    service["OwnVolumes"].as_array().into_iter().flatten().take(MAX_TASKS).map(line).collect()
}

/// Names the volumes that the next task of a service without tasks would not reach.
pub(crate) fn away_files(service: &Value, nodes: &[Value], names: &Names) -> Vec<String> {
    let labels = serde_json::from_value(service["Spec"]["Labels"].clone()).unwrap_or_default();
    let otherwise = if skep_options::volume_wait(&labels).is_some() { ", or starts without its files" } else { "" };
    let line = |away: &Value| {
        let volume = text(away, "/Volume");
        let Some(holder) = nodes.iter().find(|node| node["ID"] == away["Holder"]) else {
            return Some(format!(
                "  Its volume {volume} was on a node that is now removed. skep volume backups {volume} lists its backups, and skep \
                 volume ls --swarm --all its copies, of which some are kept for only a day."
            ));
        };
        let state = match text(holder, "/Status/State") {
            "ready" => crate::standby::closed_state(holder)?,
            state => state,
        };
        let node = names.node(text(holder, "/ID"));
        Some(format!("  Its volume {volume} is on {node}, which is {state}. The next task waits for it{otherwise}."))
    };
    service["AwayVolumes"].as_array().into_iter().flatten().take(MAX_TASKS).filter_map(line).collect()
}

/// Names the directories of a running service that have older files than its volumes.
pub(crate) fn left_directories(service: &Value, nodes: &[Value], names: &Names) -> Vec<String> {
    let lines = |left: &Value| {
        let volume = text(left, "/Volume");
        let node = names.node(text(left, "/NodeID"));
        let is_ready = nodes.iter().any(|home| home["ID"] == left["NodeID"] && home["Status"]["State"] == "ready");
        let state =
            format!("  {} on {node} has older files than its volume {volume}, until that returns.", text(left, "/Path"));
        [state].into_iter().chain(is_ready.then(|| format!("    To bring it back now: skep volume move {volume} {node}")))
    };
    service["LeftDirectories"].as_array().into_iter().flatten().take(MAX_TASKS).flat_map(lines).collect()
}

/// Returns the services that would run on other nodes without the files of their volumes if a node is drained, with the names of these
/// volumes. `forecast` is the response of `POST /skep/v1/forecast`. Without it, all replicated services are expected to move.
#[must_use]
pub fn left_volumes(
    node: &str,
    tasks: &[Value],
    forecast: Option<&Forecast>,
    names: &Names,
) -> BTreeMap<String, BTreeSet<String>> {
    let moves = |task: &Value| match forecast {
        Some(forecast) => forecast.moves.iter().any(|row| concerns(row, task) && row.to != row.from),
        None => task["Slot"].as_u64().unwrap_or(0) > 0,
    };
    volumes_of(node, tasks, names, moves)
}

/// Returns the services that would stop and wait for a drained node although their volumes can move, like [`left_volumes`].
#[must_use]
pub fn awaited_volumes(node: &str, tasks: &[Value], forecast: &Forecast, names: &Names) -> BTreeMap<String, BTreeSet<String>> {
    volumes_of(node, tasks, names, |task| forecast.waits.iter().any(|row| concerns(row, task) && row.move_to.is_some()))
}

/// Returns the services that would stop and wait for a drained node because no other one suits them, like [`left_volumes`].
#[must_use]
pub fn tied_volumes(node: &str, tasks: &[Value], forecast: &Forecast, names: &Names) -> BTreeMap<String, BTreeSet<String>> {
    // Only a row with a move names its node.
    let waits = |task: &Value| forecast.waits.iter().any(|row| task["ServiceID"] == row.service_id() && row.move_to.is_none());
    let copied: BTreeSet<&String> = forecast.takeovers().flat_map(|row| &row.volumes).collect();
    let mut tied = volumes_of(node, tasks, names, waits);
    tied.retain(|_, volumes| volumes.iter().any(|name| !copied.contains(name)));
    tied
}

/// Returns the services without a task on a drained node whose next tasks would wait for its volumes, or else those that would start
/// without them, like [`left_volumes`].
#[must_use]
pub fn idle_volumes(forecast: &Forecast, waits: bool, names: &Names) -> BTreeMap<String, BTreeSet<String>> {
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for row in forecast.idle.iter().filter(|row| row.needs_files == waits && !row.fails_over) {
        found.entry(names.service(row.service_id()).to_owned()).or_default().extend(row.volumes.iter().cloned());
    }
    found
}

/// Says why a standby does not take over from a drained node. `row` is one of the forecast's `Standbys`.
#[must_use]
pub fn blocked_standby(row: &TaskEffect) -> Option<String> {
    let (volumes, reason) = (crate::listed(&row.volumes), row.reason.as_ref()?);
    Some(match row.to {
        Some(_) => format!("the standby of {volumes} cannot take over ({reason})"),
        None => format!("{volumes} should have a standby, but has none ({reason})"),
    })
}

/// True if a row of a forecast has the service and the node of a task.
fn concerns(row: &TaskEffect, task: &Value) -> bool {
    task["ServiceID"] == row.service_id() && row.from.as_deref() == task["NodeID"].as_str()
}

/// Returns the volumes of some tasks on a node, by the names of their services.
fn volumes_of(node: &str, tasks: &[Value], names: &Names, keep: impl Fn(&Value) -> bool) -> BTreeMap<String, BTreeSet<String>> {
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for task in tasks.iter().filter(|task| task["NodeID"] == node && is_active(task)) {
        let service = names.service(text(task, "/ServiceID"));
        let volumes = task_volumes(task, service);
        if !volumes.is_empty() && keep(task) {
            found.entry(service.to_owned()).or_default().extend(volumes);
        }
    }
    found
}

/// Returns the names under which commands find the volumes of a task. Placeholders other than those of its slot and service remain.
fn task_volumes(task: &Value, service: &str) -> Vec<String> {
    slot_volumes(&task["Spec"], text(task, "/ServiceID"), service, task["Slot"].as_u64().unwrap_or(0))
}

/// The same for a slot of the service with this task template, ID and name.
#[must_use]
pub fn slot_volumes(template: &Value, id: &str, service: &str, slot: u64) -> Vec<String> {
    let spec = ServiceSpec { name: service.to_owned(), ..ServiceSpec::default() };
    let expanded = |name: &str| {
        let of = |place| slot_name(&spec, id, name, slot, place);
        of("a").filter(|own| of("b").as_ref() == Some(own)).unwrap_or_else(|| name.to_owned())
    };
    local_volumes(template).into_iter().map(expanded).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn task(service: &str, slot: u64, mount: Value) -> Value {
        json!({
            "ServiceID": service, "Slot": slot, "NodeID": "n1", "DesiredState": "running", "Status": {"State": "running"},
            "Spec": {"ContainerSpec": {"Mounts": [mount]}},
        })
    }

    fn volume(name: &str) -> Value {
        json!({"Type": "volume", "Source": name, "Target": "/data"})
    }

    #[test]
    fn only_named_volumes_on_the_disk_stay_behind() {
        let with = |driver: Value| json!({"Type": "volume", "Source": "v", "VolumeOptions": {"DriverConfig": driver}});
        let count = |mount: Value| local_volumes(&json!({"ContainerSpec": {"Mounts": [mount]}})).len();
        assert_eq!(count(volume("v")), 1);
        assert_eq!(count(with(json!({"Name": "local", "Options": {"type": "none", "o": "bind", "device": "/srv"}}))), 1);
        for other in [
            volume(""),
            json!({"Type": "bind", "Source": "/srv"}),
            with(json!({"Name": "rclone"})),
            with(json!({"Options": {"type": "nfs", "device": ":/data"}})),
            with(json!({"Options": {"type": "tmpfs"}})),
        ] {
            assert_eq!(count(other.clone()), 0, "{other}");
        }
    }

    #[test]
    fn files_on_another_node_are_named_with_the_way_to_them() {
        let mut running = task("s1", 1, volume("pg"));
        running["LeftVolumes"] = json!({"NodeID": "n2", "Since": "2020-01-01T14:04:00Z"});
        let nodes = [
            json!({"ID": "n1", "Description": {"Hostname": "node1"}}),
            json!({"ID": "n2", "Description": {"Hostname": "node2"}}),
        ];
        let names = Names::new([("s1".to_owned(), "db".to_owned())], &nodes);
        // Two minutes later.
        let now = 1_577_887_560_000_000_000;
        let lines = |nodes| other_files(&Value::Null, &[&running], nodes, &names, now);
        let expected = [
            "  db.1 runs on node1. Other files of pg are on node2, unused since 14:04 UTC.",
            "    To go back to those: skep volume use pg node2",
            "    To take the present files there: skep volume move --replace pg node2",
        ];
        assert_eq!(lines(&nodes), expected);
        assert_eq!(lines(&nodes[..1]), [""; 0], "the other node was removed");
        let down = [json!({"ID": "n2", "Status": {"State": "down"}})];
        assert_eq!(lines(&down)[1], "    To go back to those, once node2 is back: skep volume use pg node2");
        let mut both = running.clone();
        both["Spec"]["ContainerSpec"]["Mounts"] = json!([volume("logs"), volume("pg")]);
        let partly = other_files(&json!({"VolumeNodes": {"logs": ["n1"], "pg": ["n1", "n2"]}}), &[&both], &nodes, &names, now);
        assert_eq!(partly, [expected[0], "    The task cannot go back to those, because node2 lacks logs", expected[2]]);
        let failed_over = json!({"Failovers": [{"Slot": 1, "From": "n2"}]});
        let count = |service, now| other_files(service, &[&running], &nodes, &names, now).len();
        assert_eq!([count(&failed_over, now), count(&failed_over, now + DAY), count(&Value::Null, now + DAY)], [3, 0, 3]);
        let left = json!({"LeftDirectories": [{"Volume": "pg", "NodeID": "n2", "Path": "/srv/pg"}]});
        let ready = [json!({"ID": "n2", "Status": {"State": "ready"}})];
        assert_eq!(
            left_directories(&left, &nodes, &names),
            ["  /srv/pg on node2 has older files than its volume pg, until that returns."]
        );
        assert_eq!(left_directories(&left, &ready, &names)[1], "    To bring it back now: skep volume move pg node2");
        let split = own_files(&json!({"OwnVolumes": [{"Volume": "pg", "Holder": "n2"}]}), &names);
        assert!(split[0].starts_with("  It has its own files in pg. Those of the other services are on node2"), "{split:?}");
    }

    #[test]
    fn move_is_described_until_a_day_after_its_cancellation() {
        let nodes = [
            json!({"ID": "n1", "Description": {"Hostname": "node1"}}),
            json!({"ID": "n2", "Description": {"Hostname": "node2"}}),
        ];
        let names = Names::new([], &nodes);
        let line = |step: &str, hours: i128| {
            let state = json!({"Volumes": ["pg"], "From": "n1", "To": "n2", "Step": step, "Since": "2020-01-01T14:04:00Z", "Error": "full"});
            moving(&json!({"VolumeMove": state}), true, &names, 1_577_887_440_000_000_000 + hours * 3_600_000_000_000)
        };
        assert_eq!(line("cancelled", 0).as_deref(), Some("  pg did not move to node2 at 14:04 UTC: full"));
        assert_eq!((line("cancelled", 24), line("done", 0)), (None, None));
        assert!(
            line("copying", 0).unwrap_or_default().starts_with("  pg is moving from node1 to node2; its task keeps running")
        );
    }

    #[test]
    fn backups_of_a_removed_service_are_named_before_older_files() {
        let service = json!({"Spec": {"Labels": {BACKUP: "@daily"}}});
        let first = |kind: &str, service: &Value| earlier_backups(&[json!({"Kind": kind, "Volume": "pg"})], service);
        assert!(first("use", &service).unwrap_or_default().contains("skep volume restore pg"));
        let stopped = json!({"Spec": {"Labels": {skep_options::standby::COPIES: "2"}}});
        let hint = |service| kept_copy(&[json!({"Kind": "restore", "Volume": "pg"})], service);
        let renewed = json!({"Spec": stopped["Spec"], "Standbys": [{"State": "outdated"}]});
        assert!(hint(&renewed).is_some());
        assert!(hint(&stopped).unwrap_or_default().contains("--kept ID pg") && hint(&service).is_none());
        assert_eq!((first("restore", &service), first("use", &Value::Null)), (None, None));
    }

    #[test]
    fn services_that_move_are_named_with_their_volumes() {
        let names = Names::new([("s1".to_owned(), "db".to_owned())], &[]);
        let tasks = [task("s1", 1, volume("pg")), task("s2", 1, volume("pinned")), task("s3", 0, volume("global"))];
        let mut other_node = task("s4", 1, volume("elsewhere"));
        other_node["NodeID"] = "n2".into();
        let tasks = [&tasks[..], &[other_node]].concat();
        let forecast =
            json!({"Moves": [{"Service": "s1", "From": "n1", "To": "n2"}], "Waits": [{"Service": "s2", "From": "n1"}]});
        let forecast: Forecast = serde_json::from_value(forecast).unwrap();
        let services = |forecast| left_volumes("n1", &tasks, forecast, &names).into_keys().collect::<Vec<_>>();
        assert_eq!(services(Some(&forecast)), ["db"]);
        assert_eq!(services(None), ["db", "s2"]);
        assert_eq!(left_volumes("n1", &tasks, Some(&forecast), &names)["db"], ["pg".to_owned()].into());
    }
}
