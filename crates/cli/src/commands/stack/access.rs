//! Warns about published ports beside access rules. The daemon does that only for the services that a deploy sends.

use serde_json::Value;
use skep_compose::{Stack, StackService};
use skep_types::spec::{PortConfig, Protocol, PublishMode, ServiceSpec};

/// Reads the fields of a published TCP port that decide who can reach it.
fn tcp_port(port: &Value) -> Option<PortConfig> {
    if port["Protocol"].as_str().is_some_and(|protocol| !protocol.eq_ignore_ascii_case("tcp")) {
        return None;
    }
    let target = u16::try_from(port["TargetPort"].as_u64()?).ok()?;
    let host_ip = port["HostIP"].as_str().and_then(|address| address.parse().ok());
    Some(PortConfig { name: String::new(), protocol: Protocol::Tcp, target, published: 0, mode: PublishMode::Ingress, host_ip })
}

fn of_service(service: &StackService) -> Vec<String> {
    let labels = serde_json::from_value(service.body["Labels"].clone()).unwrap_or_default();
    let mut spec = ServiceSpec { name: service.name.clone(), labels, ..ServiceSpec::default() };
    spec.endpoint.ports = service.body["EndpointSpec"]["Ports"].as_array().into_iter().flatten().filter_map(tcp_port).collect();
    skep_options::hosts::bypasses(&spec)
}

/// Returns a warning for each published port that leads past the rules of Skep's labels. Only the managers translate those of Traefik.
pub(super) fn warnings(stack: &Stack) -> Vec<String> {
    stack.services.iter().flat_map(of_service).collect()
}
