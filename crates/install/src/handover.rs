//! Before Skep is removed from a node: waits until its standbys have taken over, because the removal deletes their last changes.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use skep_cli::client::Client;
use skep_own_api::volumes::SwarmVolume;

use crate::host::wait_until;

/// Time limit for the last changes of all standbys. The command can be repeated.
const LIMIT: Duration = Duration::from_secs(300);

/// The volumes that standbys take over from a node.
pub(crate) struct Handover<'a> {
    client: &'a Client,
    node: &'a str,
    volumes: BTreeSet<String>,
}

impl<'a> Handover<'a> {
    /// Call it before the drain. An outdated standby counts too, because it catches up first.
    pub(crate) async fn expected(client: &'a Client, node: &'a str) -> Result<Self, String> {
        let services: Vec<Value> = client.get_as("/services").await.map_err(|e| format!("list the standbys: {e}"))?;
        let standbys = services.iter().filter_map(|service| service["Standbys"].as_array()).flatten();
        let working = standbys.filter(|standby| standby["Primary"] == node && standby["Error"].is_null());
        let names = working.filter_map(|standby| standby["Volumes"].as_array()).flatten();
        Ok(Self { client, node, volumes: names.filter_map(Value::as_str).map(str::to_owned).collect() })
    }

    /// Waits until other nodes have the current files.
    pub(crate) async fn wait(&self) -> Result<(), String> {
        let is_done = async || {
            let records = self.client.get_as::<Vec<SwarmVolume>>("/skep/v1/swarm-volumes").await;
            let records = records.map_err(|e| format!("list the volumes: {e}"))?;
            match records.iter().find(|record| record.node_id == self.node && self.volumes.contains(&record.name)) {
                None => Ok(()),
                Some(SwarmVolume { name, .. }) => Err(format!(
                    "no standby has taken over {name}, so nothing was deleted: see `skep why`, or run `skep volume move {name} NODE`, \
                     and run the same command again"
                )),
            }
        };
        if self.volumes.is_empty() { Ok(()) } else { wait_until(LIMIT, is_done).await }
    }
}
