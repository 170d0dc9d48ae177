//! `skep up` that is interrupted, and the predictions of `skep swarm status` compared with real losses of hosts.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use skep_e2e::load::Load;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait, web};
use skep_testkit::images;

use crate::swarm::coexist::on;
use crate::swarm::needs;
use crate::swarm::up::up;

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];
/// More services than `skep up` creates at the same time.
const FILE: &str = r#"
name: shop
x-idle: &idle
  image: busybox:1.28
  command: sleep 100000
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 1s}}
services:
  web:
    build: ./web
    command: httpd -f -p 8000 -h /site
    stop_signal: SIGKILL
    ports: ["8080:8000"]
    secrets: [password]
    deploy: {replicas: 2, update_config: {monitor: 1s}}
  cache: *idle
  db: *idle
  mail: *idle
  queue: *idle
  search: *idle
secrets: {password: {file: ./password}}
"#;
/// The services of the file with their numbers of tasks.
const SERVICES: [(&str, usize); 6] = [("cache", 1), ("db", 1), ("mail", 1), ("queue", 1), ("search", 1), ("web", 2)];
/// Texts with which `skep up` begins or ends its steps.
const STEPS: [&str; 6] = ["Building web", "Image shop-web", "Stack shop:", "Creating secret", "Creating service", "converged"];

fn swarm_with_busybox() -> Testbed {
    let bed = Testbed::swarm_with_defaults(3, 3);
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image, "busybox:1.28"));
    bed
}

/// Runs `skep up` against a host, and calls `fault` at the first line with a text. Returns whether it succeeded.
fn up_with_fault(bed: &Testbed, host: &str, directory: &Path, text: &str, fault: impl FnOnce(&mut Child)) -> bool {
    let mut command = bed.skep_command(host, &["up"]);
    let mut child = command.current_dir(directory).stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("started");
    let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    let is_found = lines.any(|line| line.contains(text));
    fault(&mut child);
    lines.for_each(|line| println!("{line}"));
    let status = child.wait().expect("ended");
    assert!(is_found, "skep up ended with {status} before {text:?}");
    status.success()
}

/// Checks that the stack is complete, and that it has each object once. `lost` is the ID of a node without power.
fn check_stack(bed: &Testbed, host: &str, page: &str, lost: Option<&str>) {
    let names = |kind: &str| bed.d(host, &format!("{kind} ls --filter name=shop --format {{{{.Name}}}}")).ok();
    assert_eq!(names("service"), SERVICES.map(|(name, _)| format!("shop_{name}")).join("\n"), "{page}");
    assert_eq!([names("network"), names("secret")], ["shop_default", "shop_password"], "{page}");
    for (name, count) in SERVICES {
        let service = format!("shop_{name}");
        let nodes = || bed.docker(host, &["service", "ps", "--no-resolve", "--format", "{{.Node}}", &service]).ok();
        match lost {
            // The deploy can end before the managers notice the loss and replace the tasks of that node.
            Some(lost) if nodes().contains(lost) => wait(&format!("{service} to leave the lost node"), || {
                let tasks = bed.running(host, &service);
                that(tasks.len() == count && tasks.iter().all(|task| task.node != lost), format!("{tasks:?}"))
            }),
            _ => assert_eq!(bed.running(host, &service).len(), count, "{page}: {name}"),
        }
    }
    wait("the page", || web::get(&bed.address(host), 8080).and_then(|found| that(found == page, found)));
}

