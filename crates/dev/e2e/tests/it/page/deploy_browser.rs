//! A user finds why a certificate is missing, and rolls back a failed deploy, in a browser. The steps are in
//! `crates/server/ui/web/test/swarm-deploy.test.mjs`.

use std::process::Command;

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::images::{archive, busybox};

use crate::page::browser::node;
use crate::page::details_browser::{Site, on_host};
use crate::page::needs;

const PROJECT: &str = r#"
name: shop
services:
  web: &idle
    image: busybox:1
    pull_policy: never
    command: sleep 100000
    stop_signal: SIGKILL
    environment: [V]
    deploy:
      update_config: {monitor: 1s, failure_action: pause}
  migrate:
    image: busybox:1
    pull_policy: never
    command: sh -c '[ $$V = one ] || { echo "no column <img src=x>"; exit 1; }'
    environment: [V]
    volumes: ['./same.conf:/same.conf:ro', './app.conf:/app.conf:ro']
    depends_on: [web]
  worker:
    <<: *idle
    depends_on: {migrate: {condition: service_completed_successfully}}
"#;

#[test]
fn missing_certificate_and_failed_deploy_in_a_browser() {
    needs!();
    let Some(mut node) = node() else { return };
    let bed = Testbed::bare(1, &["--ui=:8443".to_owned()]);
    bed.form(1);
    bed.load(archive(&busybox().unwrap_or_else(|| panic!("no busybox on this machine")), "busybox:1"));
    let skep = |line: &str| bed.skep("manager", &line.split(' ').collect::<Vec<_>>());
    let _ = skep("entry set --ca https://127.0.0.1:9/directory").ok();
    let labels = "-l skep.host=shop.test -l skep.host.port=80 -l skep.host.log=all --scale 1..2 --scale-connections 50";
    let _ = skep(&format!("service create -d --name site --stop-grace-period 0s {labels} busybox:1 httpd -f")).ok();
    std::fs::write(bed.scratch().join("compose.yaml"), PROJECT).expect("written");
    std::fs::write(bed.scratch().join("same.conf"), "same").expect("written");
    let up = |version: &str| {
        std::fs::write(bed.scratch().join("app.conf"), version).expect("written");
        Run::of(bed.skep_command("manager", &["up"]).current_dir(bed.scratch()).env("V", version))
    };
    let version = || bed.skep("manager", &["service", "exec", "shop_web.1", "sh", "-c", "echo $V"]).ok();
    let _ = up("one").ok();
    up("two").fails("job shop_migrate has failed");
    wait("a failed request", || {
        let url = format!("http://{}/cart", bed.address("manager"));
        let page = Run::of(Command::new("curl").args(["-si", "--noproxy", "*", "-m", "30", "-H", "Host: shop.test", &url]));
        that(page.out.starts_with("HTTP/1.1 404"), page.out)
    });

    let site = Site::open(&bed, "manager");
    node.env("SKEP_LINK", &site.link).env("SKEP_VIEWER_LINK", skep("ui link --quiet").ok());
    let _ = Run::of(on_host(&bed, "manager", &node).args(["--test", "test/swarm-deploy.test.mjs"])).ok();
    assert_eq!(version(), "one");
}
