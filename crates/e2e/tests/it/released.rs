//! Data that earlier releases wrote. Each folder of `tests/released` is named after the commit that wrote it, and has a data root
//! and the API's responses for its objects.

mod databases;
mod images;
mod previous;
mod upgrade;

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use skep_e2e::released::folder;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, missing, that, wait, web};
use skep_testkit::skip;

const HOST: &str = "manager";
/// The first release.
const FIRST: &str = "c32f792";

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

/// Compares each object with the response that the earlier release gave. `expected` has a file for each kind.
fn compare_objects(bed: &Testbed, expected: &Path) {
    let root = bed.host(HOST).data_root(&bed.playground.place);
    // The data root was moved from /var/lib/x.
    let moved = |text: String| text.replace("/var/lib/x/", &format!("{}/", root.display()));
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
        let text = std::fs::read_to_string(expected.join(format!("{kind}.json"))).expect("a file");
        let all: Vec<Value> = serde_json::from_str(&moved(text)).expect("JSON");
        for old in &all {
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
    unpack(&folder(FIRST).join("data-root.tar.xz"), &empty_data_root(&bed, HOST), &[]);
    bed.start_daemon(HOST);
    compare_objects(&bed, &folder(FIRST));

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
        std::fs::read_to_string(folder(FIRST).join("ended.log")).expect("a log").trim_end()
    );
}
