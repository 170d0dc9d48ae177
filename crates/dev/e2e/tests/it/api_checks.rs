//! Statuses and texts of Docker that depend on the state of containers, and the behaviour of old API versions.

use serde_json::{Value, json};
use skep_e2e::testbed::Testbed;

const HOST: &str = "manager";

fn get(bed: &Testbed, path: &str) -> Value {
    bed.api(HOST, "GET", path, None).unwrap_or_else(|e| panic!("{path}: {e}"))
}

/// Creates a container that sleeps. `api` is the prefix of the path.
fn create(bed: &Testbed, api: &str, name: &str, host: &Value) {
    let body = json!({"Image": "busybox", "Cmd": ["sleep", "600"], "StopTimeout": 0, "HostConfig": host});
    bed.api(HOST, "POST", &format!("{api}/containers/create?name={name}"), Some(&body)).expect(name);
}

#[test]
fn refusals_have_the_status_and_text_of_docker() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |line: &str| bed.d(HOST, line).ok();
    for (name, host) in [
        ("db", json!({})),
        ("app", json!({"Links": ["db:/sql"], "VolumesFrom": ["db:cached"], "AutoRemove": true})),
        ("paused", json!({"NetworkMode": "host"})),
        ("alone", json!({"NetworkMode": "none"})),
        ("stopped", json!({})),
        ("pid", json!({"PidMode": "container:stopped"})),
        ("ipc", json!({"IpcMode": "container:stopped"})),
        ("net", json!({"NetworkMode": "container:nosuch"})),
        (
            "part",
            json!({"Mounts": [{"Type": "volume", "Source": "vol", "Target": "/v", "VolumeOptions": {"Subpath": "none"}}]}),
        ),
    ] {
        create(&bed, "", name, &host);
    }
    d("start db app paused alone");
    d("pause paused");
    d("network create other");
    let joining = |container: &str, endpoint: Value| json!({"Container": container, "EndpointConfig": endpoint});
    let name = json!({"DriverOpts": {"com.docker.network.endpoint.ifname": "eth0"}});
    let volumes = json!({"Image": "busybox", "Cmd": ["true"], "HostConfig": {"VolumesFrom": ["db:bar"]}});
    let init = |key: &str, value: Value| json!({"ListenAddr": "0.0.0.0:2377", key: value});
    for (path, body, status, text) in [
        ("containers/create", volumes, 400, "invalid mode: bar"),
        ("containers/pid/start", json!({}), 500, "failed to join PID namespace: container"),
        ("containers/ipc/start", json!({}), 500, "failed to join IPC namespace: container"),
        ("containers/net/start", json!({}), 500, "joining network namespace of container: No such container: nosuch"),
        ("containers/part/start", json!({}), 500, "/none: no such file or directory"),
        ("containers/stopped/start", json!({"Binds": ["/a:/a"]}), 400, "starting container with non-empty request body"),
        ("containers/stopped/start?checkpoint=a", json!({}), 501, "from the checkpoint a"),
        ("containers/paused/exec", json!({"Cmd": ["true"]}), 409, "Container paused is paused, unpause the container"),
        ("containers/app/update", json!({"RestartPolicy": {"Name": "always"}}), 409, "Cannot update container"),
        ("networks/host/connect", joining("db", json!({"Aliases": ["x"]})), 400, "network-scoped aliases are only supported"),
        ("networks/host/connect", joining("db", json!({})), 400, "container must be created in host network mode"),
        ("networks/host/disconnect", json!({"Container": "paused"}), 400, "container was created in host network mode"),
        ("networks/other/connect", joining("paused", json!({})), 400, "container sharing network namespace"),
        ("networks/other/connect", joining("db", name), 400, "error renaming interface to \"eth0\": file exists"),
        ("networks/create", json!({"Name": "in", "Ingress": true}), 403, "Ingress network can only be global scope network"),
        ("images/create?fromSrc=%252Fdata%252Ffile.tar", json!({}), 400, "parse \"http://%2Fdata%2Ffile.tar\""),
        ("swarm/init", init("AdvertiseAddr", json!("nosuch")), 400, "advertise address must be a non-zero IP address"),
        ("swarm/init", init("DataPathPort", json!(80)), 400, "Datapath port number is not in valid range"),
    ] {
        let refusal = bed.refused(HOST, "POST", &format!("/{path}"), Some(&body));
        assert!(refusal.0 == status && refusal.1.contains(text) && !refusal.1.contains("os error"), "{path}: {refusal:?}");
    }
    bed.d(HOST, "rm paused").fails("container is paused and must be unpaused first");
    d("unpause paused");

    d("rename app app2");
    assert_eq!(get(&bed, "/containers/app2/sql/json")["Name"], "/db");
    d("network disconnect none alone");
    d("network connect other alone");
    assert!(d("exec alone ip route").contains("default via"));
    bed.api(HOST, "POST", "/containers/alone/stop?t=&signal=", None).expect("empty values count as absent");
}

