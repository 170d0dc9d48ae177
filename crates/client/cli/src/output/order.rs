//! Field order of swarm objects: that of Docker's client, independent of the order in the API response. Numbers and
//! timestamps are also formatted as there.

use serde_json::Value;

/// Fields in output order. One list is sufficient because no two objects have the same fields in a different order.
const ORDER: &[&str] = &[
    "ID",
    "Version",
    "CreatedAt",
    "UpdatedAt",
    "Spec",
    "PreviousSpec",
    "Endpoint",
    "UpdateStatus",
    "JobStatus",
    "Description",
    "Status",
    "ManagerStatus",
    "Type",
    "Source",
    "Name",
    "Image",
    "Labels",
    "Role",
    "Availability",
    "Command",
    "Args",
    "Hostname",
    "Platform",
    "Architecture",
    "OS",
    "Env",
    "Dir",
    "User",
    "Groups",
    "Privileges",
    "Init",
    "StopSignal",
    "TTY",
    "Target",
    "Aliases",
    "ReadOnly",
    "Mounts",
    "StopGracePeriod",
    "Healthcheck",
    "Hosts",
    "DNSConfig",
    "File",
    "SecretID",
    "SecretName",
    "ConfigID",
    "ConfigName",
    "Secrets",
    "Configs",
    "Isolation",
    "Sysctls",
    "CapabilityAdd",
    "CapabilityDrop",
    "Ulimits",
    "OomScoreAdj",
    "HostConfig",
    "TaskTemplate",
    "ContainerSpec",
    "Resources",
    "Limits",
    "Reservations",
    "NanoCPUs",
    "MemoryBytes",
    "Pids",
    "GenericResources",
    "SwapBytes",
    "MemorySwappiness",
    "RestartPolicy",
    "Condition",
    "Placement",
    "Constraints",
    "Preferences",
    "MaxReplicas",
    "Platforms",
    "Networks",
    "LogDriver",
    "ForceUpdate",
    "Runtime",
    "UID",
    "GID",
    "Mode",
    "UpdateConfig",
    "RollbackConfig",
    "EndpointSpec",
    "Parallelism",
    "Delay",
    "FailureAction",
    "Monitor",
    "MaxFailureRatio",
    "Order",
    "MaxAttempts",
    "Window",
    "Protocol",
    "TargetPort",
    "PublishedPort",
    "PublishMode",
    "Ports",
    "VirtualIPs",
    "NetworkID",
    "State",
    "StartedAt",
    "CompletedAt",
    "Message",
    "Leader",
    "Reachability",
    "Addr",
    "Engine",
    "EngineVersion",
    "Plugins",
    "TLSInfo",
    "TrustRoot",
    "CertIssuerSubject",
    "CertIssuerPublicKey",
    "Test",
    "Interval",
    "Timeout",
    "StartPeriod",
    "StartInterval",
    "Retries",
    "Nameservers",
    "Search",
    "Options",
    "Data",
    "Driver",
    "Templating",
];

/// Maximum depth that is reordered; objects of the API have about ten levels.
const MAX_DEPTH: usize = 100;

/// Reorders the fields of a swarm object. Text that is not valid JSON is returned unchanged.
#[must_use]
pub fn ordered(json: &str) -> String {
    let Ok(value) = serde_json::from_str::<Value>(json) else { return json.to_owned() };
    let mut out = String::with_capacity(json.len());
    write(&value, "", 0, &mut out);
    out
}

/// True if Docker's client omits this field when it is empty, although the API can return it.
fn is_omitted(parent: &str, key: &str, value: &Value) -> bool {
    match (parent, key) {
        ("Engine", "Labels") => value.as_object().is_some_and(serde_json::Map::is_empty),
        ("ContainerSpec", "OomScoreAdj") => value == 0,
        _ => false,
    }
}

fn write(value: &Value, key: &str, depth: usize, out: &mut String) {
    match value {
        _ if depth > MAX_DEPTH => out.push_str(&value.to_string()),
        Value::Object(map) => {
            let rank = |k: &str| ORDER.iter().position(|o| *o == k).unwrap_or(ORDER.len());
            // Labels and options are defined by the user and stay in alphabetical order.
            let own = matches!(key, "Labels" | "Options" | "Sysctls" | "DriverOpts" | "Annotations");
            let mut fields: Vec<(&String, &Value)> = map.iter().collect();
            fields.retain(|(k, v)| !is_omitted(key, k, v));
            if !own {
                fields.sort_by_key(|(k, _)| rank(k));
            }
            out.push('{');
            for (i, (k, v)) in fields.into_iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                out.push_str(&Value::from(k.as_str()).to_string());
                out.push(':');
                write(v, k, depth + 1, out);
            }
            out.push('}');
        }
        Value::Array(all) => {
            out.push('[');
            for (i, v) in all.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                write(v, "", depth + 1, out);
            }
            out.push(']');
        }
        // Go prints whole numbers without a decimal point and timestamps without trailing zeros.
        Value::Number(n) if n.as_f64().is_some_and(|f| f.fract() == 0.0 && f.abs() < 1e15) && n.is_f64() => {
            out.push_str(&format!("{:.0}", n.as_f64().unwrap_or(0.0)));
        }
        Value::String(s) if key.ends_with("At") || key == "Timestamp" => {
            let trimmed = match s.strip_suffix('Z').and_then(|t| t.split_once('.')) {
                Some((whole, part)) => {
                    let part = part.trim_end_matches('0');
                    if part.is_empty() { format!("{whole}Z") } else { format!("{whole}.{part}Z") }
                }
                None => s.clone(),
            };
            out.push_str(&super::list::go_json(&Value::from(trimmed)));
        }
        other => out.push_str(&super::list::go_json(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::ordered;

    #[test]
    fn fields_have_the_order_of_docker_client() {
        let json = r#"{"Spec":{"TaskTemplate":{},"Name":"web","Labels":{"b":"1","Name":"2","a":"<"}},"CreatedAt":"2026-01-01T00:00:00.120Z","ID":"x","Zoo":0.0,"R":0.5}"#;
        let want = r#"{"ID":"x","CreatedAt":"2026-01-01T00:00:00.12Z","Spec":{"Name":"web","Labels":{"Name":"2","a":"\u003c","b":"1"},"TaskTemplate":{}},"R":0.5,"Zoo":0}"#;
        assert_eq!(ordered(json), want);
        assert_eq!(ordered("no json"), "no json");
    }
}
