//! Flag values that refer to other objects or define limits: secrets, configs, networks, placement preferences, ulimits
//! and credential specs.

use serde_json::{Value, json};

use super::words::fields;

/// Parses `key=value` fields. A single value without `=` is the value of the key `first`.
fn pairs(text: &str, first: &str) -> Result<Vec<(String, String)>, String> {
    let all = fields(text)?;
    if all.len() == 1 && !text.contains('=') {
        return Ok(vec![(first.to_owned(), text.to_owned())]);
    }
    all.iter()
        .map(|f| {
            let (k, v) = f.split_once('=').ok_or_else(|| format!("invalid field '{f}' must be a key=value pair"))?;
            Ok((k.to_ascii_lowercase(), v.to_owned()))
        })
        .collect()
}

/// Parses a reference to a secret (`kind` is `Secret`) or a config (`Config`). The ID is resolved later from the name.
///
/// # Errors
/// Returns Docker's error texts.
pub fn file(kind: &str, text: &str) -> Result<Value, String> {
    let (mut source, mut target) = (String::new(), String::new());
    let (mut uid, mut gid, mut mode) = ("0".to_owned(), "0".to_owned(), 0o444);
    for (key, value) in pairs(text, "source")? {
        match key.as_str() {
            "source" | "src" => source = value,
            "target" => target = value,
            "uid" => uid = value,
            "gid" => gid = value,
            "mode" => {
                mode = u32::from_str_radix(&value, 8)
                    .map_err(|_| format!("invalid mode specified: strconv.ParseUint: parsing {value:?}: invalid syntax"))?
            }
            other => return Err(format!("invalid field key: {other}")),
        }
    }
    if source.is_empty() {
        return Err("source is required".to_owned());
    }
    if target.is_empty() {
        target.clone_from(&source);
    }
    Ok(json!({
        (format!("{kind}Name")): source, "File": {"Name": target, "UID": uid, "GID": gid, "Mode": mode},
    }))
}

/// Parses a limit for one disk, such as `/dev/sda:1mb`. `key` is the name of the value. `bytes` permits units.
///
/// # Errors
/// Returns Docker's error texts.
pub fn disk_limit(text: &str, key: &str, bytes: bool) -> Result<Value, String> {
    let (path, value) = text.rsplit_once(':').ok_or_else(|| format!("bad format: {text}"))?;
    if !path.starts_with("/dev/") {
        return Err(format!("bad format for device path: {text}"));
    }
    let number =
        if bytes { skep_units::size::parse(value).ok().and_then(|n| u64::try_from(n).ok()) } else { value.parse().ok() };
    let unit = if bytes {
        "[<unit>]. Number must be a positive integer. Unit is optional and can be kb, mb, or gb"
    } else {
        ". Number must be a positive integer"
    };
    let invalid = || format!("invalid value for device: {text}. The correct format is <device-path>:<number>{unit}");
    Ok(json!({"Path": path, key: number.ok_or_else(invalid)?}))
}

/// Parses a request for GPUs: `all`, a number, or fields such as `device=0`.
///
/// # Errors
/// Returns Docker's error texts.
pub fn gpus(text: &str) -> Result<Value, String> {
    let mut out = json!({"Driver": "", "Count": 0, "DeviceIDs": null, "Capabilities": [["gpu"]], "Options": {}});
    let count = |text: &str| match text {
        "all" => Ok(Value::from(-1)),
        _ => text.parse::<i64>().map(Value::from).map_err(|_| format!("count must be an integer: {text:?}")),
    };
    let mut seen = std::collections::BTreeSet::new();
    for field in fields(text)? {
        let (key, value) = field.split_once('=').unwrap_or(("count", &field));
        if !seen.insert(key.to_owned()) {
            return Err(format!("gpu request key '{key}' can be specified only once"));
        }
        let list = || value.split(',').map(Value::from);
        match key {
            "count" => out["Count"] = count(value)?,
            "driver" => out["Driver"] = value.into(),
            "device" => out["DeviceIDs"] = list().collect(),
            "capabilities" => out["Capabilities"] = json!([list().chain([Value::from("gpu")]).collect::<Vec<_>>()]),
            "options" => out["Options"] = super::map(&fields(value)?),
            _ => return Err(format!("unexpected key '{key}' in '{field}'")),
        }
    }
    if !seen.contains("count") && !seen.contains("device") {
        out["Count"] = 1.into();
    }
    Ok(out)
}

