//! Backups of services at the times in their labels, made with the stock `docker` client.

use std::path::{Path, PathBuf};

use serde_json::Value;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::{images, skip};

use crate::swarm::needs;

/// A target for backups, and the swarm's secret with the key.
struct Target {
    directory: PathBuf,
    key: PathBuf,
}

impl Target {
    fn new(bed: &Testbed) -> Self {
        let (directory, key) = (bed.scratch().join("target"), bed.scratch().join("key"));
        std::fs::write(&key, "0123456789abcdef0123456789abcdef\n").expect("written");
        let _ = bed.docker("manager", &["secret", "create", "backup-key", &key.display().to_string()]).ok();
        Self { directory, key }
    }

    /// Returns the labels of a service for backups every five seconds.
    fn labels(&self) -> [String; 3] {
        let to = format!("skep.backup.to={}", self.directory.display());
        ["skep.backup=every 5s".to_owned(), to, "skep.backup.secret=backup-key".to_owned()]
    }

    /// Runs a command for backups.
    fn skep(&self, bed: &Testbed, host: &str, line: &str) -> Run {
        let place = format!("{line} --from {} --key {}", self.directory.display(), self.key.display());
        bed.skep(host, &place.split_whitespace().collect::<Vec<_>>())
    }
}

fn create(bed: &Testbed, labels: &[String], rest: &[&str]) -> Run {
    let labels = labels.iter().flat_map(|label| ["--label", label.as_str()]);
    let command = ["service", "create", "-d", "--name", "db"].into_iter().chain(labels).chain(rest.iter().copied());
    bed.docker("manager", &command.collect::<Vec<_>>())
}

