//! `skep host rm` for the host of a database with a standby.

use skep_e2e::{testbed, that, wait};
use skep_testkit::{images, skip};

use super::{ok, ssh};
use crate::docs::servers::Testbed;

/// Writes a file when it is stopped, so that only the handover can copy it.
const DATABASE: &str = "skep service create --quiet --name db --constraint node.role==worker --mount src=pg,dst=/data \
                        --label skep.volume.copies=2 busybox sh -c \
                        'trap \"head -c 20000000 /dev/urandom > /data/last; exit\" TERM; sleep 100000 & wait'";

#[test]
fn removed_host_hands_its_last_changes_to_the_standby() {
    if let Some(why) = skep_e2e::missing() {
        return skip(why);
    }
    let w = &mut Testbed::new("removal", 3);
    let Some(busybox) = ssh::start(w, "node1", &["node2", "node3"]).and(images::busybox()) else {
        return skip("needs openssh-server and the static busybox");
    };
    std::fs::write(w.dir.join("busybox.tar"), images::archive(&busybox, "busybox:latest")).expect("written");
    ok(w, "node1", &format!("{} install && skep load -i $DIR/busybox.tar", testbed::binary().display()));
    ok(w, "node1", "skep swarm init --advertise-addr 192.0.2.11 && skep swarm update --encryption never");
    ok(w, "node1", "skep host add root@192.0.2.12 root@192.0.2.13");
    ok(w, "node1", DATABASE);
    wait("the standby", || {
        let service = ok(w, "node1", "skep service inspect db");
        that(service.contains(r#""State": "current""#), service)
    });
    let primary = ok(w, "node1", "skep service ps --filter desired-state=running --format '{{.Node}}' db").trim().to_owned();
    // The copy takes 80 s. A daemon that leaves the swarm waits only for 60 s.
    ok(w, &primary, "tc qdisc add dev eth0 root tbf rate 2mbit burst 128k latency 100ms");

    ok(w, "node1", &format!("skep host rm --force {primary}"));
    let size = wait("the next task", || match w.run("node1", "skep service exec db stat -c %s /data/last 2>&1") {
        (code, output) if code == 0 || output.contains("No such file") => Ok(output),
        (_, output) => Err(output),
    });
    assert_eq!(size.trim(), "20000000");
}
