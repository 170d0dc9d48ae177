//! Compose files under `skep up` on three hosts: files, order, rollbacks and keys, seen from inside the containers.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::Command;

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait, web};
use skep_testkit::images;

use crate::swarm::coexist::on;
use crate::swarm::needs;

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];
/// Settings of all services, for quick deploys.
const COMMON: &str = "
name: shop
x-idle: &idle
  image: busybox:1.28
  pull_policy: never
  command: sleep 100000
  stop_signal: SIGKILL
  deploy: &deploy {update_config: {monitor: 2s}, restart_policy: {delay: 0s}}
";

/// A swarm, and a computer with a project that the hosts do not see.
struct Laptop {
    bed: Testbed,
    files: PathBuf,
}

impl Laptop {
    fn new() -> Self {
        let bed = Testbed::swarm(3, 1);
        let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
        bed.load(images::archive(&image, "busybox:1.28"));
        let files = bed.scratch().join("files");
        std::fs::create_dir_all(bed.scratch().join("project")).expect("a directory");
        Self { bed, files }
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.files.join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).and_then(|()| std::fs::write(&path, text)).expect("written");
    }

    fn compose(&self, text: &str) {
        self.write("compose.yaml", &format!("{COMMON}{text}"));
    }

    /// Runs `skep` in a new checkout of the project, which exists only for this command.
    fn skep(&self, line: &str) -> Run {
        let skep = self.bed.skep_command("manager", &line.split_whitespace().collect::<Vec<_>>());
        let script = r#"mount -t tmpfs project "$1" && cp -dR --preserve=mode "$0/." "$1" && cd "$1" && shift && exec "$@""#;
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "--propagation", "private", "sh", "-c", script])
            .arg(&self.files)
            .arg(self.bed.scratch().join("project"));
        command.arg(skep.get_program()).args(skep.get_args());
        for (name, value) in skep.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        Run::of(&mut command)
    }

    /// Runs a script in a task, such as `web.1`.
    fn inside(&self, task: &str, script: &str) -> Run {
        self.bed.skep("manager", &["service", "exec", &format!("shop_{task}"), "sh", "-c", script])
    }

    fn host_of(&self, service: &str) -> &'static str {
        let node = self.bed.await_running("manager", &format!("shop_{service}"), 1).remove(0).node;
        HOSTS.into_iter().find(|host| self.bed.node_id(host) == node).expect("a host")
    }

    fn tasks(&self) -> String {
        let mut ids: Vec<String> = self.skep("stack ps -q shop").ok().lines().map(str::to_owned).collect();
        ids.sort();
        ids.join(" ")
    }
}

const FILES: &str = "
services:
  web:
    <<: *idle
    volumes: ['./app.conf:/app.conf', './site:/etc/site:ro']
    deploy: {<<: *deploy, mode: global}
  db: {<<: *idle, volumes: ['./data:/data', /anonymous]}
  report: {<<: *idle, volumes: ['./data/export:/export', './app.conf:/app.conf:ro']}
";

#[test]
fn files_of_another_computer_reach_the_tasks_and_data_survives_drains() {
    needs!();
    let laptop = Laptop::new();
    laptop.compose(FILES);
    laptop.write("app.conf", "first");
    laptop.write("data/seed", "seed");
    assert!(laptop.skep("up --dry-run").out.contains("./site does not exist, so the tasks get an empty directory"));
    laptop.write("site/run", "#!/bin/sh\necho ran");
    laptop.write("site/empty", "");
    std::fs::set_permissions(laptop.files.join("site/run"), std::fs::Permissions::from_mode(0o755)).expect("changed");
    symlink("run", laptop.files.join("site/link")).expect("a link");
    let dry = laptop.skep("up --dry-run");
    assert!(
        dry.code == 2 && dry.out.contains("./site is sent with the deploy") && dry.out.contains("./data is kept in the volume"),
        "{dry:?}"
    );
    assert_eq!(laptop.skep("volume ls --swarm -q").ok() + &laptop.skep("service ls -q").ok(), "");

    laptop.skep("up").fails("shop_web cannot write to ./app.conf");
    let _ = laptop.skep("up --yes").ok();
    for host in HOSTS {
        let container = laptop.bed.d(host, "ps -q --filter name=shop_web").ok();
        let script = "cat /app.conf /etc/site/empty; /etc/site/link; touch /etc/site/new 2>/dev/null || echo read-only";
        assert_eq!(laptop.bed.docker(host, &["exec", &container, "sh", "-c", script]).ok(), "firstran\nread-only", "{host}");
    }
    let _ = laptop.inside("db.1", "echo row > /data/export/row; echo kept > /anonymous/file").ok();
    let check = || {
        wait("the data", || {
            let found =
                laptop.inside("db.1", "cat /data/seed /anonymous/file").out + &laptop.inside("report.1", "cat /export/row").out;
            that(found == "seedkept\nrow\n", found)
        });
    };
    check();

    // A new checkout has other times, and replaces no task.
    let tasks = laptop.tasks();
    assert!(laptop.skep("up").ok().contains("Stack shop is up to date"));
    assert_eq!(laptop.tasks(), tasks);
    laptop.write("app.conf", "second");
    laptop.write("data/seed", "must not arrive");
    laptop.compose(&FILES.replace("db: {", "db: {environment: {A: 1}, "));
    laptop.skep("up").fails("./data may have changes that its volume shop_data-");
    let _ = laptop.skep("up --yes").ok();
    assert!(laptop.skep("up").ok().contains("Stack shop is up to date"));
    assert_eq!(laptop.inside("report.1", "cat /app.conf").ok(), "second");
    check();

    for _ in 0..2 {
        let host = laptop.host_of("db");
        let _ = laptop.skep(&format!("node update --availability drain --volumes move {host}")).ok();
        wait("another host", || that(laptop.host_of("db") != host, host));
        check();
        let _ = laptop.skep(&format!("node update --availability active {host}")).ok();
    }
    let _ = laptop.skep("down").ok();
    let _ = laptop.skep("up --yes").ok();
    check();
}

