//! A project has the same files, host names, images and starts over time as under Docker Compose, unless `skep up` has asked a question.

use std::collections::BTreeMap;

use skep_testkit::{images, skip};

use super::super::mirror::{self, HUB};
use super::{LAPTOP, REGISTRY, SINGLE, SWARM, Testbed, must, start, start_daemon};

const LIVES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/docs/oracle/lives.sh");
/// The places from which a project is deployed, with their hosts. The first one is the reference.
const SIDES: [(&str, &str); 4] = [("compose", SINGLE), ("server", SWARM[0]), ("laptop", LAPTOP), ("pipeline", LAPTOP)];
/// The lives that cannot continue as under Compose. No other one may need a question.
const WITH_QUESTION: [&str; 7] = [
    "server-down-and-moved-tag",
    "laptop-down-and-moved-tag",
    "laptop-down-and-up",
    "laptop-edited-uploads",
    "pipeline-down-and-moved-tag",
    "pipeline-down-and-up",
    "pipeline-edited-uploads",
];

/// Starts the registry with two versions of the program.
fn publish(bed: &mut Testbed) -> Option<()> {
    mirror::start(bed, &[])?;
    for version in ["1", "2"] {
        let image = images::busybox()?.file("/program", include_str!("program.sh"), 0o755);
        let name = format!("localhost:5000/life:{version}");
        let archive = images::archive(&image.file("/version", version, 0o644), &name);
        std::fs::write(bed.dir.join("life.tar"), archive).expect("written");
        must(bed, HUB, &format!("skep load -i $DIR/life.tar && skep push {name}"));
    }
    Some(())
}

fn in_each_life(bed: &mut Testbed, function: &str) {
    for (side, host) in SIDES {
        must(bed, host, &format!("REGISTRY={REGISTRY}; . {LIVES} && each {side} {function}"));
    }
}

fn cut_power(bed: &mut Testbed) {
    // The manager is the first to go and the last to return, so that it moves no task.
    let hosts = || SWARM.into_iter().chain([SINGLE]);
    hosts().for_each(|host| bed.power_off(host));
    for host in hosts().rev() {
        must(bed, host, "ip link set eth0 up && ip route add default via 192.0.2.1");
        start_daemon(bed, host);
    }
}

/// Returns what each life of a side has seen, by the name of the life.
fn seen(bed: &Testbed, (side, host): (&str, &str)) -> BTreeMap<String, String> {
    let files = std::fs::read_dir(bed.dir.join(host).join("lib/lives")).expect("the lives have run");
    let read = |file: std::fs::DirEntry| {
        let life = file.file_name().to_str()?.strip_prefix(side)?.strip_prefix('-')?.strip_suffix(".seen")?.to_owned();
        Some((life, std::fs::read_to_string(file.path()).expect("read")))
    };
    files.flatten().filter_map(read).collect()
}

mod long {
    use super::*;

    #[test]
    fn no_life_differs_from_compose_without_a_question() {
        if let Some(why) = skep_e2e::missing() {
            return skip(why);
        }
        let bed = &mut Testbed::new("docs/compose.md", 5);
        if start(bed).and_then(|()| publish(bed)).is_none() {
            return skip("needs busybox, docker-registry, and the clients that `cargo xtask test` unpacks");
        }
        in_each_life(bed, "begin");
        cut_power(bed);
        in_each_life(bed, "look");

        let expected = seen(bed, SIDES[0]);
        assert_eq!(expected.len(), 11);
        assert!(expected["crash-loop"].ends_with("starts 7, in this layer 7 with 1 host names, files\n"), "{expected:#?}");
        let (mut asked, mut differences) = (Vec::new(), String::new());
        for side in &SIDES[1..] {
            let found = seen(bed, *side);
            for (life, under_compose) in &expected {
                let (name, found) = (format!("{}-{life}", side.0), &found[life]);
                let is_same = match found.split_once("question\n") {
                    Some((before, _)) => {
                        asked.push(name.clone());
                        under_compose.starts_with(before)
                    }
                    None => found == under_compose,
                };
                if !is_same {
                    differences += &format!("== {name}\nCompose:\n{under_compose}Skep:\n{found}");
                }
            }
        }
        assert!(differences.is_empty(), "{differences}asked: {asked:?}");
        assert_eq!(asked, WITH_QUESTION);
    }
}
