//! Alerts to a webhook and the timeline of the swarm, while problems of all kinds come and go and the leader is lost.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};

use serde_json::Value;
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};
use skep_testkit::{images, skip};

use crate::swarm::needs;

/// Free space below which the disk counts as full, with a margin.
const FULL: u64 = 24 << 20;

/// A server that records the bodies of its requests.
pub(crate) struct Inbox {
    pub(crate) address: String,
    pub(super) bodies: Arc<Mutex<Vec<Value>>>,
}

/// Reads a request, and returns its path and body.
fn read(client: &mut TcpStream) -> Option<(String, Value)> {
    let (mut request, mut part) = (Vec::new(), [0; 4096]);
    loop {
        let count = client.read(&mut part).ok().filter(|count| *count > 0)?;
        request.extend_from_slice(&part[..count]);
        let text = String::from_utf8_lossy(&request).into_owned();
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let length = head.lines().find_map(|line| line.to_ascii_lowercase().strip_prefix("content-length: ")?.parse().ok())?;
        if body.len() >= length {
            return Some((head.split(' ').nth(1)?.to_owned(), serde_json::from_str(body).ok()?));
        }
    }
}

impl Inbox {
    /// Listens on an address of the test's own network. Requests for other paths than `/secret` are refused.
    pub(crate) fn open(on: Ipv4Addr) -> Self {
        let listener = TcpListener::bind((on, 0)).expect("a free port");
        let address = listener.local_addr().expect("an address").to_string();
        let bodies = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&bodies);
        // The thread ends with the process.
        std::thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                let Some((path, body)) = read(&mut client) else { continue };
                let is_known = path == "/secret";
                if is_known {
                    received.lock().expect("no panic").push(body);
                }
                let status = if is_known { "200 OK" } else { "404 Not Found" };
                let _ = write!(client, "HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
            }
        });
        Self { address, bodies }
    }

    /// Waits for a message with a text, and returns all messages.
    pub(crate) fn await_text(&self, text: &str) -> String {
        wait(text, || {
            let all = format!("{:?}", self.bodies.lock().expect("no panic"));
            if all.contains(text) { Ok(all) } else { Err(all) }
        })
    }

    /// Returns the number of messages about new problems of a kind, and about those that are over.
    fn count(&self, kind: &str) -> (usize, usize) {
        let bodies = self.bodies.lock().expect("no panic");
        let alerts =
            || bodies.iter().filter_map(|body| body["Alerts"].as_array()).flatten().filter(|alert| alert["Kind"] == kind);
        let of = |state: &str| alerts().filter(|alert| alert["State"] == state).count();
        (of("firing"), of("resolved"))
    }

    fn wait(&self, expected: &[(&str, (usize, usize))]) {
        wait("the alerts", || {
            let fits = expected.iter().all(|(kind, count)| self.count(kind) == *count);
            that(fits, format!("{:?}", self.bodies.lock().expect("no panic")))
        });
    }
}

#[test]
fn manager_without_a_quorum_alerts_alone() {
    needs!();
    let bed = Testbed::swarm_with_defaults(2, 2);
    let inbox = Inbox::open(bed.playground.place.machine());
    bed.sh("manager", &format!("skep swarm update --alert http://{}/secret --alert-after 1s", inbox.address)).ok();
    bed.kill_daemon("worker1");
    inbox.await_text("manager manager reaches only 1 of 2 managers");
    bed.start_daemon("worker1");
    inbox.await_text("Over after");
}

