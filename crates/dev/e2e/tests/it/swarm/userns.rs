//! User namespaces: root in a container has no rights on the host, and all files keep their owners on disk.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use skep_e2e::database::{self, Connection};
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::images;

use crate::swarm::needs;

fn skep(bed: &Testbed, line: &str) -> Run {
    bed.skep("manager", &line.split(' ').collect::<Vec<_>>())
}

/// Runs a script with `run` or `exec`.
fn sh(bed: &Testbed, line: &str, script: &str) -> Run {
    bed.skep("manager", &line.split(' ').chain(["sh", "-ec", script]).collect::<Vec<_>>())
}

#[track_caller]
fn refused(run: &Run, text: &str) {
    assert!(run.code == 125 && run.err.contains(text), "{text}: {run:?}");
}

/// Returns the host's ID for root from the text of a `uid_map`.
fn first_id(map: &str) -> u32 {
    map.split_whitespace().nth(1).and_then(|id| id.parse().ok()).unwrap_or_else(|| panic!("invalid map {map:?}"))
}

fn root_in(bed: &Testbed, line: &str) -> u32 {
    first_id(&sh(bed, line, "cat /proc/self/uid_map").ok())
}

fn owner(path: &Path) -> (u32, u32) {
    path.metadata().map(|file| (file.uid(), file.gid())).expect("the file exists")
}

fn volume(bed: &Testbed, host: &str, name: &str) -> PathBuf {
    bed.host(host).data_root(&bed.playground.place).join("volumes").join(name).join("_data")
}

/// Waits for the task of a service, with or without a user namespace. Returns its container and node.
fn await_task(bed: &Testbed, service: &str, has_namespace: bool) -> (String, String) {
    wait("the task", || {
        let task = bed.running("manager", service).pop().ok_or("no task")?;
        let map = std::fs::read_to_string(format!("/proc/{}/uid_map", task.pid)).map_err(|e| e.to_string())?;
        that((first_id(&map) > 0) == has_namespace, map).map(|()| (task.container, task.node))
    })
}

#[test]
fn containers_and_their_execs_have_own_ranges() {
    let Some(bed) = Testbed::with_busybox() else { return };
    skep(&bed, "network create net").ok();
    skep(&bed, "run -d --name one --network net --userns auto --init busybox sleep 999").ok();
    let one = root_in(&bed, "exec one");
    let pid = skep(&bed, "inspect -f {{.State.Pid}} one").ok();
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("a process");
    assert!(one >= 65536 && status.contains(&format!("Uid:\t{one}\t{one}\t{one}\t{one}\n")), "{status}");
    assert!(root_in(&bed, "run --rm --userns auto busybox").abs_diff(one) >= 65536);
    bed.kill_daemon("manager");
    bed.start_daemon("manager");
    assert_eq!(root_in(&bed, "exec --privileged one"), one);
    assert_eq!(root_in(&bed, "run --rm --userns auto --network container:one --pid container:one busybox"), one);
    sh(&bed, "run --rm --userns auto --network net busybox", "ping -c 1 one").ok();
    for line in ["exec -u 7:8 one", "exec -t -u 7:8 one", "run --rm -t -u 7:8 --userns auto busybox", "run --rm -u 7:8 busybox"]
    {
        assert_eq!(sh(&bed, line, "echo $(id -u) $(id -G) > /dev/stdout").ok(), "7 8", "{line}");
    }
    // Everything else looks as it does without the namespace.
    let look = "grep -E '^(Cap|Seccomp|Groups)' /proc/self/status; ulimit -n; cat /proc/sys/kernel/shmmni; head -c 1 /dev/z | wc -c
        stat -c '%n %u:%g %a' / /bin/sh /etc/hosts /dev /dev/z /dev/null /dev/shm /t /i/bin /w; hostname x; mount -t tmpfs t /t";
    let [mapped, plain] = ["auto", "host"].map(|mode| {
        let line = format!(
            "run --rm --userns {mode} --read-only -w /w --tmpfs /t:uid=7 --device /dev/zero:/dev/z --ulimit nofile=500 --cap-add \
             SYS_ADMIN --security-opt apparmor=unconfined --sysctl kernel.shmmni=99 --mount type=image,src=busybox,dst=/i busybox"
        );
        sh(&bed, &line, look).ok()
    });
    assert_eq!(mapped, plain);
    assert_eq!(sh(&bed, "exec one", "stat -c %u $(find /sys/fs/cgroup -name pids.max)").ok(), "65534");
}

