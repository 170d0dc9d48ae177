//! Before tasks leave a node: lists the services that would start elsewhere without the files of their volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;

use serde_json::Value;
use skep_own_api::forecast::{Forecast, ForecastBody};
use skep_own_api::volumes::SwarmVolume;

use super::leaving::{awaited_volumes, idle_volumes, left_volumes, tied_volumes};
use super::offer;
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, query};
use crate::grammar::Matches;
use crate::objects::Names;
use crate::options::filter;
use crate::output::warn;
use crate::response::optional;
use crate::terminal::confirm;

/// Flag of all commands that drain nodes.
pub const VOLUMES: &str = "--volumes string What to do if services have the files of their volumes on the node (ask, leave, move, refuse) (default ask)";

/// Value of the flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// Ask on a terminal. Without one, continue with a warning, so that unattended maintenance does not stop.
    Ask,
    /// Leave the volumes on the node.
    Leave,
    /// Move the volumes first.
    Move,
    /// Do not drain the node.
    Refuse,
}

impl Policy {
    /// Reads the flag.
    pub fn of(matches: &Matches) -> Result<Self, Failure> {
        match matches.text("volumes").unwrap_or("ask") {
            "ask" => Ok(Self::Ask),
            "leave" => Ok(Self::Leave),
            "move" => Ok(Self::Move),
            "refuse" => Ok(Self::Refuse),
            other => Err(Failure::invalid_flag("--volumes", other, "must be ask, leave, move or refuse")),
        }
    }
}

/// Services that lose their files, by the name of the node on which these are.
pub type Left = BTreeMap<String, BTreeMap<String, BTreeSet<String>>>;

/// The services with volumes on drained nodes.
#[derive(Default)]
struct Affected {
    /// They would start elsewhere without their files.
    left: Left,
    /// They would wait, although their volumes can move.
    waiting: Left,
    /// They would wait, because no other node suits them.
    tied: Left,
    /// Volumes that a standby takes over, possibly after it has caught up.
    copied: BTreeSet<String>,
}

/// Describes the services and unused volumes whose files are only on these nodes, before the nodes are removed. Returns an empty text if there are none.
/// `can_move` says that the user can still save the files.
pub async fn describe_risks(app: &App, nodes: &[&Value], can_move: bool) -> Result<String, Failure> {
    let Affected { left, waiting, tied, copied } = affected(app, nodes, false).await?;
    let mut all = Left::new();
    for (node, mut services) in [left, waiting, tied].into_iter().flatten() {
        services.retain(|_, volumes| !volumes.is_subset(&copied));
        add(&mut all, &node, services);
    }
    let mut text = list(&all, "lose the current files of their volumes on");
    // Docker has no records.
    let records = optional(app.unversioned().get_as::<Vec<SwarmVolume>>("/skep/v1/swarm-volumes").await)?.unwrap_or_default();
    let unused = |node: &Value| {
        let held =
            records.iter().filter(|record| record.node_id == node["ID"] && record.services.is_empty() && !record.missing);
        held.map(|record| &record.name).collect::<Vec<_>>()
    };
    for (node, volumes) in nodes.iter().map(|node| (node, unused(node))).filter(|(_, volumes)| !volumes.is_empty()) {
        let host = node["Description"]["Hostname"].as_str().unwrap_or_default();
        text += &format!("WARNING! These volumes of removed services have their current files on {host}:\n");
        text.extend(volumes.iter().map(|volume| format!("  {volume}\n")));
    }
    let movable = if can_move { first_volume(&all) } else { None };
    let advice = movable.map(|volume| format!("To keep them, first run for each: skep volume move {volume} NODE"));
    Ok(text + &advice.unwrap_or_default())
}

fn add(left: &mut Left, node: &str, services: BTreeMap<String, BTreeSet<String>>) {
    for (service, volumes) in services {
        left.entry(node.to_owned()).or_default().entry(service).or_default().extend(volumes);
    }
}

