//! The images and sent files of a stack: how long they live, and who can read them.

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};
use skep_testkit::registry::Registry;

use super::Project;
use crate::swarm::needs;

const BUILT: &str = "
services:
  web: {<<: *idle, build: app, image: shop-app, volumes: ['./key:/key:ro']}
  worker: {<<: *idle, image: shop-app}";

fn write_version(shop: &Project, version: &str) {
    shop.write("app/Dockerfile", "FROM busybox:1.28\nCOPY version /\n");
    shop.write("app/version", version);
    shop.write("key", version);
}

#[test]
fn builds_and_files_leave_with_their_version() {
    needs!();
    let shop = Project::on(1);
    let count = || shop.bed.api("manager", "GET", "/info", None).expect("answered")["Images"].as_u64().expect("a number");
    let others = count();
    for version in 1..=12 {
        write_version(&shop, &version.to_string());
        let _ = shop.up(BUILT, "").ok();
    }
    wait("a build and files for each of ten versions", || that(count() == others + 20, format!("{} images", count() - others)));
    let cached = || {
        shop.bed.api("manager", "GET", "/system/df?verbose=1", None).expect("answered")["BuildCacheUsage"]["Items"]
            .as_array()
            .map(Vec::len)
    };
    wait("their steps in the cache", || that(cached() == Some(10), format!("{:?}", cached())));
    let _ = shop.skep("image prune --force").ok();
    shop.skep("stack rollback shop 2").fails("stack shop has no deploy \"2\"");
    let _ = shop.skep("stack rollback --wait shop 3").ok();
    assert_eq!(shop.inside("shop_web", "cat /version /key").ok(), "33");
}

#[test]
fn preview_has_its_own_build_and_cannot_read_sent_files() {
    needs!();
    let shop = Project::on(1);
    write_version(&shop, "main");
    shop.up("services: {web: {build: app}}", "--no-build").fails("no manager has a build named shop-web:latest");
    let _ = shop.up(BUILT, "").ok();
    assert!(!shop.skep("image ls --all").ok().contains("skep-files"));
    assert!(shop.skep("create --pull never skep-files:shop_web none").err.contains("No such image"));
    write_version(&shop, "branch");
    let _ = shop.up(BUILT, "--preview p1").ok();
    assert_eq!(shop.inside("shop-p1_worker", "cat /version").ok(), "branch");
}

#[test]
fn image_that_its_registry_refuses_is_reported_and_still_moves() {
    needs!();
    let bed = Testbed::bare_with(3, |place| vec!["--insecure-registry".to_owned(), format!("{}:5000", place.machine())]);
    bed.form(1);
    let address = format!("{}:5000", bed.playground.place.machine());
    let start = |name| Registry::start(&bed.playground.place.data.join(name), address.parse().expect("an address"));
    let Some(registry) = start("registry") else { return skep_testkit::skip("needs docker-registry") };
    let empty = bed.playground.place.data.join("empty");
    let shop = Project::of(bed);
    write_version(&shop, "1");
    for line in [format!("build -t {address}/app app"), format!("push {address}/app")] {
        let _ = shop.skep(&line).ok();
    }
    let placement = "deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.role == worker]}}";
    let _ = shop
        .up(&format!("services: {{web: {{<<: *idle, image: '{address}/app', pull_policy: always, {placement}}}}}"), "")
        .ok();
    drop(registry);
    let _registry = Registry::start(&empty, address.parse().expect("an address"));
    shop.skep("up").fails("could not look up the image");
    let _ = shop.skep("up --pull missing").ok();
    shop.skep("up --pull always").fails("could not look up the image");

    let node = shop.node("shop_web");
    let _ = shop.skep(&format!("node update --availability drain {node}")).ok();
    wait("another node", || that(shop.node("shop_web") != node, "the same"));
}

