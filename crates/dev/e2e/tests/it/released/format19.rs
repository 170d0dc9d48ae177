//! The swarm of version 0.3.0: three managers that have lost power, with encrypted traffic, standbys, and backups of all stacks.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use skep_e2e::released::folder;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, is_isolated, missing, that, wait, web};
use skep_testkit::skip;

use super::data::rows;
use super::{FORMAT_19, HOST, HOSTS, create_in_var_lib, lost, unpack, unpack_hosts};

/// The swarm expects its projects and its target of backups here.
const PLAYGROUND: &str = "/var/lib/skep-playground";
/// Tasks with a standby and backups, each with the number of rows in its volume.
const PROTECTED: [(&str, u32); 10] = [
    ("shop_db.1", 1000),
    ("shop_app.1", 200),
    ("shop_worker.1", 200),
    ("shop_queue.1", 401),
    ("shop_queue.2", 402),
    ("wiki_files.1", 300),
    ("tuned_hourly.1", 510),
    ("tuned_fast.1", 540),
    ("tuned_restored.1", 550),
    ("moving_db.1", 600),
];
/// Tasks whose volumes have no backup of their files.
const OTHERS: [(&str, u32); 4] = [("tuned_off.1", 520), ("tuned_dumped.1", 530), ("classic_db.1", 700), ("shop-pr-1_db.1", 50)];

/// Three hosts beside the target of the released swarm.
struct Hosts {
    bed: Testbed,
    expected: PathBuf,
}

impl Hosts {
    fn start() -> Option<Self> {
        if let Some(why) = missing() {
            skip(why);
            return None;
        }
        if !is_isolated() {
            return None;
        }
        create_in_var_lib(PLAYGROUND);
        unpack(&folder(FORMAT_19.commit).join("target.tar.xz"), Path::new(PLAYGROUND), &[]);
        let bed = Testbed::bare(3, &[]);
        let expected = bed.scratch().join("expected");
        unpack(&folder(FORMAT_19.commit).join("expected.tar.xz"), &expected, &[]);
        Some(Self { bed, expected })
    }

    fn text(&self, file: &str) -> String {
        std::fs::read_to_string(self.expected.join(file)).expect("a file").trim_end().to_owned()
    }

    /// Repeats a line of the shell until it succeeds, and returns its output.
    fn soon(&self, line: &str) -> String {
        wait(line, || {
            let run = self.bed.sh(HOST, line);
            that(run.code == 0, format!("{run:?}")).map(|()| run.out.trim_end().to_owned())
        })
    }

    /// Checks the first rows that each task shows: a task must never start with other files.
    fn has_rows(&self, tasks: &[(&str, u32)]) {
        for (task, count) in tasks {
            assert_eq!(self.soon(&format!("skep service exec {task} cat /d/rows")), rows(*count), "{task}");
        }
    }

    /// Waits until each host serves a version of the stack `shop`.
    fn serves(&self, version: &str) {
        for host in HOSTS {
            wait(&format!("the shop on {host}"), || {
                let page = web::get(&self.bed.address(host), 18201)?;
                that(page.trim() == version, page)
            });
        }
        self.bed.await_text(HOST, "skep service exec shop_web.1 cat /run/secrets/password", &format!("password {version}"));
    }

    /// Waits until exactly the volumes that had a standby have a current one.
    fn await_standbys(&self) {
        let answers = self.text("answers.txt");
        let had: Vec<(&str, &str)> = answers.lines().filter_map(|line| line.split_once(" standby=")).collect();
        assert_eq!(had.len(), 11);
        wait("the standbys", || {
            let list = self.bed.sh(HOST, "skep volume ls --swarm --format '{{.Name}} {{.Status}}'").out;
            let has = |volume: &str| list.lines().any(|line| line.starts_with(&format!("{volume} standby, from")));
            that(had.iter().all(|(volume, rest)| has(volume) == rest.starts_with("true")), &list)
        });
    }

    /// Returns a file of a volume's newest backup, with only the target and the key.
    fn backed_up(&self, volume: &str, file: &str) -> String {
        let from = format!("--from {PLAYGROUND}/target --key expected/skep-recovery.key");
        self.bed.sh(HOST, &format!("skep volume restore {volume} --to {volume} {from} >&2 && cat {volume}/{file}")).ok()
    }
}

fn directory_of_wiki() -> String {
    std::fs::read_to_string(format!("{PLAYGROUND}/projects/wiki/data/rows")).expect("the rows").trim_end().to_owned()
}

