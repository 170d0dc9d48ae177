//! Three hosts behind one swarm socket, and the client that the tests of this socket share.

mod docker;
mod faults;
mod guards;
mod owners;
mod programs;

use std::io::Write;
use std::process::{Child, Command, Stdio};

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use tempfile::NamedTempFile;

/// Names of the hosts.
const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];

/// Docker's client at the swarm socket of a manager.
#[derive(Clone, Copy)]
struct Socket<'a> {
    bed: &'a Testbed,
    manager: &'a str,
}

impl Socket<'_> {
    /// Returns the command for arguments that are separated by spaces. The text after ` -- ` becomes a script for `sh -c`.
    fn command(self, line: &str) -> Command {
        let (words, script) = line.split_once(" -- ").map_or((line, None), |(words, script)| (words, Some(script)));
        let mut args: Vec<&str> = words.split_whitespace().collect();
        args.extend(script.into_iter().flat_map(|script| ["sh", "-c", script]));
        self.bed.swarm_command(self.manager, &args)
    }

    fn run(self, line: &str) -> Run {
        Run::of(&mut self.command(line))
    }

    fn ok(self, line: &str) -> String {
        self.run(line).ok()
    }

    fn spawn(self, line: &str) -> Process {
        Process::start(&mut self.command(line))
    }

    /// Makes the request of `docker wait`, and returns when the container's node has accepted it. Docker's client does not show
    /// that moment, but the headers of the response do.
    fn begin_wait(self, container: &str) -> Process {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--no-buffer", "--dump-header", "-", "--noproxy", "*", "-X", "POST", "--unix-socket"]);
        curl.arg(self.bed.swarm_socket(self.manager)).arg(format!("http://localhost/containers/{container}/wait"));
        let mut waiter = Process::start(&mut curl);
        waiter.await_text("200 OK");
        waiter
    }

    /// Waits until a command succeeds with this output.
    fn await_output(self, line: &str, expected: &str) {
        wait(&format!("{expected:?} from {line}"), || {
            let run = self.run(line);
            that(run.code == 0 && run.out.trim_end() == expected, format!("{run:?}"))
        });
    }

    /// Waits until neither the swarm socket nor any host lists a container.
    fn await_no_containers(self) {
        self.await_output("ps -a --format {{.Names}}", "");
        for host in HOSTS {
            wait(&format!("{host} to remove its containers"), || {
                let names = self.bed.d(host, "ps -a --format {{.Names}}").ok();
                that(names.is_empty(), names)
            });
        }
    }

    /// Returns the host on which a container exists, according to the hosts' own sockets.
    fn host_of(self, container: &str) -> &'static str {
        let id = self.ok(&format!("inspect --format {{{{.Id}}}} {container}"));
        let hosts: Vec<_> = HOSTS.into_iter().filter(|host| self.bed.d(host, "ps -aq --no-trunc").out.contains(&id)).collect();
        assert_eq!(hosts.len(), 1, "hosts of {container}: {hosts:?}");
        hosts[0]
    }
}

/// A client in the background. It is killed when the value is dropped.
struct Process {
    child: Child,
    /// Standard output and standard error.
    output: NamedTempFile,
}

impl Process {
    fn start(command: &mut Command) -> Self {
        let output = NamedTempFile::new().expect("a file");
        let file = || output.as_file().try_clone().expect("a second handle");
        let child = command.stdin(Stdio::piped()).stdout(file()).stderr(file()).spawn().expect("the client starts");
        Self { child, output }
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.output.path()).expect("the output")).into_owned()
    }

    fn send(&mut self, text: &str) {
        let sent = self.child.stdin.as_mut().expect("the input is open").write_all(text.as_bytes());
        assert!(sent.is_ok(), "the client has ended: {}", self.text());
    }

    fn close_input(&mut self) {
        self.child.stdin = None;
    }

    /// Waits until the output contains a text. Fails if the client ends without it.
    fn await_text(&mut self, expected: &str) {
        wait(&format!("the output {expected:?}"), || {
            let status = self.child.try_wait().expect("the status");
            let text = self.text();
            assert!(status.is_none() || text.contains(expected), "the client ended without {expected:?}: {text}");
            that(text.contains(expected), text)
        });
    }

    /// Waits for the exit code.
    fn await_end(&mut self) -> i32 {
        let status = wait("the end of a client", || self.child.try_wait().expect("the status").ok_or_else(|| self.text()));
        status.code().expect("no signal")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The client may have ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
