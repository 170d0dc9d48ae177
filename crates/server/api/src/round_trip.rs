//! Tests that `inspect` returns the values that were set, and that a create or update request accepts the output of `inspect`.
//! Tools such as Watchtower recreate containers from this output, and Ansible compares it with the desired settings.

use proptest::prelude::*;
use serde_json::{Value, json};
use skep_types::container::{ContainerInfo, CreateContainer, VolumeInfo};
use skep_types::file::{FileKind, StoredFile};
use skep_types::host::LocalNetworkInfo;
use skep_types::net::V6Range;
use skep_types::object::{Meta, Network};
use skep_types::spec::{ClusterSpec, NetworkSpec, ServiceSpec};
use skep_types::{FileId, Ipv4Net, NetworkId};

use crate::error::Handled;
use crate::fields::JsonFields;
use crate::host::{create_json, files, inspect_json, network_create, networks, volumes};
use crate::schema::{self, Schema};
use crate::swarm::{membership, nodes, spec_read, spec_write};
use crate::version::NEWEST;

/// Fields by JSON pointer, each with valid values in the form in which `inspect` returns them.
type Choices = Vec<(&'static str, Vec<Value>)>;

/// Generates request bodies with any combination of the fields.
fn bodies(choices: Choices) -> impl Strategy<Value = Value> {
    let fields: Vec<_> = choices
        .into_iter()
        .map(|(path, values)| proptest::option::of(proptest::sample::select(values)).prop_map(move |value| (path, value)))
        .collect();
    fields.prop_map(|fields| {
        let mut body = json!({});
        for (path, value) in fields {
            if let Some(value) = value {
                let keys = path.split('/').skip(1);
                *keys.fold(&mut body, |object, key| &mut object[key]) = value;
            }
        }
        body
    })
}

/// Checks that `shown` contains every value of `sent`.
fn check_contains(shown: &Value, sent: &Value, path: &str) {
    match (shown, sent) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().for_each(|(key, value)| check_contains(&shown[key], value, &format!("{path}/{key}")));
        }
        _ => assert_eq!(shown, sent, "{path}"),
    }
}

fn read<T>(body: &Value, schema: &'static Schema, read: impl Fn(JsonFields) -> Handled<T>) -> T {
    let result = JsonFields::new(body.clone(), schema).and_then(read);
    result.unwrap_or_else(|failure| panic!("{}: {body:#}", failure.0.message))
}