#[test]
fn files_keep_their_owners_on_disk() {
    let Some(bed) = Testbed::with_busybox() else { return };
    skep(&bed, "run -d --name one --userns auto -v v:/v busybox sleep 999").ok();
    sh(&bed, "exec one", "mkdir /d /v/part; touch /d/f /v/f; chown 70:71 /d/f /v/f; rm /bin/vi; echo >> /etc/hosts").ok();
    assert_eq!(["f", "part"].map(|name| owner(&volume(&bed, "manager", "v").join(name))), [(70, 71), (0, 0)]);
    let dir = bed.scratch().join("shared");
    std::fs::create_dir_all(&dir).expect("a directory");
    std::fs::write(dir.join("sent"), "").expect("a file");
    let path = dir.display();
    skep(&bed, &format!("cp {path}/sent one:/d")).ok();
    skep(&bed, &format!("export -o {path}/all.tar one")).ok();
    skep(&bed, &format!("import {path}/all.tar exported")).ok();
    skep(&bed, "commit one committed").ok();
    skep(&bed, "restart -t 0 one").ok();
    for line in ["exec one", "run --rm exported", "run --rm committed", "run --rm --userns auto -v filled:/d committed"] {
        assert_eq!(sh(&bed, line, "[ ! -e /bin/vi ]; stat -c %u:%g /d/f /d/sent").ok(), "70:71\n0:0", "{line}");
    }
    assert_eq!(owner(&volume(&bed, "manager", "filled").join("f")), (70, 71));
    let touch = |mount: &str| sh(&bed, &format!("run --rm --userns auto {mount} busybox"), "touch /m/new");
    touch("--mount src=v,dst=/m,volume-subpath=part").ok();
    touch("-v v:/m:ro").fails("Read-only file system");
    touch(&format!("-v {path}:/m")).fails("Permission denied");
    touch(&format!("-v {path}:/m:idmap")).ok();
    assert_eq!(owner(&dir.join("new")), (0, 0));
    skep(&bed, "volume create -o type=ramfs -o device=none ram").ok();
    refused(&touch("-v ram:/m"), "its file system does not support user namespaces");
}

#[test]
fn default_of_the_host_applies_and_conflicts_are_named() {
    needs!();
    let busybox = images::busybox().expect("the static busybox");
    let bed = Testbed::bare(1, &["--userns-remap=default".to_owned()]);
    bed.load(images::archive(&busybox, "busybox:latest"));
    assert!(skep(&bed, "info -f {{.SecurityOptions}}").ok().contains("name=userns"));
    assert_ne!(root_in(&bed, "run --rm busybox"), 0);
    skep(&bed, "run -d --name plain --userns host busybox sleep 999").ok();
    assert_eq!(root_in(&bed, "exec plain"), 0);
    for (options, text) in [
        ("--privileged", "a user namespace and --privileged"),
        ("--network host", "a user namespace and --network host"),
        ("--network container:plain", "which has no user namespace"),
        ("--user 70000", "the ID 70000 is outside"),
        ("--userns auto:size=1", "invalid user namespace mode"),
    ] {
        refused(&skep(&bed, &format!("run --rm {options} busybox true")), text);
    }
    assert_eq!(skep(&bed, "run --rm --userns auto:size=70001 --user 70000 busybox id -u").ok(), "70000");
}