/// Returns the state of a backup.
fn state(bed: &Testbed, host: &str, name: &str) -> Value {
    bed.api(host, "GET", "/services/db", None).map(|service| service["Backup"]["Volumes"][name].clone()).unwrap_or_default()
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

#[test]
fn service_is_backed_up_at_the_times_in_its_label() {
    needs!();
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm(1, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let target = Target::new(&bed);
    let program = ["--mount", "type=volume,src=pg,dst=/data", "busybox", "sh", "-c", "echo rows > /data/file; sleep 100000"];
    let [schedule, to, _] = target.labels();
    create(&bed, std::slice::from_ref(&schedule), &program).fails("label skep.backup has no effect without skep.backup.to");
    let other = "skep.backup.secret=none".to_owned();
    create(&bed, &[schedule, to, other], &program).fails("label skep.backup.secret=none: there is no such secret");
    create(&bed, &target.labels(), &["busybox", "true"]).fails("the service has no named volume");
    let _ = create(&bed, &target.labels(), &program).ok();
    bed.docker("manager", &["secret", "rm", "backup-key"]).fails("is in use by the following service: db");

    // The directory is missing.
    wait("the explanation of the failure", || {
        let why = bed.skep("manager", &["why"]).ok();
        that(why.contains("  Backup of pg: there is none yet. ") && why.contains("mount its file system"), why)
    });
    let events = bed.skep("manager", &["events", "--swarm", "--until", "0s", "--filter", "service=db"]).ok();
    assert!(events.contains(" volume backup_fail pg ("), "{events}");
    // Backups do not wait for the start of the task.
    let file = bed.host("manager").data_root(&bed.playground.place).join("volumes/pg/_data/file");
    wait("the file", || that(std::fs::read(&file).is_ok_and(|bytes| !bytes.is_empty()), "not written"));
    std::fs::create_dir(&target.directory).expect("created");
    // With new settings, the next attempt does not wait.
    let _ = bed.docker("manager", &["service", "update", "-d", "--label-add", "skep.backup.keep=7d 4w", "db"]).ok();
    wait("the age of the backup", || {
        let listed = bed.skep("manager", &["volume", "ls", "--swarm"]).ok();
        that(listed.contains("BACKUP") && listed.contains(" ago"), listed)
    });
    let why = bed.skep("manager", &["why", "db"]).ok();
    assert!(why.contains("  Backup of pg: the last one is from ") && why.contains("  Next backup at "), "{why}");
    let files = bed.scratch().join("files");
    let _ = target.skep(&bed, "manager", &format!("volume restore pg --to {}", files.display())).ok();
    assert_eq!(read(&files.join("file")), "rows\n");
    // Nothing is backed up without the labels.
    let without = ["service", "update", "-d", "--label-rm", "skep.backup", "db"];
    bed.docker("manager", &without).fails("has no effect without skep.backup");
}

#[test]
fn scheduled_backup_is_made_on_request() {
    needs!();
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm(1, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let target = Target::new(&bed);
    let [_, to, secret] = target.labels();
    let program = ["--mount", "src=pg,dst=/data", "--mount", "src=wal,dst=/wal", "busybox", "sleep", "100000"];
    let _ = create(&bed, &["skep.backup=@yearly".to_owned(), to, secret], &program).ok();
    let container = bed.await_running("manager", "db", 1).remove(0).container;
    let back_up = |volume: &str| bed.skep("manager", &["volume", "backup", volume]);
    back_up("other").fails("no service has scheduled backups of other: name their place with --to and --key");
    bed.skep("manager", &["volume", "backup", "--keep", "7d", "pg"]).fails("--to is missing");
    back_up("wal").fails("mount its file system");

    std::fs::create_dir(&target.directory).expect("created");
    let _ = bed.docker("manager", &["exec", &container, "sh", "-c", "echo rows > /data/file"]).ok();
    let made = back_up("wal").ok();
    assert!(made.contains("pg on manager is backed up: 5B") && made.contains("wal on manager is backed up"), "{made}");
    let files = bed.scratch().join("files");
    let _ = target.skep(&bed, "manager", &format!("volume restore pg --to {}", files.display())).ok();
    assert_eq!(read(&files.join("file")), "rows\n");

    // The file server is not mounted for a while.
    let check = || bed.skep("manager", &["volume", "backups", "--check", "pg"]);
    let away = bed.scratch().join("away");
    std::fs::rename(&target.directory, &away).and_then(|()| std::fs::create_dir(&target.directory)).expect("replaced");
    check().fails("there are no backups of pg");
    let why = bed.skep("manager", &["why", "db"]).ok();
    assert!(why.contains(", but a check could not read it: "), "{why}");
    back_up("pg").fails("the target has lost the backups of pg: mount its file system");
    // This fails unless the mount point is still empty.
    std::fs::rename(&away, &target.directory).expect("returned");
    let _ = check().ok();
    let checked = state(&bed, "manager", "pg");
    assert!(checked["Warning"].is_null() && checked["Check"]["Damaged"] == 0, "{checked}");

    // A backup after a mistake leaves the good one, whatever the retention.
    let _ = bed.docker("manager", &["service", "update", "-d", "--label-add", "skep.backup.keep=1h", "db"]).ok();
    let _ = bed.sh("manager", &format!("docker exec {container} rm /data/file && sleep 1")).ok();
    let _ = back_up("pg").ok();
    let sizes = target.skep(&bed, "manager", "volume backups pg --format {{.Size}}").ok();
    assert!(sizes.starts_with("5B\n") && sizes.ends_with("\n0B"), "{sizes}");
}

#[test]
fn new_leader_neither_repeats_nor_forgets_a_backup() {
    needs!();
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm_with_defaults(3, 3);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let target = Target::new(&bed);
    std::fs::create_dir(&target.directory).expect("created");
    let leader = bed.leader("manager").unwrap_or_else(|e| panic!("{e}"));
    let host = ["manager", "worker1", "worker2"].into_iter().find(|host| !leader.contains(host)).unwrap_or("manager");
    // The command hangs until there is a file.
    let dump = "skep.backup.dump=echo run >> /runs; while [ ! -e /go ]; do sleep 0.1; done; echo rows";
    let labels = [&target.labels()[..], &[dump.to_owned()]].concat();
    let constraint = format!("node.hostname=={host}");
    let _ = create(&bed, &labels, &["--constraint", &constraint, "busybox", "sleep", "100000"]).ok();
    wait("the backup", || {
        let state = state(&bed, host, "db.dump");
        that(state["StartedAt"].is_string(), state.to_string())
    });
    // No other one becomes due during the test.
    let _ = bed.docker(host, &["service", "update", "-d", "--label-add", "skep.backup=@yearly", "db"]).ok();
    let container = bed.await_running(host, "db", 1).remove(0).container;
    wait("the command", || that(bed.docker(host, &["exec", &container, "test", "-e", "/runs"]).code == 0, "it has not begun"));
    bed.power_off(&leader);
    wait("the next leader", || that(bed.leader(host).is_ok_and(|next| next != leader), "no leader"));
    let _ = bed.docker(host, &["exec", &container, "touch", "/go"]).ok();
    wait("the result", || {
        let state = state(&bed, host, "db.dump");
        that(state["Last"].is_object() && state["StartedAt"].is_null(), state.to_string())
    });
    let listed = target.skep(&bed, host, "volume backups --format {{.Volume}}").ok();
    assert_eq!(listed, "db.dump");
    assert_eq!(bed.docker(host, &["exec", &container, "cat", "/runs"]).ok(), "run");
    let files = bed.scratch().join("files");
    let _ = target.skep(&bed, host, &format!("volume restore db.dump --to {}", files.display())).ok();
    assert_eq!(read(&files.join("dump")), "rows\n");
}

#[test]
fn backups_are_kept_on_another_node() {
    needs!();
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm_with_defaults(2, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let directory = bed.host("manager").data_root(&bed.playground.place).join("backups/db");
    let target = Target { directory, ..Target::new(&bed) };
    let fill = "head -c 3000000 /dev/urandom > /data/new; mv /data/new /data/file; sleep 100000";
    let program = ["--constraint", "node.role==worker", "--mount", "src=pg,dst=/data", "busybox", "sh", "-c", fill];
    let [schedule, _, secret] = target.labels();
    let labels = |node: &str| [schedule.clone(), format!("skep.backup.to=node:{node}"), secret.clone()];
    create(&bed, &labels("none"), &program).fails("label skep.backup.to=node:none: this is not the name of one node");
    let _ = create(&bed, &labels("manager"), &program).ok();
    wait("a backup of the file", || {
        let state = state(&bed, "manager", "pg");
        that(state["Last"]["Size"].as_u64() >= Some(3_000_000), state)
    });
    let original = std::fs::read(bed.host("worker1").data_root(&bed.playground.place).join("volumes/pg/_data/file"));
    bed.power_off("worker1");
    let by_name = ["volume", "backups", "--from", "node:manager", "--key", &target.key.display().to_string()];
    bed.skep("manager", &by_name).fails("run the command on manager with the directory backups/SERVICE");
    let files = bed.scratch().join("files");
    let _ = target.skep(&bed, "manager", &format!("volume restore pg --to {}", files.display())).ok();
    assert!(std::fs::read(files.join("file")).expect("restored") == original.expect("written"));
}

#[test]
fn database_is_locked_for_the_last_pass() {
    needs!();
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm(1, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let target = Target::new(&bed);
    std::fs::create_dir(&target.directory).expect("created");
    let stuck = "skep.backup.lock=echo waiting for a query >&2; exec sleep 99999".to_owned();
    let program = ["--mount", "src=pg,dst=/data", "busybox", "sleep", "100000"];
    let _ = create(&bed, &[&target.labels()[..], &[stuck]].concat(), &program).ok();
    let container = bed.await_running("manager", "db", 1).remove(0).container;
    wait("the end of the command", || {
        let error = state(&bed, "manager", "pg")["Failure"]["Error"].to_string();
        that(error.contains("skep.backup.lock printed no line within 30 s: waiting for a query"), error)?;
        let processes = bed.docker("manager", &["top", &container]).ok();
        that(!processes.contains("99999"), processes)
    });
    let lock = "skep.backup.lock=touch /data/locked; echo; cat; rm /data/locked; touch /unlocked";
    let _ = bed.docker("manager", &["service", "update", "-d", "--label-add", lock, "db"]).ok();
    wait("a backup", || that(state(&bed, "manager", "pg")["Last"].is_object(), state(&bed, "manager", "pg")));
    let files = bed.scratch().join("files");
    let _ = target.skep(&bed, "manager", &format!("volume restore pg --to {}", files.display())).ok();
    assert!(files.join("locked").exists());
    // The next backup may have paused the container.
    bed.await_text("manager", &format!("docker exec {container} test -e /unlocked && echo present"), "present");
}
