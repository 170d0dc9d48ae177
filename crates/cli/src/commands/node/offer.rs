//! Before a node is drained: moves the volumes of its services to the nodes on which their tasks will run.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_own_api::forecast::{Forecast, TaskEffect};
use skep_own_api::volumes::{MoveBody, NodeVolume};
use skep_types::reason::Reason;

use super::volumes::{Left, forecast};
use crate::app::{App, Failure};
use crate::client::query;
use crate::commands::volume::moving;
use crate::options::filter;
use crate::output::human::unsigned_size;
use crate::terminal::agrees;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the node on which the tasks of a service will run, if the planner has chosen one. `forecast` is that of the drained node.
fn target<'a>(forecast: &'a Forecast, service: &Value) -> Option<&'a str> {
    let is_own = |row: &&TaskEffect| service["ID"] == row.service_id();
    let moves = forecast.moves.iter().filter(is_own).filter_map(|row| row.to.as_deref());
    let proposals = forecast.waits.iter().chain(&forecast.idle).filter(is_own).filter_map(|row| row.move_to.as_deref());
    moves.chain(proposals).find(|to| !to.is_empty())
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
    let all = client.call("GET", "/nodes", None).await?;
    let services = client.call("GET", "/services", None).await?;
    let all = all.as_array().cloned().unwrap_or_default();
    let services = services.as_array().cloned().unwrap_or_default();
    for node in nodes {
        let from = text(&node["Description"]["Hostname"]);
        let Some(at_risk) = left.get_mut(from) else { continue };
        let Some(forecast) = forecast(app, node, false).await? else { continue };
        for name in at_risk.keys().cloned().collect::<Vec<_>>() {
            let has_moved = |volume: &str, moved: &BTreeSet<_>| moved.contains(&(volume.to_owned(), from.to_owned()));
            if at_risk.get(&name).is_some_and(|volumes| volumes.iter().all(|volume| has_moved(volume, moved))) {
                // It shares its volumes with a service that has moved.
                at_risk.remove(&name);
                continue;
            }
            let service = services.iter().find(|service| service["Spec"]["Name"] == *name);
            let to = service.and_then(|service| target(&forecast, service));
            let Some(to) = to.and_then(|id| all.iter().find(|node| node["ID"] == id)) else { continue };
            let volumes: Vec<&str> = at_risk.get(&name).into_iter().flatten().map(String::as_str).collect();
            if !is_automatic {
                let question = question(&name, measure(app, node, &volumes).await, from, text(&to["Description"]["Hostname"]));
                if !agrees(&question)? {
                    continue;
                }
            }
            for volume in volumes {
                // A task moves with all of its volumes.
                if !has_moved(volume, moved) {
                    let body = MoveBody {
                        node: text(&to["ID"]).to_owned(),
                        from: text(&node["ID"]).to_owned(),
                        ..MoveBody::default()
                    };
                    let failed = |e: Failure| match e.message.is_empty() {
                        true => e,
                        false if e.reason == Some(Reason::VolumeExists) => {
                            let (text, to) = (&e.message, text(&to["Description"]["Hostname"]));
                            Failure::new(format!(
                                "{text}\n{from} was not drained. First run: skep volume move --replace {volume} {to}"
                            ))
                        }
                        false => Failure::new(format!("{}\n{from} was not drained", e.message)),
                    };
                    let volumes = moving::carry_out(app, volume, to, &body).await.map_err(failed)?;
                    moved.extend(volumes.into_iter().map(|volume| (volume, from.to_owned())));
                }
            }
            at_risk.remove(&name);
        }
    }
    left.retain(|_, services| !services.is_empty());
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn volumes_move_to_the_node_of_the_next_task() {
        let forecast = json!({
            "Moves": [{"Service": "s1", "From": "n1", "To": "n3"}, {"Service": "s2", "From": "n1", "To": ""}],
            "Idle": [{"Service": "s4", "From": "n1", "MoveTo": "n2"}],
        });
        let forecast = crate::commands::tests::sample(&forecast);
        let of = |id: &str| target(&forecast, &json!({"ID": id}));
        assert_eq!(["s1", "s2", "s3", "s4"].map(of), [Some("n3"), None, None, Some("n2")]);
        let expected = "shop_db has 10.2GB on node1. Move it to node3 first? [Y/n] ";
        assert_eq!(question("shop_db", Some(10_200_000_000), "node1", "node3"), expected);
    }
}
