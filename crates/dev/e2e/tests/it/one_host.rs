//! Containers, volumes and networks on one host with the `docker` client: everyday commands, invalid input, and a
//! killed daemon.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use serde_json::Value;
use skep_e2e::testbed::{Testbed, binary};
use skep_e2e::{Run, that, wait, web};

/// Runs the docker client with standard input.
fn with_input(bed: &Testbed, args: &[&str], input: &[u8]) -> Run {
    let mut command = bed.command("manager", args);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("docker client");
    let mut stdin = child.stdin.take().expect("piped");
    let input = input.to_vec();
    let writer = std::thread::spawn(move || stdin.write_all(&input));
    let done = child.wait_with_output().expect("ends");
    writer.join().expect("no panic").expect("all input taken");
    let (code, out) = (done.status.code().unwrap_or(-1), String::from_utf8_lossy(&done.stdout).into_owned());
    Run { command: args.join(" "), code, out, err: String::new() }
}

/// Runs a docker command line in a terminal.
fn in_terminal(bed: &Testbed, line: &str) -> String {
    let socket = bed.host("manager").socket(&bed.playground.place);
    let command = format!("docker -H unix://{} {line}", socket.display());
    let mut script = Command::new("script");
    Run::of(script.args(["-qec", &command, "/dev/null"])).out
}

/// Posts a body to the API without changes. Returns the status and the response.
fn post(bed: &Testbed, path: &str, body: &str) -> (u16, String) {
    let socket = bed.host("manager").socket(&bed.playground.place);
    let mut stream = UnixStream::connect(socket).expect("the daemon listens");
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    // A daemon that rejects a long body may close the connection before it has read all of it.
    let _ = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body.as_bytes()));
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let status = answer.split(' ').nth(1).and_then(|s| s.parse().ok()).unwrap_or(0);
    (status, answer.split_once("\r\n\r\n").map(|(_, b)| b.to_owned()).unwrap_or_default())
}

/// Returns the output of a TCP server on the host's port.
fn says(bed: &Testbed, port: u16) -> String {
    web::exchange(&bed.address("manager"), port, b"", |t| t.ends_with('\n')).unwrap_or_default()
}

