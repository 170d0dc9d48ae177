//! Names, addresses and files that a Compose file has on one host.

use std::os::unix::fs::{PermissionsExt, chown};

use skep_e2e::{that, wait};

use super::Project;
use crate::swarm::needs;

const NAMES: &str = r#"
services:
  db.main:
    <<: *idle
    command: [sh, -c, 'echo ${COMPOSE_PROJECT_NAME} >/who; exec httpd -f -h / -p $$(lookup db.main):80']
    entrypoint: [sh, -c, 'printf "%s\n" "nslookup -type=a \$$1 | sed -n \"/^Name/{n;s/.* //p}\"" >/bin/lookup; chmod +x /bin/lookup; exec "$$@"', sh]
    healthcheck: {test: 'wget -qO- http://$$(lookup db.main)/who', interval: 1s, start_period: 60s}
    networks: [shared, own.net]
  app-with-a-name-that-is-too-long-for-a-label-in-the-domain-name-system: {<<: *idle}
  app: {<<: *idle, networks: [shared, own.net]}
networks: {own.net: , shared: {external: true, name: a-shared}}
"#;

#[test]
fn names_lead_to_the_own_task_and_the_own_stack() {
    needs!();
    let shop = Project::on(2);
    shop.write(".env", "");
    let _ = shop.skep("network create a-shared").ok();
    shop.up(NAMES, "").fails("skep network rm a-shared && skep network create --driver overlay --attachable a-shared");
    let _ = shop.skep("network rm a-shared").ok();
    let _ = shop.skep("network create --driver overlay --attachable a-shared").ok();
    for stack in ["shop", "blog"] {
        let _ = shop.up(NAMES, &format!("-p {stack}")).ok();
    }
    for stack in ["shop", "blog"] {
        for name in ["db.main".to_owned(), format!("{stack}-db.main-1")] {
            let script = format!(
                "for ip in $(nslookup -type=a {name} | sed -n '/^Name/{{n;s/.* //p}}'); do wget -qO- http://$ip/who; done"
            );
            wait(&name, || {
                let run = shop.inside(&format!("{stack}_app"), &script);
                that(run.out.trim() == stack, format!("{run:?}"))
            });
        }
    }
}

#[test]
fn services_that_need_each_other_begin_on_one_node() {
    needs!();
    let shop = Project::on(3);
    let file = "
services:
  db: {<<: *idle, command: httpd -f -h /etc, ports: ['127.0.0.1:5432:80', '127.0.0.2:5432:80']}
  client: {<<: *idle, network_mode: host}
  socket: {<<: *idle, volumes: ['/run/shop-sockets:/s']}
  app: {<<: *idle, volumes: ['media:/m']}
  proxy: {<<: *idle, volumes: ['media:/m:ro', './logs:/logs', '/etc:/host:ro'], depends_on: [app]}
volumes: {media: }";
    let plan = shop.up(file, "").ok();
    let _ = std::fs::remove_dir("/run/shop-sockets");
    assert!(plan.contains("stays on manager, whose network or sockets it uses"), "{plan}");
    for service in ["db", "client", "socket", "app", "proxy"] {
        assert_eq!(shop.node(&format!("shop_{service}")), shop.bed.node_id("manager"), "{service}");
    }
    let _ = shop.inside("shop_client", "wget -qO- http://127.0.0.1:5432/hosts http://127.0.0.2:5432/hosts").ok();
    assert!(shop.skep("up").ok().contains("is up to date"));

    let file = "services:\n  a: {<<: *idle, volumes: [/a]}\n  b: {<<: *idle, volumes: [/b]}\n  c: {<<: *idle, volumes: [/c]}";
    let run = shop.up(file, "-p blog");
    assert!(run.code == 0 && run.err.contains("For a standby, add the label skep.volume.copies: 2"), "{run:?}");
    let node = shop.node("blog_a");
    assert_eq!([shop.node("blog_b"), shop.node("blog_c")], [node.as_str(); 2]);
    let moved = file.replace("[/a]", &format!("[/a], deploy: {{placement: {{constraints: [node.id != {node}]}}}}"));
    let plan = shop.up(&moved, "blog").ok();
    assert!(plan.contains("stops until its volumes have moved from worker"), "{plan}");
}

