//! Without a reachable manager, nodes inform each other about ended and unhealthy tasks, and stop sending requests to
//! them.

use skep_e2e::testbed::Testbed;
use skep_e2e::{tables, that, wait, web};
use skep_testkit::images;

use crate::swarm::needs;

#[test]
fn ended_task_leaves_load_balancers_without_managers() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 1);
    bed.load_demo("web:1.0", "1.0");
    let m = |args: &str| bed.d("manager", args);
    let _ = m("network create -d overlay --attachable back").ok();
    let _ = m("service create -d --name web --replicas 6 -p 80:8000 --network back web:1.0").ok();
    let live = bed.await_running("manager", "web", 6);
    let hosts = ["manager", "worker1", "worker2"];
    for host in hosts {
        wait("the page", || web::get(&bed.address(host), 80));
    }
    tables::await_equal(&bed, &hosts, "manager");

    // The only manager is stopped first, then one task ends.
    let victim = live.iter().find(|t| t.node == bed.node_id("worker1")).expect("a task on worker1");
    let task = bed.api("manager", "GET", &format!("/tasks/{}", victim.id), None).expect("the task");
    let addresses: Vec<String> = task["NetworksAttachments"]
        .as_array()
        .expect("networks")
        .iter()
        .map(|a| a["Addresses"][0].as_str().unwrap_or_default().split('/').next().unwrap_or_default().to_owned())
        .collect();
    assert_eq!(addresses.len(), 2, "{task}");
    bed.kill_daemon("manager");
    wait("the worker to miss its manager", || {
        let info = bed.d("worker1", "info --format {{.Swarm.ControlAvailable}}{{.Swarm.Error}}").out;
        that(!info.is_empty(), info)
    });
    let _ = bed.d("worker1", &format!("kill {}", victim.container)).ok();
    for host in ["worker1", "worker2"] {
        wait(&format!("{host} to know of the end of a task on worker1"), || {
            let dump = tables::dump(&bed, host)?.to_string();
            // An entry of a resolver or of a load balancer. Existing connections may keep their path.
            let leads = |a: &&String| dump.contains(&format!("\"{a}\"")) || dump.contains(&format!("\"{a} . 8000\""));
            let named: Vec<&String> = addresses.iter().filter(leads).collect();
            that(named.is_empty(), format!("{named:?} in {dump}"))
        });
        for _ in 0..60 {
            web::get(&bed.address(host), 80).expect("an answer of one that lives");
        }
    }

    // When managers return, their state applies again.
    bed.start_daemon("manager");
    bed.await_running("manager", "web", 6);
    tables::await_equal(&bed, &hosts, "manager");
}

/// An unhealthy task gets no more requests than one that has ended. It keeps running until the other nodes have been
/// informed.
#[test]
fn unhealthy_task_leaves_load_balancers_without_managers() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 1);
    // The server keeps running regardless of its health check, and for ten seconds after SIGTERM.
    let page = "mkdir -p /tmp/w; echo page > /tmp/w/index.html; trap 'sleep 10; exit 0' TERM; httpd -f -p 8000 -h /tmp/w & while :; do sleep 1; done";
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image, "busybox:1.28"));
    let create = [
        &["service", "create", "-d", "--quiet", "--no-resolve-image", "--name", "web", "--replicas", "3", "-p", "80:8000"][..],
        &[
            "--health-cmd",
            "test ! -e /tmp/sick",
            "--health-interval",
            "200ms",
            "--health-retries",
            "1",
            "--stop-grace-period",
            "60s",
        ],
        &["busybox:1.28", "sh", "-c", page],
    ];
    let _ = bed.docker("manager", &create.concat()).ok();
    let live = bed.await_running("manager", "web", 3);
    let hosts = ["worker1", "worker2"];
    for host in hosts {
        wait("the page", || get(&bed.address(host)));
    }
    let victim = live.iter().find(|t| t.node == bed.node_id("worker1")).expect("a task on worker1");
    let task = bed.api("manager", "GET", &format!("/tasks/{}", victim.id), None).expect("the task");
    let address =
        task["NetworksAttachments"][0]["Addresses"][0].as_str().and_then(|a| a.split('/').next()).expect("an address");
    tables::await_equal(&bed, &["manager", "worker1", "worker2"], "manager");
    bed.kill_daemon("manager");
    let _ = bed.docker("worker1", &["exec", &victim.container, "touch", "/tmp/sick"]).ok();
    for host in hosts {
        wait(&format!("{host} to know that a task on worker1 is unhealthy"), || {
            let dump = tables::dump(&bed, host)?.to_string();
            that(!dump.contains(&format!("\"{address} . 8000\"")), format!("{address} in {dump}"))
        });
    }
    // The task is still running, so the other nodes have not just noticed its end.
    assert!(bed.d("worker1", "ps -q --no-trunc").ok().contains(&victim.container));
    for host in hosts {
        for _ in 0..30 {
            get(&bed.address(host)).expect("an answer of a healthy one");
        }
    }
    bed.start_daemon("manager");
    bed.await_running("manager", "web", 3);
    tables::await_equal(&bed, &["manager", "worker1", "worker2"], "manager");
}

fn get(address: &str) -> Result<(), String> {
    let answer = web::exchange(address, 80, b"GET / HTTP/1.0\r\n\r\n", |_| false)?;
    that(answer.contains("page"), answer)
}
