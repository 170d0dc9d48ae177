//! Docker's protocol for volume plugins.

use std::collections::BTreeMap;
use std::path::{Component, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use super::{PluginFault, Plugins, VOLUMES};

/// Timeout for creating and mounting a volume, as in Docker. The driver may have to attach a disk.
const LONG: Duration = Duration::from_secs(120);
/// Timeout for removing and unmounting a volume.
const SHORT: Duration = Duration::from_secs(60);
/// Timeout for queries.
const QUICK: Duration = Duration::from_secs(10);
/// Maximum number of volumes listed for a driver.
const MAX_VOLUMES: usize = 10_000;

/// A volume as described by its driver.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct DriverVolume {
    pub(crate) name: String,
    /// Mount point. Most drivers leave it empty while the volume is not mounted.
    pub(crate) mountpoint: String,
    /// Status as a JSON object, or empty.
    pub(crate) status: String,
}

fn driver_volume(v: &Value) -> DriverVolume {
    let text = |key: &str| v[key].as_str().unwrap_or_default().to_owned();
    let status = v.get("Status").filter(|s| s.as_object().is_some_and(|s| !s.is_empty()));
    let status = status.map(Value::to_string).unwrap_or_default();
    DriverVolume { name: text("Name"), mountpoint: text("Mountpoint"), status }
}

impl Plugins {
    async fn volume_call(&self, driver: &str, call: &str, body: Value, limit: Duration) -> Result<Value, PluginFault> {
        self.call((driver, VOLUMES, "volume"), &format!("VolumeDriver.{call}"), &body, limit).await
    }

    pub(crate) async fn create_volume(
        &self,
        driver: &str,
        name: &str,
        options: &BTreeMap<String, String>,
    ) -> Result<(), PluginFault> {
        self.volume_call(driver, "Create", json!({"Name": name, "Opts": options}), LONG).await.map(drop)
    }

    pub(crate) async fn remove_volume(&self, driver: &str, name: &str) -> Result<(), PluginFault> {
        self.volume_call(driver, "Remove", json!({"Name": name}), SHORT).await.map(drop)
    }

    /// Mounts a volume for the user with this ID. Waits for a plugin that is still starting, for example when the host boots. Returns its path on the host.
    pub(crate) async fn mount_volume(&self, driver: &str, name: &str, id: &str) -> Result<PathBuf, PluginFault> {
        self.wait_for(driver).await;
        let response = self.volume_call(driver, "Mount", json!({"Name": name, "ID": id}), LONG).await?;
        let path = PathBuf::from(response["Mountpoint"].as_str().unwrap_or_default());
        if path.is_absolute() && !path.components().any(|c| c == Component::ParentDir) {
            return Ok(path);
        }
        Err(PluginFault::Broken(format!(
            "volume plugin {driver}: VolumeDriver.Mount returned the invalid mount point {:?}: it must be an absolute path",
            path.display().to_string()
        )))
    }

    pub(crate) async fn unmount_volume(&self, driver: &str, name: &str, id: &str) -> Result<(), PluginFault> {
        self.volume_call(driver, "Unmount", json!({"Name": name, "ID": id}), SHORT).await.map(drop)
    }

    /// Returns a volume; `None` if the driver does not know it.
    pub(crate) async fn volume(&self, driver: &str, name: &str) -> Result<Option<DriverVolume>, PluginFault> {
        match self.volume_call(driver, "Get", json!({"Name": name}), QUICK).await {
            Ok(response) => Ok(response.get("Volume").filter(|v| v.is_object()).map(driver_volume)),
            Err(PluginFault::Refused(_)) => Ok(None),
            // Version 1.0 of the protocol does not have this call.
            Err(PluginFault::Unknown(_)) => match self.volume_call(driver, "Path", json!({"Name": name}), QUICK).await {
                Ok(response) => Ok(Some(DriverVolume { name: name.to_owned(), ..driver_volume(&response) })),
                Err(PluginFault::Refused(_) | PluginFault::Unknown(_)) => Ok(None),
                Err(e) => Err(e),
            },
            Err(e) => Err(e),
        }
    }

    /// Lists all volumes of a driver.
    pub(crate) async fn volumes(&self, driver: &str) -> Result<Vec<DriverVolume>, PluginFault> {
        match self.volume_call(driver, "List", json!({}), QUICK).await {
            Ok(response) => {
                let volumes = response["Volumes"].as_array().into_iter().flatten();
                Ok(volumes.take(MAX_VOLUMES).map(driver_volume).collect())
            }
            Err(PluginFault::Unknown(_)) => Ok(Vec::new()),
            Err(e) => Err(e),
        }
    }

    /// True if the driver's volumes exist on all hosts. By default, they are local.
    pub(crate) async fn is_global(&self, driver: &str) -> bool {
        let response = self.volume_call(driver, "Capabilities", json!({}), QUICK).await.unwrap_or_default();
        response["Capabilities"]["Scope"].as_str().is_some_and(|s| s.eq_ignore_ascii_case("global"))
    }
}
