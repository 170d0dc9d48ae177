//! Volumes with a journal: a failover keeps every commit, and nothing else that fails stops their programs.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::{images, skip};

use crate::swarm::needs;

/// Appends numbers, makes each durable in one of three ways, and then prints it. The second volume gets each number first, without a sync.
const WRITER: &str = "n=$(cat /a/lines | wc -l); echo $n $(cat /b/lines | wc -l) > /found; while n=$((n+1)); echo $n >> /b/lines; \
                      echo $n >> /a/lines; do case $n in *0) sync;; *5) sync -f /a/lines;; *) sync /a/lines;; esac || exit; \
                      echo $n; sleep 0.02; done";

/// One manager, and the service `db` on one of two workers.
struct Writer(Testbed);

impl std::ops::Deref for Writer {
    type Target = Testbed;

    fn deref(&self) -> &Testbed {
        &self.0
    }
}

impl Writer {
    fn start(labels: &str) -> Option<Self> {
        let db = Self(Testbed::swarm_with_defaults(3, 1));
        db.load_on("manager", images::archive(&images::busybox()?, "busybox:latest"));
        let options = "--stop-grace-period 0s --restart-delay 0s --constraint node.role==worker";
        let line =
            format!("service create -d --name db {labels} {options} --mount src=a,dst=/a --mount src=b,dst=/b busybox sh -c");
        let _ = db.docker("manager", &line.split_whitespace().chain([WRITER]).collect::<Vec<_>>()).ok();
        Some(db)
    }

    fn run(&self, line: &str) -> Run {
        self.skep("manager", &line.split_whitespace().collect::<Vec<_>>())
    }

    fn standby(&self) -> Value {
        self.api("manager", "GET", "/services/db", None).unwrap_or_default()["Standbys"][0].clone()
    }

    /// Waits for a state of the standby. Returns the primary and the node with the copy.
    fn await_standby(&self, state: &str, synchronous: &[&str]) -> [&'static str; 2] {
        let primary = wait(&format!("the standby to be {state}"), || {
            let standby = self.standby();
            that(standby["State"] == state && standby["Synchronous"] == json!(synchronous), self.run("why db").out)
                .map(|()| standby["Primary"].clone())
        });
        if primary == self.node_id("worker1") { ["worker1", "worker2"] } else { ["worker2", "worker1"] }
    }

    fn await_sync(&self) -> [&'static str; 2] {
        self.await_standby("current", &["a", "b"])
    }

    fn await_why(&self, text: &str) {
        self.await_text("manager", "skep why db", text);
    }

    /// Returns the last number that a container of a host has printed. Its log needs no daemon.
    fn committed(&self, host: &str) -> usize {
        let dirs =
            fs::read_dir(self.host(host).data_root(&self.playground.place).join("containers")).into_iter().flatten().flatten();
        let logs =
            dirs.filter_map(|dir| fs::read_to_string(dir.path().join(format!("{}-json.log", dir.file_name().display()))).ok());
        let number = |line: &str| serde_json::from_str::<Value>(line).ok()?["log"].as_str()?.trim().parse().ok();
        logs.filter_map(|log| log.lines().rev().find_map(number)).max().unwrap_or(0)
    }

    fn await_commits(&self, host: &str) {
        let before = self.committed(host);
        wait(&format!("further commits on {host}"), || that(self.committed(host) >= before + 20, self.log(host)));
    }

    /// Waits until the task runs on a host. Returns the number of lines with which it began.
    fn await_task(&self, host: &str) -> usize {
        let [a, b] = wait(&format!("the task on {host}"), || {
            let task = self.running("manager", "db").pop().filter(|task| task.node == self.node_id(host));
            let found =
                self.docker(host, &["exec", &task.ok_or_else(|| self.run("why db").out)?.container, "cat", "/found"]).out;
            let found: Vec<usize> = found.split_whitespace().filter_map(|number| number.parse().ok()).collect();
            <[usize; 2]>::try_from(found).map_err(|_| "not written".to_owned())
        });
        assert!(b >= a, "a line has arrived before an earlier one of the other volume");
        a
    }

