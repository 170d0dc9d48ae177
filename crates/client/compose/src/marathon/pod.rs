//! Converts a pod to a group: its first container is the main service, and the others join its network.

use serde_json::json;
use skep_options::GROUP;

use super::input::Field;
use super::ports::Port;
use super::service::Service;
use super::tree::{MAX_NAME, valid_name};
use super::{health, placement, ports, volumes};

/// Max containers in a pod. Each gets a copy of the pod's variables and labels.
const MAX_CONTAINERS: usize = 64;

pub(super) fn convert(pod: &Field<'_>, mut main: Service, host: &mut ports::HostPorts) -> Vec<Service> {
    let containers = pod.get("containers").items();
    if !(1..=MAX_CONTAINERS).contains(&containers.len()) {
        pod.get("containers").error(&format!("must have 1 to {MAX_CONTAINERS} entries"));
        return Vec::new();
    }
    let owner = main.name.clone();
    pod.get("scaling").get("kind").skip();
    main.keys["deploy"]["replicas"] = json!(pod.get("scaling").get("instances").count().unwrap_or(1));
    let ports = ports::of_pod(&mut main, pod, host);
    containers[0].get("name").skip();
    container(&mut main, &containers[0], pod, &owner, &ports);
    let mut services = Vec::new();
    for item in &containers[1..] {
        let own = item.get("name").text().unwrap_or_default();
        let mut name = valid_name(&format!("{owner}-{own}"));
        // The stack of a single pod already has its name.
        if main.prefix.len() + name.len() > MAX_NAME {
            name = valid_name(&own);
        }
        let mut member = Service::new(&name, &main.prefix);
        member.keys["network_mode"] =
            main.keys.get("network_mode").cloned().unwrap_or_else(|| json!(format!("service:{owner}")));
        member.keys["deploy"]["update_config"] = json!({"order": "stop-first"});
        member.label(GROUP, &owner);
        container(&mut member, item, pod, &owner, &ports);
        item.differs(&format!("starts after {owner}, and its failure does not restart the other containers"));
        main.is_exclusive = true;
        services.push(member);
    }
    placement::constraints(&mut main, &pod.get("scheduling").get("placement").get("constraints"));
    placement::updates(&mut main, &pod.get("scheduling").get("upgrade"));
    services.push(main);
    services
}

fn container<'a>(service: &mut Service, container: &Field<'a>, pod: &Field<'a>, owner: &str, ports: &[Port]) {
    for port in ports {
        let Some(name) = &port.name else { continue };
        let variable = format!("ENDPOINT_{}", name.to_ascii_uppercase().replace('-', "_"));
        service.keys["environment"][variable] = json!(port.number.to_string());
    }
    for level in [pod, container] {
        service.labels(&level.get("labels"));
        service.environment(&level.get("environment"), &pod.get("secrets"));
    }
    service.keys["user"] = json!(container.get("user").text().or(pod.get("user").text()));
    service.keys["tty"] = json!(container.get("tty").flag());
    service.keys["stop_grace_period"] = json!(container.get("lifecycle").get("killGracePeriodSeconds").seconds());
    service.resources(&container.get("resources"), &container.get("resourceLimits"));
    service.restart_delay(&pod.get("scheduling").get("backoff").get("backoff"));
    let command = container.get("exec").get("command");
    service.shell(&command.get("shell"));
    if container.get("exec").get("overrideEntrypoint").flag() == Some(true) && command.get("argv").is_set() {
        service.keys["entrypoint"] = json!(command.get("argv").texts());
    } else {
        service.arguments(&command.get("argv"));
    }
    let image = container.get("image");
    image.get("kind").parsed("DOCKER", |kind| kind.eq_ignore_ascii_case("docker").then_some(()));
    service.image(&image.get("id"), &image.get("forcePull"));
    volumes::of_container(service, &container.get("volumeMounts"), pod, owner);
    health::of_container(service, &container.get("healthCheck"), ports);
}
