//! Rules of Docker's builder without BuildKit.

use super::*;

fn classic() -> BuildRequest {
    BuildRequest { is_classic: true, ..request() }
}

#[test]
fn all_instructions_are_listed_with_their_steps() {
    let graph = plan_with("ARG T=1\nFROM a AS one\nENV A=$T\nRUN x\nFROM one\nLABEL l=1\nCOPY y /\n", &classic());
    let listed: Vec<_> = graph.listing.iter().map(|entry| (entry.text.as_str(), entry.step)).collect();
    let expected = [
        ("ARG T=1", None),
        ("FROM a AS one", Some(0)),
        ("ENV A=$T", None),
        ("RUN x", Some(1)),
        ("FROM one", None),
        ("LABEL l=1", None),
        ("COPY y /", Some(2)),
    ];
    assert_eq!(listed, expected);
    assert!(plan("FROM a\nRUN x\n").listing.is_empty(), "BuildKit's clients do not need it");
}

#[test]
fn volumes_exist_for_later_steps() {
    let directories = |text: &str, request: &BuildRequest| {
        let steps = plan_with(text, request).steps;
        let path = |work: &StepWork| if let StepWork::Directory { path, .. } = work { Some(path.clone()) } else { None };
        steps.iter().filter_map(|step| path(&step.work)).collect::<Vec<_>>()
    };
    let text = "FROM a\nVOLUME /data /more\nRUN touch /data/x\nVOLUME /data /late\n";
    assert_eq!(directories(text, &classic()), ["/data", "/more"]);
    assert!(directories(text, &request()).is_empty());
}

#[test]
fn arguments_that_nothing_declares_are_reported() {
    let args = ["A", "B", "foo", "http_proxy", "BUILDKIT_INLINE_CACHE"].map(|name| (name.to_owned(), Some("1".to_owned())));
    let request = BuildRequest { args: BTreeMap::from(args), ..classic() };
    assert_eq!(plan_with("ARG A\nFROM a\nARG B\nRUN x\n", &request).unused_args, ["foo"]);
}

#[test]
fn an_empty_result_is_an_error() {
    assert_eq!(error_with("FROM scratch\n", &classic()), "No image was generated. Is your Dockerfile empty?");
    assert_eq!(plan_with("FROM scratch\nEXPOSE 80\n", &classic()).history.len(), 1);
    assert!(plan("FROM scratch\n").history.is_empty());
    let missing = BuildRequest { target: "x".to_owned(), ..classic() };
    assert_eq!(error_with("FROM a\n", &missing), "target stage \"x\" could not be found");
}

#[test]
fn a_command_without_words_does_nothing() {
    assert_eq!(plan("FROM a\nRUN []\n").steps.len(), 1);
}

#[test]
fn stages_that_cannot_be_copied_from_have_dockers_texts() {
    let error = |from: &str| error_with(&format!("FROM a AS own\nCOPY --from={from} a b\n"), &classic());
    assert_eq!(error("0"), "invalid from flag value 0: refers to current build stage");
    assert_eq!(error("own"), "invalid from flag value own: refers to current build stage");
    assert_eq!(error("7"), "invalid from flag value 7: index out of bounds");
}
