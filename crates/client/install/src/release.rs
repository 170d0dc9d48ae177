//! The release that a daemon runs before an installation: a later one is not replaced, and an earlier one leaves a backup.

use std::cmp::Ordering;

use serde_json::Value;
use skep_cli::client::Client;
use skep_types::migrations::{UPGRADE_BACKUP, compare_version};

/// Fails if a member of a swarm runs a later release than this program. Its stored state may mean something else to this one.
pub(crate) fn refuse_downgrade(host: &str, version: &str) -> Result<(), String> {
    if compare_version(version) != Some(Ordering::Greater) {
        return Ok(());
    }
    Err(format!(
        "install Skep {}: {host} runs {version}, and a swarm cannot be downgraded. To go back, restore the backup of its upgrade, \
         swarm/{UPGRADE_BACKUP} in the data root of a manager: see \"Go back\" in docs/upgrade.md",
        env!("CARGO_PKG_VERSION")
    ))
}

/// A daemon before the installation.
#[derive(Debug)]
pub(crate) struct FormerDaemon {
    version: String,
    /// Its response to `GET /info`.
    info: Value,
}

impl FormerDaemon {
    pub(crate) async fn read(client: &Client) -> Result<Self, String> {
        let get = async |path| client.call("GET", path, None).await.map_err(|e| e.to_string());
        let name = get("/version").await?["Platform"]["Name"].take();
        let version = name.as_str().unwrap_or_default().trim_start_matches("Skep ").to_owned();
        Ok(Self { version, info: get("/info").await? })
    }

    /// Fails if the installation would be a downgrade. A host that has left its swarm is on the way back.
    #[cfg(any(target_os = "linux", test))]
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.info["Swarm"]["LocalNodeState"] == "inactive" { Ok(()) } else { refuse_downgrade("this host", &self.version) }
    }

    /// Returns a sentence about the backup that the new daemon has made. Fails if its manager has not started.
    pub(crate) async fn backup(&self, client: &Client) -> Result<Option<String>, String> {
        self.backup_after(&client.call("GET", "/info", None).await.map_err(|e| e.to_string())?)
    }

    fn backup_after(&self, info: &Value) -> Result<Option<String>, String> {
        let was_manager = self.info["Swarm"]["ControlAvailable"] == true || self.info["Swarm"]["LocalNodeState"] == "locked";
        if !was_manager || compare_version(&self.version) != Some(Ordering::Less) {
            return Ok(None);
        }
        let file = format!("{}/swarm/{UPGRADE_BACKUP}", info["DockerRootDir"].as_str().unwrap_or_default());
        let (swarm, version) = (&info["Swarm"], &self.version);
        if swarm["ControlAvailable"] == true {
            Ok(Some(format!("Saved the state of the swarm in {file}. It is the way back to {version}")))
        } else if swarm["LocalNodeState"] == "locked" {
            Ok(Some(format!("'skep swarm unlock' will save the state of the swarm in {file}. It is the way back to {version}")))
        } else {
            Err(format!("start the manager: {}", swarm["Error"].as_str().unwrap_or_default()))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn info(state: &str, is_manager: bool) -> Value {
        json!({"DockerRootDir": "/data", "Swarm": {"LocalNodeState": state, "ControlAvailable": is_manager, "Error": "disk full"}})
    }

    fn daemon(version: &str, state: &str, is_manager: bool) -> FormerDaemon {
        FormerDaemon { version: version.to_owned(), info: info(state, is_manager) }
    }

    #[test]
    fn later_release_is_replaced_only_outside_of_a_swarm() {
        assert!(daemon("0.100.0", "active", false).check().unwrap_err().contains(UPGRADE_BACKUP));
        for (version, state) in [("0.100.0", "inactive"), ("0.3.0", "active"), (env!("CARGO_PKG_VERSION"), "active")] {
            assert_eq!(daemon(version, state, false).check(), Ok(()), "{version}");
        }
    }

    #[test]
    fn only_an_upgraded_manager_has_a_backup() {
        let (manager, running) = (daemon("0.3.0", "active", true), info("active", true));
        assert!(manager.backup_after(&running).unwrap().unwrap().contains("/data/swarm/before-upgrade.backup"));
        assert!(manager.backup_after(&info("locked", false)).unwrap().unwrap().contains("will save"));
        assert_eq!(manager.backup_after(&info("error", false)), Err("start the manager: disk full".to_owned()));
        assert_eq!(daemon("0.3.0", "active", false).backup_after(&info("active", false)), Ok(None));
        assert_eq!(daemon(env!("CARGO_PKG_VERSION"), "active", true).backup_after(&running), Ok(None));
    }
}
