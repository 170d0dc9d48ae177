//! Converts an application of Marathon.

use serde_json::json;

use super::input::Field;
use super::service::Service;
use super::{container, health, placement, ports, volumes};

pub(super) fn convert(app: &Field<'_>, mut service: Service, host: &mut ports::HostPorts) -> Service {
    let container = app.get("container");
    let secrets = app.get("secrets");
    service.keys["deploy"]["replicas"] = json!(app.get("instances").count().unwrap_or(1));
    service.keys["user"] = json!(app.get("user").text());
    service.keys["tty"] = json!(app.get("tty").flag());
    service.keys["stop_grace_period"] = json!(app.get("taskKillGracePeriodSeconds").seconds());
    service.labels(&app.get("labels"));
    service.resources(app, &app.get("resourceLimits"));
    service.restart_delay(&app.get("backoffSeconds"));
    let ports = ports::of_app(&mut service, app, host);
    service.environment(&app.get("env"), &secrets);
    service.shell(&app.get("cmd"));
    service.arguments(&app.get("args"));
    container.get("type").skip();
    container::convert(&mut service, &container.get("docker"));
    volumes::of_app(&mut service, &container.get("volumes"), &secrets);
    health::of_app(&mut service, &app.get("healthChecks"), &ports);
    placement::constraints(&mut service, &app.get("constraints"));
    placement::updates(&mut service, &app.get("upgradeStrategy"));
    service
}
