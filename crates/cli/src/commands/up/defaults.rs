//! The settings that `up` adds where a file is silent.

use std::time::Duration;

use serde_json::{Value, json};
use skep_compose::{Stack, StackService};
use skep_explain::is_job;
use skep_options::{GROUP, VOLUME_WAIT, hosts};
use skep_types::history::COMPOSE_LABEL;

use super::mounts::{is_global, mounts};
use super::text;

/// Time in which failed health checks do not end a new task with files, unless the service has a deadline.
const SLOW_START: Duration = Duration::from_secs(300);
/// Max interval of the health check during that time, as in Docker.
const START_INTERVAL: Duration = Duration::from_secs(5);

/// Lets updates roll back on failure, unless the file chooses something else: there may be no one to watch. New tasks start first
/// where that is safe, so that no request is lost.
pub(super) fn prefer_rollback(stack: &mut Stack) {
    for service in &mut stack.services {
        // Jobs have no updates.
        if is_job(&service.body) {
            continue;
        }
        if service.body["UpdateConfig"].is_null() {
            // An empty object would mean that all tasks are replaced at once.
            service.body["UpdateConfig"] = json!({"Parallelism": 1});
        }
        if service.body["UpdateConfig"]["FailureAction"].is_null() {
            service.body["UpdateConfig"]["FailureAction"] = json!("rollback");
        }
        // A rolling update counts exit code 0 as a failure. The deploy distinguishes them, and rolls back itself.
        if may_end(&service.body) && service.body["UpdateConfig"]["MaxFailureRatio"].is_null() {
            service.body["UpdateConfig"]["MaxFailureRatio"] = json!(1);
            if service.body["RollbackConfig"].is_null() {
                service.body["RollbackConfig"] = json!({"Parallelism": 1, "MaxFailureRatio": 1});
            }
        }
        if service.body["UpdateConfig"]["Order"].is_null() && obstacle(&service.body).is_none() && !may_end(&service.body) {
            service.body["UpdateConfig"]["Order"] = json!("start-first");
            if service.body["RollbackConfig"].is_null() {
                service.body["RollbackConfig"] = json!({"Parallelism": 1, "Order": "start-first"});
            }
        }
    }
}

/// True if a service has a host name or a published port.
fn is_server(spec: &Value) -> bool {
    let has_name = spec["Labels"][hosts::HOST].is_string() || spec["Labels"]["traefik.enable"] == "true";
    has_name || spec["EndpointSpec"]["Ports"].as_array().is_some_and(|ports| !ports.is_empty())
}

/// True if exit code 0 can be the normal end of a service's tasks.
fn may_end(spec: &Value) -> bool {
    skep_explain::accepts_success(spec) && !is_server(spec)
}

/// Returns the reason why the new task of a service cannot start while the old one runs.
fn obstacle(spec: &Value) -> Option<&'static str> {
    let task = &spec["TaskTemplate"];
    let mut ports = spec["EndpointSpec"]["Ports"].as_array().into_iter().flatten();
    let obstacles = [
        (writes_files(spec), "it writes to a volume or directory"),
        (ports.any(|port| port["PublishMode"] == "host"), "it has a port of its node"),
        (uses_host_network(spec), "it uses the network of its node"),
        (
            ["Devices", "DeviceRequests"].iter().any(|field| !task["ContainerSpec"]["HostConfig"][field].is_null()),
            "it has a device",
        ),
        (!task["Placement"]["MaxReplicas"].is_null(), "it has max_replicas_per_node"),
        (!task["Resources"]["Reservations"].is_null(), "it has reservations"),
        (is_global(spec), "it is global"),
        (spec["Labels"][GROUP].is_string() && !is_server(spec), "it belongs to a group"),
    ];
    obstacles.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

pub(super) fn uses_host_network(spec: &Value) -> bool {
    spec["TaskTemplate"]["Networks"].as_array().into_iter().flatten().any(|network| network["Target"] == "host")
}

