//! Before Skep is removed from a node: waits until its standbys have taken over, because the removal deletes their last changes.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use skep_cli::client::Client;
use skep_cli::output::warn;
use skep_explain::listed;
use skep_own_api::volumes::SwarmVolume;

use crate::host::{text, wait_until};

/// Time limit for the last changes of all standbys. The command can be repeated.
const LIMIT: Duration = Duration::from_secs(300);

/// The volumes that standbys take over from a node.
pub(crate) struct Handover<'a> {
    client: &'a Client,
    node: &'a str,
    volumes: BTreeSet<String>,
}

impl<'a> Handover<'a> {
    /// Call it before the drain. `leaving` are the IDs of further nodes that are removed. Fails if a standby cannot take over.
    pub(crate) async fn expected(client: &'a Client, node: &'a str, leaving: &[&str]) -> Result<Self, String> {
        let list = async |path| client.get_as::<Vec<Value>>(path).await.map_err(|e| format!("find the standbys: {e}"));
        let volumes = with_standby(&list("/services").await?, &list("/nodes").await?, node, leaving)?;
        Ok(Self { client, node, volumes })
    }

    /// Waits until other nodes have the current files.
    pub(crate) async fn wait(&self) -> Result<(), String> {
        if self.volumes.is_empty() {
            return Ok(());
        }
        warn(&format!("Waiting for standbys to take over {}", listed(&Vec::from_iter(self.volumes.iter().cloned()))));
        let is_done = async || {
            let records = self.client.get_as::<Vec<SwarmVolume>>("/skep/v1/swarm-volumes").await;
            let own =
                records.map_err(|e| format!("list the volumes: {e}"))?.into_iter().filter(|record| record.node_id == self.node);
            let open: Vec<String> = own.map(|record| record.name).filter(|name| self.volumes.contains(name)).collect();
            match open.is_empty() {
                true => Ok(()),
                false => Err(format!(
                    "no standby has taken over {}, so nothing was deleted. The node stays drained, and these services wait: see `skep why`, \
                     and run the same command again, or run `skep node update --availability active {}`",
                    listed(&open),
                    self.node
                )),
            }
        };
        wait_until(LIMIT, is_done).await
    }
}

/// Returns the volumes of a node that have a standby. An outdated one counts too, because it catches up first.
fn with_standby(services: &[Value], nodes: &[Value], node: &str, leaving: &[&str]) -> Result<BTreeSet<String>, String> {
    let standbys = services.iter().filter_map(|service| service["Standbys"].as_array()).flatten();
    let mut all = BTreeSet::new();
    for standby in standbys.filter(|standby| standby["Primary"] == node) {
        let volumes: Vec<String> =
            standby["Volumes"].as_array().into_iter().flatten().map(|name| text(name).to_owned()).collect();
        let other = nodes.iter().find(|other| other["ID"] == standby["Node"]).unwrap_or(&Value::Null);
        let host = text(&other["Description"]["Hostname"]);
        let first = volumes.first().map_or("", String::as_str);
        let cause = match (text(&other["Status"]["State"]), text(&other["Spec"]["Availability"])) {
            _ if leaving.contains(&text(&other["ID"])) => "is removed as well".to_owned(),
            ("ready", "active") if standby["Error"].is_null() => {
                all.extend(volumes);
                continue;
            }
            ("ready", "active") => format!("has an error ({})", text(&standby["Error"])),
            ("ready", "drain") => "is drained".to_owned(),
            ("ready", _) => "is paused".to_owned(),
            _ => "is not ready".to_owned(),
        };
        return Err(format!(
            "the standby of {} cannot take over, because {host} {cause}. Nothing was changed: first run `skep volume move {first} NODE`, or \
             remove the label skep.volume.copies of the service to give up the files",
            listed(&volumes)
        ));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn node_stays_unless_its_standbys_can_take_over() {
        let of = |state: &str, availability: &str, error: Option<&str>, leaving: &[&str]| {
            let standby = json!({"Primary": "a", "Node": "b", "Volumes": ["pg"], "State": "outdated", "Error": error});
            let services = [json!({"Standbys": [standby, {"Primary": "c", "Node": "a", "Volumes": ["other"]}]}), json!({})];
            let spec = json!({"Availability": availability});
            let node = json!({"ID": "b", "Description": {"Hostname": "node2"}, "Status": {"State": state}, "Spec": spec});
            with_standby(&services, &[node], "a", leaving)
        };
        assert_eq!(of("ready", "active", None, &["a"]), Ok(["pg".to_owned()].into()));
        for (result, cause) in [
            (of("down", "active", None, &[]), "node2 is not ready"),
            (of("ready", "drain", None, &[]), "node2 is drained"),
            (of("ready", "active", Some("full"), &[]), "node2 has an error (full)"),
            (of("ready", "active", None, &["a", "b"]), "node2 is removed as well"),
        ] {
            assert!(result.as_ref().is_err_and(|e| e.contains(cause) && e.contains("volume move pg NODE")), "{result:?}");
        }
    }
}
