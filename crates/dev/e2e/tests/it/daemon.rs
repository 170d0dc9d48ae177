//! The daemon as a replacement for `dockerd`: configuration, sockets, signals and notifications.

use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use skep_e2e::plugin::Plugin;
use skep_e2e::testbed::{LONG, Testbed, binary};
use skep_e2e::{Run, missing, that, wait, web};
use skep_testkit::{images, skip};

/// TCP port of the API.
const PORT: u16 = 2376;
/// Port of the swarm socket.
const SWARM_PORT: u16 = 3376;

/// TCP port of the metrics.
const METRICS_PORT: u16 = 9323;

/// Certificates of a CA, a daemon and a client.
struct Certificates(tempfile::TempDir);

impl Certificates {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: String| std::fs::write(dir.path().join(name), text).expect("written");
        let ca_key = rcgen::KeyPair::generate().expect("a key");
        let mut params = rcgen::CertificateParams::new(Vec::new()).expect("parameters");
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        write("ca.pem", params.self_signed(&ca_key).expect("signed").pem());
        let issuer = rcgen::Issuer::new(params, ca_key);
        for name in ["server", "client"] {
            let key = rcgen::KeyPair::generate().expect("a key");
            let params = rcgen::CertificateParams::new(vec![name.to_owned()]).expect("parameters");
            write(&format!("{name}.pem"), params.signed_by(&key, &issuer).expect("signed").pem());
            write(&format!("{name}-key.pem"), key.serialize_pem());
        }
        Self(dir)
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }
}

/// Runs the daemon with options that make it exit. Returns its exit code and output.
fn exits(program: &str, args: &[&str]) -> (Option<i32>, String) {
    let out = Command::new(program).args(args).output().expect("skep runs");
    (out.status.code(), format!("{}{}", String::from_utf8_lossy(&out.stdout), String::from_utf8_lossy(&out.stderr)))
}

/// Starts the manager's daemon, which reports to a socket, and returns its first notification.
fn notification(bed: &Testbed) -> String {
    let place = &bed.playground.place;
    let path = place.run.join("notify.sock");
    let _ = std::fs::remove_file(&path);
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_read_timeout(Some(LONG)).expect("a limit");
    bed.host("manager").spawn_daemon_with(place, &[("NOTIFY_SOCKET", &path.display().to_string())]).expect("started");
    let mut text = [0; 100];
    let length = socket.recv(&mut text).expect("a notification");
    String::from_utf8_lossy(&text[..length]).into_owned()
}

#[test]
fn configuration_is_validated_without_starting_the_daemon() {
    let binary = binary().display().to_string();
    let dir = tempfile::tempdir().expect("a directory");
    let link = dir.path().join("dockerd").display().to_string();
    std::os::unix::fs::symlink(&binary, &link).expect("a link");
    let (code, text) = exits(&link, &["--version"]);
    assert!(code == Some(0) && text.starts_with("Docker version "), "{text}");
    let file = dir.path().join("daemon.json").display().to_string();
    std::fs::write(&file, "\u{feff}{\r\n  \"debug\": true\r\n}\r\n").expect("written");
    let (code, text) = exits(&link, &["--validate", "--config-file", &file]);
    assert_eq!((code, text.as_str()), (Some(0), "configuration OK\n"));
    std::fs::write(&file, "{\"debug\": \"true\"}").expect("written");
    let (code, text) = exits(&binary, &["daemon", "--validate", "--config-file=/missing", "--config-file", &file]);
    let expected = format!(
        "unable to configure the Docker daemon with file {file}: debug must be true or false, not the string \"true\"\n"
    );
    assert_eq!((code, text), (Some(1), expected));
}

/// Sends a request without changes. Returns the status and the response.
fn raw(bed: &Testbed, request: &[u8]) -> (u16, String) {
    let mut stream = UnixStream::connect(bed.host("manager").socket(&bed.playground.place)).expect("the daemon listens");
    // The daemon may answer before it has read everything.
    let _ = stream.write_all(request);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    let answer = String::from_utf8_lossy(&answer).into_owned();
    (answer.split(' ').nth(1).and_then(|s| s.parse().ok()).unwrap_or(0), answer)
}

