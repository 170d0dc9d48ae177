//! Deploys that are judged by the answers of the application.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use skep_e2e::load::Load;
use skep_e2e::{that, wait, web};

use super::Project;
use crate::swarm::needs;

/// Answers with a status for visitors, and with another one for the probes of its own node.
const PAGE: &str = r#"#!/bin/sh
case $REMOTE_ADDR in *127.0.0.1*) status=$PROBES;; *) status=$VISITORS;; esac
printf 'HTTP/1.1 %s X\r\nConnection: close\r\nContent-Length: 2\r\n\r\n%s' $status $VERSION
"#;

/// Returns an application that needs a second to listen, behind its own proxy.
fn file(version: &str, probes: u16, visitors: u16, monitor: &str) -> String {
    format!(
        "services:
  app:
    <<: *idle
    command: sh -c 'sleep 1; httpd -h /www; trap \"sleep 2; exit\" TERM; until test -e /crash; do sleep 0.1; done; exit 3'
    stop_signal: TERM
    volumes: ['./www:/www:ro']
    environment: {{VERSION: {version}, PROBES: {probes}, VISITORS: {visitors}}}
    networks: {{default: {{ipv4_address: 10.77.0.2}}}}
    deploy: {{update_config: {{monitor: {monitor}}}, rollback_config: {{monitor: 1s, order: start-first}}}}
  proxy: {{<<: *idle, command: nc -ll -p 80 -e nc 10.77.0.2 80, ports: ['8080:80']}}
networks: {{default: {{ipam: {{config: [subnet: 10.77.0.0/24]}}}}}}"
    )
}

fn await_version(shop: &Project, version: &str) {
    wait(version, || web::get(&shop.bed.address("manager"), 8080).and_then(|page| that(page == version, page)));
}

fn deployed() -> Project {
    let shop = Project::on(2);
    shop.write("www/cgi-bin/index.cgi", PAGE);
    std::fs::set_permissions(shop.directory.join("www/cgi-bin/index.cgi"), PermissionsExt::from_mode(0o755)).expect("changed");
    let _ = shop.up(&file("v1", 200, 200, "1s"), "").ok();
    await_version(&shop, "v1");
    shop
}

#[test]
fn deploys_behind_the_own_proxy_lose_no_request_and_errors_are_taken_back() {
    needs!();
    let shop = deployed();
    let load = Load::start(&[shop.bed.address("manager")], 8080, 1, Duration::from_millis(50));
    let _ = shop.up(&file("v2", 200, 200, "1s"), "").ok();
    await_version(&shop, "v2");
    shop.up(&file("v3", 500, 500, "1s"), "").fails("port 80 gives status 500, and the previous version gave status 200");
    assert_eq!(load.so_far().1, 0, "{:?}", load.stop());

    shop.up(&file("v4", 200, 500, "1s"), "").fails("port 8080 of shop_proxy gave status 200 before the deploy, and status 500");
    await_version(&shop, "v2");
    let _ = shop.up(&file("v5", 500, 500, "1s, failure_action: continue"), "").ok();
    // An application that was broken before is not taken back, but it is no success either.
    shop.up(&file("v6", 500, 500, "1s"), "").fails("shop_proxy is deployed, but http://");
    assert_eq!(shop.inside("shop_app", "echo $VERSION").ok(), "v6");
}

#[test]
fn new_task_serves_before_the_monitor_period_ends_and_the_old_one_returns_after_a_crash() {
    needs!();
    let shop = deployed();
    let old = shop.bed.await_running("manager", "shop_app", 1);
    std::thread::scope(|scope| {
        let deploy = scope.spawn(|| shop.up(&file("v2", 200, 200, "100s"), ""));
        wait("only the new version", || {
            let pages: Vec<_> = (0..10).map(|_| web::get(&shop.bed.address("manager"), 8080)).collect();
            that(pages.iter().all(|page| page.as_deref() == Ok("v2")), format!("{pages:?}"))
        });
        let both = shop.bed.await_running("manager", "shop_app", 2);
        let new = both.iter().find(|task| !old.contains(task)).expect("a new task");
        let _ = shop.inside(&new.id, "touch /crash");
        deploy.join().expect("ended").fails("shop_app was rolled back");
    });
    await_version(&shop, "v1");
    assert_eq!(shop.bed.running("manager", "shop_app"), old);
}

