//! The hosts of one test, with a client for their daemons. Everything is removed when the value is dropped, also after
//! a panic.

mod forming;
mod pauses;
mod shell;
mod swarm_host;

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use serde_json::Value;
use skep_cli::client::ClientError;
use skep_playground::PlaygroundConfig;
use skep_playground::host::PlaygroundHost;
use skep_playground::swarm::{Playground, down, host_names};
pub use skep_testkit::LONG;
use skep_testkit::images::{archive, busybox};
use skep_testkit::skip;
use tokio::runtime::Runtime;

use self::pauses::Pauses;
use crate::client::Client;
use crate::{Run, images, that, wait};

/// Finds the skep binary under test.
///
/// # Panics
/// If there is none.
#[must_use]
pub fn binary() -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR").map(|d| Path::new(&d).join("debug/skep"));
    // The result must not contain `..`, which is not allowed in the paths of the demo image's archive.
    let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../target/debug/skep").canonicalize().ok();
    let candidates = [std::env::var_os("SKEP_BIN").map(PathBuf::from), target, own];
    let found = candidates.into_iter().flatten().find(|p| p.exists());
    found.unwrap_or_else(|| panic!("no skep binary: build it with `cargo build -p skep`, or set SKEP_BIN"))
}

/// The hosts of one test.
#[derive(Debug)]
pub struct Testbed {
    /// The hosts and their network.
    pub playground: Playground,
    runtime: Runtime,
    client: Client,
    pauses: Pauses,
    /// The claim on the playground's number. Fields are dropped after [`Testbed`] itself, so it lasts until everything is
    /// removed.
    _claim: UnixListener,
}

/// Claims the first playground number that is not in use, and waits for one if necessary. The claim is a socket with an
/// abstract name: such a name is unique in a network namespace, like the bridges and addresses that the number stands
/// for, and the kernel releases it with the process.
fn claim() -> (u8, UnixListener) {
    let mut claimed = None;
    wait("a free playground number", || {
        claimed = (0..=PlaygroundConfig::LAST_TEST).find_map(|number| {
            let address = SocketAddr::from_abstract_name(format!("skep-e2e-{number}")).ok()?;
            Some((number, UnixListener::bind_addr(&address).ok()?))
        });
        that(claimed.is_some(), "all numbers are in use")
    });
    claimed.unwrap_or_else(|| panic!("no free playground number"))
}

impl Drop for Testbed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let p = &self.playground;
            for h in &p.hosts {
                let log = std::fs::read_to_string(h.log(&p.place)).unwrap_or_default();
                let lines: Vec<&str> = log.lines().collect();
                eprintln!("--- log of {}:\n{}", h.name, lines[lines.len().saturating_sub(40)..].join("\n"));
            }
        }
        if let Err(e) = down(&self.playground.place) {
            eprintln!("clean up: {e}");
        }
    }
}

/// Removes a playground that could not be started completely.
struct Half(Option<PlaygroundConfig>);

impl Drop for Half {
    fn drop(&mut self) {
        if let Some(place) = &self.0 {
            let _ = down(place);
        }
    }
}

impl Testbed {
    /// Starts hosts with a daemon each and no swarm. `flags` go to each daemon.
    ///
    /// # Panics
    /// If the hosts cannot be made.
    #[must_use]
    pub fn bare(hosts: u8, flags: &[String]) -> Self {
        Self::bare_with(hosts, |_| flags.to_vec())
    }

    /// Starts one host with a busybox image, or returns `None` if this machine cannot run it.
    ///
    /// # Panics
    /// If the host cannot be made.
    #[must_use]
    pub fn with_busybox() -> Option<Self> {
        if let Some(why) = crate::missing() {
            skip(why);
            return None;
        }
        let Some(busybox) = busybox() else {
            skip("needs the static busybox");
            return None;
        };
        let bed = Self::one_host(|_| Vec::new());
        bed.load(archive(&busybox, "busybox:latest"));
        Some(bed)
    }

    /// Starts hosts whose daemons' flags depend on the playground, for example on its addresses.
    ///
    /// # Panics
    /// If the hosts cannot be made.
    #[must_use]
    pub fn bare_with(hosts: u8, flags: impl FnOnce(&PlaygroundConfig) -> Vec<String>) -> Self {
        Self::bare_of(binary(), hosts, flags)
    }