    /// Cuts the power of the primary, and checks that the standby continues with every commit.
    fn fail_over(&self, [first, second]: [&str; 2]) {
        self.await_commits(first);
        self.cut(first);
        self.power_off(first);
        let (committed, found) = (self.committed(first), self.await_task(second));
        assert!(found >= committed, "{committed} lines were committed, and {found} are there");
        self.await_why(&format!("because {first} failed. No committed write is missing."));
    }

    /// Kills the processes of a host's file server that have one of these roles.
    fn kill_server(&self, host: &str, roles: &[&str]) {
        let dir = self.host(host).exec_root(&self.playground.place).join("volume-fs");
        let is_own = |pid: &i32| {
            let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            roles.iter().any(|role| line.ends_with(&format!("\0{role}\0{}\0", dir.display())))
        };
        let all =
            fs::read_dir("/proc").expect("mounted").flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let pids = Vec::from_iter(all.filter(is_own).filter_map(rustix::process::Pid::from_raw));
        assert!(!pids.is_empty());
        for signal in [rustix::process::Signal::STOP, rustix::process::Signal::KILL] {
            pids.iter().for_each(|pid| rustix::process::kill_process(*pid, signal).expect("it runs"));
        }
    }
}

fn is_mounted(path: &Path) -> bool {
    fs::read_to_string("/proc/self/mounts").expect("readable").contains(&format!(" {} fuse.skep ", path.display()))
}

#[test]
fn failovers_keep_every_commit() {
    needs!();
    let Some(db) = Writer::start("-l skep.volume.copies=2") else { return skip("needs the static busybox") };
    let [first, second] = db.await_sync();
    db.await_why(&format!("its standby on {second} is up to date, with every commit"));
    db.fail_over([first, second]);
    db.power_on(first);
    assert_eq!(db.await_sync(), [second, first]);

    // Without a manager, commits wait for the standby however long it takes. Either disk then suffices.
    db.await_commits(second);
    db.pause_daemon("manager", true);
    db.cut(first);
    db.power_off(first);
    wait("the frozen container", || that(db.log(second).contains("is frozen"), "it is not in the log"));
    db.power_off(second);
    db.power_on(first);
    db.pause_daemon("manager", false);
    let (committed, found) = (db.committed(second), db.await_task(first));
    assert!(found >= committed, "{committed} lines were committed, and {found} are there");
}

#[test]
fn sync_of_a_whole_file_system_waits_for_the_standby() {
    needs!();
    let Some(db) = Writer::start("-l skep.volume.copies=2") else { return skip("needs the static busybox") };
    let [first, second] = db.await_sync();
    let container = db.await_running("manager", "db", 1)[0].container.clone();
    for (number, call) in ["sync", "sync -f /b"].into_iter().enumerate() {
        db.await_sync();
        db.pause_daemon(second, true);
        let _ = db.docker(first, &["exec", &container, "sh", "-c", &format!("touch /b/{number}; {call}")]).ok();
        // The call has returned, so the managers must know that the standby lacks its file.
        assert_eq!(db.standby()["State"], "outdated", "{call}");
        db.pause_daemon(second, false);
    }
}

