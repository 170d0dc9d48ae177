//! A swarm of three managers is upgraded from the previous release and back, host by host, under load.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use skep_e2e::load::Load;
use skep_e2e::testbed::{LONG, Testbed, binary};
use skep_e2e::{Run, images, missing, released, that, wait, web};
use skep_testkit::images::{archive, busybox};
use skep_testkit::skip;

use super::databases::{COPIED, Database, PLAIN};

pub(super) const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];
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

/// Creates a service. Objects that the current version writes must remain readable.
fn create_service(bed: &Testbed) {
    let _ = bed.d("manager", "service create -d --quiet --name new --replicas 3 ws:1").ok();
    bed.await_running("manager", "new", 3);
}

/// Runs a command of a release in the project `shop`, whose service without tasks has this version.
fn in_project(bed: &Testbed, program: &Path, host: &str, version: u32, line: &str) -> String {
    // The releases differ in this default.
    let order = "deploy: {update_config: {order: stop-first}}";
    let file = format!(
        "name: shop\nservices:\n  idle: {{image: 'ws:1', pull_policy: never, scale: 0, configs: [c], {order}}}\nconfigs: {{c: {{content: v{version}}}}}"
    );
    std::fs::write(bed.scratch().join("compose.yaml"), file).expect("written");
    let socket = format!("unix://{}", bed.host(host).socket(&bed.playground.place).display());
    Run::of(Command::new(program).env("DOCKER_HOST", socket).args(line.split(' ')).current_dir(bed.scratch())).ok()
}

/// Upgrades a follower, which must work with the leader of the previous release.
fn check_one_new_manager(bed: &Testbed) {
    let host = order(bed)[0];
    replace(bed, host, &binary());
    assert_eq!(in_project(bed, &binary(), host, 1, "up"), "Stack shop is up to date");
    in_project(bed, &binary(), host, 2, "up");
    bed.await_running(host, "web", 3);
    assert_eq!(bed.d(host, "service ls --filter name=web --format {{.Replicas}}").ok(), "3/3");
}

#[test]
fn managers_are_upgraded_and_downgraded_under_load() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some(old) = released::previous() else { return skip("needs the previous release in SKEP_PREVIOUS") };
    let bed = start(&old);
    super::dry_run::check(&bed, &old);
    in_project(&bed, &old, "manager", 1, "up");
    let history = "stack history --quiet shop";
    under_load(&bed, || {
        check_one_new_manager(&bed);
        replace_all(&bed, &binary());
        create_service(&bed);
        // Clients of the previous release keep their routes.
        in_project(&bed, &old, "manager", 3, "up");
        in_project(&bed, &old, "manager", 3, "stack rollback --wait shop 1");
        assert_eq!(in_project(&bed, &binary(), "manager", 1, history), "4\n3\n2\n1");
        replace_all(&bed, &old);
        assert_eq!(in_project(&bed, &old, "manager", 1, "up"), "Stack shop is up to date");
        assert_eq!(in_project(&bed, &old, "manager", 1, history), "1");
        bed.await_running("manager", "new", 3);
    });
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
fn databases_keep_their_rows_through_upgrades_and_a_downgrade() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some(image) = busybox() else { return skip("needs the static busybox") };
    let Some(old) = released::previous() else { return skip("needs the previous release in SKEP_PREVIOUS") };
    let bed = Testbed::bare_of(old.clone(), 3, |_| Vec::new());
    bed.form_with_defaults(3);
    bed.load(archive(&image, "busybox:latest"));
    let (mut plain, mut copied) = (Database::create(&bed, PLAIN), Database::create(&bed, COPIED));
    let install = |program: &Path, mut databases: [&mut Database<'_>; 2]| {
        for host in order(&bed) {
            replace(&bed, host, program);
            databases.iter_mut().for_each(|database| database.check());
        }
    };
    install(&binary(), [&mut plain, &mut copied]);
    plain.move_on(&binary());
    plain.back_up();
    install(&old, [&mut plain, &mut copied]);
    plain.move_on(&old);
    copied.fail_over();
    await_managers(&bed, "manager");
    // In the middle of an upgrade.
    for host in order(&bed).into_iter().take(2) {
        replace(&bed, host, &binary());
    }
    copied.fail_over();
    await_managers(&bed, "manager");
    install(&binary(), [&mut plain, &mut copied]);
    plain.restart();
    copied.restart();
}

#[test]
fn standbys_on_the_previous_release_get_a_heartbeat_each() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some(image) = busybox() else { return skip("needs the static busybox") };
    let Some(old) = released::previous() else { return skip("needs the previous release in SKEP_PREVIOUS") };
    let bed = Testbed::bare_of(old, 2, |_| Vec::new());
    bed.stop_daemon("manager");
    bed.start_daemon_of("manager", &binary());
    bed.form_with_defaults(1);
    bed.load(archive(&image, "busybox:latest"));
    let _ = bed.d("manager", "node update --availability pause worker1").ok();
    let create =
        "service create --name db --replicas 2 -l skep.volume.copies=2 --mount src=d{{.Task.Slot}},dst=/d busybox sleep 9999";
    let _ = bed.d("manager", create).ok();
    let _ = bed.d("manager", "node update --availability active worker1").ok();
    for slot in [1, 2] {
        bed.await_text("manager", "skep why db", &format!("db.{slot}: its standby on worker1 is up to date"));
    }
}

#[test]
fn commands_see_the_standbys_of_a_manager_on_the_previous_release() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some(image) = busybox() else { return skip("needs the static busybox") };
    let Some(old) = released::previous() else { return skip("needs the previous release in SKEP_PREVIOUS") };
    let bed = Testbed::bare_of(old, 3, |_| Vec::new());
    bed.form_with_defaults(1);
    bed.load(archive(&image, "busybox:latest"));
    let socket = format!("unix://{}", bed.host("manager").socket(&bed.playground.place).display());
    let skep = |line: &str| {
        Run::of(Command::new(binary()).env("DOCKER_HOST", &socket).env("DOCKER_CONFIG", bed.scratch()).args(line.split(' ')))
    };
    skep("node update --availability pause worker2").ok();
    skep("protect").fails("first run skep host upgrade");
    let options = "-l skep.volume.copies=2 --mount src=pg,dst=/d --constraint node.role==worker --stop-grace-period 1s";
    skep(&format!("service create --quiet --name db {options} busybox sleep 9999")).ok();
    skep("host rm --force worker1").fails("pg should have a standby, but has none");
    skep("node update --availability active worker2").ok();
    bed.await_text("manager", "skep why db", "its standby on worker2 is up to date");
    skep("node update --availability pause worker2").ok();
    skep("host rm --force worker1").fails("the standby of pg cannot take over (worker2: paused)");
    skep("node update --availability active worker2").ok();
    skep("node update --availability drain --wait worker1").ok();
    let records = bed.api("manager", "GET", "/skep/v1/swarm-volumes", None).expect("the volumes");
    assert_eq!(records[0]["NodeID"], bed.node_id("worker2"));
}