    /// Starts hosts whose daemons run another binary than the one under test.
    ///
    /// # Panics
    /// If the hosts cannot be made.
    #[must_use]
    pub fn bare_of(program: PathBuf, hosts: u8, flags: impl FnOnce(&PlaygroundConfig) -> Vec<String>) -> Self {
        Self::start(program, hosts, |place| place, flags)
    }

    fn start(
        program: PathBuf,
        hosts: u8,
        adapt: impl FnOnce(PlaygroundConfig) -> PlaygroundConfig,
        flags: impl FnOnce(&PlaygroundConfig) -> Vec<String>,
    ) -> Self {
        let (number, claim) = claim();
        let runtime = Runtime::new().unwrap_or_else(|e| panic!("make a runtime: {e}"));
        let place = adapt(PlaygroundConfig::test(number, program, &crate::data_dir()));
        let mut half = Half(Some(place.clone()));
        let flags = flags(&place);
        let playground = runtime
            .block_on(Playground::up(place, &host_names(hosts), &flags))
            .unwrap_or_else(|e| panic!("bring the hosts up: {e}"));
        half.0 = None;
        let pauses = Pauses::start(&playground);
        Self { playground, runtime, client: Client::Docker, pauses, _claim: claim }
    }

    /// Loads the demo image on every host under the given tag.
    ///
    /// # Panics
    /// If that fails.
    pub fn load_demo(&self, tag: &str, version: &str) {
        self.load(images::demo(tag, version));
    }

    /// Loads an image archive on every host.
    ///
    /// # Panics
    /// If that fails.
    pub fn load(&self, archive: Vec<u8>) {
        self.runtime.block_on(self.playground.load_everywhere(archive.into())).unwrap_or_else(|e| panic!("load an image: {e}"));
    }

    /// Loads an image archive on one host.
    ///
    /// # Panics
    /// If that fails.
    pub fn load_on(&self, host: &str, archive: Vec<u8>) {
        let client = self.playground.client(self.host(host));
        let answer = self.runtime.block_on(client.upload("/images/load?quiet=1", archive.into()));
        let text = answer.unwrap_or_else(|e| panic!("load an image on {host}: {e}"));
        assert!(!text.contains("\"error\""), "load an image on {host}: {text}");
    }

    /// Returns a host by name.
    ///
    /// # Panics
    /// If there is no such host.
    #[must_use]
    pub fn host(&self, name: &str) -> &PlaygroundHost {
        self.playground.host(name).unwrap_or_else(|e| panic!("{e}"))
    }

    /// Runs the test's client (`docker` by default) against a host's daemon.
    #[must_use]
    pub fn docker(&self, host: &str, args: &[&str]) -> Run {
        Run::of(&mut self.command(host, args))
    }

    /// Like [`Testbed::docker`], with arguments that are separated by spaces.
    #[must_use]
    pub fn d(&self, host: &str, args: &str) -> Run {
        self.docker(host, &args.split_whitespace().collect::<Vec<_>>())
    }

    /// Selects the client that the test uses.
    #[must_use]
    pub fn by(self, client: Client) -> Self {
        let mut bed = self;
        bed.client = client;
        bed
    }

    /// Returns the command of the test's client for a host's daemon.
    #[must_use]
    pub fn command(&self, host: &str, args: &[&str]) -> Command {
        self.command_of(self.client, host, args)
    }

    /// Returns the command of `skep` for a host's daemon, regardless of the test's client.
    #[must_use]
    pub fn skep_command(&self, host: &str, args: &[&str]) -> Command {
        self.command_of(Client::Skep, host, args)
    }

    /// Returns the command of a client for a host's daemon.
    #[must_use]
    pub fn command_of(&self, client: Client, host: &str, args: &[&str]) -> Command {
        let mut command = match client {
            Client::Docker => Command::new("docker"),
            Client::Skep => Command::new(&self.playground.place.binary),
        };
        let socket = self.host(host).socket(&self.playground.place);
        command.env("DOCKER_HOST", format!("unix://{}", socket.display()));
        // The configuration of the user who runs the tests must not affect them.
        command.env("DOCKER_CONFIG", &self.playground.place.run).env("XDG_CONFIG_HOME", self.scratch().join("config"));
        command.args(args);
        command
    }

