//! `volume ls --swarm`: the volumes of all nodes. The table has one row for each volume, with its standby and its old copies.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_own_api::volumes::{NodeVolume, SwarmVolume};

use super::copies::{AllCopies, Files, NodeCopy};
use super::swarm::text;
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::options::filters;
use crate::output::human::{ago_text, short_id, unsigned_size};
use crate::output::list::{Column, List};
use crate::output::time::{parse_local, rfc3339_seconds};

const COLUMNS: &[Column] = &[
    ("Name", "VOLUME"),
    ("Node", "NODE"),
    ("Driver", "DRIVER"),
    ("Size", "SIZE"),
    ("Services", "SERVICE"),
    ("Status", "STATUS"),
    ("Backup", "BACKUP"),
    ("Files", "FILES"),
    ("Standby", "STANDBY"),
    ("OldCopies", "OLD COPIES"),
];

pub(super) async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let quiet = matches.on("quiet");
    // Replaced files are not volumes, so a list of names lacks them.
    let mut all = AllCopies::read(app, &filters(matches.list("filter"))?, !quiet).await?;
    let services: Vec<Value> = app.client().await?.get_as("/services").await?;
    let services: Vec<&Value> = services.iter().filter(|service| service["Backup"].is_object()).collect();
    // Programs get a row for each copy, but a list of names has no standbys.
    if quiet {
        all.copies.retain(|copy| copy.volume.standby.is_none());
    }
    let rows = rows(&all, &services, !matches.on("all") && !quiet && !matches.given("format"));
    let has = |field: &str| rows.iter().any(|row| !matches!(text(&row[field]), "" | "current"));
    let optional = ["Files", "Standby", "Backup", "OldCopies"].into_iter().filter(|field| has(field));
    let fields = ["Name", "Node", "Size", "Services", "Status"].into_iter().chain(optional);
    let table = fields.map(|field| format!("{{{{.{field}}}}}")).collect::<Vec<_>>().join("\t");
    let list = List { table: &table, quiet: "{{.Name}}", columns: COLUMNS, rows };
    list.show(app.format(matches.text("format"), "", quiet), quiet)?;
    Ok(0)
}

/// Without the current files of a volume, each other copy may be needed, and keeps its row.
fn rows(all: &AllCopies, services: &[&Value], folds: bool) -> Vec<Value> {
    let mut rows = Vec::new();
    for (copies, current) in all.by_name() {
        let folds = folds && current.is_some();
        for copy in copies.iter().filter(|copy| !folds || !(copy.is_old() || copy.volume.standby.is_some())) {
            let NodeCopy { volume, node, files, .. } = copy;
            let id = json!(copy.node_id);
            let mut row = row(volume, node);
            row["Backup"] = backup(volume, &id, services)
                .or_else(|| last_backup(volume, &id, services, &all.records))
                .unwrap_or_default()
                .into();
            // The node knows only one service of a standby, and none that sleeps or is stopped.
            let lacks_users = volume.standby.is_some() || (*files == Files::Current && volume.services.is_empty());
            if lacks_users && let Some(record) = all.records.get(&volume.name) {
                row["Services"] = record.services.join(", ").into();
            }
            row["Files"] = files.as_str().into();
            let others = if folds && *files == Files::Current { copies } else { &[] };
            row["Standby"] = standbys(others).into();
            row["OldCopies"] = old_copies(others).into();
            rows.push(row);
        }
    }
    rows
}

fn standbys(copies: &[NodeCopy]) -> String {
    let describe = |copy: &NodeCopy| {
        let time = copy.volume.standby.as_ref()?.time.as_deref();
        Some(format!("{}, {}", copy.node, time.map_or_else(|| "incomplete".to_owned(), |time| ago_text(time).to_lowercase())))
    };
    copies.iter().filter_map(describe).collect::<Vec<_>>().join("; ")
}

fn old_copies(copies: &[NodeCopy]) -> String {
    let old = || copies.iter().filter(|copy| copy.is_old());
    match (old().count(), old().map(|copy| copy.volume.size).sum::<Option<u64>>()) {
        (0, _) => String::new(),
        (count, Some(size)) => format!("{count} ({})", unsigned_size(size)),
        (count, None) => count.to_string(),
    }
}

pub(super) fn status(volume: &NodeVolume) -> String {
    if let Some(kept) = &volume.kept {
        let until = parse_local(&kept.until).map_or_else(|| "you remove it".to_owned(), rfc3339_seconds);
        return format!("kept as {} until {until}", short_id(&kept.id));
    }
    match volume.standby.as_ref().and_then(|copy| copy.time.as_deref()) {
        Some(time) => format!("standby, from {}", ago_text(time).to_lowercase()),
        None if volume.standby.is_some() => "standby, incomplete".to_owned(),
        None => if volume.in_use { "in use" } else { "unused" }.to_owned(),
    }
}

fn row(volume: &NodeVolume, node: &str) -> Value {
    json!({
        "Name": volume.name, "Node": node, "Driver": volume.driver, "Services": volume.services.join(", "),
        "Size": volume.size.map_or_else(|| "N/A".to_owned(), unsigned_size),
        "Status": status(volume),
    })
}

