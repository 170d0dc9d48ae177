//! A swarm of the previous release is upgraded host by host, under load. The way back is the backup that its managers make.

mod databases;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use skep_e2e::load::Load;
use skep_e2e::testbed::{LONG, Testbed, binary};
use skep_e2e::{Run, images, missing, released, that, wait, web};
use skep_testkit::images::{archive, busybox};
use skep_testkit::skip;
use skep_types::migrations::{PREVIOUS, UPGRADE_BACKUP};

use self::databases::{COPIED, Database, PLAIN};

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];
const PORT: u16 = 8080;
/// Number of clients of the published port.
const CLIENTS: usize = 2;
/// Pause of each client, so that the hosts get enough processor time.
const PAUSE: Duration = Duration::from_millis(10);

/// Writes increasing numbers to the label of a service until `stop` is set. Returns the number of writes, and the longest time
/// until one was acknowledged.
fn write(bed: &Testbed, stop: &AtomicBool) -> (u64, Duration) {
    let (mut acknowledged, mut longest) = (0_u64, Duration::ZERO);
    // A client that cannot connect to a manager uses the next one.
    let mut hosts = HOSTS.iter().cycle();
    let mut host = "manager";
    let mut call = |method: &str, path: &str, body: Option<&Value>| {
        let begin = Instant::now();
        loop {
            match bed.api(host, method, path, body) {
                Ok(answer) => return Ok(answer),
                // The update was executed, but its response was lost.
                Err(e) if e.contains("out of sequence") => return Err(e),
                Err(e) => {
                    assert!(begin.elapsed() < LONG, "{method} {path}: {e}");
                    host = hosts.next().unwrap_or(&"manager");
                }
            }
        }
    };
    while !stop.load(Ordering::Relaxed) {
        let service = call("GET", "/services/register", None).expect("the service");
        let value: u64 = service["Spec"]["Labels"]["value"].as_str().and_then(|v| v.parse().ok()).unwrap_or(0);
        assert!(value >= acknowledged, "write {acknowledged} was acknowledged, but the value is {value}");
        let mut spec = service["Spec"].clone();
        spec["Labels"] = json!({"value": (value + 1).to_string()});
        let path = format!("/services/register/update?version={}", service["Version"]["Index"]);
        let begin = Instant::now();
        if call("POST", &path, Some(&spec)).is_ok() {
            acknowledged = value + 1;
            longest = longest.max(begin.elapsed());
        }
    }
    (acknowledged, longest)
}

/// Returns the managers, the leader last.
fn order(bed: &Testbed) -> Vec<&'static str> {
    let leader =
        wait("a leader", || HOSTS.iter().map(|host| bed.leader(host)).find(Result::is_ok).unwrap_or(Err(String::new())));
    let mut hosts = HOSTS.to_vec();
    hosts.sort_by_key(|host| *host == leader);
    hosts
}

/// Waits until a host lists all managers as ready.
fn await_managers(bed: &Testbed, host: &str) {
    wait(&format!("{host} to list all managers"), || {
        let nodes = bed.d(host, "node ls --format {{.Hostname}}:{{.Status}}:{{.ManagerStatus}}").out;
        let ready = nodes.lines().filter(|line| line.ends_with(":Ready:Reachable") || line.ends_with(":Ready:Leader"));
        that(ready.count() == HOSTS.len(), nodes)
    });
}

/// Replaces the daemon of a host.
fn replace(bed: &Testbed, host: &str, program: &Path) {
    bed.stop_daemon(host);
    bed.start_daemon_of(host, program);
    await_managers(bed, host);
}

/// Replaces the daemons of all hosts one after another. Their containers keep running.
fn replace_all(bed: &Testbed, program: &Path) {
    for host in order(bed) {
        let begin = Instant::now();
        let containers = bed.processes(host);
        replace(bed, host, program);
        assert_eq!(bed.processes(host), containers, "the containers of {host} were replaced");
        println!("{host}: {:.1} s", begin.elapsed().as_secs_f64());
    }
}