fn container_settings() -> Choices {
    vec![
        ("/Image", vec![json!("busybox")]),
        ("/Hostname", vec![json!("web")]),
        ("/Domainname", vec![json!("example.org")]),
        ("/User", vec![json!("1000:1000")]),
        ("/AttachStdin", vec![json!(true)]),
        ("/AttachStdout", vec![json!(true)]),
        ("/AttachStderr", vec![json!(true)]),
        ("/Tty", vec![json!(true)]),
        ("/OpenStdin", vec![json!(true)]),
        ("/StdinOnce", vec![json!(true)]),
        ("/Env", vec![json!(["A=1", "B", "C="])]),
        ("/Cmd", vec![json!(["sh", "-c", "exit 0"])]),
        ("/Entrypoint", vec![json!(["/init"])]),
        ("/Volumes", vec![json!({"/data": {}})]),
        ("/WorkingDir", vec![json!("/srv")]),
        ("/Labels", vec![json!({"tier": "front"})]),
        ("/StopSignal", vec![json!("SIGINT")]),
        ("/StopTimeout", vec![json!(0), json!(30)]),
        ("/ExposedPorts", vec![json!({"80/tcp": {}})]),
        ("/Healthcheck", vec![json!({"Test": ["CMD", "true"], "Interval": 1_000_000_000, "Retries": 2})]),
        ("/NetworkDisabled", vec![json!(true)]),
        ("/HostConfig/Binds", vec![json!(["/etc:/host:ro"])]),
        (
            "/HostConfig/Mounts",
            vec![
                json!([{"Type": "bind", "Source": "/srv", "Target": "/srv", "ReadOnly": true}]),
                json!([{
                    "Type": "volume", "Source": "v", "Target": "/v", "VolumeOptions": {"NoCopy": true, "Labels": {"a": "b"}}
                }]),
                json!([{"Type": "tmpfs", "Target": "/t", "TmpfsOptions": {"SizeBytes": 4096, "Mode": 448}}]),
                json!([{"Type": "tmpfs", "Target": "/t", "TmpfsOptions": {"Options": [["exec"], ["uid", "7"]]}}]),
                json!([{"Type": "volume", "Source": "v", "Target": "/v", "VolumeOptions": {"Subpath": "a/b"}}]),
                json!([{"Type": "image", "Source": "busybox", "Target": "/i", "ImageOptions": {"Subpath": "bin"}}]),
                json!([{
                    "Type": "bind", "Source": "/srv", "Target": "/srv", "ReadOnly": true, "BindOptions": {
                        "Propagation": "rslave", "NonRecursive": true, "ReadOnlyNonRecursive": true, "CreateMountpoint": true
                    }
                }]),
            ],
        ),
        ("/HostConfig/VolumeDriver", vec![json!("nfs")]),
        ("/HostConfig/LogConfig", vec![json!({"Type": "local", "Config": {"max-size": "1m"}})]),
        ("/HostConfig/NetworkMode", vec![json!("none"), json!("front")]),
        ("/HostConfig/PortBindings", vec![json!({"80/tcp": [{"HostIp": "", "HostPort": "8080"}]})]),
        ("/HostConfig/PublishAllPorts", vec![json!(true)]),
        ("/HostConfig/RestartPolicy", vec![json!({"Name": "on-failure", "MaximumRetryCount": 3})]),
        ("/HostConfig/AutoRemove", vec![json!(true)]),
        ("/HostConfig/ConsoleSize", vec![json!([24, 80])]),
        ("/HostConfig/CapAdd", vec![json!(["NET_ADMIN"])]),
        ("/HostConfig/CapDrop", vec![json!(["ALL"])]),
        ("/HostConfig/CgroupnsMode", vec![json!("private")]),
        ("/HostConfig/Dns", vec![json!(["192.0.2.1"])]),
        ("/HostConfig/DnsOptions", vec![json!(["ndots:1"])]),
        ("/HostConfig/DnsSearch", vec![json!(["example.org"])]),
        ("/HostConfig/ExtraHosts", vec![json!(["db:192.0.2.2"])]),
        ("/HostConfig/GroupAdd", vec![json!(["audio"])]),
        (
            "/HostConfig/IpcMode",
            vec![json!("private"), json!("shareable"), json!("none"), json!("host"), json!("container:db")],
        ),
        ("/HostConfig/PidMode", vec![json!("host"), json!("container:db")]),
        ("/HostConfig/UTSMode", vec![json!("host")]),
        ("/HostConfig/UsernsMode", vec![json!("host")]),
        ("/HostConfig/Links", vec![json!(["/db:/web/store"])]),
        ("/HostConfig/VolumesFrom", vec![json!(["db", "web:ro"])]),
        ("/HostConfig/Annotations", vec![json!({"a": "b"})]),
        ("/HostConfig/OomScoreAdj", vec![json!(-500)]),
        ("/HostConfig/Privileged", vec![json!(true)]),
        ("/HostConfig/ReadonlyRootfs", vec![json!(true)]),
        (
            "/HostConfig/SecurityOpt",
            vec![
                json!(["no-new-privileges", "seccomp=unconfined", "label=disable", "apparmor=unconfined", "writable-cgroups"]),
                json!(["writable-cgroups=false"]),
            ],
        ),
        ("/HostConfig/ShmSize", vec![json!(1 << 20)]),
        ("/HostConfig/Runtime", vec![json!("runc"), json!("crun")]),
        ("/HostConfig/Isolation", vec![json!("default")]),
        ("/HostConfig/CpuShares", vec![json!(512)]),
        ("/HostConfig/Memory", vec![json!(1 << 30)]),
        ("/HostConfig/MemorySwap", vec![json!(-1)]),
        ("/HostConfig/MemoryReservation", vec![json!(1 << 29)]),
        ("/HostConfig/OomKillDisable", vec![json!(true)]),
        ("/HostConfig/CpuPeriod", vec![json!(20_000)]),
        ("/HostConfig/CpuQuota", vec![json!(-1), json!(5000)]),
        ("/HostConfig/CpuRealtimePeriod", vec![json!(1_000_000)]),
        ("/HostConfig/CpuRealtimeRuntime", vec![json!(10_000)]),
        ("/HostConfig/CpusetCpus", vec![json!("0-1")]),
        ("/HostConfig/CpusetMems", vec![json!("0")]),
        ("/HostConfig/CgroupParent", vec![json!("/batch")]),
        ("/HostConfig/BlkioWeight", vec![json!(300)]),
        ("/HostConfig/BlkioWeightDevice", vec![json!([{"Path": "/dev/sda", "Weight": 200}])]),
        ("/HostConfig/BlkioDeviceReadBps", vec![json!([{"Path": "/dev/sda", "Rate": 1_048_576}])]),
        ("/HostConfig/BlkioDeviceWriteBps", vec![json!([{"Path": "/dev/sda", "Rate": 1_048_576}])]),
        ("/HostConfig/BlkioDeviceReadIOps", vec![json!([{"Path": "/dev/sda", "Rate": 100}])]),
        ("/HostConfig/BlkioDeviceWriteIOps", vec![json!([{"Path": "/dev/sda", "Rate": 100}])]),
        ("/HostConfig/MemorySwappiness", vec![json!(0), json!(60)]),
        ("/HostConfig/NanoCpus", vec![json!(500_000_000)]),
        ("/HostConfig/PidsLimit", vec![json!(100)]),
        ("/HostConfig/Ulimits", vec![json!([{"Name": "nofile", "Soft": 10, "Hard": 20}])]),
        (
            "/HostConfig/Devices",
            vec![json!([{"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/fuse", "CgroupPermissions": "rw"}])],
        ),
        (
            "/HostConfig/DeviceRequests",
            vec![json!([
                {"Driver": "cdi", "Count": 0, "DeviceIDs": ["a.org/b=c"], "Capabilities": null, "Options": null},
                {"Driver": "", "Count": -1, "DeviceIDs": null, "Capabilities": [["gpu"]], "Options": {"a": "b"}}
            ])],
        ),
        ("/HostConfig/DeviceCgroupRules", vec![json!(["c 42:* rmw"])]),
        ("/HostConfig/Sysctls", vec![json!({"net.ipv4.ip_forward": "1"})]),
        ("/HostConfig/Tmpfs", vec![json!({"/run": "size=1m"})]),
        ("/HostConfig/Init", vec![json!(true), json!(false)]),
        ("/HostConfig/MaskedPaths", vec![json!([]), json!(["/proc/kcore"])]),
        ("/HostConfig/ReadonlyPaths", vec![json!([]), json!(["/proc/sys"])]),
        (
            "/NetworkingConfig/EndpointsConfig/front",
            vec![
                json!({"Aliases": ["a"], "Links": ["db:store"], "MacAddress": "02:42:0a:01:00:07"}),
                json!({"IPAMConfig": {"IPv4Address": "10.1.0.7", "IPv6Address": "fd00::7"}, "Aliases": null}),
                json!({"IPAMConfig": {"LinkLocalIPs": ["169.254.7.7"]}, "DriverOpts": {"a": "b"}, "GwPriority": -7}),
            ],
        ),
    ]
}