#[test]
fn task_outlives_daemons_the_file_server_and_its_standby() {
    needs!();
    let Some(db) = Writer::start("-l skep.volume.copies=2") else { return skip("needs the static busybox") };
    let [first, second] = db.await_sync();
    let pid = db.await_running("manager", "db", 1)[0].pid;
    let faults: [&dyn Fn(); 5] = [
        &|| (db.stop_daemon(second), db.start_daemon(second)).1,
        &|| (db.stop_daemon(first), db.start_daemon(first)).1,
        &|| db.kill_server(first, &["start"]),
        &|| (db.kill_daemon(second), db.start_daemon(second)).1,
        &|| (db.power_off(second), db.await_commits(first), db.power_on(second)).2,
    ];
    for fault in faults {
        fault();
        db.await_commits(first);
        assert_eq!(db.await_sync(), [first, second]);
        assert_eq!(db.await_running("manager", "db", 1)[0].pid, pid, "the task was replaced");
    }

    // Only the loss of both processes ends the mount.
    db.kill_server(first, &["resume", "keep"]);
    wait("another task", || that(db.running("manager", "db").iter().any(|task| task.pid != pid), db.run("why db").out));
    db.await_commits(first);
    db.fail_over(db.await_sync());
}

#[test]
fn task_that_waits_for_a_standby_in_vain_gets_no_more_time_to_stop() {
    needs!();
    let Some(db) = Writer::start("-l skep.volume.copies=2") else { return skip("needs the static busybox") };
    let [first, second] = db.await_sync();
    let container = db.await_running("manager", "db", 1).remove(0).container;
    db.await_commits(first);
    db.cut("manager");
    db.cut(second);
    // Ten grace periods would exceed the time limit of a command in a test.
    let _ = db.skep(first, &["stop", "-t", "35", &container]).ok();
}

#[test]
fn volume_in_use_needs_consent_until_its_restart() {
    needs!();
    let Some(db) = Writer::start("") else { return skip("needs the static busybox") };
    let _ = db.await_running("manager", "db", 1);
    let _ = db.run("service update -d --label-add skep.volume.copies=2 db").ok();
    let [first, second] = db.await_standby("current", &[]);
    db.await_why("because it could lack commits: a gets its journal when its containers next start. Next step: skep service update --force db");
    db.cut(first);
    db.power_off(first);
    db.await_why("does not take over: its copy may lack commits");
    db.await_why(&format!("skep volume use a {second} --accept-age"));
    db.power_on(first);
    assert_eq!(db.await_sync(), [first, second]);
    db.fail_over([first, second]);
}

#[test]
fn directory_is_mounted_while_its_stack_runs_and_has_the_changes_of_its_host() {
    needs!();
    let Some(image) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm_with_defaults(3, 3);
    bed.load_on("manager", images::archive(&image, "busybox:latest"));
    let project = tempfile::tempdir().expect("a directory");
    let data: PathBuf = project.path().join("data");
    let file = "services:\n  db: {image: busybox, command: sleep 9999, stop_grace_period: 0s, volumes: [./data:/data], \
                labels: {skep.volume.copies: '2'}}\n";
    fs::write(project.path().join("compose.yaml"), file).and_then(|()| fs::create_dir(&data)).expect("written");
    let in_project = |line: &str| bed.sh("manager", &format!("cd {} && {line}", project.path().display())).ok();
    let in_sync = || bed.await_text("worker1", "skep why shop_db", "is up to date, with every commit");
    in_project("skep up -p shop");
    in_sync();
    assert!(is_mounted(&data));
    // Another deploy recognises the directory below the mount.
    let task = bed.await_running("manager", "shop_db", 1)[0].pid;
    in_project("skep up -p shop");
    assert_eq!(bed.await_running("manager", "shop_db", 1)[0].pid, task);
    in_project("skep down -p shop");
    wait("the end of the mount", || that(!is_mounted(&data), "it exists"));

    in_project("skep up -p shop");
    in_sync();
    fs::write(data.join("note"), "from the host")
        .and_then(|()| fs::File::open(data.join("note"))?.sync_all())
        .expect("written");
    bed.cut("manager");
    bed.power_off("manager");
    assert_eq!(fs::read_to_string(data.join("note")).expect("a plain file"), "from the host");
    bed.await_text("worker1", "skep service exec shop_db cat /data/note", "from the host");
}