    /// Starts the client without waiting for its end.
    ///
    /// # Panics
    /// If it cannot be started.
    #[must_use]
    pub fn start_docker(&self, host: &str, args: &str) -> std::process::Child {
        let mut c = self.command(host, &args.split_whitespace().collect::<Vec<_>>());
        c.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        c.spawn().unwrap_or_else(|e| panic!("start docker {args}: {e}"))
    }

    /// Calls a host's API.
    ///
    /// # Errors
    /// The daemon's error text with its status.
    pub fn api(&self, host: &str, method: &str, path: &str, body: Option<&Value>) -> Result<Value, String> {
        let client = self.playground.client(self.host(host));
        self.runtime.block_on(client.call(method, path, body)).map_err(|e| e.to_string())
    }

    /// Calls a host's API and expects an error. Returns its status and text.
    ///
    /// # Panics
    /// If the call succeeds.
    #[must_use]
    pub fn refused(&self, host: &str, method: &str, path: &str, body: Option<&Value>) -> (u16, String) {
        let client = self.playground.client(self.host(host));
        match self.runtime.block_on(client.call(method, path, body)) {
            Err(ClientError::Refused { status, message, .. }) => (status, message),
            other => panic!("{method} {path} with {body:?} was not refused: {other:?}"),
        }
    }

    /// Calls a host's API. Returns the status (200 for every success) and the JSON or text of the response.
    ///
    /// # Panics
    /// If there is no response.
    #[must_use]
    pub fn answer(&self, host: &str, method: &str, path: &str, body: Option<&Value>) -> (u16, Value) {
        let client = self.playground.client(self.host(host));
        match self.runtime.block_on(client.call(method, path, body)) {
            Ok(answer) => (200, answer),
            Err(ClientError::Refused { status, message, .. }) => (status, Value::String(message)),
            Err(e) => panic!("{method} {path} with {body:?}: {e}"),
        }
    }

    /// Returns the tasks of a service that are running and should be running.
    #[must_use]
    pub fn running(&self, host: &str, service: &str) -> Vec<Live> {
        let filter = format!("%7B%22service%22%3A%5B%22{service}%22%5D%7D");
        let tasks = self.api(host, "GET", &format!("/tasks?filters={filter}"), None).unwrap_or_default();
        let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
        let live = |t: &&Value| t["Status"]["State"] == "running" && t["DesiredState"] == "running";
        let mut found: Vec<Live> = tasks
            .as_array()
            .map(Vec::as_slice)
            .unwrap_or_default()
            .iter()
            .filter(live)
            .map(|t| Live {
                id: text(&t["ID"]),
                slot: t["Slot"].as_u64().unwrap_or_default(),
                node: text(&t["NodeID"]),
                container: text(&t["Status"]["ContainerStatus"]["ContainerID"]),
                pid: t["Status"]["ContainerStatus"]["PID"].as_i64().unwrap_or_default(),
            })
            .collect();
        found.sort_by_key(|l| l.slot);
        found
    }

    /// Waits until exactly `n` tasks of a service are running.
    ///
    /// # Panics
    /// After [`LONG`], with the output of `service ps`.
    pub fn await_running(&self, host: &str, service: &str, n: usize) -> Vec<Live> {
        let begin = Instant::now();
        wait(&format!("{n} tasks of {service}"), || {
            let live = self.running(host, service);
            if live.len() == n {
                return Ok(live);
            }
            // Only the last reason is shown, and starting a client costs more than the check.
            that(begin.elapsed() > LONG / 2, format!("{live:?}"))?;
            Err(self.docker(host, &["service", "ps", "--no-trunc", service]).out)
        })
    }

    /// Returns the node ID of a host.
    #[must_use]
    pub fn node_id(&self, host: &str) -> String {
        self.docker(host, &["info", "--format", "{{.Swarm.NodeID}}"]).ok()
    }

    /// Returns the names of a host's running containers.
    #[must_use]
    pub fn containers(&self, host: &str) -> Vec<String> {
        let mut names: Vec<String> =
            self.docker(host, &["ps", "--format", "{{.Names}}"]).ok().lines().map(str::to_owned).collect();
        names.sort();
        names
    }