/// Returns the output of `inspect` for a container that was created by the request.
fn inspect_container(request: CreateContainer) -> Value {
    let (config, host, networks) = (request.config, request.host, request.networks);
    let (id, name) = ("7".repeat(64), "web".to_owned());
    inspect_json::detail(&ContainerInfo { id, name, config, host, networks, ..ContainerInfo::default() })
}

/// Converts the output of `inspect` to a create request, as Watchtower and Portainer do.
fn create_body(inspected: &Value) -> Value {
    let mut body = inspected["Config"].clone();
    body["HostConfig"] = inspected["HostConfig"].clone();
    body["NetworkingConfig"] = json!({"EndpointsConfig": inspected["NetworkSettings"]["Networks"]});
    body
}

fn network_settings() -> Choices {
    vec![
        ("/Name", vec![json!("front")]),
        ("/Internal", vec![json!(true)]),
        ("/Attachable", vec![json!(true)]),
        ("/Labels", vec![json!({"tier": "front"})]),
        ("/Options", vec![json!({"com.docker.network.driver.mtu": "1400"})]),
        ("/IPAM/Options", vec![json!({"foo": "bar"})]),
        (
            "/IPAM/Config",
            vec![json!([{
                "Subnet": "10.1.0.0/16", "Gateway": "10.1.0.1", "IPRange": "10.1.2.0/24", "AuxiliaryAddresses": {"nas": "10.1.0.9"}
            }])],
        ),
    ]
}

