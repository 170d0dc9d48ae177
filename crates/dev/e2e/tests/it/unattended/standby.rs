//! Standbys, when a disk fails or fills up while its daemon keeps running.

use std::path::PathBuf;
use std::time::Instant;

use skep_e2e::database::{self, Connection, Writer};
use skep_e2e::testbed::Testbed;
use skep_testkit::skip;

use super::swarm;

/// An ext4 file system on a loop device, in place of a directory.
struct Disk<'a>(&'a Testbed, PathBuf);

impl<'a> Disk<'a> {
    fn insert(bed: &'a Testbed, host: &str, path: PathBuf) -> Self {
        bed.stop_daemon(host);
        let (file, dir) = (bed.disk().join(format!("{host}.ext4")), path.display());
        let file = file.display();
        let line = format!(
            "mkdir -p {dir} && truncate -s 600M {file} && mkfs.ext4 -q -m0 -d {dir} {file} && mount -o loop {file} {dir}"
        );
        let _ = bed.sh(host, &line).ok();
        bed.start_daemon(host);
        Self(bed, path)
    }

    /// Stops the file system, as an error of its journal does.
    fn fail(&self) {
        let _ = self.0.sh("manager", &format!("mount -o remount,abort {}", self.1.display())).ok();
    }
}

impl Drop for Disk<'_> {
    fn drop(&mut self) {
        let _ = self.0.sh("manager", &format!("umount -l {}", self.1.display()));
    }
}

fn data_root(bed: &Testbed, host: &str) -> PathBuf {
    bed.host(host).data_root(&bed.playground.place)
}

fn set(bed: &Testbed, availability: &str, host: &str) {
    let _ = bed.sh("manager", &format!("skep node update --availability {availability} {host}")).ok();
}

#[test]
fn postgres_continues_on_its_standby_when_the_data_root_fails() {
    let Some(bin) = database::programs() else { return skip("needs PostgreSQL") };
    let Some(bed) = swarm(3) else { return };
    let disk = Disk::insert(&bed, "worker1", data_root(&bed, "worker1"));
    set(&bed, "pause", "worker2");
    let addr = database::start_empty(&bed, &bin);
    let table = "CREATE TABLE pgbench_accounts (aid int, abalance int); INSERT INTO acknowledged VALUES (0)";
    Connection::open(addr).and_then(|mut server| server.query(table)).expect("created");
    set(&bed, "active", "worker2");
    let _ = bed.sh("manager", "skep service update -q --force --label-add skep.volume.copies=2 db").ok();
    bed.await_text("manager", "skep why db", "its standby on worker2 is up to date, with every commit");
    let writer = Writer::start(addr, 1);
    let _ = writer.longest_gap(Instant::now());

    let failed = Instant::now();
    disk.fail();
    bed.await_text("manager", "skep why db", "db.1 moved to its standby worker2");
    println!("no commit for {:.1} s", writer.longest_gap(failed).as_secs_f64());
    let copied = Connection::open(addr).and_then(|mut server| server.query("SELECT n FROM acknowledged WHERE n = 0"));
    assert_eq!((copied.expect("an answer"), writer.lost()), (vec!["0".to_owned()], Vec::new()));
    bed.await_text("manager", "skep why", "node worker1: its disk is failing (");
    bed.await_text("manager", "skep why db", "db.1 has no standby");
}

#[test]
fn directory_on_a_disk_that_fails_continues_on_its_standby() {
    let Some(bed) = swarm(3) else { return };
    let disk = Disk::insert(&bed, "manager", bed.disk().join("media"));
    let service = format!(
        "{{image: busybox, command: sleep 900, stop_signal: KILL, volumes: [\"{}/files:/d\"], labels: {{skep.volume.copies: 2, \
         skep.volume.freeze: 20s}}}}",
        disk.1.display()
    );
    let files = disk.1.join("files");
    std::fs::create_dir(&files).and_then(|()| std::fs::write(files.join("row"), "kept")).expect("written");
    let _ = bed.sh("manager", &format!("echo 'services: {{app: {service}}}' >compose.yaml && skep up -p shop")).ok();
    bed.await_text("manager", "skep why shop_app", "is up to date");
    disk.fail();
    bed.await_text("manager", "skep why shop_app", "moved to its standby worker");
    bed.await_text("manager", "skep service exec shop_app cat /d/row", "kept");
}

#[test]
fn volume_does_not_return_to_a_disk_that_it_has_outgrown() {
    let Some(bed) = swarm(2) else { return };
    let disk = Disk::insert(&bed, "manager", bed.disk().join("media"));
    let root = disk.1.display();
    let service = format!(
        "{{image: busybox, command: sleep 900, stop_signal: KILL, volumes: [\"{root}/files:/d\"], labels: {{skep.volume.copies: 2}}}}"
    );
    let up = format!(
        "mkdir {root}/files && echo kept >{root}/files/row && echo 'services: {{app: {service}}}' >compose.yaml && skep up -p shop"
    );
    let _ = bed.sh("manager", &up).ok();
    bed.await_text("manager", "skep why shop_app", "is up to date");
    set(&bed, "drain", "manager");
    bed.await_text("manager", "skep why shop_app", "moved to its standby worker1");
    bed.await_text("manager", "skep service exec shop_app dd if=/dev/urandom of=/d/big bs=1M count=8", "8+0 records out");
    let _ = bed.sh("manager", &format!("fallocate -l $(($(stat -f -c '%a*%S' {root}) - 2000000)) {root}/other")).ok();
    set(&bed, "active", "manager");
    bed.await_text("manager", "skep why shop_app", "lacks the space for volume");
    assert!(!disk.1.join("files/big").exists());
}

#[test]
fn standby_and_new_tasks_leave_a_disk_that_fills_up() {
    let Some(bed) = swarm(3) else { return };
    let disk = Disk::insert(&bed, "worker1", data_root(&bed, "worker1"));
    ["worker1", "worker2"].into_iter().for_each(|host| set(&bed, "pause", host));
    let labels = "-l skep.volume.copies=2 -l skep.volume.interval=1s -l skep.volume.freeze=20s";
    let program = "busybox sh -c 'while sleep 1; do date >>/d/rows; done'";
    let _ = bed
        .sh("manager", &format!("skep service create -q --name db --stop-signal KILL {labels} --mount src=d,dst=/d {program}"))
        .ok();
    set(&bed, "active", "worker1");
    bed.await_text("manager", "skep why db", "its standby on worker1 is up to date");
    set(&bed, "active", "worker2");

    // The disk is not full, but lacks the reserve of copies.
    let root = disk.1.display();
    let _ = bed.sh("manager", &format!("fallocate -l $(($(stat -f -c '%a*%S' {root}) - 40000000)) {root}/other")).ok();
    bed.await_text("manager", "skep why db", "its standby on worker2 is up to date");
    bed.sh("manager", &format!("cat /dev/zero >>{root}/other")).fails("No space left");
    bed.await_text("manager", "skep why", "node worker1: its disk is full");
    let _ = bed.sh("manager", "skep service create -q --name web --replicas 3 --stop-signal KILL busybox sleep 900").ok();
    let nodes = bed.sh("manager", "skep service ps --format {{.Node}} web").ok();
    assert!(!nodes.contains("worker1"), "{nodes}");
}