    /// Returns container ID and process ID of a host's running containers.
    #[must_use]
    pub fn processes(&self, host: &str) -> Vec<(String, i64)> {
        let ids = self.docker(host, &["ps", "-q", "--no-trunc"]).ok();
        let process = |id: &str| {
            let inspected = self.docker(host, &["inspect", "--format", "{{.State.Pid}}", id]);
            // It may have been removed since the list.
            (!inspected.err.contains("No such object")).then(|| (id.to_owned(), inspected.ok().parse().unwrap_or_default()))
        };
        let mut all: Vec<(String, i64)> = ids.lines().filter_map(process).collect();
        all.sort();
        all
    }

    /// Returns `status availability manager-status` of a node, as listed by the host `teller`.
    #[must_use]
    pub fn node(&self, teller: &str, id: &str) -> String {
        let format = "{{.ID}} {{.Status}} {{.Availability}} {{.ManagerStatus}}";
        let ls = self.docker(teller, &["node", "ls", "--format", format]);
        let line = ls.out.lines().find_map(|l| l.strip_prefix(id)).map(|l| l.trim().to_owned());
        line.unwrap_or_else(|| format!("not listed {}", ls.err.trim()))
    }

    /// Waits until the host `teller` lists a node with the given status. A leader counts as reachable too: on a slow disk, the
    /// managers can choose another one at any time.
    ///
    /// # Panics
    /// After [`LONG`].
    pub fn await_node(&self, teller: &str, id: &str, shown: &str) {
        wait(&format!("node {id} to be {shown}"), || {
            let now = self.node(teller, id);
            let is_leader = now.strip_suffix("Leader").is_some_and(|rest| shown.strip_suffix("Reachable") == Some(rest));
            that(now == shown || is_leader, now)
        });
    }

    /// Returns the leader's host according to the host `teller`.
    ///
    /// # Errors
    /// If that host knows no leader.
    pub fn leader(&self, teller: &str) -> Result<String, String> {
        let ls = self.docker(teller, &["node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}"]);
        let found = ls.out.lines().find_map(|l| l.strip_suffix(" Leader").map(str::to_owned));
        found.ok_or_else(|| format!("{}{}", ls.out, ls.err))
    }

    /// Simulates a loss of power.
    pub fn power_off(&self, host: &str) {
        self.playground.kill(self.host(host));
    }

    /// Restores a host's power.
    ///
    /// # Panics
    /// If the host does not start.
    pub fn power_on(&self, host: &str) {
        self.runtime.block_on(self.playground.start(self.host(host))).unwrap_or_else(|e| panic!("start {host}: {e}"));
    }

    /// Kills only the daemon.
    pub fn kill_daemon(&self, host: &str) {
        self.host(host).kill_daemon(&self.playground.place);
    }

    /// Pauses or resumes the daemon.
    pub fn pause_daemon(&self, host: &str, paused: bool) {
        self.pauses.set(self.host(host), &self.playground.place, paused);
    }

    /// Sends SIGHUP to the daemon.
    pub fn hang_up(&self, host: &str) {
        pauses::signal(self.host(host).daemon(&self.playground.place), rustix::process::Signal::HUP);
    }

    /// Stops only the daemon.
    ///
    /// # Panics
    /// If it does not exit.
    pub fn stop_daemon(&self, host: &str) {
        self.host(host).stop_daemon(&self.playground.place).unwrap_or_else(|e| panic!("{e}"));
    }

    /// Starts the daemon again.
    ///
    /// # Panics
    /// If it does not respond.
    pub fn start_daemon(&self, host: &str) {
        let started = self.runtime.block_on(self.host(host).start_daemon(&self.playground.place));
        started.unwrap_or_else(|e| panic!("{e}"));
    }

    /// Returns the file by which a host is the same node when it joins again.
    #[must_use]
    pub fn host_key(&self, host: &str) -> std::path::PathBuf {
        self.host(host).data_root(&self.playground.place).join("swarm/host.key")
    }

    /// Lets a host that has left join as a new node.
    pub fn remove_host_key(&self, host: &str) {
        std::fs::remove_file(self.host_key(host)).expect("the host has a key");
    }

    /// Disconnects a host from the network.
    ///
    /// # Panics
    /// If the kernel reports an error.
    pub fn cut(&self, host: &str) {
        self.playground.lan.cut(&self.playground.place, self.host(host)).unwrap_or_else(|e| panic!("cut {host}: {e}"));
    }

    /// Reconnects a host.
    ///
    /// # Panics
    /// If the kernel reports an error.
    pub fn heal(&self, host: &str) {
        self.playground.lan.heal(&self.playground.place, self.host(host)).unwrap_or_else(|e| panic!("heal {host}: {e}"));
    }

