//! Leaves the swarm before an uninstallation: tasks move first, and the other managers keep their quorum.

use std::time::Duration;

use serde_json::Value;
use skep_cli::app::Failure;
use skep_cli::client::{Client, query};
use skep_cli::commands::node::{set_field, update_spec};
use skep_cli::options::filter;
use skep_cli::output::warn;
use skep_cli::progress::drain::active_tasks;

use super::{Changes, wait};
use crate::handover::Handover;

/// Time limit for the tasks to move to other nodes.
const DRAIN_LIMIT: Duration = Duration::from_secs(120);
/// Time limit for this node to become a worker.
const DEMOTION_LIMIT: Duration = Duration::from_secs(120);

/// This node's part in a swarm, from the daemon's `/info`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Membership {
    id: String,
    /// Number of other nodes. Only managers know it.
    others: u64,
    /// Number of managers with a vote, plus this node if it is an observer. 0 on a worker.
    managers: u64,
}

impl Membership {
    /// Returns `None` if this node is in no swarm.
    pub(super) fn of(info: &Value) -> Option<Self> {
        let swarm = &info["Swarm"];
        if swarm["LocalNodeState"] == "inactive" {
            return None;
        }
        let count = |key: &str| if swarm["ControlAvailable"] == true { swarm[key].as_u64().unwrap_or(0) } else { 0 };
        let id = swarm["NodeID"].as_str().unwrap_or_default().to_owned();
        let managers = count("Managers") + u64::from(swarm["Observer"] == true);
        Some(Self { id, others: count("Nodes").saturating_sub(1), managers })
    }

    /// Describes the effect on the swarm.
    pub(super) fn warning(&self) -> String {
        if self.managers == 1 && self.others > 0 {
            let fix = "To keep the swarm, cancel and run 'skep node promote' for another node first";
            return format!("the swarm: this node is the only manager of {} other nodes. {fix}", self.others);
        }
        "the membership in the swarm".to_owned()
    }

    /// Leaves the swarm.
    pub(super) async fn leave(&self, client: &Client, changes: &mut Changes) -> Result<(), Failure> {
        if self.managers > 0 && self.others > 0 {
            // The swarm ends with its only manager.
            let handover = if self.managers > 1 { Some(Handover::expected(client, &self.id, &[]).await?) } else { None };
            self.set(client, "Availability", "drain").await?;
            let tasks = query("/tasks", &[("filters", &filter("node", &[&self.id]))]);
            let is_empty = async || {
                let tasks = client.call("GET", &tasks, None).await.unwrap_or_default();
                tasks.as_array().is_some_and(|tasks| active_tasks(tasks) == 0)
            };
            if wait(DRAIN_LIMIT, is_empty).await {
                changes.add("Moved the tasks of this node to other nodes")?;
            } else {
                warn("some tasks of this node could not be moved to other nodes and will be stopped");
            }
            if let Some(handover) = handover {
                handover.wait().await?;
            }
        }
        if self.managers > 1 {
            self.set(client, "Role", "worker").await?;
            let is_worker =
                async || client.call("GET", "/info", None).await.is_ok_and(|i| i["Swarm"]["ControlAvailable"] != true);
            if !wait(DEMOTION_LIMIT, is_worker).await {
                return Err(Failure::new(
                    "leave the swarm: this node is still a manager: run 'skep node demote' on another manager",
                ));
            }
        }
        client.call("POST", "/swarm/leave?force=1", None).await.map_err(|e| {
            Failure::new(format!("leave the swarm: {}: run 'skep swarm leave --force'", Failure::from(e).message))
        })?;
        changes.add("Left the swarm")?;
        if self.others > 0 && self.managers != 1 {
            changes.add(&format!("To remove the entry of this node, run on a manager: skep node rm {}", self.id))?;
        }
        Ok(())
    }

    /// Changes a field of this node's spec.
    async fn set(&self, client: &Client, field: &str, value: &str) -> Result<(), Failure> {
        update_spec(client, &self.id, |spec| Ok(set_field(spec, field, value))).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn last_manager_is_named_in_the_warning() {
        let membership = |managers: u64, nodes: u64| {
            let swarm = json!({"LocalNodeState": "active", "NodeID": "a", "ControlAvailable": managers > 0, "Nodes": nodes, "Managers": managers});
            Membership::of(&json!({ "Swarm": swarm })).unwrap()
        };
        assert!(membership(1, 3).warning().contains("only manager of 2 other nodes"));
        for other in [membership(1, 1), membership(2, 3), membership(0, 0)] {
            assert_eq!(other.warning(), "the membership in the swarm");
        }
        assert_eq!(Membership::of(&json!({"Swarm": {"LocalNodeState": "inactive"}})), None);
    }
}
