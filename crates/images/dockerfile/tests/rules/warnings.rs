//! Findings of `docker build --check`.

use std::collections::BTreeMap;

use skep_dockerfile::{BuildRequest, Ignore, parse};

use super::{error, plan, request};

/// Returns the rules that a Dockerfile violates, with the line.
fn found(text: &str) -> Vec<(&'static str, u32)> {
    plan(text).warnings.iter().map(|warning| (warning.rule, warning.lines.0)).collect()
}

#[test]
fn every_rule_finds_its_problem() {
    for (text, rule, line) in [
        ("FROM a AS Build\n", "StageNameCasing", 1),
        ("FROM a as build\n", "FromAsCasing", 1),
        ("FROM a\nRUN a \\\n\n b\n", "NoEmptyContinuation", 2),
        ("FROM a\nRUN x\nrun y\n", "ConsistentInstructionCasing", 3),
        ("FROM a AS x\nFROM a AS x\n", "DuplicateStageName", 2),
        ("FROM a AS context\n", "ReservedStageName", 1),
        ("FROM a\nCMD x\n", "JSONArgsRecommended", 2),
        ("FROM a\nMAINTAINER x\n", "MaintainerDeprecated", 2),
        ("FROM a\nWORKDIR x\n", "WorkdirRelativePath", 2),
        ("FROM a\nWORKDIR /$x\n", "UndefinedVar", 2),
        ("FROM a\nCMD [\"x\"]\nCMD [\"y\"]\n", "MultipleInstructionsDisallowed", 2),
        ("FROM a\nENV a b\n", "LegacyKeyValueFormat", 2),
        ("FROM --platform=$TARGETPLATFORM a\n", "RedundantTargetPlatform", 1),
        ("FROM --platform=linux/amd64 a\n", "FromPlatformFlagConstDisallowed", 1),
        ("FROM a\nARG API_TOKEN\n", "SecretsUsedInArgOrEnv", 2),
        ("FROM a\nEXPOSE 80/TCP\n", "ExposeProtoCasing", 2),
        ("FROM a\nEXPOSE 80:90\n", "ExposeInvalidFormat", 2),
        ("# check=experimental=all\n# other\nARG x=1\nFROM a\n", "InvalidDefinitionDescription", 3),
    ] {
        assert_eq!(found(text), [(rule, line)], "{text}");
    }
}

#[test]
fn good_files_have_no_findings() {
    let text = "ARG V=1\nFROM a:$V AS build\nARG V\nENV A=$V B=${C:-x} PATH=$PATH:/x\nWORKDIR /a\nWORKDIR b\nCMD [\"x\"]\n\
                FROM build\nCMD [\"y\"]\nSHELL [\"bash\", \"-c\"]\nENTRYPOINT x\n";
    assert_eq!(found(text), []);
}

#[test]
fn undeclared_arguments_in_from_are_found() {
    let warnings = plan("ARG TAG=1\nFROM a:1$TAGS\n").warnings;
    assert_eq!(warnings[0].message, "FROM argument 'TAGS' is not declared (did you mean TAG?)");
    assert_eq!(warnings[0].url, "https://docs.docker.com/go/dockerfile/rule/undefined-arg-in-from/");
}

#[test]
fn files_that_dockerignore_excludes_are_found() {
    let text = "# check=experimental=CopyIgnoredFile\nFROM a\nCOPY ./x/y /\nCOPY z /\n";
    let request = BuildRequest { ignored: Ignore::new(["x"]).expect("valid"), ..request() };
    let warnings = super::plan_with(text, &request).warnings;
    assert_eq!(warnings.len(), 1);
    assert_eq!(warnings[0].message, "Attempting to Copy file \"x/y\" that is excluded by .dockerignore");
}

#[test]
fn a_check_covers_all_stages_without_their_images() {
    let file = parse(b"FROM a\nCMD x\nFROM b\nCMD y\n").expect("parses");
    let lines: Vec<u32> = file.check(&request(), &BTreeMap::new()).expect("checks").iter().map(|w| w.lines.0).collect();
    assert_eq!(lines, [2, 4]);
}

#[test]
fn variables_of_an_unknown_image_may_exist() {
    let check = |text: &str| parse(text.as_bytes()).expect("parses").check(&request(), &BTreeMap::new()).expect("checks").len();
    assert_eq!(check("FROM a\nWORKDIR /$HOME\n"), 0);
    assert_eq!(check("FROM scratch\nWORKDIR /$HOME\n"), 1);
}

#[test]
fn findings_can_stop_the_build() {
    assert_eq!(error("# check=error=true\nFROM a\nCMD x\n"), "lint violation found for rules: JSONArgsRecommended");
    assert_eq!(found("# check=skip=JSONArgsRecommended;error=true\nFROM a\nCMD x\n"), []);
    assert_eq!(found("FROM a\n# check=skip=JSONArgsRecommended\nCMD x\n"), []);
}
