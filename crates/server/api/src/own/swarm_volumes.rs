//! `/skep/v1/swarm-volumes`: the managers' records of volumes, and the remedies of tasks that wait for one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde_json::{Value, json};
use skep_options::volume::is_required;
use skep_own_api::data::DataReport;
use skep_own_api::volumes::{SwarmVolume, VolumeCopy};
use skep_types::control::{ControlRequest, ControlResponse, NodeView};
use skep_types::object::Service;
use skep_types::stamp::{Admission, NodeVolumes};
use skep_types::volume_record::{Remedy, VolumeRecord};

use crate::error::Handled;
use crate::swarm::cluster::unexpected;
use crate::swarm::slots::FilledSlots;
use crate::swarm::{nodes, services};
use crate::{ApiState, body};

/// Lists the managers' records of volumes: which node has the files of each.
///
/// - Response: an array of [`SwarmVolume`]
pub(crate) async fn list(State(app): State<ApiState>) -> Handled {
    let nodes = nodes::fetch(&app, ControlRequest::ListNodes).await?;
    let services = services::fetch(&app, ControlRequest::ListServices).await?;
    let cluster = match app.cluster.call(ControlRequest::GetCluster).await? {
        ControlResponse::Cluster(cluster) => cluster,
        other => return Err(unexpected(&other)),
    };
    let filled = FilledSlots::of_numbered(&app, &services).await?;
    let (users, copies) = (users(&services, |service| filled.volumes(service)), copies(&nodes));
    let records = nodes.iter().flat_map(|view| view.node.volumes.values()).chain(&cluster.lost_volumes);
    let mut records: Vec<&VolumeRecord> = records.collect();
    records.sort_by_key(|record| &record.claim.name);
    let mut directories = BTreeMap::new();
    for node in nodes.iter().map(|view| &view.node) {
        for (name, directory) in node.directories() {
            if node.volumes.contains_key(name) || !directories.contains_key(name) {
                directories.insert(name, &directory.path);
            }
        }
    }
    let by_id: BTreeMap<_, _> = nodes.iter().map(|view| (view.node.id, &view.node)).collect();
    let shown = |record: &VolumeRecord| {
        let name = &record.claim.name;
        let users = users.get(name).into_iter().flatten().filter(|service| !record.apart.contains(&service.id));
        let constraints: BTreeSet<&String> =
            users.clone().flat_map(|service| &service.spec.task.placement.constraints).collect();
        let is_required = users.clone().any(|service| is_required(service));
        let copies = copies.get(name).into_iter().flatten().filter(|copy| copy.node_id != record.holder.to_string());
        let reported = by_id.get(&record.holder).and_then(|holder| holder.volume(name));
        let lost = || Some(&cluster.lost_holders.get(&record.holder)?.backups);
        let backups = by_id.get(&record.holder).map(|holder| &holder.backups).or_else(lost);
        SwarmVolume {
            name: name.clone(),
            node_id: record.holder.to_string(),
            origin: record.claim.files.origin().map(|origin| origin.to_string()),
            generation: record.claim.generation,
            since: record.since.rfc3339(),
            services: users.map(|service| service.spec.name.clone()).collect(),
            constraints: constraints.into_iter().cloned().collect(),
            protected: is_required,
            directory: directories.get(name).map(|path| (*path).clone()),
            missing: reported.is_some_and(|volume| !matches!(record.claim.admit(&volume), Admission::Granted(_))),
            copies: copies.cloned().collect(),
            backup: backups.and_then(|all| all.get(name)).map(|backup| backup.last.at.rfc3339()),
        }
    };
    Ok(Json(records.into_iter().map(shown).collect::<Vec<_>>()).into_response())
}

/// Reports whether the data of the swarm are safe: the verdict of the managers for each volume, and the reasons.
///
/// - Response: [`DataReport`]
pub(crate) async fn data(State(app): State<ApiState>) -> Handled {
    let status = app.cluster.data_status().await?;
    body::computed(move || -> DataReport { skep_explain::data::report(&status) }).await
}

/// Returns the nodes with files of a volume. This is its holder, or without a record all nodes that have reported files under
/// this name.
///
/// - Response: an array of node IDs
pub(crate) async fn nodes_with_files(State(app): State<ApiState>, Path(name): Path<String>) -> Handled {
    let views = nodes::fetch(&app, ControlRequest::ListNodes).await?;
    let all = views.iter().map(|view| &view.node);
    let mut found: Vec<_> = all.clone().filter(|node| node.volumes.contains_key(&name)).map(|node| node.id).collect();
    if found.is_empty() {
        let has_files =
            |volumes: &NodeVolumes| volumes.by_name.get(&name).is_some_and(|volume| volume.files.is_some() && !volume.is_empty);
        found.extend(all.filter(|node| node.description.volumes.as_ref().is_some_and(has_files)).map(|node| node.id));
    }
    Ok(Json(found).into_response())
}

/// Returns the services of each volume, from the volumes of each service.
pub(super) fn users(
    services: &[Arc<Service>],
    volumes: impl Fn(&Service) -> BTreeSet<String>,
) -> BTreeMap<String, Vec<&Service>> {
    let mut users: BTreeMap<String, Vec<&Service>> = BTreeMap::new();
    for service in services {
        volumes(service).into_iter().for_each(|name| users.entry(name).or_default().push(service));
    }
    users
}

/// Returns the files that the nodes report, by the name of their volume.
fn copies(nodes: &[NodeView]) -> BTreeMap<&String, Vec<VolumeCopy>> {
    let mut copies: BTreeMap<&String, Vec<VolumeCopy>> = BTreeMap::new();
    for node in nodes.iter().map(|view| &view.node) {
        for (name, volume) in node.description.volumes.iter().flat_map(|volumes| &volumes.by_name) {
            let Some(files) = volume.files else { continue };
            let copy = VolumeCopy {
                node_id: node.id.to_string(),
                origin: files.stamp.origin.to_string(),
                generation: files.stamp.generation,
                is_directory: node.directory(name).is_some(),
            };
            copies.entry(name).or_default().push(copy);
        }
    }
    copies
}

/// Describes what ends the wait of a task.
pub(crate) fn remedy(remedy: &Remedy) -> Value {
    match remedy {
        Remedy::Follow { volume, node } => json!({"Kind": "follow", "Volume": volume, "NodeID": node}),
        Remedy::Activate(node) => json!({"Kind": "activate", "NodeID": node}),
        Remedy::Move { volume, node, replace } => json!({"Kind": "move", "Volume": volume, "NodeID": node, "Replace": replace}),
        Remedy::UseStandby { volume, node } => json!({"Kind": "use-standby", "Volume": volume, "NodeID": node}),
        Remedy::Restore { volume, node } => json!({"Kind": "restore", "Volume": volume, "NodeID": node}),
        Remedy::Use { volume, node, empty, is_newest } => {
            json!({"Kind": "use", "Volume": volume, "NodeID": node, "Empty": empty, "IsNewest": is_newest})
        }
        Remedy::RemoveConstraint { service, constraint } => {
            json!({"Kind": "remove-constraint", "Service": service, "Constraint": constraint})
        }
    }
}