#[test]
fn files_and_secrets_look_as_in_compose() {
    needs!();
    let shop = Project::on(1);
    for (name, text) in [("key", "k"), ("empty", ""), ("keys/one", "1"), ("music/large", "")] {
        shop.write(name, text);
    }
    let key = shop.directory.join("key");
    chown(&key, Some(999), Some(999))
        .and_then(|()| std::fs::set_permissions(&key, PermissionsExt::from_mode(0o400)))
        .expect("changed");
    std::fs::File::create(shop.directory.join("music/large")).and_then(|file| file.set_len(101_000_000)).expect("extended");
    let file = "
services:
  app:
    <<: *idle
    secrets: [key, empty, keys]
    volumes: ['./certs:/certs:ro', './music:/music:ro', 'old:/old']
    tmpfs: ['/t:size=10%']
    mem_limit: 100m
    memswap_limit: -1
secrets: {key: {file: key}, empty: {file: empty}, keys: {file: keys}, unused: {file: missing}}
volumes: {old: {external: true}}";
    shop.up(file, "").fails("external volume \"old\" not found");
    assert_eq!(shop.skep("network ls -q --filter name=shop").ok(), "");
    let _ = shop.skep("volume create old").ok();
    let _ = shop.up(file, "").ok();
    let seen =
        shop.inside("shop_app", "cd /run/secrets; stat -c %u/%a key; stat -c %s empty keys/one /music/large; ls -d /certs /t");
    assert_eq!(seen.ok(), "999/400\n0\n1\n101000000\n/certs\n/t");
    assert!(shop.skep("up").ok().contains("is up to date"));
}

#[test]
fn service_without_restart_runs_once_for_each_version() {
    needs!();
    let shop = Project::on(1);
    for version in ["1", "2"] {
        let file = format!(
            "services:
  migrate: {{<<: *idle, command: 'true'}}
  store: {{<<: *idle, volumes: ['rows:/v'], depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}
  seed: {{<<: *idle, command: sh -c 'echo {version} >>/v/rows', volumes: ['rows:/v']}}
volumes: {{rows: }}"
        );
        let _ = shop.up(&file, "").ok();
    }
    assert_eq!(shop.inside("shop_store", "cat /v/rows").ok(), "1\n2");
    let why = shop.skep("why shop").out;
    assert!(why.contains("shop_migrate completed at ") && why.contains("shop_seed completed at "), "{why}");
    shop.write(
        "once.yaml",
        "services: {a: {image: 'busybox:1.28', command: 'true', deploy: {restart_policy: {condition: on-failure}}}}",
    );
    let _ = shop.skep("stack deploy --resolve-image never --detach=false -c once.yaml once").ok();
}

#[test]
fn single_services_are_deployed_and_the_stack_stops_and_starts() {
    needs!();
    let shop = Project::on(1);
    let file = "
services:
  db: {<<: *idle, volumes: [/data]}
  web: {<<: *idle, depends_on: [db], scale: 2, environment: [V=1]}
  agent: {<<: *idle, environment: [V=1], deploy: {mode: global, update_config: {monitor: 1s}}}";
    shop.up(file, "web nope").fails("no such service: nope");
    let _ = shop.up(file, "web").ok();
    let listed = || shop.skep("service ls --format {{.Name}}={{.Replicas}}").ok().replace('\n', " ");
    assert_eq!(listed(), "shop_db=1/1 shop_web=2/2");
    let web = shop.bed.running("manager", "shop_web");
    let _ = shop.up(&file.replace("V=1", "V=2"), "-p shop agent").ok();
    assert_eq!(shop.bed.running("manager", "shop_web"), web);

    let _ = shop.inside("shop_db", "touch /data/row").ok();
    for _ in 0..2 {
        let _ = shop.skep("stack stop shop").ok();
        assert_eq!(shop.skep("ps -q").ok(), "");
    }
    let _ = shop.skep("stack start shop").ok();
    assert_eq!(listed(), "shop_agent=1/1 shop_db=1/1 shop_web=2/2");
    let _ = shop.inside("shop_db", "test -e /data/row").ok();
    assert!(shop.skep("up db agent").ok().contains("is up to date"));
}

#[test]
fn drain_names_a_database_that_its_loopback_port_ties() {
    needs!();
    let shop = Project::on(2);
    let _ = shop
        .up("services: {db: {<<: *idle, ports: ['127.0.0.1:5432:5432', '127.0.0.2:5432:5432'], volumes: [/data]}}", "")
        .ok();
    let drained = shop.skep("node update --availability drain manager");
    assert!(drained.code == 0 && drained.err.contains("stop and wait, because they can only run on manager"), "{drained:?}");
}

#[test]
fn naming_a_service_activates_its_profile() {
    needs!();
    let shop = Project::on(1);
    let file = "services: {web: *idle, tools: {<<: *idle, profiles: [debug]}, other: {<<: *idle, profiles: [debug]}}";
    let _ = shop.up(file, "tools").ok();
    assert_eq!(shop.skep("service ls --format {{.Name}}").ok(), "shop_tools");
    let _ = shop.skep("stack stop shop").ok();
    let started = shop.skep("up");
    assert!(started.code == 0 && started.err.contains("service shop_tools stays stopped"), "{started:?}");
}
