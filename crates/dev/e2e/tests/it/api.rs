//! The Engine API with the requests of tools other than Docker's own client: dockerode, docker-py, Watchtower and Testcontainers.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};
use skep_e2e::testbed::{LONG, Testbed};

const HOST: &str = "manager";

/// Calls the API and returns the response. Panics with its text if it is an error.
fn call(bed: &Testbed, method: &str, path: &str, body: &Value) -> Value {
    let body = Some(body).filter(|b| !b.is_null());
    bed.api(HOST, method, path, body).unwrap_or_else(|e| panic!("{method} {path}: {e}"))
}

/// Creates and starts a container, and returns its ID.
fn run(bed: &Testbed, name: &str, body: &Value) -> String {
    let created = call(bed, "POST", &format!("/containers/create?name={name}"), body);
    call(bed, "POST", &format!("/containers/{name}/start"), &Value::Null);
    created["Id"].as_str().expect("an ID").to_owned()
}

/// Opens a connection and sends a request with the given header lines.
fn send(bed: &Testbed, request: &str, headers: &[&str], body: &[u8]) -> UnixStream {
    let mut stream = UnixStream::connect(bed.host(HOST).socket(&bed.playground.place)).expect("the daemon listens");
    stream.set_read_timeout(Some(LONG)).expect("a timeout");
    let headers: String = headers.iter().map(|h| format!("{h}\r\n")).collect();
    write!(stream, "{request} HTTP/1.1\r\nHost: x\r\n{headers}Content-Length: {}\r\n\r\n", body.len()).expect("sent");
    stream.write_all(body).expect("the daemon reads the whole body");
    stream
}

/// Reads until the daemon closes the connection.
fn read_all(mut stream: UnixStream) -> String {
    let mut response = Vec::new();
    stream.read_to_end(&mut response).expect("the daemon closes the connection");
    String::from_utf8_lossy(&response).into_owned()
}

/// Reads until the text occurs.
fn read_until(stream: &mut UnixStream, text: &str) -> String {
    let mut read = Vec::new();
    let mut byte = [0];
    while !String::from_utf8_lossy(&read).contains(text) {
        assert_eq!(stream.read(&mut byte).expect("more output"), 1, "closed after {:?}", String::from_utf8_lossy(&read));
        read.push(byte[0]);
    }
    String::from_utf8_lossy(&read).into_owned()
}

