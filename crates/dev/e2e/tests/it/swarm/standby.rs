//! A database with a standby: it continues on the other node, and never runs on both.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::{images, skip};

use crate::swarm::coexist::on;
use crate::swarm::needs;

/// Appends the next number to two volumes. A copy of a single moment has the same numbers in both, or one more in the first.
/// A start adds that number to the second volume, so that the differences of two failovers do not add up.
const PROGRAM: &str = "nc -ll -p 7000 -e cat & n=$(cat /a/lines | wc -l); b=$(cat /b/lines | wc -l); echo $n $b > /found; \
                       [ $n = $b ] || echo $n >> /b/lines; while true; do n=$((n+1)); \
                       echo $n >> /a/lines; echo $n >> /b/lines; sleep 0.05; done";

/// One manager, and the service `db` with its standby on two workers.
struct Database(Testbed);

impl std::ops::Deref for Database {
    type Target = Testbed;

    fn deref(&self) -> &Testbed {
        &self.0
    }
}

impl Database {
    fn start(interval: &str) -> Option<Self> {
        let db = Self(Testbed::swarm_with_defaults(3, 1));
        // The workers get it from there.
        db.load_on("manager", images::archive(&images::busybox()?, "busybox:latest"));
        db.create(interval);
        Some(db)
    }

    fn periodic(interval: &str) -> Option<Self> {
        Self::start(&format!("{interval} -l skep.volume.sync=off"))
    }

    fn create(&self, interval: &str) {
        // Other tests keep the disk busy.
        let labels = format!("-l skep.volume.copies=2 -l skep.volume.freeze=20s -l skep.volume.interval={interval}");
        let options = "--stop-grace-period 0s --restart-delay 0s --constraint node.role==worker -p 7000:7000";
        let line =
            format!("service create -d --name db {labels} {options} --mount src=a,dst=/a --mount src=b,dst=/b busybox sh -c");
        let _ = self.docker("manager", &line.split(' ').chain([PROGRAM]).collect::<Vec<_>>()).ok();
    }

    fn run(&self, line: &str) -> Run {
        self.skep("manager", &line.split_whitespace().collect::<Vec<_>>())
    }

    fn service(&self) -> Value {
        self.api("manager", "GET", "/services/db", None).unwrap_or_default()
    }

    /// Waits for a state of the standby. Returns the primary and the node with the copy.
    fn await_standby(&self, state: &str) -> [&'static str; 2] {
        let primary = wait(&format!("the standby to be {state}"), || {
            let standby = &self.service()["Standbys"][0];
            that(standby["State"] == state, standby).map(|()| standby["Primary"].clone())
        });
        let hostname = self
            .d("manager", &format!("node inspect -f {{{{.Description.Hostname}}}} {}", primary.as_str().unwrap_or_default()));
        if hostname.ok() == "worker1" { ["worker1", "worker2"] } else { ["worker2", "worker1"] }
    }

    fn volumes(&self, host: &str) -> PathBuf {
        self.host(host).data_root(&self.playground.place).join("volumes")
    }

    /// Returns the number of lines in the second volume of a host.
    fn lines(&self, host: &str) -> usize {
        std::fs::read_to_string(self.volumes(host).join("b/_data/lines")).unwrap_or_default().lines().count()
    }

    /// Waits until a host has written this many further lines: 20 in each second at most.
    fn await_lines(&self, host: &str, more: usize) {
        let before = self.lines(host);
        wait(&format!("{more} further lines on {host}"), || that(self.lines(host) >= before + more, self.run("why db").out));
    }

    /// Waits until the copy of the standby has this many lines.
    fn await_copy(&self, host: &str, lines: usize) {
        wait("the next copy", || {
            let mut dirs = std::fs::read_dir(self.volumes(host).join(".standby")).into_iter().flatten().flatten();
            let copy = dirs.find_map(|dir| std::fs::read_to_string(dir.path().join("files/b/lines")).ok());
            that(copy.unwrap_or_default().lines().count() >= lines, self.run("why db").out)
        });
    }

