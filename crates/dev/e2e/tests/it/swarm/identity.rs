//! A host is the same node when it joins again. Its clone is not.

use std::process::Command;

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_playground::network::NetworkKind;

use super::underlay::{hosts, join};

const ROW: &str = "skep service exec db cat /d/file";

/// Creates a swarm in which `worker1` has the files of a service that may run anywhere.
fn database(role: &str) -> Option<Testbed> {
    let bed = hosts(NetworkKind::Private)?;
    bed.sh("manager", "skep swarm init").ok();
    join(&bed, "worker1", role);
    let options =
        "--stop-grace-period 0s --constraint node.hostname==worker1 --mount src=db,dst=/d -l skep.volume.wait=forever";
    bed.sh("manager", &format!("skep service create -q --name db {options} busybox sleep 9999")).ok();
    bed.sh("manager", "skep service exec db sh -c 'echo orders > /d/file'").ok();
    bed.sh("manager", "skep service update -q --constraint-rm node.hostname==worker1 db").ok();
    Some(bed)
}

#[test]
fn host_that_joins_again_keeps_its_node_and_its_database() {
    let Some(bed) = database("worker") else { return };
    join(&bed, "worker2", "manager");
    let id = bed.node_id("worker1");
    bed.sh("manager", "skep node update --label-add disk=ssd worker1").ok();
    for role in ["manager", "manager", "worker"] {
        bed.sh("worker1", "skep swarm leave --force").ok();
        join(&bed, "worker1", role);
        let shown = bed.sh("manager", "skep node inspect -f '{{.ID}} {{.Spec.Role}} {{.Spec.Labels.disk}}' worker1").ok();
        assert_eq!(shown, format!("{id} {role} ssd"));
        bed.await_text("manager", ROW, "orders");
    }
    bed.await_text("manager", "skep swarm status", "2 of 2 managers reachable");

    // After its removal, it is a new node with the recorded files.
    bed.sh("worker1", "skep swarm leave").ok();
    bed.sh("manager", "skep node rm --force worker1").ok();
    bed.await_text("manager", "skep service ps --no-trunc db", "waiting for worker1");
    join(&bed, "worker1", "worker");
    assert_ne!(bed.node_id("worker1"), id);
    bed.await_text("manager", ROW, "orders");
}

#[test]
fn removed_manager_that_returns_is_not_told_to_start_a_swarm() {
    let Some(bed) = hosts(NetworkKind::Private) else { return };
    bed.sh("manager", "skep swarm init").ok();
    join(&bed, "worker1", "manager");
    join(&bed, "worker2", "manager");
    bed.await_text("manager", "skep swarm status", "3 of 3 managers reachable");
    bed.power_off("worker2");
    bed.await_text("manager", "skep node inspect -f '{{.Status.State}}' worker2", "down");
    bed.sh("manager", "skep host rm --lost --force worker2").ok();
    bed.power_on("worker2");
    let refusal = wait("the advice to leave", || {
        let text = bed.sh("worker2", "skep node ls").err;
        that(text.contains("run 'skep swarm leave --force' here"), &text).map(|()| text)
    });
    assert!(!refusal.contains("--force-new-cluster"), "{refusal}");
    bed.sh("worker2", "skep swarm leave --force").ok();
    join(&bed, "worker2", "manager");
    bed.await_text("manager", "skep swarm status", "3 of 3 managers reachable");
}

#[test]
fn copy_from_before_the_last_join_is_another_node() {
    let Some(bed) = database("worker") else { return };
    let (id, key) = (bed.node_id("worker1"), bed.host_key("worker1"));
    bed.sh("worker1", "skep swarm leave").ok();
    let copy = std::fs::read(&key).expect("the key stays");
    join(&bed, "worker1", "worker");
    assert_eq!(bed.node_id("worker1"), id);

    bed.sh("worker1", "skep swarm leave").ok();
    std::fs::write(&key, copy).expect("written");
    join(&bed, "worker1", "worker");
    assert_ne!(bed.node_id("worker1"), id);
}

#[test]
fn host_that_joins_again_gets_a_new_copy_for_its_standby() {
    let Some(bed) = database("worker") else { return };
    join(&bed, "worker2", "worker");
    let await_state = |state: &str| {
        bed.await_text("manager", "skep service inspect -f '{{json .Standbys}}' db", &format!(r#""State":"{state}""#));
    };
    bed.sh("manager", "skep service update -q --label-add skep.volume.copies=2 --label-add skep.volume.freeze=20s db").ok();
    await_state("current");
    bed.sh("worker2", "skep swarm leave").ok();
    await_state("outdated");
    join(&bed, "worker2", "worker");
    await_state("current");
}

fn check_clone(role: &str) {
    let Some(bed) = database(role) else { return };
    let id = bed.node_id("worker1");
    let root = |host| bed.host(host).data_root(&bed.playground.place);
    ["worker1", "worker2"].into_iter().for_each(|host| bed.power_off(host));
    std::fs::remove_dir_all(root("worker2")).expect("removed");
    Run::of(Command::new("cp").arg("-a").args(["worker1", "worker2"].map(root))).ok();
    bed.power_on("worker1");
    bed.await_text("manager", "skep service exec db sh -c 'echo new > /d/file; echo written'", "written");

    bed.power_on("worker2");
    let refusal = format!("this machine is a clone: worker1 at {}", bed.address("worker1"));
    bed.await_text("worker2", "skep info -f '{{.Swarm.Error}}'", &refusal);
    bed.await_text("manager", "skep why", &format!("a clone of this host was refused: worker2 at {}", bed.address("worker2")));
    assert_eq!(bed.containers("worker2"), Vec::<String>::new());
    bed.await_text("manager", ROW, "new");
    assert!(
        !bed.sh("manager", "skep node inspect worker1 -f '{{.Status.Addr}} {{json .ManagerStatus}}'")
            .ok()
            .contains(&bed.address("worker2"))
    );
    bed.stop_daemon("worker2");
    bed.start_daemon("worker2");
    assert!(bed.sh("worker2", "skep info -f '{{.Swarm.Error}}'").ok().contains(&refusal));

    bed.sh("worker2", "skep swarm leave --force").ok();
    join(&bed, "worker2", "worker");
    assert_ne!(bed.node_id("worker2"), id);
    wait("both hosts", || {
        let nodes = bed.sh("manager", "skep node ls --format '{{.Status}}'").out;
        that(nodes.matches("Ready").count() == 3, nodes)
    });
    bed.await_text("manager", ROW, "new");
}

#[test]
fn clone_of_a_worker_is_refused_and_can_become_a_new_node() {
    check_clone("worker");
}

#[test]
fn clone_of_a_manager_does_not_take_its_address() {
    check_clone("manager");
}
