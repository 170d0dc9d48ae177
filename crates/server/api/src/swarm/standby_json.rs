//! The standbys and failovers of a service as JSON. Docker has no such fields; its clients ignore them.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use serde_json::{Value, json};
use skep_options::standby::span;
use skep_options::volume::recorded_names;
use skep_types::Time;
use skep_types::control::{ControlRequest, NodeView};
use skep_types::object::Service;
use skep_types::standby::{Failover, Standby};
use skep_types::volume_record::{MAX_SLOT, slot_name, slot_numbers};

use super::slots::FilledSlots;
use super::{nodes, services};
use crate::ApiState;
use crate::error::Handled;

/// True if a slot of a service may rely on the standby of another one.
fn lacks_standby(service: &Service) -> bool {
    skep_options::standby::is_wanted(service) && (service.standbys.len() as u64) < service.spec.mode.replicas()
}

/// Returns the slots that should have a standby, and have none of their own.
fn open_slots(service: &Service, filled: &FilledSlots) -> BTreeSet<u64> {
    if !lacks_standby(service) {
        return BTreeSet::new();
    }
    let own: BTreeSet<u64> = service.standbys.iter().map(|standby| standby.slot).collect();
    &slot_numbers(service.spec.mode.replicas().min(MAX_SLOT), own.iter().copied().chain(filled.numbers(service))) - &own
}

/// Returns a service with a standby for each slot that has one. The managers store that of shared volumes with only one of their users.
pub(crate) fn with_shared(service: &Service, filled: &FilledSlots, all: &[impl Borrow<Service>]) -> Service {
    let mut shown = service.clone();
    let spec = &service.spec;
    let id = service.id.to_string();
    for slot in open_slots(service, filled) {
        let names = skep_options::backup::volumes(&spec.task.container).filter_map(|name| slot_name(spec, &id, name, slot, ""));
        let names: Vec<String> = names.collect();
        let has_all = |standby: &&Standby| !names.is_empty() && names.iter().all(|name| standby.volumes.contains(name));
        let shared = all.iter().flat_map(|other| &other.borrow().standbys).find(has_all);
        shown.standbys.extend(shared.map(|standby| Standby { slot, ..standby.clone() }));
    }
    shown
}

/// Returns the files that prevent their nodes from keeping a standby for a slot, because a failover would replace them.
fn unrelated_files(service: &Service, slot: u64, nodes: &[NodeView]) -> Vec<Value> {
    let all = || nodes.iter().map(|view| &view.node);
    let mut rows = Vec::new();
    for name in recorded_names(service, &service.spec.task.container, slot) {
        let Some(record) = all().find_map(|node| node.volumes.get(&name)) else { continue };
        let origin = record.claim.files.origin();
        let others = all().filter(|node| node.id != record.holder && node.accepts_tasks());
        let taken = others.filter(|node| node.volume(&name).is_some_and(|volume| volume.is_unrelated(origin)));
        rows.extend(taken.map(|node| json!({"Slot": slot, "Volume": name, "NodeID": node.id})));
    }
    rows
}

/// Returns the JSON of a service with its shared standbys and extra fields. `OwnVolumes` lists the volumes for which it does not use the
/// recorded files, `LeftDirectories` its directories whose live files are on another node, `AwayVolumes` those on nodes that accept no
/// tasks or were removed, `UnrelatedFiles` those that prevent a standby, and `VolumeNodes` the nodes that may have files of each.
/// Only `why` requests this, because it reads all nodes.
pub(crate) async fn with_volumes(app: &ApiState, service: &Service, show: impl FnOnce(&Service) -> Value) -> Handled<Value> {
    let mounted: BTreeSet<&str> = skep_types::volume::on_node(&service.spec.task.container).collect();
    if mounted.is_empty() {
        return Ok(show(service));
    }
    let all = if lacks_standby(service) { services::fetch(app, ControlRequest::ListServices).await? } else { Vec::new() };
    let filled = FilledSlots::of(app, [service.id].into()).await?;
    let nodes = nodes::fetch(app, ControlRequest::ListNodes).await?;
    let cluster = app.cluster.info().await.cluster;
    let apart = nodes.iter().flat_map(|view| view.node.volumes.values()).filter(|record| record.apart.contains(&service.id));
    let mut shown = show(&with_shared(service, &filled, &all));
    shown["OwnVolumes"] = apart.map(|record| json!({"Volume": record.claim.name, "Holder": record.holder})).collect();
    let all = || nodes.iter().map(|view| &view.node);
    let left = |name: &&str| {
        all().find(|holder| holder.volumes.contains_key(*name)).filter(|holder| holder.directory(name).is_none())?;
        all().find_map(|home| Some(json!({"Volume": name, "NodeID": home.id, "Path": home.directory(name)?.path})))
    };
    shown["LeftDirectories"] = mounted.iter().filter_map(left).collect();
    let closed = all().filter(|node| !node.accepts_tasks());
    let names: BTreeSet<String> =
        filled.volumes(service).into_iter().chain(mounted.iter().map(|name| (*name).to_owned())).collect();
    let away = closed.flat_map(|node| names.iter().filter_map(|name| node.volumes.get(name)));
    let lost = cluster.iter().flat_map(|cluster| &cluster.lost_volumes).filter(|record| names.contains(&record.claim.name));
    let away = away.chain(lost).filter(|record| !record.apart.contains(&service.id));
    shown["AwayVolumes"] = away.map(|record| json!({"Volume": record.claim.name, "Holder": record.holder})).collect();
    let having = |name: &String| -> Value {
        all().filter(|node| node.volume(name).is_none_or(|volume| volume.files.is_some())).map(|node| json!(node.id)).collect()
    };
    shown["VolumeNodes"] = names.iter().map(|name| (name.clone(), having(name))).collect();
    shown["UnrelatedFiles"] =
        open_slots(service, &filled).into_iter().flat_map(|slot| unrelated_files(service, slot, &nodes)).collect();
    Ok(shown)
}

pub(crate) fn standby(standby: &Standby) -> Value {
    json!({
        "Slot": standby.slot, "Volumes": standby.volumes, "Primary": standby.primary, "Node": standby.node,
        "State": standby.step.as_str(), "Since": standby.since.rfc3339(), "Error": standby.error,
        "OlderThan": standby.late.map(span),
    })
}

pub(crate) fn failover(failover: &Failover) -> Value {
    let nanos = |time: std::time::Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX);
    let copied = Time(failover.at.0.saturating_sub(nanos(failover.copy.age)));
    json!({
        "Slot": failover.slot, "From": failover.from, "To": failover.to, "Time": failover.at.rfc3339(),
        "CopiedAt": copied.rfc3339(), "Missing": nanos(failover.copy.missing),
    })
}
