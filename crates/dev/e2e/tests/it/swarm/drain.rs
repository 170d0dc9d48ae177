//! Updates, scaling and removal under load: no request may fail while a healthy task exists.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use skep_e2e::client::Client;
use skep_e2e::load::Load;
use skep_e2e::testbed::Testbed;
use skep_e2e::{images, that, wait, web};

use crate::swarm::faults::allow_slow_restarts;
use crate::swarm::needs;
use crate::swarm::unit::daemon_of_a_host_that_goes_down;

/// Pause between two requests of a client, so that a small machine has time for the updates.
const PAUSE: Duration = Duration::from_millis(5);

#[test]
fn rolling_updates_lose_no_request() {
    needs!();
    rolling_updates_under_load(Client::Docker);
}

#[test]
fn rolling_updates_lose_no_request_with_skep() {
    needs!();
    rolling_updates_under_load(Client::Skep);
}

fn rolling_updates_under_load(client: Client) {
    let bed = Testbed::swarm_with_defaults(3, 1).by(client);
    for version in ["1.0", "2.0"] {
        bed.load(images::checked(&format!("ws:{version}"), version));
    }
    let m = |args: &str| bed.d("manager", args);
    let _ =
        m("service create -d --name ws --replicas 2 --update-order start-first --update-monitor 100ms -p 80:8000 ws:1.0").ok();
    bed.await_running("manager", "ws", 2);
    let hosts = ["manager", "worker1", "worker2"];
    for host in hosts {
        wait("the page", || web::get(&bed.address(host), 80));
    }
    let load = Load::start(&hosts.map(|h| bed.address(h)), 80, 3, PAUSE);
    let updated = |version: &str| {
        wait("the update to complete", || {
            // A service has no update status before its first update.
            let state = m("service inspect --format {{.UpdateStatus.State}} ws").out.trim().to_owned();
            let images = m("service ps --filter desired-state=running --format {{.Image}} ws").ok();
            let new = images.lines().count() == 2 && images.lines().all(|i| i.ends_with(version));
            that(state == "completed" && new, format!("{state} {images}"))
        });
    };
    for version in ["2.0", "1.0", "2.0"] {
        let _ = m(&format!("service update -d --image ws:{version} ws")).ok();
        updated(version);
    }
    // Scaling down: load balancers stop using a task before it is stopped.
    for replicas in [4, 1, 3] {
        let _ = m(&format!("service scale -d ws={replicas}")).ok();
        bed.await_running("manager", "ws", replicas);
    }
    let before = load.so_far().0;
    wait("some more answers", || that(load.so_far().0 > before + 100, "none"));
    let tally = load.stop();
    println!("{} requests answered, the longest in {:?}", tally.answered, tally.longest);
    assert_eq!(tally.failed, 0, "{tally:#?}");
    assert_eq!(tally.versions.len(), 2, "{:?}", tally.versions);
}

#[test]
fn killed_daemons_lose_no_request() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 3);
    allow_slow_restarts(&bed);
    bed.load(images::checked("ws:1.0", "1.0"));
    let hosts = ["manager", "worker1", "worker2"];
    let _ = bed.d("manager", "service create -d --name ws --replicas 3 -p 80:8000 ws:1.0").ok();
    let before = bed.await_running("manager", "ws", 3);
    for host in hosts {
        wait("the page", || web::get(&bed.address(host), 80));
    }
    let load = Load::start(&hosts.map(|h| bed.address(h)), 80, 3, PAUSE);
    for host in hosts {
        let id = bed.node_id(host);
        bed.kill_daemon(host);
        bed.start_daemon(host);
        let teller = if host == "manager" { "worker1" } else { "manager" };
        wait("the node to be back", || {
            let shown = bed.node(teller, &id);
            that(shown.starts_with("Ready Active"), shown)
        });
        let asked = load.so_far().0;
        wait("answers after it is back", || that(load.so_far().0 > asked + 50, "none"));
    }
    let tally = load.stop();
    println!("{} requests answered, the longest in {:?}", tally.answered, tally.longest);
    assert_eq!(tally.failed, 0, "{tally:#?}");
    assert_eq!(bed.await_running("manager", "ws", 3), before, "a daemon's death touched a task");
}

/// The request of a distant client follows its connection by a round trip. Another client never sends one.
fn late_request_is_answered(prepare: fn(&Testbed), stop: fn(&Testbed)) {
    let Some(image) = skep_testkit::images::nginx("1.0") else { return skep_testkit::skip("needs nginx") };
    let bed = Testbed::swarm(2, 1);
    bed.load(skep_testkit::images::archive(&image, "ws:1.0"));
    prepare(&bed);
    let _ = bed.d("manager", "service create -d --name ws --constraint node.role==worker -p 80:80 ws:1.0").ok();
    bed.await_running("manager", "ws", 1);
    let address = bed.address("manager");
    wait("the page", || web::get(&address, 80));
    let [mut distant, _silent] = [(); 2].map(|()| TcpStream::connect((address.as_str(), 80)).expect("connected"));
    std::thread::scope(|scope| {
        scope.spawn(|| stop(&bed));
        wait("the task to leave the load balancer", || that(web::get(&address, 80).is_err(), "it answers"));
        // The round trip.
        std::thread::sleep(Duration::from_millis(300));
        distant.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
        distant.write_all(b"GET / HTTP/1.0\r\n\r\n").expect("sent");
        let mut answer = String::new();
        distant.read_to_string(&mut answer).expect("an answer");
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    });
}

