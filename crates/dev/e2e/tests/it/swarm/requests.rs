//! Requests to host names while services sleep, tasks and daemons are replaced, and no manager is left.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use skep_e2e::entry::{losses, store_certificate};
use skep_e2e::load::Load;
use skep_e2e::testbed::{Testbed, binary};
use skep_e2e::web::{KeptConnection, OwnCertificate, field};
use skep_e2e::{images, that, wait};
use skep_linux::host::processes_in;
use skep_playground::lan::netns_path;

use crate::swarm::authority::curl;
use crate::swarm::faults::allow_slow_restarts;
use crate::swarm::needs;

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
pub(crate) fn entries(bed: &Testbed, host: &str) -> Vec<String> {
    let root = bed.host(host).exec_root(&bed.playground.place).display().to_string();
    let arguments = |pid: i32| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok();
    let version = |line: String| match line.split('\0').collect::<Vec<_>>()[..] {
        [_, "entry", "run", dir, version, ..] if dir == root => Some(version.to_owned()),
        _ => None,
    };
    // Hosts of earlier tests had the same directory, but another namespace.
    processes_in(&netns_path(&bed.playground.place, host)).into_iter().filter_map(arguments).filter_map(version).collect()
}

/// Starts clients that use HTTPS and send their cookie to all hosts. A request also fails if it reaches another task without a new
/// cookie, or gets a new cookie from the same task.
fn start_browsers(addresses: &[String], certificate: &OwnCertificate) -> Load {
    Load::run(addresses, CLIENTS, PAUSE, || {
        let (certificate, mut kept) = (certificate.clone(), BTreeMap::new());
        let (mut cookie, mut container) = ("none=yet".to_owned(), String::new());
        move |address: &str| {
            let connection = kept.entry(address.to_owned()).or_insert_with(|| KeptConnection::trusting(&certificate));
            let (head, page) = connection.get_with(address, 443, NAME, &format!("Cookie: {cookie}\r\n"))?;
            let new = head.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next());
            let former = std::mem::replace(&mut container, field(&page, "Hostname"));
            that(new.is_some() == (container != former), format!("{container} after {former}, with the cookie {new:?}"))?;
            if let Some(new) = new {
                new.clone_into(&mut cookie);
            }
            Ok(page)
        }
    })
}

/// Scenarios H5, H6, H8 and H13.
#[test]
fn requests_survive_updates_restarts_upgrades_and_lost_managers() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 1);
    bed.load(images::checked("ws:1", "1"));
    allow_slow_restarts(&bed);
    let certificate = store_certificate(&bed, NAME);
    // Clients without a cookie still get any task.
    create(&bed, "--replicas 3 --label skep.host.sticky=true --label skep.host.certificate=tls");
    await_pages(&bed);
    let addresses = HOSTS.map(|host| bed.address(host));
    for address in &addresses {
        wait("the certificate", || KeptConnection::trusting(&certificate).get(address, 443, NAME));
    }
    let survive = |what: &str, change: &dyn Fn()| {
        let loads = [Load::start_kept(&addresses, NAME, CLIENTS, PAUSE), start_browsers(&addresses, &certificate)];
        let more = |count: u64| {
            for (load, (before, _)) in loads.iter().zip(loads.each_ref().map(Load::so_far)) {
                wait(&format!("{count} requests"), || {
                    let (answered, failed) = load.so_far();
                    that(answered >= before + count || failed > 0, format!("{answered} answered, {failed} failed"))
                });
            }
        };
        more(50);
        change();
        more(200);
        let [tally, browsers] = loads.map(Load::stop);
        println!("{what}: {} requests, the longest {:.2} s", tally.answered, tally.longest.as_secs_f64());
        assert_eq!(tally.failed, 0, "{what}: {:#?}", tally.failures);
        assert_eq!(browsers.failed, 0, "{what}, with cookies: {:#?}", browsers.failures);
        assert!(!what.starts_with("update") || browsers.hosts.len() > 1, "{what}: no client has changed its task");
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
        // The program ends without answering the connections that it has just accepted. The entry does not repeat their requests, because
        // one of them may have caused the end. So the task first refuses new connections, as servers do.
        let refuse = "add table inet end; add chain inet end in { type filter hook input priority 0; }; \
                      add rule inet end in iifname != lo tcp flags syn reject with tcp reset";
        let enter = format!("nsenter --net --target $(docker inspect -f '{{{{.State.Pid}}}}' {task})");
        let _ = bed.sh("worker1", &format!("{enter} nft '{refuse}' && docker stop {task}")).ok();
    });
}

