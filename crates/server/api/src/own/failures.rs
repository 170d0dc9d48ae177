//! `GET /skep/v1/swarm/failures`: what the swarm would lose if one of its nodes failed. Nothing is written.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::extract::State;
use skep_explain::{SoleNodes, Swarm};
use skep_own_api::swarm::Failures;
use skep_types::control::{ControlRequest, NodeView};
use skep_types::forecast::ForecastRequest;
use skep_types::object::{Node, NodeState, Service};
use skep_types::site::EntryRequest;
use skep_types::spec::Availability;
use skep_types::{ServiceId, clock};

use super::{entry, forecast, swarm_volumes};
use crate::error::Handled;
use crate::swarm::slots::FilledSlots;
use crate::swarm::{nodes, services};
use crate::{ApiState, body};

/// Max nodes whose failure is simulated, managers first. The time of a simulation grows with the tasks of its node.
const MAX_NODES: usize = 100;

/// Reports what the swarm would lose if one node failed. It simulates the failure of up to [`MAX_NODES`] ready nodes, managers
/// first.
///
/// - Response: [`Failures`]
pub(crate) async fn failures(State(app): State<ApiState>) -> Handled {
    let all = nodes::fetch(&app, ControlRequest::ListNodes).await?;
    let mut ready: Vec<NodeView> = all.iter().filter(|view| view.node.state == NodeState::Ready).cloned().collect();
    ready.sort_by_key(|view| view.node.manager.is_none());
    let unchecked = ready.len().saturating_sub(MAX_NODES);
    ready.truncate(MAX_NODES);
    let requests = ready.iter().map(|view| ForecastRequest::LoseNode { node: view.node.id.to_string() }).collect();
    let effects = app.cluster.forecast(requests).await?;
    let found = services::fetch(&app, ControlRequest::ListServices).await?;
    let pins = found.iter().filter_map(|service| Some((service.id, service.spec.task.image_pin.as_ref()?.id.as_str())));
    let images = sole_images(&app, &pins.collect::<Vec<_>>()).await;
    let has_routers = all.iter().any(|view| view.node.underlay.is_behind_router);
    let relay = if has_routers { app.cluster.status().await?.tunnel.relay.map(|id| id.to_string()) } else { None };
    let entry = sole_entry(&app).await;
    let filled = FilledSlots::of_numbered(&app, &found).await?;
    let data = app.cluster.data_status().await?;
    let describe = move || {
        let mounted = forecast::volumes_by_service(&found);
        let mut forecasts = BTreeMap::new();
        for (view, effects) in ready.iter().zip(&effects) {
            let mut shown = forecast::shown(effects);
            forecast::add_volumes(&mut shown, &mounted);
            forecasts.insert(view.node.id.to_string(), shown);
        }
        let copied = data.volumes.iter().filter(|volume| volume.standby.as_ref().is_some_and(|slot| !slot.is_exposed()));
        let volumes = idle_volumes(
            &ready,
            &swarm_volumes::users(&found, |service| skep_explain::used_volumes(service, filled.numbers(service))),
            &copied.map(|volume| volume.name.as_str()).collect(),
        );
        let layers = ready.iter().map(|view| (view.node.id.to_string(), view.node.description.large_layers.clone())).collect();
        let sole = SoleNodes { images, relay, entry, volumes, layers };
        let losses = skep_explain::failures(&Swarm::new(&all, &data, clock::now()), &found, &forecasts, &sole);
        Failures { nodes: losses, unchecked }
    };
    body::computed(describe).await
}

/// Returns the services whose image only one ready node has, with its host name. `pins` are the IDs of the images that no registry has.
async fn sole_images(app: &ApiState, pins: &[(ServiceId, &str)]) -> BTreeMap<String, String> {
    let images = if pins.is_empty() { Vec::new() } else { app.cluster.images().await.unwrap_or_default() };
    let mut sole = BTreeMap::new();
    for (service, id) in pins {
        let nodes = images.iter().find(|image| image.id == *id).into_iter().flat_map(|image| &image.nodes);
        if let [(hostname, _)] = nodes.filter(|(_, is_ready)| *is_ready).take(2).collect::<Vec<_>>()[..] {
            sole.insert(service.to_string(), hostname.clone());
        }
    }
    sole
}

/// Returns the volumes that the forecast of a failure does not see, because no task would be affected.
fn idle_volumes(
    nodes: &[NodeView],
    users: &BTreeMap<String, Vec<&Service>>,
    with_standby: &BTreeSet<&str>,
) -> BTreeMap<String, Vec<String>> {
    let is_idle = |node: &Node, name: &String| {
        let is_covered = |user: &&Service| {
            let has_task = user.spec.mode.replicas() > 0 && node.spec.availability != Availability::Drain;
            let is_dispensable = skep_options::volume_wait(&user.spec.labels) == Some(Duration::ZERO)
                || user.spec.labels.contains_key(skep_options::EXPIRES);
            has_task || is_dispensable
        };
        !with_standby.contains(name.as_str()) && !users.get(name).into_iter().flatten().any(is_covered)
    };
    let of_node = |NodeView { node, .. }: &NodeView| {
        let idle: Vec<String> = node.volumes.keys().filter(|name| is_idle(node, name)).cloned().collect();
        (!idle.is_empty()).then(|| (node.id.to_string(), idle))
    };
    nodes.iter().filter_map(of_node).collect()
}

/// Returns the ID of the only node that accepts requests for host names.
async fn sole_entry(app: &ApiState) -> Option<String> {
    let status = entry::call(app, EntryRequest::Get).await.ok().filter(|status| !status.hosts.is_empty())?;
    let mut working = status.nodes.iter().filter(|node| node.error.is_empty());
    let (first, second) = (working.next()?, working.next());
    if second.is_none() { Some(first.id?.to_string()) } else { None }
}
