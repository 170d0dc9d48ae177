//! The data roots of releases: one manager with objects of every kind, the same with autolock, and a pair of hosts with a standby.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use skep_e2e::released::folder;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, missing, that, wait, web};
use skep_testkit::skip;

use super::{
    FORMAT_6, FORMAT_11, FORMAT_15, HOST, HOSTS, Release, compare_objects, empty_data_root, lost, unpack, unpack_hosts,
};

/// Services that have no running task although they should.
const NOT_RUNNING: [&str; 3] = ["crashing", "nowhere", "reserved"];

/// The only manager of a swarm, with the responses that its release gave.
pub(super) struct Released {
    release: Release,
    pub(super) bed: Testbed,
    pub(super) expected: PathBuf,
}

impl Released {
    pub(super) fn start(release: Release, archive: &str) -> Option<Self> {
        if let Some(why) = missing() {
            skip(why);
            return None;
        }
        let bed = Testbed::bare(1, &[]);
        unpack(&folder(release.commit).join(archive), &empty_data_root(&bed, HOST), &[]);
        let expected = bed.scratch().join("expected");
        unpack(&folder(release.commit).join("expected.tar.xz"), &expected, &[]);
        let config = json!({
            "swarm-hosts": [bed.swarm_address(HOST)],
            "host-programs": {"users": ["root"], "paths": ["/usr/bin/sleep"]},
        });
        std::fs::write(bed.playground.place.run.join("daemon.json"), config.to_string()).expect("written");
        release.start_daemon(&bed, HOST)?;
        Some(Self { release, bed, expected })
    }

    pub(super) fn text(&self, file: &str) -> String {
        std::fs::read_to_string(self.expected.join(file)).expect("a file").trim_end().to_owned()
    }

    fn json(&self, file: &str) -> Value {
        serde_json::from_str(&self.text(file)).expect("JSON")
    }

    pub(super) fn run(&self, line: &str) -> Run {
        self.bed.skep(HOST, &line.split(' ').collect::<Vec<_>>())
    }

    /// Waits until the response of a route contains everything in a file, except for the fields `ignored`.
    pub(super) fn compare(&self, route: &str, file: &str, ignored: &[&str]) {
        wait(route, || {
            let (mut differences, mut old) = (Vec::new(), self.json(file));

            let socket = self.bed.host(HOST).socket(&self.bed.playground.place);

            remove_fields(&mut old, ignored);
            lost(&get(&socket, route)?, &old, "", &mut differences);
            that(differences.is_empty(), differences.join("\n"))
        });
    }

    /// Waits until each replicated service has its tasks.
    fn await_services(&self) {
        for service in self.json("service.json").as_array().expect("a list") {
            let name = service["Spec"]["Name"].as_str().expect("a name");
            if let Some(replicas) = service["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64()
                && !NOT_RUNNING.contains(&name)
            {
                self.bed.await_running(HOST, name, replicas as usize);
            }
        }
        self.bed.await_running(HOST, "agent", 1);
    }

    /// Returns the output of a command in the first task of a service.
    pub(super) fn exec(&self, service: &str, command: &str) -> String {
        let task = self.bed.await_running(HOST, service, 1).remove(0);
        self.bed.docker(HOST, &["exec", &task.container, "sh", "-c", command]).ok()
    }

    /// Returns the mount point of a service's first volume.
    fn mount_point(&self, service: &str) -> String {
        self.run(&format!("service inspect -f {{{{(index\t.Spec.TaskTemplate.ContainerSpec.Mounts\t0).Target}}}} {service}"))
            .ok()
    }
}

/// Returns the response of a route, without a version of the API.
pub(super) fn get(socket: &Path, route: &str) -> Result<Value, String> {
    let answer = Run::of(Command::new("curl").args(["-sS", &format!("http://host{route}"), "--unix-socket"]).arg(socket)).out;
    serde_json::from_str(&answer).map_err(|e| format!("{e}: {answer}"))
}

fn remove_fields(value: &mut Value, names: &[&str]) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !names.contains(&name.as_str()));
            fields.values_mut().for_each(|value| remove_fields(value, names));
        }
        Value::Array(list) => list.iter_mut().for_each(|value| remove_fields(value, names)),
        _ => {}
    }
}