#[test]
fn container_lifecycle_logs_and_limits_match_docker() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |args: &[&str]| bed.docker("manager", args);

    assert_eq!(d(&["run", "--rm", "busybox", "echo", "hello"]).ok(), "hello");
    let failed = d(&["run", "--rm", "busybox", "sh", "-c", "echo out; echo err >&2; exit 3"]);
    assert_eq!((failed.code, failed.out.as_str(), failed.err.as_str()), (3, "out\n", "err\n"));
    for (program, code, text) in [
        ("nosuch", 127, "exec: \"nosuch\": executable file not found in $PATH"),
        ("/nosuch", 127, "no such file or directory"),
        ("/etc/passwd", 126, "permission denied"),
    ] {
        let run = d(&["run", "--rm", "busybox", program]);
        assert_eq!(run.code, code, "{}", run.err);
        assert!(run.err.contains(text), "{}", run.err);
    }

    let id =
        d(&["run", "-d", "--name", "one", "--hostname", "box", "-e", "A=b", "-w", "/made", "busybox", "sleep", "1000"]).ok();
    assert_eq!(id.trim().len(), 64);
    let seen = d(&["exec", "one", "sh", "-c", "hostname; echo $A; pwd; grep -E 'CapEff|Seccomp:' /proc/self/status"]).ok();
    assert_eq!(seen, "box\nb\n/made\nCapEff:\t00000000a80425fb\nSeccomp:\t2", "Docker's default confinement");
    let _ = d(&["exec", "one", "sh", "-c", "echo text > /dev/plain; chmod +x /dev/plain"]).ok();
    let plain = d(&["exec", "one", "/dev/plain"]);
    let text = plain.out + &plain.err;
    assert!(plain.code != 0 && text.contains("Exec format error") && !text.contains('\0'), "{text:?}");
    assert_eq!(d(&["exec", "one", "sh", "-c", "exit 7"]).code, 7);
    let missing = d(&["exec", "one", "nosuch"]);
    assert_eq!(missing.code, 127);
    assert!(missing.out.contains("executable file not found"), "{}{}", missing.out, missing.err);
    assert_ne!(d(&["exec", "one", "mount", "-t", "tmpfs", "x", "/mnt"]).code, 0, "no privileges");
    // Either the cgroup v2 or the v1 file exists.
    for limit in ["memory.max", "memory/memory.limit_in_bytes"] {
        let change = format!("cd /sys/fs/cgroup && test -e {limit} && echo 99999999 > {limit}");
        assert_ne!(d(&["exec", "one", "sh", "-c", &change]).code, 0);
    }

    // The engine must reap the children of failed and finished execs; otherwise the container could not end.
    let stopped = d(&["stop", "-t", "1", "one"]);
    assert_eq!((stopped.code, stopped.out.as_str()), (0, "one\n"), "{}", stopped.err);
    assert_eq!(d(&["wait", "one"]).ok(), "137");
    assert_eq!(d(&["start", "one"]).ok(), "one");
    assert_eq!(d(&["restart", "-t", "0", "one"]).ok(), "one");
    let refused = d(&["rm", "one"]);
    assert_eq!(refused.code, 1);
    let text = "cannot remove container \"/one\": container is running: stop the container before removing or force remove";
    assert!(refused.err.contains(text), "{}", refused.err);
    assert_eq!(d(&["rm", "-f", "one"]).ok(), "one");

    assert_eq!(with_input(&bed, &["run", "-i", "--rm", "busybox", "cat"], b"through stdin").ok(), "through stdin");
    let big = with_input(&bed, &["run", "-i", "--rm", "busybox", "wc", "-c"], &vec![b'x'; 3 << 20]).ok();
    assert_eq!(big.trim(), (3 << 20).to_string(), "no byte is lost on the way in");
    let flood = d(&["run", "--rm", "busybox", "sh", "-c", "dd if=/dev/zero bs=1M count=8 2>/dev/null"]);
    assert_eq!(flood.out.len(), 8 << 20, "no byte is lost on the way out");

    d(&["run", "-d", "--name", "talker", "busybox", "sh", "-c", "for i in 1 2 3 4 5; do echo line $i; done; sleep 1000"]).ok();
    wait("five lines in the log", || that(d(&["logs", "talker"]).ok().lines().count() == 5, "not yet"));
    assert_eq!(d(&["logs", "--tail", "2", "talker"]).ok(), "line 4\nline 5");
    let follow = bed.command("manager", &["logs", "-f", "talker"]).stdout(Stdio::piped()).spawn().expect("docker client");
    d(&["kill", "talker"]).ok();
    let followed = follow.wait_with_output().expect("ends with the container");
    assert_eq!(String::from_utf8_lossy(&followed.stdout).lines().count(), 5);

    d(&["run", "-d", "--name", "again", "--restart", "on-failure:2", "busybox", "sh", "-c", "exit 1"]).ok();
    wait("two restarts", || {
        that(
            {
                d(&["inspect", "again", "--format", "{{.RestartCount}} {{.State.Status}} {{.State.ExitCode}}"]).ok()
                    == "2 exited 1"
            },
            "not yet",
        )
    });

    let listed = d(&["ps", "-a", "--format", "{{.Names}} {{.State}}"]).ok();
    assert_eq!(listed, "again exited\ntalker exited");
    let terminal = in_terminal(&bed, "run -it --rm busybox sh -c 'tty; test -t 0 && echo interactive'");
    assert!(terminal.contains("/dev/pts/0") && terminal.contains("interactive"), "{terminal}");
}

