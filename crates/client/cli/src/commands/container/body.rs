//! Converts the flags of `run` and `create` to the request body of `/containers/create`. The only I/O is reading files
//! that flags name.

use serde_json::{Map, Value, json};

use crate::app::Failure;
use crate::commands::service::{capabilities, spec::healthcheck};
use crate::grammar::Matches;
use crate::options::{environment, file_lines, map, mount, port, put, refs};

/// True if a stream is attached: either `--attach` names it, or `--attach` was not given and the container runs in the
/// foreground.
pub(super) fn attached(matches: &Matches, stream: &str, detach: bool) -> bool {
    if matches.given("attach") {
        return matches.list("attach").iter().any(|a| a.eq_ignore_ascii_case(stream));
    }
    !detach && (stream != "stdin" || matches.on("interactive"))
}

/// Builds the request body. Networks are referred to as on the command line.
pub(super) fn body(matches: &Matches, detach: bool) -> Result<Value, Failure> {
    let mut out = json!({
        "Image": matches.arg(0), "Hostname": matches.text_or_empty("hostname"), "Domainname": matches.text_or_empty("domainname"),
        "User": matches.text_or_empty("user"), "WorkingDir": matches.text_or_empty("workdir"),
        "AttachStdin": attached(matches, "stdin", detach), "AttachStdout": attached(matches, "stdout", detach),
        "AttachStderr": attached(matches, "stderr", detach), "Tty": matches.on("tty"), "OpenStdin": matches.on("interactive"),
        "StdinOnce": matches.on("interactive") && attached(matches, "stdin", detach),
        "HostConfig": {"AutoRemove": matches.on("rm"), "NetworkMode": "default"},
    });
    if matches.args().len() > 1 {
        out["Cmd"] = matches.args()[1..].into();
    }
    if let Some(entrypoint) = matches.text("entrypoint") {
        // An empty entrypoint removes that of the image.
        out["Entrypoint"] = json!([entrypoint]);
    }
    let env = environment(matches.list("env-file"), matches.list("env"))?;
    if !env.is_empty() {
        out["Env"] = env.into();
    }
    let mut labels = file_lines(matches.list("label-file")).map_err(|e| Failure::with_code(125, e))?;
    labels.extend(matches.list("label").iter().cloned());
    out["Labels"] = map(&labels);
    if let Some(signal) = matches.text("stop-signal") {
        out["StopSignal"] = signal.into();
    }
    if let Some(seconds) = matches.int("stop-timeout") {
        out["StopTimeout"] = seconds.into();
    }
    if let Some(check) = healthcheck(matches)? {
        out["Healthcheck"] = check;
    }
    ports(&mut out, matches)?;
    volumes(&mut out, matches)?;
    host(&mut out["HostConfig"], matches)?;
    networks(&mut out, matches)?;
    Ok(out)
}

fn ports(out: &mut Value, matches: &Matches) -> Result<(), Failure> {
    let mut exposed = Map::new();
    let mut bindings: Map<String, Value> = Map::new();
    for text in matches.list("publish") {
        for port in port::short(text).map_err(|why| Failure::invalid_flag("-p, --publish", text, &why))? {
            let key = format!("{}/{}", port.target, port.protocol);
            exposed.insert(key.clone(), json!({}));
            let list = bindings.entry(key).or_insert_with(|| json!([]));
            if let Some(list) = list.as_array_mut() {
                list.push(json!({"HostIp": port.ip, "HostPort": port.published}));
            }
        }
    }
    for text in matches.list("expose") {
        for port in port::short(text).map_err(|why| Failure::invalid_flag("--expose", text, &why))? {
            exposed.insert(format!("{}/{}", port.target, port.protocol), json!({}));
        }
    }
    if !exposed.is_empty() {
        out["ExposedPorts"] = exposed.into();
    }
    if !bindings.is_empty() {
        put(out, &["HostConfig", "PortBindings"], Value::Object(bindings));
    }
    if matches.on("publish-all") {
        put(out, &["HostConfig", "PublishAllPorts"], true);
    }
    Ok(())
}

