//! Gives each kind of secret a canary, lets everything fail, and searches what leaves the administrators: the output of `up`, errors,
//! alerts, metrics, the daemon's log, the responses for viewers, images, backups, previews and the project's directory.

use std::path::Path;

use skep_e2e::testbed::Testbed;
use skep_e2e::web;
use skep_testkit::registry::Registry;
use skep_testkit::{images, skip};

use crate::page::access::{parts, session};
use crate::page::needs;
use crate::swarm::alerts::Inbox;

const VARIABLES: &str =
    "PW=CANARY-variable\nCLI=CANARY-argument\nQUOTED=\"x\"CANARY-rest\nFEED=http://feed.test/?v=1&token=CANARY-query\n";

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
      test: [CMD, sh, -c, 'echo denied $$1 $$DB_PASSWORD $$DATABASE; cat /run/secrets/key; echo $$2; false', -a, '${CLI}', '${FEED}']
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

const COMMANDS: &str = "up --dry-run, why, why SERVICE, stack ps --no-trunc shop, stack history shop, swarm alerts, swarm status, \
                        events --swarm --since 1h --until 0s, entry ls, info, service ls, protect, volume ls --swarm, node inspect self";
const PATHS: &str = "services tasks containers/json?all=1 secrets volumes info events?since=1h&until=0s skep/v1/watch/all \
                     skep/v1/timeline?until=0s skep/v1/why/SERVICE skep/v1/stacks skep/v1/stacks/shop/deploy \
                     skep/v1/stacks/shop/history skep/v1/swarm/data skep/v1/why";
/// Paths whose answers for administrators have secrets, or are next to them.
const GUARDED: &str =
    "swarm swarm/unlockkey nodes skep/v1/recovery skep/v1/swarm/status skep/v1/swarm/backup skep/v1/swarm-volumes";

/// An application that works, except for its backups. Its build knows secrets, too.
const PROTECTED: &str = r#"
x-task: &task {command: [sleep, '9999'], stop_signal: KILL, deploy: {update_config: {monitor: 1s}}}
secrets: {key: {file: secrets/key}}
configs: {settings: {file: secrets/settings}}
volumes: {data: , dumped: }
services:
  web:
    <<: *task
    build: {context: ., args: {NPM_TOKEN: '${PW}', FEED: '${FEED}'}, secrets: [key]}
    environment: {DB_PASSWORD: '${PW}'}
    secrets: [key]
    configs: [settings]
    volumes: ['./secrets/stripe.key:/stripe.key:ro', 'data:/data']
  db:
    <<: *task
    image: REGISTRY/db
    secrets: [key]
    volumes: ['dumped:/data']
    deploy: {labels: {skep.backup: every 5s, skep.backup.dump: 'echo denied $$(cat /run/secrets/key) >&2; exit 3'}}
"#;
const DOCKERFILE: &str = "FROM busybox
ARG NPM_TOKEN FEED
RUN --mount=type=secret,id=key test -s /run/secrets/key && echo $NPM_TOKEN $FEED > /dev/null
COPY . /app";
const FOR_PREVIEWS: &str = "
secrets: {key: {file: test.txt}}
configs: {settings: {file: test.txt}}
services: {web: {volumes: !override ['./test.txt:/stripe.key:ro', 'data:/data']}}";
/// The keys of an object store that refuses connections.
const STORE: &str = "SKEP_BACKUP_KEY=CANARY-backups-0123456789abcdef0123456789abcdef
AWS_ACCESS_KEY_ID=keeper
AWS_SECRET_ACCESS_KEY=CANARY-store
AWS_ENDPOINT_URL=http://127.0.0.1:1
";
/// The password of [`Registry::start_locked`], and its login as clients store it.
const LOGIN: [&str; 2] = ["sesame", "bWU6c2VzYW1l"];

/// A swarm with the project `shop`, and the secrets that must not be found.
struct Search {
    bed: Testbed,
    secrets: Vec<String>,
}

