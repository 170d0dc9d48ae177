//! The records of builds: their provenance, and the history.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use skep_e2e::{Run, that, wait};
use skep_testkit::registry::Registry;

use super::{Stock, context};

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|e| panic!("{e}: {text}"))
}

pub(super) fn provenance_describes_the_build(client: &Stock, registry: &Registry, repository: &str) {
    let name = registry.name(repository);
    // buildx uses plain HTTP only for loopback addresses, so a second server offers the same files there.
    let address = "127.0.0.1:5000".parse().expect("an address");
    let near = Registry::start(&client.bed.playground.place.data.join("registry"), address).expect("a second server");
    let dockerfile =
        "FROM base:1\nARG INDEX\nRUN --mount=type=secret,id=token,env=TOKEN test -n \"$TOKEN\"\nCOPY Dockerfile /\n";
    let here = context(client.bed, "provenance", &[("Dockerfile", dockerfile), ("token", "opensesame")]);
    let sh = |line: &str| client.bed.sh("manager", &format!("cd {} && {line}", here.display())).ok();
    let raw = |place: &str| parsed(&sh(&format!("skopeo inspect --raw --tls-verify=false {place}")));
    let build = |options: &str| {
        let inputs = "--secret id=token,src=token --build-arg INDEX=https://me:hunter2@index.test/simple";
        client.run(&here, &format!("build -t {name} {inputs} {options} .")).ok();
        sh(&format!("skep image ls -q {name}"))
    };
    let pushed = || {
        let text =
            Run::of(&mut client.command(
                &here,
                &["buildx", "imagetools", "inspect", "--format", "{{json .Provenance}}", &near.name(repository)],
            ))
            .ok();
        assert!(!text.contains("opensesame") && !text.contains("hunter2"), "{text}");
        parsed(&text)["SLSA"].take()
    };
    let registry = format!("docker://{name}");
    let id = build("--push");
    assert!(raw(&registry)["layers"].is_array(), "a build without the flag has no index");

    assert_eq!(build("--provenance mode=max -o type=image,push=true -o type=oci,dest=oci.tar"), id);
    assert_eq!(raw("oci-archive:oci.tar"), raw(&registry));
    sh(&format!("skopeo --insecure-policy copy --all --preserve-digests --src-tls-verify=false {registry} dir:whole"));
    let definition = &pushed()["buildDefinition"];
    let request = &definition["externalParameters"]["request"];
    assert_eq!(request["args"]["build-arg:INDEX"], "https://xxxxx@index.test/simple");
    assert_eq!(request["secrets"], json!([{"id": "token", "optional": true}]));
    assert_eq!(definition["resolvedDependencies"][0]["uri"], "pkg:docker/base@1?platform=linux%2Famd64");
    assert_eq!(
        definition["internalParameters"]["buildConfig"]["llbDefinition"][1]["op"]["Op"]["exec"]["meta"]["args"][0],
        "/bin/sh"
    );

    // The store keeps the attestation for a later push.
    build("--attest type=provenance,mode=min,version=v0.2,builder-id=https://ci.test/1");
    sh(&format!("skep save -o saved.tar {name} && skep rmi {name} && skep load -i saved.tar && skep push {name}"));
    let minimal = pushed();
    assert_eq!(minimal["builder"]["id"], "https://ci.test/1");
    assert!(minimal["buildConfig"].is_null() && !minimal.to_string().contains("INDEX"), "{minimal}");

    assert_eq!(build("--provenance=false --push"), id);
    assert!(raw(&registry)["layers"].is_array(), "the attestation of the earlier build is not pushed");
    client.run(&here, "build --sbom=true .").fails("scan the image");
}

/// Old releases of buildx cannot show the history.
fn has_history(client: &Stock) -> bool {
    client.run(Path::new("/"), "buildx --help").out.contains("history")
}

fn latest_build(client: &Stock) -> Value {
    parsed(&client.run(Path::new("/"), "buildx history inspect --format json").ok())
}

pub(super) fn latest_build_is(client: &Stock, status: &str) {
    if has_history(client) {
        wait(&format!("a {status} build"), || {
            let latest = latest_build(client);
            that(latest["Status"] == status, latest.to_string())
        });
    }
}

pub(super) fn history_has_the_latest_builds(client: &Stock) {
    if !has_history(client) {
        return;
    }
    let here =
        context(client.bed, "history", &[("Dockerfile", "FROM base:1\nARG CODE\nRUN echo $((6 * 7)) lines && exit $CODE\n")]);
    let history = |line: &str| client.run(&here, &format!("buildx history {line}"));
    let listed = || history("ls --format {{.Status}}").ok();
    history("rm --all").ok();
    client.run(&here, "build --build-arg CODE=0 .").ok();
    let first = latest_build(client);
    assert_eq!((&first["Status"], &first["BuildArgs"]), (&json!("completed"), &json!([{"Name": "CODE", "Value": "0"}])));
    assert!(first["NumTotalSteps"].as_u64() > Some(2) && first["NumCompletedSteps"] == first["NumTotalSteps"], "{first}");
    client.run(&here, "build --check .").ok();
    assert_ne!(client.run(&here, "build --build-arg CODE=3 .").code, 0);
    assert!(latest_build(client)["Error"]["Message"].as_str().is_some_and(|text| text.ends_with("exit code: 3")));
    assert_eq!(listed(), "Error\nCompleted");

    let id = first["Ref"].as_str().expect("an ID");
    let logs = history(&format!("logs --progress plain {id}"));
    assert!(logs.code == 0 && logs.err.contains(" 42 lines"), "{logs:?}");
    history(&format!("export -o build.dockerbuild {id}")).ok();
    let exported = Command::new("tar").arg("-xzOf").arg(here.join("build.dockerbuild")).output().expect("tar");
    assert!(String::from_utf8_lossy(&exported.stdout).contains("42 lines"));
    history(&format!("rm {id}")).ok();
    assert_eq!(listed(), "Error");
    history(&format!("rm {id}")).fails("no such build");
}
