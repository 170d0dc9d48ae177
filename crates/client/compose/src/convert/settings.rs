//! Converts the keys that Docker's services lack to the engine's `HostConfig`, as Docker Compose does.

use serde_json::Value as JsonValue;
use serde_json::json;

use super::{JsonObject, StackBuilder, flag, pairs, text, texts};
use crate::adapt::lender;
use crate::limits;
use crate::node::YamlNode;

/// Keys whose text is passed on, with their fields.
const TEXTS: [(&str, &str); 10] = [
    ("cgroup_parent", "CgroupParent"),
    ("cgroupns_mode", "CgroupnsMode"),
    ("cgroup", "CgroupnsMode"),
    ("cpuset", "CpusetCpus"),
    ("domainname", "Domainname"),
    ("ipc", "IpcMode"),
    ("pid", "PidMode"),
    ("runtime", "Runtime"),
    ("userns_mode", "UsernsMode"),
    ("uts", "UTSMode"),
];
/// Keys with a number, which may be a time in microseconds.
const NUMBERS: [(&str, &str); 5] = [
    ("cpu_shares", "CpuShares"),
    ("cpu_period", "CpuPeriod"),
    ("cpu_quota", "CpuQuota"),
    ("cpu_rt_period", "CpuRealtimePeriod"),
    ("cpu_rt_runtime", "CpuRealtimeRuntime"),
];
/// Lists of `blkio_config` with a rate for each device.
const RATES: [(&str, &str); 4] = [
    ("device_read_bps", "BlkioDeviceReadBps"),
    ("device_write_bps", "BlkioDeviceWriteBps"),
    ("device_read_iops", "BlkioDeviceReadIOps"),
    ("device_write_iops", "BlkioDeviceWriteIOps"),
];

