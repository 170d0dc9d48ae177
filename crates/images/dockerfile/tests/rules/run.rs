//! `RUN`: commands, heredocs, mounts and networks.

use skep_dockerfile::{
    BuildRequest, CacheMount, CacheSharing, FileSource, SecretMount, SshMount, StepMount, StepMountKind, StepNetwork,
};

use super::{error, history, last_run, names, plan, plan_with, request, with_args};

/// Returns the mounts of a single `RUN` instruction in `/w`.
fn mounts(options: &str) -> Vec<StepMount> {
    last_run(&plan(&format!("FROM a AS b\nFROM a\nWORKDIR /w\nRUN {options} x\n"))).mounts.clone()
}

fn mount(options: &str) -> (String, StepMountKind) {
    let mount = mounts(&format!("--mount={options}")).remove(0);
    (mount.target, mount.kind)
}

#[test]
fn commands_run_in_the_shell_or_alone() {
    let args = |text: &str| last_run(&plan(&format!("FROM a\n{text}\n"))).args.clone();
    assert_eq!(args("RUN echo \\\n  x"), ["/bin/sh", "-c", "echo   x"]);
    assert_eq!(args("RUN [\"echo\", \"x\"]"), ["echo", "x"]);
    assert_eq!(args("RUN [echo, x]"), ["/bin/sh", "-c", "[echo, x]"]);
    assert_eq!(args("SHELL [\"bash\", \"-ec\"]\nRUN x"), ["bash", "-ec", "x"]);
}

#[test]
fn steps_use_the_settings_of_the_image() {
    let graph = plan("FROM a\nUSER me:us\nWORKDIR /w\nRUN x\n");
    let run = last_run(&graph);
    assert_eq!((run.user.as_str(), run.directory.as_str(), run.shown.as_str()), ("me:us", "/w", "/bin/sh -c x"));
    assert_eq!(last_run(&plan("FROM a\nRUN x\n")).directory, "/");
    assert_eq!(last_run(&plan("FROM scratch\nRUN x\n")).env.len(), 1, "PATH");
}

#[test]
fn secret_arguments_reach_the_command_but_not_the_output_or_the_history() {
    let arguments = with_args(&[("NPM_TOKEN", "canary"), ("INDEX", "https://me:canary@a.test"), ("V", "1")]);
    let graph = plan_with("FROM a\nARG NPM_TOKEN INDEX V\nRUN x $NPM_TOKEN $INDEX $V\n", &arguments);
    assert!(last_run(&graph).env.contains(&"NPM_TOKEN=canary".to_owned()));
    assert_eq!(names(&graph)[1], "[2/2] RUN x ••• https://xxxxx@a.test 1");
    let history = history(&graph).join("\n");
    assert!(history.contains("V=1") && !history.contains("canary"), "{history}");
}

#[test]
fn a_heredoc_alone_is_a_script() {
    let graph = plan("FROM a\nRUN <<-E\n\techo $x\n\tfalse\nE\n");
    assert_eq!(last_run(&graph).args, ["/bin/sh", "-c", "echo $x\nfalse\n"]);
    assert_eq!(names(&graph)[1], "[2/2] RUN <<-E (echo $x...)");
    let graph = plan("FROM a\nRUN <<E\n#!/usr/bin/python\nprint(1)\nE\n");
    let run = last_run(&graph);
    assert_eq!(run.args, ["/dev/pipes/E"]);
    assert_eq!(run.script.as_deref(), Some(&b"#!/usr/bin/python\nprint(1)\n"[..]));
    assert_eq!(last_run(&plan("FROM a\nRUN <<../../x\n#!a\n../../x\n")).args, ["/dev/pipes/x"]);
}

#[test]
fn heredocs_with_a_command_are_passed_to_the_shell() {
    let graph = plan("FROM a\nRUN cat <<'A' - <<B\n$1\nA\n2\nB\n");
    assert_eq!(last_run(&graph).args[2], "cat <<'A' - <<B\n$1\nA\n2\nB");
}

#[test]
fn bind_mounts_are_read_only_and_may_come_from_stages() {
    let context = |path: &str, writable| StepMountKind::Bind {
        from: FileSource::Context(String::new()),
        path: path.to_owned(),
        writable,
    };
    assert_eq!(mount("target=/t"), ("/t".to_owned(), context("", false)));
    assert_eq!(mount("type=bind,source=../a/b,target=t,rw"), ("/w/t".to_owned(), context("a/b", true)));
    assert_eq!(mount("type=bind"), ("/w".to_owned(), context("", false)));
    let graph = plan("FROM a AS b\nRUN 1\nFROM a\nRUN --mount=from=b,target=/b x\n");
    assert!(matches!(last_run(&graph).mounts[0].kind, StepMountKind::Bind { from: FileSource::Step(1), .. }));
    assert_eq!(graph.steps[2].inputs, [0, 1]);
    assert_eq!(error("FROM a\nRUN --mount=target=/ x\n"), "invalid mount target \"/\"");
    let later = "FROM a AS a1\nRUN --mount=from=b1,target=/x y\nFROM a AS b1\nFROM a1\n";
    assert!(error(later).starts_with("cannot mount from stage \"b1\""));
}