fn first_volume(left: &Left) -> Option<&String> {
    left.values().flat_map(BTreeMap::values).flatten().next()
}

/// Returns the effects of a drain of the node with this ID, with its standbys.
pub async fn drain_effects(client: &Client, node: &str, will_return: bool) -> Result<Forecast, ClientError> {
    client.post_as("/skep/v1/forecast", &ForecastBody::drain(node, will_return)).await
}

/// The same for commands that also work with Docker, which has no forecasts.
pub async fn forecast(client: &Client, node: &Value, will_return: bool) -> Result<Option<Forecast>, Failure> {
    optional(drain_effects(client, node["ID"].as_str().unwrap_or_default(), will_return).await).map_err(|e| {
        let host = node["Description"]["Hostname"].as_str().unwrap_or_default();
        Failure::new(format!("find the services with volumes on {host}: {e}: repeat the command"))
    })
}

async fn affected(app: &App, nodes: &[&Value], will_return: bool) -> Result<Affected, Failure> {
    let client = app.client().await?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let services: Vec<Value> = client.get_as("/services").await?;
    let names = Names::new(services.iter().map(|s| (text(&s["ID"]), text(&s["Spec"]["Name"]))), &[]);
    let mut found = Affected::default();
    for node in nodes {
        let id = node["ID"].as_str().unwrap_or_default();
        let tasks: Vec<Value> = client.get_as(&query("/tasks", &[("filters", &filter("node", &[id]))])).await?;
        if will_return && tasks.iter().all(|task| crate::objects::local_volumes(&task["Spec"]).is_empty()) {
            continue;
        }
        let forecast = forecast(app.unversioned(), node, will_return).await?;
        let host = text(&node["Description"]["Hostname"]);
        add(&mut found.left, &host, left_volumes(id, &tasks, forecast.as_ref(), &names));
        // A user who announces the return of a node wants its services to wait.
        let Some(forecast) = forecast.filter(|_| !will_return) else { continue };
        found.copied.extend(forecast.takeovers().flat_map(|row| row.volumes.clone()));
        add(&mut found.tied, &host, tied_volumes(id, &tasks, &forecast, &names));
        add(&mut found.waiting, &host, awaited_volumes(id, &tasks, &forecast, &names));
        for (list, waits) in [(&mut found.left, false), (&mut found.waiting, true)] {
            add(list, &host, idle_volumes(&forecast, waits, &names));
        }
    }
    Ok(found)
}

/// Describes the services. Returns an empty text if there are none.
fn describe(left: &Left) -> String {
    list(left, "start on other nodes, but the files of their volumes stay on")
}

fn list(left: &Left, effect: &str) -> String {
    let mut out = String::new();
    for (node, services) in left {
        out += &format!("WARNING! These services {effect} {node}:\n");
        for (service, volumes) in services {
            out += &format!("  {service}: {}\n", volumes.iter().map(String::as_str).collect::<Vec<_>>().join(", "));
        }
    }
    out
}

/// Returns the commands with which the first of the services keeps its files.
fn advice(left: &Left) -> String {
    let first = left.iter().find_map(|(node, services)| Some((node, services.first_key_value()?)));
    first.map_or_else(String::new, |(node, (service, volumes))| {
        let volume = volumes.first().map(String::as_str).unwrap_or_default();
        format!(
            "To take its files along first: skep volume move {volume} NODE, or --volumes move for all\n\
             To let a service wait until {node} is active again: skep service update --label-add skep.volume.wait=forever {service}"
        )
    })
}

