//! A second deploy gives the same swarm as a fresh one, or names the key that it cannot change.

use serde_json::Value;

use super::Project;
use crate::swarm::needs;

/// Keys of services with values. Empty values and zeros are easily mistaken for missing ones.
const KEYS: &str = "
annotations: {a: ''} | {a: b}
blkio_config: {weight: 10} | {weight: 20}
cap_add: [SYS_TIME] | [NET_ADMIN]
cap_drop: [ALL] | [CHOWN]
cgroup: host | private
command: [a, b] | [b, a]
command: [a, ''] | [a, '', '']
configs: [c] | [{source: c, mode: 0}]
container_name: one | two
cpu_shares: 2 | 4
cpus: 0.5 | 1
cpuset: '0' | 0-1
deploy: {labels: {a: ''}} | {labels: {b: ''}}
deploy: {endpoint_mode: dnsrr} | {endpoint_mode: vip}
deploy: {placement: {preferences: [spread: node.labels.a]}} | {placement: {max_replicas_per_node: 1}}
deploy: {restart_policy: {delay: 0s}} | {restart_policy: {window: 1s, max_attempts: 1}}
deploy: {update_config: {parallelism: 0}} | {rollback_config: {parallelism: 0}}
devices: [/dev/null] | ['/dev/null:/dev/other:r']
dns: [10.0.0.1, 10.0.0.2] | [10.0.0.2, 10.0.0.1]
dns_opt: [a] | [b]
dns_search: a | b
domainname: a | b
entrypoint: a | b
environment: [UNSET_VARIABLE] | [UNSET_VARIABLE=]
extra_hosts: ['a:10.0.0.1'] | ['a:10.0.0.2']
group_add: [0] | [1]
healthcheck: {disable: true} | {retries: 1}
hostname: a | b
init: false | true
ipc: shareable | host
labels: [a] | [b]
logging: {driver: none} | {driver: json-file, options: {tag: ''}}
mem_limit: 10m | 20m
mem_reservation: 10m | 20m
mem_swappiness: 0 | 1
memswap_limit: 100m, mem_limit: 100m | 0, mem_limit: 100m
network_mode: none | host
networks: {default: {aliases: [a]}} | {default: {driver_opts: {a: ''}}}
oom_score_adj: 1 | -1
pid: host | ''
pids_limit: 5 | -1
platform: linux/arm64 | linux/amd64
ports: ['127.0.0.1:81:80'] | ['127.0.0.2:81:80']
post_start: [command: a] | [{command: a, user: b}]
pre_stop: [command: a] | [command: b]
privileged: true | false
read_only: true | false
restart: 'no' | always
security_opt: ['no-new-privileges:false'] | [no-new-privileges]
shm_size: 1m | 2m
stdin_open: true | false
stop_grace_period: 0s | 1s
stop_signal: INT | HUP
sysctls: {net.ipv4.ip_local_reserved_ports: ''} | {net.core.somaxconn: 0}
tmpfs: /t | '/t:exec'
tty: true | false
ulimits: {core: 0} | {core: -1}
user: '0' | '1'
uts: host | ''
volumes: ['data:/d'] | ['data:/d:nocopy']
working_dir: /a | /b";

/// Returns a file with a service for each key, which has its first value, its second one, or none.
fn file(choice: usize) -> String {
    let service = |(number, line): (usize, &str)| {
        let (key, values) = line.split_once(": ").expect("a key");
        let setting = values.split(" | ").nth(choice).map(|value| format!(", {key}: {value}")).unwrap_or_default();
        format!("  {key}{number}: {{image: 'busybox:1.28', pull_policy: never, scale: 0{setting}}}\n")
    };
    let services: String = KEYS.trim().lines().enumerate().map(service).collect();
    format!("services:\n{services}volumes: {{data: }}\nconfigs: {{c: {{content: c}}}}")
}

/// Returns the specs of all services, without the IDs of other objects.
fn specs(shop: &Project) -> Vec<String> {
    let ids = shop.skep("network ls -q --no-trunc").ok() + " " + &shop.skep("config ls -q").ok();
    let plain = |service: &Value| ids.split_whitespace().fold(service["Spec"].to_string(), |spec, id| spec.replace(id, ""));
    let services = shop.bed.api("manager", "GET", "/services", None).expect("listed");
    let mut all: Vec<&Value> = services.as_array().expect("a list").iter().collect();
    all.sort_by_key(|service| service["Spec"]["Name"].as_str());
    all.into_iter().map(plain).collect()
}

#[test]
fn each_key_of_a_service_changes_as_in_a_fresh_deploy() {
    needs!();
    let shop = Project::on(1);
    shop.write("compose.yaml", &file(0));
    let fresh = [0, 1, 2].map(|choice| {
        let _ = shop.skep("down");
        let _ = shop.up(&file(choice), "").ok();
        assert_eq!(shop.skep("up").ok(), "Stack shop is up to date");
        specs(&shop)
    });
    // Each value follows each other one.
    for choice in [0, 1, 2, 1, 0, 2] {
        let _ = shop.up(&file(choice), "--yes").ok();
        let different: Vec<_> =
            specs(&shop).into_iter().zip(&fresh[choice]).filter(|(second, fresh)| second != *fresh).collect();
        assert!(different.is_empty(), "{different:#?}");
    }
}

#[test]
fn keys_of_other_objects_are_named_if_they_cannot_change() {
    needs!();
    let shop = Project::on(1);
    let file = |section: &str, setting: &str| {
        let object = |(name, keys)| format!("{name}: {{one: {{{keys}{}}}}}\n", if name == section { setting } else { "" });
        let objects = [("networks", ""), ("volumes", ""), ("configs", "content: c, ")].map(object).concat();
        format!("services: {{a: {{<<: *idle, networks: [one], volumes: ['one:/d'], configs: [one]}}}}\n{objects}")
    };
    let _ = shop.up(&file("", ""), "").ok();
    let settings = [
        "internal: true",
        "attachable: true",
        "enable_ipv6: true",
        "driver_opts: {encrypted: ''}",
        "ipam: {config: [subnet: 10.9.0.0/24]}",
    ];
    for setting in settings.into_iter().chain(["driver: macvlan"]) {
        shop.up(&file("networks", setting), "--yes")
            .fails(&format!("networks.one.{} differs", setting.split(':').next().expect("a key")));
    }
    let labelled = shop.up(&file("networks", "labels: [a=b]"), "");
    assert!(
        labelled.err.contains("WARNING: networks.one.labels differs") && !labelled.out.contains("up to date"),
        "{labelled:?}"
    );
    shop.up(&file("configs", "template_driver: golang"), "").fails("configs.one.template_driver differs");
    shop.up(&file("volumes", "driver_opts: {type: tmpfs, device: tmpfs}"), "").fails("shop_one keeps its driver_opts");

    shop.up(&file("volumes", "name: other"), "").fails("/d will have the files of other, and no longer those of shop_one");
    assert!(shop.skep("up --yes").ok().contains("is interrupted: it stops first, because it writes to a volume"));
    shop.skep("stack rollback shop").fails("/d will have the files of shop_one, and no longer those of other");
    let _ = shop.skep("stack rollback --yes --wait shop").ok();

    // The remedy works, and these settings then count as equal.
    let all = settings.join(", ").replace("encrypted: ''", "com.docker.network.driver.mtu: 1400");
    let _ = shop.up(&file("networks", &format!("name: second, {all}")), "").ok();
    assert_eq!(shop.skep("up").ok(), "Stack shop is up to date");
}