/// Starts three managers of a release, with a web service.
fn start(program: &Path) -> Testbed {
    let bed = Testbed::bare_of(program.to_owned(), 3, |_| Vec::new());
    bed.form_with_defaults(3);
    bed.load(images::checked("ws:1", "1"));
    let _ = bed.d("manager", &format!("service create -d --quiet --name web --replicas 3 -p {PORT}:8000 ws:1")).ok();
    let _ = bed.d("manager", "service create -d --quiet --name register --replicas 0 ws:1").ok();
    bed.await_running("manager", "web", 3);
    for host in HOSTS {
        wait("the page", || web::get(&bed.address(host), PORT));
    }
    bed
}

/// Runs `steps` while clients request the web service and write to the managers. No request may fail, and no write may be lost.
fn under_load(bed: &Testbed, steps: impl FnOnce()) {
    let load = Load::start(&HOSTS.map(|host| bed.address(host)), PORT, CLIENTS, PAUSE);
    let stop = AtomicBool::new(false);
    let (writes, longest) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write(bed, &stop));
        let replaced = std::panic::catch_unwind(std::panic::AssertUnwindSafe(steps));
        stop.store(true, Ordering::Relaxed);
        let written = writer.join();
        if let Err(cause) = replaced {
            std::panic::resume_unwind(cause);
        }
        written.expect("no write is lost")
    });
    let tally = load.stop();
    println!(
        "{} requests, the longest {:.2} s; {writes} writes, the longest {:.2} s",
        tally.answered,
        tally.longest.as_secs_f64(),
        longest.as_secs_f64()
    );
    assert_eq!(tally.failed, 0, "{:#?}", tally.failures);
    assert!(tally.answered > 0 && writes > 0);
}

/// Creates a service, whose tasks run on all hosts.
fn create_service(bed: &Testbed) {
    let _ = bed.d("manager", "service create -d --quiet --name new --replicas 3 ws:1").ok();
    bed.await_running("manager", "new", 3);
}

/// Runs a command of a release in the project `shop`, whose service without tasks has this version.
fn in_project(bed: &Testbed, program: &Path, host: &str, version: u32, line: &str) -> String {
    let file = format!(
        "name: shop\nservices:\n  idle: {{image: 'ws:1', pull_policy: never, scale: 0, configs: [c]}}\nconfigs: {{c: {{content: v{version}}}}}"
    );
    std::fs::write(bed.scratch().join("compose.yaml"), file).expect("written");
    let socket = format!("unix://{}", bed.host(host).socket(&bed.playground.place).display());
    Run::of(Command::new(program).env("DOCKER_HOST", socket).args(line.split(' ')).current_dir(bed.scratch())).ok()
}

/// Runs the dry run of this version against managers of the previous release.
fn check_dry_run(bed: &Testbed) {
    let index = || bed.d("manager", "service inspect --format {{.Version.Index}} register shop_idle").ok();
    let before = index();
    let report = in_project(bed, &binary(), "manager", 1, "host upgrade --dry-run");
    assert_eq!(index(), before);
    assert!(report.contains(&format!("  worker2 ({}): ", PREVIOUS.version)), "{report}");
    assert!(report.contains("accepts the labels of all services"), "{report}");
}

/// Follows "Go back" in `docs/upgrade.md`. The first `managers` hosts join as managers.
fn go_back(bed: &Testbed, old: &Path, first: &str, managers: usize) {
    for host in HOSTS {
        bed.sh(host, "skep swarm leave --force").ok();
    }
    for host in HOSTS {
        bed.stop_daemon(host);
        bed.start_daemon_of(host, old);
    }
    let run = |host: &str, line: &str| bed.sh(host, &format!("{} {line}", old.display())).ok();
    let file = bed.swarm_dir(first).join(UPGRADE_BACKUP);
    run(first, &format!("swarm restore --advertise-addr {} {}", bed.address(first), file.display()));
    for (number, host) in HOSTS.into_iter().enumerate().filter(|(_, host)| *host != first) {
        let token = run(first, if number < managers { "swarm join-token -q manager" } else { "swarm join-token -q worker" });
        run(host, &format!("swarm join --advertise-addr {} --token {token} {}", bed.address(host), bed.address(first)));
    }
    wait("the same nodes with the previous release", || {
        let nodes = bed.d(first, "node ls --format {{.Status}}:{{.EngineVersion}}").out;
        that(nodes == format!("Ready:{}\n", PREVIOUS.version).repeat(HOSTS.len()), nodes)
    });
}