#[test]
fn stopping_task_waits_for_the_request_of_a_connected_client() {
    needs!();
    late_request_is_answered(
        |_| {},
        |bed| {
            let _ = bed.d("manager", "service scale -d ws=0").ok();
            wait("the task to stop", || that(bed.processes("worker1").is_empty(), "it runs"));
        },
    );
}

#[test]
fn rebooting_host_waits_for_the_request_of_a_connected_client() {
    needs!();
    late_request_is_answered(|bed| daemon_of_a_host_that_goes_down(bed, "worker1"), |bed| bed.stop_daemon("worker1"));
}

#[test]
fn rebooting_host_loses_no_request() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 1);
    bed.load(images::checked("ws:1.0", "1.0"));
    let worker2 = bed.node_id("worker2");
    let _ = bed.d("manager", "service create -d --name ws --mode global -p 80:8000 ws:1.0").ok();
    daemon_of_a_host_that_goes_down(&bed, "worker2");
    bed.await_running("manager", "ws", 3);
    let others = ["manager", "worker1"].map(|h| bed.address(h));
    for address in &others {
        wait("the page", || web::get(address, 80));
    }
    let load = Load::start(&others, 80, 2, PAUSE);
    wait("some answers", || that(load.so_far().0 > 50, "none"));
    let before = bed.processes("worker2");
    bed.stop_daemon("worker2");
    for (id, pid) in &before {
        assert!(!Path::new(&format!("/proc/{pid}")).exists(), "{id} still runs");
    }
    let down = || that(bed.node("manager", &worker2).starts_with("Down"), "not yet");
    wait("the node to be down", down);
    let asked = load.so_far().0;
    wait("more answers", || that(load.so_far().0 > asked + 50, "none"));
    let tally = load.stop();
    println!("{} requests answered, the longest in {:?}", tally.answered, tally.longest);
    assert_eq!(tally.failed, 0, "{tally:#?}");

    bed.start_daemon("worker2");
    let tasks = bed.await_running("manager", "ws", 3);
    assert!(tasks.iter().any(|t| t.node == worker2), "{tasks:?}");
    // The returned host must serve again, regardless of the managers' reports in the meantime.
    wait("answers of all tasks", || {
        let pages = (0..30).filter_map(|_| web::get(&others[0], 80).ok());
        let names: BTreeSet<String> = pages.filter_map(|p| p.lines().next().map(str::to_owned)).collect();
        that(names.len() == 3, format!("{names:?}"))
    });
}

#[test]
fn lost_host_is_removed_from_all_load_balancers() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 1);
    bed.load(images::checked("ws:1.0", "1.0"));
    let _ = bed.d("manager", "service create -d --name ws --replicas 6 -p 80:8000 ws:1.0").ok();
    bed.await_running("manager", "ws", 6);
    let left = ["manager", "worker1"];
    let addresses = left.map(|h| bed.address(h));
    for address in &addresses {
        wait("the page", || web::get(address, 80));
    }
    let lost = bed.node_id("worker2");
    let load = Load::start(&addresses, 80, 2, PAUSE);
    bed.power_off("worker2");
    wait("all tasks elsewhere", || {
        let now = bed.running("manager", "ws");
        that(now.len() == 6 && now.iter().all(|l| l.node != lost), format!("{now:?}"))
    });
    // The managers have decided, but each host applies the change a moment later. After that, no request goes to the
    // lost host.
    wait("a hundred answers in a row", || {
        let (_, failed) = load.so_far();
        let target = load.so_far().0 + 100;
        wait("more answers", || that(load.so_far().0 >= target, "too few"));
        let now = load.so_far().1;
        that(now == failed, format!("{} failed meanwhile", now - failed))
    });
    let tally = load.stop();
    println!("{} requests answered, {} failed, the longest in {:?}", tally.answered, tally.failed, tally.longest);
    // A packet to the lost host would be repeated after a second. On a busy machine, other requests may take as long at times.
    wait("300 requests without a lost packet", || {
        let after = Load::start(&addresses, 80, 2, PAUSE);
        wait("more answers", || that(after.so_far().0 >= 300, "too few"));
        let after = after.stop();
        assert_eq!(after.failed, 0, "{after:#?}");
        that(after.longest < Duration::from_secs(1), format!("{after:#?}"))
    });
}