/// Parses a network of a service. `Target` holds the name, which is resolved later.
///
/// # Errors
/// Returns Docker's error texts.
pub fn network(text: &str) -> Result<Value, String> {
    let mut name = String::new();
    let mut aliases = Vec::new();
    let mut options = Vec::new();
    for (key, value) in pairs(text, "name")? {
        match key.as_str() {
            "name" => name = value,
            "alias" => aliases.push(Value::from(value)),
            "driver-opt" => options.push(value),
            other => return Err(format!("invalid field key {other}")),
        }
    }
    if name.is_empty() {
        return Err(format!("network name/id is not specified in {text:?}"));
    }
    let mut out = json!({"Target": name});
    if !aliases.is_empty() {
        out["Aliases"] = aliases.into();
    }
    if !options.is_empty() {
        out["DriverOpts"] = super::map(&options);
    }
    Ok(out)
}

/// Parses a network of a container: its name and the endpoint settings.
///
/// # Errors
/// Returns Docker's error texts.
pub fn network_of_container(text: &str) -> Result<(String, Value), String> {
    let mut name = String::new();
    let mut aliases = Vec::new();
    let mut options = Vec::new();
    let mut endpoint = json!({});
    for (key, value) in pairs(text, "name")? {
        match key.as_str() {
            "name" => name = value,
            "alias" => aliases.push(Value::from(value)),
            "ip" => super::put(&mut endpoint, &["IPAMConfig", "IPv4Address"], value),
            "ip6" => super::put(&mut endpoint, &["IPAMConfig", "IPv6Address"], value),
            "mac-address" => endpoint["MacAddress"] = value.into(),
            "driver-opt" => options.push(value),
            "gw-priority" => {
                endpoint["GwPriority"] =
                    value.parse::<i64>().map_err(|_| format!("invalid gw-priority ({value}): not a number"))?.into();
            }
            other => return Err(format!("invalid field key {other}")),
        }
    }
    if name.is_empty() {
        return Err(format!("network name/id is not specified in {text:?}"));
    }
    if !aliases.is_empty() {
        endpoint["Aliases"] = aliases.into();
    }
    if !options.is_empty() {
        endpoint["DriverOpts"] = super::map(&options);
    }
    Ok((name, endpoint))
}

/// Parses a placement preference: `spread=node.labels.x`.
///
/// # Errors
/// Returns Docker's error texts.
pub fn preference(text: &str) -> Result<Value, String> {
    let (strategy, by) = text.split_once('=').ok_or("placement preference must be of the format \"<strategy>=<arg>\"")?;
    if strategy != "spread" {
        return Err(format!("unsupported placement preference {strategy} (only spread is supported)"));
    }
    Ok(json!({"Spread": {"SpreadDescriptor": by}}))
}

/// Parses a ulimit: `nofile=1024:2048`.
///
/// # Errors
/// Fails if the value is malformed or the soft limit exceeds the hard limit.
pub fn ulimit(text: &str) -> Result<Value, String> {
    let (name, limits) = text.split_once('=').ok_or_else(|| format!("invalid ulimit argument: {text}"))?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let number = |t: &str| t.parse::<i64>().map_err(|_| format!("invalid ulimit argument: {text}"));
    let (soft, hard) = (number(soft)?, number(hard)?);
    if hard != -1 && (soft > hard || soft == -1) {
        return Err(format!("ulimit soft limit must be less than or equal to hard limit: {soft} > {hard}"));
    }
    Ok(json!({"Name": name, "Soft": soft, "Hard": hard}))
}