/// Returns the reason why an update leaves a slot without a task for a moment.
pub(super) fn interruption(spec: &Value) -> Option<&'static str> {
    let stops_first = spec["UpdateConfig"].is_object() && spec["UpdateConfig"]["Order"] != "start-first";
    stops_first.then(|| obstacle(spec).unwrap_or("deploy.update_config.order is not start-first"))
}

fn writes_files(spec: &Value) -> bool {
    mounts(spec).any(|mount| matches!(text(&mount["Type"]), "volume" | "bind" | "cluster") && mount["ReadOnly"] != true)
}

/// Gives the health checks of services with files a start period, unless the file has one. Compose never stops an unhealthy container,
/// and a database that is stopped during its first start stays incomplete.
pub(super) fn permit_slow_starts(stack: &mut Stack) {
    let nanoseconds = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    for service in stack.services.iter_mut().filter(|service| writes_files(&service.body)) {
        let labels = serde_json::from_value(service.body["Labels"].clone()).unwrap_or_default();
        let check = service.body.pointer_mut("/TaskTemplate/ContainerSpec/Healthcheck");
        let Some(check) = check.filter(|check| check["StartPeriod"].is_null() && check["Test"][0] != "NONE") else { continue };
        check["StartPeriod"] = json!(nanoseconds(skep_options::deadline(&labels).unwrap_or(SLOW_START)));
        if check["StartInterval"].is_null() {
            check["StartInterval"] = json!(check["Interval"].as_u64().unwrap_or(u64::MAX).min(nanoseconds(START_INTERVAL)));
        }
    }
}

/// Lets services wait for their volumes without a limit, unless the file chooses a time: on one host, a volume is always there. Tasks that
/// share the name of a volume have their own files on each node, so they keep the default.
pub(super) fn protect_volumes(stack: &mut Stack) {
    for service in &mut stack.services {
        if service.body["Labels"][VOLUME_WAIT].is_null() && skep_explain::has_own_volume(&service.body) {
            service.body["Labels"][VOLUME_WAIT] = "forever".into();
        }
    }
}

/// True if a spec has the settings of [`behave_as_in_compose`].
pub(super) fn behaves_as_in_compose(spec: &Value) -> bool {
    spec["TaskTemplate"]["ContainerSpec"]["Labels"][COMPOSE_LABEL].is_string()
}

/// Gives tasks the names of Compose's containers, and lets a program end that has done its work.
pub(super) fn behave_as_in_compose(stack: &str, service: &mut StackService) {
    let keeps_running = is_server(&service.body) || is_job(&service.body);
    let task = &mut service.body["TaskTemplate"];
    task["ContainerSpec"]["Labels"][COMPOSE_LABEL] = json!("true");
    for network in task.get_mut("Networks").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(Value::Array(aliases)) = network.get_mut("Aliases") {
            aliases.push(json!(format!("{stack}-{}-1", service.key)));
        }
    }
    if task["RestartPolicy"].is_null() && !keeps_running {
        task["RestartPolicy"] = json!({"Condition": "on-failure"});
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_services_without_files_or_ports_of_their_node_start_first() {
        let mut stack = crate::commands::up::tests::stack(
            "services:
  a: {image: i, ports: ['80:80']}
  b: {image: i, labels: {skep.host: b.test}}
  c: {image: i}
  d: {image: i, ports: ['80:80'], volumes: [/data]}
  e: {image: i, ports: ['127.0.0.1:80:80']}
  f: {image: i, ports: ['80:80'], deploy: {update_config: {order: stop-first}}}",
        );
        prefer_rollback(&mut stack);
        let first = stack.services.iter().filter(|service| service.body["UpdateConfig"]["Order"] == "start-first");
        assert_eq!(first.map(|service| service.key.as_str()).collect::<String>(), "abc");
    }
}