    /// Waits until the task runs on a host. Returns the number of lines with which it began.
    fn await_task(&self, host: &str) -> usize {
        let found = wait(&format!("the task on {host}"), || {
            let task = self.running("manager", "db").pop().filter(|task| task.node == self.node_id(host));
            let found =
                self.docker(host, &["exec", &task.ok_or_else(|| self.run("why db").out)?.container, "cat", "/found"]).out;
            let found: Vec<usize> = found.split_whitespace().filter_map(|number| number.parse().ok()).collect();
            <[usize; 2]>::try_from(found).map_err(|_| "not written".to_owned())
        });
        assert!([found[1], found[1] + 1].contains(&found[0]), "the volumes are from different moments: {found:?}");
        found[1]
    }

    /// Opens a connection to the task through the manager.
    fn connect(&self) -> TcpStream {
        // The program writes its first lines before the routing mesh has its task.
        let address = format!("{}:7000", self.address("manager"));
        let mut client = wait("a connection", || TcpStream::connect(&address).map_err(|e| e.to_string()));
        client.set_read_timeout(Some(Duration::from_secs(60))).expect("set");
        client.write_all(b"x").and_then(|()| client.read_exact(&mut [0])).expect("an answer");
        client
    }

    fn await_why(&self, text: &str) {
        wait("the explanation", || {
            let why = self.run("why db").out;
            that(why.contains(text), why)
        });
    }
}

#[test]
fn standby_takes_over_after_a_loss_of_power_and_a_partition() {
    needs!();
    let Some(db) = Database::periodic("2s") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    db.await_why(&format!("db.1: its standby on {second} is up to date"));
    let listed = db.run("volume ls --swarm --filter name=b --format {{.Name}}|{{.Node}}|{{.Services}}|{{.Status}}").ok();
    assert!(listed.contains(&format!("b|{second}|db|standby, from ")) && listed.lines().count() == 2, "{listed}");
    db.run("service scale -d db=2").fails("use {{.Task.Slot}} in the volume's name");
    db.run(&format!("volume use a {second}")).fails("has only a standby of a");
    db.run(&format!("volume use a {second} --accept-age 1h")).fails("is ready: move it without loss");

    let copied = db.lines(first) + 1;
    db.await_copy(second, copied);
    let mut client = db.connect();
    // Otherwise the kernel would close the connections of the killed processes.
    db.cut(first);
    db.power_off(first);
    assert!(db.await_task(second) >= copied);
    let answer = client.write_all(b"x").and_then(|()| client.read(&mut [0]));
    assert_eq!(answer.map_err(|e| e.kind()), Err(std::io::ErrorKind::ConnectionReset));
    db.await_why(&format!("db.1 moved to its standby {second} at "));
    db.await_why("s before the failure are missing.");
    db.power_on(first);
    db.await_why(&format!("To go back to those: skep volume use a {first}"));
    assert_eq!(db.await_standby("current"), [second, first]);

    // The daemon is killed as well, so only the shim can stop the container.
    db.cut(second);
    db.kill_daemon(second);
    db.await_task(first);
    let frozen = db.lines(second);
    db.start_daemon(second);
    db.await_lines(first, 20);
    db.heal(second);
    wait("the end of the old container", || that(db.containers(second).is_empty(), "it exists"));
    assert_eq!(db.lines(second), frozen, "both nodes have written");
}

