//! Builds for swarms with several platforms. A daemon under `setarch i686` reports the architecture 386, and runs the same programs.

use std::os::unix::fs::PermissionsExt;
use std::time::SystemTime;

use skep_e2e::testbed::{Testbed, binary};
use skep_testkit::registry::Registry;

use super::Project;
use crate::swarm::needs;

const GLOBAL: &str = "services: {web: {build: {context: app, tags: [copy]}, command: /bin/sleep 9999, stop_signal: KILL, \
                      deploy: {mode: global, update_config: {monitor: 1s}}}}";
const DOCKERFILE: &str = "FROM --platform=$BUILDPLATFORM busybox:1.28 AS files\nARG TARGETARCH\nCOPY version /\n\
                          RUN echo -n \" $TARGETARCH\" >> /version && ! grep \"^broken.*386\" /version\n\
                          FROM scratch\nCOPY --from=files / /\n";

/// Returns the versions that the containers of these hosts have.
fn versions<const N: usize>(shop: &Project, hosts: [&str; N]) -> [String; N] {
    hosts.map(|host| shop.bed.sh(host, "for id in $(skep ps -q); do skep exec $id /bin/cat /version; done").ok())
}

#[test]
fn build_runs_on_all_platforms_of_the_swarm() {
    needs!();
    let bed = Testbed::bare(2, &[]);
    let wrapper = bed.disk().join("skep-386");
    std::fs::write(&wrapper, format!("#!/bin/sh\nexec setarch i686 {} \"$@\"\n", binary().display())).expect("written");
    std::fs::set_permissions(&wrapper, std::fs::Permissions::from_mode(0o755)).expect("changed");
    bed.stop_daemon("worker1");
    bed.start_daemon_of("worker1", &wrapper);
    bed.form(1);
    let shop = Project::of(bed);
    let both = ["manager", "worker1"];
    let up = |version: &str| {
        shop.write("app/version", version);
        shop.up(GLOBAL, "")
    };
    shop.write("app/Dockerfile", DOCKERFILE);

    shop.write("app/version", "broken");
    let out = shop.up(&GLOBAL.replace("global", "replicated"), "").ok();
    assert!(out.contains("cannot run on worker1: its image was not built for linux/386"), "{out}");
    assert_eq!(versions(&shop, both), ["broken amd64", ""]);
    let _ = shop.skep("down --yes").ok();
    for version in ["broken too", "broken again"] {
        let _ = up(version).ok();
        assert_eq!(versions(&shop, both), [format!("{version} amd64"), String::new()]);
    }
    let _ = up("1").ok();
    assert_eq!(versions(&shop, both), ["1 amd64", "1 386"]);
    for platform in ["amd64", "386"] {
        let copy = shop.skep(&format!("run --rm --platform linux/{platform} copy /bin/cat /version")).ok();
        assert_eq!(copy, format!("1 {platform}"));
    }
    shop.bed.await_text("manager", "skep image ls --swarm | grep -c 'shop-web:latest.*built on manager'", "2");
    shop.bed.await_text("manager", "skep image ls --swarm | grep 'shop-web:latest.* for 386, '", "built on manager");
    shop.bed.await_text("manager", "skep image ls --swarm | grep 'shop-web:latest.* for amd64, '", "built on manager");
    for options in ["", "--no-build"] {
        assert!(shop.up(GLOBAL, options).ok().contains("up to date"), "{options}");
    }
    up("broken").fails("web has no image for linux/386");

    let _ = shop.skep("node promote --wait worker1").ok();
    let out = up("2").ok();
    assert!(out.contains("for linux/386 on worker1"), "{out}");
    assert_eq!(versions(&shop, both), ["2 amd64", "2 386"]);
    let out = shop.bed.sh("worker1", &format!("cd {} && skep up --no-build", shop.directory.display())).ok();
    assert!(out.contains("up to date"), "{out}");
    let _ = shop.skep("stack rollback --wait shop").ok();
    assert_eq!(versions(&shop, both), ["1 amd64", "1 386"]);
}

