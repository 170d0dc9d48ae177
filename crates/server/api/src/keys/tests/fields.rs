//! Each field and label is either harmless, or has a value with which a key reaches for something foreign and is refused.

use skep_types::host_access;

use super::*;
use crate::body::JsonBody;
use crate::host::{create_json, files, network_create};
use crate::schema::{CONTAINER_CREATE, FILE_SPEC, NETWORK_CREATE, SERVICE_SPEC, Schema};
use crate::swarm::settings_json;
use crate::version::NEWEST;

/// Returns the paths of all fields.
fn fields(schema: &Schema, before: &str) -> Vec<String> {
    let own = schema.supported.split_whitespace().map(|name| format!("{before}{name}"));
    own.chain(schema.objects.iter().flat_map(|(name, inner)| fields(inner, &format!("{before}{name}.")))).collect()
}

/// Fails for a field without a decision, and for a decision without a field. A name that ends with a dot stands for all fields of an object.
#[track_caller]
fn assert_decided(all: &[String], harmless: &str, guarded: &[(&str, Value)]) {
    let decided: Vec<&str> =
        harmless.split_whitespace().chain(guarded.iter().flat_map(|(names, _)| names.split_whitespace())).collect();
    let covers = |name: &str, field: &str| if name.ends_with('.') { field.starts_with(name) } else { field == name };
    let missing: Vec<_> = all.iter().filter(|field| !decided.iter().any(|name| covers(name, field))).collect();
    let unknown: Vec<_> = decided.iter().filter(|name| !all.iter().any(|field| covers(name, field))).collect();
    assert!(missing.is_empty() && unknown.is_empty(), "without a decision: {missing:?}; without a field: {unknown:?}");
}

/// Settings of a container that reach its host, as fields of `HostConfig`.
fn reaching_the_host() -> Vec<(&'static str, Value)> {
    let limit = json!([{"Path": "/dev/sda", "Rate": 1}]);
    vec![
        ("Annotations", json!({"a": "b"})),
        ("BlkioDeviceReadBps", limit.clone()),
        ("BlkioDeviceReadIOps", limit.clone()),
        ("BlkioDeviceWriteBps", limit.clone()),
        ("BlkioDeviceWriteIOps", limit),
        ("BlkioWeightDevice", json!([{"Path": "/dev/sda", "Weight": 10}])),
        ("CgroupParent", json!("/")),
        ("CgroupnsMode", json!("host")),
        ("CpuRealtimeRuntime", json!(1000)),
        ("DeviceCgroupRules", json!(["b 8:0 rwm"])),
        ("DeviceRequests", json!([{"Driver": "cdi", "DeviceIDs": ["a/b=c"]}])),
        ("Devices", json!([{"PathOnHost": "/dev/sda", "PathInContainer": "/dev/sda", "CgroupPermissions": "rwm"}])),
        ("IpcMode", json!("host")),
        ("OomKillDisable", json!(true)),
        ("PidMode", json!("host")),
        ("Privileged", json!(true)),
        ("Runtime", json!("other")),
        ("SecurityOpt", json!(["seccomp=unconfined"])),
        ("UTSMode", json!("host")),
        ("UsernsMode", json!("host")),
    ]
}

#[track_caller]
fn assert_refused(guarded: &[(&str, Value)], to_patch: impl Fn(&str, &Value) -> Value) {
    let swarm = Swarm::new();
    for (name, value) in guarded {
        for stack in ["shop", "shop-pr-1"] {
            assert_eq!(swarm.check(stack, &json!({})), Ok(()));
            assert!(!swarm.allows(stack, &to_patch(name, value)), "{stack} may use {name}: {value}");
        }
    }
}

