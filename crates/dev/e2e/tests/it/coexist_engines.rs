//! Several engines on one host: each changes only its own links, tables and namespaces.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use skep_e2e::testbed::{Testbed, binary};
use skep_e2e::{Run, that, wait, web};
use skep_playground::lan::netns_path;
use skep_testkit::images;

/// Another daemon on a host of the test, with its own roots. It ends with its containers when dropped.
struct Second {
    dir: PathBuf,
    ns: PathBuf,
    cgroup: String,
    child: Child,
}

impl Second {
    fn start(bed: &Testbed) -> Self {
        let dir = bed.scratch().join("second");
        let ns = netns_path(&bed.playground.place, "manager");
        std::fs::create_dir_all(&dir).expect("a directory");
        std::fs::write(dir.join("daemon.json"), "{}").expect("a configuration");
        let cgroup = format!("/skep-{}-manager/second", bed.playground.place.name);
        let child = Self::spawn(&dir, &ns, &cgroup);
        let second = Self { dir, ns, cgroup, child };
        second.await_api();
        second
    }

    fn spawn(dir: &Path, ns: &Path, cgroup: &str) -> Child {
        let log = std::fs::File::options().create(true).append(true).open(dir.join("log")).expect("a log");
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", ns.display())).arg(binary()).arg("daemon");
        command.arg("-H").arg(format!("unix://{}", dir.join("docker.sock").display()));
        command.arg("--data-root").arg(dir.join("data")).arg("--exec-root").arg(dir.join("run"));
        command.arg("--cgroup-parent").arg(cgroup).arg("--config-file").arg(dir.join("daemon.json"));
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a log")).stderr(log).spawn().expect("skep runs")
    }

    fn await_api(&self) {
        wait("the second daemon to answer", || {
            let run = self.docker("info --format {{.ID}}");
            that(run.code == 0, format!("{}{}", run.err, self.log()))
        });
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }

    fn docker(&self, args: &str) -> Run {
        let host = format!("unix://{}", self.dir.join("docker.sock").display());
        Run::of(Command::new("docker").env("DOCKER_HOST", host).args(args.split_whitespace()))
    }

    fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    fn restart(&mut self) {
        self.kill();
        self.child = Self::spawn(&self.dir, &self.ns, &self.cgroup);
        self.await_api();
    }
}

impl Drop for Second {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- log of the second daemon:\n{}", self.log());
        }
        for id in self.docker("ps -aq").out.lines() {
            let _ = self.docker(&format!("rm -f {id}"));
        }
        self.kill();
        for pin in std::fs::read_dir(self.dir.join("run/netns")).into_iter().flatten().flatten() {
            let _ = Command::new("umount").arg("-l").arg(pin.path()).stderr(Stdio::null()).status();
        }
        skep_linux::share::remove(&self.cgroup);
    }
}

/// Returns a host with busybox and the image's archive, or `None` if such a host cannot be created here.
fn host() -> Option<(Testbed, PathBuf)> {
    let (bed, busybox) = (Testbed::with_busybox()?, images::busybox()?);
    let archive = bed.scratch().join("busybox.tar");
    std::fs::write(&archive, images::archive(&busybox, "busybox:latest")).expect("written");
    Some((bed, archive))
}

/// Runs a command in the host's network namespace.
fn within(bed: &Testbed, command: &str) -> Run {
    let ns = netns_path(&bed.playground.place, "manager");
    Run::of(Command::new("nsenter").arg(format!("--net={}", ns.display())).args(command.split_whitespace()))
}

/// Arguments of `run` for a server whose response is `text`.
fn server(name: &str, port: u16, text: &str) -> Vec<String> {
    let script = format!("while true; do echo {text} | nc -l -p 80; done");
    let port = format!("{port}:80");
    ["run", "-d", "--name", name, "-p", &port, "busybox", "sh", "-c", &script].map(str::to_owned).to_vec()
}

/// Waits until a published port returns the text.
fn responds(address: &str, port: u16, text: &str) {
    wait(&format!("port {port}"), || {
        let answer = web::exchange(address, port, b"", |t| t.ends_with('\n'))?;
        that(answer.trim() == text, answer)
    });
}

