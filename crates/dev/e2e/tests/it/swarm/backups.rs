//! Backups of volumes, on a host without a swarm.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};
use skep_testkit::images;

use crate::swarm::needs;

/// Starts a host with busybox. Returns it with an empty directory for backups and a key file.
fn host_with_target() -> (Testbed, PathBuf, PathBuf) {
    let bed = Testbed::bare(1, &[]);
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image, "busybox:latest"));
    let (target, key) = (bed.scratch().join("target"), bed.scratch().join("key"));
    std::fs::create_dir(&target).expect("created");
    std::fs::write(&key, "0123456789abcdef0123456789abcdef").expect("written");
    (bed, target, key)
}

#[test]
fn volume_of_a_running_container_is_backed_up_and_restored() {
    needs!();
    let (bed, target, key) = host_with_target();
    let files = bed.scratch().join("files");
    let place = format!("{} --key {}", target.display(), key.display());
    let skep = |line: &str| bed.skep("manager", &line.split_whitespace().collect::<Vec<_>>());
    let d = |args: &str| bed.d("manager", args);
    let shell = |script: &str| bed.docker("manager", &["run", "--rm", "-v", "pg:/data", "busybox", "sh", "-c", script]);

    // The second file never has more lines than the first one, and at most one less.
    let program = "while true; do echo x >> /data/1; echo x >> /data/2; done";
    let _ = bed.docker("manager", &["run", "-d", "--name", "db", "-v", "pg:/data", "busybox", "sh", "-c", program]).ok();
    wait("the first lines", || that(d("exec db wc -l /data/2").out.starts_with(|c: char| c > '0'), "no lines"));
    let made = skep(&format!("volume backup pg --to {place} --keep 7d")).ok();
    let made_at = Instant::now();
    assert!(made.contains("pg is backed up: "), "{made}");
    assert_eq!(d("inspect --format {{.State.Status}} db").ok(), "running");
    let first = skep(&format!("volume backups --from {place} --format {{{{.Time}}}}")).ok();

    skep(&format!("volume restore pg --from {place}")).fails("it is in use by db: stop that first");
    let _ = d("rm -f db").ok();
    let _ = shell("rm /data/*; echo new > /data/3").ok();
    let _ = skep(&format!("volume restore pg --from {place}")).ok();
    let lines = shell("cat /data/1 | wc -l; cat /data/2 | wc -l; ls /data").ok();
    let mut lines = lines.lines();
    let mut number = || lines.next().and_then(|line| line.trim().parse::<u64>().ok()).expect("a number");
    let (one, two) = (number(), number());
    assert!(two > 0 && (one == two || one == two + 1), "{one} and {two} lines are of different moments");
    assert_eq!(lines.collect::<Vec<_>>(), ["1", "2"]);

    // Each backup has its own files.
    let _ = shell("echo later > /data/3").ok();
    // `--at` cannot choose between backups of the same second.
    wait("the next second", || that(made_at.elapsed() > Duration::from_secs(1), "too early"));
    let _ = skep(&format!("volume backup pg --to {place}")).ok();
    let times = skep(&format!("volume backups pg --from {place} --format {{{{.Time}}}}")).ok();
    assert!(times.lines().any(|time| time != first), "{times}");
    let to = files.display();
    let _ = skep(&format!("volume restore --to {to} --from {place}")).ok();
    assert_eq!(std::fs::read_to_string(files.join("3")).expect("restored"), "later\n");
    skep(&format!("volume restore --to {to} --from {place}")).fails("is not empty");
    let _ = skep(&format!("volume restore pg --at {first} --from {place}")).ok();
    assert_eq!(shell("ls /data").ok(), "1\n2");

    skep(&format!("volume restore pg --at 2001-01-01 --from {place}"))
        .fails("there is no backup of pg from this time or earlier");
    skep(&format!("volume backup none --to {place}")).fails("no such volume");
    skep(&format!("volume backup pg --to {to}/none --key {}", key.display())).fails("mount its file system");
    std::fs::write(&key, "another key with more than 32 characters").expect("written");
    skep(&format!("volume backup pg --to {place}")).fails("were made with another key");
}

