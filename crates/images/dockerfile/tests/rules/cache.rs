//! Cache keys: a change of the Dockerfile or the options must change the recipe of a step if, and only if, it may change the
//! result.

use std::collections::{BTreeMap, BTreeSet};

use skep_dockerfile::{BuildRequest, Fresh, Graph};

use super::{plan, plan_with, request, with_args};

/// Returns the recipes of all steps up to the last one, each with the recipes of its inputs.
fn key(graph: &Graph) -> String {
    fn of(graph: &Graph, at: usize) -> String {
        let step = &graph.steps[at];
        let inputs: Vec<String> = step.inputs.iter().map(|input| of(graph, *input)).collect();
        format!("({:?} {})", step.recipe, inputs.join(" "))
    }
    of(graph, graph.result)
}

fn is_same(before: &str, after: &str) -> bool {
    key(&plan(before)) == key(&plan(after))
}

#[test]
fn comments_and_settings_of_the_image_do_not_matter() {
    for line in [
        "# comment",
        "LABEL a=b",
        "EXPOSE 80",
        "CMD x",
        "ENTRYPOINT x",
        "VOLUME /x",
        "HEALTHCHECK NONE",
        "STOPSIGNAL 9",
        "ONBUILD RUN x",
        "ARG UNUSED",
    ] {
        assert!(is_same("FROM a\nRUN x\n", &format!("FROM a\n{line}\nRUN x\n")), "{line}");
        assert!(is_same("FROM a\nCOPY x /\n", &format!("FROM a\n{line}\nCOPY x /\n")), "{line}");
    }
}

#[test]
fn settings_of_the_step_matter() {
    for line in ["ENV a=b", "USER me", "WORKDIR /x", "ARG a=b", "SHELL [\"bash\", \"-c\"]"] {
        assert!(!is_same("FROM a\nRUN x\n", &format!("FROM a\n{line}\nRUN x\n")), "{line}");
    }
    assert!(is_same("FROM a\nRUN x\n", "FROM a\nSHELL [\"/bin/sh\", \"-c\"]\nRUN x\n"));
    assert!(is_same("FROM a\nRUN x\n", "FROM a\nRUN x\nARG a=b\n"));
    assert!(!is_same("FROM a\nRUN x\n", "FROM b\nRUN x\n"));
}

#[test]
fn the_command_matters_as_a_whole() {
    assert!(!is_same("FROM a\nRUN x y\n", "FROM a\nRUN x  y\n"));
    assert!(!is_same("FROM a\nRUN <<E\nx\nE\n", "FROM a\nRUN <<E\ny\nE\n"));
    assert!(!is_same("FROM a\nRUN <<E\n#!x\nE\n", "FROM a\nRUN <<E\n#!y\nE\n"));
    assert!(!is_same("FROM a\nCOPY <<E /\nx\nE\n", "FROM a\nCOPY <<E /\ny\nE\n"));
}

#[test]
fn values_of_arguments_matter_if_they_are_declared_before_the_step() {
    let same = |text: &str, one: &[(&str, &str)], two: &[(&str, &str)]| {
        key(&plan_with(text, &with_args(one))) == key(&plan_with(text, &with_args(two)))
    };
    assert!(!same("FROM a\nARG V\nRUN x\n", &[("V", "1")], &[("V", "2")]));
    assert!(same("FROM a\nRUN x\nARG V\n", &[("V", "1")], &[("V", "2")]));
    assert!(same("FROM a\nRUN x\n", &[("HTTP_PROXY", "1")], &[("HTTP_PROXY", "2")]));
    assert!(same("FROM a\nRUN x\n", &[("BUILDKIT_SANDBOX_HOSTNAME", "1")], &[]));
}

#[test]
fn flags_matter() {
    let run = |flags: &str| format!("FROM a\nRUN {flags} x\n");
    for (before, after) in [
        ("", "--network=none"),
        ("--mount=target=/a", "--mount=target=/b"),
        ("--mount=target=/a", "--mount=target=/a,source=b"),
        ("--mount=type=secret,id=a", "--mount=type=secret,id=b"),
        ("--mount=type=cache,target=/a", "--mount=type=tmpfs,target=/a"),
    ] {
        assert!(!is_same(&run(before), &run(after)), "{before} {after}");
    }
    for flag in ["--chown=1", "--chmod=755", "--exclude=x", "--parents"] {
        assert!(!is_same("FROM a\nCOPY x /\n", &format!("FROM a\nCOPY {flag} x /\n")), "{flag}");
    }
    assert!(is_same("FROM a\nCOPY x /\n", "FROM a\nCOPY --link x /\n"));
    let hosts = BuildRequest { hosts: vec![("a".to_owned(), "1.2.3.4".to_owned())], ..request() };
    assert_ne!(key(&plan_with("FROM a\nRUN x\n", &hosts)), key(&plan("FROM a\nRUN x\n")));
}

#[test]
fn other_stages_do_not_matter() {
    let two = "FROM a AS one\nRUN 1\nFROM b\nCOPY --from=one /x /\n";
    let three = "FROM c AS zero\nRUN 0\nFROM a AS one\nRUN 1\nFROM b\nCOPY --from=zero /y /\nFROM b\nCOPY --from=one /x /\n";
    assert!(is_same(two, three), "indexes of steps must not be part of a recipe");
}

#[test]
fn the_client_can_refuse_cached_results() {
    let fresh = |fresh: Fresh| {
        let graph = plan_with("FROM a AS One\nRUN 1\nFROM one\nRUN 2\n", &BuildRequest { fresh, ..request() });
        graph.steps.iter().map(|step| step.fresh).collect::<Vec<_>>()
    };
    assert_eq!(fresh(Fresh::None), [false, false, false]);
    assert_eq!(fresh(Fresh::All), [false, true, true]);
    assert_eq!(fresh(Fresh::Stages(BTreeSet::from(["ONE".to_owned()]))), [false, true, false]);
}

#[test]
fn planning_again_gives_the_same_graph() {
    let text = "FROM a\nARG A=1 B=2\nRUN --mount=type=cache,target=/c x\nCOPY . .\n";
    let args = BTreeMap::from([("B".to_owned(), None), ("A".to_owned(), Some("3".to_owned()))]);
    let request = BuildRequest { args, ..request() };
    assert_eq!(plan_with(text, &request), plan_with(text, &request));
}