#[test]
fn two_daemons_serve_their_containers_in_one_network_namespace() {
    let Some((bed, archive)) = host() else { return };
    let address = bed.address("manager");
    let first = |args: &[String]| bed.docker("manager", &args.iter().map(String::as_str).collect::<Vec<_>>());
    let _ = first(&server("one", 8001, "first")).ok();
    responds(&address, 8001, "first");
    let before = wait("the kernel to confirm the bridge's addresses", || {
        let addresses = within(&bed, "ip -o addr show docker0").ok();
        that(addresses.contains("inet6") && !addresses.contains("tentative"), &addresses).map(|()| addresses)
    });

    let mut second = Second::start(&bed);
    let _ = second.docker(&format!("load -qi {}", archive.display())).ok();
    let host = format!("unix://{}", second.dir.join("docker.sock").display());
    let run = |args: Vec<String>| Run::of(Command::new("docker").env("DOCKER_HOST", &host).args(args));
    let _ = run(server("two", 8002, "second")).ok();
    let both = || {
        responds(&address, 8001, "first");
        responds(&address, 8002, "second");
    };
    both();
    assert_eq!(within(&bed, "ip -o addr show docker0").ok(), before, "the first daemon's bridge has changed");
    let info = second.docker("info").err;
    assert!(info.contains("docker0 belongs to another engine: network bridge uses skep0"), "{info}");
    // Clients resolve localhost to ::1 first, also for containers without IPv6.
    for port in [8001, 8002] {
        let script = format!("exec 3<>/dev/tcp/::1/{port}; read -r line <&3; echo $line");
        let ns = netns_path(&bed.playground.place, "manager");
        // Between two connections, the server does not listen.
        wait(&format!("port {port} of ::1"), || {
            let answer = Run::of(
                Command::new("nsenter").arg(format!("--net={}", ns.display())).args(["timeout", "5", "bash", "-c", &script]),
            );
            that(["first\n", "second\n"].contains(&answer.out.as_str()), format!("{answer:?}"))
        });
    }
    assert_eq!(bed.d("manager", "port one").ok(), "80/tcp -> 0.0.0.0:8001\n80/tcp -> [::]:8001");

    // A port has one owner, even if the engines differ.
    let taken = run(server("three", 8001, "third"));
    assert!(taken.code != 0 && taken.err.contains("already in use"), "{taken:?}");
    let _ = second.docker("rm -f three");

    // Each daemon finds its own objects again, and leaves the others alone.
    second.restart();
    both();
    bed.kill_daemon("manager");
    bed.start_daemon("manager");
    both();
    for (name, log) in [("first", bed.log("manager")), ("second", second.log())] {
        assert!(!log.contains("changed externally"), "the {name} daemon repaired changes:\n{log}");
    }

    // Both can be in different swarms.
    let _ = bed.d("manager", &format!("swarm init --advertise-addr {address}")).ok();
    let own = format!("swarm init --advertise-addr {address}:2378 --listen-addr {address}:2378 --data-path-port 5789");
    let _ = second.docker(&own).ok();
    both();
    let _ = second.docker("swarm leave --force").ok();
    let _ = bed.d("manager", "swarm leave --force").ok();
    both();
}

#[test]
fn daemon_with_a_used_exec_root_refuses_to_start() {
    let Some((bed, _)) = host() else { return };
    let host = bed.host("manager");
    let exec_root = host.exec_root(&bed.playground.place);
    let dir = bed.scratch().join("other");
    std::fs::create_dir_all(&dir).expect("a directory");
    std::fs::write(dir.join("daemon.json"), "{}").expect("a configuration");
    // In the network of the test's host, so that a daemon that starts by mistake changes nothing else.
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", netns_path(&bed.playground.place, "manager").display())).arg(binary());
    command.arg("daemon").arg("-H").arg(format!("unix://{}", dir.join("docker.sock").display()));
    command.arg("--data-root").arg(dir.join("data")).arg("--exec-root").arg(&exec_root);
    command.arg("--config-file").arg(dir.join("daemon.json"));
    let run = Run::of(&mut command);
    let daemon = std::fs::read_to_string(exec_root.join("daemon.lock")).expect("the lock names the daemon");
    let text = format!("{} is used by another skep daemon (process {daemon})", exec_root.display());
    assert!(run.code == 1 && run.err.contains(&text), "{run:?}");
}

#[test]
fn docker0_of_another_engine_is_left_alone() {
    let Some((bed, _)) = host() else { return };
    // Docker's bridge exists before Skep's first start.
    bed.kill_daemon("manager");
    let place = &bed.playground.place;
    for root in [bed.host("manager").data_root(place), bed.host("manager").exec_root(place)] {
        std::fs::remove_dir_all(root).expect("an empty root");
    }
    for command in [
        "ip link del docker0",
        "ip link add docker0 address 02:42:11:22:33:44 type bridge",
        "ip addr add 172.17.0.1/16 dev docker0",
        "ip link set docker0 up",
    ] {
        let _ = within(&bed, command).ok();
    }
    let state = || (within(&bed, "ip -o link show docker0").ok(), within(&bed, "ip -o -4 addr show docker0").ok());
    let before = state();
    bed.start_daemon("manager");
    let inspect = bed.d("manager", "network inspect bridge").ok();
    assert!(inspect.contains("\"skep0\"") && inspect.contains("\"Subnet\"") && !inspect.contains("172.17."), "{inspect}");
    bed.kill_daemon("manager");
    bed.start_daemon("manager");
    assert_eq!(state(), before);
    let info = bed.d("manager", "info").err;
    assert!(info.contains("docker0 belongs to another engine"), "{info}");
}