#[test]
fn label_and_previews_give_tasks_a_namespace() {
    let Some(bed) = Testbed::with_busybox() else { return };
    bed.form(1);
    let create = |options: &str| skep(&bed, &format!("service create -d --name {options} busybox sleep 999"));
    skep(&bed, "secret create key /proc/version").ok();
    create("own --label skep.userns=auto --secret src=key,uid=7,gid=8,mode=0400").ok();
    let (container, _) = await_task(&bed, "own", true);
    let script = "cd /run/secrets; grep -q Linux key; stat -c %u:%g . key";
    assert_eq!(sh(&bed, &format!("exec -u 7 {container}"), script).ok(), "0:0\n7:8");
    create("bad --label skep.userns=yes").fails("the value must be auto, host");
    create("bad --label skep.userns=auto --network host").fails("a user namespace and --network host");
    let end = Run::of(std::process::Command::new("date").args(["-ud", "tomorrow", "+%FT%TZ"])).ok();
    for (name, options, has_namespace) in
        [("preview", "--mount src=v,dst=/v", true), ("high", "--user 70000", true), ("off", "--label skep.userns=host", false)]
    {
        create(&format!("{name} --label skep.expires={end} {options}")).ok();
        await_task(&bed, name, has_namespace);
    }
}

#[test]
fn database_keeps_rows_and_owners_through_label_move_and_restore() {
    needs!();
    let bin = database::programs().expect("`cargo xtask test` installs PostgreSQL");
    let bed = Testbed::swarm(3, 1);
    let addr = database::start_empty(&bed, &bin);
    let query =
        |sql: &str| wait(sql, || Connection::open(addr).and_then(|mut server| server.query(sql)).map_err(|e| e.to_string()));
    // A repeated attempt may add the row twice.
    let add = |row: u8| query(&format!("INSERT INTO acknowledged VALUES ({row})"));
    let check = |host: &str, has_namespace: bool, rows: &[&str]| {
        wait("the task on its node", || that(await_task(&bed, "db", has_namespace).1 == bed.node_id(host), host));
        assert_eq!(query("SELECT DISTINCT n FROM acknowledged ORDER BY n"), rows);
        let found = Run::of(std::process::Command::new("find").arg(volume(&bed, host, "db")).args(["-printf", "%U:%G\n"]));
        found.out.lines().map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let is_first = await_task(&bed, "db", false).1 == bed.node_id("worker1");
    let [first, second] = if is_first { ["worker1", "worker2"] } else { ["worker2", "worker1"] };
    add(1);
    let owners = check(first, false, &["1"]);
    assert!(owners.contains("65534:65534"), "{owners:?}");

    skep(&bed, "service update -d --label-add skep.userns=auto db").ok();
    assert_eq!(check(first, true, &["1"]), owners);
    add(2);
    skep(&bed, &format!("volume move db {second}")).ok();
    assert_eq!(check(second, true, &["1", "2"]), owners);

    let [dir, key] = ["backups", "key"].map(|name| bed.scratch().join(name).display().to_string());
    std::fs::create_dir_all(&dir).and_then(|()| std::fs::write(&key, "0123456789abcdef".repeat(4))).expect("written");
    skep(&bed, &format!("secret create key {key}")).ok();
    let labels = format!("--label-add skep.backup=@yearly --label-add skep.backup.to={dir} --label-add skep.backup.secret=key");
    skep(&bed, &format!("service update -d {labels} db")).ok();
    bed.skep(second, &["volume", "backup", "db", "--to", &dir, "--key", &key]).ok();
    add(3);
    skep(&bed, "volume restore --yes db").ok();
    assert_eq!(check(second, true, &["1", "2"]), owners);

    skep(&bed, "service update -d --label-rm skep.userns db").ok();
    assert_eq!(check(second, false, &["1", "2"]), owners);
}