#[test]
fn mount_in_a_directory_stops_its_failover_before_a_task_can_write_to_it() {
    needs!();
    let Some(image) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm_with_defaults(2, 1);
    bed.load(images::archive(&image, "busybox:latest"));
    let project = tempfile::tempdir().expect("a directory");
    let inner = project.path().join("data/inner");
    let file = "services: {db: {image: busybox, command: sleep 9999, stop_grace_period: 0s, volumes: [./data:/data], \
                labels: {skep.volume.copies: '2'}}}";
    fs::write(project.path().join("compose.yaml"), file).and_then(|()| fs::create_dir_all(&inner)).expect("written");
    let run = |line: &str| bed.sh("manager", &format!("cd {} && {line}", project.path().display()));
    let _ = run("skep up -p shop").ok();
    bed.await_text("manager", "skep why shop_db", "is up to date, with every commit");

    rustix::mount::mount("tmpfs", &inner, "tmpfs", rustix::mount::MountFlags::empty(), None).expect("mounted");
    let _ = run("skep service update --force shop_db && skep service exec shop_db touch /data/inner/row").ok();
    assert!(inner.join("row").exists());
    assert!(run("skep why shop_db").out.contains("does not take over"));
    let cause = format!("another file system is mounted at {}", inner.display());
    bed.await_text("manager", "skep why shop_db", &cause);
    assert!(run("skep volume move $(skep volume ls -q) worker1 2>&1").out.contains(&cause));

    rustix::mount::unmount(&inner, rustix::mount::UnmountFlags::DETACH).expect("unmounted");
    bed.await_text("manager", "skep why shop_db", "still has a file system that was mounted in volume");
    let _ = run("skep service update --force shop_db").ok();
    bed.await_text("manager", "skep why shop_db", "is up to date, with every commit");
}

/// Two services that share a volume, one with its own, and one that gets its label later.
const SHOP: &str = "x-all: &all {image: busybox, command: sleep 9999, stop_grace_period: 0s}
services:
  a: {<<: *all, volumes: ['shared:/d']}
  b: {<<: *all, volumes: ['shared:/d']}
  late: {<<: *all, volumes: ['late:/d'], labels: {skep.volume.copies: '1'}}
  web: {<<: *all, command: httpd -f -h /d, volumes: ['own:/d'], labels: {skep.host: shop.test, skep.host.port: '80', skep.host.plain: allow}}
volumes: {shared: {}, late: {}, own: {}}
";

#[test]
fn running_services_restart_once_for_their_journals_and_a_drain_fails_no_request() {
    needs!();
    let Some(image) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm_with_defaults(3, 3);
    bed.load(images::archive(&image, "busybox:latest"));
    let file = bed.scratch().join("compose.yaml");
    let up = |text: &str| {
        fs::write(&file, text).expect("written");
        bed.sh("manager", &format!("skep up -p shop -f {} 2>&1", file.display())).ok()
    };
    let pids = || ["a", "b", "web", "late"].map(|name| bed.await_running("manager", &format!("shop_{name}"), 1)[0].pid);
    let in_sync = |name: &str| bed.await_text("manager", &format!("skep why shop_{name}"), "up to date, with every commit");
    up(SHOP);
    let before = pids();
    let _ = bed.sh("manager", "skep protect").ok();
    bed.await_text("manager", "skep protect 2>&1", "the stack shop. Until then, they do not fail over automatically");
    assert_eq!(pids(), before);
    let _ = bed.sh("manager", "skep protect --yes").ok();
    ["a", "b", "web"].into_iter().for_each(in_sync);

    let labelled = SHOP.replace("copies: '1'", "copies: '2'");
    assert!(up(&labelled).contains("service shop_late restarts once"));
    in_sync("late");
    let before = pids();
    up(&labelled);
    assert_eq!(pids(), before);

    let _ = bed.sh("manager", "skep service exec shop_web sh -c 'echo page > /d/index.html'").ok();
    let node = bed.await_running("manager", "shop_web", 1).remove(0).node;
    let visit = format!("curl -sf -H 'Host: shop.test' {}", bed.address("manager"));
    bed.await_text("manager", &visit, "page");
    let drain = format!("skep node update --availability drain --wait {node}");
    let _ = bed.sh("manager", &format!("{drain} & while kill -0 $! 2>/dev/null; do {visit} || exit; done; wait $!")).ok();
    assert_ne!(bed.await_running("manager", "shop_web", 1)[0].node, node);
}