    /// Starts the daemon with another binary than the other hosts.
    ///
    /// # Panics
    /// If it does not respond.
    pub fn start_daemon_of(&self, host: &str, program: &Path) {
        let place = PlaygroundConfig { binary: program.to_owned(), ..self.playground.place.clone() };
        let started = self.runtime.block_on(self.host(host).start_daemon(&place));
        started.unwrap_or_else(|e| panic!("{e}"));
    }

    /// Restarts the daemon with a clock that is `minutes` ahead. Returns `None` if libfaketime is not installed.
    ///
    /// # Panics
    /// If the daemon does not respond.
    #[must_use]
    pub fn start_daemon_with_clock(&self, host: &str, minutes: i64) -> Option<()> {
        self.start_daemon_with_faketime(host, &[("FAKETIME", &format!("{minutes:+}m"))])
    }

    /// Like [`Testbed::start_daemon_with_clock`], with the variables of libfaketime that choose the time.
    pub(crate) fn start_daemon_with_faketime(&self, host: &str, clock: &[(&str, &str)]) -> Option<()> {
        let dirs = std::fs::read_dir("/usr/lib").into_iter().flatten().flatten();
        let library = dirs.map(|d| d.path().join("faketime/libfaketimeMT.so.1")).find(|p| p.exists())?;
        let (host, place) = (self.host(host), &self.playground.place);
        let environment = [
            ("LD_PRELOAD", library.to_str().unwrap_or_default()),
            // Timers are not affected, only the time of day.
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
            // Only the daemon: programs in containers have other libraries.
            ("FAKETIME_DONT_RESET", "1"),
        ];
        host.spawn_daemon_with(place, &[&environment, clock].concat()).unwrap_or_else(|e| panic!("{e}"));
        self.runtime.block_on(host.await_daemon(place)).unwrap_or_else(|e| panic!("{e}"));
        Some(())
    }

    /// Drops all packets between two hosts.
    ///
    /// # Panics
    /// If the kernel reports an error.
    pub fn cut_pair(&self, one: &str, other: &str) {
        let p = &self.playground;
        p.lan.cut_pair(&p.place, self.host(one), self.host(other)).unwrap_or_else(|e| panic!("cut {one} from {other}: {e}"));
    }

    /// Allows packets between two hosts again.
    ///
    /// # Panics
    /// If the kernel reports an error.
    pub fn heal_pair(&self, one: &str, other: &str) {
        let p = &self.playground;
        p.lan.heal_pair(&p.place, self.host(one), self.host(other)).unwrap_or_else(|e| panic!("heal {one} and {other}: {e}"));
    }

    /// Runs `skep` against a host's daemon.
    #[must_use]
    pub fn skep(&self, host: &str, args: &[&str]) -> Run {
        Run::of(&mut self.skep_command(host, args))
    }

    /// Returns a directory for the test's files, which is removed with the hosts.
    #[must_use]
    pub fn scratch(&self) -> &Path {
        &self.playground.place.run
    }

    /// Returns a directory like [`scratch`](Self::scratch) for data. Skep does not take those below `/run` for volumes.
    #[must_use]
    pub fn disk(&self) -> &Path {
        &self.playground.place.data
    }

    /// Returns the directory of a host's swarm state.
    #[must_use]
    pub fn swarm_dir(&self, host: &str) -> PathBuf {
        self.host(host).data_root(&self.playground.place).join("swarm")
    }

    /// Returns a host's IPv4 address on the LAN.
    #[must_use]
    pub fn address(&self, host: &str) -> String {
        self.host(host).address.to_string()
    }

    /// Returns a host's IPv6 address on the LAN.
    #[must_use]
    pub fn address6(&self, host: &str) -> String {
        skep_playground::PlaygroundConfig::address6(self.host(host).address).to_string()
    }

    /// Returns a daemon's log.
    #[must_use]
    pub fn log(&self, host: &str) -> String {
        std::fs::read_to_string(self.host(host).log(&self.playground.place)).unwrap_or_default()
    }
}

/// A running task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Live {
    /// Task ID.
    pub id: String,
    /// Slot.
    pub slot: u64,
    /// Node ID.
    pub node: String,
    /// Container ID.
    pub container: String,
    /// Process ID of the container's main process.
    pub pid: i64,
}
