//! Turns the files of a stopped Docker into the output of `inspect`. Pure functions.

use serde_json::{Value, json};

use super::super::inventory::text;

/// Parses a JSON document that is stored as text in another one.
fn nested(value: &Value) -> Value {
    serde_json::from_str(text(value)).unwrap_or_default()
}

/// Returns the address ranges of one IP version: as they were requested, or else as Docker chose them.
fn pools(network: &Value, version: &str) -> Vec<Value> {
    let list = |key: &str| match nested(&network[format!("ipam{version}{key}")]) {
        Value::Array(list) => list,
        _ => Vec::new(),
    };
    let requested: Vec<Value> = list("Config").into_iter().filter(|pool| !text(&pool["PreferredPool"]).is_empty()).collect();
    if !requested.is_empty() {
        let pool = |pool: &Value| {
            json!({
                "Subnet": pool["PreferredPool"], "IPRange": pool["SubPool"], "Gateway": pool["Gateway"],
                "AuxiliaryAddresses": pool["AuxAddresses"],
            })
        };
        return requested.iter().map(pool).collect();
    }
    let chosen = list("Info").into_iter().map(|info| nested(&info["IPAMData"]));
    let chosen = chosen.filter(|data| !text(&data["Pool"]).is_empty());
    let address = |data: &Value| text(&data["Gateway"]).split('/').next().unwrap_or_default().to_owned();
    chosen.map(|data| json!({"Subnet": data["Pool"], "Gateway": address(&data)})).collect()
}

/// Converts a network of the database.
pub(super) fn network(stored: &Value) -> Value {
    let pools = [pools(stored, "V4"), pools(stored, "V6")].concat();
    let generic = &stored["generic"]["com.docker.network.generic"];
    json!({
        "Name": stored["name"], "Id": stored["id"], "Driver": stored["networkType"], "Scope": stored["scope"],
        "EnableIPv4": stored.get("enableIPv4").cloned().unwrap_or(Value::Null), "EnableIPv6": stored["enableIPv6"],
        "Internal": stored["internal"], "Attachable": stored["attachable"], "Ingress": stored["ingress"],
        "ConfigOnly": stored["configOnly"], "ConfigFrom": {"Network": stored["configFrom"]},
        "Options": generic, "Labels": stored["labels"],
        "IPAM": {"Driver": stored["ipamType"], "Options": stored["ipamOptions"], "Config": pools},
    })
}

/// Converts a container's `config.v2.json` and `hostconfig.json`.
pub(super) fn container(config: &Value, host: &Value, is_running: bool, layers: Value) -> Value {
    let points = config["MountPoints"].as_object().into_iter().flatten();
    let mounts = points.map(|(destination, point)| {
        let kind = match text(&point["Type"]) {
            // Containers of old versions have no type here.
            "" if text(&point["Name"]).is_empty() => "bind",
            "" => "volume",
            kind => kind,
        };
        json!({
            "Type": kind, "Name": point["Name"], "Source": point["Source"], "Destination": destination, "Driver": point["Driver"],
            "RW": point["RW"],
        })
    });
    json!({
        "Id": config["ID"], "Name": config["Name"], "Image": config["Image"], "State": {"Running": is_running},
        "Config": config["Config"], "HostConfig": host, "Mounts": mounts.collect::<Vec<_>>(),
        "NetworkSettings": {"Networks": config["NetworkSettings"]["Networks"]}, "GraphDriver": layers,
    })
}
