//! `ContainerSpec.HostConfig`, Skep's own field of services: settings that Docker has only for standalone containers.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use skep_types::exec::ExecConfig;
use skep_types::spec::{HostSettings, PortConfig, ServiceSpec};

use crate::error::{ApiError, Handled};
use crate::fields::JsonFields;
use crate::host::{create_json, inspect_json, limits_json};
use crate::schema::HOST_CONFIG;

/// Fields that a service may set. The others have a place of their own in a service spec, or refer to containers of one host.
pub(crate) const FIELDS: [&str; 31] = [
    "Annotations",
    "BlkioDeviceReadBps",
    "BlkioDeviceReadIOps",
    "BlkioDeviceWriteBps",
    "BlkioDeviceWriteIOps",
    "BlkioWeight",
    "BlkioWeightDevice",
    "CgroupParent",
    "CgroupnsMode",
    "CpuPeriod",
    "CpuQuota",
    "CpuRealtimePeriod",
    "CpuRealtimeRuntime",
    "CpuShares",
    "CpusetCpus",
    "DeviceCgroupRules",
    "DeviceRequests",
    "Devices",
    "Domainname",
    "IpcMode",
    "NetworkMode",
    "OomKillDisable",
    "PidMode",
    "PostStart",
    "PreStop",
    "Privileged",
    "Runtime",
    "SecurityOpt",
    "ShmSize",
    "UTSMode",
    "UsernsMode",
];

/// Fields that permit fewer values than for a standalone container.
const MODES: [(&str, &[&str]); 3] =
    [("IpcMode", &["host", "none", "private", "shareable"]), ("NetworkMode", &["none"]), ("PidMode", &["host"])];

fn invalid(text: &str) -> ApiError {
    ApiError::invalid(format!("ContainerSpec.HostConfig: {text}"))
}

/// Returns the fields under their usual spelling. Docker ignores the case of names.
fn known_fields(sent: Map<String, Value>) -> Handled<Map<String, Value>> {
    let mut fields = Map::new();
    for (key, value) in sent {
        let Some(name) = FIELDS.into_iter().find(|name| name.eq_ignore_ascii_case(&key)) else {
            return Err(invalid(&format!("services do not support the field {key}: remove it")));
        };
        if fields.insert(name.to_owned(), value).is_some() {
            return Err(invalid(&format!("the field {name} is given twice, in upper and lower case")));
        }
    }
    for (name, valid) in MODES {
        if let Some(mode) = fields
            .get(name)
            .and_then(Value::as_str)
            .filter(|mode| !mode.is_empty() && !valid.contains(mode) && HostSettings::lender(mode).is_none())
        {
            return Err(invalid(&format!(
                "services do not support the {name} {mode:?}: use {} or service:NAME",
                valid.join(", ")
            )));
        }
    }
    Ok(fields)
}

fn take<T: serde::de::DeserializeOwned + Default>(fields: &mut Map<String, Value>, name: &str) -> Handled<T> {
    let value = serde_json::from_value::<Option<T>>(fields.remove(name).unwrap_or_default());
    Ok(value.map_err(|error| invalid(&format!("invalid {name}: {error}")))?.unwrap_or_default())
}

/// A command in `PostStart` or `PreStop`, with the field names of an exec.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase", deny_unknown_fields)]
struct Hook {
    cmd: Vec<String>,
    env: Vec<String>,
    user: String,
    working_dir: String,
    privileged: bool,
}

fn take_hooks(fields: &mut Map<String, Value>, name: &str) -> Handled<Vec<ExecConfig>> {
    let read = |Hook { cmd, env, user, working_dir, privileged }| {
        if cmd.is_empty() || !(working_dir.is_empty() || working_dir.starts_with('/')) {
            return Err(invalid(&format!(
                "invalid {name}: each hook needs a command, and its directory must be an absolute path"
            )));
        }
        Ok(ExecConfig { cmd, env, user, working_dir, privileged, ..ExecConfig::default() })
    };
    take::<Vec<Hook>>(fields, name)?.into_iter().map(read).collect()
}

fn shown_hooks(hooks: &[ExecConfig]) -> Value {
    let show =
        |ExecConfig { cmd, env, user, working_dir, privileged, .. }| json!(Hook { cmd, env, user, working_dir, privileged });
    hooks.iter().cloned().map(show).map(without_defaults).collect()
}

