//! A service starts only with the newest files of its volumes, whatever a user does to it. If it cannot, the advice of `skep why` helps.

use std::path::PathBuf;

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::{images, skip};

use crate::swarm::needs;
use crate::swarm::up::up;

/// Two services that share a volume. Each start adds a line to a file of its own.
const FILE: &str = r#"
name: shop
x-both: &both
  image: busybox:latest
  stop_grace_period: 0s
  deploy: {placement: {constraints: [node.labels.db == 1]}, restart_policy: {delay: 0s}}
services:
  db:
    <<: *both
    command: sh -c 'echo start >> /data/db; exec sleep 100000'
    volumes: ["data:/data"]
  worker:
    <<: *both
    command: sh -c 'echo start >> /data/worker; exec sleep 100000'
    volumes: ["data:/data"]
volumes: {data: {}}
"#;
const WORKERS: [&str; 2] = ["worker1", "worker2"];

struct Shop(Testbed);

impl Shop {
    /// Deploys the stack on one of two workers. Returns its directory, too.
    fn start() -> Option<(Self, PathBuf)> {
        let busybox = images::busybox()?;
        let shop = Shop(Testbed::swarm_with_defaults(3, 1));
        shop.0.load(images::archive(&busybox, "busybox:latest"));
        let directory = shop.0.scratch().join("shop");
        std::fs::create_dir_all(&directory)
            .and_then(|()| std::fs::write(directory.join("compose.yaml"), FILE))
            .expect("written");
        WORKERS.iter().for_each(|host| drop(shop.skep(&format!("node update --label-add db=1 {host}")).ok()));
        let _ = up(&shop.0, &directory, &[]).ok();
        Some((shop, directory))
    }

    fn skep(&self, line: &str) -> Run {
        self.0.skep("manager", &line.split_whitespace().collect::<Vec<_>>())
    }

    fn volume(&self, host: &str) -> PathBuf {
        self.0.host(host).data_root(&self.0.playground.place).join("volumes/shop_data")
    }

    /// Waits until both services run on one worker, with files that this many starts of each have written. Returns that worker, then the
    /// other one.
    fn runs(&self, starts: usize) -> [&'static str; 2] {
        wait(&format!("both services with the files of {starts} starts"), || {
            let has_all = |host: &&str| {
                ["db", "worker"].iter().all(|name| {
                    let lines = std::fs::read_to_string(self.volume(host).join("_data").join(name)).unwrap_or_default();
                    let tasks = self.0.running("manager", &format!("shop_{name}"));
                    lines.lines().count() == starts && matches!(&tasks[..], [task] if task.node == self.0.node_id(host))
                })
            };
            let found = WORKERS.iter().position(has_all).ok_or_else(|| self.skep("why shop_db").out)?;
            Ok([WORKERS[found], WORKERS[1 - found]])
        })
    }

    /// Waits for a reason in `skep why`, and runs the first command that it names.
    fn follow_advice(&self, reason: &str) {
        let command = wait(reason, || {
            let why = self.skep("why shop_db").out;
            let command = why.lines().find_map(|line| Some(line.split_once(": skep ")?.1.to_owned()));
            command.filter(|_| why.contains(reason)).ok_or(why)
        });
        let _ = self.skep(&command).ok();
    }
}

#[test]
fn stack_keeps_its_files_through_down_constraints_and_drains() {
    needs!();
    let Some((shop, directory)) = Shop::start() else { return skip("no busybox") };
    let label = |change: &str, host: &str| shop.skep(&format!("node update --label-{change} {host}"));
    let [first, second] = shop.runs(1);

    // The record outlives the stack, although its node is the busiest one by then.
    let _ = up(&shop.0, &directory, &["--down"]).ok();
    let busy = format!("service create -d --name busy --replicas 3 --constraint node.hostname=={first} busybox sleep 100000");
    let _ = shop.skep(&busy).ok();
    let _ = up(&shop.0, &directory, &[]).ok();
    assert_eq!(shop.runs(2)[0], first);
    let _ = shop.skep("service rm busy").ok();

    // The files follow a constraint.
    let removed = label("rm db", first);
    assert!(removed.err.contains("shop_data moves"), "{removed:?}");
    assert_eq!(shop.runs(3)[0], second);
    let why = shop.skep("why shop_db").ok();
    assert!(!why.contains("its volumes move"), "{why}");
    let _ = label("add db=1", first).ok();

    // Both users move before a drain, or wait and move after it.
    let _ = shop.skep(&format!("node update --availability drain --volumes move {second}")).ok();
    assert_eq!(shop.runs(4)[0], first);
    let _ = shop.skep(&format!("node update --availability active {second}")).ok();
    let drained = shop.skep(&format!("node update --availability drain {first}"));
    assert!(drained.err.contains("stop and wait") && drained.err.contains("shop_db: shop_data"), "{drained:?}");
    shop.follow_advice("which has its volume shop_data and is drained");
    assert_eq!(shop.runs(5)[0], second);
    let _ = shop.skep(&format!("node update --availability active {first}")).ok();
    let records = shop.0.api("manager", "GET", "/skep/v1/swarm-volumes", None).expect("the records");
    assert!(records[0]["NodeID"] == shop.0.node_id(second) && records[0]["Generation"] == 4, "{records}");

    // A replaced disk is no reason for an empty start.
    shop.0.power_off(second);
    std::fs::remove_dir_all(shop.volume(second)).expect("deleted");
    shop.0.power_on(second);
    let reason = format!("waiting for the files of its volume shop_data, which {second} no longer has");
    wait("the reason", || that(shop.skep("why shop_db").out.contains(&reason), shop.skep("why shop_db").out));
    assert!(!shop.volume(second).exists());
    shop.follow_advice(&reason);
    shop.runs(1);
}

