//! Stages: names, targets, platforms, additional contexts.

use std::collections::BTreeMap;

use skep_dockerfile::{BaseImage, BuildRequest, CopySource, FileSource, NamedContext, RunConfig, StepWork, parse};

use super::{error, error_with, image, last_copy, last_run, linux, names, plan, plan_on, plan_with, request, with_args};

fn target(name: &str) -> BuildRequest {
    BuildRequest { target: name.to_owned(), ..request() }
}

#[test]
fn example_in_the_documentation_is_the_graph_of_its_dockerfile() {
    let dockerfile = "FROM golang AS build\nCOPY . /src\nRUN make -C /src\nFROM alpine\nCOPY --from=build /src/app /app\n";
    let steps = plan(dockerfile).steps;
    let steps = steps.iter().enumerate().map(|(index, step)| format!("{index}  {:<50} {:?}", step.name, step.inputs));
    let example: String =
        dockerfile.lines().map(str::to_owned).chain([String::new()]).chain(steps).collect::<Vec<_>>().join("\n");
    let example: String = example.lines().map(|line| format!("{}\n", format!("//! {line}").trim_end())).collect();
    assert!(include_str!("../../src/lib.rs").contains(&example), "the example must be:\n{example}");
}

#[test]
fn empty_files_are_rejected() {
    assert_eq!(parse(b"").expect_err("empty").message, "the Dockerfile cannot be empty");
    assert_eq!(parse(b"# x\n").expect_err("comment").message, "file with no instructions");
    assert_eq!(parse(b"RUN x\n").expect_err("no stage").message, "no build stage in current context");
    assert_eq!(parse(b"ARG x\n").expect_err("no stage").message, "dockerfile contains no stages to build");
}

#[test]
fn errors_name_their_line() {
    let fault = parse(b"FROM a\nBOGUS \\\n x\n").expect_err("unknown instruction");
    assert_eq!(fault.message, "dockerfile parse error on line 2: unknown instruction: BOGUS");
    assert_eq!(fault.lines, Some((2, 3)));
    assert_eq!(plan_on("FROM a\nENV x=${\n", &request(), &image()).expect_err("substitution").lines, Some((2, 2)));
}

#[test]
fn stages_that_the_target_does_not_need_are_left_out() {
    let text = "FROM a AS one\nRUN 1\nFROM b AS Two\nRUN 2\nFROM c\nCOPY --from=ONE /x /\n";
    let graph = plan(text);
    assert_eq!(
        names(&graph),
        [
            "[one 1/2] FROM docker.io/library/a:latest",
            "[one 2/2] RUN 1",
            "[stage-2 1/2] FROM docker.io/library/c:latest",
            "[stage-2 2/2] COPY --from=ONE /x /",
        ]
    );
    assert_eq!((graph.result, &graph.steps[3].inputs[..]), (3, &[2, 1][..]));
    assert_eq!(names(&plan_with(text, &target("two"))).len(), 2);
    assert_eq!(names(&plan_with(text, &target("0"))).len(), 2);
    assert_eq!(error_with(text, &target("tow")), "target stage \"tow\" could not be found (did you mean two?)");
}

#[test]
fn a_stage_continues_the_files_and_settings_of_another() {
    let graph = plan("FROM a AS base\nARG V=1\nENV E=2\nWORKDIR /w\nFROM base\nRUN x\n");
    assert_eq!(names(&graph).last(), Some(&"[stage-1 1/1] RUN x"));
    assert_eq!(last_run(&graph).env, ["PATH=/bin", "BASE=1", "V=1", "E=2"]);
    assert_eq!((last_run(&graph).directory.as_str(), graph.config.env.len()), ("/w", 3));
    assert_eq!(graph.history.len(), 4);
}

#[test]
fn a_stage_hides_an_image_of_the_same_name() {
    let graph = plan("FROM alpine AS debian\nFROM debian\nCOPY --from=debian /a /b\n");
    assert_eq!(graph.steps.len(), 2);
}

#[test]
fn stages_use_only_earlier_ones() {
    let text = "FROM a AS a1\nCOPY --from=later / /\nFROM a AS later\nFROM a1\n";
    assert_eq!(error(text), "cannot copy from stage \"later\", it needs to be defined before current stage \"a1\"");
    assert_eq!(error("FROM a AS x\nCOPY --from=x / /\n"), "circular dependency detected on stage: x");
    assert_eq!(error("FROM a\nCOPY --from=7 / /\n"), "invalid stage index 7");
    assert!(error("ARG S=a\nFROM a\nCOPY --from=$S / /\n").starts_with("variable expansion is not supported for --from"));
}

#[test]
fn images_are_needed_for_stages_copies_and_mounts() {
    let file = parse(b"FROM a\nFROM b:1\nCOPY --from=c / /\nRUN --mount=from=d,target=/d x\nFROM scratch\n").expect("parses");
    let needed = |target: &str| {
        let found = file.bases(&BuildRequest { target: target.to_owned(), ..request() }, &BTreeMap::new()).expect("resolves");
        found.into_iter().map(|needed| (needed.base.reference, needed.lines.0)).collect::<Vec<_>>()
    };
    assert_eq!(needed("1"), [("b:1".to_owned(), 2), ("c".to_owned(), 3), ("d".to_owned(), 4)]);
    assert!(needed("").is_empty());
    assert!(file.plan(&BuildRequest { target: "0".to_owned(), ..request() }, &BTreeMap::new()).is_err());
}

