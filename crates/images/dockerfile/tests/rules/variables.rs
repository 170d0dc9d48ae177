//! Variables: `ENV`, `ARG` and predefined arguments.

use super::{error, history, last_copy, last_run, names, plan, plan_with, with_args};

#[test]
fn an_instruction_sees_the_values_from_before_it() {
    let graph = plan("FROM a\nENV abc=hello\nENV abc=bye def=$abc\nENV ghi=$abc\nENV a b  c\n");
    assert_eq!(graph.config.env[2..], ["abc=bye", "def=hello", "ghi=bye", "a=b  c"]);
    assert_eq!(history(&graph)[1], "ENV abc=bye def=hello");
}

#[test]
fn arguments_are_variables_of_the_build_only() {
    let text = "FROM a\nARG A B=2 C=$B\nRUN x\nENV B=3\nRUN y\nARG B=4\nRUN z\n";
    let graph = plan_with(text, &with_args(&[("C", "given"), ("OTHER", "x")]));
    assert_eq!(graph.config.env, ["PATH=/bin", "BASE=1", "B=3"]);
    let runs: Vec<&[String]> = graph.steps.iter().filter_map(super::as_run).map(|run| &run.env[2..]).collect();
    assert_eq!(runs, [["B=2", "C=given"], ["B=3", "C=given"], ["B=4", "C=given"]]);
    assert_eq!(
        history(&graph),
        [
            "ARG A B=2 C=given",
            "RUN |3 A= B=2 C=given /bin/sh -c x # buildkit",
            "ENV B=3",
            "RUN |3 A= B=3 C=given /bin/sh -c y # buildkit",
            "ARG B=4",
            "RUN |3 A= B=4 C=given /bin/sh -c z # buildkit",
        ]
    );
}

#[test]
fn arguments_before_the_first_stage_are_for_from_only() {
    let text = "ARG V=1 W=w$V\nFROM a:$V AS x\nRUN x\nARG V W\nRUN y\n";
    let graph = plan(text);
    assert_eq!(names(&graph)[0], "[x 1/3] FROM docker.io/library/a:1".replace("[x ", "["));
    let runs: Vec<&[String]> = graph.steps.iter().filter_map(super::as_run).map(|run| &run.env[2..]).collect();
    assert_eq!(runs, [&[][..], &["V=1".to_owned(), "W=w1".to_owned()][..]]);
    assert!(names(&plan_with(text, &with_args(&[("V", "2")])))[0].ends_with("a:2"));
}

#[test]
fn proxies_need_no_declaration() {
    let graph = plan_with("FROM a\nRUN x\n", &with_args(&[("http_proxy", "p"), ("NO_PROXY", "n")]));
    assert_eq!(last_run(&graph).env[2..], ["NO_PROXY=n", "no_proxy=n", "HTTP_PROXY=p", "http_proxy=p"]);
    assert_eq!(history(&graph), ["RUN /bin/sh -c x # buildkit"]);
}

#[test]
fn some_arguments_are_settings() {
    let args = [("BUILDKIT_SANDBOX_HOSTNAME", "h"), ("BUILDKIT_CACHE_MOUNT_NS", "n"), ("SOURCE_DATE_EPOCH", "5")];
    let graph = plan_with("FROM a\nRUN --mount=type=cache,id=c,target=/c x\n", &with_args(&args));
    assert_eq!((last_run(&graph).hostname.as_str(), graph.epoch), ("h", Some(5)));
    assert!(format!("{:?}", last_run(&graph).mounts).contains("\"n/c\""));
    assert_eq!(last_run(&graph).env.len(), 2);
    assert_eq!(last_run(&plan("FROM a\nRUN x\n")).hostname, "buildkitsandbox");
}

#[test]
fn variables_are_expanded_where_docker_does() {
    let graph = plan(
        "FROM a\nENV D=d U=u P=80 S=SIGINT\nADD --chown=$U $D/x /$D/\nEXPOSE $P ${P}81/udp\nLABEL l=$D \"$D\"='$D'\n\
         STOPSIGNAL $S\nUSER $U\nVOLUME /$D\nWORKDIR /$D\nCMD [\"$D\"]\nENTRYPOINT $D\nRUN echo $D\n",
    );
    let copy = last_copy(&graph);
    assert_eq!((copy.owner.as_str(), copy.target.as_str()), ("u", "/d/"));
    assert!(format!("{:?}", copy.sources).contains("\"d/x\""));
    let config = &graph.config;
    assert_eq!(config.exposed_ports.keys().collect::<Vec<_>>(), ["80/tcp", "8081/udp"]);
    assert_eq!((config.labels["l"].as_str(), config.labels["d"].as_str()), ("d", "$D"));
    assert_eq!([&config.stop_signal, &config.user, &config.working_dir], ["SIGINT", "u", "/d"]);
    assert!(config.volumes.contains_key("/d"));
    assert_eq!((&config.cmd[..], &config.entrypoint[2..]), (&["$D".to_owned()][..], &["$D".to_owned()][..]));
    assert_eq!(last_run(&graph).args[2], "echo $D");
}

#[test]
fn names_of_steps_show_known_values() {
    let graph = plan("FROM a\nENV V=1\nRUN echo \"$V\" $OTHER\n");
    assert_eq!(names(&graph)[1], "[2/2] RUN echo \"1\" $OTHER");
}

#[test]
fn invalid_substitutions_fail() {
    assert!(error("FROM a\nENV x=${a^}\n").ends_with("unsupported modifier (^) in substitution"));
    assert!(error("FROM a\nWORKDIR ${a:?is missing}\n").ends_with("a: is missing"));
}