/// Converts the volume flags. `-v PATH` is an anonymous volume, `-v A:B[:mode]` a bind mount or named volume. Paths
/// that start with a dot are relative to the client's working directory.
fn volumes(out: &mut Value, matches: &Matches) -> Result<(), Failure> {
    let mut binds = Vec::new();
    let mut anonymous = Map::new();
    for text in matches.list("volume") {
        let parts: Vec<&str> = text.split(':').collect();
        match parts.as_slice() {
            [target] if target.starts_with('/') => {
                anonymous.insert((*target).to_owned(), json!({}));
            }
            [source, rest @ ..] if !rest.is_empty() && rest.len() < 3 && !source.is_empty() => {
                let absolute = source.starts_with('.').then(|| std::path::absolute(source).ok()).flatten();
                let source = absolute.map_or_else(|| (*source).to_owned(), |p| p.display().to_string());
                binds.push(Value::from(format!("{source}:{}", rest.join(":"))));
            }
            _ => return Err(Failure::invalid_flag("-v, --volume", text, &format!("invalid volume specification: '{text}'"))),
        }
    }
    if !binds.is_empty() {
        put(out, &["HostConfig", "Binds"], binds);
    }
    if !anonymous.is_empty() {
        out["Volumes"] = anonymous.into();
    }
    let mut mounts = Vec::new();
    for text in matches.list("mount") {
        mounts.push(mount::parse(text).map_err(|why| Failure::invalid_flag("--mount", text, &why))?);
    }
    if !mounts.is_empty() {
        put(out, &["HostConfig", "Mounts"], mounts);
    }
    if matches.given("tmpfs") {
        let one = |t: &String| t.split_once(':').map_or((t.clone(), "".into()), |(p, o)| (p.to_owned(), Value::from(o)));
        put(out, &["HostConfig", "Tmpfs"], Value::Object(matches.list("tmpfs").iter().map(one).collect()));
    }
    Ok(())
}