/// Compares the services, deploys, keys and images with the answers of the release.
fn check_objects(hosts: &Hosts) {
    let services: Vec<Value> = serde_json::from_str(&hosts.text("service.json")).expect("JSON");
    for mut old in services {
        let route = format!("/services/{}", old["ID"].as_str().expect("an ID"));
        let mut new = wait(&route, || hosts.bed.api(HOST, "GET", &route, None));
        // The options of `skep protect` have left the spec, together with their list.
        old["Spec"]["Labels"].as_object_mut().map(|labels| labels.remove("com.skep.protect"));
        for (label, value) in new["Protection"]["Labels"].as_object().cloned().unwrap_or_default() {
            new["Spec"]["Labels"][label] = value;
        }
        let mut differences = Vec::new();
        lost(&new["Spec"], &old["Spec"], "", &mut differences);
        assert!(differences.is_empty(), "{}: {differences:#?}", old["Spec"]["Name"]);
    }
    let answers = hosts.text("answers.txt");
    for (kind, line) in [
        ("deploy ", "skep stack history shop --format 'deploy {{.Deploy}} {{.ID}} {{.State}}'"),
        ("key ", "skep stack key ls --format 'key {{.ID}} {{.Stack}} {{.Fingerprint}}'"),
        ("image ", "skep image ls --swarm --format 'image {{.Name}} {{.Digest}}' | grep both-app | sort"),
    ] {
        let expected: Vec<&str> = answers.lines().filter(|line| line.starts_with(kind)).collect();
        assert_eq!(hosts.soon(line), expected.join("\n"));
    }
    assert_eq!(hosts.soon("skep preview ls --format '{{.Name}}'"), "shop-pr-1");
}

fn check_restores(hosts: &Hosts) {
    assert_eq!(hosts.backed_up("gone_data", "rows"), rows(900));
    assert_eq!(hosts.backed_up("shop-queue-3", "rows"), rows(403));
    assert_eq!(hosts.backed_up("tuned_dumped.dump", "dump"), rows(530));
    let _ = hosts.bed.sh(HOST, "skep service exec shop_db.1 sh -c 'echo mistake >/d/rows'").ok();
    let _ = hosts.bed.sh(HOST, "skep volume restore --yes --at $(date -u -d @$(cat expected/time) +%FT%TZ) shop_db").ok();
    let _ = hosts.bed.sh(HOST, "skep volume restore --yes --kept $(cat expected/kept) tuned_restored").ok();
    hosts.has_rows(&[("shop_db.1", 1000), ("tuned_restored.1", 555)]);
}

fn check_deploys(hosts: &Hosts) {
    let _ = hosts.bed.sh(HOST, &format!("skep stack start stopped && cd {PLAYGROUND}/projects/gone && skep up")).ok();
    let _ = hosts.bed.sh(HOST, "skep stack rollback --wait --yes shop 1").ok();
    hosts.serves("one");
    hosts.has_rows(&[("stopped_db.1", 800), ("gone_db.1", 900), ("shop_queue.3", 403)]);
}

#[test]
fn swarm_of_format_19_opens_completely() {
    let Some(hosts) = Hosts::start() else { return };
    let archive = folder(FORMAT_19.commit).join("swarm.tar.xz");
    unpack_hosts(&hosts.bed, &archive, &HOSTS);
    // A directory of a project is recognised by its inode, which only the image of its file system keeps.
    unpack(&archive, Path::new(PLAYGROUND), &["./projects.img"]);
    let mount = ["-o", "loop,X-mount.mkdir", "projects.img", "projects"];
    let _ = Run::of(Command::new("mount").args(mount).current_dir(PLAYGROUND)).ok();
    for host in HOSTS {
        let Some(()) = FORMAT_19.start_daemon(&hosts.bed, host) else { return };
    }

    hosts.has_rows(&PROTECTED);
    hosts.has_rows(&OTHERS);
    assert_eq!(directory_of_wiki(), rows(300));
    hosts.serves("three");
    check_objects(&hosts);
    hosts.await_standbys();
    check_restores(&hosts);
    check_deploys(&hosts);

    // A new backup joins the former ones.
    hosts.soon("skep service exec shop_app.1 sh -c 'seq 207 >/d/rows' && skep volume backup shop_shared");
    assert_eq!(hosts.backed_up("shop_shared", "rows"), rows(207));

    hosts.bed.await_text(HOST, "skep why tuned_hourly", "its standby on worker2 is up to date");
    hosts.bed.power_off("worker1");
    hosts.bed.await_text(HOST, "skep why tuned_hourly", "moved to its standby worker2");
    hosts.has_rows(&[("tuned_hourly.1", 510)]);
}

#[test]
fn swarm_of_format_19_is_recovered_from_its_target() {
    let Some(hosts) = Hosts::start() else { return };
    hosts.bed.form(3);
    // The exit code also reports the volumes without a backup.
    println!("{:?}", hosts.bed.sh(HOST, "skep recover --key expected/skep-recovery.key --replace --yes"));
    hosts.has_rows(&PROTECTED);
    assert_eq!(directory_of_wiki(), rows(300));
    hosts.serves("three");
    hosts.bed.await_running(HOST, "both_app", 1);
    hosts.bed.sh(HOST, "skep service exec tuned_dumped true").fails("no task of service tuned_dumped runs");
    let _ = hosts.bed.sh(HOST, "skep stack start stopped && skep stack start tuned").ok();
    hosts.has_rows(&[("stopped_db.1", 800)]);
    hosts.await_standbys();
}