#[test]
fn bad_version_with_files_ends_before_its_health_check_and_a_worker_never_runs_twice() {
    needs!();
    let shop = Project::on(1);
    shop.write("www/cgi-bin/index.cgi", PAGE);
    std::fs::set_permissions(shop.directory.join("www/cgi-bin/index.cgi"), PermissionsExt::from_mode(0o755)).expect("changed");
    let file = |status: u16| {
        format!(
            "services:
  app:
    <<: *idle
    command: httpd -f -h /www
    volumes: ['./www:/www:ro', 'uploads:/uploads']
    environment: {{VERSION: v{status}, PROBES: {status}, VISITORS: {status}}}
    healthcheck: {{test: 'wget -qO- http://127.0.0.1/', interval: 200ms}}
    ports: ['8080:80']
  beat: {{<<: *idle, environment: {{V: {status}}}, healthcheck: {{test: 'true', interval: 2s}}}}
volumes: {{uploads: }}"
        )
    };
    let _ = shop.up(&file(200), "").ok();
    let name = shop.inside("shop_app", "hostname").ok();
    let with_one_worker = |command: &(dyn Fn() -> skep_e2e::Run + Sync)| {
        std::thread::scope(|scope| {
            let change = scope.spawn(command);
            while !change.is_finished() {
                let workers = shop.skep("ps -q -f name=shop_beat").ok();
                assert!(workers.lines().count() <= 1, "{workers}");
                std::thread::sleep(Duration::from_millis(100));
            }
            change.join().expect("ended")
        })
    };
    let _ = with_one_worker(&|| shop.skep("service update --quiet --force shop_beat")).ok();
    with_one_worker(&|| shop.up(&file(500), "")).fails("port 80 gives status 500");
    await_version(&shop, "v200");
    assert_eq!(shop.inside("shop_app", "hostname").ok(), name);
}

#[test]
fn files_outside_of_volumes_survive_a_crash_but_no_update() {
    needs!();
    let shop = Project::on(2);
    let program = "echo start >> /starts; until rm /crash; do sleep 0.2; done; exit 1";
    let file =
        |mode: u8| format!("services: {{app: {{<<: *idle, command: [sh, -c, '{program}'], environment: {{MODE: {mode}}}}}}}");
    let starts = |expected: usize| {
        wait("the starts in the layer", || {
            let found = shop.inside("shop_app", "cat /starts");
            that(found.out.lines().count() == expected, found.out)
        });
    };
    let _ = shop.up(&file(1), "").ok();
    for expected in [2, 3] {
        // The container may end before the command has answered.
        let _ = shop.inside("shop_app", "touch /crash");
        starts(expected);
    }
    let _ = shop.up(&file(2), "").ok();
    starts(1);
}

#[test]
fn host_name_that_answers_with_errors_is_a_problem() {
    needs!();
    let shop = deployed();
    let broken = file("v2", 200, 500, "1s, failure_action: continue");
    let _ = shop.up(&broken.replace("deploy: {", "deploy: {labels: {skep.host: shop.test, skep.host.port: 80}, "), "-d").ok();
    wait("the problem", || {
        let _ = shop.bed.sh("manager", &format!("curl -s -H 'Host: shop.test' http://{}/", shop.bed.address("manager")));
        let why = shop.skep("why").out;
        that(why.contains("shop.test: most requests through manager get a status from 500"), why)
    });
}

#[test]
fn deploy_waits_until_a_published_port_accepts_connections() {
    needs!();
    let shop = Project::on(1);
    let file =
        "services: {app: {<<: *idle, command: sh -c 'sleep 15; exec httpd -f -h /etc', ports: ['8080:80', '9229:9229']}}";
    let shown = shop.up(file, "").ok();
    assert!(shown.contains(":8080   404 in"), "{shown}");
}
