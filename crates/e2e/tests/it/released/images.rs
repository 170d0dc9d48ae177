//! A worker of an earlier release cannot get images from other nodes.

use std::net::SocketAddrV4;

use skep_e2e::testbed::Testbed;
use skep_e2e::{missing, that, wait};
use skep_testkit::images::{archive, busybox};
use skep_testkit::registry::Registry;
use skep_testkit::skip;

/// Scenario I17.
#[test]
fn worker_of_an_earlier_release_runs_only_images_of_registries() {
    if let Some(why) = missing() {
        return skip(why);
    }
    let Some(image) = busybox() else { return skip("needs the static busybox") };
    let (_dir, old) = skep_e2e::released::binary(super::FIRST);
    let bed = Testbed::bare_with(2, |place| vec![format!("--insecure-registry={}:5000", place.machine())]);
    let place = &bed.playground.place;
    let Some(registry) = Registry::start(&place.data.join("registry"), SocketAddrV4::new(place.machine(), 5000)) else {
        return skip("needs docker-registry");
    };
    // The earlier release starts with an empty data root.
    bed.stop_daemon("worker1");
    std::fs::remove_dir_all(bed.host("worker1").data_root(place)).expect("removed");
    bed.start_daemon_of("worker1", &old);
    bed.form(1);
    let m = |args: &str| bed.d("manager", args).ok();
    bed.load_on("manager", archive(&image.cmd(&["sleep", "100000"]), "api:1"));

    m("service create -d --name built --replicas 4 api:1");
    let manager = bed.node_id("manager");
    assert!(bed.await_running("manager", "built", 4).iter().all(|task| task.node == manager));
    m("service create -d --name stuck --constraint node.role==worker api:1");
    wait("the reason", || {
        let why = bed.skep("manager", &["why", "stuck"]).out;
        that(why.contains("release that cannot get images from other nodes"), why)
    });

    let name = registry.name("api:1");
    m(&format!("tag api:1 {name}"));
    m(&format!("push {name}"));
    m(&format!("service update -d --image {name} stuck"));
    bed.await_running("manager", "stuck", 1);
}
