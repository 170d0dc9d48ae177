//! The host of a database leaves while the last changes for its standby take long.

use skep_e2e::{testbed, that, wait};
use skep_testkit::{images, skip};

use super::{fails, ok, ssh};
use crate::docs::servers::Testbed;

/// The bytes that the host of the database sends in a second, and the seconds that its last changes take.
type Transfer = (u64, u64);
/// The standby becomes outdated. A daemon that leaves the swarm waits for 60 s at most.
const STALLING: Transfer = (250_000, 80);
/// The standby stays current, so the task waits for it longer than its grace period.
const THROTTLING: Transfer = (4_000_000, 20);

/// Lets `leave` end the host of a database. Its task writes a large file when it stops.
fn keeps_last_changes((rate, seconds): Transfer, leave: impl Fn(&mut Testbed, &str)) {
    if let Some(why) = skep_e2e::missing() {
        return skip(why);
    }
    let w = &mut Testbed::new("standby", 3);
    let Some(busybox) = ssh::start(w, "node1", &["node2", "node3"]).and(images::busybox()) else {
        return skip("needs openssh-server and the static busybox");
    };
    std::fs::write(w.dir.join("busybox.tar"), images::archive(&busybox, "busybox:latest")).expect("written");
    ok(w, "node1", &format!("{} install && skep load -i $DIR/busybox.tar", testbed::binary().display()));
    ok(w, "node1", "skep swarm init --advertise-addr 192.0.2.11 && skep swarm update --encryption never");
    ok(w, "node1", "skep host add root@192.0.2.12 root@192.0.2.13");
    let options = "--constraint node.hostname!=node1 --mount src=pg,dst=/data --label skep.volume.copies=2";
    // With small writes, a busy machine would use up the grace period.
    let save = format!("dd if=/dev/urandom of=/data/last iflag=fullblock bs={rate} count={seconds}");
    let program = format!("trap \"{save}; exit\" TERM; sleep 100000 & wait");
    ok(w, "node1", &format!("skep service create --quiet --name db {options} busybox sh -c '{program}'"));
    wait("the standby", || {
        let service = ok(w, "node1", "skep service inspect db");
        that(service.contains(r#""State": "current""#), service)
    });
    let primary = ok(w, "node1", "skep service ps --filter desired-state=running --format '{{.Node}}' db").trim().to_owned();
    ok(w, &primary, &format!("tc qdisc add dev eth0 root tbf rate {rate}bps burst 128k latency 100ms"));

    leave(w, &primary);
    let found = wait("the next task", || match w.run("node1", "skep service exec db stat -c %s /data/last 2>&1") {
        (code, output) if code == 0 || output.contains("No such file") => Ok(output),
        (_, output) => Err(output),
    });
    assert_eq!(found.trim(), (seconds * rate).to_string());
}

#[test]
fn removed_host_hands_its_last_changes_to_the_standby() {
    keeps_last_changes(STALLING, |w, host| {
        fails(w, "node1", "skep host rm --force node2 node3", &["the standby of pg cannot take over", "is removed as well"]);
        ok(w, "node1", &format!("skep node update --label-add skep.drain=return {host}"));
        fails(w, "node1", &format!("skep host rm --force {host}"), &["skep.drain=return", "this host was not changed"]);
        ok(w, "node1", &format!("skep node update --label-rm skep.drain {host}"));
        ok(w, "node1", &format!("skep host rm --force {host}"));
    });
}

#[test]
fn task_that_waits_for_its_standby_is_not_killed_while_it_saves() {
    keeps_last_changes(THROTTLING, |w, host| {
        drop(ok(w, "node1", &format!("skep node update --availability drain --wait {host}")))
    });
}

mod long {
    use super::*;

    #[test]
    fn removal_of_a_host_waits_for_a_standby_that_is_about_to_begin() {
        keeps_last_changes(STALLING, |w, host| {
            let other = if host == "node2" { "node3" } else { "node2" };
            ok(w, "node1", &format!("skep node update --availability pause {other}"));
            ok(w, "node1", "skep service update -d --label-rm skep.volume.copies db");
            wait("the end of the standby", || {
                let service = ok(w, "node1", "skep service inspect db");
                that(!service.contains(r#""State": "current""#), service)
            });
            ok(w, "node1", "skep service update -d --label-add skep.volume.copies=2 db");
            ok(w, "node1", &format!("(sleep 3; skep node update --availability active {other}) & skep host rm --force {host}"));
        });
    }

    #[test]
    fn drained_host_can_be_switched_off_after_the_wait() {
        keeps_last_changes(STALLING, |w, host| {
            ok(w, "node1", &format!("skep node update --availability drain --wait {host}"));
            w.power_off(host);
        });
    }

    #[test]
    fn uninstalled_manager_hands_its_last_changes_to_the_standby() {
        keeps_last_changes(STALLING, |w, host| {
            ok(w, "node1", "skep node promote --wait node2 node3");
            ok(w, host, "skep uninstall --force");
        });
    }
}
