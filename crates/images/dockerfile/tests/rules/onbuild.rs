//! `ONBUILD`: instructions that an image has for builds on top of it.

use skep_dockerfile::RunConfig;

use super::{history, image, names, plan, plan_on, request};

fn with(triggers: &[&str]) -> RunConfig {
    RunConfig { on_build: triggers.iter().map(|text| (*text).to_owned()).collect(), ..image() }
}

#[test]
fn triggers_run_after_from_and_only_once() {
    let graph = plan_on("FROM a\nRUN own\n", &request(), &with(&["RUN first", "ENV x=1", "COPY . /src"])).expect("plans");
    assert_eq!(
        names(&graph),
        ["[1/4] FROM docker.io/library/a:latest", "[2/4] ONBUILD RUN first", "[3/4] ONBUILD COPY . /src", "[4/4] RUN own",]
    );
    assert!(graph.config.on_build.is_empty());
    assert_eq!((history(&graph)[1], graph.steps[1].lines), ("ENV x=1", Some((1, 1))));
}

#[test]
fn triggers_of_a_stage_run_in_the_next_one_only() {
    let graph = plan("FROM a AS one\nONBUILD RUN x\nRUN 1\nFROM one AS two\nFROM two\nRUN 3\n");
    assert_eq!(names(&graph)[1..], ["[one 2/2] RUN 1", "[two 1/1] ONBUILD RUN x", "[stage-2 1/1] RUN 3"]);
}

#[test]
fn triggers_copy_from_stages_and_images_of_the_child() {
    let triggers = with(&["COPY --from=files /x /", "COPY --from=tool /y /"]);
    let graph = plan_on("FROM a AS files\nFROM b\n", &request(), &triggers);
    // The triggers also belong to the stage `files`, which cannot copy from itself.
    assert_eq!(graph.expect_err("circular").message, "circular dependency detected on stage: files");
    let graph = plan_on("FROM scratch AS files\nFROM b\n", &request(), &triggers).expect("plans");
    assert!(names(&graph).contains(&"FROM docker.io/library/tool:latest"));
}

#[test]
fn invalid_triggers_name_the_from_line() {
    let fault = plan_on("# x\nFROM a\n", &request(), &with(&["BOGUS x"])).expect_err("invalid");
    assert_eq!((fault.message.as_str(), fault.lines), ("unknown instruction: BOGUS", Some((2, 2))));
    assert!(plan_on("FROM a\n", &request(), &with(&["RUN x"; 1001])).expect_err("too many").message.contains("more than 1000"));
}