/// Reads the settings. Returns `None` if all have their default values.
pub(crate) fn read(sent: Map<String, Value>) -> Handled<Option<Box<HostSettings>>> {
    if sent.is_empty() {
        return Ok(None);
    }
    let mut fields = known_fields(sent)?;
    let domainname = take(&mut fields, "Domainname")?;
    let security_options: Vec<String> = take(&mut fields, "SecurityOpt")?;
    // For a standalone container, the client converts this option.
    let (open, others): (Vec<_>, Vec<_>) =
        security_options.iter().partition(|option| option.split_once(['=', ':']) == Some(("systempaths", "unconfined")));
    fields.insert("SecurityOpt".to_owned(), json!(others));
    let post_start = take_hooks(&mut fields, "PostStart")?;
    let pre_stop = take_hooks(&mut fields, "PreStop")?;
    // Standalone containers have no such modes.
    let [network, ipc, pid] = ["NetworkMode", "IpcMode", "PidMode"].map(|name| {
        HostSettings::lender(fields.get(name)?.as_str()?)?;
        fields.remove(name)?.as_str().map(str::to_owned)
    });
    let mut host = create_json::host_config(JsonFields::new(Value::Object(fields), &HOST_CONFIG)?, crate::version::NEWEST)?;
    host.network_mode = network.unwrap_or(host.network_mode);
    host.ipc_mode = ipc.unwrap_or(host.ipc_mode);
    host.sharing.pid = pid.unwrap_or(host.sharing.pid);
    if !open.is_empty() {
        (host.masked_paths, host.readonly_paths) = (Some(Vec::new()), Some(Vec::new()));
    }
    let settings = HostSettings { host, domainname, security_options, post_start, pre_stop };
    Ok((settings != HostSettings::default()).then(|| Box::new(settings)))
}

fn is_default(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(on) => !on,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
    }
}

fn without_defaults(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !is_default(value));
    }
    object
}

/// Returns the settings that differ from their defaults.
pub(crate) fn shown(settings: &HostSettings) -> Value {
    let host = &settings.host;
    let requests: Value = host.runtime.requests.iter().map(inspect_json::device_request).map(without_defaults).collect();
    let mut out = limits_json::shown(&host.limits);
    for (name, value) in [
        ("Annotations", json!(host.runtime.annotations)),
        ("CgroupParent", json!(host.cgroup_parent)),
        ("CgroupnsMode", json!(host.cgroupns)),
        ("CpuShares", json!(host.cpu_shares)),
        ("DeviceCgroupRules", json!(host.device_rules)),
        ("DeviceRequests", requests),
        ("Devices", host.devices.iter().map(inspect_json::device).collect()),
        ("Domainname", json!(settings.domainname)),
        ("IpcMode", json!(host.ipc_mode)),
        ("NetworkMode", json!(host.network_mode)),
        ("PidMode", json!(host.sharing.pid)),
        ("PostStart", shown_hooks(&settings.post_start)),
        ("PreStop", shown_hooks(&settings.pre_stop)),
        ("Privileged", json!(host.privileged)),
        ("Runtime", json!(host.runtime.name)),
        ("SecurityOpt", json!(settings.security_options)),
        ("ShmSize", json!(host.shm_size)),
        ("UTSMode", json!(host.sharing.uts)),
        ("UsernsMode", json!(host.sharing.userns)),
    ] {
        out[name] = value;
    }
    without_defaults(out)
}

/// Returns a field whose name may have any case, or null.
fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    let found = object.as_object().into_iter().flatten().find(|(key, _)| key.eq_ignore_ascii_case(name));
    found.map_or(&Value::Null, |(_, value)| value)
}

/// Skep's own fields that a spec contains. Docker's clients drop them when they read a spec and send it back.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnFields {
    has_settings: bool,
    has_addresses: bool,
}

impl OwnFields {
    pub(crate) fn of(spec: &Value) -> Self {
        let settings = ["TaskTemplate", "ContainerSpec", "HostConfig"].into_iter().fold(spec, |at, name| field(at, name));
        let mut ports = field(field(spec, "EndpointSpec"), "Ports").as_array().into_iter().flatten();
        Self { has_settings: !settings.is_null(), has_addresses: ports.any(|port| !field(port, "HostIP").is_null()) }
    }

    /// True if an update with this spec keeps nothing of the current one.
    pub(crate) fn is_complete(self) -> bool {
        self.has_settings
    }

