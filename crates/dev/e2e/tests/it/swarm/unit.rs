//! The systemd unit: containers survive a restart of the daemon, and systemd leaves their cgroups alone.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::images;

use crate::swarm::needs;

const UNIT: &str = include_str!("../../../../../../packaging/skep.service");
/// Command line of the unit, which the test replaces with its own.
const DAEMON: &str = "/usr/local/bin/skep daemon";
const NAME: &str = "skep-e2e.service";

fn systemctl(args: &[&str]) {
    let _ = Run::of(Command::new("systemctl").args(args)).ok();
}

/// An installed unit, removed with the value.
struct Installed(String);

impl Drop for Installed {
    fn drop(&mut self) {
        // The next run reports a unit that could not be removed.
        let _ = Command::new("systemctl").args(["stop", NAME]).status();
        let _ = std::fs::remove_file(&self.0);
        let _ = Command::new("systemctl").arg("daemon-reload").status();
    }
}

/// Starts a host with a busybox image.
fn bed() -> Testbed {
    let bed = Testbed::bare(1, &[]);
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image, "busybox:latest"));
    bed
}

/// Restarts a host's daemon so that it finds a system in shutdown when it receives SIGTERM.
pub(crate) fn daemon_of_a_host_that_goes_down(bed: &Testbed, host: &str) {
    let tools = bed.playground.place.data.join("tools");
    let said = tools.join("systemctl");
    std::fs::create_dir_all(&tools).expect("made");
    std::fs::write(&said, "#!/bin/sh\necho stopping; exit 1\n").expect("written");
    std::fs::set_permissions(&said, PermissionsExt::from_mode(0o755)).expect("made a program");
    bed.stop_daemon(host);
    let path = format!("{}:{}", tools.display(), std::env::var("PATH").unwrap_or_default());
    bed.host(host).spawn_daemon_with(&bed.playground.place, &[("PATH", &path)]).expect("started");
    wait("the daemon to answer", || that(bed.docker(host, &["ps"]).code == 0, "not yet"));
}

#[test]
fn host_shutdown_stops_containers_gracefully() {
    needs!();
    let bed = bed();
    let d = |args: &[&str]| bed.docker("manager", args);
    daemon_of_a_host_that_goes_down(&bed, "manager");

    let hears = "trap 'echo told; exit 0' USR1; while true; do sleep 0.1; done";
    let run = |more: &[&str], program: &[&str]| d(&[&["run", "-d"], more, &["busybox"], program].concat()).ok();
    let _ = run(&["--name", "hears", "--stop-signal", "USR1", "--restart", "unless-stopped"], &["sh", "-c", hears]);
    let _ = run(&["--name", "deaf", "--stop-timeout", "1", "--restart", "always"], &["sleep", "100000"]);
    let _ = run(&["--name", "once", "--stop-timeout", "1"], &["sleep", "100000"]);
    let _ = run(&["--name", "away", "--restart", "unless-stopped"], &["sleep", "100000"]);
    let _ = d(&["kill", "away"]).ok();
    let before = bed.processes("manager");
    bed.stop_daemon("manager");
    for (id, pid) in &before {
        assert!(!Path::new(&format!("/proc/{pid}")).exists(), "{id} still runs");
    }
    bed.start_daemon("manager");
    wait("the containers with a restart policy to run again", || {
        let running = bed.containers("manager");
        that(running == ["deaf", "hears"], format!("{running:?}"))
    });
    assert_eq!(d(&["logs", "hears"]).ok(), "told");
    assert_eq!(d(&["inspect", "--format", "{{.State.Status}} {{.State.ExitCode}}", "once"]).ok(), "exited 137");
}

#[test]
#[ignore = "needs a machine that systemd has started: cargo xtask long vm-hosts"]
fn containers_survive_unit_restart() {
    needs!();
    assert!(Path::new("/run/systemd/system").exists(), "this machine was not started by systemd");
    let bed = bed();
    bed.stop_daemon("manager");
    let command = bed.host("manager").daemon_command(&bed.playground.place);
    let words: Vec<_> = std::iter::once(command.get_program()).chain(command.get_args()).map(|w| w.to_string_lossy()).collect();
    assert!(UNIT.contains(DAEMON));
    let unit = Installed(format!("/run/systemd/system/{NAME}"));
    std::fs::write(&unit.0, UNIT.replace(DAEMON, &words.join(" "))).expect("written");
    systemctl(&["daemon-reload"]);
    systemctl(&["start", NAME]);

    let d = |args: &[&str]| bed.docker("manager", args);
    let answers = || wait("the daemon to answer", || that(d(&["ps"]).code == 0, "not yet"));
    let main = || Run::of(Command::new("systemctl").args(["show", "-P", "MainPID", NAME])).ok();
    answers();
    let limits = ["-m", "64m", "--cpus", "0.5", "--pids-limit", "50"];
    let id = d(&[&["run", "-d", "--name", "stays"], &limits[..], &["busybox", "sleep", "100000"]].concat()).ok();
    let pid = d(&["inspect", "--format", "{{.State.Pid}}", "stays"]).ok();
    // Returns the container's cgroup with its limits and allowed devices.
    let seen = || {
        let group = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).expect("it runs");
        let dir = Path::new("/sys/fs/cgroup").join(group.trim().trim_start_matches("0::/"));
        let limits = ["memory.max", "cpu.max", "pids.max"].map(|f| std::fs::read_to_string(dir.join(f)).unwrap_or_default());
        let opens = d(&["exec", "stays", "sh", "-c", "rm -f /x; mknod /x c 10 237 && : < /x"]);
        (group, limits, opens.err)
    };
    let before = seen();
    assert!(before.0.contains(&id) && before.2.contains("Operation not permitted"), "{before:?}");
    if before.0.starts_with("0::") {
        assert_eq!(before.1, ["67108864\n", "50000 100000\n", "50\n"]);
    }
    for what in ["daemon-reload", "kill -9", "restart", "stop", "daemon-reexec"] {
        let daemon = main();
        match what {
            "kill -9" => {
                systemctl(&["kill", "--kill-whom=main", "--signal=KILL", NAME]);
                wait("systemd to start it again", || that(!["0", &daemon].contains(&main().as_str()), "not yet"));
            }
            "restart" => systemctl(&["restart", NAME]),
            "stop" => {
                systemctl(&["stop", NAME]);
                systemctl(&["start", NAME]);
            }
            other => systemctl(&[other]),
        }
        answers();
        assert_eq!(seen(), before, "after {what}");
        let _ = d(&["update", "--pids-limit", "50", "stays"]).ok();
        assert!(d(&["stats", "--no-stream", "--format", "{{.MemUsage}}", "stays"]).ok().ends_with("/ 64MiB"), "after {what}");
    }
    let _ = d(&["rm", "-f", "stays"]).ok();
}