/// Scenarios U6 and U7.
#[test]
fn up_completes_the_stack_after_it_or_the_leader_is_killed() {
    needs!();
    let bed = swarm_with_busybox();
    let shop = bed.scratch().join("shop");
    let write = |name: &str, text: &str| std::fs::write(shop.join(name), text).expect("written");
    std::fs::create_dir_all(shop.join("web")).expect("a directory");
    write("compose.yaml", FILE);
    write("password", "sesame");
    write("web/Dockerfile", "FROM busybox:1.28\nCOPY index.html /site/\nRUN chmod 444 /site/index.html\n");
    for step in STEPS {
        write("web/index.html", step);
        up_with_fault(&bed, "manager", &shop, step, |child| child.kill().expect("killed"));
        let _ = up(&bed, &shop, &[]).ok();
        check_stack(&bed, "manager", step, None);
        let _ = up(&bed, &shop, &["--down"]).ok();
        bed.skep("manager", &["stack", "history", "shop"]).fails("nothing found in stack");
    }

    let leader = wait("a leader", || bed.leader("manager"));
    let others: Vec<&str> = HOSTS.into_iter().filter(|host| *host != leader).collect();
    let host = others[0];
    let leader_id = bed.node_id(&leader);
    write("web/index.html", "no leader");
    // The leader still creates services, but its answers are lost.
    let is_complete = up_with_fault(&bed, host, &shop, "Creating service", |child| {
        let signal = |signal| kill_process(Pid::from_child(child), signal).expect("sent");
        let chain = "add table inet up ; add chain inet up input { type filter hook input priority 0 ; }";
        signal(Signal::STOP);
        let rule = on(&bed, host, &format!("nft {chain} ; add rule inet up input ip saddr {} drop", bed.address(&leader)));
        let count = || bed.d(others[1], "service ls -q").out.lines().count();
        let before = count();
        signal(Signal::CONT);
        let _ = rule.ok();
        // Not a `wait`: all requests may have been sent already.
        let _ = (0..20).any(|_| count() > before);
        bed.power_off(&leader);
    });
    assert!(is_complete);
    check_stack(&bed, host, "no leader", Some(&leader_id));
}

/// Both servers listen before a bad version crashes, as gunicorn does. The volume of `files` permits only one task at a time.
const VERSIONED: &str = r#"
name: shop
x-app: &app {image: 'busybox:1.28', pull_policy: never, stop_signal: SIGKILL, environment: [V]}
x-server: &server
  <<: *app
  command: sh -c 'mkdir /w; [ $$V = bad ] && { httpd -h /w; sleep 0.5; exit 1; }; echo $$V > /w/index.html; exec httpd -f -h /w'
  depends_on: &migrated {migrate: {condition: service_completed_successfully}}
services:
  migrate: {<<: *app, command: sleep 2}
  web: {<<: *server, labels: {skep.host: web.test, skep.host.port: 80}}
  files: {<<: *server, labels: {skep.host: files.test, skep.host.port: 80}, volumes: ['files:/files']}
  worker: {<<: *app, command: sleep 100000, depends_on: *migrated}
volumes: {files: {}}
"#;

#[test]
fn deploys_lose_no_request_and_end_without_their_client_and_leader() {
    needs!();
    let bed = swarm_with_busybox();
    let write = |name: &str, text: &str| std::fs::write(bed.scratch().join(name), text).expect("written");
    let deploy = |version: &str| {
        write(".env", &format!("V={version}"));
        up(&bed, bed.scratch(), &[])
    };
    let check = |state: &str, version: &str| {
        wait(state, || {
            let deploy = bed.api("manager", "GET", "/skep/v1/stacks/shop/deploy", None)?;
            that(deploy["State"] == state, deploy)
        });
        for task in ["shop_web.1", "shop_files.1", "shop_worker.1"] {
            wait(task, || {
                let found = bed.skep("manager", &["service", "exec", task, "sh", "-c", "echo $V"]);
                that(found.out.trim() == version, format!("{found:?}"))
            });
        }
    };
    write("compose.yaml", VERSIONED);
    let _ = deploy("one").ok();
    let loads = ["web.test", "files.test"].map(|host| {
        // The entry holds requests to `files` for the time of a rollback.
        let request = move |address: &str| {
            let run = Run::of(Command::new("curl").args(["-fsS", "--noproxy", "*", "-H", &format!("Host: {host}"), address]));
            if run.code == 0 { Ok(run.out) } else { Err(run.err) }
        };
        wait(host, || request(&bed.address("manager")));
        Load::run(&[bed.address("manager")], 1, Duration::from_millis(100), || request)
    });
    let _ = deploy("two").ok();
    deploy("bad").fails("Returned to the previous version: shop_files, shop_web, shop_worker");
    for tally in loads.map(Load::stop) {
        assert!(tally.answered > 0 && tally.failed == 0, "{:#?}", tally.failures);
    }
    crate::swarm::faults::allow_slow_restarts(&bed);
    for (version, state) in [("three", "succeeded"), ("bad", "failed")] {
        write(".env", &format!("V={version}"));
        let leader = wait("a leader", || bed.leader("manager"));
        up_with_fault(&bed, "manager", bed.scratch(), "Updating service shop_migrate", |child| child.kill().expect("killed"));
        bed.kill_daemon(&leader);
        bed.start_daemon(&leader);
        check(state, "three");
    }
    assert!(bed.skep("manager", &["why", "https://web.test/"]).ok().contains("shop_web: "));
    assert!(bed.skep("manager", &["why", "worker1"]).ok().starts_with("Node worker1: "));
}

