//! The lifecycle of containers under interference: clients that disconnect, killed shims, and a daemon that is killed while
//! several clients change containers.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use skep_e2e::testbed::{LONG, Testbed};
use skep_e2e::{Run, that, wait};
use skep_playground::lan::netns_path;

/// A client of the daemon's socket that opens one connection for each request.
#[derive(Debug, Clone)]
struct Api(PathBuf);

impl Api {
    fn of(bed: &Testbed) -> Self {
        Self(bed.host("manager").socket(&bed.playground.place))
    }

    /// Sends a request and returns the connection.
    fn send(&self, method: &str, path: &str, body: &Value) -> std::io::Result<UnixStream> {
        self.send_with("Connection: close", method, path, body)
    }

    fn send_with(&self, headers: &str, method: &str, path: &str, body: &Value) -> std::io::Result<UnixStream> {
        // The daemon may be restarting.
        let mut stream = wait("the daemon to listen", || UnixStream::connect(&self.0).map_err(|e| e.to_string()));
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let length = body.len();
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\
             {headers}\r\n\r\n{body}"
        )?;
        Ok(stream)
    }

    /// Returns status and body. If the daemon does not respond within `limit`, disconnects and returns `None`.
    fn call_within(&self, limit: Duration, method: &str, path: &str, body: &Value) -> Option<(u16, Value)> {
        let mut stream = self.send(method, path, body).ok()?;
        stream.set_read_timeout(Some(limit)).ok()?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response).ok()?;
        let response = String::from_utf8_lossy(&response);
        let status = response.split(' ').nth(1)?.parse().ok()?;
        let body = response.split_once("\r\n\r\n").map(|(_, b)| b.trim()).unwrap_or_default();
        Some((status, serde_json::from_str(body).unwrap_or(Value::Null)))
    }

    /// Returns status and body, or `None` if the connection broke.
    fn call(&self, method: &str, path: &str, body: &Value) -> Option<(u16, Value)> {
        self.call_within(LONG, method, path, body)
    }

    fn post(&self, path: &str) -> Option<u16> {
        self.call("POST", path, &Value::Null).map(|(status, _)| status)
    }

    /// Sends a POST request and disconnects when `linger` returns. The daemon discards a request that it reads after that.
    fn abandon(&self, path: &str, body: &Value, linger: impl FnOnce(&mut UnixStream)) {
        let mut stream = self.send("POST", path, body).expect("the daemon listens");
        stream.set_read_timeout(Some(LONG)).expect("a timeout");
        linger(&mut stream);
    }

    /// Sends a request that stops a container, and disconnects after the stop signal.
    fn abandon_after_signal(&self, path: &str) {
        let now = std::time::UNIX_EPOCH.elapsed().expect("after 1970");
        let route = format!("/events?since={}.{:09}", now.as_secs(), now.subsec_nanos());
        let events = self.send("GET", &route, &Value::Null).expect("the daemon listens");
        events.set_read_timeout(Some(LONG)).expect("a timeout");
        let mut lines = BufReader::new(events).lines().map_while(Result::ok);
        self.abandon(path, &Value::Null, |_| assert!(lines.any(|line| line.contains("\"kill\"")), "{path} sent no signal"));
    }

    /// Returns state and exit code of a container: `("missing", 0)` if it does not exist.
    fn state(&self, name: &str) -> Option<(String, i64)> {
        let (status, body) = self.call("GET", &format!("/containers/{name}/json"), &Value::Null)?;
        let state = &body["State"];
        Some(match status {
            200 => (state["Status"].as_str()?.to_owned(), state["ExitCode"].as_i64()?),
            _ => ("missing".to_owned(), 0),
        })
    }

    fn await_state(&self, name: &str, expected: &str) {
        wait(&format!("{name} to be {expected}"), || {
            let state = self.state(name);
            that(state.as_ref().is_some_and(|(s, _)| s == expected), format!("{state:?}"))
        });
    }
}

