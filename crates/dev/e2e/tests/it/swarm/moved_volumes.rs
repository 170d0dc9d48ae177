//! Volumes that move before their node is drained, with a service that is bound to the node, again after a cancelled move, and
//! despite failures.

use std::path::PathBuf;
use std::process::Command;
use std::time::SystemTime;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use skep_e2e::testbed::{LONG, Testbed};
use skep_e2e::{Run, that, wait};
use skep_testkit::{images, skip};
use skep_types::moving::PassHeader;
use skep_types::volume_call::{StorageRequest, VolumeCall, VolumeRequest};
use skep_wire::{Credentials, Tls, VolumeClient};

use crate::swarm::faults::allow_slow_restarts;
use crate::swarm::needs;

/// Three hosts, and a service with the volume `pg` on one of the workers. Returns this worker first.
fn hosts(labels: &[&str]) -> Option<(Testbed, [&'static str; 2])> {
    let busybox = images::busybox()?;
    let bed = Testbed::swarm_with_defaults(3, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let create = ["service", "create", "-d", "--name", "db", "--stop-grace-period", "0s", "--constraint", "node.role==worker"];
    let program = "[ -e /data/file ] || head -c 20000000 /dev/urandom > /data/file; touch /ready; sleep 100000";
    let container = ["--mount", "type=volume,src=pg,dst=/data", "busybox", "sh", "-c", program];
    let labels = labels.iter().flat_map(|label| ["--label", *label]).collect::<Vec<_>>();
    let _ = bed.docker("manager", &[&create[..], &labels, &container].concat()).ok();
    let task = bed.await_running("manager", "db", 1).remove(0);
    let workers = if task.node == bed.node_id("worker1") { ["worker1", "worker2"] } else { ["worker2", "worker1"] };
    let ready = || bed.docker(workers[0], &["exec", &task.container, "test", "-e", "/ready"]).code == 0;
    wait("the file", || that(ready(), "not written"));
    Some((bed, workers))
}

fn skep(bed: &Testbed, line: &str) -> Run {
    bed.skep("manager", &line.split_whitespace().collect::<Vec<_>>())
}

/// Returns the hash of the volume's file, as its task sees it on a host.
fn hash(bed: &Testbed, host: &str) -> String {
    let task = bed.await_running("manager", "db", 1).remove(0);
    assert_eq!(task.node, bed.node_id(host));
    bed.docker(host, &["exec", &task.container, "sha256sum", "/data/file"]).ok()
}

#[test]
fn drained_node_sends_its_volumes_along() {
    needs!();
    let Some((bed, [home, other])) = hosts(&[]) else { return skip("needs the static busybox") };
    let file = hash(&bed, home);
    let wrong = skep(&bed, &format!("node update --availability drain --volumes take {home}"));
    assert!(wrong.code == 125 && wrong.err.contains("must be ask, leave, move or refuse"), "{wrong:?}");
    let drained = skep(&bed, &format!("node update --availability drain --volumes move {home}")).ok();
    assert!(drained.contains(&format!("db runs on {other} with pg.")) && drained.ends_with(home), "{drained}");
    assert_eq!(hash(&bed, other), file);
    let _ = skep(&bed, &format!("node update --availability active {home}")).ok();

    // A service that is bound to its node.
    let _ = bed.docker("manager", &["service", "update", "--constraint-add", &format!("node.hostname=={other}"), "db"]).ok();
    let expected = format!("db is bound to {other} by node.hostname=={other}: add --repin to bind it to {home}");
    skep(&bed, &format!("volume move pg {home}")).fails(&expected);
    let _ = skep(&bed, &format!("volume move --repin pg {home}")).ok();
    assert_eq!(hash(&bed, home), file);
    let format = "{{.Spec.TaskTemplate.Placement.Constraints}}";
    let constraints = bed.docker("manager", &["service", "inspect", "-f", format, "db"]).ok();
    assert!(constraints.contains(&format!("node.hostname=={home}")) && !constraints.contains(other), "{constraints}");
    // A rollback does not bind it to the node without the files.
    let _ = bed.docker("manager", &["service", "rollback", "db"]).ok();
    assert_eq!(hash(&bed, home), file);
}

#[test]
fn drain_and_removal_see_the_volume_of_a_service_without_a_task() {
    needs!();
    let Some((bed, [home, other])) = hosts(&[]) else { return skip("needs the static busybox") };
    let file = hash(&bed, home);
    let _ = skep(&bed, "service scale db=0").ok();
    skep(&bed, &format!("node update --availability drain --volumes refuse {home}")).fails("db: pg");
    let removal = skep(&bed, &format!("host rm {home}"));
    let loss = format!("These services lose the current files of their volumes on {home}:\n  db: pg");
    assert!(removal.code == 1 && format!("{}{}", removal.out, removal.err).contains(&loss), "{removal:?}");
    let _ = skep(&bed, "service update -d --label-add skep.volume.copies=2 db").ok();
    skep(&bed, &format!("host rm --force {home}")).fails("pg should have a standby, but has none (db is stopped)");
    let _ = skep(&bed, "service update -d --label-rm skep.volume.copies db").ok();
    // The manager does not meet the constraint.
    let _ = skep(&bed, &format!("node update --availability pause {other}")).ok();
    skep(&bed, &format!("node update --availability drain --volumes move {home}")).fails("skep volume move pg NODE");

    let _ = skep(&bed, &format!("node update --availability active {other}")).ok();
    let _ = skep(&bed, &format!("node update --availability drain --volumes leave {home}")).ok();
    let why = skep(&bed, "why db").out;
    assert!(why.contains(&format!("Its volume pg is on {home}, which is drained")), "{why}");
    let moved = skep(&bed, &format!("node update --availability drain --volumes move {home}")).ok();
    assert!(moved.contains(&format!("pg is on {other}.")) && !moved.contains("db "), "{moved}");
    let _ = skep(&bed, "service scale db=1").ok();
    assert_eq!(hash(&bed, other), file);
}

#[test]
fn removal_of_a_lost_host_names_the_volume_of_a_removed_service() {
    needs!();
    let Some((bed, [home, _])) = hosts(&[]) else { return skip("needs the static busybox") };
    let _ = hash(&bed, home);
    let _ = skep(&bed, "service rm db").ok();
    bed.power_off(home);
    bed.await_text("manager", &format!("skep node inspect -f {{{{.Status.State}}}} {home}"), "down");
    let removal = skep(&bed, &format!("host rm --lost {home}"));
    let loss = format!("have their current files on {home}:\n  pg");
    assert!(removal.code == 1 && format!("{}{}", removal.out, removal.err).contains(&loss), "{removal:?}");
}

/// Returns the time at which the file of the volume was created on a host.
fn created(directory: PathBuf) -> Option<SystemTime> {
    std::fs::metadata(directory.join("file")).and_then(|file| file.created()).ok()
}

#[test]
fn next_move_uses_the_files_of_a_cancelled_one() {
    needs!();
    let before = "skep.volume.before=test -e /data/allowed";
    let Some((bed, [home, other])) = hosts(&[before]) else { return skip("needs the static busybox") };
    let file = hash(&bed, home);
    let failed = skep(&bed, &format!("volume move pg {other}"));
    failed.fails("pg did not move: the command of skep.volume.before failed");
    let volumes = bed.host(other).data_root(&bed.playground.place).join("volumes");
    let received = std::fs::read_dir(volumes.join(".moving")).expect("a directory").flatten().next().expect("a move");
    let first = created(received.path().join("pg"));
    assert!(first.is_some(), "the file was not kept");
    let task = bed.await_running("manager", "db", 1).remove(0);
    let _ = bed.docker(home, &["exec", &task.container, "touch", "/data/allowed"]).ok();
    let _ = skep(&bed, &format!("volume move pg {other}")).ok();
    assert_eq!(created(volumes.join("pg/_data")), first, "the file was sent again");
    assert_eq!(hash(&bed, other), file);
}

#[test]
fn received_files_are_deleted_if_the_service_is_removed_during_its_move() {
    needs!();
    let Some((bed, [_, other])) = hosts(&["skep.volume.before=sleep 50"]) else { return skip("needs the static busybox") };
    let moves = bed.host(other).data_root(&bed.playground.place).join("volumes/.moving");
    let count = || std::fs::read_dir(&moves).map_or(0, Iterator::count);
    let _ = skep(&bed, &format!("volume move --detach pg {other}")).ok();
    wait("the first files", || that(count() == 1, "none"));
    let _ = skep(&bed, "service rm db").ok();
    wait("their deletion", || that(count() == 0, "they are kept"));
}

#[test]
fn move_to_a_full_disk_never_stops_the_service() {
    needs!();
    let Some((bed, [home, other])) = hosts(&[]) else { return skip("needs the static busybox") };
    let before = bed.await_running("manager", "db", 1);
    // The mount is removed with the hosts.
    let received = bed.host(other).data_root(&bed.playground.place).join("volumes/.moving");
    std::fs::create_dir(&received).expect("created");
    let _ = Run::of(Command::new("mount").args(["-t", "tmpfs", "-o", "size=5m", "tmpfs"]).arg(&received)).ok();
    skep(&bed, &format!("volume move pg {other}")).fails("No space left on device");
    assert_eq!(bed.await_running("manager", "db", 1)[0].id, before[0].id);
    assert_eq!(before[0].node, bed.node_id(home));
}

#[test]
fn move_to_a_node_without_room_never_stops_the_service() {
    needs!();
    let Some((bed, [_, other])) = hosts(&[]) else { return skip("needs the static busybox") };
    let _ = skep(&bed, "service update --quiet --reserve-cpu 0.5 db").ok();
    let cpus = bed.docker(other, &["info", "-f", "{{.NCPU}}"]).ok();
    let rival = format!("--name rival --reserve-cpu {} --constraint node.hostname=={other}", cpus.trim());
    let _ = skep(&bed, &format!("service create --quiet {rival} busybox sleep 100000")).ok();
    let before = bed.await_running("manager", "db", 1);
    for flag in ["", "--detach ", "--detach --repin "] {
        skep(&bed, &format!("volume move {flag}pg {other}")).fails(&format!("db cannot run on {other} (needs"));
    }
    assert_eq!(bed.await_running("manager", "db", 1)[0].id, before[0].id);
}

#[test]
fn advice_of_why_removes_the_files_that_prevent_a_standby() {
    needs!();
    let Some((bed, [home, other])) = hosts(&[]) else { return skip("needs the static busybox") };
    // These tasks leave containers that never started.
    let _ = skep(&bed, "service update -d --entrypoint /missing db").ok();
    wait("a failed start", || that(!bed.d(home, "ps -aq -f status=created").ok().is_empty(), "none"));
    bed.await_text("manager", "skep service ps --no-trunc db", "/missing");
    let _ = skep(&bed, "service rollback --quiet db").ok();
    let _ = skep(&bed, &format!("volume use --empty pg {other}")).ok();
    bed.await_text("manager", "skep why db", &format!("runs on {other}"));
    let _ = skep(&bed, "service update --quiet --label-add skep.volume.copies=2 db").ok();
    let advice = format!("volume rm --node {home} pg");
    bed.await_text("manager", "skep why db", &advice);
    let _ = bed.d(home, "run --name mine -v pg:/data busybox true").ok();
    let containers = bed.d(home, "ps -aq").ok();
    skep(&bed, &advice).fails("in use");
    assert_eq!(bed.d(home, "ps -aq").ok(), containers);
    let _ = bed.d(home, "rm mine").ok();
    // The former task may still be stopping.
    wait("the removal", || {
        let run = skep(&bed, &advice);
        that(run.code == 0, run.err)
    });
    bed.await_text("manager", "skep why db", &format!("its standby on {home} is up to date"));
    skep(&bed, &format!("volume rm --node {other} pg")).fails("in use");
}

#[test]
fn why_names_the_lost_volume_of_a_stopped_service() {
    needs!();
    let Some((bed, [home, _])) = hosts(&["skep.volume.wait=forever"]) else { return skip("needs the static busybox") };
    let numbered = format!("--name numbered --constraint node.hostname=={home} --mount src=part{{{{.Task.Slot}}}},dst=/data");
    let _ = skep(&bed, &format!("service create --quiet --stop-grace-period 0s {numbered} busybox sleep 100000")).ok();
    let _ = skep(&bed, "service scale db=0 numbered=0").ok();
    bed.power_off(home);
    bed.await_text("manager", "skep why db", "which is down. The next task waits for it.");
    let _ = skep(&bed, &format!("host rm --lost --force {home}")).ok();
    bed.await_text("manager", "skep why db", "Its volume pg was on a node that is now removed");
    bed.await_text("manager", "skep why", "on a node that is down or removed: db, numbered");
    bed.await_text("manager", "skep why numbered", "Its volume part1 was on a node that is now removed");
}

#[test]
fn move_survives_the_end_of_each_daemon() {
    needs!();
    // Each step then lasts long enough to be seen.
    let Some((bed, mut nodes)) = hosts(&["skep.volume.before=sleep 1"]) else { return skip("needs the static busybox") };
    allow_slow_restarts(&bed);
    let file = hash(&bed, nodes[0]);
    let step = || bed.api("manager", "GET", "/skep/v1/volumes/pg/move", None).unwrap_or_default()["Step"].clone();
    for (round, earlier) in [&[][..], &["copying"], &["copying", "preparing"]].into_iter().enumerate() {
        for victim in 0..3 {
            wait("the next move", || {
                let run = skep(&bed, &format!("volume move --detach --replace pg {}", nodes[1]));
                that(run.code == 0, run.err)
            });
            wait("the step", || that(earlier.iter().all(|earlier| step() != *earlier), round));
            let victim = ["manager", nodes[0], nodes[1]][victim];
            bed.kill_daemon(victim);
            bed.start_daemon(victim);
            let end = wait("the end of the move", || {
                Some(step()).filter(|step| *step == "done" || *step == "cancelled").ok_or_else(|| step().to_string())
            });
            if end == "done" {
                nodes.reverse();
            }
            assert_eq!(hash(&bed, nodes[0]), file, "{victim} was killed in round {round}");
        }
    }
}

/// Returns the certificates and the key of a node.
pub(crate) fn credentials(bed: &Testbed, host: &str) -> Credentials {
    let read = |name: &str| std::fs::read_to_string(bed.swarm_dir(host).join("certificates").join(name)).expect("readable");
    let file: serde_json::Value = serde_json::from_str(&read("swarm-node.key")).expect("JSON");
    let key = STANDARD.decode(file["key"].as_str().unwrap_or_default()).expect("base64");
    let (root, chain, key) = (read("swarm-root-ca.crt"), read("swarm-node.crt"), String::from_utf8(key).expect("text"));
    Credentials { root, chain, key }
}

#[test]
fn files_without_an_order_are_rejected() {
    needs!();
    let bed = Testbed::swarm_with_defaults(2, 1);
    let tls = Tls::new(&credentials(&bed, "worker1")).expect("valid");
    let (addr, node) = (format!("{}:7946", bed.address("manager")), bed.node_id("manager").parse().expect("an id"));
    let errors = tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = VolumeClient::new(&addr, node, &tls).expect("a client");
        let header = PassHeader { volume: "pg".to_owned(), ..PassHeader::default() };
        let call = async |request| client.call(VolumeCall { id: header.id, request }).await.err();
        let list = VolumeRequest::List { volume: "pg".to_owned(), block: 8192, offset: 0 };
        // The stream stays open.
        let (_silent, bytes) = tokio::sync::mpsc::channel(1);
        let pass = tokio::time::timeout(LONG, client.pass(header.clone(), bytes)).await.expect("an answer").err();
        [
            pass,
            call(VolumeRequest::Heartbeat).await,
            call(VolumeRequest::Farewell).await,
            call(list).await,
            call(VolumeRequest::Storage(StorageRequest::List("pg".into()))).await,
        ]
    });
    for error in errors.map(|error| format!("{error:?}")) {
        assert!(error.contains("no manager has ordered this node"), "{error}");
    }
    assert!(bed.log("manager").contains("rejected files that no manager has ordered"));
}