#[test]
fn killed_daemon_adopts_running_containers() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |args: &[&str]| bed.docker("manager", args);
    d(&[
        "run",
        "-d",
        "--name",
        "stays",
        "-p",
        "8080:80",
        "busybox",
        "sh",
        "-c",
        "echo before; while true; do echo pong | nc -l -p 80; done",
    ])
    .ok();
    d(&["run", "-d", "--name", "ends", "busybox", "sh", "-c", "while [ ! -e /go ]; do sleep 0.1; done; echo bye; exit 42"])
        .ok();
    d(&["run", "-d", "--name", "killed", "busybox", "sleep", "1000"]).ok();
    let pid = |name: &str| d(&["inspect", name, "--format", "{{.State.Pid}}"]).ok().trim().parse::<i32>().expect("a number");
    let (stays, ends, killed) = (pid("stays"), pid("ends"), pid("killed"));
    d(&["exec", "ends", "true"]).ok();

    bed.kill_daemon("manager");
    // While the daemon is down, one container ends on its own and one loses its shim.
    std::fs::write(format!("/proc/{ends}/root/go"), "").expect("into the container");
    wait("the container ends", || that(!alive(ends), "not yet"));
    for pid in [parent(killed), killed] {
        kill(pid);
    }
    wait("the killed one is gone", || that(!alive(killed), "not yet"));
    assert!(alive(stays));
    bed.start_daemon("manager");

    let state = |name: &str| d(&["inspect", name, "--format", "{{.State.Status}} {{.State.ExitCode}}"]).ok();
    assert_eq!(state("stays"), "running 0");
    assert_eq!(pid("stays"), stays, "never restarted");
    assert_eq!(state("ends"), "exited 42");
    assert_eq!(d(&["logs", "ends"]).ok(), "bye");
    assert_eq!(state("killed"), "exited 137");
    assert_eq!(d(&["exec", "stays", "echo", "still here"]).ok(), "still here");
    wait("its port still answers", || that(says(&bed, 8080).contains("pong"), "not yet"));
    assert_eq!(d(&["stop", "-t", "1", "stays"]).ok(), "stays");
    bed.stop_daemon("manager");
    bed.start_daemon("manager");
    assert_eq!(d(&["ps", "-q"]).ok(), "");
}

