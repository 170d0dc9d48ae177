//! Empties, truncates and removes each file of a data root in turn. The daemon must show the same objects, or name the file.

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

use super::swarm;

/// The files of the daemon. The contents of layers, volumes and containers belong to their users.
const FILES: &str =
    "find * -type d '(' -name _data -o -name upper -o -name fs -o -name diff ')' -prune -o -type f -size +0 -print";

/// Returns the facts that no damage may change in silence.
fn objects(bed: &Testbed) -> Vec<String> {
    let list = |(path, fields): (&str, &[&str])| {
        let answer = bed.api("manager", "GET", path, None).unwrap_or_default();
        let all = answer.get("Volumes").unwrap_or(&answer).as_array().into_iter().flatten();
        all.map(|object| fields.iter().map(|field| object[field].to_string()).collect()).collect::<Vec<String>>()
    };
    let lists: [(&str, &[&str]); 6] = [
        ("/images/json", &["Id", "RepoTags"]),
        ("/containers/json?all=1", &["Id", "Names", "State"]),
        ("/volumes", &["Name", "Labels"]),
        ("/networks", &["Name"]),
        ("/configs", &["ID"]),
        ("/nodes", &["ID"]),
    ];
    let mut all: Vec<String> = lists.into_iter().flat_map(list).collect();
    all.sort();
    all
}

fn damage_each_file(command: &str) {
    let Some(bed) = swarm(1) else { return };
    let root = bed.host("manager").data_root(&bed.playground.place);
    let sh = |line: &str| bed.sh("manager", &format!("saved=$PWD/saved; cd {} && {line}", root.display())).ok();
    sh("skep network create n && skep volume create --label a=b v && skep run --network n -v v:/v busybox touch /v/data");
    sh("skep swarm update --snapshot-interval 10 && for n in $(seq 15); do echo x | skep config create c$n -; done");
    bed.await_text("manager", "skep swarm status", "up to entry");
    sh("skep swarm update --snapshot-interval 10000 && echo x | skep config create last -");
    let expected = objects(&bed);
    bed.stop_daemon("manager");
    let files = sh(&format!("cp -a . $saved && {FILES}"));
    assert!(files.contains("volumes/v/volume.json") && files.contains("raft/snapshot"), "{files}");
    for file in files.lines() {
        sh(&format!("rm -r * && cp -a $saved/. . && f={file} && {command} $f"));
        let earlier = bed.log("manager").len();
        bed.start_daemon("manager");
        // The log of the managers is named as a whole if it has no segment left.
        let name = if file.ends_with(".seg") { "swarm/raft/log" } else { file };
        wait(&format!("all objects, or an error about {file}"), || {
            let is_named = bed.log("manager")[earlier..].lines().any(|line| line.contains("ERROR") && line.contains(name));
            let found = objects(&bed);
            // These have a copy.
            that(found == expected || is_named && !file.ends_with(".json"), format!("{found:?} instead of {expected:?}"))
        });
        bed.kill_daemon("manager");
    }
}

#[test]
fn emptied_file_is_repaired_or_named() {
    damage_each_file("truncate -s 0");
}

#[test]
fn truncated_file_is_repaired_or_named() {
    damage_each_file("truncate -s $(($(stat -c %s $f) / 2))");
}

#[test]
fn removed_file_is_repaired_or_named() {
    damage_each_file("rm");
}

#[test]
fn volume_without_any_record_is_named_and_keeps_its_files() {
    let Some(bed) = swarm(1) else { return };
    let sh = |line: &str| bed.sh("manager", line).ok();
    let files = sh("skep run --rm -v v:/v busybox touch /v/data && skep volume inspect -f {{.Mountpoint}} v");
    bed.stop_daemon("manager");
    sh(&format!("truncate -s 0 {files}/../volume.*"));
    bed.start_daemon("manager");
    bed.await_text("manager", "skep why", "volumes/v/volume.json is damaged");
    assert_eq!(sh("skep volume create v && skep run --rm -v v:/v busybox ls /v"), "v\ndata");
    bed.await_text("manager", "skep why", "No problems");
}

#[test]
fn loading_an_image_again_replaces_its_damaged_files() {
    let Some(bed) = super::hosts(1) else { return };
    let root = bed.host("manager").data_root(&bed.playground.place);
    let _ = bed.sh("manager", "skep save -o image.tar busybox").ok();
    bed.stop_daemon("manager");
    let _ = bed.sh("manager", &format!("truncate -c -s 9 {}/image/blobs/sha256/*", root.display())).ok();
    bed.start_daemon("manager");
    assert!(bed.log("manager").contains("load or build the image again"));
    let _ = bed.sh("manager", "skep load -i image.tar && skep run --rm busybox true && skep save -o again.tar busybox").ok();
}

#[test]
fn volume_without_its_directory_is_named_and_not_replaced() {
    let Some(bed) = swarm(1) else { return };
    let sh = |line: &str| bed.sh("manager", line);
    let files = sh("skep run --rm -v v:/v busybox touch /v/data && skep volume inspect -f {{.Mountpoint}} v").ok();
    bed.stop_daemon("manager");
    std::fs::remove_dir_all(&files).unwrap();
    bed.start_daemon("manager");
    bed.await_text("manager", "skep why", &format!("Volume v has lost its directory {files}"));
    sh("skep run --rm -v v:/v busybox true || exit 1").fails(&files);
    bed.await_text("manager", "skep volume rm -f v; skep why", "No problems");
}

#[test]
fn task_waits_for_a_decision_about_files_with_a_new_record() {
    let Some(bed) = swarm(2) else { return };
    let sh = |line: &str| bed.sh("manager", line).ok();
    sh("skep node update --availability pause worker1");
    sh(
        "skep service create -q --name db --init -l skep.volume.wait=1m --restart-delay 1s --mount src=v,dst=/v busybox sleep 900",
    );
    sh("skep service exec db touch /v/rows && skep node update --availability active worker1");
    let files = sh("skep volume inspect -f {{.Mountpoint}} v");
    bed.power_off("manager");
    sh(&format!("rm {files}/../volume.*"));
    bed.power_on("manager");
    sh("skep volume create v");
    bed.await_text("manager", "skep why db", "which may be old: skep volume use v manager");
    sh("skep volume use v manager");
    bed.await_text("manager", "skep service exec db ls /v", "rows");
}

#[test]
fn files_can_be_chosen_on_a_host_that_has_joined_again() {
    let Some(bed) = swarm(2) else { return };
    let sh = |line: &str| bed.sh("manager", line).ok();
    sh(
        "skep service create -q --name db --init -l skep.volume.wait=forever --constraint node.role==worker --mount src=v,dst=/v busybox sleep 900",
    );
    let token = sh("skep service exec db touch /v/rows && skep swarm join-token -q worker");
    // The managers know neither that the host has left, nor that it is the same one.
    bed.cut("worker1");
    let _ = bed.sh("worker1", "skep swarm leave").ok();
    bed.remove_host_key("worker1");
    bed.heal("worker1");
    let _ = bed.sh("worker1", &format!("skep swarm join --token {token} {}", bed.address("manager"))).ok();
    bed.await_text("manager", "skep volume use v worker1 && echo accepted", "accepted");
    bed.await_text("manager", "skep service exec db ls /v", "rows");
}