#[test]
fn restored_swarm_neither_starts_nor_backs_up_the_files_of_a_former_holder() {
    needs!();
    let Some((shop, _)) = Shop::start() else { return skip("no busybox") };
    let [first, second] = shop.runs(1);
    let (file, target) = (shop.0.scratch().join("swarm.backup"), shop.0.scratch().join("target"));
    std::fs::create_dir(&target).expect("created");
    let _ = shop.0.sh("manager", "seq 40 | tr -d '\\n' | skep secret create key -").ok();
    let labels = format!(
        "--label-add skep.backup=@daily --label-add skep.backup.to={} --label-add skep.backup.secret=key",
        target.display()
    );
    let _ = shop.skep(&format!("service update -d {labels} shop_db")).ok();
    let _ = shop.skep(&format!("swarm backup --key {0}.key {0}", file.display())).ok();
    // As after a failover, the former holder keeps its files under their name.
    let _ = shop.skep(&format!("volume use --empty shop_data {second}")).ok();
    wait("the other worker", || that(shop.runs(1)[0] == second, first));

    // The former holder returns first, so no node reports newer files.
    shop.0.power_off(second);
    let _ = shop.skep("swarm leave --force").ok();
    let _ = shop
        .skep(&format!("swarm restore --advertise-addr {0} --key {1}.key {1}", shop.0.address("manager"), file.display()))
        .ok();
    shop.0.await_text("manager", "skep why shop_db", &format!("skep volume use shop_data {first}"));
    shop.skep("volume backup shop_data").fails("another node may have newer files");
    shop.skep("volume move shop_data manager").fails("another node may have newer files");

    shop.0.power_on(second);
    shop.0.await_text("manager", "skep why shop_db", &format!("skep volume use shop_data {second}"));
    shop.follow_advice("may have moved since the backup of the swarm");
    assert_eq!(shop.runs(2)[0], second);
    assert_eq!(std::fs::read_to_string(shop.volume(first).join("_data/db")).expect("the old files"), "start\n");
}

#[test]
fn restored_swarm_does_not_guess_the_files_of_volumes_without_a_record() {
    needs!();
    let Some(busybox) = images::busybox() else { return skip("no busybox") };
    let shop = Shop(Testbed::swarm_with_defaults(3, 1));
    let (bed, sh) = (&shop.0, |line: &str| shop.0.sh("manager", line).ok());
    bed.load(images::archive(&busybox, "busybox:latest"));
    let create = |name: &str, options: &str| {
        let common = "--stop-grace-period 0s --restart-delay 0s -l skep.volume.wait=forever";
        sh(&format!("skep service create {options} --name {name} {common} --mount src={name},dst=/v busybox sleep 100000"))
    };
    let availability = |state: &str| sh(&format!("skep node update --availability {state} worker2"));
    availability("pause");
    create("cache", "-q --replicas 2");
    availability("active");
    let file = bed.scratch().join("swarm.backup").display().to_string();
    sh(&format!("skep swarm backup --key {file}.key {file}"));

    sh("skep volume move --from worker1 cache worker2");
    create("db", "-q --constraint node.hostname==worker1");
    sh("skep service update -q --constraint-rm node.hostname==worker1 db && skep volume use --empty db worker2");
    bed.await_text(
        "manager",
        "skep service ps -f desired-state=running --format '{{.Node}} {{.CurrentState}}' db",
        "worker2 Running",
    );
    sh("skep service exec db touch /v/newest");

    bed.power_off("worker2");
    sh(&format!(
        "skep swarm leave --force && skep swarm restore --advertise-addr {} --key {file}.key {file}",
        bed.address("manager")
    ));
    create("db", "-d");
    bed.await_text("manager", "skep why db", "which may be old: skep volume use db worker1");
    bed.await_text("manager", "skep why cache", "Not back since the restore: worker2.");

    bed.power_on("worker2");
    bed.await_text("manager", "skep why db", "the newest files in the swarm, on worker2: skep volume use db worker2");
    bed.await_text("manager", "skep why cache", "skep volume use cache worker2");
    sh("skep volume use db worker2 && skep volume use cache worker2");
    bed.await_text("manager", "skep service exec db ls /v", "newest");
    bed.await_running("manager", "cache", 2);
    assert!(bed.running("manager", "cache").iter().any(|task| task.node == bed.node_id("worker2")));
}