#[test]
fn invalid_requests_are_rejected_without_side_effects() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |args: &[&str]| bed.docker("manager", args);
    d(&["run", "-d", "--name", "taken", "-p", "8080:80", "busybox", "sleep", "1000"]).ok();
    for (args, code, text) in [
        (
            &["run", "--name", "taken", "busybox", "true"][..],
            125,
            "The container name \"/taken\" is already in use by container",
        ),
        (&["run", "nosuch.invalid/image"], 125, "nosuch.invalid"),
        (&["run", "-p", "8080:81", "busybox", "true"], 125, "Bind for 0.0.0.0:8080 failed: port is already allocated"),
        (&["run", "--network", "nosuch", "busybox", "true"], 125, "network nosuch not found"),
        (&["run", "--gpus", "all", "busybox", "true"], 125, bed.expected("could not select device driver", "missing device")),
        (
            &["run", "-u", "nobodyhere", "busybox", "true"],
            125,
            "unable to find user nobodyhere: no matching entries in passwd file",
        ),
        (&["run", "-m", "1m", "busybox", "true"], 125, "Minimum memory limit allowed is 6MB"),
        (&["start", "nosuch"], 1, "No such container: nosuch"),
        (&["kill", "nosuch"], 1, "No such container: nosuch"),
        (
            &["exec", "-u", "0:nogrouphere", "taken", "true"],
            1,
            "unable to find group nogrouphere: no matching entries in group file",
        ),
        (&["rm", "taken"], 1, "container is running: stop the container before removing or force remove"),
        (&["rmi", "nosuch"], 1, "No such image: nosuch:latest"),
        (&["rmi", "busybox"], 1, "is using its referenced image"),
        (&["volume", "inspect", "nosuch"], 1, "get nosuch: no such volume"),
        (&["network", "rm", "bridge"], 1, "bridge is a pre-defined network and cannot be removed"),
        (
            &["network", "create", "-d", "macvlan", "-o", "macvlan_mode=sideways", "x"],
            1,
            bed.expected("sideways", "only ordinary networks"),
        ),
        (&["cp", "taken:/nosuch", "-"], 1, "Could not find the file /nosuch in container taken"),
        (
            &["service", "ls"],
            1,
            bed.expected(
                "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\"",
                "ordinary socket",
            ),
        ),
        (&["swarm", "leave"], 1, bed.expected("This node is not part of a swarm", "ordinary socket")),
    ] {
        let run = d(args);
        assert_eq!(run.code, code, "{args:?}: {}", run.err);
        assert!(run.err.contains(text), "{args:?}: {}", run.err);
    }
    let names = d(&["ps", "-a", "--filter", "status=running", "--format", "{{.Names}}"]).ok();
    assert_eq!(names, "taken");

    for (path, body, status, text) in [
        ("/containers/create", "not json".to_owned(), 400, "invalid JSON"),
        ("/containers/create", "[]".to_owned(), 400, "must be an object"),
        ("/containers/create", r#"{"Image": 7}"#.to_owned(), 400, "Image"),
        ("/containers/create", r#"{"Image": "busybox", "HostConfig": {"Memory": -5}}"#.to_owned(), 400, "memory limit"),
        ("/containers/create", format!(r#"{{"Image": "{}"}}"#, "x".repeat(5 << 20)), 400, "too large"),
        ("/v1.10/info", String::new(), 400, "client version 1.10 is too old"),
        ("/v1.99/info", String::new(), 400, "client version 1.99 is too new"),
        ("/plugins/pull", String::new(), 501, "is not built yet"),
    ] {
        let (got, answer) = post(&bed, path, &body);
        assert_eq!(got, status, "{path}: {answer}");
        let message: Value = serde_json::from_str(&answer).expect("JSON");
        assert!(message["message"].as_str().expect("text").contains(text), "{path}: {answer}");
    }
}

#[test]
fn volumes_and_networks_of_one_host() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |args: &[&str]| bed.docker("manager", args);
    assert_eq!(d(&["volume", "create", "data"]).ok(), "data");
    d(&["run", "--rm", "-v", "data:/data", "busybox", "sh", "-c", "echo kept > /data/file"]).ok();
    assert_eq!(d(&["run", "--rm", "-v", "data:/data:ro", "busybox", "cat", "/data/file"]).ok(), "kept");
    assert_ne!(d(&["run", "--rm", "-v", "data:/data:ro", "busybox", "touch", "/data/x"]).code, 0);
    let copied = d(&["run", "--rm", "-v", "fresh:/etc", "busybox", "cat", "/etc/group"]).ok();
    assert!(copied.contains("root"), "an empty volume takes the image's content");
    d(&["run", "-d", "--name", "user", "-v", "data:/data", "busybox", "sleep", "1000"]).ok();
    let refused = d(&["volume", "rm", "data"]);
    assert!(refused.err.contains("remove data: volume is in use - ["), "{}", refused.err);
    d(&["rm", "-f", "user"]).ok();
    d(&["volume", "rm", "data", "fresh"]).ok();
    assert_eq!(d(&["volume", "ls", "-q"]).ok(), "");

    d(&["network", "create", "app"]).ok();
    d(&[
        "run",
        "-d",
        "--name",
        "db",
        "--network",
        "app",
        "busybox",
        "sh",
        "-c",
        "while true; do echo data | nc -l -p 5000; done",
    ])
    .ok();
    wait("a container is reached by name", || {
        that(
            d(&["run", "--rm", "--network", "app", "busybox", "sh", "-c", "nc -w 2 db 5000 < /dev/null"]).out == "data\n",
            "not yet",
        )
    });
    let address = d(&["inspect", "db", "--format", "{{(index .NetworkSettings.Networks \"app\").IPAddress}}"]).ok();
    let other = d(&["run", "--rm", "busybox", "sh", "-c", &format!("nc -w 1 {} 5000 < /dev/null", address.trim())]);
    assert_ne!(other.out, "data\n", "bridges are isolated from each other");
    let busy = d(&["network", "rm", "app"]);
    assert!(busy.err.contains("has active endpoints"), "{}", busy.err);
    d(&["rm", "-f", "db"]).ok();
    assert_eq!(d(&["network", "rm", "app"]).ok(), "app");
    d(&["run", "-d", "--name", "web", "-p", "8080:80", "busybox", "sh", "-c", "while true; do echo page | nc -l -p 80; done"])
        .ok();
    wait("a published port answers from outside", || that(says(&bed, 8080).contains("page"), "not yet"));
    let none = d(&["run", "--rm", "--network", "none", "busybox", "ip", "-o", "link"]).ok();
    assert_eq!(none.lines().count(), 1, "loopback only: {none}");
}

#[test]
fn cp_reads_compressed_archives_and_works_for_any_process_name() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |args: &[&str]| bed.docker("manager", args);
    // The kernel truncates this name inside of a character.
    let script = "cp \"$(readlink -f /proc/self/exe)\" /tmp/отчётность; exec -a sleep /tmp/отчётность 1000";
    d(&["run", "-d", "--name", "box", "busybox", "sh", "-c", script]).ok();
    wait("the program runs", || {
        let top = d(&["top", "box"]);
        that(top.code == 0 && top.out.contains("sleep 1000"), format!("{}{}", top.out, top.err))
    });
    let dir = bed.playground.place.run.join("files");
    std::fs::create_dir(&dir).expect("a directory");
    for (option, name) in [("-z", "gzip"), ("-j", "bzip2"), ("-J", "xz"), ("--zstd", "zstd")] {
        std::fs::write(dir.join(name), name).expect("a file");
        let packed = Command::new("tar").arg(option).args(["-cf", "-", "-C"]).arg(&dir).arg(name).output().expect("tar runs");
        let copied = with_input(&bed, &["cp", "-", "box:/tmp"], &packed.stdout);
        assert_eq!(copied.code, 0, "{name}");
        assert_eq!(d(&["exec", "box", "cat", &format!("/tmp/{name}")]).ok(), name);
    }
    let refused = with_input(&bed, &["cp", "-", "box:/tmp"], &[b'x'; 2000]);
    assert_ne!(refused.code, 0, "not an archive");
}

#[test]
fn unknown_daemon_options_are_rejected() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let run = |args: &[&str]| {
        let out = Command::new(binary()).arg("daemon").args(args).output().expect("skep runs");
        (out.status.code(), String::from_utf8_lossy(&out.stderr).into_owned())
    };
    let (code, text) = run(&["--frobnicate"]);
    assert!(code == Some(1) && text.contains("--frobnicate"), "{text}");
    let data = bed.host("manager").data_root(&bed.playground.place);
    let socket = bed.playground.place.run.join("second.sock");
    let (code, text) = run(&["--data-root", &data.display().to_string(), "-H", &format!("unix://{}", socket.display())]);
    assert!(code == Some(1) && text.contains("is used by another skep daemon"), "{text}");
    let link = bed.playground.place.run.join("dockerd");
    std::os::unix::fs::symlink(binary(), &link).expect("link");
    let out = Command::new(link).arg("--storage-driver=zfs").output().expect("runs as dockerd");
    assert!(String::from_utf8_lossy(&out.stderr).contains("use overlay2"));
}