impl Search {
    fn start(files: &[(&str, &str)]) -> Option<Self> {
        let busybox = images::busybox()?;
        let bed = Testbed::bare_with(1, |place| {
            let registry = format!("--insecure-registry={}:5000", place.machine());
            vec!["--ui=:8443".to_owned(), "--metrics-addr=0.0.0.0:9323".to_owned(), registry]
        });
        bed.form_with_defaults(1);
        bed.load(images::archive(&busybox, "busybox:latest"));
        let _ = bed.sh("manager", "skep swarm update --autolock && mkdir -p shop/secrets").ok();
        let own = "skep swarm unlock-key -q && skep swarm join-token -q worker && skep swarm join-token -q manager";
        // Their starts are the same in all of them, or public.
        let own = bed.sh("manager", own).ok();
        let secrets = own.lines().filter_map(|line| line.rsplit('-').next()).chain(["CANARY"]).chain(LOGIN);
        let search = Self { secrets: secrets.map(str::to_owned).collect(), bed };
        files.iter().for_each(|(name, text)| search.write(name, text));
        Some(search)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.bed.scratch().join("shop").join(name), text).expect("written");
    }

    fn check(&self, place: &str, text: String) -> String {
        for line in text.lines() {
            assert!(!self.secrets.iter().any(|secret| line.contains(secret)), "{place} has a secret: {line:.2000}");
        }
        text
    }

    /// Returns the output of a command, which may fail.
    fn skep(&self, line: &str) -> String {
        self.check(line, self.bed.sh("manager", &format!("cd shop; skep {line} 2>&1; true")).ok())
    }

    /// Searches the files at and below a path, except those with these names. Returns their number.
    fn check_files(&self, path: &Path, except: &[&str]) -> usize {
        if except.iter().any(|name| path.ends_with(name)) {
            return 0;
        }
        if path.is_dir() {
            let entries = std::fs::read_dir(path).expect("listed");
            return entries.map(|entry| self.check_files(&entry.expect("an entry").path(), except)).sum();
        }
        self.check(&path.display().to_string(), String::from_utf8_lossy(&std::fs::read(path).expect("read")).into_owned());
        1
    }

    /// Searches the usual commands, the responses for viewers, the metrics and the log. Returns those responses.
    fn check_outputs(&self, service: &str) -> String {
        for line in COMMANDS.split(", ") {
            self.skep(&line.replace("SERVICE", service));
        }
        let link = self.bed.skep("manager", &["ui", "link", "--quiet"]).ok();
        let (server, key) = parts(&link);
        let viewer = session(server, key);
        let get = |path: &str| {
            let answer = viewer.send("GET", &format!("{server}/{}", path.replace("SERVICE", service)));
            assert_eq!(answer.0, 200, "{path}: {}", answer.2);
            self.check(path, answer.2)
        };
        let seen = PATHS.split_whitespace().map(get).collect();
        // Viewers need not get an answer, and a container may have been replaced.
        let containers = self.skep("ps --all --quiet");
        let containers = containers.lines().map(|id| format!("containers/{id}/json"));
        for path in containers.chain(GUARDED.split_whitespace().map(str::to_owned)) {
            self.check(&path, viewer.send("GET", &format!("{server}/{path}")).2);
        }
        let request = b"GET /metrics HTTP/1.0\r\n\r\n";
        self.check("the metrics", web::exchange(&self.bed.address("manager"), 9323, request, |_| false).expect("metrics"));
        self.check("the daemon's log", self.bed.log("manager"));
        seen
    }
}

#[test]
fn no_secret_reaches_errors_alerts_logs_or_viewers() {
    needs!();
    let Some(search) = Search::start(&[("compose.yaml", FILE), (".env", VARIABLES), ("key.txt", "CANARY-file\n")]) else {
        return skip("needs the static busybox");
    };
    let inbox = Inbox::open(search.bed.playground.place.machine());
    search.skep(&format!("swarm update --alert http://me:CANARY-webhook@{}/secret --alert-after 1s", inbox.address));
    search.skep("entry set --address-hook 'http://127.0.0.1:1/CANARY-hook?token=CANARY-query'");
    search.skep("up");
    // Its failures follow each other quickly, so the alert comes at once.
    search.skep(
        "service create -d --name again -e TOKEN=CANARY-again --health-cmd 'echo $TOKEN; false' --health-interval 200ms \
          --health-retries 1 --restart-delay 100ms --stop-signal KILL busybox sleep 9999",
    );
    search.check("an alert", inbox.await_text("health check `echo` failed with `•••`"));
    for error in ["failed with `denied ••• ••• ••• ••• http://feed.test/?v=1&token=", "refused •••", "--requirepass •••"]
    {
        search.bed.await_text("manager", "skep events --swarm --since 1h --until 0s", error);
    }
    let seen = search.check_outputs("shop_cache");
    assert!(seen.contains("exec_start: sh •••") && seen.contains("flush •••"), "{seen}");
}