/// Returns the problems that are predicted for the loss of each host.
fn predictions(bed: &Testbed) -> BTreeMap<String, Vec<String>> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let rows = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let found = wait("a prediction", || bed.api("manager", "GET", "/skep/v1/swarm/failures", None));
    let problems = |node: &Value| rows(&node["Problems"]).iter().map(|problem| text(&problem["Text"])).collect();
    rows(&found["Nodes"]).iter().map(|node| (text(&node["Hostname"]), problems(node))).collect()
}

/// Returns the number of tasks of a service that wait according to problems such as `api (1 of 3 tasks) waits: …`.
fn predicted_waits(problems: &[String], service: &str) -> usize {
    let count = |problem: &String| match problem.strip_prefix(service)?.split_once(" waits: ")?.0 {
        "" => Some(1),
        tasks => tasks.strip_prefix(" (")?.split(' ').next()?.parse().ok(),
    };
    problems.iter().find_map(count).unwrap_or(0)
}

/// Scenarios U13 to U15.
#[test]
fn status_predicts_the_tasks_that_wait_after_the_loss_of_each_host() {
    needs!();
    let bed = swarm_with_busybox();
    // Like NFS, this type of volume has no files on the disk of its node.
    let shared = "--mount type=volume,src=shared,dst=/data,volume-driver=local,volume-opt=type=tmpfs,volume-opt=device=tmpfs";
    let services = [
        ("pinned", 1, "--constraint node.hostname==worker1"),
        ("spread", 3, "--replicas-max-per-node 1"),
        ("pair", 4, "--replicas-max-per-node 2 --constraint node.hostname!=manager"),
        ("free", 3, ""),
        ("cache", 1, "--mount type=volume,src=cache,dst=/data --label skep.volume.wait=0"),
        ("db", 1, "--mount type=volume,src=pg,dst=/data --label skep.volume.wait=forever"),
        ("shared", 1, shared),
    ];
    for (name, replicas, options) in services {
        let create = format!("service create -d --name {name} --replicas {replicas} --stop-signal KILL {options}");
        let _ = bed.d("manager", &format!("{create} busybox:1.28 sleep 100000")).ok();
    }
    for host in HOSTS {
        let id = bed.node_id(host);
        let tasks = services.map(|(name, replicas, _)| bed.await_running("manager", name, replicas));
        let problems = predictions(&bed).remove(host).expect("a prediction for each host");
        let status = bed.skep("manager", &["swarm", "status"]).ok();
        assert!(problems.iter().all(|problem| status.contains(problem)), "{problems:?}: {status}");
        let has = |text: &str| problems.iter().any(|problem| problem.starts_with(text));
        assert_eq!(has("pinned waits: "), host == "worker1", "{status}");
        assert_eq!(has("cache starts elsewhere without its data"), tasks[4][0].node == id, "{status}");
        assert!(!has("shared") && !has("the swarm"), "{status}");

        bed.power_off(host);
        let other = if host == "manager" { "worker1" } else { "manager" };
        for (name, replicas, _) in services {
            let waits = predicted_waits(&problems, name);
            wait(&format!("{waits} waiting tasks of {name} without {host}"), || {
                let running = bed.running(other, name);
                let states =
                    bed.d(other, &format!("service ps --format {{{{.DesiredState}}}}:{{{{.CurrentState}}}} {name}")).out;
                let waiting = states.lines().filter(|line| line.contains(":Pending") && !line.starts_with("Shutdown"));
                let is_settled = running.len() == replicas - waits && running.iter().all(|task| task.node != id);
                that(is_settled && waiting.count() == waits, format!("{states}\n{status}"))
            });
        }
        bed.power_on(host);
        bed.await_node("manager", &id, "Ready Active Reachable");
    }

    let _ = bed.d("manager", "node demote worker2").ok();
    wait("both remaining managers to be named", || {
        let all = predictions(&bed);
        let is_named = |host: &str| all.get(host).is_some_and(|problems| problems.concat().contains("1 of 2 managers"));
        that(HOSTS.map(is_named) == [true, true, false], format!("{all:?}"))
    });
}