/// Returns the age of the last scheduled backup of a volume, and whether the next one failed. Empty without a schedule.
fn backup(volume: &NodeVolume, node: &Value, services: &[&Value]) -> Option<String> {
    let uses = |service: &Value| volume.services.iter().any(|name| *name == service["Spec"]["Name"]);
    // The backups of a service also contain the volumes that are tied to its own.
    let contains = |service: &Value| service["Backup"]["Volumes"][volume.name.as_str()]["Last"]["Node"] == *node;
    for service in services.iter().filter(|service| uses(service) || contains(service)) {
        let items = &service["Backup"]["Volumes"];
        let dump = &items[skep_options::backup::dump_name(text(&service["Spec"]["Name"]))];
        let item = if dump.is_object() { dump } else { &items[volume.name.as_str()] };
        // After the task has moved, there are other files with this name.
        if !volume.in_use && item["Last"]["Node"] != *node {
            continue;
        }
        let last = item["Last"]["Time"].as_str().map_or_else(|| "none".to_owned(), ago_text);
        let problem = match (item["Failure"].is_object(), item["IsOverdue"] == true) {
            (true, _) => ", failed",
            (false, true) => ", overdue",
            _ => "",
        };
        return Some(last + problem);
    }
    None
}

/// Describes the latest backup that the record of a volume names.
fn last_backup(
    volume: &NodeVolume,
    node: &Value,
    services: &[&Value],
    records: &BTreeMap<String, SwarmVolume>,
) -> Option<String> {
    let record = records.get(volume.name.as_str()).filter(|record| *node == record.node_id.as_str())?;
    let continues = services.iter().any(|service| service["Backup"]["Volumes"][volume.name.as_str()].is_object());
    Some(ago_text(record.backup.as_ref()?) + if continues { "" } else { ", ended" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::sample;

    #[test]
    fn last_backup_belongs_to_the_files_in_use() {
        let item = json!({"Last": {"Time": "2020-01-01T00:00:00Z", "Node": "n1"}, "Failure": {}});
        let service = json!({"Spec": {"Name": "db"}, "Backup": {"Volumes": {"pg": item}}});
        let of = |is_used: bool, node: &str, service: &Value| {
            backup(&sample(&json!({"Name": "pg", "Services": ["db"], "InUse": is_used})), &json!(node), &[service])
                .unwrap_or_default()
        };
        assert!(of(true, "n2", &service).ends_with(" years ago, failed"));
        assert!(of(false, "n1", &service).ends_with(" years ago, failed"));
        assert_eq!(of(false, "n2", &service), "");
        let tied = json!({"Spec": {"Name": "web"}, "Backup": service["Backup"]});
        assert!(of(true, "n1", &tied).ends_with(" years ago, failed") && of(true, "n2", &tied).is_empty());
        let other = json!({"Spec": {"Name": "web"}, "Backup": {"Volumes": {}}});
        let new = json!({"Spec": {"Name": "db"}, "Backup": {"Volumes": {}}});
        assert_eq!((of(true, "n1", &other), of(true, "n1", &new)), (String::new(), "none".to_owned()));
    }

    #[test]
    fn volume_has_one_row_while_its_current_files_are_listed() {
        let copy = |node: &str, files, mut volume: Value| {
            (volume["Name"], volume["Size"]) = (json!("pg"), json!(1000));
            NodeCopy { volume: sample(&volume), node_id: node.to_owned(), node: node.to_owned(), files }
        };
        let copies = vec![
            copy("n1", Files::Current, json!({"InUse": true})),
            copy("n1", Files::Unrecorded, json!({"Kept": {"ID": "k"}})),
            copy("n2", Files::Unrecorded, json!({"Standby": {}})),
            copy("n2", Files::Former { is_directory: false }, json!({})),
            copy("n3", Files::Other, json!({})),
            copy("n4", Files::Former { is_directory: true }, json!({})),
        ];
        let shown = |copies: &[NodeCopy], folds| -> Vec<String> {
            let rows = rows(&AllCopies { copies: copies.to_vec(), records: BTreeMap::new() }, &[], folds);
            rows.iter().map(|row| ["Node", "Files", "Standby", "OldCopies"].map(|field| text(&row[field])).join("|")).collect()
        };
        assert_eq!(shown(&copies, true), ["n1|current|n2, incomplete|2 (2kB)", "n3|other||", "n4|former||"]);
        assert_eq!((shown(&copies, false).len(), shown(&copies[2..], true).len()), (6, 4));
    }

    #[test]
    fn unknown_sizes_are_not_shown_as_zero() {
        let of = |size: Value| row(&sample(&json!({"Name": "pg", "Size": size, "Services": ["db"], "InUse": true})), "node1");
        assert_eq!((&of(json!(10_200_000))["Size"], &of(Value::Null)["Size"]), (&json!("10.2MB"), &json!("N/A")));
        assert_eq!((&of(json!(0))["Services"], &of(json!(0))["Status"]), (&json!("db"), &json!("in use")));
    }
}