/// Returns everything that exists on the host for containers: processes, cgroups, mounts, namespaces, links and directories.
fn remains(bed: &Testbed) -> Vec<String> {
    let (place, host) = (&bed.playground.place, bed.host("manager"));
    let (data, exec) = (host.data_root(place), host.exec_root(place));
    let entries = |dir: &Path| -> Vec<String> {
        let found = std::fs::read_dir(dir).into_iter().flatten().flatten();
        found.map(|e| e.path().display().to_string()).collect()
    };
    let mut found = entries(&data.join("containers"));
    found.extend(entries(&exec.join("c")));
    found.extend(entries(&exec.join("rt")));
    found.extend(entries(&exec.join("netns")));
    let bundles = exec.join("c").display().to_string();
    for process in entries(Path::new("/proc")) {
        let command = std::fs::read(format!("{process}/cmdline")).unwrap_or_default();
        let command = String::from_utf8_lossy(&command).replace('\0', " ");
        if command.contains(&bundles) {
            found.push(format!("{process}: {command}"));
        }
    }
    let parent = format!("skep-{}-manager", place.name);
    let groups = Path::new("/sys/fs/cgroup");
    for dir in std::iter::once(groups.to_owned()).chain(entries(groups).into_iter().map(PathBuf::from)) {
        found.extend(entries(&dir.join(&parent)).into_iter().filter(|e| Path::new(e).is_dir()));
    }
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let containers = data.join("containers").display().to_string();
    found.extend(mounts.lines().filter(|l| l.contains(&containers) || l.contains(&bundles)).map(str::to_owned));
    let netns = format!("--net={}", netns_path(place, "manager").display());
    let links = Run::of(Command::new("nsenter").args([&netns, "ip", "-o", "link"])).ok();
    found.extend(links.lines().filter(|l| l.contains("veth") || l.contains("master docker0")).map(str::to_owned));
    found
}

/// Waits until nothing of any container is left on the host.
fn await_clean(bed: &Testbed) {
    wait("everything of removed containers to be gone", || {
        let remains = remains(bed);
        that(remains.is_empty(), remains.join("\n"))
    });
}

#[test]
fn operations_complete_after_the_client_disconnects() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let (api, d) = (Api::of(&bed), |args: &[&str]| bed.docker("manager", args));

    // At any moment of a start.
    let bundles = bed.host("manager").exec_root(&bed.playground.place).join("c");
    let has_begun = || std::fs::read_dir(&bundles).is_ok_and(|mut entries| entries.next().is_some());
    for delay in [0, 1, 2, 5, 10, 20, 40, 80] {
        d(&["create", "--name", "short", "busybox", "sleep", "1000"]).ok();
        api.abandon("/containers/short/start", &Value::Null, |_| {
            std::thread::sleep(Duration::from_millis(delay));
            if delay >= 20 {
                wait("the start to begin", || that(has_begun(), "no bundle"));
            }
        });
        if delay >= 20 {
            api.await_state("short", "running");
        }
        assert_eq!(d(&["start", "short"]).ok(), "short", "a start that was interrupted after {delay} ms can be repeated");
        assert_eq!(d(&["exec", "short", "echo", "works"]).ok(), "works");
        d(&["rm", "-f", "short"]).ok();
    }

    // The first process of a container ignores SIGTERM.
    d(&["run", "-d", "--name", "stubborn", "busybox", "sleep", "1000"]).ok();
    let started = d(&["inspect", "-f", "{{.State.StartedAt}}", "stubborn"]).ok();
    api.abandon_after_signal("/containers/stubborn/restart?t=1");
    wait("the restart to be completed", || {
        let now = d(&["inspect", "-f", "{{.State.StartedAt}} {{.State.Status}}", "stubborn"]).ok();
        that(now.ends_with("running") && !now.starts_with(&started), now)
    });
    api.abandon_after_signal("/containers/stubborn/stop?t=1");
    wait("the stop to be completed", || {
        let state = api.state("stubborn").expect("the daemon responds");
        that(state == ("exited".to_owned(), 137), format!("{state:?}"))
    });

    d(&["start", "stubborn"]).ok();
    let command = json!({"Cmd": ["sh", "-c", "sleep 0.3; echo done > /proof; exit 4"], "AttachStdout": true});
    let (_, exec) = api.call("POST", "/containers/stubborn/exec", &command).expect("created");
    let exec = exec["Id"].as_str().expect("an ID").to_owned();
    api.abandon(&format!("/exec/{exec}/start"), &json!({"Detach": false, "Tty": false}), |stream| {
        stream.read_exact(&mut [0]).expect("a response");
    });
    wait("the exec to be completed", || {
        let (_, info) = api.call("GET", &format!("/exec/{exec}/json"), &Value::Null).expect("exists");
        that(info["Running"] == false && info["ExitCode"] == 4, info)
    });
    assert_eq!(d(&["exec", "stubborn", "cat", "/proof"]).ok(), "done");
    d(&["rm", "-f", "stubborn"]).ok();
    await_clean(&bed);
}