#[test]
fn sleeping_service_keeps_its_standby_and_wakes_there() {
    needs!();
    let Some(db) = Database::start("2s") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    let falls_asleep = |host| {
        let has_ended = || db.d(host, "ps -q").ok().is_empty();
        wait("no task", || that(db.service()["Scale"]["Asleep"] == true && has_ended(), db.run("why db").out));
    };
    let _ = db.run("service update -d --scale 0..1 --scale-idle 1s db").ok();
    falls_asleep(first);
    let listed = db.run("volume ls --swarm --filter name=b --format {{.Node}}|{{.Services}}").ok();
    assert!(listed.contains(&format!("{first}|db")), "{listed}");
    let written = db.lines(first);
    db.await_copy(second, written);
    db.cut(first);
    db.power_off(first);
    db.await_why(&format!("db.1 moved to its standby {second} at "));
    assert_eq!(db.service()["Scale"]["Asleep"], true);
    let client = db.connect();
    assert_eq!(db.await_task(second), written);

    // A drain hands the files over as well.
    db.power_on(first);
    assert_eq!(db.await_standby("current"), [second, first]);
    drop(client);
    falls_asleep(second);
    let written = db.lines(second);
    let _ = db.run(&format!("node update --availability drain {second}")).ok();
    db.await_why(&format!("db.1 moved to its standby {first} at "));
    assert_eq!(db.lines(first), written);
}

#[test]
fn primary_without_managers_hands_over_without_loss() {
    needs!();
    let Some(db) = Database::start("1h") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    db.cut_pair(first, "manager");
    assert_eq!(db.await_task(second), db.lines(first));
    db.await_why("No changes of its files are missing.");
    db.heal_pair(first, "manager");
    assert_eq!(db.await_standby("current"), [second, first]);

    // For longer than a lease.
    db.stop_daemon("manager");
    db.await_lines(second, 140);
    db.start_daemon("manager");

    let _ = db.run("service update -d --label-add skep.volume.copies=1 db").ok();
    for host in [first, second] {
        let left = || std::fs::read_dir(db.volumes(host).join(".standby")).into_iter().flatten().count();
        wait("the end of the standby", || that(left() == 0, host));
    }
    db.await_lines(second, 140);
}

#[test]
fn stopped_daemon_loses_no_write_and_its_restart_causes_no_failover() {
    needs!();
    let Some(db) = Database::periodic("1h") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    wait("the image on the standby", || that(!db.d(second, "image ls -aq").ok().is_empty(), "it has none"));
    db.load_on(second, images::archive(&images::busybox().expect("found before"), "busybox:latest"));
    db.await_lines(first, 20);
    let _ = db.d(second, "run --name other --mount=src=a,dst=/a busybox touch /a/file").ok();
    db.await_why("would replace its own volume a, which the container other uses");
    let _ = db.d(second, "rm other").ok();
    db.await_why("would replace its own volume a: remove that volume");
    let _ = db.d(second, "volume rm a").ok();
    let frozen = db.await_running("manager", "db", 1)[0].pid;
    db.stop_daemon(first);
    wait("the node to be down", || {
        let status = &db.api("manager", "GET", &format!("/nodes/{first}"), None)?["Status"];
        that(status["Message"].as_str().is_some_and(|text| text.contains("its containers keep running")), status)
    });
    db.start_daemon(first);
    db.await_lines(first, 20);
    assert_eq!(db.await_running("manager", "db", 1)[0].pid, frozen, "the task was replaced");
    assert_eq!(db.await_standby("current"), [first, second]);

    let mut client = db.connect();
    db.stop_daemon(first);
    assert_eq!(client.read(&mut [0]).map_err(|e| e.kind()), Err(std::io::ErrorKind::ConnectionReset));
    assert_eq!(db.await_task(second), db.lines(first));
    db.await_why("No changes of its files are missing.");
    db.power_off(first);
    let state = std::fs::read_to_string(format!("/proc/{frozen}/stat")).unwrap_or_default();
    assert!(state.is_empty() || state.contains(") Z "), "the frozen container has survived the loss of power: {state}");
}