#[test]
fn each_field_of_a_service_has_a_decision() {
    let all = fields(&SERVICE_SPEC, "");
    let start = "TaskTemplate.ContainerSpec.";
    let outer = [
        ("Name", json!({"Name": "blog_web"})),
        ("Name", json!({"Name": "blog_new"})),
        ("Labels", json!({"Labels": {STACK_LABEL: "blog"}})),
        ("Labels", json!({"Labels": {"com.skep.run.stack": "blog"}})),
        ("EndpointSpec.Ports.PublishedPort", json!({"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 2377}]}})),
        ("Networks.Target Networks.Aliases", json!({"Networks": [{"Target": "blog_net"}]})),
        (
            "TaskTemplate.Networks.Target TaskTemplate.Networks.Aliases",
            json!({"TaskTemplate": {"Networks": [{"Target": "host"}]}}),
        ),
        ("TaskTemplate.Networks.Target", json!({"TaskTemplate": {"Networks": [{"Target": "bridge"}]}})),
        ("TaskTemplate.LogDriver.Name", json!({"TaskTemplate": {"LogDriver": {"Name": "syslog"}}})),
        (
            "TaskTemplate.LogDriver.Options",
            json!({"TaskTemplate": {"LogDriver": {"Options": {"syslog-address": "unix:///run/skep/docker.sock"}}}}),
        ),
    ];
    let harmless = "EndpointSpec.Mode EndpointSpec.Ports.HostIP EndpointSpec.Ports.Name EndpointSpec.Ports.Protocol \
        EndpointSpec.Ports.PublishMode EndpointSpec.Ports.TargetPort Mode. Networks.DriverOpts RollbackConfig. UpdateConfig. \
        TaskTemplate.ForceUpdate TaskTemplate.Runtime TaskTemplate.Networks.DriverOpts TaskTemplate.Placement. \
        TaskTemplate.Resources. TaskTemplate.RestartPolicy.";
    assert_decided(&Vec::from_iter(all.iter().filter(|field| !field.starts_with(start)).cloned()), harmless, &outer);
    assert_refused(&outer, |_, patch| patch.clone());

    let mount = |fields: Value| {
        let mut mount = json!({"Type": "volume", "Target": "/mnt"});
        merge(&mut mount, &fields);
        json!({"Mounts": [mount]})
    };
    let file = |kind: &str, id: u128, name: &str| {
        let target = json!({"Name": "f", "UID": "0", "GID": "0", "Mode": 256});
        json!({format!("{kind}s"): [{format!("{kind}ID"): FileId(id).to_string(), format!("{kind}Name"): name, "File": target}]})
    };
    let inner = [
        ("Image", json!({"Image": "blog-web:latest"})),
        ("Image", json!({"Image": "3f"})),
        ("Image", json!({"Image": "host:", "Command": ["/bin/sh"]})),
        ("CapabilityAdd", json!({"CapabilityAdd": ["SYS_ADMIN"]})),
        ("HostConfig", json!({"HostConfig": {"Privileged": true}})),
        ("OomScoreAdj", json!({"OomScoreAdj": -1000})),
        ("Sysctls", json!({"Sysctls": {"kernel.core_pattern": "|/x"}})),
        ("Secrets.SecretName", file("Secret", 9, "blog_file")),
        ("Secrets.SecretID", file("Secret", 101, "shop_new")),
        ("Configs.ConfigName", file("Config", 9, "blog_file")),
        ("Configs.ConfigID", file("Config", 201, "shop_new")),
        ("Mounts.Source", mount(json!({"Source": "blog_db"}))),
        ("Mounts.Source", mount(json!({"Source": "{{.Service.Name}}"}))),
        ("Mounts.Type Mounts.BindOptions.", mount(json!({"Type": "bind", "Source": "/"}))),
        ("Mounts.Type", mount(json!({"Type": "image", "Source": "blog-web"}))),
        ("Mounts.TmpfsOptions.Options", mount(json!({"Type": "tmpfs", "TmpfsOptions": {"Options": [["bind"]]}}))),
        ("Mounts.VolumeOptions.Labels", mount(json!({"VolumeOptions": {"Labels": {"com.skep.directory": "/"}}}))),
        ("Mounts.VolumeOptions.Labels", mount(json!({"VolumeOptions": {"Labels": {"com.skep.swarm-host": ""}}}))),
        ("Mounts.VolumeOptions.Labels", mount(json!({"VolumeOptions": {"Labels": {"com.skep.preview": "blog-pr-1"}}}))),
        ("Mounts.VolumeOptions.DriverConfig.Name", mount(json!({"VolumeOptions": {"DriverConfig": {"Name": "plugin"}}}))),
        (
            "Mounts.VolumeOptions.DriverConfig.Options",
            mount(json!({"VolumeOptions": {"DriverConfig": {"Options": {"type": "none", "o": "bind", "device": "/"}}}})),
        ),
        ("Privileges.AppArmor.Mode", json!({"Privileges": {"AppArmor": {"Mode": "disabled"}}})),
        ("Privileges.Seccomp.", json!({"Privileges": {"Seccomp": {"Mode": "unconfined"}}})),
        ("Privileges.SELinuxContext.", json!({"Privileges": {"SELinuxContext": {"Disable": true}}})),
    ];
    let harmless = "Args CapabilityDrop Command Dir Env Groups Hostname Hosts Init Isolation Labels OpenStdin ReadOnly StopGracePeriod \
        StopSignal TTY User Configs.File. Secrets.File. DNSConfig. Healthcheck. Ulimits. Mounts.ReadOnly Mounts.Target \
        Mounts.ImageOptions.Subpath Mounts.TmpfsOptions.Mode Mounts.TmpfsOptions.SizeBytes Mounts.VolumeOptions.NoCopy \
        Mounts.VolumeOptions.Subpath Privileges.NoNewPrivileges";
    assert_decided(
        &Vec::from_iter(all.iter().filter_map(|field| field.strip_prefix(start)).map(str::to_owned)),
        harmless,
        &inner,
    );
    assert_refused(&inner, |_, fields| container(fields));

    let hook = json!([{"Cmd": ["sh"], "Privileged": true}]);
    let mut own = reaching_the_host();
    own.extend([("PostStart", hook.clone()), ("PreStop", hook)]);
    own.extend(["NetworkMode", "IpcMode", "PidMode"].map(|mode| (mode, json!("service:blog_web"))));
    let harmless = "BlkioWeight CpuPeriod CpuQuota CpuRealtimePeriod CpuShares CpusetCpus Domainname ShmSize";
    assert_decided(&settings_json::FIELDS.map(str::to_owned), harmless, &own);
    assert_refused(&own, |name, value| container(&json!({"HostConfig": {name: value}})));
}

#[test]
fn each_label_has_a_decision() {
    let host = |label: &str, value: &str| json!({"skep.host": "pr-1.new.example.com", "skep.host.port": "80", label: value});
    let guarded = [
        ("skep.backup.to", json!({"skep.backup.to": "/etc"})),
        ("skep.backup.secret", json!({"skep.backup.secret": "blog_file"})),
        ("skep.group", json!({"skep.group": "blog_web"})),
        ("skep.host", host("skep.host", "other.test")),
        ("skep.host.auth", host("skep.host.auth", "blog_file")),
        ("skep.host.auth", host("skep.host.auth", "http://blog_web:80/private")),
        ("skep.host.certificate", host("skep.host.certificate", "blog_file")),
        ("skep.host.pause", host("skep.host.pause", "blog_file")),
        (
            "skep.scale.value",
            json!({"skep.scale.max": "2", "skep.scale.each": "1", "skep.scale.value": "http://127.0.0.1:2375/"}),
        ),
        ("skep.userns", json!({"skep.userns": "host"})),
    ];
    let after = [("skep.schedule.after", json!({"skep.schedule.after": "blog_web"}))];
    let harmless = "skep.backup skep.backup.dump skep.backup.lock skep.backup.zone skep.drain skep.expires skep.host.allow \
        skep.host.auth.headers skep.host.log skep.host.plain skep.host.port skep.host.protocol skep.host.redirect skep.host.sticky \
        skep.host.strip skep.host.timeout skep.mesh.prefer skep.proof skep.rebalance skep.restart.backoff \
        skep.scale.accepts skep.scale.connections \
        skep.scale.cpu skep.scale.each skep.scale.hold skep.scale.idle skep.scale.max skep.scale.memory skep.scale.min skep.scale.mode \
        skep.schedule skep.schedule.late skep.schedule.overlap skep.schedule.pause skep.schedule.spread skep.schedule.timeout \
        skep.schedule.zone skep.stop.last skep.update.deadline skep.volume.before skep.volume.copies skep.volume.freeze \
        skep.volume.interval skep.volume.max-age skep.volume.shared skep.volume.sync skep.volume.wait com.skep.shared-paths skep.address";
    let all = Vec::from_iter(skep_options::table::LABELS.iter().map(|label| label.name.to_owned()));
    // `key_shortens_no_retention` has its cases.
    let keep = [("skep.backup.keep", json!({}))];
    assert_decided(&all, harmless, &[&guarded[..], &after, &keep].concat());
    assert_refused(&guarded, |_, labels| json!({"Labels": labels}));
    assert_refused(&after, |_, labels| json!({"Labels": labels, "Mode": {"ReplicatedJob": {}}}));
    assert!(Swarm::new().allows("shop-pr-1", &json!({"Labels": host("skep.host.pause", "shop-pr-1_file")})));

    let router = |rule: &str| json!({"traefik.enable": "true", "traefik.http.routers.r.rule": rule, "traefik.http.services.r.loadbalancer.server.port": "80"});
    let middleware = json!({"Traefik.http.middlewares.Login.basicauth.users": "a:b"});
    let traefik = [router("Host(`other.test`)"), router("PathPrefix(`/`)"), middleware].map(|labels| ("traefik", labels));
    assert_refused(&traefik, |_, labels| json!({"Labels": labels}));
    assert_eq!(Swarm::new().check("shop", &json!({"Labels": router("Host(`new.example.com`)")})), Ok(()));
}

#[test]
fn each_field_of_a_network_secret_or_config_has_a_decision() {
    let swarm = Swarm::new();
    let body = |more: Value, patch: &Value| {
        let mut body = json!({"Name": "shop_new", "Labels": labels("shop")});
        [&more, patch].into_iter().for_each(|patch| merge(&mut body, patch));
        JsonBody::from(body)
    };
    let allows_network = |patch: &Value| {
        let draft = body(json!({"Driver": "overlay"}), patch).fields(&NETWORK_CREATE).and_then(network_create::read);
        draft.and_then(network_create::swarm_spec).is_ok_and(|spec| swarm.rules("shop").check_network(&spec).is_ok())
    };
    let common = [("Name", json!({"Name": "blog_new"})), ("Labels", json!({"Labels": {STACK_LABEL: "blog"}}))];
    let of_network = [
        ("Labels", json!({"Labels": {"com.skep.swarm-host": ""}})),
        ("Driver Scope ConfigOnly", json!({"Driver": "macvlan", "Scope": "swarm"})),
        ("ConfigFrom.Network", json!({"Driver": "macvlan", "Scope": "swarm", "ConfigFrom": {"Network": "lan"}})),
        ("Ingress", json!({"Ingress": true})),
        ("IPAM.Driver", json!({"IPAM": {"Driver": "plugin"}})),
        ("IPAM.Options", json!({"IPAM": {"Options": {"a": "b"}}})),
    ];
    let guarded = [&common[..], &of_network].concat();
    assert_decided(&fields(&NETWORK_CREATE, ""), "Attachable EnableIPv4 EnableIPv6 Internal IPAM.Config. Options", &guarded);
    assert!(allows_network(&json!({})));
    guarded.iter().for_each(|(_, patch)| assert!(!allows_network(patch), "{patch}"));

    let allows_secret = |patch: &Value| {
        let spec =
            body(json!({"Data": "eA=="}), patch).fields(&FILE_SPEC).and_then(|fields| files::read(FileKind::Secret, fields));
        swarm.rules("shop").check_file(&spec.expect("a spec")).is_ok()
    };
    let guarded = [&common[..], &[("Driver.", json!({"Data": null, "Driver": {"Name": "vault"}}))]].concat();
    assert_decided(&fields(&FILE_SPEC, ""), "Data Templating.", &guarded);
    assert!(allows_secret(&json!({})));
    guarded.iter().for_each(|(_, patch)| assert!(!allows_secret(patch), "{patch}"));
}

/// The swarm socket and keys ask the same function.
#[test]
fn each_setting_of_a_container_has_a_decision() {
    let mut guarded = reaching_the_host();
    guarded.extend([
        ("Binds", json!(["/:/mnt"])),
        ("CapAdd", json!(["SYS_ADMIN"])),
        ("LogConfig", json!({"Type": "syslog"})),
        ("MaskedPaths", json!([])),
        ("Mounts", json!([{"Type": "bind", "Source": "/", "Target": "/mnt"}])),
        ("NetworkMode", json!("host")),
        ("OomScoreAdj", json!(-1)),
        ("ReadonlyPaths", json!([])),
        ("Sysctls", json!({"kernel.core_pattern": "x"})),
        ("Tmpfs", json!({"/mnt": "bind"})),
        ("VolumeDriver", json!("plugin")),
    ]);
    // The socket finds only its own containers, and checks ports against those of the swarm.
    let harmless = "Links VolumesFrom PortBindings PublishAllPorts AutoRemove BlkioWeight CapDrop ConsoleSize CpuPeriod CpuQuota \
        CpuRealtimePeriod CpuShares CpusetCpus CpusetMems Dns DnsOptions DnsSearch ExtraHosts GroupAdd Init Isolation Memory MemoryReservation \
        MemorySwap MemorySwappiness NanoCpus PidsLimit ReadonlyRootfs RestartPolicy ShmSize Ulimits";
    let all = fields(&CONTAINER_CREATE, "");
    let settings = all.iter().filter_map(|field| field.strip_prefix("HostConfig.")?.split('.').next());
    assert_decided(&Vec::from_iter(settings.map(str::to_owned)), harmless, &guarded);
    for (name, value) in guarded {
        let body = JsonBody::from(json!({"Image": "web", "HostConfig": {name: value}})).fields(&CONTAINER_CREATE);
        let request =
            body.and_then(|fields| create_json::read(fields, NEWEST)).unwrap_or_else(|error| panic!("{name}: {error:?}"));
        assert!(!host_access::of_container("web", &request.host).is_empty(), "{name}");
    }
}