#[test]
fn container_continues_after_the_daemon_was_killed_during_a_backup() {
    needs!();
    let (bed, target, key) = host_with_target();
    let (target, key) = (target.display().to_string(), key.display().to_string());
    let backup = ["volume", "backup", "pg", "--to", &target, "--key", &key];
    // On a busy machine, the start of a client can take longer than the container is frozen.
    let paused = || bed.api("manager", "GET", "/containers/db/json", None).unwrap_or_default()["State"]["Paused"].to_string();

    // Looking at so many files takes longer than the intervals of this test.
    let script = "cd /data; seq 1 50000 | xargs touch; touch /ready; while true; do date > /data/now; done";
    let _ = bed.docker("manager", &["run", "-d", "--name", "db", "-v", "pg:/data", "busybox", "sh", "-c", script]).ok();
    wait("the files", || that(bed.d("manager", "exec db test -e /ready").code == 0, "not ready"));
    // If this test stalls, the backup completes before the daemon is killed.
    wait("an interrupted backup", || {
        let mut client = bed.skep_command("manager", &backup).spawn().expect("started");
        let is_frozen = wait("the frozen container", || match client.try_wait().expect("a status") {
            Some(_) => Ok(false),
            None => that(paused().trim() == "true", "it runs").map(|()| true),
        });
        bed.kill_daemon("manager");
        let ended = client.wait().expect("ended");
        assert!(is_frozen || ended.success(), "the backup failed before the daemon was killed");
        bed.start_daemon("manager");
        that(!ended.success(), "it has succeeded")
    });
    wait("the container", || that(paused().trim() == "false", "it is paused"));
    let _ = bed.docker("manager", &["exec", "db", "true"]).ok();
    // The lock of the killed daemon does not prevent the next backup.
    let _ = bed.skep("manager", &backup).ok();
    assert_eq!(paused().trim(), "false");
}

#[test]
fn backups_survive_an_empty_volume_and_a_damaged_pack() {
    needs!();
    let (bed, target, key) = host_with_target();
    let files = bed.scratch().join("files");
    let place = format!("{} --key {}", target.display(), key.display());
    let skep = |line: &str| bed.skep("manager", &line.split_whitespace().collect::<Vec<_>>());
    let shell = |script: &str| bed.docker("manager", &["run", "--rm", "-v", "pg:/data", "busybox", "sh", "-c", script]).ok();
    let back_up = || skep(&format!("volume backup pg --to {place} --keep 7d"));

    let _ = shell("head -c 2000000 /dev/urandom > /data/large; echo rows > /data/small");
    let sum = shell("md5sum /data/large");
    let _ = back_up().ok();
    let pack = std::fs::read_dir(target.join("pg/packs")).expect("packs").flatten().next().expect("a pack").path();
    let mut bytes = std::fs::read(&pack).expect("read");
    bytes[100_000] ^= 1;
    std::fs::write(&pack, bytes).expect("written");

    // A volume keeps its files, and a directory gets the intact ones.
    // At its old path, the file would supply the lost block itself.
    let _ = shell("mv /data/large /data/moved");
    skep(&format!("volume restore pg --from {place}")).fails("1 file is lost: large. No volume was changed");
    assert_eq!(shell("mv /data/moved /data/large && md5sum /data/large"), sum);
    skep(&format!("volume restore pg --to {} --from {place}", files.display())).fails("1 file is lost: large");
    assert_eq!(std::fs::read_to_string(files.join("small")).expect("restored"), "rows\n");
    assert!(!files.join("large").exists());
    let repaired = back_up();
    assert!(repaired.code == 0 && repaired.err.contains("has lost or changed 1 of its packs"), "{}", repaired.err);

    // Retention keeps the files beside the backup of the empty volume, and a restore does not choose between them.
    let _ = bed.d("manager", "volume rm pg").ok();
    let _ = shell("true");
    let _ = back_up().ok();
    let _ = bed.d("manager", "volume rm pg").ok();
    let question = skep(&format!("volume restore pg --from {place}"));
    let origin = question.err.rsplit("), ").next().and_then(|last| last.split(' ').next()).expect("an origin").to_owned();
    question.fails("have several origins");
    let _ = skep(&format!("volume restore pg --origin {origin} --from {place}")).ok();
    assert_eq!(shell("md5sum /data/large"), sum);
    // The volume has the origin of its backup now.
    let _ = shell("rm /data/large");
    let _ = skep(&format!("volume restore pg --from {place}")).ok();
    assert_eq!(shell("md5sum /data/large"), sum);
}
