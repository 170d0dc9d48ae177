//! Removing the hosts must restore the machine's previous state.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use skep_e2e::testbed::Testbed;
use skep_playground::swarm::down;

use crate::swarm::needs;

fn lines(text: &str) -> impl Iterator<Item = String> {
    text.lines().map(|l| l.trim().to_owned())
}

fn names(dir: &str) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|e| e.path().display().to_string()).collect()
}

/// Collects directories, deep enough for the cgroups of containers.
fn tree(dir: &Path, depth: u8, out: &mut Vec<String>) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|t| t.is_dir()) {
            out.push(entry.path().display().to_string());
            if depth > 0 {
                tree(&entry.path(), depth - 1, out);
            }
        }
    }
}

/// Returns what was added to the machine since `before`.
fn added(before: &BTreeSet<String>) -> BTreeSet<String> {
    look().difference(before).cloned().collect()
}

/// Lists everything on the machine that could belong to a playground: links, namespaces, mounts, cgroups, firewall
/// rules, processes and files.
fn look() -> BTreeSet<String> {
    let mut all = Vec::new();
    all.extend(names("/sys/class/net"));
    all.extend(names("/run/netns"));
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    // The first fields are numbers that change.
    all.extend(lines(&mounts).map(|l| l.split_whitespace().skip(3).take(2).collect::<Vec<_>>().join(" ")));
    tree(Path::new("/sys/fs/cgroup"), 2, &mut all);
    let rules = Command::new("nft").args(["-s", "list", "ruleset"]).output();
    all.extend(rules.iter().flat_map(|o| lines(&String::from_utf8_lossy(&o.stdout)).collect::<Vec<_>>()));
    for pid in names("/proc").iter().filter(|p| p.chars().all(|c| c.is_ascii_digit() || "/proc".contains(c))) {
        let words = std::fs::read(format!("{pid}/cmdline")).unwrap_or_default();
        let command = String::from_utf8_lossy(&words).replace('\0', " ");
        if command.contains("/skep-t") {
            all.push(format!("process {command}"));
        }
    }
    all.extend(names(&skep_e2e::data_dir().to_string_lossy()));
    let dirs = ["/run", "/var/lib"].into_iter().flat_map(names);
    all.extend(dirs.filter(|path| path.contains("/skep")));
    // The first `ip netns add` on a machine turns this directory into a mount, which stays.
    all.retain(|l| !l.ends_with(" /run/netns"));
    all.into_iter().collect()
}

#[test]
fn playground_down_restores_machine() {
    needs!();
    if !skep_e2e::is_isolated() {
        return;
    }
    let before = look();
    let bed = Testbed::swarm_with_defaults(3, 3);
    bed.load_demo("ws:1.0", "1.0");
    let m = |args: &str| bed.d("manager", args);
    let _ = m("network create -d overlay demo").ok();
    let _ = m("service create -d --name ws --replicas 6 --network demo -p 80:8000 ws:1.0").ok();
    bed.await_running("manager", "ws", 6);
    let _ = m("run -d --name alone -p 81:8000 ws:1.0").ok();
    // The hosts are in different states: running, without a daemon, without power.
    bed.kill_daemon("worker1");
    bed.power_off("worker2");
    let during = added(&before);
    assert!(during.iter().any(|l| l.starts_with("process ")), "the look at processes sees none: {during:?}");
    assert!(during.iter().any(|l| l.contains("/sys/fs/cgroup")), "the look at cgroups sees none: {during:?}");
    down(&bed.playground.place).expect("removed");
    let left = added(&before);
    assert!(left.is_empty(), "left behind: {left:#?}");
}

/// The first namespace that iproute2 creates turns /run/netns into a mount, which hides the files of existing hosts. These
/// files must also be removed.
#[test]
fn playground_down_removes_hidden_namespaces() {
    needs!();
    if !skep_e2e::is_isolated() {
        return;
    }
    let ip = |args: &[&str]| assert!(Command::new("ip").args(["netns"]).args(args).status().unwrap().success(), "{args:?}");
    let bed = Testbed::bare(1, &[]);
    let own = &format!("{}other", bed.playground.place.prefix);
    ip(&["add", own]);
    drop(bed);
    let left = names("/run/netns");
    ip(&["delete", own]);
    assert_eq!(left, [format!("/run/netns/{own}")]);
}
