//! `volume ls --swarm` and `volume use`: the volumes of all nodes. Each node reports its own.

use std::collections::BTreeMap;

use futures_util::stream::{StreamExt, iter};
use serde_json::{Value, json};
use skep_own_api::volumes::{NodeVolume, SwarmVolume, UseBody};

use crate::app::{App, Failure};
use crate::client::{Client, ClientError, escape, query};
use crate::commands::node;
use crate::grammar::Matches;
use crate::options::filters;
use crate::output::human::{ago_text, short_id, unsigned_size};
use crate::output::list::{Column, List};
use crate::output::time::{parse_local, rfc3339_seconds};
use crate::output::{natural, print, warn};

/// Max nodes that are queried at the same time, so that a large swarm does not open thousands of connections.
pub(super) const PARALLEL: usize = 16;
const COLUMNS: &[Column] = &[
    ("Name", "VOLUME"),
    ("Node", "NODE"),
    ("Driver", "DRIVER"),
    ("Size", "SIZE"),
    ("Services", "SERVICE"),
    ("Status", "STATUS"),
    ("Backup", "BACKUP"),
    ("Files", "FILES"),
];
const TABLE: &str = "{{.Name}}\t{{.Node}}\t{{.Size}}\t{{.Services}}\t{{.Status}}";
/// The table of a swarm with scheduled backups.
const WITH_BACKUPS: &str = "{{.Name}}\t{{.Node}}\t{{.Size}}\t{{.Services}}\t{{.Status}}\t{{.Backup}}";
/// The same tables if a name has files on several nodes.
const WITH_FILES: &str = "{{.Name}}\t{{.Node}}\t{{.Size}}\t{{.Services}}\t{{.Status}}\t{{.Files}}";
const WITH_BOTH: &str = "{{.Name}}\t{{.Node}}\t{{.Size}}\t{{.Services}}\t{{.Status}}\t{{.Files}}\t{{.Backup}}";

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let nodes = app.client().await?.call("GET", "/nodes", None).await?;
    let filters = filters(matches.list("filter"))?;
    let path = query("/skep/v1/volumes", &[("filters", &filters), ("standbys", "1")]);
    let ask = async |node: &Value| {
        let name = text(&node["Description"]["Hostname"]).to_owned();
        let found = match text(&node["Status"]["State"]) {
            "ready" => {
                let remote = app.at_node(text(&node["ID"]));
                with_kept(remote.unversioned(), &path, &filters, matches).await.map_err(|e| Failure::from(e).message)
            }
            state => Err(format!("the node is {state}")),
        };
        (node["ID"].clone(), name, found)
    };
    let services = app.client().await?.call("GET", "/services", None).await?;
    let services: Vec<&Value> = services.as_array().into_iter().flatten().filter(|s| s["Backup"].is_object()).collect();
    let answers: Vec<_> = iter(nodes.as_array().into_iter().flatten()).map(ask).buffered(PARALLEL).collect().await;
    // The list is useful without the records, too.
    let records = app.unversioned().get_as::<Vec<SwarmVolume>>("/skep/v1/swarm-volumes").await.unwrap_or_default();
    let records: BTreeMap<_, _> = records.iter().map(|record| (record.name.as_str(), record)).collect();
    let mut rows = Vec::new();
    for (id, name, found) in answers {
        match found {
            Ok(volumes) => rows.extend(volumes.iter().map(|volume| {
                let mut row = row(volume, &name);
                row["Backup"] =
                    backup(volume, &id, &services).or_else(|| last_backup(volume, &id, &records)).unwrap_or_default().into();
                // The node knows only the service that stores the standby.
                if let Some(record) = records.get(volume.name.as_str()).filter(|_record| volume.standby.is_some()) {
                    row["Services"] = record.services.join(", ").into();
                }
                row["Files"] = files(volume, &id, &records).into();
                row
            })),
            Err(e) => warn(&format!("The volumes of {name} are missing: {e}")),
        }
    }
    let key = |row: &Value| (text(&row["Name"]).to_owned(), text(&row["Node"]).to_owned());
    rows.sort_by_cached_key(key);
    rows.sort_by(|a, b| natural::compare(text(&a["Name"]), text(&b["Name"])));
    let quiet = matches.on("quiet");
    let has_others = rows.iter().any(|row| matches!(text(&row["Files"]), "former" | "newer" | "own" | "other"));
    let table = match (services.is_empty() && rows.iter().all(|row| row["Backup"] == ""), has_others) {
        (true, false) => TABLE,
        (true, true) => WITH_FILES,
        (false, false) => WITH_BACKUPS,
        (false, true) => WITH_BOTH,
    };
    List { table, quiet: "{{.Name}}", columns: COLUMNS, rows }.show(app.format(matches.text("format"), "", quiet), quiet)?;
    Ok(0)
}