/// Authorization plugins see every body that the daemon reads, or the request is rejected.
fn authorization(bed: &Testbed) {
    let place = &bed.playground.place;
    let configure = |text: &str| std::fs::write(place.run.join("daemon.json"), text).expect("written");
    let name = format!("authz-{}", place.name);
    let plugin = Plugin::start(&name, &place.run.join("volumes"));
    configure(&format!(r#"{{"authorization-plugins": ["{name}"]}}"#));
    bed.hang_up("manager");
    let d = |args: &[&str]| bed.docker("manager", args);
    let list = || d(&["info", "--format", "{{.Plugins.Authorization}}"]).out;
    wait("the plugin", || that(list().trim() == format!("[{name}]"), list()));
    d(&["run", "--rm", "busybox", "true"]).ok();
    assert!(!plugin.asked("AuthZPlugin.AuthZRes").is_empty());
    plugin.state().denied = Some("\"Privileged\":true".to_owned());
    let denied = format!("authorization denied by plugin {name}: not on this host");
    let run = d(&["run", "--rm", "--privileged", "busybox", "true"]);
    assert!(run.code == 125 && run.err.contains(&denied), "{}", run.err);

    let head = "POST /v1.43/containers/create HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Type: application/json";
    let body = r#"{"Image":"busybox","HostConfig":{"Privileged":true}}"#;
    let chunked = format!("{head}\r\nTransfer-Encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len());
    let (status, answer) = raw(bed, chunked.as_bytes());
    assert!(status == 403 && answer.contains(&denied), "a chunked body: {answer}");
    let (status, answer) = raw(bed, format!("{head}\r\nContent-Length: 0\r\n\r\n{body}").as_bytes());
    assert_eq!(status, 400, "the daemon does not read a body that the plugin has not seen: {answer}");
    let long = format!("{{\"Image\":\"busybox\",{}\"HostConfig\":{{\"Privileged\":true}}}}", " ".repeat(5 << 20));
    let (status, answer) = raw(bed, format!("{head}\r\nContent-Length: {}\r\n\r\n{long}", long.len()).as_bytes());
    assert!(status == 403 && answer.contains("could not inspect the request"), "a long body: {answer}");
    let twice = r#"{"Image":"busybox","HostConfig":{"Privileged":true,"privileged":false}}"#;
    plugin.state().denied = None;
    let (status, answer) = raw(bed, format!("{head}\r\nContent-Length: {}\r\n\r\n{twice}", twice.len()).as_bytes());
    assert!(status == 400 && answer.contains("given twice"), "{answer}");

    // The request for a connection to a process is reviewed, too.
    d(&["run", "-d", "--name", "box", "busybox", "sleep", "10000"]).ok();
    assert_eq!(d(&["exec", "box", "echo", "in"]).ok(), "in");
    let answers = plugin.asked("AuthZPlugin.AuthZRes");
    let is_exec = |asked: &serde_json::Value| asked["RequestUri"].as_str().is_some_and(|uri| uri.contains("/exec/"));
    assert!(answers.iter().any(|asked| is_exec(asked) && asked["ResponseStatusCode"] == 101), "{answers:?}");
    plugin.state().denied = Some("/start".to_owned());
    let exec = d(&["exec", "box", "echo", "in"]);
    assert!(exec.code != 0 && exec.err.contains("unable to upgrade to tcp, received 403"), "{}{}", exec.out, exec.err);
    // So are the connections of BuildKit.
    for path in ["/session", "/grpc"] {
        plugin.state().denied = Some(path.to_owned());
        let head = format!("POST {path} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade, close\r\nUpgrade: h2c\r\n\r\n");
        let (status, answer) = raw(bed, head.as_bytes());
        assert!(status == 403 && answer.contains(&denied), "{answer}");
    }
    drop(plugin);
    assert!(d(&["ps"]).err.contains(&format!("plugin {name} failed with error")), "no plugin, no access");
    configure("{}");
    bed.hang_up("manager");
    wait("access without plugins", || that(d(&["ps"]).code == 0, "not yet"));
    d(&["rm", "-f", "box"]).ok();
}

fn swarm_socket_requires_the_same_certificates(bed: &Testbed, files: &str) {
    let d = |line: &str| bed.d("manager", line);
    let endpoint = |port: u16| format!("--docker host=tcp://{}:{port},skip-tls-verify=true", bed.address("manager"));
    d(&format!("context create far {},{files}", endpoint(PORT))).ok();
    bed.skep("manager", &["--context", "far", "context", "create", "fleet", "--swarm-host"]).ok();
    d("--context fleet version").ok();
    d("--context fleet ps").fails("not a swarm manager");
    d(&format!("context create stranger {}", endpoint(SWARM_PORT))).ok();
    assert_ne!(d("--context stranger version").code, 0, "a client without a certificate");
}

#[test]
fn sockets_signals_and_live_restore_work_as_with_dockerd() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let certificates = Certificates::new();
    let file = |name: &str| certificates.path(name);
    let bed = Testbed::bare(
        1,
        &[
            format!("--host=tcp://0.0.0.0:{PORT}"),
            format!("--swarm-host=tcp://0.0.0.0:{SWARM_PORT}"),
            "--tlsverify".to_owned(),
            format!("--tlscacert={}", file("ca.pem")),
            format!("--tlscert={}", file("server.pem")),
            format!("--tlskey={}", file("server-key.pem")),
            format!("--metrics-addr=0.0.0.0:{METRICS_PORT}"),
        ],
    );
    bed.load(images::archive(&busybox, "busybox:latest"));
    let place = &bed.playground.place;
    let d = |args: &[&str]| bed.docker("manager", args);

    let socket = std::fs::metadata(bed.host("manager").socket(place)).expect("a socket");
    assert_eq!((socket.mode() & 0o777, socket.uid()), (0o660, 0));
    let tcp = |more: &[&str]| {
        let mut docker = Command::new("docker");
        docker.env("DOCKER_CONFIG", &place.run).args(["-H", &format!("tcp://{}:{PORT}", bed.address("manager"))]);
        Run::of(docker.args(more).arg("ps"))
    };
    // The client does not check the daemon's certificate, which has no address.
    let (ca, cert, key) = (file("ca.pem"), file("client.pem"), file("client-key.pem"));
    tcp(&["--tls", "--tlscacert", &ca, "--tlscert", &cert, "--tlskey", &key]).ok();
    assert_ne!(tcp(&["--tls", "--tlscacert", &ca]).code, 0, "a client without a certificate");
    assert!(tcp(&[]).err.contains("Client sent an HTTP request to an HTTPS server"));
    swarm_socket_requires_the_same_certificates(&bed, &format!("cert={cert},key={key}"));

    // SIGHUP applies the file. An invalid one changes nothing.
    let configure = |text: &str| std::fs::write(place.run.join("daemon.json"), text).expect("written");
    let labels = || d(&["info", "--format", "{{.Labels}} {{.LiveRestoreEnabled}}"]).ok();
    configure(r#"{"labels": ["zone=a"], "live-restore": true, "icc": false}"#);
    bed.hang_up("manager");
    wait("the new labels", || that(labels() == "[zone=a] true", labels()));
    let text = "restart the daemon to apply these changes: icc";
    wait("a hint in the log", || that(bed.log("manager").contains(text), bed.log("manager")));
    d(&["swarm", "init"]).fails("--live-restore daemon configuration is incompatible with swarm mode");
    configure(r#"{"labels": "zone=b"}"#);
    bed.hang_up("manager");
    wait("an error in the log", || that(bed.log("manager").contains("labels must be a list of strings"), "not yet"));
    assert_eq!(labels(), "[zone=a] true");

    authorization(&bed);

    // Programs recognize containers by this file, and find their writable layers below the data root.
    let id =
        d(&["run", "-d", "--name", "marked", "busybox", "sh", "-c", "test -e /.dockerenv && touch /new && sleep 10000"]).ok();
    let root = bed.host("manager").data_root(place);
    let name = root.join("image/overlay2/layerdb/mounts").join(&id).join("mount-id");
    let layer = root.join("overlay2").join(std::fs::read_to_string(name).expect("the name of a layer")).join("diff");
    wait("the new file", || that(layer.join("new").exists(), layer.display()));
    assert_eq!(d(&["diff", "marked"]).ok(), "A /new");
    assert!(root.join("containers").join(&id).join("resolv.conf").exists());
    d(&["rm", "-f", "marked"]).ok();

    // By default, containers survive the daemon. `"live-restore": false` stops them with it.
    d(&["run", "-d", "--name", "again", "--restart", "always", "--stop-timeout", "1", "busybox", "sleep", "10000"]).ok();
    let pid = || d(&["inspect", "--format", "{{.State.Pid}}", "again"]).ok();
    let before = pid();
    configure("{}");
    bed.stop_daemon("manager");
    assert_eq!(notification(&bed), "READY=1");
    assert_eq!(pid(), before, "the API serves when the daemon says so");
    configure(r#"{"live-restore": false}"#);
    bed.hang_up("manager");
    wait("the setting", || that(labels() == "[] false", labels()));
    bed.stop_daemon("manager");
    assert!(!PathBuf::from(format!("/proc/{before}")).exists(), "the container ends with the daemon");

    let ask = b"GET /metrics HTTP/1.0\r\n\r\n";
    bed.start_daemon("manager");
    wait("a running container in the metrics", || {
        let page = web::exchange(&bed.address("manager"), METRICS_PORT, ask, |_| false).unwrap_or_default();
        let running = "\nengine_daemon_container_states_containers{state=\"running\"} 1\n";
        that(page.contains(running) && page.contains("\nswarm_node_manager 0\n"), page)
    });
    bed.stop_daemon("manager");

    // systemd's sockets: the first connection starts the daemon.
    let activated = place.run.join("activated.sock");
    let command = bed.host("manager").daemon_command(place);
    let mut activate = Command::new("systemd-socket-activate");
    activate.arg("--listen").arg(&activated).args(["--setenv=PATH", "--setenv=DOCKER_SERVICE_PREFER_OFFLINE_IMAGE"]);
    activate.arg(command.get_program()).args(command.get_args()).arg("--host=fd://");
    let mut activate = activate.stdin(Stdio::null()).stdout(Stdio::null()).spawn().expect("systemd-socket-activate");
    wait("the socket", || UnixStream::connect(&activated).map(drop).map_err(|e| e.to_string()));
    let mut docker = Command::new("docker");
    docker.env("DOCKER_CONFIG", &place.run).arg("-H").arg(format!("unix://{}", activated.display()));
    let running = Run::of(docker.args(["inspect", "--format", "{{.State.Running}}", "again"])).ok();
    assert_eq!(running, "true", "the container has started again with the daemon");
    // The process has become the daemon.
    let id = rustix::process::Pid::from_raw(i32::try_from(activate.id()).expect("a process ID")).expect("a process ID");
    rustix::process::kill_process(id, rustix::process::Signal::TERM).expect("it runs");
    activate.wait().expect("it ends");
    assert!(activated.exists(), "the socket belongs to systemd");
    bed.start_daemon("manager");
}