fn host(config: &mut Value, matches: &Matches) -> Result<(), Failure> {
    for (flag, key) in [
        ("cgroup-parent", "CgroupParent"),
        ("cgroupns", "CgroupnsMode"),
        ("cpuset-cpus", "CpusetCpus"),
        ("cpuset-mems", "CpusetMems"),
        ("ipc", "IpcMode"),
        ("isolation", "Isolation"),
        ("pid", "PidMode"),
        ("runtime", "Runtime"),
        ("userns", "UsernsMode"),
        ("uts", "UTSMode"),
        ("volume-driver", "VolumeDriver"),
    ] {
        if let Some(text) = matches.text(flag) {
            config[key] = text.into();
        }
    }
    for (flag, key, value) in [
        ("cpu-period", "CpuPeriod", matches.int("cpu-period")),
        ("cpu-quota", "CpuQuota", matches.int("cpu-quota")),
        ("cpu-rt-period", "CpuRealtimePeriod", matches.int("cpu-rt-period")),
        ("cpu-rt-runtime", "CpuRealtimeRuntime", matches.int("cpu-rt-runtime")),
        ("cpu-shares", "CpuShares", matches.int("cpu-shares")),
        ("cpus", "NanoCpus", matches.nano_cpus("cpus")),
        ("memory", "Memory", matches.bytes("memory")),
        ("memory-reservation", "MemoryReservation", matches.bytes("memory-reservation")),
        ("memory-swap", "MemorySwap", matches.bytes("memory-swap")),
        ("memory-swappiness", "MemorySwappiness", matches.int("memory-swappiness")),
        ("oom-score-adj", "OomScoreAdj", matches.int("oom-score-adj")),
        ("pids-limit", "PidsLimit", matches.int("pids-limit")),
        ("shm-size", "ShmSize", matches.bytes("shm-size")),
        ("blkio-weight", "BlkioWeight", matches.int("blkio-weight")),
    ] {
        if matches.given(flag)
            && let Some(value) = value
        {
            config[key] = value.into();
        }
    }
    for (flag, key) in [
        ("privileged", "Privileged"),
        ("read-only", "ReadonlyRootfs"),
        ("init", "Init"),
        ("oom-kill-disable", "OomKillDisable"),
    ] {
        if let Some(on) = matches.switch(flag) {
            config[key] = on.into();
        }
    }
    for (flag, key) in [
        ("device-cgroup-rule", "DeviceCgroupRules"),
        ("dns", "Dns"),
        ("dns-option", "DnsOptions"),
        ("dns-search", "DnsSearch"),
        ("group-add", "GroupAdd"),
        ("link", "Links"),
        ("volumes-from", "VolumesFrom"),
    ] {
        if matches.given(flag) {
            config[key] = matches.list(flag).into();
        }
    }
    if matches.given("security-opt") {
        security(config, matches.list("security-opt"))?;
    }
    for (flag, key) in [("cap-add", "CapAdd"), ("cap-drop", "CapDrop")] {
        if matches.given(flag) {
            config[key] = capabilities(matches.list(flag)).into();
        }
    }
    for (flag, key) in [("sysctl", "Sysctls"), ("storage-opt", "StorageOpt"), ("annotation", "Annotations")] {
        if matches.given(flag) {
            config[key] = map(matches.list(flag));
        }
    }
    if matches.given("add-host") {
        let mut all = Vec::new();
        for text in matches.list("add-host") {
            let (name, ip) = text
                .split_once(['=', ':'])
                .filter(|(n, i)| !n.is_empty() && !i.is_empty())
                .ok_or_else(|| Failure::invalid_flag("--add-host", text, &format!("bad format for add-host: {text:?}")))?;
            all.push(Value::from(format!("{name}:{}", ip.trim_matches(['[', ']']))));
        }
        config["ExtraHosts"] = all.into();
    }
    for (flag, list, value) in [
        ("blkio-weight-device", "BlkioWeightDevice", "Weight"),
        ("device-read-bps", "BlkioDeviceReadBps", "Rate"),
        ("device-read-iops", "BlkioDeviceReadIOps", "Rate"),
        ("device-write-bps", "BlkioDeviceWriteBps", "Rate"),
        ("device-write-iops", "BlkioDeviceWriteIOps", "Rate"),
    ] {
        if matches.given(flag) {
            let invalid = |text: &String, why: String| Failure::invalid_flag(&format!("--{flag}"), text, &why);
            let one = |text: &String| refs::disk_limit(text, value, flag.ends_with("-bps")).map_err(|why| invalid(text, why));
            config[list] = matches.list(flag).iter().map(one).collect::<Result<Vec<_>, _>>()?.into();
        }
    }
    if matches.given("ulimit") {
        let mut all = Vec::new();
        for text in matches.list("ulimit") {
            all.push(refs::ulimit(text).map_err(|why| Failure::invalid_flag("--ulimit", text, &why))?);
        }
        config["Ulimits"] = all.into();
    }
    let mut requests = Vec::new();
    for text in matches.list("gpus") {
        requests.push(refs::gpus(text).map_err(|why| Failure::invalid_flag("--gpus", text, &why))?);
    }
    if matches.given("device") {
        let (named, paths): (Vec<&String>, Vec<_>) = matches.list("device").iter().partition(|device| is_cdi_name(device));
        config["Devices"] = paths.into_iter().map(|text| device(text)).collect();
        if !named.is_empty() {
            requests.push(json!({"Driver": "cdi", "DeviceIDs": named}));
        }
    }
    if !requests.is_empty() {
        config["DeviceRequests"] = requests.into();
    }
    if matches.given("log-driver") || matches.given("log-opt") {
        config["LogConfig"] = json!({"Type": matches.text_or_empty("log-driver"), "Config": map(matches.list("log-opt"))});
    }
    if let Some(policy) = matches.text("restart") {
        let policy = restart(policy)?;
        if matches.on("rm") && policy["Name"] != "no" {
            return Err(Failure::with_code(125, "conflicting options: cannot specify both --restart and --rm"));
        }
        config["RestartPolicy"] = policy;
    }
    Ok(())
}

/// Converts a value of `--device`: `HOST[:CONTAINER][:PERMISSIONS]`.
pub(crate) fn device(text: &str) -> Value {
    let parts: Vec<&str> = text.split(':').collect();
    let (on_host, inside) = (parts[0], parts.get(1).filter(|p| p.starts_with('/')).unwrap_or(&parts[0]));
    let mode = parts.get(2).or_else(|| parts.get(1).filter(|p| !p.starts_with('/'))).unwrap_or(&"rwm");
    json!({"PathOnHost": on_host, "PathInContainer": inside, "CgroupPermissions": mode})
}