#[test]
fn tasks_that_share_files_run_on_one_node() {
    needs!();
    let laptop = Laptop::new();
    let parent = tempfile::tempdir().expect("a directory");
    let directory = parent.path().join("media");
    let file = "
services:
  web: {<<: *idle, volumes: ['uploads:/uploads'], deploy: {<<: *deploy, replicas: 3}}
  one: {<<: *idle, volumes: ['DIR:/media']}
  two: {<<: *idle, volumes: ['DIR/new:/new'], deploy: {<<: *deploy, placement: {constraints: [node.role == worker]}}}
  reader: {<<: *idle, volumes: ['/etc/passwd:/users:ro']}
volumes: {uploads: {}}
";
    let file = file.replace("DIR", &directory.display().to_string());
    laptop.compose(&file.replace("one: {", "one: {deploy: {placement: {constraints: [node.role == manager]}}, "));
    laptop.skep("up").fails("no node meets the constraints of all services that use");
    laptop.compose(&file);
    let first = laptop.skep("up").ok();
    assert!(first.contains(&format!("has {} of {} as the volume", directory.display(), laptop.host_of("two"))), "{first}");
    assert_eq!(laptop.host_of("one"), laptop.host_of("two"));
    let _ = laptop.inside("web.1", "echo photo > /uploads/a").ok();
    assert!(laptop.skep("up").ok().contains("Stack shop is up to date"));
    for _ in 0..2 {
        for slot in 1..=3 {
            assert_eq!(laptop.inside(&format!("web.{slot}"), "cat /uploads/a").ok(), "photo");
        }
        let _ = laptop.skep("down").ok();
        let _ = laptop.skep("up").ok();
    }
}

const ORDERED: &str = r#"
services:
  db:
    <<: *idle
    command: sh -c 'sleep 2; exec httpd -f -h /bin'
    healthcheck: {test: 'wget -qO /dev/null http://127.0.0.1/sh', interval: 1s, start_period: 10m, start_interval: 1s}
  migrate:
    image: busybox:1.28
    pull_policy: never
    command: sh -c 'echo migrating; wget -qO /dev/null http://db/sh && [ $$V != no-schema ]'
    environment: [V]
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *idle
    command: sh -c '[ $$V != crash ] && exec sleep 100000'
    environment: [V]
    depends_on: &migrated {migrate: {condition: service_completed_successfully}}
  worker: {<<: *idle, environment: [V], depends_on: *migrated}
  once: {image: 'busybox:1.28', pull_policy: never, restart: 'no', command: echo once, environment: [V]}
"#;