#[test]
fn removed_services_leave_no_container_behind() {
    let Some(bed) = Testbed::with_busybox() else { return };
    bed.form(1);
    let before = remains(&bed);
    let d = |args: &[&str]| bed.docker("manager", args);
    for delay in [0, 50, 100, 200, 300, 400, 600, 900] {
        let service = ["service", "create", "-d", "--name", "quick", "--replicas", "2", "busybox", "sleep", "1000"];
        d(&[&service[..3], &["--stop-grace-period", "1s"], &service[3..]].concat()).ok();
        std::thread::sleep(Duration::from_millis(delay));
        d(&["service", "rm", "quick"]).ok();
    }
    wait("everything of the removed tasks to be gone", || {
        let remains: Vec<_> = remains(&bed).into_iter().filter(|r| !before.contains(r)).collect();
        that(remains.is_empty(), remains.join("\n"))
    });
}

#[test]
fn restart_policy_respects_requests_and_reports_each_exit() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let (api, d) = (Api::of(&bed), |args: &[&str]| bed.docker("manager", args));

    d(&["run", "-d", "--rm", "--name", "temporary", "busybox", "sleep", "1000"]).ok();
    assert_eq!(d(&["restart", "-t", "0", "temporary"]).ok(), "temporary");
    assert_eq!(api.state("temporary").expect("responds").0, "running", "--rm applies only when the container stops for good");
    d(&["stop", "-t", "0", "temporary"]).ok();
    api.await_state("temporary", "missing");

    let trap = "trap 'exit 7' TERM; echo ready; while :; do sleep 0.1; done";
    d(&["run", "-d", "--restart", "always", "--name", "always", "busybox", "sh", "-c", trap]).ok();
    wait("the signal handler", || that(d(&["logs", "always"]).ok() == "ready", "not yet"));
    d(&["kill", "-s", "TERM", "always"]).ok();
    wait("the end", || that(api.state("always") == Some(("exited".to_owned(), 7)), "not yet"));
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(api.state("always").expect("responds").0, "exited", "the stop signal ends the container for good");

    // The container exits repeatedly, so that `wait` and `attach` always find it running or waiting for its next start.
    d(&["run", "-d", "--restart", "always", "--name", "loops", "busybox", "sh", "-c", "sleep 0.5; exit 3"]).ok();
    assert_eq!(d(&["wait", "loops"]).ok(), "3");
    wait("a running container", || that(d(&["attach", "--no-stdin", "loops"]).code == 3, "not running"));
    assert_eq!(d(&["stop", "-t", "0", "loops"]).ok(), "loops");
    assert_eq!(api.state("loops").expect("responds").0, "exited");

    // A restart that fails is tried again, as long as the policy applies.
    let source = bed.scratch().join("source");
    std::fs::create_dir_all(&source).expect("made");
    let mount = format!("type=bind,source={},target=/data", source.display());
    let run = ["run", "-d", "--restart", "always", "--name", "returns", "--mount", &mount, "busybox", "sleep", "1000"];
    d(&run).ok();
    std::fs::remove_dir(&source).expect("removed");
    let pid = d(&["inspect", "-f", "{{.State.Pid}}", "returns"]).ok();
    let process = rustix::process::Pid::from_raw(pid.parse().expect("a number")).expect("a process ID");
    rustix::process::kill_process(process, rustix::process::Signal::KILL).expect("it runs");
    let error = || d(&["inspect", "-f", "{{.State.Error}}", "returns"]).ok();
    wait("a failed restart", || that(!error().is_empty(), "not yet"));
    assert_eq!(api.state("returns").expect("responds").0, "restarting");
    std::fs::create_dir_all(&source).expect("made");
    api.await_state("returns", "running");
    assert_eq!(error(), "");
    d(&["rm", "-f", "returns"]).ok();
}

