//! Builds for swarms with several platforms. A daemon under `setarch i686` reports the architecture 386, and runs the same programs.

use std::os::unix::fs::PermissionsExt;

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
    let _ = up("1").ok();
    assert_eq!(versions(&shop, both), ["1 amd64", "1 386"]);
    for platform in ["amd64", "386"] {
        let copy = shop.skep(&format!("run --rm --platform linux/{platform} copy /bin/cat /version")).ok();
        assert_eq!(copy, format!("1 {platform}"));
    }
    shop.bed.await_text("manager", "skep image ls --swarm | grep -c 'shop-web:latest.*built on manager'", "2");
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
fn build_is_deployed_whatever_its_registry_has() {
    needs!();
    let bed = Testbed::bare_with(1, |place| vec!["--insecure-registry".to_owned(), format!("{}:5000", place.machine())]);
    bed.form(1);
    let address = format!("{}:5000", bed.playground.place.machine());
    let registry = Registry::start(&bed.playground.place.data.join("registry"), address.parse().expect("an address"));
    let Some(registry) = registry else { return skep_testkit::skip("needs docker-registry") };
    let shop = Project::of(bed);
    shop.write("app/Dockerfile", "FROM busybox:1.28\nCOPY version /\n");
    let image = format!("{address}/app:1");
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
