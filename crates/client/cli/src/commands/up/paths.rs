//! Asks the nodes about their files.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::stream::{StreamExt, iter};
use serde::de::DeserializeOwned;
use serde_json::Value;
use skep_own_api::plan::PathAnswer;
use skep_own_api::volumes::HostPath;

use super::text;
use crate::app::{App, Failure};
use crate::client::{ClientError, escape, query};

/// Max nodes that are asked at the same time. Each takes one of the ten sessions of an SSH login.
const PARALLEL: usize = 4;

/// Requests a call that Docker lacks.
async fn get<T: DeserializeOwned>(app: &App, path: &str) -> Result<T, Failure> {
    match app.unversioned().get_as(path).await {
        Err(ClientError::Refused { status: 404, .. }) => {
            Err(Failure::new("this daemon cannot find the files of mounts: use skep stack deploy"))
        }
        result => Ok(result?),
    }
}

/// Returns the daemon's description of one of its paths.
pub(super) async fn describe(app: &App, path: &str) -> Result<HostPath, Failure> {
    get(app, &query("/skep/v1/paths", &[("path", path)])).await
}

/// Returns the answers of all nodes that are ready, by path and node.
pub(super) async fn ask_nodes(
    app: &App,
    paths: &BTreeSet<String>,
) -> Result<BTreeMap<String, BTreeMap<String, PathAnswer>>, Failure> {
    let mut all = BTreeMap::new();
    if paths.is_empty() {
        return Ok(all);
    }
    let nodes = app.client().await?.call("GET", "/nodes", None).await?;
    for path in paths {
        let ask = async |node: &Value| {
            let id = text(&node["ID"]);
            let answer = describe(&app.at_node(id), path).await;
            (id.to_owned(), answer.map_or_else(|error| PathAnswer::Failed(error.message), PathAnswer::Found))
        };
        let ready = nodes.as_array().into_iter().flatten().filter(|node| node["Status"]["State"] == "ready");
        all.insert(path.clone(), iter(ready).map(ask).buffered(PARALLEL).collect().await);
    }
    Ok(all)
}

/// Fails if all nodes that are ready lack one of some paths. Each path comes with a service that mounts it.
pub(super) async fn require(app: &App, paths: &BTreeMap<String, String>) -> Result<(), Failure> {
    let is_missing = |answer: &PathAnswer| matches!(answer, PathAnswer::Found(HostPath { exists: false, .. }));
    let all = ask_nodes(app, &paths.keys().cloned().collect()).await?;
    match all.iter().find(|(_, answers)| !answers.is_empty() && answers.values().all(is_missing)) {
        Some((path, _)) => Err(Failure::new(format!(
            "deploy {}: no node that is ready has {path}: remove the mount, or provide the path on a node. Nothing was changed",
            paths[path]
        ))),
        None => Ok(()),
    }
}

/// Returns the IDs of the nodes with the files of a volume.
pub(super) async fn volume_nodes(app: &App, name: &str) -> Result<Vec<String>, Failure> {
    get(app, &format!("/skep/v1/swarm-volumes/{}/nodes", escape(name))).await
}