/// True for the name of a CDI device, such as `nvidia.com/gpu=0`.
pub(crate) fn is_cdi_name(text: &str) -> bool {
    text.split_once('=').and_then(|(kind, _)| kind.split_once('/')).is_some_and(|(vendor, _)| !vendor.is_empty())
}

/// Converts the security options that concern the client: masked paths, and files with seccomp profiles.
pub(crate) fn security(config: &mut Value, options: &[String]) -> Result<(), Failure> {
    let mut out: Vec<String> = Vec::new();
    for option in options {
        match option.split_once(['=', ':']) {
            Some(("systempaths", "unconfined")) => {
                config["MaskedPaths"] = json!([]);
                config["ReadonlyPaths"] = json!([]);
            }
            Some(("seccomp", file)) if !matches!(file, "unconfined" | "builtin") => {
                let failed = |e: &dyn std::fmt::Display| {
                    Failure::with_code(125, format!("opening seccomp profile ({file}) failed: {e}"))
                };
                let text = std::fs::File::open(file).and_then(crate::options::read_text).map_err(|e| failed(&e))?;
                let profile: Value = serde_json::from_str(&text).map_err(|e| failed(&e))?;
                out.push(format!("seccomp={profile}"));
            }
            _ => out.push(option.clone()),
        }
    }
    config["SecurityOpt"] = out.into();
    Ok(())
}

/// Parses a restart policy: `always`, `on-failure:3`.
pub(super) fn restart(text: &str) -> Result<Value, Failure> {
    let (name, count) = text.split_once(':').unwrap_or((text, "0"));
    let bad = |_| Failure::with_code(125, "invalid restart policy format: maximum retry count must be an integer".to_owned());
    let count: u32 = count.parse().map_err(bad)?;
    Ok(json!({"Name": name, "MaximumRetryCount": count}))
}

