//! Earlier releases: the data that they wrote, and swarms with the previous one. Each folder of `crates/dev/e2e/released` is named after a
//! commit, and has its data roots and the API's responses for their objects.

mod data;
mod format15;
mod format19;
mod long;
mod upgrade;

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use skep_e2e::released::folder;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, missing, that, wait, web};
use skep_testkit::skip;

const HOST: &str = "manager";
const HOSTS: [&str; 3] = [HOST, "worker1", "worker2"];

/// The data of a release.
#[derive(Clone, Copy)]
struct Release {
    commit: &'static str,
    /// A time shortly after they were written, in seconds since 1970. The daemon's clock starts here, so that previews, tokens and
    /// certificates never expire, and no job is due.
    written: u64,
}

const FORMAT_3: Release = Release { commit: "c32f792", written: 1_797_728_400 };
const FORMAT_6: Release = Release { commit: "b285c94", written: 1_797_807_600 };
const FORMAT_11: Release = Release { commit: "ef26a38", written: 1_798_282_800 };
const FORMAT_15: Release = Release { commit: "549df71", written: 1_798_506_000 };
const FORMAT_19: Release = Release { commit: "7901d73e", written: 1_799_152_860 };

impl Release {
    /// Starts a daemon at the time of the data. Returns `None` if this machine cannot do that.
    fn start_daemon(self, bed: &Testbed, host: &str) -> Option<()> {
        let now = std::time::UNIX_EPOCH.elapsed().expect("after 1970").as_secs();
        let started = bed.start_daemon_with_clock(host, (self.written.cast_signed() - now.cast_signed()) / 60);
        if started.is_none() {
            skip("needs libfaketime");
        }
        started
    }
}

/// Values that change over time, such as states and addresses of running containers.
const MOMENTARY: &[&str] = &[
    ".State",
    ".NetworkSettings",
    ".GraphDriver",
    ".Containers",
    ".Version",
    ".UpdatedAt",
    ".UpdateStatus",
    ".Description",
    ".RestartCount",
    ".ExecIDs",
    // The time of an image's last name, which this release did not record.
    ".Metadata",
];

/// Lists the values of `old` that `new` lacks or contradicts. Empty values of all kinds are equal.
fn lost(new: &Value, old: &Value, path: &str, out: &mut Vec<String>) {
    let is_empty = |v: &Value| match v {
        Value::Null | Value::Bool(false) => true,
        Value::Number(n) => n.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Bool(true) => false,
    };
    if MOMENTARY.contains(&path) || is_empty(new) && is_empty(old) {
        return;
    }
    match (new, old) {
        (Value::Object(now), Value::Object(fields)) => {
            for (name, value) in fields {
                lost(now.get(name).unwrap_or(&Value::Null), value, &format!("{path}.{name}"), out);
            }
        }
        (Value::Array(now), Value::Array(list)) if now.len() == list.len() => {
            now.iter().zip(list).enumerate().for_each(|(at, (new, old))| lost(new, old, &format!("{path}[{at}]"), out));
        }
        // Times have trailing zeros in some releases.
        (Value::String(new), Value::String(old)) if new.trim_end_matches(['0', 'Z']) == old.trim_end_matches(['0', 'Z']) => {}
        _ if new == old => {}
        _ => out.push(format!("{path}: {old} became {new}")),
    }
}

/// Stops the daemon of a host, and deletes its data root. Returns its path.
fn empty_data_root(bed: &Testbed, host: &str) -> PathBuf {
    let root = bed.host(host).data_root(&bed.playground.place);
    bed.stop_daemon(host);
    std::fs::remove_dir_all(&root).expect("removed");
    root
}

/// Unpacks an archive into a new directory.
fn unpack(archive: &Path, dir: &Path, options: &[&str]) {
    std::fs::create_dir_all(dir).expect("created");
    let mut tar = Command::new("tar");
    tar.args(["--xattrs", "--xattrs-include=*", "--numeric-owner", "-xpJf"]).arg(archive).arg("-C").arg(dir).args(options);
    let _ = Run::of(&mut tar).ok();
}

