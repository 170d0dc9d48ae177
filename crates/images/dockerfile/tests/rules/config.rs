//! Instructions that change only the configuration of the image.

use std::collections::BTreeMap;

use skep_dockerfile::{BuildRequest, StepWork};

use super::{error, history, plan, plan_with, request};

fn words(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

#[test]
fn a_new_entrypoint_drops_the_command_of_the_base_image_only() {
    assert_eq!(plan("FROM a\n").config.cmd, ["sh"]);
    assert!(plan("FROM a\nENTRYPOINT [\"x\"]\n").config.cmd.is_empty());
    assert_eq!(plan("FROM a\nCMD [\"y\"]\nENTRYPOINT [\"x\"]\n").config.cmd, ["y"]);
    assert!(plan("FROM a AS b\nCMD [\"y\"]\nFROM b\nENTRYPOINT [\"x\"]\n").config.cmd.is_empty());
}

#[test]
fn the_last_command_counts() {
    let graph = plan("FROM a\nCMD one\nCMD two\nSHELL [\"bash\", \"-c\"]\nENTRYPOINT three\n");
    assert_eq!((graph.config.cmd, graph.config.entrypoint), (words("/bin/sh -c two"), words("bash -c three")));
    assert!(plan("FROM a\nCMD []\n").config.cmd.is_empty());
    assert!(plan("FROM a\nENTRYPOINT [\"x\"]\nENTRYPOINT []\n").config.entrypoint.is_empty());
}

#[test]
fn the_history_shows_instructions_like_docker() {
    let graph = plan(
        "FROM a\nCMD [\"a b\", \"c\"]\nLABEL a=1 b=\"2 3\"\nEXPOSE 81 80/udp\nVOLUME /a /b\nSHELL [\"x\", \"-c\"]\nUSER me\n\
         STOPSIGNAL 9\nMAINTAINER Me <m@x>\nHEALTHCHECK --interval=5s --retries=2 CMD curl x\nONBUILD RUN y\nWORKDIR /\n",
    );
    assert_eq!(
        history(&graph),
        [
            "CMD [\"a b\" \"c\"]",
            "LABEL a=1 b=2 3",
            "EXPOSE [81/tcp 80/udp]",
            "VOLUME [/a /b]",
            "SHELL [x -c]",
            "USER me",
            "STOPSIGNAL 9",
            "MAINTAINER Me <m@x>",
            "HEALTHCHECK {Test:[CMD-SHELL curl x] Interval:5s Timeout:0s StartPeriod:0s StartInterval:0s Retries:2}",
            "WORKDIR /",
        ]
    );
    assert_eq!((graph.author.as_str(), &graph.config.on_build[..]), ("Me <m@x>", &["RUN y".to_owned()][..]));
    assert_eq!(graph.steps.len(), 1);
}

#[test]
fn directories_are_relative_to_the_previous_one_and_belong_to_the_user() {
    let graph = plan("FROM a\nWORKDIR /a\nUSER me\nWORKDIR b/../c\n");
    assert_eq!(graph.config.working_dir, "/a/c");
    let made: Vec<&StepWork> = graph.steps[1..].iter().map(|step| &step.work).collect();
    let directory = |path: &str, owner: &str| StepWork::Directory { path: path.to_owned(), owner: owner.to_owned() };
    assert_eq!(made, [&directory("/a", ""), &directory("/a/c", "me")]);
}

#[test]
fn ports_may_be_ranges() {
    let ports = |text: &str| plan(&format!("FROM a\nEXPOSE {text}\n")).config.exposed_ports.into_keys().collect::<Vec<_>>();
    assert_eq!(ports("90-92"), ["90/tcp", "91/tcp", "92/tcp"]);
    assert_eq!(ports("80:90"), ["90/tcp"]);
}

#[test]
fn invalid_values_fail() {
    assert_eq!(error("FROM a\nSTOPSIGNAL NOPE\n"), "invalid signal: NOPE");
    assert_eq!(error("FROM a\nEXPOSE 99999\n"), "invalid containerPort: 99999");
    assert_eq!(error("FROM a\nVOLUME $none\n"), "VOLUME specified can not be an empty string");
}

#[test]
fn images_without_a_path_get_one() {
    let path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    assert_eq!(plan("FROM scratch\nENV a=1\n").config.env, [path, "a=1"]);
}

#[test]
fn labels_of_the_client_are_added_last() {
    let labels = BTreeMap::from([("a".to_owned(), "2".to_owned())]);
    assert_eq!(plan_with("FROM a\nLABEL a=1\n", &BuildRequest { labels, ..request() }).config.labels["a"], "2");
}
