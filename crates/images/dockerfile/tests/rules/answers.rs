//! Queries about a Dockerfile: outlines and targets.

use std::collections::BTreeMap;

use skep_dockerfile::{BaseImage, BaseReference, BuildRequest, LineRange, Offer, Parameter, RunConfig, parse};

use super::{linux, request, with_args};

const FILE: &str = "\
ARG VERSION=1.0
# BASE the base image
ARG BASE=scratch
ARG FULL=$VERSION-x
ARG UNUSED=1

# make Builds the program
FROM ${BASE} AS make
# MODE how to build
ARG MODE=release
ARG VERSION
ARG NOTHING
COPY Dockerfile /a
# not a description
FROM scratch AS Other
ARG FULL TARGETARCH
COPY --from=make /a /b
ARG LAST=$FULL
RUN --mount=type=secret,id=token,required --mount=type=secret,target=/x/t2 --mount=type=ssh --mount=type=ssh,id=gh,required \\
  echo hi
# final The result
FROM --platform=linux/amd64 other AS final
ARG FULL=over
RUN --mount=type=secret,id=token echo
FROM make
ARG MODE=debug
";

fn outline(request: &BuildRequest) -> String {
    parse(FILE.as_bytes()).expect("parses").outline(request, &BTreeMap::new()).expect("valid").to_string()
}

#[test]
fn outlines_have_the_arguments_that_a_target_uses() {
    // BuildKit's output for the same file.
    let expected = "\
BUILD ARG   VALUE     DESCRIPTION
VERSION     1.0
BASE        scratch   the base image
NOTHING
MODE        debug

";
    assert_eq!(outline(&request()), expected);
    let expected = "\
TARGET:      final
DESCRIPTION: The result

BUILD ARG   VALUE     DESCRIPTION
VERSION     9
BASE        scratch   the base image
MODE        release   how to build
NOTHING     n
LAST        9-x
FULL        over

SECRET   REQUIRED
token    true
t2

SSH       REQUIRED
default
gh        true

";
    let request = BuildRequest { target: "final".to_owned(), ..with_args(&[("VERSION", "9"), ("NOTHING", "n")]) };
    assert_eq!(outline(&request), expected);
}

#[test]
fn instructions_of_base_images_are_part_of_the_outline() {
    let config =
        RunConfig { on_build: vec!["ARG MODE=a".to_owned(), "RUN --mount=type=ssh x".to_owned()], ..RunConfig::default() };
    let image = BaseImage { id: "i".to_owned(), platform: linux("amd64"), config };
    let known = BTreeMap::from([(BaseReference { reference: "b".to_owned(), platform: linux("amd64") }, image)]);
    let outline = parse(b"# x\nFROM b\n").expect("parses").outline(&request(), &known).expect("valid");
    let lines = LineRange { first: 2, last: 2 };
    let mode = Parameter { name: "MODE".to_owned(), value: "a".to_owned(), lines, ..Parameter::default() };
    assert_eq!(outline.args, [mode]);
    assert_eq!(outline.ssh, [Offer { name: "default".to_owned(), required: false, lines }]);
}

#[test]
fn targets_are_all_stages() {
    let targets = parse(FILE.as_bytes()).expect("parses").targets();
    let expected = "\
TARGET    DESCRIPTION
make      Builds the program
other
final     The result
(default)
";
    assert_eq!(targets.to_string(), expected);
    let last_but_one = &targets.targets[2];
    assert_eq!((last_but_one.base.as_str(), last_but_one.platform.as_str()), ("other", "linux/amd64"));
    assert!(parse(b"FROM a AS b").expect("parses").targets().to_string().contains("b (default)"));
}
