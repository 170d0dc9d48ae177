//! Host names without a port. If the service publishes no port, it is the only one that the image exposes.

use serde_json::{Value, json};
use skep_compose::Stack;
use skep_options::{hosts::HOST, hosts::PORT};

use crate::app::{App, Failure};
use crate::client::ClientError;
use crate::commands::image::pull;

/// True if the managers would ask for the port.
fn needs_port(service: &Value) -> bool {
    let labels = &service["Labels"];
    let publishes = service["EndpointSpec"]["Ports"].as_array().is_some_and(|ports| !ports.is_empty());
    labels.get(HOST).is_some() && labels.get(PORT).is_none() && !publishes
}

/// Returns the port of an image that exposes a single one. Ports of other protocols do not count.
fn only_port(image: &Value) -> Option<u16> {
    let exposed = image["Config"]["ExposedPorts"].as_object()?;
    let mut ports = exposed.keys().filter_map(|port| port.strip_suffix("/tcp")?.parse().ok());
    ports.next().filter(|_| ports.next().is_none())
}

/// Adds the missing ports. A service whose image the daemon does not have stays as it is.
///
/// # Errors
/// The daemon does not answer.
pub async fn add_host_ports(app: &App, stack: &mut Stack) -> Result<(), Failure> {
    for service in stack.services.iter_mut().filter(|service| needs_port(&service.body)) {
        match app.client().await?.call("GET", &format!("/images/{}/json", pull::path(&service.image)), None).await {
            Ok(image) => {
                if let Some(port) = only_port(&image) {
                    service.body["Labels"][PORT] = json!(port.to_string());
                }
            }
            Err(ClientError::Refused { .. }) => {}
            Err(e) => return Err(e.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_services_without_any_port_need_one() {
        let service = |labels: Value, ports: Value| json!({"Labels": labels, "EndpointSpec": {"Ports": ports}});
        assert!(needs_port(&service(json!({"skep.host": "a.test"}), json!([]))));
        assert!(needs_port(&json!({"Labels": {"skep.host": "a.test"}})));
        assert!(!needs_port(&service(json!({"skep.host": "a.test", "skep.host.port": "80"}), json!([]))));
        assert!(!needs_port(&service(json!({"skep.host": "a.test"}), json!([{"TargetPort": 80}]))));
        assert!(!needs_port(&service(json!({}), json!([]))));
    }

    #[test]
    fn port_must_be_the_only_one() {
        let image = |ports: Value| json!({"Config": {"ExposedPorts": ports}});
        assert_eq!(only_port(&image(json!({"8080/tcp": {}, "53/udp": {}}))), Some(8080));
        assert_eq!(only_port(&image(json!({"80/tcp": {}, "443/tcp": {}}))), None);
        assert_eq!((only_port(&image(Value::Null)), only_port(&json!({}))), (None, None));
    }
}