/// Returns the content of a file `rows`.
pub(super) fn rows(count: u32) -> String {
    (1..=count).map(|row| row.to_string()).collect::<Vec<_>>().join("\n")
}

fn await_port(bed: &Testbed, port: u16) {
    wait(&format!("port {port}"), || {
        let answer = web::exchange(&bed.address(HOST), port, b"GET / HTTP/1.0\r\n\r\n", |_| false)?;
        that(answer.starts_with("HTTP/1."), answer)
    });
}

/// Checks the objects that the data have since format 6.
pub(super) fn check_format_6(host: &Released) {
    let bed = &host.bed;
    compare_objects(bed, &host.expected);
    host.compare("/swarm", "swarm.json", &[]);
    host.await_services();

    // Histories and logs.
    let history = host.run("stack history --format {{.Deploy}}={{.Changed}} shop").ok();
    assert_eq!(history, "3=shop_cache, shop_front\n2=shop_cache, shop_front\n1=shop_cache");

    for container in ["ended", "rotated"] {
        let log = host.run(&format!("logs {container}"));
        assert_eq!((log.out + &log.err).trim_end(), host.text(&format!("{container}.log")));
    }
    let mut changes: Vec<String> = host.run("diff edited").ok().lines().map(str::to_owned).collect();
    changes.sort();
    assert_eq!(changes.join("\n"), host.text("edited.diff"));
    let cache = bed.api(HOST, "GET", "/system/df?verbose=1", None).expect("the usage")["BuildCacheUsage"].to_string();
    for record in host.json("build-cache.json").as_array().expect("a list") {
        assert!(cache.contains(&record["ID"].to_string()), "{record} is not in {cache}");
    }
    await_port(bed, 18080);
    await_port(bed, 18090);
    let _ = host.run("start created limits edited of-build").ok();
    // This container asks for the propagation of /usr/share. As in Docker, that needs a machine whose mounts are shared.
    let mounts = host.run("start mounts");
    assert!(mounts.code == 0 || mounts.err.contains("is not a shared or slave mount"), "{mounts:?}");
}

/// Checks the objects that format 11 has added.
pub(super) fn check_format_11(host: &Released) {
    let bed = &host.bed;
    // The host has another name now, and the webhook does not answer.
    host.compare("/skep/v1/entry", "entry.json", &["Hostname"]);
    host.compare("/skep/v1/alerts", "alerts.json", &["Problems", "Pending", "DeliveredAt"]);
    host.compare("/skep/v1/swarm/images", "swarm-images.json", &["Hostname"]);
    let timeline = host.run(&format!("events --swarm --since 1 --until {} --format json", host.release.written)).ok();
    let parse = |line: &str| serde_json::from_str::<Value>(line).expect("JSON");
    let events: Vec<Value> = timeline.lines().map(parse).collect();
    for event in host.text("timeline.txt").lines().map(parse) {
        assert!(events.iter().any(|new| ["Action", "Actor", "time"].iter().all(|key| new[key] == event[key])), "{event}");
    }

    // Ports, of which 18120 wakes its service, and host names.
    await_port(bed, 18120);
    await_port(bed, 18121);
    for (name, fingerprint) in host.text("certificates.txt").lines().filter_map(|line| line.split_once(' ')) {
        let connect = format!("openssl s_client -connect {}:443 -servername {name}", bed.address(HOST));
        wait(&format!("the certificate of {name}"), || {
            let shown =
                Run::of(Command::new("sh").args(["-c", &format!("{connect} | openssl x509 -noout -fingerprint -sha256")]));
            that(shown.out.trim() == fingerprint, format!("{shown:?}"))
        });
    }

    // Tasks find the files of their volumes, also new tasks, and those of a service that had none.
    let read = format!("cat {}/rows", host.mount_point("db"));
    assert_eq!(host.exec("db", &read), rows(1000));
    let _ = host.run("service update --quiet --force --update-monitor 1ms db").ok();
    assert_eq!(host.exec("db", &read), rows(1000));
    let _ = host.run("service scale -d slots=2").ok();
    bed.await_running(HOST, "slots", 2);
    let _ = host.run("service rollback -d app").ok();
    bed.await_running(HOST, "app", 1);
}