#[test]
fn stopping_daemon_does_not_wait_for_a_standby_that_has_taken_over() {
    needs!();
    let Some(db) = Database::periodic("1h") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    db.kill_daemon(first);
    db.await_task(second);
    // The next daemon hears of the takeover only while it waits for an answer to its last copy.
    db.pause_daemon(second, true);
    db.pause_daemon("manager", true);
    db.start_daemon(first);
    std::thread::scope(|scope| {
        scope.spawn(|| db.stop_daemon(first));
        wait("the signal", || that(db.log(first).contains("received SIGTERM"), "it is not in the log"));
        db.pause_daemon("manager", false);
    });
    let log = db.log(first);
    assert!(!log.contains("no manager answers"), "{log}");
}

#[test]
fn drain_and_shutdown_hand_over_without_loss() {
    needs!();
    let Some(db) = Database::start("1h") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    db.await_lines(first, 5);
    let _ = db.d("manager", &format!("node update --availability drain {first}")).ok();
    assert_eq!(db.await_task(second), db.lines(first));
    db.await_why(&format!("from {first}. No changes of its files are missing."));
    let _ = db.d("manager", &format!("node update --availability active {first}")).ok();

    // The managers would not notice the silence within this test.
    let _ = db.d("manager", "swarm update --dispatcher-heartbeat 10m").ok();
    crate::swarm::unit::daemon_of_a_host_that_goes_down(&db, second);
    db.await_lines(second, 20);
    assert_eq!(db.await_standby("current"), [second, first]);
    db.stop_daemon(second);
    assert_eq!(db.await_task(first), db.lines(second));
    db.await_why(&format!("from {second}. No changes of its files are missing."));
}

#[test]
fn host_that_leaves_the_swarm_hands_over_without_loss() {
    needs!();
    let Some(db) = Database::start("1h") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    db.await_lines(first, 5);
    db.sh(first, "skep swarm leave").ok();
    assert_eq!(db.await_task(second), db.lines(first));
    db.await_why("No changes of its files are missing.");
}

#[test]
fn standby_takes_over_from_a_node_that_others_do_not_reach() {
    needs!();
    let Some(db) = Database::start("1h") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    let close = |host: &str, port: &str| {
        let chain = "add chain ip wall in { type filter hook input priority 0 ; }";
        on(&db, host, &format!("nft add table ip wall ; {chain} ; add rule ip wall in {port} drop")).ok();
    };
    close(first, "udp dport 4789");
    assert_eq!(db.await_task(second), db.lines(first));
    on(&db, first, "nft delete table ip wall").ok();
    db.await_text("manager", "skep why", "No problems");
    assert_eq!(db.await_standby("current"), [second, first]);

    close(second, "tcp dport 7946");
    db.await_why(&format!("{second}: the leader does not reach its TCP port 7946"));
    db.await_text("manager", "skep node ls", "its firewall drops TCP 7946");
    close(second, "tcp sport 7946");
    close(second, "udp dport 4789");
    db.await_task(first);
    wait("the end of the old container", || that(db.containers(second).is_empty(), "it exists"));
}

