//! The watch stream: a follower sends the changes of the whole swarm, and keeps its data without a quorum.

use serde_json::{Value, json};
use skep_e2e::testbed::{LONG, Testbed};
use skep_e2e::{that, wait};

use crate::page::needs;
use crate::page::websocket::WebSocket;

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];

fn all(bed: &Testbed, host: &str) -> Value {
    bed.api(host, "GET", "/skep/v1/watch/all", None).expect("the objects")
}

/// Opens the stream from the state `all`.
fn follow(bed: &Testbed, host: &str, all: &Value) -> WebSocket {
    WebSocket::open(bed, host, &format!("/skep/v1/watch?since={}", all["Index"]))
}

/// Returns the row with the given name or ID.
fn row<'a>(objects: &'a Value, table: &str, name: &str) -> Option<&'a Value> {
    let rows = objects[table].as_array().map(Vec::as_slice).unwrap_or_default();
    rows.iter().find(|row| row["Name"] == name || row["ID"] == name)
}

/// Returns a host whose manager is not the leader.
fn follower(bed: &Testbed) -> &'static str {
    let leader = wait("a leader", || bed.leader("manager"));
    HOSTS.into_iter().find(|host| *host != leader).expect("three hosts")
}

#[test]
fn follower_streams_changes_and_restarts_after_a_snapshot() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 3);
    let host = follower(&bed);
    // A follower answers from its own tables, which can be behind.
    let before = wait("three nodes", || {
        let objects = all(&bed, host);
        that(objects["Nodes"].as_array().map(Vec::len) == Some(3), &objects)?;
        Ok(objects)
    });
    assert_eq!((before["Swarm"]["State"].as_str(), before["Swarm"]["Role"].as_str()), (Some("active"), Some("manager")));
    let mut stream = follow(&bed, host, &before);
    stream.until("three managers with a quorum", |line| line["Managers"]["Total"] == 3 && line["Managers"]["Quorum"] == true);

    let id = bed.d("manager", "service create -d --name web --replicas 2 -p 8080:80 none:1").ok();
    let created = stream.until("the new service", |line| row(&line["Set"], "Services", "web").is_some());
    let service = row(&created["Set"], "Services", "web").expect("found before");
    assert_eq!((&service["ID"], &service["Replicas"], &service["Ports"]), (&json!(id), &json!(2), &json!(["8080:80/tcp"])));
    stream.until("its tasks", |line| {
        line["Set"]["Tasks"].as_array().is_some_and(|tasks| tasks.iter().any(|t| t["Service"] == id))
    });
    let _ = bed.d("manager", "service scale -d web=0").ok();
    stream.until("the new scale", |line| row(&line["Set"], "Services", "web").is_some_and(|web| web["Replicas"].is_null()));
    let _ = bed.d("manager", "service rm web").ok();
    stream.until("the end of the service", |line| line["Gone"]["Services"] == json!([id]));

    // A page that was away for a moment gets what it has missed.
    let mut again = follow(&bed, host, &before);
    let missed = again.until("the removed service", |line| line["Gone"].is_object());
    assert_eq!(missed["Gone"]["Services"], json!([id]));

    // After a restart from a snapshot, the manager no longer knows the changes before it.
    let _ = bed.d("manager", "swarm update --snapshot-interval 10").ok();
    for n in 0..30 {
        let _ = bed
            .api("manager", "POST", "/configs/create", Some(&json!({"Name": format!("c{n}"), "Data": "eA=="})))
            .expect("created");
    }
    let has_snapshot = || {
        let status = bed.api(host, "GET", "/skep/v1/swarm/status", None)?;
        that(status["Snapshot"]["Index"].as_u64() > before["Index"].as_u64(), status)
    };
    wait("a snapshot", has_snapshot);
    wait("a start from the snapshot", || {
        // It may not have been on disk yet.
        bed.stop_daemon(host);
        bed.start_daemon(host);
        has_snapshot()
    });
    wait("the manager to have its data", || that(all(&bed, host)["Configs"].as_array().map(Vec::len) == Some(30), "too few"));
    let mut old = follow(&bed, host, &before);
    assert_eq!(old.line(LONG), Ok(Some(json!({"Restart": true}))));
    assert_eq!(old.line(LONG), Ok(None), "the stream ends after it");
}

#[test]
fn data_stays_readable_without_a_quorum() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 3);
    let _ = bed.d("manager", "service create -d --name web --replicas 0 none:1").ok();
    let host = follower(&bed);
    // The other two managers can commit the service without this one.
    wait("the service on the follower", || that(row(&all(&bed, host), "Services", "web").is_some(), "not listed"));
    let mut stream = follow(&bed, host, &all(&bed, host));
    stream.until("a quorum", |line| line["Managers"]["Quorum"] == true && line["Managers"]["Leader"].is_string());
    let others = HOSTS.into_iter().filter(|other| *other != host);
    others.clone().for_each(|other| bed.kill_daemon(other));
    let lost = stream.until("the quorum to be lost", |line| line["Managers"]["Quorum"] == false);
    assert_eq!(lost["Managers"], json!({"Quorum": false, "Reachable": 1, "Total": 3}));
    let shown = all(&bed, host);
    assert!(row(&shown, "Services", "web").is_some(), "{shown}");
    others.for_each(|other| bed.start_daemon(other));
    stream.until("a new leader", |line| line["Managers"]["Quorum"] == true && line["Managers"]["Leader"].is_string());
}

#[test]
fn page_starts_again_when_the_host_joins_a_swarm() {
    needs!();
    let bed = Testbed::bare(2, &[]);
    let before = all(&bed, "manager");
    assert_eq!((&before["Index"], &before["Swarm"]), (&json!(0), &json!({"State": "inactive"})));
    let streams = ["manager", "worker1"].map(|host| follow(&bed, host, &before));
    bed.form(1);
    for mut stream in streams {
        stream.until("the restart", |line| line["Restart"] == true);
    }
    assert_eq!(all(&bed, "manager")["Nodes"].as_array().map(Vec::len), Some(2));
    let worker = all(&bed, "worker1");
    let managers = json!([format!("{}:2377", bed.address("manager"))]);
    assert_eq!((&worker["Swarm"]["Role"], &worker["Swarm"]["Managers"]), (&json!("worker"), &managers));
    assert_eq!((&worker["Index"], &worker["Nodes"]), (&json!(0), &json!([])));
}