#[test]
fn first_change_of_a_single_file_is_copied_at_once() {
    needs!();
    let Some(image) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm_with_defaults(2, 1);
    bed.load(images::archive(&image, "busybox:latest"));
    let project = tempfile::tempdir().expect("a directory");
    let file = "services: {app: {image: busybox, command: sleep 9999, stop_grace_period: 0s, volumes: [./app.ini:/app.ini], labels: \
                {skep.volume.copies: '2', skep.volume.interval: 1h}}}";
    fs::write(project.path().join("compose.yaml"), file)
        .and_then(|()| fs::write(project.path().join("app.ini"), "a"))
        .expect("written");
    let _ = bed.sh("manager", &format!("cd {} && skep up -p shop", project.path().display())).ok();
    bed.await_text("manager", "skep why shop_app", "is up to date");
    let _ = bed.sh("manager", "skep service exec shop_app sh -c 'echo first-change >> /app.ini'").ok();
    let copies = bed.host("worker1").data_root(&bed.playground.place).join("volumes/.standby");
    bed.await_text("manager", &format!("cat {}/*/files/*/app.ini", copies.display()), "first-change");
}

#[test]
fn task_gets_more_time_than_its_lease_to_stop_for_a_drain_and_a_return() {
    needs!();
    let Some(image) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm_with_defaults(2, 1);
    bed.load(images::archive(&image, "busybox:latest"));
    let project = tempfile::tempdir().expect("a directory");
    let program = r#"[sh, -c, 'trap "sleep 7; printf x >> /d/stops; exit" TERM; touch /began; sleep 9999 & wait']"#;
    let options = "stop_grace_period: 1m, volumes: [./data:/d], labels: {skep.volume.copies: '2'}";
    let file = format!("services: {{app: {{image: busybox, command: {program}, {options}}}}}");
    fs::write(project.path().join("compose.yaml"), file).expect("written");
    let _ = bed.sh("manager", &format!("cd {} && skep up -p shop", project.path().display())).ok();
    bed.await_text("manager", "skep why shop_app", "up to date, with every commit");
    for (availability, host, stops) in [("drain", "worker1", "x"), ("active", "manager", "xx")] {
        bed.await_text("manager", "skep service exec shop_app find / -maxdepth 1 -name 'beg*'", "/began");
        let _ = bed.sh("manager", &format!("skep node update --availability {availability} manager")).ok();
        let has_arrived = || bed.running("manager", "shop_app").iter().any(|task| task.node == bed.node_id(host));
        wait(&format!("the task on {host}"), || that(has_arrived(), bed.sh("manager", "skep why shop_app").out));
        assert_eq!(bed.sh("manager", "skep service exec shop_app cat /d/stops").ok(), stops);
    }
}

#[test]
fn task_keeps_its_grace_period_when_its_host_shuts_down_or_leaves() {
    needs!();
    let program = "trap 'sleep 12; printf x >> /a/stops; exit' TERM; sleep 9999 & wait";
    let Some(db) = start_program("--stop-grace-period 1m", program) else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current", &["a"]);
    let await_stops = |stops| db.await_text("manager", "skep service exec db cat /a/stops && echo .", stops);
    crate::swarm::unit::daemon_of_a_host_that_goes_down(&db, first);
    assert_eq!(db.await_standby("current", &["a"]), [first, second]);
    db.stop_daemon(first);
    await_stops("x.");
    db.start_daemon(first);
    assert_eq!(db.await_standby("current", &["a"]), [second, first]);
    let _ = db.skep(second, &["swarm", "leave"]).ok();
    await_stops("xx.");
}