/// Parses a generic resource: `gpu=2`. Named resources (`gpu=uuid1`) are rejected, as by Docker.
///
/// # Errors
/// Returns Docker's error texts.
pub fn generic(text: &str) -> Result<Value, String> {
    let (kind, value) = text.split_once('=').filter(|(k, v)| !k.is_empty() && !v.is_empty()).ok_or_else(|| {
        format!("could not parse GenericResource: incorrect term {text}, missing '=' or malformed expression")
    })?;
    match value.parse::<i64>() {
        Ok(n) => Ok(json!({"DiscreteResourceSpec": {"Kind": kind, "Value": n}})),
        Err(_) => Err(format!(
            "invalid generic-resource request `{kind}={value}`, Named Generic Resources is not supported for service create or update"
        )),
    }
}

/// Converts a host entry `name:ip` or `name=ip` to the format of service specs: `ip name`.
///
/// # Errors
/// Returns Docker's error texts.
pub fn host(text: &str) -> Result<String, String> {
    let (name, ip) = text
        .split_once(['=', ':'])
        .filter(|(n, _)| !n.is_empty())
        .ok_or_else(|| format!("bad format for add-host: {text:?}"))?;
    let ip = ip.trim_matches(['[', ']']);
    // The engine replaces this name with the host's address.
    if ip != "host-gateway" && ip.parse::<std::net::IpAddr>().is_err() {
        return Err(format!("invalid IP address in add-host: {ip:?}"));
    }
    Ok(format!("{ip} {name}"))
}

/// Parses a credential spec: `config://NAME`, `file://PATH` or `registry://NAME`.
///
/// # Errors
/// Returns Docker's error texts.
pub fn credential_spec(text: &str) -> Result<Value, String> {
    for (scheme, key) in [("config://", "Config"), ("file://", "File"), ("registry://", "Registry")] {
        if let Some(value) = text.strip_prefix(scheme) {
            return if value.is_empty() { Err(format!("no value specified for {scheme}")) } else { Ok(json!({key: value})) };
        }
    }
    if text.is_empty() {
        return Ok(json!({}));
    }
    Err("invalid credential spec: value must be prefixed with \"config://\", \"file://\", or \"registry://\"".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_flags_are_converted_to_api_format() {
        assert_eq!(
            file("Secret", "pw").unwrap(),
            json!({"SecretName": "pw", "File": {"Name": "pw", "UID": "0", "GID": "0", "Mode": 292}})
        );
        assert_eq!(
            file("Config", "source=c,target=/etc/c,uid=1,gid=2,mode=0400").unwrap(),
            json!({"ConfigName": "c", "File": {"Name": "/etc/c", "UID": "1", "GID": "2", "Mode": 256}})
        );
        assert_eq!(file("Secret", "target=x").unwrap_err(), "source is required");
        assert_eq!(network("demo").unwrap(), json!({"Target": "demo"}));
        assert_eq!(network("name=demo,alias=a,alias=b").unwrap(), json!({"Target": "demo", "Aliases": ["a", "b"]}));
        assert_eq!(preference("spread=node.labels.x").unwrap(), json!({"Spread": {"SpreadDescriptor": "node.labels.x"}}));
        assert!(preference("pack=x").unwrap_err().contains("only spread"));
        assert_eq!(ulimit("nofile=1:2").unwrap(), json!({"Name": "nofile", "Soft": 1, "Hard": 2}));
        assert!(ulimit("nofile=3:2").is_err());
        assert_eq!(host("a:10.0.0.1").unwrap(), "10.0.0.1 a");
        assert_eq!(host("a:::1").unwrap(), "::1 a");
        assert!(host("a:b").is_err());
        assert_eq!(generic("gpu=2").unwrap(), json!({"DiscreteResourceSpec": {"Kind": "gpu", "Value": 2}}));
        assert_eq!(credential_spec("file://a").unwrap(), json!({"File": "a"}));
    }
}