#[test]
fn caches_are_named_by_id_or_target() {
    let cache = |id: &str, sharing, readonly, owner| {
        StepMountKind::Cache(CacheMount { id: id.to_owned(), from: None, sharing, readonly, owner })
    };
    assert_eq!(mount("type=cache,target=/c/").1, cache("/c", CacheSharing::Shared, false, (0o755, 0, 0)));
    let options = "type=cache,target=/c,id=x,sharing=private,ro,mode=0700,uid=1,gid=2";
    assert_eq!(mount(options).1, cache("x", CacheSharing::Private, true, (0o700, 1, 2)));
    assert!(
        matches!(mount("type=cache,target=/c,from=b,source=/s").1, StepMountKind::Cache(CacheMount { from: Some((_, path)), .. }) if path == "s")
    );
}

#[test]
fn secrets_are_files_or_variables() {
    let secret = |id: &str, file, env: Option<&str>, required| {
        let owner = (0o400, 0, 0);
        StepMountKind::Secret(SecretMount { id: id.to_owned(), file, env: env.map(str::to_owned), required, owner })
    };
    assert_eq!(mount("type=secret,id=a/b"), ("/run/secrets/b".to_owned(), secret("a/b", true, None, false)));
    assert_eq!(mount("type=secret,target=/x/y,required"), ("/x/y".to_owned(), secret("y", true, None, true)));
    assert_eq!(mount("type=secret,id=a,env=A").1, secret("a", false, Some("A"), false));
    assert_eq!(mount("type=secret,id=a,env=A,target=/f").1, secret("a", true, Some("A"), false));
    let graph = plan("FROM a\nRUN --mount=type=secret,id=a,env=A echo $A\n");
    assert!(names(&graph)[1].ends_with("echo ****"));
}

#[test]
fn ssh_and_tmpfs_mounts_have_defaults() {
    let found = mounts("--mount=type=ssh --mount=type=tmpfs,target=/t,size=1k --mount=type=ssh,id=x,required");
    let ssh = |id: &str, required| StepMountKind::Ssh(SshMount { id: id.to_owned(), required, owner: (0o600, 0, 0) });
    assert_eq!((found[0].target.as_str(), &found[0].kind), ("/run/buildkit/ssh_agent.0", &ssh("default", false)));
    assert_eq!(found[1].kind, StepMountKind::Tmpfs { size: 1024 });
    assert_eq!((found[2].target.as_str(), &found[2].kind), ("/run/buildkit/ssh_agent.1", &ssh("x", true)));
}

#[test]
fn variables_in_mounts_are_expanded() {
    let graph = plan("FROM a\nARG D=/d\nRUN --mount=type=cache,target=$D x\n");
    assert_eq!(last_run(&graph).mounts[0].target, "/d");
}

#[test]
fn the_network_of_the_host_needs_permission() {
    let host = "FROM a\nRUN --network=host x\n";
    assert_eq!(error(host), "network.host is not allowed");
    let network = |text: &str, request: &BuildRequest| last_run(&plan_with(text, request)).network;
    assert_eq!(network(host, &BuildRequest { allows_host_network: true, ..request() }), StepNetwork::Host);
    let all = BuildRequest { network: "none".to_owned(), ..request() };
    assert_eq!(
        (network("FROM a\nRUN x\n", &all), network("FROM a\nRUN --network=default x\n", &all)),
        (StepNetwork::None, StepNetwork::Default)
    );
    assert!(super::error_with("FROM a\nRUN x\n", &BuildRequest { network: "web".to_owned(), ..request() }).contains("\"web\""));
}

#[test]
fn steps_that_make_no_files_are_not_counted() {
    let graph = plan("FROM a\nENV a=1\nRUN 1\nCMD x\nWORKDIR /x\nUSER y\nCOPY a b\n");
    let prefixes: Vec<&str> = names(&graph).iter().map(|name| &name[..5]).collect();
    assert_eq!(prefixes, ["[1/4]", "[2/4]", "[3/4]", "[4/4]"]);
    assert_eq!(graph.history.iter().map(|entry| entry.step).collect::<Vec<_>>(), [None, Some(1), None, Some(2), None, Some(3)]);
    assert_eq!(history(&graph)[3], "WORKDIR /x");
}