#[test]
fn old_api_versions_keep_their_behaviour() {
    if let Some(why) = skep_e2e::missing() {
        return skep_testkit::skip(why);
    }
    let Some(busybox) = skep_testkit::images::busybox() else { return };
    let bed = Testbed::bare(1, &["--default-cgroupns-mode=private".to_owned()]);
    bed.load(skep_testkit::images::archive(&busybox, "busybox:latest"));
    let setting = |name: &str, key: &str| get(&bed, &format!("/containers/{name}/json"))["HostConfig"][key].clone();
    let of_host = if get(&bed, "/info")["CgroupVersion"] == "1" { "host" } else { "private" };
    for (api, name, is_privileged, mode) in
        [("/v1.40", "old", false, of_host), ("/v1.41", "new", false, "private"), ("", "privileged", true, of_host)]
    {
        create(&bed, api, name, &json!({"Privileged": is_privileged, "PidsLimit": 50}));
        assert_eq!(setting(name, "CgroupnsMode"), mode, "{name}");
    }
    for (api, sent, warns, limit) in [("/v1.24", 0, false, 50), ("/v1.39", 60, true, 50), ("/v1.40", 60, false, 60)] {
        let answer = bed.api(HOST, "POST", &format!("{api}/containers/old/update"), Some(&json!({"PidsLimit": sent})));
        assert_eq!((answer.expect(api)["Warnings"].is_array(), setting("old", "PidsLimit")), (warns, json!(limit)), "{api}");
    }
    for (path, field, [with, without]) in [
        ("containers/json?all=1", "/0/ImageManifestDescriptor", [48, 47]),
        ("images/json", "/0/VirtualSize", [43, 44]),
        ("images/json?filter=nosuch", "/0", [41, 40]),
        ("system/df", "/Images/0/VirtualSize", [43, 44]),
        ("info", "/CDISpecDirs", [44, 43]),
        ("info", "/RuncCommit/Expected", [48, 49]),
    ] {
        let has = |minor: u32| get(&bed, &format!("/v1.{minor}/{path}")).pointer(field).is_some();
        assert_eq!((has(with), has(without)), (true, false), "{field} of {path}");
    }
}

#[test]
fn oom_event_arrives_while_the_container_runs() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |line: &str| bed.d(HOST, line).ok();
    let events = |name: &str| {
        let until = skep_types::clock::now().rfc3339();
        d(&format!("events --since 0 --until {until} --filter event=oom --filter container={name}")).lines().count()
    };
    d("run -d --name box -m 16m --memory-swap 16m busybox sleep 600");
    assert_eq!(bed.d(HOST, "exec box dd if=/dev/zero of=/dev/null bs=64M count=1").code, 137);
    skep_e2e::wait("the event", || skep_e2e::that(events("box") > 0, "none"));
    assert_eq!(d("inspect -f {{.State.Running}},{{.State.OOMKilled}} box"), "true,true");
    // The kernel also signals the removal of a cgroup.
    d("run --name calm -m 16m busybox sleep 0.2");
    assert_eq!(events("calm"), 0);
}