#[test]
fn platforms_can_be_chosen_for_each_stage() {
    let text = "FROM --platform=$BUILDPLATFORM go AS build\nARG TARGETARCH TARGETPLATFORM TARGETSTAGE BUILDOS\nRUN x\n\
                FROM scratch AS final\nCOPY --from=build /x /\n";
    let graph = plan_with(text, &BuildRequest { platform: Some(linux("arm64")), ..request() });
    assert!(matches!(&graph.steps[0].work, StepWork::Image(base) if base.platform == linux("amd64")));
    assert_eq!(
        last_run(&graph).env[2..],
        ["TARGETARCH=arm64", "TARGETPLATFORM=linux/arm64", "TARGETSTAGE=final", "BUILDOS=linux"]
    );
    assert_eq!(graph.platform, linux("arm64"));
    assert_eq!(plan("FROM --platform=linux/arm64 a\n").platform, linux("arm64"));
    let why = "failed to parse platform x/y/z/0: \"x/y/z/0\": unknown operating system or architecture";
    assert_eq!(error("FROM --platform=x/y/z/0 a\n"), why);
    assert_eq!(error("FROM --platform=$NONE a\n"), "empty platform value from expression $NONE");
}

#[test]
fn an_image_for_another_platform_keeps_it() {
    let file = parse(b"FROM a\n").expect("parses");
    let base = file.bases(&request(), &BTreeMap::new()).expect("resolves").remove(0).base;
    let known = BTreeMap::from([(base, BaseImage { platform: linux("arm64"), ..BaseImage::default() })]);
    let graph = file.plan(&request(), &known).expect("plans");
    assert_eq!((graph.platform, graph.warnings[0].rule), (linux("arm64"), "InvalidBaseImagePlatform"));
}

#[test]
fn invalid_names_of_images_are_rejected() {
    assert_eq!(error("FROM ${NONE}\n"), "base name (${NONE}) should not be blank");
    assert!(error("FROM Busybox\n").starts_with("failed to parse stage name \"Busybox\": invalid reference format"));
}

#[test]
fn additional_contexts_replace_images_and_stages() {
    let with = |name: &str, context: NamedContext| BuildRequest {
        contexts: BTreeMap::from([(name.to_owned(), context)]),
        ..request()
    };
    let graph = plan_with("FROM alpine:latest\n", &with("alpine", NamedContext::Image("debian:12".to_owned())));
    assert_eq!(names(&graph), ["[1/1] FROM docker.io/library/debian:12"]);
    let graph =
        plan_with("FROM a AS one\nRUN x\nFROM b\nCOPY --from=one /x /\n", &with("one", NamedContext::Local("dir".to_owned())));
    assert_eq!(graph.steps.len(), 2, "the stage is not built");
    let files = |name: &str, pattern: &str| CopySource::Files {
        from: FileSource::Context(name.to_owned()),
        pattern: pattern.to_owned(),
    };
    assert_eq!(last_copy(&graph).sources, [files("dir", "/x")]);
    let graph = plan_with("FROM files\n", &with("files", NamedContext::Local("dir".to_owned())));
    assert_eq!((last_copy(&graph).sources.clone(), last_copy(&graph).target.as_str()), (vec![files("dir", "/")], "/"));
    let config = RunConfig { user: "me".to_owned(), ..RunConfig::default() };
    let image = Box::new(BaseImage { config, ..BaseImage::default() });
    let graph = plan_with("FROM base\n", &with("base", NamedContext::Build { id: "7".to_owned(), image }));
    assert_eq!((&graph.steps[0].work, graph.config.user.as_str()), (&StepWork::Build("7".to_owned()), "me"));
}

#[test]
fn other_syntaxes_are_rejected() {
    for syntax in ["docker/dockerfile:1", "docker.io/docker/dockerfile:1.7-labs", "docker/dockerfile-upstream:master"] {
        assert_eq!(plan(&format!("# syntax={syntax}\nFROM scratch\n")).steps.len(), 1);
    }
    let fault = plan_on("# syntax=me/other:1\nFROM a\n", &request(), &image()).expect_err("unsupported");
    assert!(fault.message.starts_with("unsupported syntax \"me/other:1\"") && fault.lines == Some((1, 1)), "{fault}");
    assert!(error_with("FROM a\n", &with_args(&[("BUILDKIT_SYNTAX", "me/other:1")])).contains("me/other:1"));
}

#[test]
fn large_builds_are_limited() {
    let value = "x".repeat(500_000);
    let text = format!("FROM a\nENV V={value}\n{}", "RUN x\n".repeat(1000));
    assert!(error(&text).contains("the steps are too large"));
}

#[test]
fn sketches_need_no_images() {
    let text =
        b"FROM a AS x\nRUN --mount=from=m,target=/m y\nFROM unused\nFROM b:1\nCOPY --from=x / /\nCOPY --from=c d /\nCOPY e /\n";
    let graph = parse(text).expect("parses").sketch(&request(), &BTreeMap::new()).expect("valid");
    let images =
        graph.steps.iter().filter_map(|step| if let StepWork::Image(base) = &step.work { Some(&base.reference) } else { None });
    let mut images: Vec<&String> = images.collect();
    images.sort();
    assert_eq!(images, ["a", "b:1", "c", "m"]);
    assert!(graph.paths("").is_some_and(|paths| paths.iter().eq(["e"])));
}