#[test]
fn lost_builder_does_not_bring_back_an_earlier_build() {
    needs!();
    let bed = Testbed::bare(3, &[]);
    bed.form(3);
    let shop = Project::of(bed);
    let file = "services: {web: {build: app, command: /bin/sleep 9999, stop_signal: KILL, \
                deploy: {placement: {constraints: [node.hostname==worker2]}, update_config: {monitor: 1s}}}}";
    let on_worker = |line: &str| shop.bed.sh("worker1", &format!("cd {} && skep {line}", shop.directory.display())).ok();
    shop.write("app/Dockerfile", "FROM scratch\nCOPY version /\n");
    shop.write("app/version", "earlier");
    let _ = on_worker("build --tag shop-web app");
    // The managers list the times of builds in seconds.
    let second = || SystemTime::UNIX_EPOCH.elapsed().expect("a later time").as_secs();
    let built = second();
    skep_e2e::wait("the next second", || skep_e2e::that(second() > built, built));
    shop.write("app/Dockerfile", "FROM busybox:1.28\nCOPY version /\n");
    shop.write("app/version", "last");
    let _ = shop.up(file, "").ok();

    shop.bed.power_off("manager");
    shop.bed.await_text("worker1", "skep node inspect -f {{.Status.State}} manager", "down");
    shop.bed.await_text("worker1", "skep image ls --swarm | grep -c 'shop-web.*built on worker1'", "1");
    let out = on_worker("up --no-build --yes");
    assert!(out.contains("up to date"), "{out}");
}

/// Returns a project on one host, a registry, and the name of an image in it.
fn with_registry() -> Option<(Project, Registry, String)> {
    let bed = Testbed::bare_with(1, |place| vec!["--insecure-registry".to_owned(), format!("{}:5000", place.machine())]);
    bed.form(1);
    let address = format!("{}:5000", bed.playground.place.machine());
    let registry = Registry::start(&bed.playground.place.data.join("registry"), address.parse().expect("an address"))?;
    Some((Project::of(bed), registry, format!("{address}/app:1")))
}

#[test]
fn built_platforms_are_pushed_together_and_a_pull_gets_the_best() {
    needs!();
    let Some((shop, _registry, image)) = with_registry() else { return skep_testkit::skip("needs docker-registry") };
    shop.write("app/Dockerfile", DOCKERFILE);
    shop.write("app/version", "1");
    let build = format!("{{context: app, tags: ['{image}'], platforms: [linux/amd64, linux/386]}}");
    let _ = shop.up(&format!("services: {{web: {{build: {build}, command: /bin/sleep 9999, stop_signal: KILL}}}}"), "").ok();
    let pushed = shop.skep(&format!("push {image}")).ok();
    assert!(!pushed.contains("WARNING"), "{pushed}");

    let _ = shop.skep(&format!("rmi {image}")).ok();
    let version = |options: &str| {
        let _ = shop.skep(&format!("pull {options} {image}")).ok();
        shop.skep(&format!("run --rm {image} /bin/cat /version")).ok()
    };
    assert_eq!(version("--platform linux/386"), "1 386");
    let _ = shop.skep(&format!("tag {image} {image}-part")).ok();
    let pushed = shop.skep(&format!("push {image}-part")).ok();
    assert!(pushed.contains("WARNING: only linux/386 is pushed"), "{pushed}");
    assert_eq!(version(""), "1 amd64");
    shop.write("based/Dockerfile", &format!("FROM {image}\nLABEL based=1\n"));
    let _ = shop.skep("build --platform linux/386 based").ok();
    assert_eq!(shop.skep(&format!("run --rm {image} /bin/cat /version")).ok(), "1 amd64");
}

#[test]
fn build_is_deployed_whatever_its_registry_has() {
    needs!();
    let Some((shop, registry, image)) = with_registry() else { return skep_testkit::skip("needs docker-registry") };
    shop.write("app/Dockerfile", "FROM busybox:1.28\nCOPY version /\n");
    let deploy = |version: &str| {
        shop.write("app/version", version);
        let _ = shop.up(&format!("services: {{web: {{<<: *idle, build: app, image: '{image}'}}}}"), "").ok();
        assert_eq!(shop.inside("shop_web", "cat /version").ok(), version);
    };
    deploy("pushed");
    let _ = shop.skep(&format!("push {image}")).ok();
    deploy("newer");
    drop(registry);
    deploy("without the registry");
}