/// Configuration of a web server that understands only HTTP/2 without encryption.
const H2C: &str = "daemon off; user www-data; pid /tmp/nginx.pid; error_log stderr; events {}
http { access_log off; server { listen 80 http2; return 200 'Hostname: $hostname\\n'; } }";

/// Exit code of curl for an incomplete body. A host can fall silent after the head of a response.
const PARTIAL: i32 = 18;

#[test]
fn requests_for_a_task_on_a_silent_host_go_to_another_task_or_fail_early() {
    needs!();
    let Some(nginx) = skep_testkit::images::nginx("1") else { return skep_testkit::skip("needs nginx") };
    let bed = Testbed::swarm_with_defaults(2, 1);
    bed.load(images::checked("ws:1", "1"));
    create(&bed, "--mode global");
    bed.load(skep_testkit::images::archive(&nginx.file("/etc/nginx/nginx.conf", H2C, 0o644), "h2c:1"));
    let labels = "--label skep.host=h2c.test --label skep.host.port=80 --label skep.host.protocol=h2c";
    let _ = bed.d("manager", &format!("service create -d --name h2c --mode global {labels} h2c:1")).ok();
    // Without its knowledge of the lost task, the entry would wait for 30 s.
    let pages = |name: &str, options: &[&str]| {
        let (address, url) = (format!("{name}:80:{}", bed.address("manager")), format!("http://{name}/?[1-40]"));
        curl(&[&["--max-time", "25", "--fail-early", "--resolve", &address, &url], options].concat())
    };
    for name in [NAME, "h2c.test"] {
        wait("idle connections to both tasks", || {
            let pages = pages(name, &[]);
            let tasks: BTreeSet<&str> = pages.out.lines().filter(|line| line.starts_with("Hostname: ")).collect();
            that(tasks.len() == 2, format!("{pages:?}"))
        });
    }
    // Requests with a body use only connections that were just in use, so these clients run during the cut. They may get status 502.
    let (rounds, is_cut) = (AtomicUsize::new(0), AtomicBool::new(false));
    let is_cutting = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        let (rounds, is_cut) = (&rounds, &is_cut);
        let clients = [NAME, "h2c.test"].map(|name| {
            scope.spawn(move || {
                while !is_cut.load(Ordering::Relaxed) {
                    let run = pages(name, &["--data", "order=1"]);
                    assert!(run.code == 0 || run.code == PARTIAL && is_cutting.load(Ordering::Relaxed), "{run:?}");
                    rounds.fetch_add(1, Ordering::Relaxed);
                }
                let _ = pages(name, &["--data", "order=1"]).ok();
            })
        });
        let has_begun = || rounds.load(Ordering::Relaxed) >= 4 || clients.iter().any(|client| client.is_finished());
        wait("requests with a body", || that(has_begun(), "too few"));
        // More idle connections than these clients use up.
        let _ = pages(NAME, &["--parallel", "--parallel-immediate"]).ok();
        is_cutting.store(true, Ordering::Relaxed);
        bed.cut("worker1");
        is_cut.store(true, Ordering::Relaxed);
        assert_eq!(pages(NAME, &["--fail"]).ok().matches("Hostname: ").count(), 40);
    });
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
    // A user stops it while it sleeps.
    wait("no task without requests", is_asleep);
    let _ = bed.skep("manager", &["service", "scale", "-d", "web=0"]).ok();
    wait("an answer without a task", || {
        let page = KeptConnection::default().get(&bed.address("worker2"), 80, NAME);
        that(page.as_ref().is_err_and(|e| e.contains("503") && e.contains("no running task")), format!("{page:?}"))
    });
}

mod long {
    use super::*;

    /// Scenario H5 with all of its requests, followed by the loss of a host.
    #[test]
    fn hundred_thousand_requests_survive_updates_and_a_lost_host() {
        needs!();
        assert!(losses::measure(100_000), "requests have failed");
    }
}