    /// Copies the values that the client may have dropped from the current spec of the service.
    pub(crate) fn keep(self, current: &ServiceSpec, new: &mut ServiceSpec) {
        if self.is_complete() {
            return;
        }
        new.task.container.settings.clone_from(&current.task.container.settings);
        if self.has_addresses {
            return;
        }
        // A port that was limited to one address must not open because its published number or its target changes.
        let old = || current.endpoint.ports.iter();
        for port in &mut new.endpoint.ports {
            let is_alike = |other: &&PortConfig| (other.protocol, other.mode) == (port.protocol, port.mode);
            let has_number = |other: &&PortConfig| other.published == port.published;
            let has_target = |other: &&PortConfig| other.target == port.target;
            let same = old().filter(is_alike).filter(has_target).find(has_number);
            let similar =
                || old().filter(is_alike).find(|other| has_target(other) || (port.published != 0 && has_number(other)));
            port.host_ip = same.or_else(similar).and_then(|other| other.host_ip);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::SERVICE_SPEC;
    use crate::swarm::{spec_read, spec_write};

    fn body(settings: &Value, ports: &Value) -> Value {
        json!({"TaskTemplate": {"ContainerSpec": {"Image": "i", "HostConfig": settings}}, "EndpointSpec": {"Ports": ports}})
    }

    fn spec(body: &Value) -> Result<ServiceSpec, String> {
        let read = JsonFields::new(body.clone(), &SERVICE_SPEC).and_then(spec_read::service);
        read.map(|(spec, _)| spec).map_err(|error| error.0.message)
    }

    fn inspected(settings: &Value) -> Result<Value, String> {
        let spec = spec(&body(settings, &json!([])))?;
        Ok(spec_write::service(&spec, true)["TaskTemplate"]["ContainerSpec"]["HostConfig"].clone())
    }

    #[test]
    fn inspect_returns_exactly_the_settings_that_were_sent() {
        let rate = json!([{"Path": "/dev/sda", "Rate": 100}]);
        let mut all = json!({
            "Annotations": {"a": ""}, "BlkioDeviceReadBps": rate, "BlkioDeviceReadIOps": rate, "BlkioDeviceWriteBps": rate,
            "BlkioDeviceWriteIOps": rate, "BlkioWeight": 300, "BlkioWeightDevice": [{"Path": "/dev/sda", "Weight": 200}],
            "CgroupParent": "/batch", "CgroupnsMode": "host", "CpuPeriod": 20_000, "CpuQuota": -1, "CpuRealtimePeriod": 1000,
            "CpuRealtimeRuntime": 10, "CpuShares": 512, "CpusetCpus": "0-1", "DeviceCgroupRules": ["c 42:* rmw"],
            "Domainname": "example.org", "IpcMode": "private", "NetworkMode": "none", "OomKillDisable": true, "PidMode": "host",
            "Privileged": true, "Runtime": "runc", "ShmSize": 64 << 20, "UTSMode": "host", "UsernsMode": "host",
        });
        all["DeviceRequests"] =
            json!([{"Count": -1, "Capabilities": [["gpu"]]}, {"Driver": "cdi", "DeviceIDs": ["a.org/b=c"]}]);
        all["Devices"] = json!([{"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/f", "CgroupPermissions": "rw"}]);
        all["PostStart"] = json!([{"Cmd": ["a"], "Env": ["A=1"], "User": "u", "WorkingDir": "/w", "Privileged": true}]);
        all["PreStop"] = json!([{"Cmd": ["b", "c"]}]);
        all["SecurityOpt"] = json!(["systempaths=unconfined", "seccomp:unconfined", "no-new-privileges:true"]);
        assert_eq!(inspected(&all), Ok(all.clone()));
        for name in FIELDS {
            let one = json!({name: all[name]});
            assert_eq!(inspected(&one), Ok(one), "{name}");
        }
        for nothing in [json!({}), json!({"Privileged": false, "Devices": [], "SecurityOpt": null, "NetworkMode": ""})] {
            assert_eq!(inspected(&nothing), Ok(Value::Null), "{nothing}");
        }
    }

    #[test]
    fn other_settings_are_rejected_by_name() {
        for (settings, text) in [
            (json!({"Binds": ["/:/host"]}), "services do not support the field Binds"),
            (json!({"StorageOpt": {"size": "1g"}}), "services do not support the field StorageOpt"),
            (json!({"NetworkMode": "host"}), "services do not support the NetworkMode \"host\": use none"),
            (json!({"pidmode": "container:db"}), "services do not support the PidMode \"container:db\""),
            (json!({"ShmSize": 1, "shmsize": 2}), "the field ShmSize is given twice"),
            (json!({"ShmSize": -5}), "SHM size can not be less than 0"),
            (json!({"SecurityOpt": ["x=y"]}), "invalid --security-opt 2"),
            (json!({"Domainname": 7}), "invalid Domainname"),
        ] {
            let refused = inspected(&settings).expect_err("refused");
            assert!(refused.contains(text), "{refused}");
        }
    }

    #[test]
    fn update_without_own_fields_keeps_them() {
        let port =
            |published: u16, target: u16| json!({"PublishMode": "host", "PublishedPort": published, "TargetPort": target});
        let at = |address: &str| json!([{"PublishMode": "host", "PublishedPort": 5432, "TargetPort": 5432, "HostIp": address}]);
        let current = spec(&body(&json!({"ShmSize": 1024}), &at("::1"))).expect("read");
        let updated = |settings: Value, ports: Value| {
            let sent = body(&settings, &ports);
            let mut new = spec(&sent).expect("read");
            OwnFields::of(&sent).keep(&current, &mut new);
            let addresses: Vec<String> = new.endpoint.ports.iter().filter_map(|p| Some(p.host_ip?.to_string())).collect();
            (new.task.container.settings.map(|settings| settings.host.shm_size), addresses.join(" "))
        };
        assert_eq!(updated(Value::Null, json!([port(5432, 5432), port(80, 80)])), (Some(1024), "::1".to_owned()));
        assert_eq!(updated(Value::Null, json!([port(15432, 5432)])), (Some(1024), "::1".to_owned()));
        assert_eq!(updated(Value::Null, at("0.0.0.0")), (Some(1024), String::new()));
        assert_eq!(updated(json!({}), json!([port(5432, 5432)])), (None, String::new()));
        assert_eq!(updated(json!({"ShmSize": 7}), at("127.0.0.1")), (Some(7), "127.0.0.1".to_owned()));
    }
}