#[test]
fn moved_tag_is_named_and_only_deployed_on_request() {
    needs!();
    let bed = Testbed::bare_with(1, |place| vec!["--insecure-registry".to_owned(), format!("{}:5000", place.machine())]);
    bed.form(1);
    let address = format!("{}:5000", bed.playground.place.machine());
    let data = bed.playground.place.data.join("registry");
    let Some(_registry) = Registry::start(&data, address.parse().expect("an address")) else {
        return skep_testkit::skip("needs docker-registry");
    };
    let shop = Project::of(bed);
    let publish = |version: &str| {
        shop.write("app/Dockerfile", &format!("FROM busybox:1.28\nENV VERSION={version}\nVOLUME /of-{version}\n"));
        let id = shop.skep(&format!("build -q -t {address}/db app")).ok();
        for line in [format!("push {address}/db"), format!("image rm {id}")] {
            let _ = shop.skep(&line).ok();
        }
    };
    let service =
        format!("{{image: '{address}/db', command: sleep 9999, stop_signal: KILL, deploy: {{update_config: {{monitor: 1s}}}}");
    let file = |more: &str| format!("services: {{db: {service}, volumes: ['data:/d']}}, {more}}}\nvolumes: {{data: {{}}}}");
    let version = |service: &str| shop.inside(service, "echo $VERSION").ok();
    shop.up(&file(""), "").fails("shop_db: its image cannot be read");
    publish("1");
    let _ = shop.up(&file(""), "").ok();
    let task = shop.bed.running("manager", "shop_db");

    publish("2");
    let both = file(&format!("added: {service}}}"));
    assert!(shop.up(&both, "").ok().contains("shop_db keeps its image. The registry has a newer"));
    assert_eq!((shop.bed.running("manager", "shop_db"), version("shop_added")), (task, "1".to_owned()));
    let _ = shop.up(&both, "--pull always --yes").ok();
    assert_eq!(version("shop_db"), "2");
    let _ = shop.skep("stack rollback --wait --yes shop").ok();
    let _ = shop.up(&both, "").ok();
    assert_eq!(version("shop_db"), "1");

    publish("3");
    let _ = shop.skep("down").ok();
    shop.up(&file(""), "").fails("shop_db opens the files of shop_data with a new version");
}

#[test]
fn earlier_version_returns_without_its_registry_and_its_node() {
    needs!();
    let bed = Testbed::bare_with(2, |place| vec!["--insecure-registry".to_owned(), format!("{}:5000", place.machine())]);
    bed.form(1);
    let address = format!("{}:5000", bed.playground.place.machine());
    let data = bed.playground.place.data.join("registry");
    let Some(registry) = Registry::start(&data, address.parse().expect("an address")) else {
        return skep_testkit::skip("needs docker-registry");
    };
    let shop = Project::of(bed);
    let placement = "deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.role == worker]}}";
    let _ = shop.bed.d("manager", "swarm update --task-history-limit 1").ok();
    let ids = ["1", "2"].map(|version| {
        write_version(&shop, version);
        let id = shop.skep(&format!("build -q -t {address}/app app")).ok();
        for line in [format!("push {address}/app"), format!("image rm {id}")] {
            let _ = shop.skep(&line).ok();
        }
        let _ = shop
            .up(&format!("services: {{web: {{<<: *idle, image: '{address}/app', pull_policy: always, {placement}}}}}"), "")
            .ok();
        wait("the copy of the manager", || that(shop.skep(&format!("image inspect {id}")).code == 0, "none"));
        id
    });
    drop(registry);
    let _ = shop.skep("image prune --force").ok();
    wait("the removal from the worker", || {
        let run = shop.bed.d("worker1", &format!("image rm {}", ids[0]));
        that(run.code == 0, format!("{run:?}"))
    });
    let _ = shop.skep("stack rollback --wait shop").ok();
    assert_eq!(shop.inside("shop_web", "cat /version").ok(), "1");
}

#[test]
fn image_that_was_built_again_under_its_name_is_deployed_and_can_be_taken_back() {
    needs!();
    let shop = Project::on(1);
    let file = "services: {web: {<<: *idle, image: 'mine:1'}, other: {<<: *idle, image: 'mine:2', pull_policy: missing}}";
    for version in ["one", "two"] {
        write_version(&shop, version);
        let _ = shop.skep("build -t mine:1 -t mine:2 app").ok();
        let _ = shop.up(file, "").ok();
        assert_eq!(["shop_web", "shop_other"].map(|service| shop.inside(service, "cat /version").ok()), [version; 2]);
    }
    assert_eq!(shop.up(file, "").ok(), "Stack shop is up to date");
    let _ = shop.skep("stack rollback --wait shop").ok();
    assert_eq!(shop.inside("shop_web", "cat /version").ok(), "one");
}
