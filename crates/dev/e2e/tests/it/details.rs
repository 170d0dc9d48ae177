//! Details that scripts and tools rely on: files, mounts and users in containers, error texts, logs, events and WebSockets.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use serde_json::Value;
use skep_e2e::testbed::{LONG, Testbed};
use skep_e2e::{that, wait};

const HOST: &str = "manager";

fn call(bed: &Testbed, method: &str, path: &str, body: &Value) -> Value {
    let body = Some(body).filter(|b| !b.is_null());
    bed.api(HOST, method, path, body).unwrap_or_else(|e| panic!("{method} {path}: {e}"))
}

fn files_and_users(bed: &Testbed) {
    let run = |options: &str, script: &str| {
        let words = options.split_whitespace();
        let args: Vec<&str> = ["run", "--rm"].into_iter().chain(words).chain(["busybox", "sh", "-c", script]).collect();
        bed.docker(HOST, &args).ok()
    };
    assert_eq!(run("--group-add 33", "id"), "uid=0(root) gid=0(root) groups=0(root),33(www-data)");
    assert_eq!(run("-h mail --domainname ex.test", "hostname -f; cat /proc/sys/kernel/domainname"), "mail.ex.test\nex.test");
    assert!(run("-h foo.example.com", "cat /etc/hosts").ends_with("\tfoo.example.com foo"));
    assert_eq!(run("--read-only", "touch /etc/hosts 2>&1 || true"), "touch: /etc/hosts: Read-only file system");
    assert_eq!(run("--tmpfs /etc/new --tmpfs /srv:mode=700", "stat -c %a /etc/new /srv"), "1777\n700");

    // The engine's own files exist before the first start, and do not count as changes.
    let d = |args: &str| bed.d(HOST, args);
    d("create --name new -w /home/foo/bar -v /kept -v /scratch --tmpfs /scratch busybox").ok();
    assert_eq!(d("diff new").ok(), "");
    assert!(d("cp new:/etc/resolv.conf -").ok().contains("resolv.conf"));
    let mounts = call(bed, "GET", "/containers/new/json", &Value::Null)["Mounts"].clone();
    assert_eq!(mounts.as_array().map(Vec::len), Some(1), "{mounts}");
    let volume = mounts[0]["Name"].as_str().expect("a volume");
    let labels = bed.docker(HOST, &["volume", "inspect", "-f", "{{json .Labels}}", volume]).ok();
    assert_eq!(labels, r#"{"com.docker.volume.anonymous":""}"#);

    d("volume create lost").ok();
    let path = d("volume inspect -f {{.Mountpoint}} lost").ok();
    std::fs::remove_dir_all(std::path::Path::new(&path).parent().expect("the volume's directory")).expect("removed");
    d("volume rm -f lost").ok();

    d("run -dt --name terminal busybox sleep 600").ok();
    assert!(!d("exec terminal env").ok().contains("TERM="));
    assert!(d("exec -t terminal env").ok().contains("TERM=xterm"));
    assert!(d("top terminal aux --sort=comm").ok().contains("sleep 600"));
    d("network create --subnet 10.78.0.0/24 late").ok();
    d("network connect --ip 10.78.0.9 late new").ok();
    assert_eq!(d("inspect -f {{.NetworkSettings.Networks.late.IPAMConfig.IPv4Address}} new").ok(), "10.78.0.9");
}

fn errors(bed: &Testbed) {
    for (args, code, text) in [
        ("run --rm busybox nosuch", 127, "exec: \"nosuch\": executable file not found in $PATH"),
        ("run --rm -w /bin/cat busybox true", 125, "chdir to cwd (\"/bin/cat\") set in config.json failed: not a directory"),
        ("run --rm -v /proc//sys busybox true", 125, "/proc/sys"),
        (
            "exec -w /nosuch terminal true",
            127,
            "chdir to cwd (\"/nosuch\") set in config.json failed: no such file or directory",
        ),
    ] {
        let run = bed.d(HOST, args);
        let all = run.out + &run.err;
        assert!(run.code == code && all.contains(text), "{args}: {} {all}", run.code);
        assert!(!all.contains("rror waiting for container"), "{args}: {all}");
    }
    let (status, text) = bed.refused(HOST, "POST", "/containers/terminal/stop?t=abc", None);
    assert!(status == 400 && text.contains("invalid query parameter: t"), "{status} {text}");
}

fn logs(bed: &Testbed) {
    // The character after the first part of 16 KiB has several bytes.
    let script = "head -c 16383 /dev/zero | tr '\\0' x; echo äy; echo last";
    bed.docker(HOST, &["run", "--name", "long", "busybox", "sh", "-c", script]).ok();
    let shown = |args: &str| bed.d(HOST, args).ok();
    let long = format!("{}äy", "x".repeat(16383));
    assert_eq!(shown("logs long"), format!("{long}\nlast"));
    assert_eq!(shown("logs --tail random long"), format!("{long}\nlast"));
    assert_eq!(shown("logs --tail 2 long"), format!("{long}\nlast"));
    let stamped = shown("logs -t --tail 2 long");
    let lines: Vec<&str> = stamped.lines().filter_map(|line| line.split_once(' ')).map(|(_, text)| text).collect();
    assert_eq!(lines, [long.as_str(), "last"]);
}

/// Sends a line to a container through a WebSocket and waits until it comes back. Then the client closes its side.
fn websocket(bed: &Testbed, container: &str) {
    let mut stream = UnixStream::connect(bed.host(HOST).socket(&bed.playground.place)).expect("the daemon listens");
    stream.set_read_timeout(Some(LONG)).expect("a timeout");
    let headers = "Host: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==";
    let path = format!("/containers/{container}/attach/ws?stream=1&stdin=1&stdout=1");
    write!(stream, "GET {path} HTTP/1.1\r\n{headers}\r\n\r\n").expect("sent");
    // A text message of three bytes with a mask of zeros.
    stream.write_all(b"\x81\x83\0\0\0\0hi\n").expect("sent");
    let mut read = Vec::new();
    let mut byte = [0];
    while !read.ends_with(b"\x82\x03hi\n") {
        assert_eq!(stream.read(&mut byte).expect("more output"), 1, "closed after {:?}", String::from_utf8_lossy(&read));
        read.push(byte[0]);
    }
    assert!(read.starts_with(b"HTTP/1.1 101"));
    stream.write_all(b"\x88\x80\0\0\0\0").expect("sent");
    stream.read_to_end(&mut read).expect("closed");
}

fn events(bed: &Testbed) {
    let d = |args: &str| bed.d(HOST, args).ok();
    d("run --name seen --label a=b -v data:/data busybox true");
    d("exec terminal true");
    d("commit terminal saved:1");
    d("tag busybox again:1");
    d("volume prune -f");
    let format = "{{.Type}} {{.Action}} {{json .Actor}}";
    let all = || bed.docker(HOST, &["events", "--since", "1", "--until", "0s", "--format", format]).ok();
    // The client requests the events before the current second.
    let seen = wait("the last event", || {
        let seen = all();
        that(seen.contains("volume prune"), &seen).map(|()| seen)
    });
    let container = d("inspect -f {{.Id}} seen");
    let own = seen.lines().filter(|line| line.contains(&container));
    let actions: Vec<String> = own.map(|line| line.split(' ').take(2).collect::<Vec<_>>().join(" ")).collect();
    let expected = [
        "container create",
        "container attach",
        "network connect",
        "volume mount",
        "container start",
        "network disconnect",
        "volume unmount",
        "container die",
    ];
    assert_eq!(actions, expected);
    let find = |start: &str| seen.lines().rfind(|line| line.starts_with(start)).unwrap_or_else(|| panic!("{start} in {seen}"));
    assert!(find("container exec_die").contains("\"execID\":") && find("container exec_die").contains("\"name\":\"terminal\""));
    assert!(find("container commit").contains("\"imageRef\":\"saved:1\"") && find("volume prune").contains("\"reclaimed\":"));
    assert!(find("image tag").contains("\"name\":\"again:1\""));
}

#[test]
fn details_match_docker() {
    let Some(bed) = Testbed::with_busybox() else { return };
    files_and_users(&bed);
    errors(&bed);
    logs(&bed);
    bed.d(HOST, "run -di --name cat busybox cat").ok();
    // The first client does not close the container's standard input.
    websocket(&bed, "cat");
    websocket(&bed, "cat");
    events(&bed);
}