#[test]
fn unusual_orders_of_operations_behave_as_in_docker() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let (api, d) = (Api::of(&bed), |args: &[&str]| bed.docker("manager", args));

    d(&["run", "-d", "--name", "one", "busybox", "sleep", "1000"]).ok();
    d(&["pause", "one"]).ok();
    d(&["start", "one"]).fails("cannot start a paused container, try unpause instead");
    d(&["unpause", "one"]).ok();

    let (_, exec) = api.call("POST", "/containers/one/exec", &json!({"Cmd": ["true"]})).expect("created");
    let exec = exec["Id"].as_str().expect("an ID").to_owned();
    d(&["stop", "-t", "0", "one"]).ok();
    let (status, _) = api.call("POST", &format!("/exec/{exec}/start"), &json!({"Detach": true})).expect("responds");
    assert_eq!(status, 404, "execs that have not been started end with their container");

    for _ in 0..3 {
        d(&["start", "one"]).ok();
        let pid = d(&["inspect", "-f", "{{.State.Pid}}", "one"]).ok();
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("runs");
        let shim = status.lines().find_map(|l| l.strip_prefix("PPid:\t")).expect("has a parent");
        let killed = Run::of(Command::new("kill").args(["-9", shim]));
        assert_eq!(killed.code, 0, "{}", killed.err);
        let shim = format!("/proc/{shim}");
        wait("the end of the shim", || that(!Path::new(&shim).exists(), "it still exists"));
        assert_eq!(d(&["start", "one"]).ok(), "one", "a container whose shim was killed starts at once");
        assert_eq!(d(&["exec", "one", "echo", "works"]).ok(), "works");
        assert!(!Path::new(&format!("/proc/{pid}/exe")).exists(), "the old process is gone");
        d(&["stop", "-t", "0", "one"]).ok();
    }

    // A client that sees the end of the output reads the right exit code.
    for _ in 0..20 {
        d(&["create", "--name", "three", "busybox", "sh", "-c", "exit 3"]).ok();
        let (upgrade, path) = ("Connection: Upgrade\r\nUpgrade: tcp", "/containers/three/attach?stream=1&stdout=1");
        let mut stream = api.send_with(upgrade, "POST", path, &Value::Null).expect("attached");
        // The response to the upgrade shows that the client is attached.
        let mut byte = [0];
        stream.read_exact(&mut byte).expect("a response");
        assert_eq!(api.post("/containers/three/start"), Some(204));
        let _ = stream.read_to_end(&mut Vec::new());
        assert_eq!(api.state("three"), Some(("exited".to_owned(), 3)));
        d(&["rm", "three"]).ok();
    }

    // Networks of stopped containers.
    d(&["network", "create", "--subnet", "10.55.0.0/24", "t1"]).ok();
    d(&["create", "--name", "two", "--network", "t1", "busybox", "sleep", "1000"]).ok();
    d(&["network", "connect", "--ip", "10.55.0.77", "t1", "two"]).ok();
    d(&["start", "two"]).ok();
    let address = d(&["inspect", "-f", "{{.NetworkSettings.Networks.t1.IPAddress}}", "two"]).ok();
    assert_eq!(address, "10.55.0.77", "the endpoint takes the new settings");
    d(&["network", "connect", "t1", "two"]).fails("already exists in network t1");
    d(&["stop", "-t", "0", "two"]).ok();
    d(&["network", "rm", "t1"]).ok();
    d(&["start", "two"]).fails("not found");
    d(&["network", "disconnect", "-f", "t1", "two"]).ok();
    d(&["start", "two"]).ok();
}

/// The expected state of a container that only one client changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Model {
    Missing,
    Stopped,
    Running,
}