/// Returns the output of a command in a container.
fn exec(bed: &Testbed, container: &str, command: &[&str]) -> String {
    let created = call(
        bed,
        "POST",
        &format!("/containers/{container}/exec"),
        &json!({"Cmd": command, "AttachStdout": true, "Tty": true}),
    );
    let start = format!("POST /exec/{}/start", created["Id"].as_str().expect("an ID"));
    let response = read_all(send(bed, &start, &["Content-Type: application/json"], br#"{"Detach": false, "Tty": true}"#));
    response.split_once("\r\n\r\n").expect("headers").1.trim().to_owned()
}

/// Returns the settings that must not change when a container is recreated. Addresses that were not requested may change.
fn identity(bed: &Testbed, name: &str) -> Value {
    let mut now = call(bed, "GET", &format!("/containers/{name}/json"), &Value::Null);
    let is_anonymous = |mount: &&mut Value| mount["Destination"] == "/anonymous";
    for mount in now["Mounts"].as_array_mut().into_iter().flatten().filter(is_anonymous) {
        (mount["Name"], mount["Source"]) = (Value::Null, Value::Null);
    }
    for (name, network) in now["NetworkSettings"]["Networks"].as_object_mut().expect("networks") {
        let mut kept = json!({"IPAMConfig": network["IPAMConfig"], "Aliases": network["Aliases"]});
        if name == "front" {
            (kept["IPAddress"], kept["MacAddress"]) = (network["IPAddress"].clone(), network["MacAddress"].clone());
        }
        *network = kept;
    }
    if now["HostConfig"]["NetworkMode"].as_str().is_some_and(|mode| mode.starts_with("container:")) {
        now["HostConfig"]["NetworkMode"] = json!("container:");
    }
    json!([now["Config"], now["HostConfig"], now["Mounts"], now["NetworkSettings"]["Networks"], now["State"]["Status"]])
}

/// Recreates a container with the calls of an updater. Watchtower uses API 1.25, and connects the networks one by one.
fn recreate(bed: &Testbed, name: &str, api: &str) {
    let send = |method: &str, path: &str, body: &Value| call(bed, method, &format!("{api}{path}"), body);
    let old = send("GET", &format!("/containers/{name}/json"), &Value::Null);
    send("DELETE", &format!("/containers/{name}?force=1"), &Value::Null);
    let mut body = old["Config"].clone();
    body["HostConfig"] = old["HostConfig"].clone();
    if old["HostConfig"]["NetworkMode"].as_str().is_some_and(|mode| mode.starts_with("container:")) {
        body["HostConfig"]["NetworkMode"] = json!("container:/app");
        body["Hostname"] = json!("");
    }
    let mut networks = old["NetworkSettings"]["Networks"].as_object().expect("networks").clone();
    let is_single = api == "/v1.25" && old["HostConfig"]["NetworkMode"] != "host";
    let first: Vec<_> = networks.iter().take(if is_single { 1 } else { networks.len() }).collect();
    body["NetworkingConfig"] = json!({"EndpointsConfig": first.into_iter().collect::<HashMap<_, _>>()});
    send("POST", &format!("/containers/create?name={name}"), &body);
    if is_single {
        if let Some(first) = networks.keys().next() {
            send("POST", &format!("/networks/{first}/disconnect"), &json!({"Container": name, "Force": true}));
        }
        let short_id = &old["Id"].as_str().expect("an ID")[..12];
        for (network, settings) in &mut networks {
            if let Some(aliases) = settings["Aliases"].as_array_mut() {
                aliases.retain(|alias| alias != short_id);
            }
            send("POST", &format!("/networks/{network}/connect"), &json!({"Container": name, "EndpointConfig": settings}));
        }
    }
    send("POST", &format!("/containers/{name}/start"), &Value::Null);
}

#[test]
fn containers_are_recreated_from_inspect() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |args: &str| bed.d(HOST, args).ok();
    d("network create --subnet 10.77.0.0/24 front");
    d("network create back");
    let scratch = bed.scratch().display();
    let app = [
        "run -d --name app --hostname box --domainname lan --user 1000:1000 --group-add 10 --workdir /srv -e A=1 --label app=web",
        "--network name=front,ip=10.77.0.9,mac-address=02:42:00:00:00:09,alias=web,alias=box --network name=back,alias=api,alias=box",
        "-p 8080:80 -p 127.0.0.1:8443:443/udp --expose 99 --dns 10.77.0.1 --dns-search lan --dns-option ndots:2",
        "--add-host db:10.0.0.1 --sysctl net.ipv4.ip_unprivileged_port_start=0 --restart unless-stopped --init --read-only",
        "-v data:/data -v /anonymous --mount type=volume,src=more,dst=/more,volume-nocopy --tmpfs /scratch:size=1m",
        "--mount type=tmpfs,dst=/memory,tmpfs-size=1m --memory 64m --memory-reservation 32m --cpus 0.5 --cpu-shares 512",
        "--pids-limit 100 --ulimit nofile=1024:2048 --shm-size 32m --health-cmd true --health-interval 1h --cap-add NET_ADMIN",
        "--cap-drop MKNOD --security-opt no-new-privileges --log-opt max-size=1m --log-opt max-file=2 --stop-signal SIGINT",
        "--stop-timeout 1 --device /dev/null:/dev/nil --oom-score-adj 100 --ipc shareable",
        &format!("-v {scratch}:/host:ro,rprivate --entrypoint sleep busybox 600"),
    ];
    d(&app.join(" "));
    d("run -d --name sidecar --network container:app busybox sleep 600");
    d("run -d --name alone --network none busybox sleep 600");
    d("run -d --name plain busybox sleep 600");
    for api in ["/v1.25", ""] {
        for name in ["app", "sidecar", "alone", "plain"] {
            let before = identity(&bed, name);
            recreate(&bed, name, api);
            let after = identity(&bed, name);
            for (before, after) in before.as_array().into_iter().flatten().zip(after.as_array().into_iter().flatten()) {
                assert_eq!(after, before, "{name} recreated with API {api:?}");
            }
        }
    }
}

#[test]
fn streams_work_without_upgrade_header() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let command = ["sh", "-c", "echo first; read line; echo last"];
    run(&bed, "one", &json!({"Image": "busybox:latest", "Cmd": command, "OpenStdin": true, "StdinOnce": true}));
    assert_eq!(exec(&bed, "one", &["echo", "hi"]), "hi");
    // Without an upgrade, the request body is the input and the response body is the output.
    let mut stream = UnixStream::connect(bed.host(HOST).socket(&bed.playground.place)).expect("the daemon listens");
    stream.set_read_timeout(Some(LONG)).expect("a timeout");
    let path = "/containers/one/attach?logs=1&stream=1&stdin=1&stdout=1&stderr=1";
    write!(stream, "POST {path} HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n").expect("sent");
    let head = read_until(&mut stream, "first\n");
    assert!(head.contains(" 200 OK") && head.contains("application/vnd.docker.raw-stream"), "{head}");
    stream.write_all(b"3\r\ngo\n\r\n0\r\n\r\n").expect("sent");
    assert!(read_all(stream).contains("last\n"));
}

