//! A disk that fills up.

use std::path::PathBuf;

use skep_e2e::testbed::Testbed;

use super::{SHOP, await_page, hosts, swarm};

/// A file system of 500 MB in place of a host's data root.
struct SmallDisk<'a>(&'a Testbed, PathBuf);

impl<'a> SmallDisk<'a> {
    fn insert(bed: &'a Testbed, host: &str) -> Self {
        bed.stop_daemon(host);
        let root = bed.host(host).data_root(&bed.playground.place);
        let _ = bed.sh(host, &format!("cd {} && mount -t tmpfs -o size=500m tmpfs $PWD && cp -a . $PWD", root.display())).ok();
        bed.start_daemon(host);
        Self(bed, root)
    }

    fn fill(&self) {
        self.0.sh("manager", &format!("cat /dev/zero >>{}/other", self.1.display())).fails("No space left");
    }
}

impl Drop for SmallDisk<'_> {
    fn drop(&mut self) {
        let _ = self.0.sh("manager", &format!("umount -l {}", self.1.display()));
    }
}

#[test]
fn each_removal_works_without_free_space() {
    let Some(bed) = hosts(1) else { return };
    let disk = SmallDisk::insert(&bed, "manager");
    let sh = |line: &str| bed.sh("manager", line).ok();
    sh("mkdir app; cd app; echo 1 >file; printf 'FROM busybox\\nCOPY file /\\n' >Dockerfile; skep build -qt app .");
    sh("skep network create n && skep create --name one -v v:/v busybox");
    for removal in
        ["image rm app", "builder prune -af", "network prune -f", "container prune -f", "volume prune -af", "system prune -af"]
    {
        disk.fill();
        sh(&format!("skep {removal}"));
    }
    bed.stop_daemon("manager");
    disk.fill();
    bed.start_daemon("manager");
    assert_eq!(sh("skep system df --format {{.TotalCount}}; skep network ls -qf type=custom"), "0\n0\n0\n0");
}

#[test]
fn prune_reports_a_removal_that_has_failed() {
    let Some(bed) = hosts(1) else { return };
    std::fs::create_dir(bed.host("manager").data_root(&bed.playground.place).join("image/images.tmp")).unwrap();
    bed.sh("manager", "docker image prune -af").fails("prune images: 1 could not be removed: write ");
}

#[test]
fn filling_disk_is_reported_early_and_its_node_still_follows_deploys() {
    let Some(bed) = swarm(2) else { return };
    let disk = SmallDisk::insert(&bed, "worker1");
    let _ = bed.sh("manager", SHOP).ok();
    let _ = bed
        .sh("worker1", "skep volume create big && fallocate -l 452M $(skep volume inspect -f {{.Mountpoint}} big)/file")
        .ok();
    bed.await_text("manager", "skep why", "node worker1: its disk is almost full (volume big: 474MB, ");
    disk.fill();
    let _ = bed.sh("manager", "skep service update -q --env-add V=second shop").ok();
    await_page(&bed, "worker1", "second");
    bed.await_text("manager", "skep why", "it has not completed the latest change of its networks: ");
    let _ = bed.sh("worker1", "skep volume rm big").ok();
    bed.await_text("manager", "skep why", "No problems");
}

#[test]
fn logs_of_tasks_have_a_default_limit() {
    let Some(bed) = swarm(1) else { return };
    for (create, expected) in [
        ("service create -d --name a", r#"{"max-file":"5","max-size":"20m"}"#),
        ("service create -d --name b --log-driver json-file --log-opt max-size=-1", r#"{"max-size":"-1"}"#),
        ("create", "{}"),
    ] {
        let _ = bed.sh("manager", &format!("skep {create} busybox sleep 900")).ok();
        bed.await_text("manager", "skep inspect -f '{{json .HostConfig.LogConfig.Config}}' $(skep ps -ql)", expected);
    }
}

#[test]
fn log_names_the_lines_that_a_full_disk_has_cost() {
    let Some(bed) = hosts(1) else { return };
    let disk = SmallDisk::insert(&bed, "manager");
    let sh = |line: &str| bed.sh("manager", line).ok();
    sh("skep run -d --name one busybox sleep 900");
    disk.fill();
    // More than a pipe holds.
    sh("skep exec one sh -c 'seq 100000 >/proc/1/fd/1'");
    sh(&format!("rm {}/other && skep exec one sh -c 'echo last >/proc/1/fd/1'", disk.1.display()));
    bed.await_text("manager", "skep logs --tail 1 one", "last");
    assert_eq!(
        sh("skep logs one >out 2>err; awk '/lines are missing/ {n += $NF} /^[0-9]/ {n++} END {print n}' out err"),
        "100000"
    );
}

#[test]
fn only_manager_works_on_a_full_disk_and_then_refuses_changes_without_effect() {
    let Some(bed) = swarm(1) else { return };
    let disk = SmallDisk::insert(&bed, "manager");
    let sh = |line: &str| bed.sh("manager", line);
    let create = |name: &str| format!("head -c 400000 /dev/urandom | skep config create {name} -");
    bed.await_text("manager", "skep node ls", "Ready");
    let _ = sh(&create("before")).ok();
    disk.fill();
    let _ = sh(&create("meanwhile")).ok();
    bed.await_text("manager", "skep why", "its disk is full");
    assert!(sh("skep why").ok().contains("`skep volume prune --copies` removes old copies"));
    sh(&format!("for n in $(seq 99); do {} || exit 1; done", create("c$n"))).fails("the disk of manager manager is full");
    sh(&create("refused")).fails("the disk of manager manager is full");
    bed.await_text("manager", "skep why", "tasks are not replaced, and their states may be outdated");
    assert!(std::fs::read_dir(disk.1.join("swarm/raft/log")).unwrap().count() <= 3);
    let _ = sh(&format!("rm {}/other", disk.1.display())).ok();
    bed.await_text("manager", &format!("{} && echo stored", create("after")), "stored");
    assert!(!sh("skep config ls").ok().contains("refused"));
}

#[test]
fn doctor_answers_while_a_write_hangs() {
    let Some(bed) = swarm(1) else { return };
    let root = bed.host("manager").data_root(&bed.playground.place);
    bed.await_text("manager", &format!("mkfifo {}/network/member.tmp && echo made", root.display()), "made");
    let _ = bed.sh("manager", "skep service create -d -p 8080:80 busybox sleep 900").ok();
    bed.await_text("manager", r#"timeout 30 "$0" network doctor"#, "a change of the networks has not ended");
}