impl Model {
    fn fits(self, state: &str) -> bool {
        match self {
            Self::Missing => state == "missing",
            Self::Stopped => state == "created" || state == "exited",
            Self::Running => state == "running",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Create,
    Start,
    Stop,
    Kill,
    Restart,
    Remove,
    ForceRemove,
    Exec,
}

impl Operation {
    /// Returns the status of the response and the state afterwards.
    fn expected(self, before: Model) -> (u16, Model) {
        use Model::{Missing, Running, Stopped};
        match (self, before) {
            (Self::Create, Missing) => (201, Stopped),
            (Self::Create, state) => (409, state),
            (_, Missing) => (404, Missing),
            (Self::Start, Running) => (304, Running),
            (Self::Start | Self::Restart, _) => (204, Running),
            (Self::Stop, Stopped) => (304, Stopped),
            (Self::Stop | Self::Kill, Running) => (204, Stopped),
            (Self::Kill | Self::Exec, Stopped) => (409, Stopped),
            (Self::Remove, Running) => (409, Running),
            (Self::Remove | Self::ForceRemove, _) => (204, Missing),
            (Self::Exec, Running) => (201, Running),
        }
    }

    fn request(self, name: &str) -> (&'static str, String, Value) {
        let container = |rest: &str| format!("/containers/{name}{rest}");
        match self {
            Self::Create => {
                let script = "trap 'exit 7' TERM; while :; do sleep 0.05; done";
                let body = json!({"Image": "busybox", "Cmd": ["sh", "-c", script]});
                ("POST", format!("/containers/create?name={name}"), body)
            }
            Self::Start => ("POST", container("/start"), Value::Null),
            Self::Stop => ("POST", container("/stop?t=1"), Value::Null),
            Self::Kill => ("POST", container("/kill"), Value::Null),
            Self::Restart => ("POST", container("/restart?t=0"), Value::Null),
            Self::Remove => ("DELETE", container(""), Value::Null),
            Self::ForceRemove => ("DELETE", container("?force=1"), Value::Null),
            Self::Exec => ("POST", container("/exec"), json!({"Cmd": ["true"]})),
        }
    }
}

/// Deterministic random numbers (xorshift).
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % limit
    }
}

/// Changes two containers at random and compares each result with the model. Returns the number of operations.
fn client(api: &Api, number: u64, seed: u64, deadline: Instant) -> u32 {
    let mut random = Random(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ (number + 1));
    // Not hexadecimal: after its removal, the name would also match the ID of another container.
    let names = [format!("own{number}a"), format!("own{number}b")];
    let mut models = [Model::Missing; 2];
    let mut operations = 0;
    while operations < ENOUGH / CLIENTS || (operations < OPERATIONS / CLIENTS && Instant::now() < deadline) {
        operations += 1;
        let index = usize::from(random.below(2) == 1);
        let (name, before) = (&names[index], models[index]);
        let operation = match random.below(16) {
            _ if before == Model::Missing => Operation::Create,
            0 => Operation::Create,
            1..5 => Operation::Start,
            5..8 => Operation::Stop,
            8 => Operation::Kill,
            9..12 => Operation::Restart,
            12 => Operation::Remove,
            13 => Operation::ForceRemove,
            _ => Operation::Exec,
        };
        let (status, after) = operation.expected(before);
        let (method, path, body) = operation.request(name);
        let disconnects = random.below(6) == 0;
        let limit = if disconnects { Duration::from_millis(random.below(60)).max(Duration::from_millis(1)) } else { LONG };
        let response = api.call_within(limit, method, &path, &body);
        let context = format!("client {number}, operation {operations}: {operation:?} of {name} ({before:?})");
        if let Some((got, body)) = response {
            assert_eq!(got, status, "{context}: {body}");
            models[index] = after;
            let (state, code) = settled(api, name);
            assert!(after.fits(&state), "{context}: {state}");
            // SIGTERM may arrive before the program handles it.
            let killed = (operation, before) == (Operation::Kill, Model::Running);
            let codes: &[i64] = if killed { &[137] } else { &[0, 7, 137] };
            assert!(state != "exited" || codes.contains(&code), "{context}: exit code {code}");
        } else {
            // The request was executed, is being executed, or never reached the daemon. In each case, repeating it has the same
            // result; if necessary, it waits for the first one.
            let (again, _) = operation.expected(after);
            let state = wait("a response", || {
                let (got, _) = api.call(method, &path, &body).ok_or("none")?;
                assert!(got == status || got == again, "{context}, repeated: {got}");
                if operation == Operation::Restart {
                    // The second restart may have overtaken the first one. A start waits for a restart in progress.
                    api.post(&format!("/containers/{name}/start")).ok_or("none")?;
                }
                let (state, _) = settled(api, name);
                // The name of a container is reserved while it is being created. If the daemon is killed then, it is free
                // again.
                that(operation != Operation::Create || state != "missing", "not created").map(|()| state)
            });
            assert!(after.fits(&state), "{context}, repeated: {state}");
            models[index] = after;
        }
    }
    operations
}