fn alive(pid: i32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|s| !s.contains(") Z"))
}

fn parent(pid: i32) -> i32 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("runs");
    status.lines().find_map(|l| l.strip_prefix("PPid:")).and_then(|p| p.trim().parse().ok()).expect("has a parent")
}

fn kill(pid: i32) {
    // The process may have ended together with the other one.
    let _ = Command::new("kill").args(["-9", &pid.to_string()]).status();
}

#[test]
fn deleted_and_damaged_files_of_the_daemon_cost_no_container() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |args: &[&str]| bed.docker("manager", args);
    let place = &bed.playground.place;
    let host = bed.host("manager");
    d(&["network", "create", "--subnet", "10.81.0.0/24", "own"]).ok();
    let server = "while true; do echo page | nc -l -p 80; done";
    d(&["run", "-d", "--name", "stays", "--network", "own", "-p", "8081:80", "busybox", "sh", "-c", server]).ok();
    let pid = || d(&["inspect", "stays", "--format", "{{.State.Pid}} {{.State.Status}}"]).out.trim().to_owned();
    let before = pid();
    let answers = |when: &str| {
        wait(when, || that(says(&bed, 8081) == "page\n", "no answer"));
        assert_eq!(pid(), before, "{when}");
        assert_eq!(d(&["exec", "stays", "echo", "in"]).ok(), "in", "{when}");
    };
    answers("the first answer");

    // Simulates a clean-up of /run, which cannot remove the mounted namespaces.
    let root = host.exec_root(place);
    for entry in std::fs::read_dir(&root).expect("the exec root").flatten().filter(|entry| entry.file_name() != "netns") {
        let path = entry.path();
        if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }.expect("removed");
    }
    std::fs::remove_file(host.socket(place)).expect("removed");
    wait("the socket of the API", || that(d(&["ps", "-q"]).code == 0, "not yet"));
    wait("the files of the container", || that(d(&["exec", "stays", "true"]).code == 0, "not yet"));
    answers("after the files were deleted");
    bed.kill_daemon("manager");
    bed.start_daemon("manager");
    answers("with the next daemon");

    // The next daemon asks the container for its files if no daemon noticed the loss.
    bed.stop_daemon("manager");
    std::fs::remove_dir_all(root.join("c")).expect("removed");
    bed.start_daemon("manager");
    answers("after the files were deleted without a daemon");

    bed.stop_daemon("manager");
    let id = std::fs::read_dir(host.data_root(place).join("containers")).expect("containers").flatten().next().expect("one");
    for file in [id.path().join("container.json"), host.data_root(place).join("network/networks.json")] {
        let text = std::fs::read(&file).expect("a file");
        std::fs::write(&file, &text[..text.len() / 2]).expect("cut off");
    }
    bed.start_daemon("manager");
    answers("after the files were damaged");
    assert!(d(&["network", "inspect", "own"]).ok().contains("10.81.0.0/24"));
}

