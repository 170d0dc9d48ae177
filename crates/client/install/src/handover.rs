//! Before Skep is removed from a node: waits until its standbys have taken over, because the removal deletes their last changes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::Value;
use skep_cli::client::Client;
use skep_cli::commands::node::volumes::drain_effects;
use skep_cli::output::warn;
use skep_explain::{blocked_standby, listed};
use skep_own_api::forecast::Forecast;
use skep_own_api::volumes::SwarmVolume;

use crate::host::{POLL, text, wait_until};

/// Time limit for the last changes of all standbys. The command can be repeated.
const LIMIT: Duration = Duration::from_secs(300);
/// Time in which a standby begins after a move or a failover: the task must run first.
const BEGIN: Duration = Duration::from_secs(10);

/// The volumes that standbys take over from a node.
pub(crate) struct Handover<'a> {
    client: &'a Client,
    node: &'a str,
    volumes: BTreeSet<String>,
}

impl<'a> Handover<'a> {
    /// Call it before the drain. `leaving` are all nodes that are removed. Fails if a standby cannot take over.
    pub(crate) async fn expected(client: &'a Client, node: &'a str, leaving: &[Value]) -> Result<Self, String> {
        let deadline = Instant::now() + BEGIN;
        loop {
            let forecast = drain_effects(client, node, false).await.map_err(|e| format!("find the standbys: {e}"))?;
            if forecast.standbys.iter().flatten().all(|standby| standby.to.is_some()) || Instant::now() >= deadline {
                return Ok(Self { client, node, volumes: with_standby(forecast, leaving)? });
            }
            tokio::time::sleep(POLL).await;
        }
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

/// Returns the volumes that standbys take over, by the forecast of the drain.
fn with_standby(forecast: Forecast, leaving: &[Value]) -> Result<BTreeSet<String>, String> {
    let mut all = BTreeSet::new();
    for mut standby in forecast.standbys.into_iter().flatten() {
        if let Some(node) = leaving.iter().find(|node| node["ID"].as_str() == standby.to.as_deref()) {
            standby.reason = Some(format!("{} is removed as well", text(&node["Description"]["Hostname"])));
        }
        if let Some(problem) = blocked_standby(&standby) {
            return Err(format!(
                "{problem}, so this host was not changed: remove that cause, or first run `skep volume move {} NODE`. To give up the \
                 files instead, remove the service, or its label skep.volume.copies",
                standby.volumes.first().map_or("", String::as_str)
            ));
        }
        all.extend(standby.volumes);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn node_stays_unless_its_standbys_can_take_over() {
        let of = |reason: Option<&str>, leaving: &str| {
            let forecast = json!({"Standbys": [{"From": "a", "To": "b", "Volumes": ["pg"], "Reason": reason}]});
            with_standby(
                serde_json::from_value(forecast).unwrap(),
                &[json!({"ID": leaving, "Description": {"Hostname": "node2"}})],
            )
        };
        assert_eq!(of(None, "a"), Ok(["pg".to_owned()].into()));
        for (result, cause) in [(of(Some("node2: down"), "a"), "(node2: down)"), (of(None, "b"), "(node2 is removed as well)")]
        {
            assert!(result.as_ref().is_err_and(|e| e.contains(cause) && e.contains("volume move pg NODE")), "{result:?}");
        }
    }
}
