//! Requests to host names while services sleep, tasks and daemons are replaced, and no manager is left.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use skep_e2e::load::Load;
use skep_e2e::testbed::{Testbed, binary};
use skep_e2e::web::KeptConnection;
use skep_e2e::{images, that, wait};

use crate::authority::curl;
use crate::needs;

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];
const NAME: &str = "app.test";
/// Number of clients. Each has a connection to every host.
const CLIENTS: usize = 3;
/// Pause of each client, so that the hosts get enough processor time.
const PAUSE: Duration = Duration::from_millis(10);

/// Creates a service with the host name [`NAME`].
fn create(bed: &Testbed, options: &str) {
    let labels = "--label skep.host=app.test --label skep.host.port=8000 --label skep.host.plain=allow";
    let create = format!("service create -d --name web {labels} {options} ws:1");
    let _ = bed.skep("manager", &create.split_whitespace().collect::<Vec<_>>()).ok();
}

/// Waits until all hosts answer.
fn await_pages(bed: &Testbed) {
    for host in HOSTS {
        wait(&format!("the page on {host}"), || KeptConnection::default().get(&bed.address(host), 80, NAME));
    }
}

/// Writes a copy of the program that calls itself another release.
fn other_release(dir: &Path) -> PathBuf {
    let path = dir.join("other-release");
    // Text of the same length does not move anything in the program.
    let version = env!("CARGO_PKG_VERSION");
    let mut sed = Command::new("sed");
    sed.env("LC_ALL", "C").arg(format!("s/{}-/{version}+/g", version.replace('.', "\\."))).arg(binary());
    let status = sed.stdout(std::fs::File::create(&path).expect("a file")).status();
    assert!(status.expect("sed runs").success());
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).expect("a program");
    path
}

/// Returns the releases of the entries that run on a host.
fn entries(bed: &Testbed, host: &str) -> Vec<String> {
    let root = bed.host(host).exec_root(&bed.playground.place).display().to_string();
    let arguments = |pid: std::fs::DirEntry| std::fs::read_to_string(pid.path().join("cmdline")).ok();
    let version = |line: String| match line.split('\0').collect::<Vec<_>>()[..] {
        [_, "entry", "run", dir, version, ..] if dir == root => Some(version.to_owned()),
        _ => None,
    };
    std::fs::read_dir("/proc").expect("processes").flatten().filter_map(arguments).filter_map(version).collect()
}

#[test]
fn requests_survive_updates_restarts_upgrades_and_lost_managers() {
    needs!();
    let bed = Testbed::swarm(3, 1);
    bed.load(images::checked("ws:1", "1"));
    create(&bed, "--replicas 3");
    await_pages(&bed);
    let addresses = HOSTS.map(|host| bed.address(host));
    let survive = |what: &str, change: &dyn Fn()| {
        let load = Load::start_kept(&addresses, NAME, CLIENTS, PAUSE);
        let more = |count: u64| {
            let (before, _) = load.so_far();
            wait(&format!("{count} requests"), || {
                let (answered, failed) = load.so_far();
                that(answered >= before + count || failed > 0, format!("{answered} answered, {failed} failed"))
            });
        };
        more(50);
        change();
        more(200);
        let tally = load.stop();
        println!("{what}: {} requests, the longest {:.2} s", tally.answered, tally.longest.as_secs_f64());
        assert_eq!(tally.failed, 0, "{what}: {:#?}", tally.failures);
    };

    for order in ["stop-first", "start-first", "stop-first"] {
        survive(&format!("update {order}"), &|| {
            let _ = bed.skep("manager", &["service", "update", "--quiet", "--force", "--update-order", order, "web"]).ok();
        });
    }
    survive("restart", &|| {
        for host in HOSTS {
            bed.kill_daemon(host);
            bed.start_daemon(host);
        }
        bed.await_running("manager", "web", 3);
    });
    let next = other_release(bed.scratch());
    survive("upgrade", &|| {
        for host in HOSTS {
            bed.stop_daemon(host);
            bed.start_daemon_of(host, &next);
            wait(&format!("another entry on {host}"), || {
                let releases = entries(&bed, host);
                that(releases.iter().all(|release| release.contains('+')) && releases.len() == 1, format!("{releases:?}"))
            });
        }
    });
    // The only manager is lost, and then a task.
    survive("no manager", &|| {
        bed.stop_daemon("manager");
        let task = bed.containers("worker1").pop().expect("a task");
        let _ = bed.docker("worker1", &["stop", &task]).ok();
    });
}

#[test]
fn requests_for_a_task_on_a_silent_host_go_to_another_task() {
    needs!();
    let bed = Testbed::swarm(2, 1);
    bed.load(images::checked("ws:1", "1"));
    create(&bed, "--mode global");
    // Without its knowledge of the lost task, the entry would wait for 30 s.
    let address = format!("{NAME}:80:{}", bed.address("manager"));
    let pages = || curl(&["--max-time", "25", "--fail-early", "--fail", "--resolve", &address, "http://app.test/?[1-40]"]);
    wait("idle connections to both tasks", || {
        let pages = pages();
        let tasks: BTreeSet<&str> = pages.out.lines().filter(|line| line.starts_with("Hostname: ")).collect();
        that(tasks.len() == 2, format!("{pages:?}"))
    });
    bed.cut("worker1");
    assert_eq!(pages().ok().matches("Hostname: ").count(), 40);
}

#[test]
fn request_wakes_a_sleeping_service_without_ports() {
    needs!();
    let bed = Testbed::swarm(3, 1);
    bed.load(images::checked("ws:1", "1"));
    create(&bed, "--scale 0..1 --scale-idle 1s --health-start-period 1s --health-start-interval 100ms");
    let is_asleep = || {
        let why = bed.skep("manager", &["why", "web"]).ok();
        that(why.contains("It has no work."), why)
    };
    wait("no task without requests", is_asleep);
    wait("the host name on all nodes", || {
        let hosts = bed.skep("manager", &["entry", "ls"]).ok();
        that(hosts.contains("3 of 3"), hosts)
    });
    for host in ["worker1", "manager"] {
        wait("no task without requests", is_asleep);
        let begin = std::time::Instant::now();
        let page = KeptConnection::default().get(&bed.address(host), 80, NAME);
        println!("answer through {host} after {:.2} s", begin.elapsed().as_secs_f64());
        assert!(page.as_ref().is_ok_and(|page| page.contains("Hostname: ")), "{page:?}");
    }
    // A user has stopped it.
    let _ = bed.skep("manager", &["service", "scale", "-d", "web=0"]).ok();
    wait("an answer without a task", || {
        let page = KeptConnection::default().get(&bed.address("worker2"), 80, NAME);
        that(page.as_ref().is_err_and(|e| e.contains("503") && e.contains("no running task")), format!("{page:?}"))
    });
}