/// Reports the services that would start elsewhere without their files. Returns true if the nodes may be drained.
pub async fn may_drain(app: &App, policy: Policy, nodes: &[&Value], will_return: bool) -> Result<bool, Failure> {
    // Docker's client neither asks nor warns.
    if policy == Policy::Leave || app.program == "docker" {
        return Ok(true);
    }
    let Affected { mut left, mut waiting, tied, .. } = affected(app, nodes, will_return).await?;
    if !tied.is_empty() {
        warn(list(&tied, "stop and wait, because they can only run on").trim_end());
    }
    let can_ask = policy == Policy::Ask && std::io::stdin().is_terminal();
    if can_ask || policy == Policy::Move {
        let mut moved = BTreeSet::new();
        for services in [&mut waiting, &mut left].into_iter().filter(|services| !services.is_empty()) {
            offer::run(app, services, nodes, policy == Policy::Move, &mut moved).await?;
        }
    }
    let mut warnings = Vec::new();
    if let Some(volume) = first_volume(&waiting) {
        let services = list(&waiting, "stop and wait, because their volumes are on");
        warnings.push(format!("{services}To run them elsewhere: skep volume move {volume} NODE"));
    }
    warnings.extend((!left.is_empty()).then(|| describe(&left) + &advice(&left)));
    let warning = warnings.join("\n");
    match policy {
        _ if warnings.is_empty() => Ok(true),
        Policy::Refuse => Err(Failure::new(format!("{warning}\nNothing was changed, because of --volumes refuse"))),
        Policy::Move => {
            Err(Failure::new(format!("{warning}\nThe managers found no node for these volumes, so nothing was drained")))
        }
        _ if can_ask && !left.is_empty() => confirm(false, &warning),
        _ => {
            warn(&warning);
            Ok(true)
        }
    }
}

/// Warns about the services with a volume on a node whose constraints name a label that is about to change.
pub(super) async fn warn_about_labels(app: &App, node: &Value, labels: &Value) {
    let old = &node["Spec"]["Labels"];
    let keys = [old, labels].into_iter().filter_map(Value::as_object).flat_map(|labels| labels.keys());
    let changed: BTreeSet<String> =
        keys.filter(|key| old[*key] != labels[*key]).map(|key| format!("node.labels.{key}")).collect();
    if changed.is_empty() || app.program == "docker" {
        return;
    }
    // Docker has no records, and the labels change anyway.
    let records = match optional(app.unversioned().get_as::<Vec<SwarmVolume>>("/skep/v1/swarm-volumes").await) {
        Ok(records) => records.unwrap_or_default(),
        Err(e) => return warn(&format!("WARNING: It is unknown whether services with volumes need these labels: {e}")),
    };
    let host = node["Description"]["Hostname"].as_str().unwrap_or_default();
    for record in records.iter().filter(|record| record.node_id == node["ID"]) {
        let mut constraints = record.constraints.iter().map(String::as_str);
        let names_label =
            |constraint: &&str| constraint.split(['=', '!']).next().is_some_and(|key| changed.contains(key.trim()));
        let Some(constraint) = constraints.find(names_label) else { continue };
        let volume = &record.name;
        let effect = match record.protected {
            true => format!("{volume} moves to another node, and its services wait for that"),
            false => format!("the services of {volume} start elsewhere without its files"),
        };
        warn(&format!("WARNING: If {host} no longer meets {constraint}, {effect}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::read;

    #[test]
    fn services_are_named_with_the_way_to_keep_their_files() {
        let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
        let services = BTreeMap::from([("db".to_owned(), set(&["pg", "wal"]))]);
        let left = Left::from([("node2".to_owned(), services)]);
        assert!(describe(&left).ends_with("stay on node2:\n  db: pg, wal\n"));
        assert!(
            advice(&left).ends_with("until node2 is active again: skep service update --label-add skep.volume.wait=forever db")
        );
        assert_eq!(describe(&Left::new()), "");
    }

    #[test]
    fn policy_is_one_of_three_words() {
        let policy = |line: &str| Policy::of(&read(line)).map_err(|e| e.message);
        assert_eq!(policy("node update --availability drain n"), Ok(Policy::Ask));
        assert_eq!(policy("node update --volumes refuse n"), Ok(Policy::Refuse));
        assert!(policy("node update --volumes no n").unwrap_err().contains("must be ask, leave, move or refuse"));
    }
}
