//! Before a node is drained: moves the volumes of its services to the nodes on which their tasks will run.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_own_api::forecast::{Forecast, TaskEffect};
use skep_own_api::volumes::{MoveBody, NodeVolume};
use skep_types::reason::Reason;

use super::volumes::{Left, forecast};
use crate::app::{App, Failure};
use crate::client::query;
use crate::commands::volume::moving;
use crate::objects::slot_volumes;
use crate::options::filter;
use crate::output::human::unsigned_size;
use crate::terminal::agrees;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn host(node: &Value) -> &str {
    text(&node["Description"]["Hostname"])
}

/// Returns the node that the planner has chosen for a volume of a service, and all volumes of the slot. `forecast` is that of the drained
/// node.
fn target<'a>(forecast: &'a Forecast, service: &Value, volume: &str) -> Option<(&'a str, Vec<String>)> {
    let (id, spec) = (text(&service["ID"]), &service["Spec"]);
    let of_slot = |row: &TaskEffect| slot_volumes(&spec["TaskTemplate"], id, text(&spec["Name"]), row.slot);
    let own = |rows: &'a [TaskEffect]| rows.iter().filter(move |row| row.service_id() == id);
    let moves = own(&forecast.moves).filter_map(|row| Some((row.to.as_deref()?, of_slot(row))));
    let waits = own(&forecast.waits).filter_map(|row| Some((row.move_to.as_deref()?, of_slot(row))));
    let idle = own(&forecast.idle).filter_map(|row| Some((row.move_to.as_deref()?, row.volumes.clone())));
    moves.chain(waits).chain(idle).find(|(to, volumes)| !to.is_empty() && volumes.iter().any(|name| name == volume))
}

fn question(service: &str, bytes: Option<u64>, from: &str, to: &str) -> String {
    let files = bytes.map_or_else(|| "files".to_owned(), unsigned_size);
    format!("{service} has {files} on {from}. Move it to {to} first? [Y/n] ")
}

/// Returns the size of some volumes of a node. `None` if one of them is too large to measure it now.
async fn measure(app: &App, node: &Value, volumes: &[&str]) -> Option<u64> {
    let path = query("/skep/v1/volumes", &[("filters", &filter("name", volumes))]);
    let found = app.at_node(text(&node["ID"])).unversioned().get_as::<Vec<NodeVolume>>(&path).await.ok()?;
    let found = found.iter().filter(|volume| volumes.contains(&volume.name.as_str()));
    found.map(|volume| volume.size).sum()
}

/// Moves the volumes of services that would lose their files, and removes these services from `left`. Asks before each, unless
/// `is_automatic`. `moved` are the volumes that have moved, each with its former node.
///
/// # Errors
/// A move failed or was cancelled. Then the nodes must not be drained.
pub(super) async fn run(
    app: &App,
    left: &mut Left,
    nodes: &[&Value],
    is_automatic: bool,
    moved: &mut BTreeSet<(String, String)>,
) -> Result<(), Failure> {
    let client = app.client().await?;
    let all: Vec<Value> = client.get_as("/nodes").await?;
    let services: Vec<Value> = client.get_as("/services").await?;
    for node in nodes {
        let from = host(node);
        let Some(at_risk) = left.get_mut(from) else { continue };
        let has_moved = |volume: &str, moved: &BTreeSet<_>| moved.contains(&(volume.to_owned(), from.to_owned()));
        let mut planned = forecast(app.unversioned(), node, false).await?.unwrap_or_default();
        for (name, volumes) in &*at_risk {
            let Some(service) = services.iter().find(|service| service["Spec"]["Name"] == *name) else { continue };
            let mut answers = BTreeMap::new();
            for volume in volumes {
                // A task moves with all of its volumes, also with those that other services share.
                if has_moved(volume, moved) {
                    continue;
                }
                let Some((id, of_slot)) = target(&planned, service, volume) else { continue };
                let Some(to) = all.iter().find(|node| node["ID"] == id) else { continue };
                if !is_automatic && !answers.contains_key(volume) {
                    let own: Vec<&str> = of_slot.iter().filter(|name| volumes.contains(*name)).map(String::as_str).collect();
                    let user = if own.len() == volumes.len() { name.clone() } else { format!("{name} ({})", own.join(", ")) };
                    let answer = agrees(&question(&user, measure(app, node, &own).await, from, host(to)))?;
                    answers.extend(of_slot.into_iter().map(|name| (name, answer)));
                }
                if answers.get(volume) != Some(&false) {
                    moved.extend(move_one(app, volume, node, to).await?.into_iter().map(|volume| (volume, from.to_owned())));
                    // The target may have no room for the next one.
                    planned = forecast(app.unversioned(), node, false).await?.unwrap_or_default();
                }
            }
        }
        at_risk.values_mut().for_each(|volumes| volumes.retain(|volume| !has_moved(volume, moved)));
        at_risk.retain(|_, volumes| !volumes.is_empty());
    }
    left.retain(|_, services| !services.is_empty());
    Ok(())
}

/// Moves a volume off a node that is about to be drained. Returns the names of all volumes that have moved with it.
async fn move_one(app: &App, volume: &str, from: &Value, to: &Value) -> Result<Vec<String>, Failure> {
    let body = MoveBody { node: text(&to["ID"]).to_owned(), from: text(&from["ID"]).to_owned(), ..MoveBody::default() };
    moving::carry_out(app, volume, to, &body).await.map_err(|e| {
        if e.message.is_empty() {
            return e;
        }
        let advice = match e.reason {
            Some(Reason::VolumeExists) => format!("First run: skep volume move --replace {volume} {}", host(to)),
            _ => format!("First run skep volume move {volume} NODE, or add --volumes leave"),
        };
        Failure::new(format!("{}\n{} was not drained. {advice}", e.message, host(from)))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn volumes_move_to_the_node_of_the_next_task() {
        let forecast = json!({
            "Moves": [{"Service": "s1", "Slot": 1, "From": "n1", "To": "n3"}, {"Service": "s2", "Slot": 1, "From": "n1", "To": ""}],
            "Waits": [{"Service": "s1", "Slot": 2, "From": "n1", "MoveTo": "n4"}],
            "Idle": [{"Service": "s4", "From": "n1", "MoveTo": "n2", "Volumes": ["pg-1"]}],
        });
        let forecast = crate::commands::tests::sample(&forecast);
        let template =
            json!({"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "pg-{{.Task.Slot}}", "Target": "/data"}]}});
        let of = |id, volume| {
            target(&forecast, &json!({"ID": id, "Spec": {"Name": "db", "TaskTemplate": template}}), volume).map(|found| found.0)
        };
        assert_eq!(["s1", "s2", "s3", "s4"].map(|id| of(id, "pg-1")), [Some("n3"), None, None, Some("n2")]);
        assert_eq!([of("s1", "pg-2"), of("s4", "pg-2")], [Some("n4"), None]);
        let expected = "shop_db has 10.2GB on node1. Move it to node3 first? [Y/n] ";
        assert_eq!(question("shop_db", Some(10_200_000_000), "node1", "node3"), expected);
    }
}