/// Returns the volumes of a node, and its replaced files. These are not volumes, so a list of names lacks them.
async fn with_kept(client: &Client, path: &str, filters: &str, matches: &Matches) -> Result<Vec<NodeVolume>, ClientError> {
    let mut found: Vec<NodeVolume> = client.get_as(path).await?;
    if !matches.on("quiet") {
        found.extend(super::place::kept(client, filters).await?);
    }
    Ok(found)
}

/// Lets the task that uses a volume run on another node, if there are files of the volume.
pub(super) async fn choose(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let (volume, requested) = (matches.arg(0), matches.arg(1));
    let node = node::find_ready(app.client().await?, requested).await?;
    let mut body = UseBody { node: text(&node["ID"]).to_owned(), accept_age: None, empty: matches.on("empty") };
    match matches.text("accept-age") {
        None if matches.on("empty") => {}
        None => require_files(app, volume, requested, &node).await?,
        Some("any") => body.accept_age = Some(i64::MAX.unsigned_abs()),
        Some(age) => {
            let nanos = skep_units::duration::parse(age).ok().filter(|nanos| *nanos > 0);
            let wrong = || Failure::new(format!("invalid --accept-age {age:?}: use a duration such as 30m or 2h, or any"));
            body.accept_age = Some(nanos.ok_or_else(wrong)?.unsigned_abs());
        }
    }
    app.unversioned().call("POST", &format!("/skep/v1/volumes/{}/use", escape(volume)), Some(&json!(body))).await?;
    print(&format!("{volume}\n"))?;
    Ok(0)
}

/// Checks that a node has a volume. `name` is the user's name for the node.
async fn require_files(app: &App, volume: &str, name: &str, node: &Value) -> Result<(), Failure> {
    let found = app.at_node(text(&node["ID"])).unversioned().get_as::<Vec<NodeVolume>>("/skep/v1/volumes?standbys=1").await?;
    let found: Vec<&NodeVolume> = found.iter().filter(|other| other.name == volume).collect();
    match found.iter().all(|found| found.standby.is_some()) {
        false => Ok(()),
        true if found.is_empty() => Err(Failure::new(format!(
            "{name} has no volume {volume}: skep volume ls --swarm shows where there is one, and --empty starts without it"
        ))),
        true => Err(Failure::new(format!(
            "{name} has only a standby of {volume}, which lacks the latest changes: use skep volume move, or add --accept-age if the \
             other node is lost"
        ))),
    }
}

fn status(volume: &NodeVolume) -> String {
    if let Some(kept) = &volume.kept {
        let until = parse_local(&kept.until).map(rfc3339_seconds).unwrap_or_default();
        return format!("kept as {} until {until}", short_id(&kept.id));
    }
    match volume.standby.as_ref().and_then(|copy| copy.time.as_deref()) {
        Some(time) => format!("standby, from {}", ago_text(time).to_lowercase()),
        None if volume.standby.is_some() => "standby, incomplete".to_owned(),
        None => if volume.in_use { "in use" } else { "unused" }.to_owned(),
    }
}

/// Compares the files of a volume on a node with those that the swarm uses. Empty if they have no record, or are no volume.
fn files(volume: &NodeVolume, node: &Value, records: &BTreeMap<&str, &SwarmVolume>) -> &'static str {
    let record = records.get(volume.name.as_str()).filter(|_| volume.standby.is_none() && volume.kept.is_none());
    let Some(record) = record else { return "" };
    let copy = record.copies.iter().find(|copy| copy.node_id == *node);
    match copy {
        _ if record.node_id == *node => "current",
        _ if volume.in_use && !volume.services.is_empty() => "own",
        Some(copy) if copy.generation > record.generation => "newer",
        Some(copy) if Some(&copy.origin) == record.origin.as_ref() => "former",
        _ => "other",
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
        let dump = &items[format!("{}.dump", text(&service["Spec"]["Name"]))];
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

/// Describes the latest backup of a volume that gets no further ones.
fn last_backup(volume: &NodeVolume, node: &Value, records: &BTreeMap<&str, &SwarmVolume>) -> Option<String> {
    let record = records.get(volume.name.as_str()).filter(|record| *node == record.node_id.as_str())?;
    Some(ago_text(record.backup.as_ref()?) + ", ended")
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
    fn unknown_sizes_are_not_shown_as_zero() {
        let of = |size: Value| row(&sample(&json!({"Name": "pg", "Size": size, "Services": ["db"], "InUse": true})), "node1");
        assert_eq!((&of(json!(10_200_000))["Size"], &of(Value::Null)["Size"]), (&json!("10.2MB"), &json!("N/A")));
        assert_eq!((&of(json!(0))["Services"], &of(json!(0))["Status"]), (&json!("db"), &json!("in use")));
    }
}