#[test]
fn each_problem_causes_one_alert_and_one_when_it_is_over() {
    needs!();
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::bare(3, &[]);
    // One host gets a small disk. The playground unmounts it.
    let disk = bed.host("worker2").data_root(&bed.playground.place);
    bed.stop_daemon("worker2");
    let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", "size=96m", "tmpfs"]).arg(&disk).status();
    assert!(mounted.is_ok_and(|status| status.success()), "cannot mount a disk");
    bed.start_daemon("worker2");
    bed.form_with_defaults(3);
    bed.load(images::archive(&busybox, "busybox:latest"));

    let inbox = Inbox::open(bed.playground.place.machine());
    let url = |path: &str| format!("http://{}/{path}", inbox.address);
    let skep = |args: &[&str]| bed.skep("manager", args);
    skep(&["swarm", "alerts", "--test"]).fails("there are no alerts yet");
    skep(&["swarm", "update", "--alert", "hooks/secret"]).fails("the address for alerts must begin with https://HOST");
    let _ = skep(&["swarm", "update", "--alert", &url("another-secret"), "--alert-after", "3s"]).ok();
    let refused = skep(&["swarm", "alerts", "--test"]);
    assert!(refused.err.contains("answered 404 Not Found") && !refused.err.contains("another-secret"), "{refused:?}");
    let _ = skep(&["swarm", "update", "--alert", &url("secret")]).ok();
    assert!(skep(&["swarm", "alerts", "--test"]).ok().contains("Test message sent to "));

    let _ = bed.d("manager", "service create -d --name web --restart-delay 100ms busybox false").ok();
    let file = disk.join("fill");
    let mut filling = std::fs::File::create(&file).expect("created");
    while rustix::fs::statvfs(&disk).is_ok_and(|disk| disk.f_bavail * disk.f_frsize > FULL) {
        filling.write_all(&[0; 1 << 20]).expect("written");
    }
    // An open file would occupy its space after it is removed.
    drop(filling);
    // A node reports its disk every 20 s, and when its configuration is read again.
    bed.hang_up("worker2");
    inbox.wait(&[("service", (1, 0)), ("disk", (1, 0))]);
    assert!(skep(&["why"]).ok().contains("its disk is full"));

    // The next leader repeats a message whose delivery is not stored yet.
    wait("the record of the delivery", || {
        let alerts = bed.api("manager", "GET", "/skep/v1/alerts", None)?;
        that(alerts["Pending"].is_null(), &alerts)
    });
    let leader = wait("a leader", || bed.leader("manager"));
    let other = if leader == "manager" { "worker1" } else { "manager" };
    if leader == "worker2" {
        // Its disk is in memory, and would not survive a loss of power.
        bed.kill_daemon(&leader);
    } else {
        bed.power_off(&leader);
    }
    inbox.wait(&[("node", (1, 0))]);
    let problems = bed.skep(other, &["swarm", "alerts"]).ok();
    assert!(problems.contains(&format!("node {leader} does not answer")) && problems.contains("service web: "), "{problems}");

    std::fs::remove_file(&file).expect("removed");
    bed.hang_up("worker2");
    let _ = bed.docker(other, &["service", "update", "-d", "--args", "sleep 1000", "web"]).ok();
    bed.power_on(&leader);
    inbox.wait(&[("service", (1, 1)), ("disk", (1, 1)), ("node", (1, 1))]);
    let known =
        format!("{}{}", bed.api(other, "GET", "/swarm", None).expect("the swarm"), bed.skep(other, &["swarm", "alerts"]).ok());
    let logs = ["manager", "worker1", "worker2"].map(|host| bed.log(host)).concat();
    assert!(!known.contains("/secret") && !logs.contains("secret"), "the address is shown");

    // All managers have the timeline, also of the time before the leader was lost.
    let events = |host: &str, args: &[&str]| bed.skep(host, &[&["events", "--swarm", "--until", "0s"], args].concat()).ok();
    let mut all = String::new();
    wait("the same timeline on two managers", || {
        all = events(other, &[]);
        let copy = events("worker2", &[]);
        that(copy == all, format!("{all}\n\n{copy}"))
    });
    for expected in [
        "service create ",
        "client=docker@manager",
        " task fail ",
        "exitCode=1",
        &format!("name={leader}, state.new=down, state.old=ready"),
        "disk.new=full",
    ] {
        assert!(all.contains(expected), "{expected}: {all}");
    }
    let failures =
        events(other, &["--filter", "service=web", "--filter", "type=task", "--format", "{{.Actor.Attributes.error}}"]);
    assert!(!failures.is_empty() && failures.lines().all(|line| line.contains("non-zero exit (1)")), "{failures}");
    assert_eq!(events(other, &["--since", "0s"]), "");
}