#[test]
fn migration_gates_the_deploy_and_a_failure_returns_the_whole_stack() {
    needs!();
    let laptop = Laptop::new();
    let up = |version: &str| {
        laptop.write(".env", &format!("V={version}\n"));
        laptop.skep("up")
    };
    let versions = || ["web.1", "worker.1"].map(|task| laptop.inside(task, "echo $V").ok()).join(" ");
    let runs = |word: &str| laptop.skep("stack logs shop").ok().lines().filter(|line| line.ends_with(word)).count();
    laptop.compose(ORDERED);
    let _ = up("one").ok();
    assert_eq!((versions().as_str(), runs("migrating"), runs("once")), ("one one", 1, 1));
    let tasks = laptop.tasks();
    laptop.skep("up --env-file /dev/null").fails("shop_web: V would lose a value");
    assert!(up("one").ok().contains("Stack shop is up to date"));
    assert_eq!(laptop.tasks(), tasks);

    let web = laptop.bed.running("manager", "shop_web");
    up("no-schema").fails("job shop_migrate has failed");
    let again = up("no-schema");
    assert!(again.out.contains("runs again, because it has failed"), "{again:?}");
    again.fails("job shop_migrate has failed");
    assert_eq!((versions().as_str(), laptop.bed.running("manager", "shop_web")), ("one one", web));

    let _ = up("two").ok();
    let crashed = up("crash");
    assert!(crashed.err.contains("shop_web was rolled back") && !crashed.out.contains("shop_web converged"), "{crashed:?}");
    crashed.fails("Changes that shop_migrate has made to data are not undone");
    assert_eq!(versions(), "two two");
    let states = laptop.skep("stack history --format {{.State}} shop").ok();
    assert!(states.starts_with("failed\nsucceeded\nfailed"), "{states}");
    assert!(laptop.skep("why shop").ok().contains("Returned to the previous version: shop_web, shop_worker"));
    let _ = laptop.skep("stack rollback shop").ok();
    for service in ["web", "worker"] {
        let variables =
            laptop.skep(&format!("service inspect --format {{{{.Spec.TaskTemplate.ContainerSpec.Env}}}} shop_{service}")).ok();
        assert!(!variables.contains("crash"), "{variables}");
    }
}

const KEYS: &str = "
services:
  db:
    <<: *idle
    command: sh -c 'mkdir /w; echo private > /w/index.html; exec httpd -f -h /w'
    container_name: database
    shm_size: 7m
    restart: unless-stopped
    ports: ['127.0.0.1:15432:80']
  client: {<<: *idle, links: ['db:other'], tmpfs: '/run:exec', labels: {skep.volume.wait: 5m}}
  alone: {<<: *idle, network_mode: none}
  debug: {<<: *idle, profiles: [debug]}
networks: {default: {driver: bridge}}
";

#[test]
fn keys_have_their_effect_or_stop_the_deploy() {
    needs!();
    let laptop = Laptop::new();
    laptop.compose(&KEYS.replace("network_mode: none", "network_mode: 'container:gone'"));
    laptop.skep("up").fails("services.alone.network_mode: no service has the container_name gone");
    laptop.compose(KEYS);
    let plan = laptop.skep("up --dry-run client").out;
    assert!(plan.contains("+ service shop_client") && plan.contains("+ service shop_db") && !plan.contains("alone"), "{plan}");
    assert_eq!(laptop.skep("service ls -q").ok(), "");

    let first = laptop.skep("up -d --build --profile debug");
    assert!(!first.err.contains("compose.yaml:"), "{first:?}");
    let _ = first.ok();
    assert_eq!(laptop.inside("db.1", "df -k /dev/shm | tail -n 1 | tr -s ' ' | cut -d ' ' -f 2").ok(), "7168");
    assert_eq!(laptop.inside("client.1", "wget -qO- http://database/; wget -qO- http://other/").ok(), "private\nprivate");
    assert!(!laptop.inside("alone.1", "cat /proc/net/dev").ok().contains("eth"));
    assert!(laptop.skep("service inspect --format {{.Spec.Labels}} shop_client").ok().contains("skep.volume.wait:5m"));
    assert_eq!(on(&laptop.bed, "manager", "curl -sS http://127.0.0.1:15432/").ok(), "private");
    assert!(laptop.skep("service ls").ok().contains("127.0.0.1:15432->"));
    for host in HOSTS {
        assert!(web::get(&laptop.bed.address(host), 15432).is_err(), "{host}");
    }
    // Services of other profiles stay.
    assert!(laptop.skep("up").ok().contains("Stack shop is up to date"));

    laptop.write(".env", "COMPOSE_PROJECT_NAME=staging\nCOMPOSE_FILE=compose.yaml:more.yaml\n");
    laptop.write("more.yaml", "services: {extra: {image: 'busybox:1.28', pull_policy: never}}");
    laptop.skep("up").fails("Use -p shop for that stack and its volumes, or -p staging for a new one");
    laptop.skep("up --dry-run -p staging").fails("port '15432' is already in use by service 'shop_db'");
    assert!(laptop.skep("up --dry-run -p staging extra").out.contains("+ service staging_extra"));
    let _ = laptop.skep("down -p shop").ok();
    assert!(laptop.skep("up --dry-run").out.contains("+ service staging_db"));
}