#[test]
fn detach_keys_leave_container_running() {
    let Some(bed) = Testbed::with_busybox() else { return };
    run(&bed, "one", &json!({"Image": "busybox:latest", "Cmd": ["cat"], "OpenStdin": true, "Tty": true}));
    for (query, keys) in [("", &b"\x10\x11"[..]), ("&detachKeys=ctrl-a,x", b"\x01x")] {
        let path = format!("POST /containers/one/attach?stream=1&stdin=1&stdout=1{query}");
        let mut stream = send(&bed, &path, &["Connection: Upgrade", "Upgrade: tcp"], b"");
        assert!(read_until(&mut stream, "\r\n\r\n").starts_with("HTTP/1.1 101"));
        stream.write_all(b"hello\n").expect("sent");
        read_until(&mut stream, "hello");
        stream.write_all(keys).expect("sent");
        read_all(stream);
    }
    assert_eq!(call(&bed, "GET", "/containers/one/json", &Value::Null)["State"]["Running"], true);
}

#[test]
fn error_is_readable_after_large_body() {
    let Some(bed) = Testbed::with_busybox() else { return };
    // A client may send the whole archive before it reads the response, so the connection must not be closed early.
    let archive = vec![0; 8 << 20];
    let response = send(&bed, "PUT /containers/missing/archive?path=/", &["Connection: close"], &archive);
    let text = read_all(response);
    assert!(text.starts_with("HTTP/1.1 404") && text.contains("No such container: missing"), "{text}");
}

#[test]
fn isolation_settings_take_effect() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let body = json!({
        "Image": "busybox:latest", "Cmd": ["sleep", "600"], "Hostname": "web", "Domainname": "example.org", "NetworkDisabled": true,
        "HostConfig": {"MaskedPaths": ["/etc/passwd"], "ReadonlyPaths": []}
    });
    run(&bed, "one", &body);
    assert_eq!(exec(&bed, "one", &["cat", "/proc/sys/kernel/domainname"]), "example.org");
    assert_eq!(exec(&bed, "one", &["ls", "/sys/class/net"]), "lo");
    assert_eq!(exec(&bed, "one", &["cat", "/etc/passwd"]), "");
    let mac = json!({"Image": "busybox:latest", "Cmd": ["sleep", "600"], "MacAddress": "02:42:00:00:00:07"});
    run(&bed, "two", &mac);
    assert_eq!(exec(&bed, "two", &["cat", "/sys/class/net/eth0/address"]), "02:42:00:00:00:07");
    let (status, text) = bed.refused(HOST, "POST", "/containers/create?platform=linux/s390x", Some(&mac));
    assert!(status == 404 && text.contains("does not match the specified platform"), "{status} {text}");
}

#[test]
fn filters_are_regular_expressions() {
    let Some(bed) = Testbed::with_busybox() else { return };
    for name in ["web-1", "web-2", "db"] {
        call(&bed, "POST", &format!("/containers/create?name={name}"), &json!({"Image": "busybox:latest", "Cmd": ["true"]}));
        call(&bed, "POST", "/volumes/create", &json!({"Name": name}));
    }
    // {"name": ["^/?web-[12]$"]}
    let filters = "%7B%22name%22%3A%5B%22%5E%2F%3Fweb-%5B12%5D%24%22%5D%7D";
    let containers = call(&bed, "GET", &format!("/containers/json?all=1&filters={filters}"), &Value::Null);
    assert_eq!(containers.as_array().map(Vec::len), Some(2), "{containers}");
    let volumes = call(&bed, "GET", "/volumes?filters=%7B%22name%22%3A%5B%22web%22%5D%7D", &Value::Null);
    assert_eq!(volumes["Volumes"].as_array().map(Vec::len), Some(2), "{volumes}");
}

#[test]
fn committed_image_has_parent_and_comment() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let id = run(&bed, "one", &json!({"Image": "busybox:latest", "Cmd": ["sleep", "600"]}));
    let base = call(&bed, "GET", "/images/busybox:latest/json", &Value::Null)["Id"].clone();
    call(&bed, "POST", &format!("/commit?container={id}&repo=changed&tag=1&comment=a%20note"), &Value::Null);
    let image = call(&bed, "GET", "/images/changed:1/json", &Value::Null);
    assert_eq!((&image["Parent"], &image["Comment"]), (&base, &json!("a note")));
}