#[test]
fn data_root_of_format_6_opens_completely() {
    let Some(host) = Released::start(FORMAT_6, "data-root.tar.xz") else { return };
    check_format_6(&host);
}

#[test]
fn data_root_of_format_11_opens_completely() {
    let Some(host) = Released::start(FORMAT_11, "data-root.tar.xz") else { return };
    check_format_6(&host);
    check_format_11(&host);
}

fn unlock(release: Release) -> Option<Released> {
    let host = Released::start(release, "data-root-locked.tar.xz")?;
    host.run("service ls").fails("unlock");
    let key = json!({"UnlockKey": host.text("unlock-key")});
    host.bed.api(HOST, "POST", "/swarm/unlock", Some(&key)).expect("unlocked");
    compare_objects(&host.bed, &host.expected);
    host.compare("/swarm", "swarm.json", &["AutoLockManagers"]);
    Some(host)
}

#[test]
fn locked_data_root_of_format_6_opens_with_its_key() {
    unlock(FORMAT_6);
}

#[test]
fn locked_data_root_of_format_11_opens_with_its_key() {
    let Some(host) = unlock(FORMAT_11) else { return };
    assert_eq!(host.exec("db", &format!("cat {}/rows", host.mount_point("db"))), rows(1000));
}

#[test]
fn locked_data_root_of_format_15_opens_with_its_key() {
    let Some(host) = unlock(FORMAT_15) else { return };
    assert_eq!(host.exec("db", "cat /d/rows"), rows(1000));
}

#[test]
fn standby_of_format_11_takes_over() {
    check_pair(FORMAT_11, 2, |_| {});
}

/// Starts `count` hosts with a standby between the first two. Runs `check`, then lets the standby take over.
pub(super) fn check_pair(release: Release, count: u8, check: impl FnOnce(&Testbed)) {
    if let Some(why) = missing() {
        return skip(why);
    }
    let bed = Testbed::bare(count, &[]);
    let hosts = &HOSTS[..usize::from(count)];
    unpack_hosts(&bed, &folder(release.commit).join("pair.tar.xz"), hosts);
    hosts.iter().rev().for_each(|host| bed.start_daemon(host));
    let run = |host: &str, line: &str| bed.skep(host, &line.split(' ').collect::<Vec<_>>());
    let rows_on = |host: &str, service: &str| {
        wait(&format!("{service} on {host}"), || {
            let task = bed.running(HOST, service).pop().ok_or_else(|| run(HOST, &format!("why {service}")).out)?;
            let read = run(host, &format!("exec {} cat /d/rows", task.container));
            that(read.code == 0, &read.err).map(|()| read.out.trim_end().to_owned())
        })
    };
    assert_eq!([rows_on("worker1", "db"), rows_on(HOST, "moved")], [rows(1000), rows(1000)]);
    check(&bed);

    // The backup on the other node.
    let (expected, restored) = (bed.scratch().join("expected"), bed.scratch().join("restored"));
    unpack(&folder(release.commit).join("expected.tar.xz"), &expected, &[]);
    let store = bed.host("worker1").data_root(&bed.playground.place).join("backups/moved");
    let (store, key) = (store.display(), expected.join("backup.key"));
    let _ = run("worker1", &format!("volume restore moved --to {} --from {store} --key {}", restored.display(), key.display()))
        .ok();
    assert_eq!(std::fs::read_to_string(restored.join("rows")).expect("restored").trim_end(), rows(1000));

    // A further row shows that the standby continues its copy.
    let task = bed.await_running(HOST, "db", 1).remove(0);
    let _ = bed.skep("worker1", &["exec", &task.container, "sh", "-c", "echo 1001 >> /d/rows"]).ok();
    let copies = bed.host(HOST).data_root(&bed.playground.place).join("volumes/.standby");
    wait("the next copy", || {
        let copies = std::fs::read_dir(&copies).into_iter().flatten().flatten();
        let mut texts = copies.filter_map(|copy| std::fs::read_to_string(copy.path().join("files/db/rows")).ok());
        let why = run(HOST, "why db").out;
        that(texts.any(|text| text.ends_with("1001\n")) && why.contains("its standby on manager is up to date"), why)
    });
    bed.power_off("worker1");
    assert_eq!(rows_on(HOST, "db"), rows(1000) + "\n1001");
}