/// Starts a program of the shell on a worker, with a protected volume in `/a`.
fn start_program(options: &str, program: &str) -> Option<Writer> {
    let image = images::busybox()?;
    let db = Writer(Testbed::swarm_with_defaults(3, 1));
    db.load(images::archive(&image, "busybox:latest"));
    let line = format!(
        "service create -q --name db -l skep.volume.copies=2 --constraint node.role==worker --mount src=a,dst=/a {options} busybox sh -c"
    );
    let _ = db.skep("manager", &line.split(' ').chain([program]).collect::<Vec<_>>()).ok();
    Some(db)
}

/// Starts a task that writes a file at its stop signal, and then ends with success.
fn start_saver() -> Option<Writer> {
    let program = "trap 'sleep 1; echo saved > /a/dump; exit' USR1; n=0; while sleep 0.5; do echo $((n+=1)); done & wait";
    start_program("--stop-signal USR1 --restart-condition on-failure", program)
}

#[test]
fn task_that_was_stopped_for_want_of_a_daemon_starts_again() {
    needs!();
    let Some(db) = start_saver() else { return skip("needs the static busybox") };
    let [first, _] = db.await_standby("current", &["a"]);
    let pid = db.await_running("manager", "db", 1)[0].pid;
    db.stop_daemon(first);
    wait("the end of the task", || that(!fs::exists(format!("/proc/{pid}")).expect("readable"), "it runs"));
    db.start_daemon(first);
    wait("the next task", || that(db.running("manager", "db").iter().any(|task| task.pid != pid), db.run("why db").out));
}

#[test]
fn task_saves_its_memory_only_if_its_stopped_daemon_does_not_return() {
    needs!();
    let Some(db) = start_saver() else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current", &["a"]);
    let pid = db.await_running("manager", "db", 1)[0].pid;
    db.stop_daemon(first);
    db.start_daemon(first);
    // Longer than the time until the signal.
    (0..2).for_each(|_| db.await_commits(first));
    assert_eq!((db.await_running("manager", "db", 1)[0].pid, db.await_standby("current", &["a"])), (pid, [first, second]));
    db.stop_daemon(first);
    db.await_why(&format!("moved to its standby {second}"));
    let container = wait("the next task", || {
        let task = db.running("manager", "db").pop().filter(|task| task.node == db.node_id(second));
        task.map(|task| task.container).ok_or_else(|| db.run("why db").out)
    });
    assert_eq!(db.docker(second, &["exec", &container, "cat", "/a/dump"]).ok(), "saved");
}

#[test]
fn standby_after_a_move_continues_with_the_former_copy() {
    use std::os::unix::fs::MetadataExt;

    needs!();
    let Some(db) = Writer::start("-l skep.volume.copies=2") else { return skip("needs the static busybox") };
    let [first, second] = db.await_sync();
    let _ = db.run("service exec db touch /a/still").ok();
    let copies = db.host(second).data_root(&db.playground.place).join("volumes/.standby");
    let inode = || {
        let find = || fs::read_dir(&copies).ok()?.flatten().find_map(|dir| dir.path().join("files/a/still").metadata().ok());
        wait("the copy of the file", || find().map(|file| (file.ino(), file.created().ok())).ok_or("missing".to_owned()))
    };
    let before = inode();
    let _ = db.run("service update -d --constraint-rm node.role==worker db").ok();
    db.await_commits(first);
    let _ = db.run("volume move a manager").ok();
    wait("the next standby", || {
        let standby = db.standby();
        that(standby["Primary"] == db.node_id("manager") && standby["Synchronous"] == json!(["a", "b"]), standby)
    });
    assert_eq!((db.standby()["Node"].clone(), inode()), (json!(db.node_id(second)), before));
    let _ = db.run("node update --availability drain manager").ok();
    let found = db.await_task(second);
    assert!(found >= db.committed("manager"));
}
