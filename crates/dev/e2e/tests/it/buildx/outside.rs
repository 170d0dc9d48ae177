//! Builds with a real registry: caches outside of the host, and images for several platforms.

use std::path::Path;

use serde_json::{Value, json};
use skep_e2e::missing;
use skep_e2e::testbed::Testbed;
use skep_testkit::registry::Registry;
use skep_testkit::{images, program, skip};

use super::{Stock, context, ran, records};

const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// Runs a check with each client, on a host with the image `base:1`.
fn with_each_client(check: impl Fn(&Stock, &Registry, &str)) {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some((busybox, _)) = images::busybox().zip(program("skopeo")) else { return skip("needs busybox-static and skopeo") };
    let bed = Testbed::bare_with(1, |place| vec!["--insecure-registry".to_owned(), format!("{}:5000", place.machine())]);
    let address = format!("{}:5000", bed.playground.place.machine()).parse().expect("an address");
    let Some(registry) = Registry::start(&bed.playground.place.data.join("registry"), address) else {
        return skip("needs docker-registry");
    };
    let clients = Stock::all(&bed);
    if clients.is_empty() {
        return skip("needs the clients that `cargo xtask test` unpacks");
    }
    bed.load(images::archive(&busybox, "base:1"));
    for (number, client) in clients.iter().enumerate() {
        check(client, &registry, &format!("app{number}"));
    }
}

/// Removes all images but the base, and the cache.
fn empty(bed: &Testbed) {
    let others = "skep image ls --format '{{.Repository}}:{{.Tag}}' | grep -v -e ^base: -e '<none>' | sort -u";
    bed.sh(
        "manager",
        &format!("for name in $({others}); do skep rmi $name; done; skep image prune -f && skep builder prune -af"),
    )
    .ok();
    assert_eq!(bed.sh("manager", "skep image ls -aq | wc -l").ok(), "1");
}

#[test]
fn empty_daemon_runs_no_step_that_a_cache_has() {
    with_each_client(|client, registry, name| {
        let bed = client.bed;
        let steps: String = (1..=18).map(|n| format!("RUN cat /proc/sys/kernel/random/uuid > /step{n}\n")).collect();
        let dockerfile =
            format!("FROM base:1 AS make\nCOPY text /source\nFROM base:1\n{steps}COPY --from=make /source /text\n");
        let here = context(bed, name, &[("Dockerfile", &dockerfile), ("text", "one"), (".dockerignore", "cache\n")]);
        let build = |options: &str| {
            let run = client.run(&here, &format!("build -t {name} {options} ."));
            assert_eq!(run.code, 0, "{run:?}");
            (ran(&run.err).len(), client.run(&here, &format!("image inspect -f {{{{.Id}}}} {name}")).ok())
        };
        let [all, least, image] = ["all", "least", "image"].map(|tag| registry.name(&format!("{name}:{tag}")));
        let exports = format!("--cache-to type=registry,ref={all},mode=max --cache-to type=registry,ref={least}");
        let (count, id) = build(&format!("--cache-from {all} {exports} --cache-to type=local,dest=cache,mode=max"));
        assert_eq!(count, 20, "a cache that does not exist yet is no error");
        // The smaller cache lacks the first stage.
        for (cache, expected) in [(all.as_str(), 0), ("type=local,src=cache", 0), (least.as_str(), 1)] {
            empty(bed);
            assert_eq!(build(&format!("--cache-from {cache}")), (expected, id.clone()), "{cache}");
        }
        assert_eq!(client.output(name, &["cat", "/text"]), "one");

        let (_, id) = build("--cache-to type=inline");
        client.run(&here, &format!("build --cache-to type=inline -t {image} --push .")).ok();
        empty(bed);
        assert_eq!(build(&format!("--cache-from {image} --cache-to type=inline")), (1, id));
        empty(bed);
        context(bed, name, &[("text", "other")]);
        assert_eq!(build(&format!("--cache-from {all}")).0, 2);
        assert_eq!(client.output(name, &["cat", "/text"]), "other");

        let closed = "type=registry,ref=127.0.0.1:1/cache";
        client.run(&here, &format!("build --cache-to {closed} .")).fails("127.0.0.1:1");
        build(&format!("--cache-to {closed},ignore-error=true"));
        compose_file_names_caches(bed, &here, &registry.name(&format!("{name}:compose")));
        empty(bed);
    });
}

fn compose_file_names_caches(bed: &Testbed, here: &Path, cache: &str) {
    let caches = format!("cache_from: ['{cache}', type=gha], cache_to: ['{cache}', '127.0.0.1:1/cache', 'type=local,dest=x']");
    let file = format!("services:\n  app: {{command: sleep 1d, init: true, build: {{context: ., {caches}}}}}\n");
    std::fs::write(here.join("compose.yaml"), file).expect("written");
    let in_project = |line: &str| bed.sh("manager", &format!("cd {} && {line}", here.display())).ok();
    let deploy = "skep up -p shop >&2 && skep service exec shop_app cat /step18 && skep down -p shop --yes >&2";
    in_project(&format!("skep node ls -q || skep swarm init --advertise-addr {}", bed.address("manager")));
    let first = in_project(deploy);
    in_project("skep rmi -f shop-app");
    empty(bed);
    assert_eq!(in_project(deploy), first);
    in_project("skep rmi -f shop-app");
}