#[test]
fn interrupted_commit_leaves_the_container_running() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |args: &[&str]| bed.docker("manager", args);
    d(&["run", "-d", "--name", "base", "busybox", "sleep", "10000"]).ok();
    d(&["exec", "base", "dd", "if=/dev/urandom", "of=/big", "bs=1M", "count=100"]).ok();
    let is_paused = || d(&["inspect", "base", "--format", "{{.State.Paused}}"]).ok() == "true";
    let mut commit = bed.start_docker("manager", "commit base image");
    wait("the pause", || {
        // A whole commit can pass between two checks.
        if let Some(status) = commit.try_wait().expect("a child") {
            assert!(status.success(), "commit: {status}");
            commit = bed.start_docker("manager", "commit base image");
        }
        that(bed.api("manager", "GET", "/containers/base/json", None)?["State"]["Paused"] == true, "not yet")
    });
    bed.kill_daemon("manager");
    commit.wait().expect("it ends");
    bed.start_daemon("manager");
    assert!(!is_paused(), "the next daemon resumes the container");
    assert_eq!(d(&["exec", "base", "echo", "runs"]).ok(), "runs");
    // The pause of a user stays.
    d(&["pause", "base"]).ok();
    bed.kill_daemon("manager");
    bed.start_daemon("manager");
    assert!(is_paused());
    d(&["unpause", "base"]).ok();
}