#[test]
fn no_secret_reaches_images_backups_previews_or_the_project() {
    needs!();
    let files = [
        (".env", VARIABLES),
        ("secrets/key", "CANARY-file\n"),
        ("secrets/settings", "CANARY-config\n"),
        ("secrets/stripe.key", "CANARY-mount\n"),
        ("secrets/store", STORE),
        (".gitignore", ".env\nsecrets\n"),
        (".dockerignore", ".env\nsecrets\n"),
        ("Dockerfile", DOCKERFILE),
        ("test.txt", "PW=for-tests\nFEED=none\n"),
    ];
    let Some(mut search) = Search::start(&files) else { return skip("needs the static busybox") };
    let machine = search.bed.playground.place.machine();
    let address = format!("{machine}:5000");
    let Some(_registry) = Registry::start_locked(&search.bed.disk().join("registry"), address.parse().expect("an address"))
    else {
        return skip("needs docker-registry");
    };
    search.write("compose.yaml", &PROTECTED.replace("REGISTRY", &address));
    let inbox = Inbox::open(machine);
    let succeed = |search: &Search, line: &str| {
        search.check(line, search.bed.sh("manager", &format!("cd shop; {{ {line}; }} 2>&1")).ok())
    };
    for line in [
        "git init -q && git add . && mkdir ../target",
        &format!("skep swarm update --alert http://{}/secret --alert-after 1s", inbox.address),
        &format!("echo sesame | skep login -u me --password-stdin {address}"),
        &format!("skep tag busybox {address}/db && skep push {address}/db && skep rmi {address}/db"),
        "skep protect --to $(realpath ../target)",
        "skep secret create store secrets/store",
        "skep service create -d --name vault --mount src=vault,dst=/d -l 'skep.backup=every 5s' -l skep.backup.to=s3://vault \
         -l skep.backup.secret=store --stop-signal KILL busybox sleep 9999",
        "skep up --with-registry-auth",
        "skep service exec shop_web cp /stripe.key /data",
    ] {
        succeed(&search, line);
    }
    let keys = search.bed.sh("manager", "grep -ohE '[0-9a-f]{64}' config/skep/*/skep-recovery.key").ok();
    assert_eq!(keys.lines().count(), 2, "for volumes and for stacks");
    search.secrets.extend(keys.lines().map(str::to_owned));

    search.check("an alert", inbox.await_text("exited with code 3: denied •••"));
    search.bed.await_text("manager", "skep why vault", "127.0.0.1");
    succeed(&search, "skep volume backup shop_data && skep swarm backup ../target/swarm");
    assert!(search.check_files(&search.bed.scratch().join("target"), &[]) > 2);

    succeed(&search, "skep history --no-trunc shop-web && skep image inspect shop-web");
    succeed(&search, "skep export -o ../image.tar $(skep create shop-web true)");
    search.check_files(&search.bed.scratch().join("image.tar"), &[]);

    let refusal = search.skep("up --preview p1 --dry-run");
    for object in ["the file .env", "the secret key", "file secrets/stripe.key", "file secrets/settings"] {
        assert!(refusal.contains(object), "{object}: {refusal}");
    }
    search.write("compose.preview.yaml", FOR_PREVIEWS);
    succeed(&search, "skep up --preview p1 --env-file test.txt web");
    let inside =
        "skep service exec shop-p1_web sh -c 'env; find /stripe.key /settings /run/secrets /data -type f -exec cat {} +'";
    assert!(succeed(&search, inside).contains("for-tests"));
    succeed(&search, "skep service inspect shop-p1_web");

    search.skep("why vault");
    search.check_outputs("shop_db");
    search.check("an alert", inbox.await_text("vault"));
    search.check_files(&search.bed.scratch().join("shop"), &[".env", "secrets"]);
}