#[test]
fn standby_gets_all_of_a_direct_write_that_outlasts_a_pass() {
    needs!();
    let Some(db) = Database::periodic("1s") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    // The image of the task has no name on its node.
    db.load_on(first, images::archive(&images::busybox().expect("it was found before"), "busybox:latest"));
    let device = std::fs::metadata(db.volumes(first)).expect("a directory").dev();
    let sys = PathBuf::from(format!("/sys/dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device)));
    // Limits apply to whole disks.
    let Ok(disk) = sys.join(if sys.join("partition").exists() { ".." } else { "." }).canonicalize() else {
        return skip("needs a data root on a disk");
    };
    let slow = format!("--device-write-bps /dev/{}:700kb", disk.file_name().unwrap_or_default().display());
    for limit in ["", &slow] {
        let dd = "dd if=/dev/urandom of=/a/file bs=4M count=1 iflag=fullblock oflag=direct conv=notrunc,fsync";
        let line = format!("run --rm {limit} --mount=src=a,dst=/a busybox {dd}");
        let _ = db.docker(first, &line.split_whitespace().collect::<Vec<_>>()).ok();
        let written = std::fs::read(db.volumes(first).join("a/_data/file")).expect("written");
        wait("the file on the standby", || {
            let mut dirs = std::fs::read_dir(db.volumes(second).join(".standby")).into_iter().flatten().flatten();
            that(dirs.any(|dir| std::fs::read(dir.path().join("files/a/file")).is_ok_and(|copy| copy == written)), "it differs")
        });
    }
}

#[test]
fn list_of_problems_shows_the_standby_of_a_shared_volume() {
    needs!();
    let Some(db) = Database::start("2s") else { return skip("needs the static busybox") };
    let [_, second] = db.await_standby("current");
    let line = "service create -d --name side -l skep.volume.copies=2 --restart-delay 0s --mount src=a,dst=/a busybox sh -c";
    let fails_twice = "echo >> /a/starts; [ $(wc -l < /a/starts) -gt 2 ] && sleep 100000";
    let _ = db.docker("manager", &line.split(' ').chain([fails_twice]).collect::<Vec<_>>()).ok();
    db.await_text("manager", "skep why", &format!("side.1: its standby on {second} is up to date"));
}

#[test]
fn outdated_standby_takes_over_only_on_request() {
    needs!();
    let Some(db) = Database::start("2s") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    db.power_off(second);
    db.await_standby("outdated");
    db.await_lines(first, 140);
    let copied = db.lines(first);
    db.power_on(second);
    db.await_standby("current");
    db.await_copy(second, copied);

    db.cut_pair(first, second);
    db.await_standby("outdated");
    db.power_off(first);
    db.await_why(&format!("skep volume use a {second} --accept-age any"));
    db.run(&format!("volume use a {second} --accept-age soon")).fails("use a duration such as 30m or 2h");
    db.run(&format!("volume use a {second} --accept-age 1s")).fails("old: accept a higher age");
    let _ = db.run(&format!("volume use a {second} --accept-age any")).ok();
    assert!(db.await_task(second) >= copied);
}

#[test]
fn shim_ends_a_freeze_without_its_daemon() {
    let Some(bed) = Testbed::with_busybox() else { return };
    let id = bed
        .docker("manager", &["run", "-d", "--mount=src=a,dst=/a", "--mount=src=b,dst=/b", "busybox", "sh", "-c", PROGRAM])
        .ok();
    let db = Database(bed);
    db.kill_daemon("manager");
    let socket = db.host("manager").exec_root(&db.playground.place).join("c").join(&id[..24]).join("shim.sock");
    let uptime = std::fs::read_to_string("/proc/uptime").expect("readable");
    let seconds: u64 = uptime.split('.').next().and_then(|seconds| seconds.parse().ok()).expect("a number");
    let mut shim = UnixStream::connect(socket).expect("a shim");
    let mut freeze = |until: Value| {
        let request = json!({"Freeze": {"until": until}}).to_string();
        shim.write_all(&[&(request.len() as u32).to_le_bytes()[..], &[1], request.as_bytes()].concat()).expect("sent");
        let mut head = [0; 5];
        shim.read_exact(&mut head).expect("a response");
        std::io::read_to_string((&shim).take(head[0].into())).expect("a response")
    };
    assert_eq!(freeze(json!({"secs": seconds + 4, "nanos": 0})), "\"Done\"");
    db.await_lines("manager", 5);
    assert!(freeze(Value::Null).contains("Failed"), "a copy would count although the container has continued");
}

#[test]
fn host_shows_a_container_that_is_frozen_without_its_lease() {
    needs!();
    let Some(db) = Database::start("1h") else { return skip("needs the static busybox") };
    let [primary, _] = db.await_standby("current");
    db.cut(primary);
    db.await_text(primary, "docker ps", "(Paused)");
    let reason = "is frozen, because the standby of its volumes may have taken over";
    db.await_text(primary, "docker info", reason);
    wait("the warning in the log", || that(db.log(primary).contains(reason), "missing"));
}

#[test]
fn tied_service_is_never_frozen_and_continues_with_its_copy_on_request() {
    needs!();
    let Some(db) = Database::start("2s") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    let _ = db.run(&format!("service update -d --constraint-add node.hostname=={first} db")).ok();
    wait("a manual standby", || that(db.service()["Standbys"][0]["Manual"] == true, db.service()));
    let _ = db.await_standby("current");
    let _ = db.await_task(first);
    let copied = db.lines(first) + 1;
    db.await_copy(second, copied);
    // A lease would end after 100 lines.
    db.cut(first);
    db.await_lines(first, 200);
    db.power_off(first);
    db.await_why(&format!("skep volume use a {second} --accept-age"));
    let _ = db.run(&format!("volume use a {second} --accept-age any")).ok();
    assert!(db.await_task(second) >= copied);
    let constraints = db.service()["Spec"]["TaskTemplate"]["Placement"]["Constraints"].take();
    assert!(
        constraints.as_array().is_some_and(|all| all.contains(&json!(format!("node.hostname=={second}")))),
        "{constraints}"
    );
}

#[test]
fn stopped_service_keeps_a_copy_with_its_last_changes() {
    needs!();
    let Some(db) = Database::start("2s") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    let _ = db.run("service scale db=0").ok();
    wait("the end of the container", || that(db.d(first, "ps -q").ok().is_empty(), "it runs"));
    let written = db.lines(first);
    db.await_copy(second, written);
    db.power_off(first);
    let _ = db.run("service scale -d db=1").ok();
    db.await_why(&format!("skep volume use a {second} --accept-age"));
    let _ = db.run(&format!("volume use a {second} --accept-age any")).ok();
    assert_eq!(db.await_task(second), written);
}

#[test]
fn removed_service_leaves_a_copy_with_its_last_changes() {
    needs!();
    let Some(db) = Database::start("1h") else { return skip("needs the static busybox") };
    let [first, second] = db.await_standby("current");
    db.await_lines(first, 5);
    let _ = db.run("service rm db").ok();
    wait("the end of the container", || that(db.d(first, "ps -q").ok().is_empty(), "it runs"));
    let written = db.lines(first);
    db.await_copy(second, written);
    db.power_off(first);
    db.create("1h");
    db.await_why(&format!("skep volume use a {second} --accept-age"));
    let _ = db.run(&format!("volume use a {second} --accept-age any")).ok();
    assert_eq!(db.await_task(second), written);
}

#[test]
fn volumes_of_a_removed_service_move_together_and_keep_a_standby_until_they_are_removed() {
    needs!();
    let Some(db) = Database::start("2s") else { return skip("needs the static busybox") };
    let [first, _] = db.await_standby("current");
    let _ = db.run("service rm db").ok();
    wait("the end of the container", || that(db.d(first, "ps -q").ok().is_empty(), "it runs"));
    let written = db.lines(first);
    let _ = db.run("volume move a manager").ok();
    assert_eq!(db.lines("manager"), written);
    let standby = || {
        let data = db.api("manager", "GET", "/skep/v1/swarm/data", None).unwrap_or_default();
        let volumes = data["Volumes"].as_array().cloned().unwrap_or_default();
        volumes.iter().map(|volume| volume["Standby"]["State"].clone()).collect::<Vec<_>>()
    };
    let has_copy = |host: &str| std::fs::read_dir(db.volumes(host).join(".standby")).is_ok_and(|mut all| all.next().is_some());
    wait("the next standby", || that(has_copy("manager") && standby() == ["current"; 2], format!("{:?}", standby())));
    let _ = db.run("volume rm --node manager a b").ok();
    wait("the end of the standby", || that(!["manager", "worker1", "worker2"].into_iter().any(has_copy), "it remains"));
}