#[test]
fn image_of_two_platforms_keeps_its_digest() {
    with_each_client(|client, registry, name| {
        let bed = client.bed;
        let dockerfile = "FROM --platform=$BUILDPLATFORM base:1 AS make\nARG TARGETARCH\nRUN echo $TARGETARCH > /arch && cp /bin/cat /cat\n\
                          FROM scratch\nCOPY --from=make /cat /arch /\n";
        let here = context(bed, name, &[("Dockerfile", dockerfile)]);
        let sh = |line: &str| bed.sh("manager", &format!("cd {} && {line}", here.display())).ok();
        let raw = |place: &str| sh(&format!("skopeo inspect --raw --tls-verify=false {place}"));
        let [built, attested, copy] = ["built", "attested", "copy"].map(|tag| registry.name(&format!("{name}:{tag}")));
        let both = "--platform linux/arm64,linux/amd64";
        // The store first has one of the images with another manifest.
        client.run(&here, "build --platform linux/amd64 -t single .").ok();
        client.run(&here, &format!("build {both} -t {built} --push --iidfile id .")).ok();
        assert_eq!(client.output(&sh("cat id"), &["/cat", "/arch"]), "amd64");
        let index = raw(&format!("docker://{built}"));
        client.run(&here, &format!("build {both} -o type=oci,dest=oci.tar -o type=local,dest=files .")).ok();
        assert_eq!(raw("oci-archive:oci.tar"), index);
        assert_eq!(sh("cat files/linux_amd64/arch files/linux_arm64/arch"), "amd64\narm64");
        client.run(&here, "build -t exported -o type=docker,dest=docker.tar .").ok();
        assert_eq!(sh("skep image ls -q exported; skep load -i docker.tar"), "Loaded image: exported:latest");
        sh(&format!("skep tag {built} {copy} && skep push {copy}"));
        assert_eq!(raw(&format!("docker://{copy}")), index);

        // A build for another platform leaves the name of its base image to this one.
        empty(bed);
        let child = context(bed, &format!("{name}-child"), &[("Dockerfile", &format!("FROM {built}\nCOPY Dockerfile /\n"))]);
        client.run(&child, "build --platform linux/amd64,linux/arm64 -o files .").ok();
        assert_eq!(sh(&format!("cat {}/files/*/arch", child.display())), "amd64\narm64");
        assert_eq!(client.output(&built, &["/cat", "/arch"]), "amd64");

        let index = add_attestation(&sh, &registry.name(""), name, &index);
        empty(bed);
        let pull = |platform: &str| client.run(&here, &format!("pull --platform {platform} {attested}")).ok();
        pull("linux/amd64");
        pull("linux/arm64");
        client.run(&here, &format!("save -o saved.tar {attested}")).ok();
        assert_eq!(raw("oci-archive:saved.tar"), index);
        empty(bed);
        client.run(&here, "build --platform linux/amd64 -t single .").ok();
        let other = registry.name(&format!("other/{name}"));
        for line in ["load -i saved.tar".to_owned(), format!("tag {attested} {other}"), format!("push {other}")] {
            client.run(&here, &line).ok();
        }
        assert_eq!(raw(&format!("docker://{other}")), index);
        sh(&format!(
            "skopeo --insecure-policy copy --all --preserve-digests --src-tls-verify=false docker://{other} dir:whole"
        ));
        empty(bed);
        records::provenance_describes_the_build(client, registry, &format!("provenance/{name}"));
        empty(bed);
    });
}

/// Stores an index with an attestation, as BuildKit does by default, under the tag `attested`. Returns its text.
fn add_attestation(sh: &dyn Fn(&str) -> String, registry: &str, name: &str, index: &str) -> String {
    let put = |tag: &str, kind: &str, text: &str| {
        sh(&format!(
            "curl -fsS --noproxy '*' -X PUT -H 'Content-Type: {kind}' -d '{text}' http://{registry}v2/{name}/manifests/{tag}"
        ));
    };
    let mut index: Value = serde_json::from_str(index).expect("an index");
    let first = index["manifests"][0]["digest"].as_str().expect("a digest");
    let image = sh(&format!("skopeo inspect --raw --tls-verify=false docker://{registry}{name}@{first}"));
    let mut manifest: Value = serde_json::from_str(&image).expect("a manifest");
    manifest["layers"][0]["mediaType"] = json!("application/vnd.in-toto+json");
    let text = manifest.to_string();
    let digest = format!("sha256:{}", sh(&format!("printf %s '{text}' | sha256sum | cut -c 1-64")));
    put(&digest, OCI_MANIFEST, &text);
    let platform = json!({"os": "unknown", "architecture": "unknown"});
    let entry = json!({"mediaType": OCI_MANIFEST, "digest": digest, "size": text.len(), "platform": platform});
    index["manifests"].as_array_mut().expect("a list").push(entry);
    put("attested", OCI_INDEX, &index.to_string());
    index.to_string()
}
