//! Gives each kind of secret a canary, lets everything fail, and searches what leaves the administrators: the output of `up`, errors,
//! alerts, metrics, the daemon's log, and the responses for viewers.

use skep_e2e::testbed::Testbed;
use skep_e2e::web;
use skep_testkit::{images, skip};

use crate::page::access::{parts, session};
use crate::page::needs;
use crate::swarm::alerts::Inbox;

const VARIABLES: &str = "PW=CANARY-variable\nCLI=CANARY-argument\nQUOTED=\"x\"CANARY-rest\n";

/// Each service fails in another way, and repeats what it knows. The password of `cache` is not among its variables.
const FILE: &str = r#"
x-task: &task {image: busybox, pull_policy: never, command: [sleep, '9999'], stop_signal: KILL, restart: always}
secrets: {key: {file: key.txt}}
services:
  cache:
    <<: *task
    environment: {DB_PASSWORD: '${PW}', DATABASE: 'postgres://me:CANARY-url@db/shop'}
    secrets: [key]
    labels: {job.command: 'dump ${CLI}'}
    deploy: {labels: {job.command: 'dump ${CLI}', skep.volume.before: 'flush -p${CLI}'}}
    healthcheck:
      test: [CMD, sh, -c, 'echo denied $$1 $$DB_PASSWORD $$DATABASE; cat /run/secrets/key; false', -a, '${CLI}']
      interval: 200ms
      retries: 1
  hook:
    <<: *task
    environment: {ANY: '${PW}'}
    post_start: [command: [sh, -c, 'echo refused $$ANY; false']]
  word:
    <<: *task
    entrypoint: ['redis-server --requirepass ${CLI}']
  logs:
    <<: *task
    logging: {driver: splunk, options: {splunk-token: CANARY-token, splunk-url: 'http://127.0.0.1:1'}}
"#;

const COMMANDS: &str = "up --dry-run, why, why shop_cache, stack ps --no-trunc shop, stack history shop, swarm alerts, swarm status, \
                        events --swarm --since 1h --until 0s, entry ls, info, service ls";
const PATHS: &str = "services tasks containers/json?all=1 secrets volumes info events?since=1h&until=0s skep/v1/watch/all \
                     skep/v1/timeline?until=0s skep/v1/why/shop_cache skep/v1/stacks skep/v1/stacks/shop/deploy \
                     skep/v1/stacks/shop/history";

#[test]
fn no_secret_reaches_errors_alerts_logs_or_viewers() {
    needs!();
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::bare(1, &["--ui=:8443".to_owned(), "--metrics-addr=0.0.0.0:9323".to_owned()]);
    bed.form_with_defaults(1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let project = bed.scratch().join("shop");
    std::fs::create_dir(&project).expect("created");
    for (name, text) in [("compose.yaml", FILE), (".env", VARIABLES), ("key.txt", "CANARY-file\n")] {
        std::fs::write(project.join(name), text).expect("written");
    }
    let check = |place: &str, text: String| {
        assert!(!text.contains("CANARY"), "{place} has a secret: {text}");
        text
    };
    let skep = |line: &str| check(line, bed.sh("manager", &format!("cd shop; skep {line} 2>&1; true")).ok());

    let inbox = Inbox::open(bed.playground.place.machine());
    skep(&format!("swarm update --alert http://me:CANARY-webhook@{}/secret --alert-after 1s", inbox.address));
    skep("entry set --address-hook http://127.0.0.1:1/CANARY-hook");
    skep("up");
    // Its failures follow each other quickly, so the alert comes at once.
    skep(
        "service create -d --name again -e TOKEN=CANARY-again --health-cmd 'echo $TOKEN; false' --health-interval 200ms \
          --health-retries 1 --restart-delay 100ms --stop-signal KILL busybox sleep 9999",
    );
    check("an alert", inbox.await_text("health check `echo` failed with `•••`"));
    for error in ["failed with `denied ••• ••• ••• •••`", "refused •••", "--requirepass •••"]
    {
        bed.await_text("manager", "skep events --swarm --since 1h --until 0s", error);
    }
    for line in COMMANDS.split(", ") {
        skep(line);
    }

    let link = bed.skep("manager", &["ui", "link", "--quiet"]).ok();
    let (server, key) = parts(&link);
    let viewer = session(server, key);
    let get = |path: &str| {
        let answer = viewer.send("GET", &format!("{server}/{path}"));
        assert_eq!(answer.0, 200, "{path}: {}", answer.2);
        check(path, answer.2)
    };
    let seen: String = PATHS.split_whitespace().map(get).collect();
    assert!(seen.contains("exec_start: sh •••") && seen.contains("flush •••"), "{seen}");
    for id in skep("ps --all --quiet").lines() {
        // The container may have been replaced.
        check(id, viewer.send("GET", &format!("{server}/containers/{id}/json")).2);
    }
    let request = b"GET /metrics HTTP/1.0\r\n\r\n";
    check("the metrics", web::exchange(&bed.address("manager"), 9323, request, |_| false).expect("metrics"));
    check("the daemon's log", bed.log("manager"));
}