/// Upgrades a follower, which must work with the leader of the previous release.
fn check_one_new_manager(bed: &Testbed, host: &str) {
    replace(bed, host, &binary());
    assert_eq!(in_project(bed, &binary(), host, 1, "up"), "Stack shop is up to date");
    in_project(bed, &binary(), host, 2, "up");
    bed.await_running(host, "web", 3);
    assert_eq!(bed.d(host, "service ls --filter name=web --format {{.Replicas}}").ok(), "3/3");
}

#[test]
fn managers_are_upgraded_under_load_and_their_backup_leads_back() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some(old) = released::previous() else { return skip("needs the previous release in SKEP_PREVIOUS") };
    let bed = start(&old);
    in_project(&bed, &old, "manager", 1, "up");
    check_dry_run(&bed);
    let history = "stack history --quiet shop";
    let first = order(&bed)[0];
    under_load(&bed, || {
        check_one_new_manager(&bed, first);
        replace_all(&bed, &binary());
        create_service(&bed);
        // Clients of the previous release keep their routes.
        in_project(&bed, &old, "manager", 3, "up");
        in_project(&bed, &old, "manager", 3, "stack rollback --wait shop 1");
        assert_eq!(in_project(&bed, &binary(), "manager", 1, history), "4\n3\n2\n1");
    });

    go_back(&bed, &old, first, HOSTS.len());
    await_managers(&bed, "manager");
    assert_eq!(in_project(&bed, &old, "manager", 1, "up"), "Stack shop is up to date");
    assert_eq!(in_project(&bed, &old, "manager", 1, history), "1");
    bed.d("manager", "service inspect new").fails("new");
    bed.await_running("manager", "web", 3);
    wait("the page", || web::get(&bed.address(first), PORT));
}

/// Starts a manager without tasks and two workers. Returns them with their program, that of the previous release.
fn with_one_manager() -> Option<(Testbed, PathBuf)> {
    let needed = match (missing(), busybox(), released::previous()) {
        (Some(why), ..) => Err(why),
        (_, None, _) => Err("needs the static busybox"),
        (.., None) => Err("needs the previous release in SKEP_PREVIOUS"),
        (None, Some(image), Some(old)) => Ok((image, old)),
    };
    let (image, old) = needed.map_err(skip).ok()?;
    let bed = Testbed::bare_of(old.clone(), 3, |_| Vec::new());
    bed.form_with_defaults(1);
    bed.load(archive(&image, "busybox:latest"));
    let _ = bed.d("manager", "node update --availability pause manager").ok();
    Some((bed, old))
}

#[test]
fn volume_that_has_moved_keeps_its_rows_on_the_way_back() {
    let Some((bed, old)) = with_one_manager() else { return };
    let mut plain = Database::create(&bed, PLAIN);
    let upgrade = |plain: &mut Database<'_>| {
        for host in HOSTS.into_iter().rev() {
            bed.stop_daemon(host);
            bed.start_daemon_of(host, &binary());
            plain.check();
        }
        assert_eq!(HOSTS.map(|host| bed.swarm_dir(host).join(UPGRADE_BACKUP).exists()), [true, false, false]);
        std::fs::read(bed.swarm_dir("manager").join(UPGRADE_BACKUP)).expect("the backup")
    };
    let backup = upgrade(&mut plain);
    plain.move_to(&binary(), if plain.node() == "worker1" { "worker2" } else { "worker1" });
    bed.sh("manager", "skep volume prune --copies --force").ok();
    go_back(&bed, &old, "manager", 1);
    plain.choose_last_files(&old);
    assert!(upgrade(&mut plain) != backup, "the second upgrade has made no backup");
}