fn networks(out: &mut Value, matches: &Matches) -> Result<(), Failure> {
    let mut endpoints = Map::new();
    let all: Vec<&String> = matches.list("network").iter().chain(matches.list("net")).collect();
    for (i, text) in all.iter().enumerate() {
        let network = refs::network_of_container(text).map_err(|why| Failure::invalid_flag("--network", text, &why))?;
        let (name, mut endpoint) = network;
        if i == 0 {
            put(out, &["HostConfig", "NetworkMode"], name.clone());
            for (flag, key) in [("network-alias", "Aliases"), ("link", "Links")] {
                if matches.given(flag) {
                    endpoint[key] = matches.list(flag).into();
                }
            }
            for (flag, key) in [("ip", "IPv4Address"), ("ip6", "IPv6Address")] {
                if let Some(ip) = matches.text(flag) {
                    put(&mut endpoint, &["IPAMConfig", key], ip);
                }
            }
        }
        if endpoint.as_object().is_some_and(|e| !e.is_empty()) || all.len() > 1 {
            endpoints.insert(name, endpoint);
        }
    }
    if all.is_empty() && (matches.given("ip") || matches.given("ip6")) {
        return Err(Failure::with_code(125, "--ip and --ip6 require a user-defined network: use --network"));
    }
    if let Some(mac) = matches.text("mac-address") {
        out["MacAddress"] = mac.into();
    }
    if !endpoints.is_empty() {
        out["NetworkingConfig"] = json!({"EndpointsConfig": endpoints});
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::read;

    fn of(line: &str) -> Value {
        let m = read(&format!("run {line}"));
        body(&m, m.on("detach")).unwrap_or_else(|e| panic!("{line}: {}", e.message))
    }

    #[test]
    fn run_flags_become_request_body() {
        assert_eq!(
            of("--rm -it -e A=1 alpine sh -c x"),
            json!({
                "Image": "alpine", "Cmd": ["sh", "-c", "x"], "Env": ["A=1"], "Hostname": "", "Domainname": "", "User": "", "WorkingDir": "",
                "AttachStdin": true, "AttachStdout": true, "AttachStderr": true, "Tty": true, "OpenStdin": true, "StdinOnce": true,
                "Labels": {}, "HostConfig": {"AutoRemove": true, "NetworkMode": "default"},
            })
        );
        let d = of(
            "-d --name x -p 8080:80 -p 53/udp -v data:/v:ro -v /anon --restart on-failure:3 --network demo --network-alias a --ip 10.0.0.9 nginx",
        );
        assert_eq!((&d["AttachStdout"], &d["Volumes"]), (&json!(false), &json!({"/anon": {}})));
        assert_eq!(
            d["HostConfig"],
            json!({
                "AutoRemove": false, "NetworkMode": "demo", "Binds": ["data:/v:ro"],
                "PortBindings": {"80/tcp": [{"HostIp": "", "HostPort": "8080"}], "53/udp": [{"HostIp": "", "HostPort": ""}]},
                "RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 3},
            })
        );
        assert_eq!(
            d["NetworkingConfig"]["EndpointsConfig"]["demo"],
            json!({"Aliases": ["a"], "IPAMConfig": {"IPv4Address": "10.0.0.9"}})
        );
        let open = of("--security-opt systempaths=unconfined --security-opt label=disable x");
        assert_eq!(
            (&open["HostConfig"]["MaskedPaths"], &open["HostConfig"]["SecurityOpt"]),
            (&json!([]), &json!(["label=disable"]))
        );
        let devices = &of("--device a.org/b=c --device /dev/fuse --gpus 2 x")["HostConfig"];
        assert_eq!((&devices["Devices"][0]["PathOnHost"], &devices["Devices"][1]), (&json!("/dev/fuse"), &Value::Null));
        assert_eq!(
            (&devices["DeviceRequests"][0]["Count"], &devices["DeviceRequests"][1]["DeviceIDs"]),
            (&json!(2), &json!(["a.org/b=c"]))
        );
        let linked = of("--network demo --link db:store x");
        assert_eq!(linked["NetworkingConfig"]["EndpointsConfig"]["demo"], json!({"Links": ["db:store"]}));
        let h = of(
            "-m 64m --cpus 0.5 --pids-limit 9 --cap-drop all --cap-add net_admin --dns 1.1.1.1 --add-host a:1.2.3.4 --shm-size 1m --tmpfs /t:size=1m x",
        );
        let want = json!({
            "AutoRemove": false, "NetworkMode": "default", "Memory": 67_108_864, "NanoCpus": 500_000_000, "PidsLimit": 9, "CapDrop": ["ALL"],
            "CapAdd": ["CAP_NET_ADMIN"], "Dns": ["1.1.1.1"], "ExtraHosts": ["a:1.2.3.4"], "ShmSize": 1_048_576, "Tmpfs": {"/t": "size=1m"},
        });
        assert_eq!(h["HostConfig"], want);
    }

    #[test]
    fn limits_of_disks_become_lists() {
        let host = of("--device-read-bps /dev/sda:1mb --device-write-iops /dev/sda:50 --blkio-weight-device /dev/sdb:200 x");
        let (host, disk) = (&host["HostConfig"], |path: &str, key: &str, value: u64| json!([{"Path": path, key: value}]));
        assert_eq!(host["BlkioDeviceReadBps"], disk("/dev/sda", "Rate", 1 << 20));
        assert_eq!(host["BlkioDeviceWriteIOps"], disk("/dev/sda", "Rate", 50));
        assert_eq!(host["BlkioWeightDevice"], disk("/dev/sdb", "Weight", 200));
    }

    #[test]
    fn invalid_run_flags_exit_with_125() {
        let fails = |line: &str| {
            let failure = body(&read(&format!("run {line}")), false).unwrap_err();
            assert_eq!(failure.code, 125, "{line}");
            failure.message
        };
        assert!(fails("-p x:80 a").contains("invalid hostPort: x"));
        assert!(fails("--device-write-iops /dev/sda:1mb a").contains("Number must be a positive integer"));
        assert!(fails("--device-read-bps sda:1mb a").contains("bad format for device path: sda:1mb"));
        assert!(fails("--security-opt seccomp=/no/file a").starts_with("opening seccomp profile (/no/file) failed: "));
        assert!(fails("-v : a").contains("invalid volume specification"));
        assert_eq!(fails("--rm --restart always a"), "conflicting options: cannot specify both --restart and --rm");
    }
}