/// Returns the state of a container as soon as the daemon responds.
fn settled(api: &Api, name: &str) -> (String, i64) {
    wait("the daemon to respond", || api.state(name).ok_or_else(|| "no response".to_owned()))
}

/// Number of clients that work at the same time.
const CLIENTS: u32 = 8;
/// Number of operations of all clients together.
const OPERATIONS: u32 = 1000;
/// Number of operations after which a slow machine may stop at the deadline.
const ENOUGH: u32 = 250;

#[test]
fn concurrent_clients_and_killed_daemons_leave_every_container_as_requested() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let seed = std::env::var("SKEP_SEED").ok().and_then(|s| s.parse().ok()).unwrap_or(1);
    let api = Api::of(&bed);
    let deadline = Instant::now() + Duration::from_secs(120);
    let mut kills = 0;
    let operations: u32 = std::thread::scope(|scope| {
        let clients: Vec<_> = (0..u64::from(CLIENTS))
            .map(|number| {
                let api = &api;
                scope.spawn(move || client(api, number, seed, deadline))
            })
            .collect();
        let mut random = Random(seed + 100);
        while !clients.iter().all(std::thread::ScopedJoinHandle::is_finished) {
            std::thread::sleep(Duration::from_millis(1500 + random.below(3000)));
            bed.kill_daemon("manager");
            bed.start_daemon("manager");
            kills += 1;
        }
        clients.into_iter().map(|c| c.join().expect("a client that agrees with the daemon")).sum()
    });
    println!("{operations} operations, {kills} killed daemons, seed {seed}");

    let listed = bed.docker("manager", &["ps", "-aq"]).ok();
    for id in listed.lines() {
        bed.docker("manager", &["rm", "-f", id]).ok();
    }
    await_clean(&bed);
}

#[test]
fn spawner_is_replaced_when_killed_and_ends_with_its_daemon() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let d = |args: &[&str]| bed.docker("manager", args).ok();
    let read = |pid: &str, file: &str| std::fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let parent = |pid: &str| read(pid, "stat").split(' ').nth(3).expect("a process").to_owned();
    let run = |name: &str| {
        d(&["run", "-d", "--name", name, "busybox", "sleep", "1000"]);
        let shim = parent(&d(&["inspect", "-f", "{{.State.Pid}}", name]));
        let mut all = skep_linux::host::processes_in(&netns_path(&bed.playground.place, "manager"))
            .into_iter()
            .map(|pid| pid.to_string());
        let spawner = all.find(|pid| read(pid, "comm") == "skep-spawner\n").expect("a spawner");
        let stack = |pid: &str| read(pid, "stat").split(' ').nth(27).map(str::to_owned);
        assert_eq!(stack(&shim), stack(&spawner), "the shim is a fork");
        spawner
    };
    let kill = |pid: &str, spawner: &str| {
        skep_linux::host::kill_all(&[pid.parse().expect("a process")]);
        wait("the spawner to end", || {
            let stat = read(spawner, "stat");
            that(stat.is_empty() || stat.contains(") Z "), stat)
        });
    };
    let first = run("one");
    assert_eq!(run("two"), first);
    kill(&first, &first);
    let second = run("three");
    assert_eq!(d(&["exec", "one", "echo", "works"]), "works");
    kill(&parent(&second), &second);
}
