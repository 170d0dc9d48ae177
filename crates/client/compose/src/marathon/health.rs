//! Converts health checks. Marathon and Mesos send requests themselves; in a swarm, each check is a command in the container.

use serde_json::{Value, json};

use super::input::Field;
use super::ports::Port;
use super::service::{Service, variables};

/// Failures that stand for "never replace the task": almost two years with the default interval.
const ENDLESS: u32 = 1_000_000;

pub(super) fn of_app(service: &mut Service, checks: &Field<'_>, ports: &[Port]) {
    let checks = checks.items();
    let Some((check, others)) = checks.split_first() else { return };
    others.iter().for_each(|other| other.lose("a service has one health check: add this one to its command"));
    let index = check.get("portIndex").count().unwrap_or(0) as usize;
    let port = check.get("port").port().or(ports.get(index).map(|port| port.number));
    let host = if check.get("ipProtocol").word() == "IPV6" { "[::1]" } else { "127.0.0.1" };
    let path = check.get("path").text();
    let test = match check.get("protocol").word().trim_start_matches("MESOS_") {
        "COMMAND" => shell(service, &check.get("command").get("value")),
        protocol => request(check, protocol, host, port, path),
    };
    apply(service, check, test);
}

pub(super) fn of_container(service: &mut Service, check: &Field<'_>, ports: &[Port]) {
    if !check.is_set() {
        return;
    }
    let command = check.get("exec").get("command");
    let target = check.get("http").or(check.get("tcp"));
    let test = if target.is_set() {
        let name = target.get("endpoint").text();
        let port = ports.iter().find(|port| port.name == name).map(|port| port.number);
        let protocol = if check.get("http").is_set() { target.get("scheme").word() } else { "TCP".to_owned() };
        request(check, &protocol, "127.0.0.1", port, target.get("path").text())
    } else if command.get("argv").is_set() {
        Some(std::iter::once("CMD".to_owned()).chain(command.get("argv").texts()).collect())
    } else {
        shell(service, &command.get("shell"))
    };
    apply(service, check, test);
}

fn shell(service: &Service, field: &Field<'_>) -> Option<Value> {
    let command = field.text()?;
    // Checks reach their own task as `$HOST:$PORT0`.
    let needs_host = variables(&command).any(|name| name == "HOST") && service.keys["environment"].get("HOST").is_none();
    service.report_references(field, &command.replace("$HOST", "").replace("${HOST", ""));
    Some(json!(["CMD-SHELL", if needs_host { format!("HOST=127.0.0.1; {command}") } else { command }]))
}

fn request(check: &Field<'_>, protocol: &str, host: &str, port: Option<u16>, path: Option<String>) -> Option<Value> {
    let port = port?.to_string();
    let address = format!("{host}:{port}/{}", path.unwrap_or_default().trim_start_matches('/'));
    let test = match protocol {
        "" | "HTTP" => json!(["CMD", "curl", "-fgsS", format!("http://{address}")]),
        // Mesos does not verify the certificate either.
        "HTTPS" => json!(["CMD", "curl", "-fgksS", format!("https://{address}")]),
        "TCP" => json!(["CMD", "nc", "-z", host.trim_matches(['[', ']']), port]),
        _ => return None,
    };
    let program = if protocol == "TCP" { "nc with the option -z" } else { "curl" };
    check.differs(&format!("the check runs in the container, which must contain {program}"));
    Some(test)
}

/// Sets the check with the times of Marathon, whose defaults differ from Docker's.
fn apply(service: &mut Service, check: &Field<'_>, test: Option<Value>) {
    let Some(test) = test else { return check.lose("it has no command, or no known protocol and port") };
    let time = |key, default: &str| check.get(key).seconds().unwrap_or_else(|| default.to_owned());
    let failures = check.get("maxConsecutiveFailures");
    let retries = match failures.count() {
        Some(0) => {
            failures.differs("a task that begins to fail is not replaced, but it keeps getting requests");
            ENDLESS
        }
        count => count.unwrap_or(3),
    };
    service.keys["healthcheck"] = json!({
        "test": test, "interval": time("intervalSeconds", "60s"), "timeout": time("timeoutSeconds", "20s"),
        "start_period": time("gracePeriodSeconds", "300s"), "retries": retries,
    });
}
