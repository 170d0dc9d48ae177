//! The objects of a daemon, as its API returns them. Both daemons are read in the same way, so that their objects can be
//! compared.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_cli::app::Failure;
use skep_cli::client::{Client, ClientError, escape};

use super::plan::ImportObstacle;
use super::secrets::SecretPlace;

/// All objects of a daemon that can be migrated, and those that can only be reported.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// Response to `/info`.
    pub(super) info: Value,
    /// Images that are listed by default, as in `docker images`.
    pub(super) images: Vec<Value>,
    /// Networks of the host and, on a manager, of the swarm.
    pub(super) networks: Vec<Value>,
    /// Volumes.
    pub(super) volumes: Vec<Value>,
    /// Containers in the format of `inspect`.
    pub(super) containers: Vec<Value>,
    /// Configs of the swarm.
    pub(super) configs: Vec<Value>,
    /// Services of the swarm.
    pub(super) services: Vec<Value>,
    /// Secrets of the swarm, without their data.
    pub(super) secrets: Vec<Value>,
    /// Paths of the secrets in containers of this host, by ID, if they are to be read.
    pub(super) secret_places: Option<BTreeMap<String, Vec<SecretPlace>>>,
    /// Managed plugins.
    pub(super) plugins: Vec<Value>,
    /// Objects of a stopped Docker that cannot be read.
    pub(super) obstacles: Vec<ImportObstacle>,
}

fn list(response: Value) -> Vec<Value> {
    if let Value::Array(list) = response { list } else { Vec::new() }
}

impl Inventory {
    /// Reads the objects of a daemon.
    pub(super) async fn read(client: &Client) -> Result<Self, Failure> {
        let get = async |path: &str| client.call("GET", path, None).await;
        let mut all = Self {
            info: get("/info").await?,
            images: list(get("/images/json").await?),
            networks: list(get("/networks").await?),
            volumes: list(get("/volumes").await?["Volumes"].take()),
            // Docker without plugin support has no such list.
            plugins: get("/plugins").await.map(list).unwrap_or_default(),
            ..Self::default()
        };
        for container in list(get("/containers/json?all=1").await?) {
            match get(&format!("/containers/{}/json", escape(text(&container["Id"])))).await {
                Ok(details) => all.containers.push(details),
                // Removed since the containers were listed.
                Err(ClientError::Refused { status: 404, .. }) => {}
                Err(e) => return Err(e.into()),
            }
        }
        if all.is_manager() {
            all.configs = list(get("/configs").await?);
            all.services = list(get("/services").await?);
            all.secrets = list(get("/secrets").await?);
        }
        Ok(all)
    }

    /// True if the daemon is a manager of a swarm.
    pub(super) fn is_manager(&self) -> bool {
        self.info["Swarm"]["ControlAvailable"] == true
    }

    /// Returns the names of the containers by ID.
    pub(super) fn container_names(&self) -> BTreeMap<String, String> {
        self.containers.iter().map(|c| (text(&c["Id"]).to_owned(), container_name(c).to_owned())).collect()
    }

    /// Returns the names of the networks by ID.
    pub(super) fn network_names(&self) -> BTreeMap<String, String> {
        self.networks.iter().map(|n| (text(&n["Id"]).to_owned(), text(&n["Name"]).to_owned())).collect()
    }

    /// True if `/info` lists a plugin or a built-in driver of this type (`Log`, `Network` or `Volume`).
    pub(super) fn has_driver(&self, kind: &str, name: &str) -> bool {
        self.info["Plugins"][kind].as_array().into_iter().flatten().any(|driver| driver == name)
    }
}

/// Returns the text of a JSON value; empty for any other type.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the name of an inspected container.
pub(super) fn container_name(container: &Value) -> &str {
    text(&container["Name"]).trim_start_matches('/')
}
