//! Flags of `service create` and `service update` that Docker has only for `run`. They set `ContainerSpec.HostConfig`.

use serde_json::{Value, json};

use super::spec::container;
use crate::app::Failure;
use crate::commands::container::body::{device, is_cdi_name, security};
use crate::grammar::Matches;
use crate::options::{put, refs};

const FLAGS: [&str; 7] = ["cpuset-cpus", "device", "gpus", "privileged", "runtime", "security-opt", "shm-size"];

/// Returns the settings of a spec, or an empty object.
fn current(spec: &Value) -> Value {
    spec.pointer("/TaskTemplate/ContainerSpec/HostConfig")
        .filter(|found| found.is_object())
        .cloned()
        .unwrap_or_else(|| json!({}))
}

/// Makes sure that a spec has the field. Without it, the daemon keeps the addresses of ports that the spec no longer names.
pub(super) fn mark_complete(spec: &mut Value) {
    let settings = current(spec);
    put(spec, &container("HostConfig"), settings);
}

/// Returns the values of a flag. An empty value only clears the list.
fn values(matches: &Matches, flag: &str) -> Vec<String> {
    matches.list(flag).iter().filter(|value| !value.is_empty()).cloned().collect()
}

/// Applies the flags. Each replaces the previous value of its setting.
pub(super) fn apply(spec: &mut Value, matches: &Matches) -> Result<(), Failure> {
    if !FLAGS.iter().any(|flag| matches.given(flag)) {
        return Ok(());
    }
    let mut settings = current(spec);
    for (name, value) in [
        ("CpusetCpus", matches.text("cpuset-cpus").map(Value::from)),
        ("Privileged", matches.switch("privileged").map(Value::from)),
        ("Runtime", matches.text("runtime").map(Value::from)),
        ("ShmSize", matches.bytes("shm-size").map(Value::from)),
    ] {
        if let Some(value) = value {
            settings[name] = value;
        }
    }
    if matches.given("security-opt") {
        let mut converted = json!({});
        security(&mut converted, &values(matches, "security-opt"))?;
        let mut options = converted["SecurityOpt"].as_array().cloned().unwrap_or_default();
        // For services, the daemon converts this option.
        options.extend(converted.get("MaskedPaths").map(|_| json!("systempaths=unconfined")));
        settings["SecurityOpt"] = options.into();
    }
    if matches.given("device") || matches.given("gpus") {
        devices(&mut settings, matches)?;
    }
    put(spec, &container("HostConfig"), settings);
    Ok(())
}

/// Applies `--device` and `--gpus`. Both have entries in `DeviceRequests`, and each keeps those of the other.
fn devices(settings: &mut Value, matches: &Matches) -> Result<(), Failure> {
    let mut requests = settings.get("DeviceRequests").and_then(Value::as_array).cloned().unwrap_or_default();
    requests.retain(|request| !matches.given(if request["Driver"] == "cdi" { "device" } else { "gpus" }));
    for text in values(matches, "gpus") {
        requests.push(refs::gpus(&text).map_err(|why| Failure::invalid_flag("--gpus", &text, &why))?);
    }
    if matches.given("device") {
        let (named, paths): (Vec<_>, Vec<_>) = values(matches, "device").into_iter().partition(|text| is_cdi_name(text));
        settings["Devices"] = paths.iter().map(|text| device(text)).collect();
        if !named.is_empty() {
            requests.push(json!({"Driver": "cdi", "DeviceIDs": named}));
        }
    }
    settings["DeviceRequests"] = requests.into();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::read;

    #[test]
    fn flags_replace_only_their_own_settings() {
        let mut spec = json!({});
        let mut update = |flags: &str| {
            apply(&mut spec, &read(&format!("service update {flags} web"))).unwrap_or_else(|e| panic!("{}", e.message));
            spec["TaskTemplate"]["ContainerSpec"]["HostConfig"].clone()
        };
        assert_eq!(update("--detach"), Value::Null);
        let first = update("--shm-size 1m --privileged --runtime crun --cpuset-cpus 0");
        assert_eq!(first, json!({"ShmSize": 1 << 20, "Privileged": true, "Runtime": "crun", "CpusetCpus": "0"}));
        let second = update("--privileged=false --device /dev/fuse:r --device a.org/b=c --gpus all");
        assert_eq!((&second["ShmSize"], &second["Privileged"]), (&json!(1 << 20), &json!(false)));
        assert_eq!(
            second["Devices"],
            json!([{"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/fuse", "CgroupPermissions": "r"}])
        );
        assert_eq!(second["DeviceRequests"][0]["Count"], -1);
        let third = update("--gpus= --security-opt systempaths=unconfined --security-opt label=disable");
        assert_eq!(third["DeviceRequests"], json!([{"Driver": "cdi", "DeviceIDs": ["a.org/b=c"]}]));
        assert_eq!(third["Devices"], second["Devices"]);
        assert_eq!(third["SecurityOpt"], json!(["label=disable", "systempaths=unconfined"]));
    }
}
