//! Ports on loopback and small files stay on their node, while their services run on any.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

use super::Project;
use crate::swarm::coexist::on;
use crate::swarm::needs;

#[test]
fn port_on_loopback_leads_from_the_deploying_node_to_the_task() {
    needs!();
    let shop = Project::on(3);
    let file = "services: {web: {<<: *idle, command: httpd -f -h /d, ports: ['127.0.0.1:3000:80'], volumes: ['./data:/d']}}";
    shop.write("data/index.html", "shop");
    let plan = shop.up(file, "").ok();
    assert!(plan.contains("has its ports on the loopback address of manager") && !plan.contains(":3000\n"), "{plan}");
    let get = |host: &str, address: &str| on(&shop.bed, host, &format!("curl -sS -m 2 --noproxy * http://{address}:3000/"));
    assert_eq!(get("manager", "127.0.0.1").ok(), "shop");

    let _ = shop.skep(&format!("volume move {} worker1", shop.volume())).ok();
    assert_eq!(shop.host("shop_web"), "worker1");
    wait("the answer from the worker", || that(get("manager", "127.0.0.1").out.trim() == "shop", "none"));
    for host in ["worker1", "worker2"] {
        assert_ne!(get(host, "127.0.0.1").code, 0, "{host}");
    }
    for (from, to) in [("manager", "manager"), ("worker2", "manager"), ("worker2", "worker1")] {
        assert_ne!(get(from, &shop.bed.address(to)).code, 0, "{from} to {to}");
    }
    assert!(shop.skep("up").ok().contains("is up to date"));

    let open_on =
        |host| shop.skep(&format!("service update -d --label-add com.skep.loopback={} shop_web", shop.bed.node_id(host))).ok();
    open_on("worker2");
    shop.bed.power_off("worker2");
    shop.bed.await_text("manager", "skep why", "its ports on loopback are closed, because worker2 is down");
    open_on("manager");
    wait("the port on another node", || that(get("manager", "127.0.0.1").out.trim() == "shop", "none"));
}

#[test]
fn small_file_of_a_node_follows_its_service() {
    needs!();
    // All hosts of a test have the same files, so the worker joins after the deploy.
    let shop = Project::of(Testbed::bare(2, &[]));
    let manager = shop.bed.address("manager");
    let _ = shop.bed.d("manager", &format!("swarm init --advertise-addr {manager}")).ok();
    let [key, next] = ["key.pem", "next.pem"].map(|name| shop.bed.disk().join(name));
    let renew = |text: &str| {
        fs::write(&next, text).and_then(|()| chown(&next, Some(7), Some(8))).expect("written");
        fs::set_permissions(&next, Permissions::from_mode(0o640)).and_then(|()| fs::rename(&next, &key)).expect("replaced");
    };
    renew("the first");
    let file = format!("services: {{web: {{<<: *idle, volumes: ['{}:/key:ro']}}}}", key.display());
    assert!(shop.up(&file, "").ok().contains("key.pem of manager. Other nodes get a copy that follows it"));
    let token = shop.skep("swarm join-token -q worker").ok();
    let _ = shop.bed.d("worker1", &format!("swarm join --token {token} {manager}:2377")).ok();
    shop.bed.await_text("manager", "skep node inspect -f {{.Status.State}} worker1", "ready");
    assert!(shop.skep("up").ok().contains("is up to date"));

    let _ = shop.skep("node update --availability drain manager").ok();
    wait("the task on the worker", || that(shop.host("shop_web") == "worker1", "on the manager"));
    let sources = shop.bed.sh("worker1", "skep inspect -f '{{range .Mounts}}{{.Source}}{{end}}' $(skep ps -q)").ok();
    assert!(sources.contains("/file-copies/"), "{sources}");
    assert_eq!(shop.inside("shop_web", "stat -c %u:%g:%a /key; cat /key").ok(), "7:8:640\nthe first");
    let tasks = shop.bed.running("manager", "shop_web");
    renew("second");
    wait("the renewed file", || that(shop.inside("shop_web", "cat /key").out == "second", "the first"));
    assert_eq!(shop.bed.running("manager", "shop_web"), tasks);
    assert_eq!(shop.skep("secret ls -q").ok(), "");

    fs::remove_file(&key).expect("removed");
    let _ = shop.skep("service update --force --detach=false shop_web").ok();
    assert_eq!(shop.inside("shop_web", "cat /key").ok(), "second");
    let _ = shop.skep("down").ok();
    wait("the end of the copy", || that(!fs::exists(&sources).unwrap_or(true), &sources));
}
