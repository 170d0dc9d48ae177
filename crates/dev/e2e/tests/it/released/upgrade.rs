//! The backup that a manager makes when it first starts on the data of an earlier release.

use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use serde_json::json;
use skep_e2e::testbed::Testbed;
use skep_e2e::{missing, that, wait};
use skep_testkit::skip;
use skep_types::migrations::UPGRADE_BACKUP;

use super::data::Released;
use super::{FORMAT_15, HOST};

#[test]
fn manager_saves_its_state_once_before_it_runs_with_this_version() {
    let Some(host) = Released::start(FORMAT_15, "data-root-locked.tar.xz") else { return };
    let bed = &host.bed;
    let file = bed.swarm_dir(HOST).join(UPGRADE_BACKUP);
    let read = || std::fs::read(&file).expect("the backup");
    let old_key = host.text("unlock-key");
    let unlock = || bed.api(HOST, "POST", "/swarm/unlock", Some(&json!({"UnlockKey": old_key})));

    // Without its backup, the manager does not start.
    std::fs::create_dir(&file).expect("created");
    let error = unlock().expect_err("no backup");
    assert!(error.contains("back up the swarm before the upgrade") && error.contains(UPGRADE_BACKUP), "{error}");
    std::fs::remove_dir(&file).expect("removed");
    unlock().expect("unlocked");
    let backup = read();
    let head = String::from_utf8_lossy(&backup).lines().next().unwrap_or_default().to_owned();
    assert!(head.contains(r#""version":"0.2.0","sealed":true"#), "{head}");
    assert_eq!(std::fs::metadata(&file).expect("the backup").permissions().mode() & 0o777, 0o600);
    assert!(bed.log(HOST).contains(&file.display().to_string()));

    // Later starts keep it, even without the version of the log.
    bed.await_text(HOST, "skep node ls --format {{.EngineVersion}}", env!("CARGO_PKG_VERSION"));
    let services = host.run("service ls --quiet").ok();
    bed.sh(HOST, "echo x | skep config create later -").ok();
    bed.stop_daemon(HOST);
    std::fs::remove_file(bed.swarm_dir(HOST).join("raft/version")).expect("removed");
    FORMAT_15.start_daemon(bed, HOST).expect("started");
    unlock().expect("unlocked");
    assert!(read() == backup, "the backup was replaced");

    // It follows the unlock key, and outlives the membership.
    let new_key = wait("a new unlock key", || {
        let run = host.run("swarm unlock-key --quiet --rotate");
        that(run.code == 0, &run.err).map(|()| run.out.trim().to_owned())
    });
    wait("the backup with the new key", || that(read() != backup, "unchanged"));
    host.run("swarm leave --force").ok();
    let restore = |key: &str| {
        host.run(&format!("swarm restore --advertise-addr {} --unlock-key {key} {}", bed.address(HOST), file.display()))
    };
    restore(&old_key).fails("wrong key for this backup");
    restore(&new_key).ok();
    assert_eq!(host.run("service ls --quiet").ok(), services);
    host.run("config inspect later").fails("later");
}

#[test]
fn backup_of_an_upgrade_is_deleted_after_30_days() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let bed = Testbed::bare(2, &[]);
    let [recent, old] = [(HOST, 29), ("worker1", 31)].map(|(host, days)| {
        bed.stop_daemon(host);
        std::fs::create_dir_all(bed.swarm_dir(host)).expect("created");
        let path = bed.swarm_dir(host).join(UPGRADE_BACKUP);
        let written = SystemTime::now() - Duration::from_secs(days * 24 * 3600);
        File::create(&path).and_then(|file| file.set_modified(written)).expect("written");
        bed.start_daemon(host);
        path
    });
    wait("the deletion", || that(!old.exists(), "the file exists"));
    assert!(recent.exists());
}