/// Settings that only networks of a single host support.
fn host_network_settings() -> Choices {
    let mut all = network_settings();
    all.extend([
        ("/EnableIPv4", vec![json!(true), json!(false)]),
        ("/EnableIPv6", vec![json!(true), json!(false)]),
        ("/IPAM/Driver", vec![json!("null")]),
        (
            "/IPAM/Config",
            vec![json!([
                {"Subnet": "10.1.0.0/16"},
                {"Subnet": "fd00:1::/64", "IPRange": "fd00:1::7:0/112", "AuxiliaryAddresses": {"nas": "fd00:1::9"}},
                {"Subnet": "10.2.0.0/16", "Gateway": "10.2.0.9"}
            ])],
        ),
        (
            "/Options",
            vec![json!({
                "com.docker.network.bridge.gateway_mode_ipv4": "routed", "com.docker.network.host_ipv4": "192.0.2.7",
                "com.docker.network.advertise_addr_ms": "100", "any": "thing"
            })],
        ),
    ]);
    all
}

fn service_settings() -> Choices {
    let file = |kind: &str, name: &str| {
        let file = json!({"Name": name, "UID": "0", "GID": "7", "Mode": 292});
        json!([{(format!("{kind}ID")): FileId(7), (format!("{kind}Name")): "f", "File": file}])
    };
    let update = json!({
        "Parallelism": 0, "Delay": 7, "FailureAction": "continue", "Monitor": 9, "MaxFailureRatio": 0.1, "Order": "start-first"
    });
    vec![
        ("/Name", vec![json!("web")]),
        ("/Labels", vec![json!({"tier": "front"})]),
        (
            "/Mode",
            vec![
                json!({"Replicated": {"Replicas": 0}}),
                json!({"Global": {}}),
                json!({"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 5}}),
                json!({"GlobalJob": {}}),
            ],
        ),
        ("/TaskTemplate/ContainerSpec/Labels", vec![json!({"a": "b"})]),
        ("/TaskTemplate/ContainerSpec/Command", vec![json!(["/init"])]),
        ("/TaskTemplate/ContainerSpec/Args", vec![json!(["a b"])]),
        ("/TaskTemplate/ContainerSpec/Hostname", vec![json!("{{.Task.Name}}")]),
        ("/TaskTemplate/ContainerSpec/Env", vec![json!(["A=1", "B"])]),
        ("/TaskTemplate/ContainerSpec/Dir", vec![json!("/srv")]),
        ("/TaskTemplate/ContainerSpec/User", vec![json!("app")]),
        ("/TaskTemplate/ContainerSpec/Groups", vec![json!(["audio"])]),
        ("/TaskTemplate/ContainerSpec/TTY", vec![json!(true)]),
        ("/TaskTemplate/ContainerSpec/OpenStdin", vec![json!(true)]),
        ("/TaskTemplate/ContainerSpec/ReadOnly", vec![json!(true)]),
        ("/TaskTemplate/ContainerSpec/Mounts", vec![json!([{"Type": "volume", "Source": "v", "Target": "/v"}])]),
        ("/TaskTemplate/ContainerSpec/StopSignal", vec![json!("SIGINT")]),
        ("/TaskTemplate/ContainerSpec/StopGracePeriod", vec![json!(0), json!(7)]),
        ("/TaskTemplate/ContainerSpec/Healthcheck", vec![json!({"Test": ["NONE"]})]),
        ("/TaskTemplate/ContainerSpec/Hosts", vec![json!(["192.0.2.1 db"])]),
        ("/TaskTemplate/ContainerSpec/DNSConfig", vec![json!({"Nameservers": ["192.0.2.1"], "Search": ["example.org"]})]),
        ("/TaskTemplate/ContainerSpec/Secrets", vec![file("Secret", "key")]),
        ("/TaskTemplate/ContainerSpec/Configs", vec![file("Config", "/etc/app.conf")]),
        ("/TaskTemplate/ContainerSpec/Sysctls", vec![json!({"net.ipv4.ip_forward": "1"})]),
        ("/TaskTemplate/ContainerSpec/CapabilityAdd", vec![json!(["CAP_NET_ADMIN"])]),
        ("/TaskTemplate/ContainerSpec/CapabilityDrop", vec![json!(["ALL"])]),
        ("/TaskTemplate/ContainerSpec/Ulimits", vec![json!([{"Name": "nofile", "Soft": 10, "Hard": 20}])]),
        ("/TaskTemplate/ContainerSpec/Init", vec![json!(true), json!(false)]),
        ("/TaskTemplate/ContainerSpec/OomScoreAdj", vec![json!(500)]),
        (
            "/TaskTemplate/ContainerSpec/Privileges",
            vec![json!({"NoNewPrivileges": true, "Seccomp": {"Mode": "unconfined"}, "SELinuxContext": {"Disable": true}})],
        ),
        ("/TaskTemplate/Resources/Limits", vec![json!({"NanoCPUs": 500_000_000, "MemoryBytes": 1 << 30, "Pids": 100})]),
        ("/TaskTemplate/Resources/SwapBytes", vec![json!(-1), json!(1 << 20)]),
        ("/TaskTemplate/Resources/MemorySwappiness", vec![json!(0), json!(60)]),
        (
            "/TaskTemplate/Resources/Reservations",
            vec![json!({"MemoryBytes": 1 << 30, "GenericResources": [{"DiscreteResourceSpec": {"Kind": "gpu", "Value": 2}}]})],
        ),
        (
            "/TaskTemplate/RestartPolicy",
            vec![json!({"Condition": "on-failure", "Delay": 0, "MaxAttempts": 3, "Window": 0}), json!({"Window": 7})],
        ),
        (
            "/TaskTemplate/Placement",
            vec![json!({
                "Constraints": ["node.role==worker"], "Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.rack"}}],
                "MaxReplicas": 2, "Platforms": [{"Architecture": "amd64", "OS": "linux"}]
            })],
        ),
        ("/TaskTemplate/ForceUpdate", vec![json!(3)]),
        ("/TaskTemplate/LogDriver", vec![json!({"Name": "local", "Options": {"max-size": "1m"}})]),
        ("/UpdateConfig", vec![update.clone()]),
        ("/RollbackConfig", vec![update]),
        (
            "/EndpointSpec",
            vec![
                json!({"Mode": "dnsrr"}),
                json!({
                    "Mode": "vip",
                    "Ports": [{"Name": "web", "Protocol": "udp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "host"}]
                }),
            ],
        ),
    ]
}

/// Reads a service spec, with numbers as the names of its networks.
fn service(fields: JsonFields) -> Handled<ServiceSpec> {
    let (mut spec, networks) = spec_read::service(fields)?;
    spec_read::attach(&mut spec, networks, |name| Ok(name.parse().expect("network ID")))?;
    Ok(spec)
}

proptest! {
    #[test]
    fn container_can_be_created_again_from_inspect(sent in bodies(container_settings())) {
        let create = |body: &Value| inspect_container(read(body, &schema::CONTAINER_CREATE, |f| create_json::read(f, NEWEST)));
        let shown = create(&sent);
        let body = create_body(&shown);
        check_contains(&body, &sent, "");
        prop_assert_eq!(create(&body), shown);
    }

    #[test]
    fn network_can_be_created_again_from_inspect(sent in bodies(host_network_settings())) {
        prop_assume!(sent["Name"].is_string());
        let create = |body: &Value| -> LocalNetworkInfo {
            let mut made = read(body, &schema::NETWORK_CREATE, |f| network_create::read(f).and_then(network_create::host_network));
            // The engine chooses the address families if the request does not.
            made.addressing.ipv4.get_or_insert(true);
            made.addressing.ipv6.get_or_insert(false);
            made
        };
        let network = create(&sent);
        let shown = networks::local(&network, &[]);
        check_contains(&shown, &sent, "");
        prop_assert_eq!(create(&shown), network);
    }

    #[test]
    fn overlay_network_can_be_created_again_from_inspect(mut sent in bodies(network_settings())) {
        prop_assume!(sent["Name"].is_string());
        sent["Driver"] = json!("overlay");
        let create = |body: &Value| -> NetworkSpec {
            read(body, &schema::NETWORK_CREATE, |f| network_create::read(f).and_then(network_create::swarm_spec))
        };
        let spec = create(&sent);
        let subnet: Ipv4Net = spec.subnet.unwrap_or_else(|| "10.0.1.0/24".parse().expect("subnet"));
        let gateway = spec.gateway.unwrap_or([10, 0, 1, 1].into());
        let network = Network { subnet, gateway, vni: 4097, ..Network::node_local(NetworkId(7), spec.clone()) };
        let shown = networks::swarm(&network, &[]);
        check_contains(&shown, &sent, "");
        let again = create(&shown);
        prop_assert_eq!(again, NetworkSpec { subnet: Some(subnet), gateway: Some(gateway), ..spec });
    }

    #[test]
    fn service_can_be_updated_from_inspect(mut sent in bodies(service_settings())) {
        sent["TaskTemplate"]["ContainerSpec"]["Image"] = json!("busybox");
        sent["TaskTemplate"]["Networks"] = json!([{"Target": NetworkId(9), "Aliases": ["a"]}, {"Target": NetworkId(7), "DriverOpts": {"a": "b"}}]);
        let spec = read(&sent, &schema::SERVICE_SPEC, service);
        let shown = spec_write::service(&spec, false);
        check_contains(&shown, &sent, "");
        prop_assert_eq!(read(&shown, &schema::SERVICE_SPEC, service), spec);
    }
}

#[test]
fn overlay_network_shows_all_subnets_with_their_ranges() {
    let auxiliary = json!({"router": "10.1.0.5"});
    let first =
        json!({"Subnet": "10.1.0.0/24", "Gateway": "10.1.0.9", "IPRange": "10.1.0.64/26", "AuxiliaryAddresses": auxiliary});
    let second = json!({"Subnet": "10.2.0.0/25", "Gateway": "10.2.0.9", "IPRange": "10.2.0.64/26"});
    let auxiliary = json!({"router": "fd00:5::7"});
    let six =
        json!({"Subnet": "fd00:5::/64", "Gateway": "fd00:5::9", "IPRange": "fd00:5::500/120", "AuxiliaryAddresses": auxiliary});
    for (other, ipv6) in [(second, false), (six, true)] {
        let sent = json!({"Name": "n", "Driver": "overlay", "EnableIPv6": ipv6, "IPAM": {"Config": [first, other]}});
        let create = |body: &Value| -> NetworkSpec {
            read(body, &schema::NETWORK_CREATE, |f| network_create::read(f).and_then(network_create::swarm_spec))
        };
        let spec = create(&sent);
        let (subnet, gateway) = spec.subnet.zip(spec.gateway).expect("given");
        let v6 = spec.subnet6.zip(spec.gateway6).map(|(subnet, gateway)| V6Range { subnet, gateway });
        let network = Network { subnet, gateway, vni: 4097, v6, ..Network::node_local(NetworkId(7), spec.clone()) };
        let shown = networks::swarm(&network, &[]);
        check_contains(&shown, &sent, "");
        assert_eq!(create(&shown), spec);
    }
}

#[test]
fn volume_can_be_created_again_from_inspect() {
    let sent = json!({"Name": "data", "Driver": "nfs", "Labels": {"a": "b"}, "DriverOpts": {"share": "/srv"}});
    let volume = read(&sent, &schema::VOLUME_CREATE, volumes::read);
    let name = volume.name;
    let driver = volume.driver;
    let labels = volume.labels;
    let options = volume.options;
    let mut shown = volumes::shown(&VolumeInfo { name, driver, labels, options, ..VolumeInfo::default() });
    shown["DriverOpts"] = shown["Options"].take();
    check_contains(&shown, &sent, "");
    let again = read(&shown, &schema::VOLUME_CREATE, volumes::read);
    assert_eq!((again.name.as_str(), again.driver.as_str(), again.options.len()), ("data", "nfs", 1));
}

#[test]
fn secrets_and_configs_can_be_updated_from_inspect() {
    let driver = json!({"Name": "vault", "Options": {"path": "a"}});
    for (kind, sent) in [
        (FileKind::Secret, json!({"Name": "s", "Labels": {"a": "b"}, "Driver": driver})),
        (FileKind::Config, json!({"Name": "c", "Labels": {}, "Data": "aGk=", "Templating": {"Name": "golang"}})),
    ] {
        let spec = read(&sent, &schema::FILE_SPEC, |f| files::read(kind, f));
        let file = StoredFile { id: FileId(7), meta: Meta::default(), spec };
        let shown = files::shown(&file)["Spec"].take();
        check_contains(&shown, &sent, "");
        assert_eq!(read(&shown, &schema::FILE_SPEC, |f| files::read(kind, f)), file.spec);
    }
}

#[test]
fn node_and_swarm_can_be_updated_from_inspect() {
    let sent = json!({"Name": "n", "Labels": {"rack": "1"}, "Role": "manager", "Availability": "drain"});
    assert_eq!(nodes::spec_json(&read(&sent, &schema::NODE_SPEC, nodes::read)), sent);
    let sent = json!({
        "Name": "default", "Labels": {"a": "b"}, "Orchestration": {"TaskHistoryRetentionLimit": 3},
        "Raft": {"SnapshotInterval": 500, "KeepOldSnapshots": 2}, "Dispatcher": {"HeartbeatPeriod": 7_000_000_000_u64},
        "CAConfig": {"NodeCertExpiry": 3_600_000_000_000_u64, "ForceRotate": 1}, "EncryptionConfig": {"AutoLockManagers": true}
    });
    let update = |body: &Value| read(body, &schema::SWARM_SPEC, |f| membership::spec(f, ClusterSpec::default()));
    let shown = membership::spec_json(&update(&sent));
    check_contains(&shown, &sent, "");
    assert_eq!(membership::spec_json(&update(&shown)), shown);
}
