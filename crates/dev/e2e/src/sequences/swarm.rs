//! The hosts of a sequence, and its commands with their transcript.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;
use skep_testkit::images::{archive, busybox};

use super::{Finding, SERVICE};
use crate::Run;
use crate::testbed::{Testbed, binary};

/// The hosts. All of them are managers.
pub(super) const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];
/// Time limit for a command, and for each condition. Many sequences share the processors.
pub(super) const LIMIT: Duration = Duration::from_secs(90);
/// Interval between two queries. Each one starts a process.
pub(super) const POLL: Duration = Duration::from_millis(400);

/// Three managers.
pub(super) struct Swarm {
    pub(super) bed: Testbed,
    /// The host that gets no commands, because it has failed.
    pub(super) absent: Cell<&'static str>,
    began: Instant,
    transcript: RefCell<String>,
}

impl Swarm {
    /// The daemons run the program `first`, if it is given, until their next start.
    pub(super) fn start(first: Option<&Path>) -> Self {
        let mut bed = Testbed::bare_of(first.map_or_else(binary, Path::to_owned), HOSTS.len() as u8, |_| Vec::new());
        bed.playground.place.binary = binary();
        bed.form_with_defaults(HOSTS.len());
        let swarm = Self { bed, absent: Cell::new(""), began: Instant::now(), transcript: RefCell::default() };
        HOSTS.into_iter().for_each(|host| swarm.load_image(host));
        swarm
    }

    pub(super) fn load_image(&self, host: &str) {
        let image = busybox().unwrap_or_else(|| panic!("needs the static busybox"));
        self.bed.load_on(host, archive(&image, "busybox:latest"));
    }

    /// Returns the working directory of all commands.
    pub(super) fn dir(&self) -> &Path {
        self.bed.disk()
    }

    /// Returns the hosts that work.
    pub(super) fn present(&self) -> Vec<&'static str> {
        HOSTS.into_iter().filter(|host| *host != self.absent.get()).collect()
    }

    /// Adds a text to the transcript.
    pub(super) fn note(&self, text: &str) {
        let text = text.trim_end().replace('\n', "\n         ");
        self.transcript.borrow_mut().push_str(&format!("{:6.1} {text}\n", self.began.elapsed().as_secs_f64()));
    }

    pub(super) fn transcript(&self) -> String {
        self.transcript.borrow().clone()
    }

    /// Runs a command line of `skep` through a shell, as a user would, and interrupts it after `limit`.
    fn execute(&self, host: &str, line: &str, limit: Duration) -> Run {
        let skep = self.bed.skep_command(host, &[]);
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("exec timeout {} \"$0\" {line}", limit.as_secs())).arg(skep.get_program());
        shell.envs(skep.get_envs().filter_map(|(name, value)| Some((name, value?)))).current_dir(self.dir());
        Run { command: format!("skep {line}"), ..Run::of(&mut shell) }
    }

    /// Runs a command on a host, and adds it to the transcript.
    pub(super) fn run_within(&self, host: &str, line: &str, limit: Duration) -> Run {
        self.note(&format!("{host}$ skep {line}"));
        let run = self.execute(host, line, limit);
        let code = if run.code == 0 { String::new() } else { format!("exit code {}", run.code) };
        self.note(&format!("  {}{}{code}", run.out, run.err));
        run
    }

    pub(super) fn run_on(&self, host: &str, line: &str) -> Run {
        self.run_within(host, line, LIMIT)
    }

    /// Runs a command on a manager that works.
    pub(super) fn run(&self, line: &str) -> Run {
        self.run_on(self.present()[0], line)
    }

    /// Runs a command that Skep has no reason to refuse. It is repeated, because the leader may be changing.
    pub(super) fn must(&self, line: &str) -> Result<String, Finding> {
        until(&format!("`skep {line}` to succeed"), || {
            let run = self.run(line);
            if run.code == 0 { Ok(run.out) } else { Err(run.err) }
        })
    }

    /// Returns the output of a command that changes nothing, without adding it to the transcript.
    pub(super) fn query_on(&self, host: &str, line: &str) -> Result<String, String> {
        let run = self.execute(host, line, LIMIT);
        // `skep why` also fails if its answer is that something is wrong.
        if run.code == 0 || !run.out.is_empty() { Ok(run.out) } else { Err(run.err) }
    }

    pub(super) fn query(&self, line: &str) -> Result<String, String> {
        self.query_on(self.present()[0], line)
    }

    /// Returns the database's service.
    pub(super) fn service(&self) -> Result<Value, String> {
        let text = self.query(&format!("service inspect {SERVICE}"))?;
        let found = serde_json::from_str::<Value>(&text).map_err(|e| format!("{e}: {text}"))?[0].clone();
        if found.is_object() { Ok(found) } else { Err(format!("there is no service {SERVICE}")) }
    }

    /// Returns a line `HOST STATUS MANAGER-STATUS` for each node, as a host lists them.
    pub(super) fn nodes(&self, host: &str) -> Result<String, String> {
        self.query_on(host, "node ls --format '{{.Hostname}} {{.Status}} {{.ManagerStatus}}'")
    }

    /// Waits until a host lists all nodes as ready and reachable.
    pub(super) fn await_all(&self, host: &str) -> Result<(), Finding> {
        until("all nodes to be ready", || {
            let nodes = self.nodes(host)?;
            let ready = nodes.lines().filter(|line| line.ends_with(" Ready Reachable") || line.ends_with(" Ready Leader"));
            crate::that(ready.count() == HOSTS.len(), &nodes)
        })
    }

    pub(super) fn leader(&self) -> Result<&'static str, Finding> {
        until("a leader", || {
            let nodes = self.nodes(self.present()[0])?;
            let leads = |host: &&str| nodes.lines().any(|line| line.starts_with(host) && line.ends_with(" Leader"));
            HOSTS.into_iter().find(leads).ok_or_else(|| nodes.clone())
        })
    }
}

/// Polls until `probe` returns a value.
pub(super) fn until<T>(what: &str, mut probe: impl FnMut() -> Result<T, String>) -> Result<T, Finding> {
    let begin = Instant::now();
    loop {
        match probe() {
            Ok(value) => return Ok(value),
            Err(why) if begin.elapsed() > LIMIT => return Err(format!("waited {LIMIT:?} for {what}: {why}")),
            Err(_) => std::thread::sleep(POLL),
        }
    }
}
