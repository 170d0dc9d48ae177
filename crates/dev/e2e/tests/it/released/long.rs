//! All hosts are upgraded together from the first release. Their containers keep running under the old shims.

mod mixed;

use skep_e2e::testbed::{Testbed, binary};
use skep_e2e::{missing, that, wait, web};
use skep_testkit::images::{archive, busybox};
use skep_testkit::skip;

const HOSTS: [&str; 2] = ["manager", "worker1"];
const SERVER: &str = "mkdir /w; printf up >/w/index.html; echo started; exec httpd -f -h /w";

#[test]
fn containers_of_the_first_release_are_taken_over() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some(image) = busybox() else { return skip("needs the static busybox") };
    let Some(first) = std::env::var_os("SKEP_FIRST") else { return skip("needs the first release in SKEP_FIRST") };
    let bed = Testbed::bare_of(first.into(), 2, |_| Vec::new());
    bed.form_with_defaults(1);
    let _ = bed.d("manager", "swarm update --dispatcher-heartbeat 25s").ok();
    bed.load(archive(&image, "busybox:latest"));
    let create = "service create -d --no-resolve-image --name web --replicas 2 --stop-signal KILL -p 8080:80 busybox sh -c";
    let _ = bed.docker("manager", &create.split(' ').chain([SERVER]).collect::<Vec<_>>()).ok();
    bed.await_running("manager", "web", 2);
    let containers = HOSTS.map(|host| bed.processes(host));
    let await_upgrade = |host: &str| {
        wait(&format!("{host} to be ready with this version"), || {
            let node = bed.api("manager", "GET", &format!("/nodes/{host}"), None)?;
            let is_upgraded = node["Description"]["Engine"]["EngineVersion"] == env!("CARGO_PKG_VERSION");
            that(is_upgraded && node["Status"]["State"] == "ready", node)
        });
    };

    HOSTS.iter().for_each(|host| bed.stop_daemon(host));
    HOSTS.iter().rev().for_each(|host| bed.start_daemon_of(host, &binary()));
    for host in HOSTS {
        await_upgrade(host);
        let id = bed.d(host, "ps -q").ok();
        assert_eq!(bed.d(host, &format!("logs {id}")).ok(), "started");
        assert_eq!(bed.d(host, &format!("exec {id} cat /w/index.html")).ok(), "up");
        assert_eq!(wait("the page", || web::get(&bed.address(host), 8080)), "up");
    }
    wait("the logs of both tasks", || {
        let logs = bed.d("manager", "service logs --raw web");
        that(logs.out.matches("started").count() == 2, format!("{logs:?}"))
    });
    assert_eq!(HOSTS.map(|host| bed.processes(host)), containers);

    let _ = bed.d("manager", "service rm web").ok();
    for host in HOSTS {
        wait("the containers to end", || {
            let left = bed.d(host, "ps -aq").ok();
            that(left.is_empty(), left)
        });
    }
}