/// Upgrades a swarm, lets a database fail over, runs a line, and goes back.
fn go_back_after_a_failover(line: &str) {
    let Some((bed, old)) = with_one_manager() else { return };
    let mut copied = Database::create(&bed, COPIED);
    copied.back_up();
    for host in HOSTS.into_iter().rev() {
        bed.stop_daemon(host);
        bed.start_daemon_of(host, &binary());
        copied.check();
    }
    copied.fail_over();
    copied.check();
    bed.sh("manager", line).ok();
    go_back(&bed, &old, "manager", 1);
    bed.sh("manager", &format!("{} volume backup copied_a", old.display())).fails("copied_a");
    copied.choose_last_files(&old);
}

#[test]
fn database_never_starts_with_its_former_files_on_the_way_back() {
    go_back_after_a_failover("true");
}

#[test]
fn database_never_starts_empty_on_the_way_back() {
    go_back_after_a_failover("skep volume prune --copies --force");
}

#[test]
fn host_that_was_upgraded_before_the_leader_is_the_same_node_when_it_joins_again() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some(old) = released::previous() else { return skip("needs the previous release in SKEP_PREVIOUS") };
    let bed = Testbed::bare_of(old, 3, |_| Vec::new());
    bed.form_with_defaults(3);
    let [host, other, _leader] = order(&bed)[..] else { panic!("three managers") };
    let id = bed.node_id(host);
    let second = bed.playground.place.address(60);
    crate::swarm::coexist::on(&bed, host, &format!("ip address add {second}/24 dev eth0")).ok();
    replace_all(&bed, &binary());
    // The managers learn its addresses together with its key.
    wait("the addresses of the host", || {
        let answer = bed.api(other, "POST", "/skep/v1/entry", Some(&json!({"FloatingAddress": second})));
        that(answer.as_ref().is_err_and(|error| error.contains(&format!("{host} has it"))), format!("{answer:?}"))
    });
    bed.sh(host, "skep swarm leave --force").ok();
    let token = bed.sh(other, "skep swarm join-token -q worker").ok();
    bed.sh(host, &format!("skep swarm join --advertise-addr {} --token {token} {}", bed.address(host), bed.address(other)))
        .ok();
    assert_eq!(bed.sh(host, "skep info -f '{{.Swarm.NodeID}}'").ok(), id);
}

#[test]
fn databases_keep_their_rows_through_an_upgrade() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some(image) = busybox() else { return skip("needs the static busybox") };
    let Some(old) = released::previous() else { return skip("needs the previous release in SKEP_PREVIOUS") };
    let mut bed = Testbed::bare_of(old.clone(), 3, |_| Vec::new());
    bed.form_with_defaults(3);
    bed.load(archive(&image, "busybox:latest"));
    // A host that loses its power returns with this version.
    bed.playground.place.binary = binary();
    let (mut plain, mut copied) = (Database::create(&bed, PLAIN), Database::create(&bed, COPIED));
    let upgrade = |host: &str, databases: [&mut Database<'_>; 2]| {
        replace(&bed, host, &binary());
        databases.into_iter().for_each(Database::check);
    };
    let [first, second, last] = order(&bed)[..] else { panic!("three managers") };
    upgrade(first, [&mut plain, &mut copied]);
    // Three moves pass each host, so both releases send and receive.
    for program in [&old, &binary(), &old] {
        plain.move_on(program);
    }
    upgrade(second, [&mut plain, &mut copied]);
    // In the middle of the upgrade.
    copied.fail_over();
    await_managers(&bed, "manager");
    upgrade(last, [&mut plain, &mut copied]);
    plain.move_on(&binary());
    plain.back_up();
    copied.fail_over();
    await_managers(&bed, "manager");
    plain.restart();
    copied.restart();
}
