//! Resource limits and statistics of containers with cgroup v1 and v2.

use std::path::{Path, PathBuf};

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};
use skep_testkit::images;

use crate::swarm::needs;

fn bed() -> Testbed {
    let bed = Testbed::bare(1, &[]);
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image, "busybox:latest"));
    bed
}

/// Returns the cgroups of a container, up to `depth` levels below `dir`.
fn groups(dir: &Path, id: &str, depth: u8) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten().filter(|e| e.file_type().is_ok_and(|t| t.is_dir()));
    let below = |path: PathBuf| {
        if path.ends_with(id) {
            vec![path]
        } else if depth > 0 {
            groups(&path, id, depth - 1)
        } else {
            vec![]
        }
    };
    entries.flat_map(|e| below(e.path())).collect()
}

#[test]
fn cpu_memory_and_pids_limits_are_enforced() {
    needs!();
    let bed = bed();
    let d = |args: &[&str]| bed.docker("manager", args);
    let ended = |name: &str| d(&["inspect", "--format", "{{.State.OOMKilled}} {{.State.ExitCode}}", name]).ok();

    let eats = "x=aaaaaaaa; while true; do x=$x$x; done";
    assert_eq!(d(&["run", "--name", "eater", "-m", "16m", "busybox", "sh", "-c", eats]).code, 137);
    assert_eq!(ended("eater"), "true 137");

    // No child may end before the limit is reached. The shell exits at the first error.
    let forks = "for i in 1 2 3 4 5 6 7 8; do sleep 30 & done; wait";
    let refused = d(&["run", "--rm", "--pids-limit", "5", "busybox", "sh", "-c", forks]);
    assert!(refused.err.contains("fork"), "{refused:?}");

    // The initial limits apply at the start, and updated ones immediately.
    let spins = "dd if=/dev/zero of=/dev/shm/x bs=1M count=20; sleep 1000 & while true; do :; done";
    let _ = d(&["run", "-d", "--name", "busy", "--cpus", "0.3", "-m", "64m", "busybox", "sh", "-c", spins]).ok();
    let stats = || d(&["stats", "--no-stream", "--format", "{{.CPUPerc}} {{.PIDs}} {{.MemUsage}}", "busy"]).ok();
    let takes = |least: f64, most: f64, memory: &str| {
        wait(&format!("{least} to {most} % of a processor"), || {
            let shown = stats();
            let words: Vec<&str> = shown.split(['%', ' ']).filter(|w| !w.is_empty()).collect();
            let [share, pids, used, _, limit] = words[..] else { return Err(shown) };
            let number = |text: &str| text.parse::<f64>().unwrap_or(-1.0);
            let (share, used) = (number(share), number(used.trim_end_matches("MiB")));
            that((least..most).contains(&share) && pids == "2" && (20.0..30.0).contains(&used) && limit == memory, &shown)
        });
    };
    takes(15.0, 40.0, "64MiB");
    let _ = d(&["update", "--cpus", "0.1", "-m", "48m", "busy"]).ok();
    takes(2.0, 14.0, "48MiB");
    let _ = d(&["pause", "busy"]).ok();
    takes(0.0, 0.1, "48MiB");
    let _ = d(&["unpause", "busy"]).ok();
    takes(2.0, 14.0, "48MiB");
    let _ = d(&["kill", "busy"]).ok();
    assert_eq!(ended("busy"), "false 137");
}

#[test]
fn container_stop_ends_all_processes() {
    needs!();
    let bed = bed();
    let d = |args: &[&str]| bed.docker("manager", args);
    // Some processes ignore signals, and one is in a cgroup that the container created, as systemd in a container does.
    let script = "for i in 1 2; do (trap '' TERM; sleep 1000; true) & done; g=/sys/fs/cgroup; [ -e $g/cgroup.procs ] || g=$g/pids; \
                  mkdir $g/inner; sleep 2000 & echo $! > $g/inner/cgroup.procs; echo moved; wait";
    let group = Path::new("/sys/fs/cgroup");
    for killed in [false, true] {
        let id = d(&["run", "-d", "--name", "family", "--privileged", "busybox", "sh", "-c", script]).ok();
        wait("the last process to be moved", || that(d(&["logs", "family"]).ok() == "moved", "not yet"));
        // The shell does not wait until its children have started their own.
        let top = wait("the six processes", || {
            let top = d(&["top", "family", "-o", "pid,args"]).ok();
            if top.lines().skip(1).count() >= 6 { Ok(top) } else { Err(top) }
        });
        let pids: Vec<&str> = top.lines().skip(1).filter_map(|l| l.split_whitespace().next()).collect();
        assert!(pids.len() == 6 && top.contains("sleep 2000"), "{top}");
        assert!(!groups(group, &id, 2).is_empty(), "the look at groups sees none");
        if killed {
            // The shim is killed while the container is paused: the daemon must end the remaining processes.
            let _ = d(&["pause", "family"]).ok();
            let status = std::fs::read_to_string(format!("/proc/{}/status", pids[0])).expect("runs");
            let shim = status.lines().find_map(|l| l.strip_prefix("PPid:")).expect("has a parent").trim();
            assert!(std::process::Command::new("kill").args(["-9", shim]).status().expect("run").success());
        } else {
            let _ = d(&["stop", "-t", "0", "family"]).ok();
        }
        wait("all to be gone", || {
            let left: Vec<&&str> = pids.iter().filter(|pid| Path::new("/proc").join(pid).exists()).collect();
            let groups = groups(group, &id, 2);
            that(left.is_empty() && groups.is_empty(), format!("{left:?} {groups:?}"))
        });
        let _ = d(&["rm", "-f", "family"]).ok();
    }
}

#[test]
fn cgroup_namespace_mode_is_applied() {
    needs!();
    let bed = bed();
    let d = |args: &[&str]| bed.docker("manager", args);
    let of = |mode: &str| d(&["run", "--rm", "--cgroupns", mode, "busybox", "cat", "/proc/self/cgroup"]);
    let _ = d(&["create", "--name", "usual", "busybox"]).ok();
    let usual = d(&["inspect", "--format", "{{.HostConfig.CgroupnsMode}}", "usual"]).ok();
    assert!(of("host").ok().contains(&format!("/{}manager/", bed.playground.place.prefix)));
    let version = d(&["info", "--format", "{{.CgroupVersion}}"]).ok();
    assert_eq!(usual, if version == "2" { "private" } else { "host" });
    let private = of("private").ok();
    assert!(private.lines().all(|line| line.ends_with(":/")), "{private}");
}
