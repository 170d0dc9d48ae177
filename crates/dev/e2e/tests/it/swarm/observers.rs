//! Observers: managers without a vote.

#![allow(clippy::unwrap_used)]

use serde_json::Value;
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

use crate::swarm::keys::unlock;
use crate::swarm::needs;

/// Waits until `swarm status` on a host shows these managers, sorted by name.
fn await_managers(bed: &Testbed, host: &str, expected: &[&str]) {
    wait(&format!("{host} to show {expected:?}"), || {
        let status = bed.skep(host, &["swarm", "status"]);
        let rows =
            status.out.lines().filter(|line| line.contains(":2377")).map(|line| line.split_whitespace().collect::<Vec<_>>());
        let mut shown: Vec<String> = rows.map(|cells| format!("{} {}", cells[1], cells[3])).collect();
        shown.sort();
        that(shown == expected, format!("{}{}", status.out, status.err))
    });
}

/// Checks that the pages of a list add up to the complete list.
fn check_pages(bed: &Testbed, host: &str, path: &str, rows: usize) {
    let ids = |query: &str| -> Vec<String> {
        let list = bed.api(host, "GET", &format!("{path}{query}"), None).unwrap();
        list.as_array().unwrap().iter().map(|row: &Value| row["ID"].as_str().unwrap().to_owned()).collect()
    };
    let all = ids("");
    assert_eq!(all.len(), rows, "{path}");
    let mut after = "";
    for page in all.chunks(2) {
        assert_eq!(ids(&format!("limit=2&after={after}")), page, "{path}");
        after = page.last().unwrap();
    }
    assert!(ids(&format!("after={after}")).is_empty(), "{path}");
    for invalid in ["limit=0", "after=web"] {
        assert!(bed.api(host, "GET", &format!("{path}{invalid}"), None).unwrap_err().contains("invalid"));
    }
}

/// Checks the API of `worker1`, which is the observer of a swarm with one manager.
fn check_api(bed: &Testbed) {
    let _ = bed.d("worker1", "node update --label-add zone=a worker1").ok();
    assert_eq!(bed.d("worker1", "node ls --filter role=observer --format {{.Hostname}}").ok(), "worker1");
    assert_eq!(bed.d("worker1", "info -f {{.Swarm.Managers}}").ok(), "1");
    let _ = bed.d("worker1", "service create -d --name ws --replicas 3 ws:1.0").ok();
    bed.await_running("worker1", "ws", 3);
    assert_eq!(bed.d("worker1", "service ls --format {{.Replicas}}").ok(), "3/3");
    let nodes = bed.skep("worker1", &["node", "ls", "--format", "{{.ManagerStatus}}:{{.Tasks}}"]).ok();
    assert_eq!(nodes, "Leader:1\nObserver:1\n:1");
    let of_service = "/tasks?filters=%7B%22service%22%3A%5B%22ws%22%5D%7D&";
    for (path, rows) in [("/nodes?", 3), ("/services?", 1), ("/tasks?", 3), (of_service, 3)] {
        check_pages(bed, "worker1", path, rows);
    }
    let status = bed.skep("worker1", &["swarm", "status"]).ok();
    assert!(status.contains("1 of 1 managers reachable") && status.contains("it is the only manager"), "{status}");
    for line in ["node demote manager", "node update --role observer manager"] {
        bed.d("worker1", line).fails("the last manager");
    }
    bed.d("manager", "node rm --force worker1").fails("must be demoted");
    bed.d("worker1", "swarm leave").fails("It has no vote");
}

#[test]
fn observer_serves_the_api_and_never_counts_for_the_quorum() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 1);
    bed.load_demo("ws:1.0", "1.0");
    let _ = bed.d("manager", "swarm update --autolock").ok();
    let key = bed.d("manager", "swarm unlock-key -q").ok();
    let _ = bed.skep("manager", &["node", "update", "--role", "observer", "worker1"]).ok();
    await_managers(&bed, "worker1", &["manager Leader", "worker1 Observer"]);
    check_api(&bed);

    // Two voters would accept no writes now. The observer misses its removal from the group, and must join again.
    bed.kill_daemon("worker1");
    let _ = bed.d("manager", "node demote worker1").ok();
    await_managers(&bed, "manager", &["manager Leader"]);
    let _ = bed.d("manager", "node update --role observer worker1").ok();
    bed.start_daemon("worker1");
    bed.d("worker1", "node ls").fails("needs to be unlocked");
    let _ = unlock(&bed, "worker1", &key).ok();
    await_managers(&bed, "manager", &["manager Leader", "worker1 Observer"]);

    let _ = bed.skep("manager", &["node", "promote", "--wait", "worker1"]).ok();
    let _ = bed.d("manager", "node update --role observer manager").ok();
    await_managers(&bed, "manager", &["manager Observer", "worker1 Leader"]);

    bed.power_off("worker1");
    wait("the quorum to be lost", || {
        let ls = bed.d("manager", "service ls");
        that(ls.err.contains("0 of 1 managers reachable"), ls.err)
    });
    let _ = bed.d("manager", "swarm init --force-new-cluster").ok();
    assert_eq!(bed.d("manager", "node inspect self -f {{.Spec.Role}}").ok(), "manager");
    bed.await_node("manager", &bed.node_id("worker2"), "Ready Active");
    bed.await_running("manager", "ws", 3);
}