impl StackBuilder<'_> {
    pub(super) fn settings(&mut self, node: &YamlNode, path: &str) -> JsonValue {
        let mut body = JsonObject::default();
        for (key, field) in TEXTS {
            body.non_default(field, text(node, key));
        }
        for (key, field) in NUMBERS {
            let plain = node.get(key).and_then(YamlNode::scalar).and_then(|number| number.parse::<i64>().ok());
            body.non_default(field, plain.or_else(|| Some(self.duration(node, key, path)? / 1000)));
        }
        body.non_default("Privileged", flag(node, "privileged")).non_default("OomKillDisable", flag(node, "oom_kill_disable"));
        body.non_default("ShmSize", self.bytes(node, "shm_size", path));
        body.maybe("NetworkMode", text(node, "network_mode").filter(|mode| *mode == "none"));
        for (key, field) in [("network_mode", "NetworkMode"), ("pid", "PidMode"), ("ipc", "IpcMode")] {
            body.maybe(field, lender(node, key).map(|other| format!("service:{}", self.scoped_label(other))));
        }
        for (key, field) in [("post_start", "PostStart"), ("pre_stop", "PreStop")] {
            body.filled(field, node.list(key).iter().map(hook).collect::<Vec<_>>());
        }
        body.filled("DeviceCgroupRules", texts(node, "device_cgroup_rules"));
        body.filled("Annotations", pairs(node, "annotations"));
        body.filled("SecurityOpt", self.security_options(node, path));
        self.devices(node, path, &mut body);
        if let Some(config) = node.get("blkio_config") {
            self.block_io(config, &format!("{path}.blkio_config"), &mut body);
        }
        body.done()
    }

    /// The engine expects the content of a seccomp profile in the place of its file name.
    fn security_options(&mut self, node: &YamlNode, path: &str) -> Vec<String> {
        let mut options = Vec::new();
        for item in node.list("security_opt") {
            let option = item.str().unwrap_or_default();
            let file = option.strip_prefix("seccomp").and_then(|rest| rest.strip_prefix(['=', ':']));
            let Some(file) = file.filter(|file| !matches!(*file, "unconfined" | "builtin")) else {
                options.push(option.to_owned());
                continue;
            };
            let read = self.files.read(&self.project.directory.join(file), limits::FILE_BYTES);
            let profile = read.and_then(|bytes| bytes.ok_or_else(|| "no such file or directory".to_owned()));
            match profile.and_then(|bytes| serde_json::from_slice::<JsonValue>(&bytes).map_err(|e| e.to_string())) {
                Ok(profile) => options.push(format!("seccomp={profile}")),
                Err(cause) => {
                    self.report.error(&item.at, format!("{path}.security_opt: read the seccomp profile {file}: {cause}"))
                }
            }
        }
        options
    }

    fn devices(&mut self, node: &YamlNode, path: &str, body: &mut JsonObject) {
        let (mut devices, mut requests) = (Vec::new(), Vec::new());
        for item in node.list("devices") {
            let (source, target, permissions) = device(item);
            if source.starts_with('/') {
                devices.push(json!({"PathOnHost": source, "PathInContainer": target, "CgroupPermissions": permissions}));
            } else {
                requests.push(json!({"Driver": "cdi", "DeviceIDs": [item.str().unwrap_or(source)]}));
            }
        }
        if text(node, "gpus") == Some("all") {
            requests.push(json!({"Count": -1, "Capabilities": [["gpu"]]}));
        }
        for gpu in node.list("gpus") {
            requests.push(self.device_request(gpu, &["gpu"], &format!("{path}.gpus")));
        }
        let reservations = node.get("deploy").and_then(|deploy| deploy.get("resources")?.get("reservations"));
        for reserved in reservations.map(|reservations| reservations.list("devices")).unwrap_or_default() {
            requests.push(self.device_request(reserved, &[], &format!("{path}.deploy.resources.reservations.devices")));
        }
        body.filled("Devices", devices).filled("DeviceRequests", requests);
    }

    fn device_request(&mut self, node: &YamlNode, implied: &[&str], path: &str) -> JsonValue {
        let ids = texts(node, "device_ids");
        let count = match node.get("count").and_then(YamlNode::scalar).as_deref() {
            None if !ids.is_empty() => 0,
            None | Some("all") => -1,
            Some(count) => count.parse::<i64>().unwrap_or_else(|_| {
                self.report.error(&node.at, format!("{path}: invalid count {count:?}: write a number, or all"));
                0
            }),
        };
        let mut capabilities = texts(node, "capabilities");
        capabilities.extend(implied.iter().map(|name| (*name).to_owned()));
        capabilities.sort();
        capabilities.dedup();
        let mut options = pairs(node, "options");
        options.extend(
            texts(node, "options")
                .iter()
                .filter_map(|pair| pair.split_once('='))
                .map(|(key, value)| (key.to_owned(), json!(value))),
        );
        let mut body = JsonObject::default();
        body.non_default("Driver", text(node, "driver")).non_default("Count", Some(count)).filled("DeviceIDs", ids);
        body.put("Capabilities", json!([capabilities])).filled("Options", options);
        body.done()
    }

    fn block_io(&mut self, config: &YamlNode, path: &str, body: &mut JsonObject) {
        body.non_default("BlkioWeight", self.number(config, "weight", path));
        let weight = |device: &YamlNode| json!({"Path": text(device, "path"), "Weight": self.number(device, "weight", path)});
        body.filled("BlkioWeightDevice", config.list("weight_device").iter().map(weight).collect::<Vec<_>>());
        for (key, field) in RATES {
            let rate = |device: &YamlNode| json!({"Path": text(device, "path"), "Rate": self.bytes(device, "rate", path)});
            body.filled(field, config.list(key).iter().map(rate).collect::<Vec<_>>());
        }
    }
}

fn hook(node: &YamlNode) -> JsonValue {
    let mut body = JsonObject::default();
    body.put("Cmd", texts(node, "command")).filled("Env", super::service::environment(node));
    body.non_default("User", text(node, "user")).non_default("WorkingDir", text(node, "working_dir"));
    body.non_default("Privileged", flag(node, "privileged"));
    body.done()
}

/// Returns the path on the host, the path in the container, and the permissions.
pub(crate) fn device(item: &YamlNode) -> (&str, &str, &str) {
    let Some(short) = item.str() else {
        let source = text(item, "source").unwrap_or_default();
        return (source, text(item, "target").unwrap_or(source), text(item, "permissions").unwrap_or("rwm"));
    };
    let (source, rest) = short.split_once(':').unwrap_or((short, short));
    match rest.split_once(':') {
        Some((target, permissions)) => (source, target, permissions),
        None if rest.starts_with('/') => (source, rest, "rwm"),
        None => (source, source, rest),
    }
}