/// Replaces the data roots of hosts with those of a playground. Their daemons stay stopped.
fn unpack_hosts(bed: &Testbed, archive: &Path, hosts: &[&str]) {
    for (host, number) in hosts.iter().zip(11..) {
        unpack(archive, &empty_data_root(bed, host), &["--strip-components=2", &format!("./{host}")]);
        // The hosts know each other by their addresses in the playground.
        let namespace = format!("{}{host}", bed.playground.place.prefix);
        let address = format!("10.88.77.{number}/24");
        let _ = Run::of(Command::new("ip").args(["-n", &namespace, "address", "add", &address, "dev", "eth0"])).ok();
    }
}

/// Creates an empty directory in /var/lib that only this isolated test sees.
fn create_in_var_lib(dir: &str) {
    let overlay = "mkdir /run/upper /run/work && mount -t overlay -o lowerdir=/var/lib,upperdir=/run/upper,workdir=/run/work lib /var/lib";
    let _ = Run::of(Command::new("sh").args(["-c", overlay])).ok();
    let _ = Run::of(Command::new("mount").args(["-t", "tmpfs", "-o", "X-mount.mkdir", "tmpfs", dir])).ok();
}

/// Reads a file with responses, whose data root was /var/lib/x. The files of the host stay there.
fn read_moved(bed: &Testbed, file: &Path) -> Value {
    let root = bed.host(HOST).data_root(&bed.playground.place);
    let mut text = std::fs::read_to_string(file).expect("a file");
    for dir in ["containers", "image", "overlay", "volumes"] {
        text = text.replace(&format!("/var/lib/x/{dir}"), &root.join(dir).to_string_lossy());
    }
    serde_json::from_str(&text).expect("JSON")
}

/// Compares each object with the response that the earlier release gave. `expected` has a file for each kind.
fn compare_objects(bed: &Testbed, expected: &Path) {
    // Until then, the tables have the description of the earlier release.
    wait("the node to report", || {
        let node = bed.api(HOST, "GET", "/nodes", None)?[0].take();
        that(node["Status"]["State"] == "ready" && node["Description"]["Hostname"] == HOST, node)
    });
    let kinds = [
        ("container", "/containers/{}/json"),
        ("service", "/services/{}?insertDefaults=true"),
        ("secret", "/secrets/{}"),
        ("config", "/configs/{}"),
        ("network", "/networks/{}"),
        ("node", "/nodes/{}"),
        ("image", "/images/{}/json"),
        ("volume", "/volumes/{}"),
    ];
    let mut differences = Vec::new();
    for (kind, route) in kinds {
        let mut all = read_moved(bed, &expected.join(format!("{kind}.json")));
        for old in all.as_array_mut().expect("a list") {
            if old["Name"] == "fleet-net" {
                // Its only container does not start again.
                old["Peers"] = Value::Null;
            }
            let id = ["Id", "ID", "Name"].iter().find_map(|key| old[key].as_str()).expect("an ID");
            // The managers need a moment to elect a leader.
            let new = wait(&format!("{kind} {id}"), || bed.api(HOST, "GET", &route.replace("{}", id), None));
            let before = differences.len();
            lost(&new, old, "", &mut differences);
            differences[before..].iter_mut().for_each(|line| *line = format!("{kind} {id}{line}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn data_root_of_first_release_opens_completely() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let bed = Testbed::bare(1, &[]);
    unpack(&folder(FORMAT_3.commit).join("data-root.tar.xz"), &empty_data_root(&bed, HOST), &[]);
    let Some(()) = FORMAT_3.start_daemon(&bed, HOST) else { return };
    compare_objects(&bed, &folder(FORMAT_3.commit));

    // Older releases stored the history of stacks in configs.
    let history = bed.skep(HOST, &["stack", "history", "--format", "{{.Deploy}}={{.Changed}}", "shop"]);
    assert_eq!(history.ok(), "1=shop_cache");

    // Everything runs again.
    bed.await_running(HOST, "web", 2);
    bed.await_running(HOST, "shop_cache", 1);
    bed.await_running(HOST, "agent", 1);
    for port in [18080, 18090] {
        wait(&format!("port {port}"), || {
            let answer = web::exchange(&bed.address(HOST), port, b"GET / HTTP/1.0\r\n\r\n", |_| false)?;
            that(answer.starts_with("HTTP/1."), answer)
        });
    }
    assert_eq!(
        bed.d(HOST, "logs ended").ok(),
        std::fs::read_to_string(folder(FORMAT_3.commit).join("ended.log")).expect("a log").trim_end()
    );
}
