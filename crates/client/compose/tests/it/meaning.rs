//! The meaning of keys for `skep up`: each has the effect that it has in Docker Compose, or is an error.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::{Value, json};
use skep_compose::{Condition, FileReader, LoadOptions, Project, PullPolicy, Stack, load_as_compose, with_variables};

struct Memory<'a>(&'a str);

impl FileReader for Memory<'_> {
    fn read(&self, path: &Path, _: usize) -> Result<Option<Vec<u8>>, String> {
        let other = if path.ends_with("profile.json") { "{\"defaultAction\": \"SCMP_ACT_ALLOW\"}" } else { "A=1" };
        Ok(Some(if path.ends_with("a.yml") { self.0 } else { other }.into()))
    }
}

fn project(file: &str) -> Result<Project, String> {
    let files = vec!["a.yml".to_owned()];
    let options = LoadOptions { files, directory: "/x".into(), environment: BTreeMap::new(), dotenv: None, interpolate: true };
    let mut project = load_as_compose(&options, &Memory(file)).map_err(|e| e.to_string())?;
    project.adapt("app").map_err(|e| e.to_string())?;
    Ok(project)
}

fn stack(file: &str) -> Result<Stack, String> {
    let mut project = project(file)?;
    project.take_builds("app", Path::new("/x")).map_err(|e| e.to_string())?;
    project.stack("app", &Memory(file)).map_err(|e| e.to_string())
}

/// Returns a file whose service `web` has this line.
fn with(line: &str) -> String {
    let rest = "db: {image: i, volumes: ['v:/v'], user: db}\nvolumes: {v: {}}\nnetworks: {n: {}}\nsecrets: {s: {file: s}}\nconfigs: {c: {file: c}}";
    format!(
        "services:\n  web:\n    {line}\n    {}\n  {rest}\n",
        if line.starts_with("image") || line.starts_with("build") { "" } else { "image: i" }
    )
}

/// A line for each key that changes the stack.
const EFFECTIVE: &str = "annotations: {a: b}|blkio_config: {weight: 10}|build: .|cap_add: [NET_ADMIN]|cap_drop: [ALL]|cgroup: host|\
cgroup_parent: p|command: c|configs: [c]|container_name: n|cpu_period: 10ms|cpu_quota: 5000|cpu_rt_period: 1000|cpu_rt_runtime: 500|\
cpu_shares: 2|cpus: 1|cpuset: '0'|depends_on: [db]|deploy: {replicas: 2}|device_cgroup_rules: ['c 1:3 r']|devices: [/dev/a]|dns: 10.0.0.1|\
dns_opt: [a]|dns_search: a|domainname: d|entrypoint: e|env_file: e|environment: {A: 1}|extends: db|extra_hosts: ['a:10.0.0.1']|gpus: all|\
group_add: [g]|healthcheck: {test: t}|hostname: h|image: j|init: true|ipc: host|label_file: l|labels: {a: b}|links: ['db:other']|\
logging: {driver: none}|mem_limit: 1g|mem_reservation: 1g|mem_swappiness: 1|memswap_limit: 2g|network_mode: host|networks: [n]|\
oom_kill_disable: true|oom_score_adj: 1|pid: host|pids_limit: 1|platform: linux/arm64|ports: [80]|privileged: true|profiles: [p]|\
pull_policy: never|read_only: true|restart: 'no'|runtime: r|scale: 2|secrets: [s]|security_opt: [no-new-privileges]|shm_size: 1g|\
stdin_open: true|stop_grace_period: 1s|stop_signal: KILL|sysctls: {a: 1}|tmpfs: /t|tty: true|ulimits: {nofile: 1}|user: u|\
userns_mode: host|uts: host|volumes: [/v]|volumes_from: [db]|working_dir: /w|post_start: [{command: c}]|pre_stop: [{command: c}]|\
pre_start: [{command: c}]|network_mode: 'service:db'|pid: 'service:db'|ipc: 'service:db'";
/// A line for each key, or form of a key, that stops the deploy.
const REFUSED: &str = "external_links: [a]|mac_address: '02:00:00:00:00:01'|models: [m]|pre_start: [{per_replica: true}]|\
provider: {type: t}|storage_opt: {size: 1G}|use_api_socket: true|network_mode: 'container:db'|pid: 'service:none'|ipc: 'service:web'|\
network_mode: other|networks: {n: {ipv4_address: 10.0.0.2}}|pull_policy: sometimes|volumes: ['v:/v:r0']|depends_on: [none]|depends_on: [web]";
/// Keys for development and for Windows, `expose`, which only documents, and the interval of pulls, which each deploy satisfies.
const WITHOUT_EFFECT: [&str; 8] =
    ["attach", "develop", "cpu_count", "cpu_percent", "credential_spec", "isolation", "expose", "pull_refresh_after"];

#[test]
fn each_key_of_the_specification_has_an_effect_or_is_refused() {
    let describe = |stack: Stack| {
        assert_eq!(stack.warnings, []);
        let service = |one: &skep_compose::StackService| format!("{} {} {:?}", one.body, one.stage, one.pull);
        stack.services.iter().map(service).collect::<String>()
    };
    let plain = describe(stack(&with("")).unwrap());
    for line in EFFECTIVE.split('|') {
        assert_ne!(describe(stack(&with(line)).unwrap_or_else(|e| panic!("{line}: {e}"))), plain, "{line}");
    }
    for line in REFUSED.split('|') {
        let error = stack(&with(line)).expect_err(line);
        assert!(error.starts_with("a.yml:3:"), "{line}: {error}");
    }
    let schema: Value = serde_json::from_str(include_str!("../data/compose-spec.json")).unwrap();
    let lines = EFFECTIVE.split('|').chain(REFUSED.split('|'));
    let decided: BTreeSet<&str> = lines.filter_map(|line| line.split(':').next()).chain(WITHOUT_EFFECT).collect();
    let keys = schema["definitions"]["service"]["properties"].as_object().unwrap().keys();
    // This key is newer than the schema.
    assert_eq!(keys.map(String::as_str).chain(["pre_start"]).collect::<BTreeSet<_>>(), decided);
}

#[test]
fn keys_become_fields_of_the_service() {
    let settings = "/TaskTemplate/ContainerSpec/HostConfig";
    let device = json!({"PathOnHost": "/dev/a", "PathInContainer": "/dev/a", "CgroupPermissions": "r"});
    let port =
        json!({"Protocol": "tcp", "TargetPort": 5432, "PublishedPort": 15432, "PublishMode": "host", "HostIP": "127.0.0.1"});
    for (line, pointer, expected) in [
        ("ports: ['127.0.0.1:15432:5432']", "/EndpointSpec/Ports/0", port),
        ("restart: 'no'", "/TaskTemplate/RestartPolicy/Condition", json!("none")),
        ("labels: {skep.host: a.test}", "/Labels/skep.host", json!("a.test")),
        ("labels: {traefik.enable: true}", "/Labels/traefik.enable", json!("true")),
        ("labels: {skep.host.auth: s}", "/Labels/skep.host.auth", json!("app_s")),
        ("container_name: n", "/TaskTemplate/Networks/0/Aliases", json!(["n", "web"])),
        ("network_mode: host", "/TaskTemplate/Networks", json!([{"Target": "host"}])),
        ("network_mode: none", "/TaskTemplate/Networks", Value::Null),
        ("network_mode: none", settings, json!({"NetworkMode": "none"})),
        ("devices: ['/dev/a:r']", settings, json!({"Devices": [device]})),
        ("cpu_period: 10ms", settings, json!({"CpuPeriod": 10_000})),
        ("gpus: [{count: 2}]", settings, json!({"DeviceRequests": [{"Count": 2, "Capabilities": [["gpu"]]}]})),
        (
            "security_opt: ['seccomp:profile.json']",
            settings,
            json!({"SecurityOpt": [r#"seccomp={"defaultAction":"SCMP_ACT_ALLOW"}"#]}),
        ),
        (
            "tmpfs: '/t:exec,uid=1'",
            "/TaskTemplate/ContainerSpec/Mounts/0/TmpfsOptions/Options",
            json!([["exec"], ["uid", "1"]]),
        ),
        ("volumes_from: ['db:ro']", "/TaskTemplate/ContainerSpec/Mounts/0/ReadOnly", json!(true)),
        ("volumes: ['./a:/a:z']", "/TaskTemplate/ContainerSpec/Mounts/0/Source", json!("/x/a")),
    ] {
        let stack = stack(&with(line)).unwrap();
        assert_eq!(stack.services[1].body.pointer(pointer).unwrap_or(&Value::Null), &expected, "{line}");
        assert_eq!(stack.warnings, [], "{line}");
    }
}

#[test]
fn dependencies_order_services_and_builds() {
    let file = "services:
  app: {build: app, depends_on: {migrate: {condition: service_completed_successfully}, gone: {condition: service_started, required: false}}}
  db: {image: i}
  migrate: {build: {context: m, additional_contexts: {base: 'service:tools'}}, depends_on: {db: {condition: service_healthy}}}
  tools: {build: tools}";
    let builds = project(file).unwrap().take_builds("app", Path::new("/x")).unwrap();
    assert_eq!(builds.iter().map(|build| build.service.as_str()).collect::<Vec<_>>(), ["tools", "migrate", "app"]);
    assert!(builds[1].options.contains(&"base=docker-image://app-tools:latest".to_owned()), "{builds:?}");
    let services = stack(file).unwrap().services;
    assert_eq!(services.iter().map(|service| service.stage).collect::<Vec<_>>(), [2, 0, 1, 0]);
    let awaited = &services[0].dependencies;
    assert_eq!((awaited.len(), awaited[0].service.as_str(), awaited[0].condition), (1, "app_migrate", Condition::Completed));
    assert!(services[2].body["Mode"]["ReplicatedJob"].is_object() && services[1].pull == PullPolicy::Missing);

    let cycle =
        stack("services:\n  a: {image: i, links: [b]}\n  b: {image: i, depends_on: [c]}\n  c: {image: i, depends_on: [b]}");
    assert!(cycle.as_ref().is_err_and(|e| e.starts_with("a.yml:4:") && e.contains("cycle detected: b -> c -> b")), "{cycle:?}");
}

#[test]
fn old_versions_merge_tags_and_bridges_are_accepted() {
    let file =
        "version: '2.4'\nx-a: &a {image: i}\nservices:\n  web:\n    !!merge <<: *a\nnetworks: {default: {driver: bridge}}";
    let stack = stack(file).unwrap();
    assert_eq!((stack.services[0].image.as_str(), &stack.networks[0].body["Driver"]), ("i", &json!("overlay")));
}

#[test]
fn environment_precedes_later_files_which_precede_earlier_ones() {
    let files = [("one".to_owned(), b"A=1\nB=1\nC=1".to_vec()), ("two".to_owned(), b"A=2\nB=2\nD=$C".to_vec())];
    let (variables, _) = with_variables([("A".to_owned(), "0".to_owned())].into(), &files).unwrap();
    assert_eq!(variables.values().map(String::as_str).collect::<String>(), "0211");
}

#[test]
fn members_follow_one_main_service_which_gets_their_constraints() {
    let file = "services:
  a: {image: i, network_mode: 'container:tunnel', deploy: {placement: {constraints: [node.role==worker]}}}
  b: {image: i, ipc: 'service:a'}
  vpn: {image: i, container_name: tunnel, scale: 2}";
    let services = stack(file).unwrap().services;
    let all = |pointer: &str| services.iter().map(|one| one.body.pointer(pointer).cloned()).collect::<Value>();
    assert_eq!(all("/Labels/skep.group"), json!(["app_vpn", "app_vpn", null]));
    assert_eq!(all("/Mode/Replicated/Replicas"), json!([2, 2, 2]));
    assert_eq!(all("/TaskTemplate/Placement/Constraints"), json!([null, null, ["node.role==worker"]]));
    assert_eq!(all("/TaskTemplate/ContainerSpec/HostConfig/IpcMode"), json!(["shareable", "service:app_a", null]));
    assert_eq!(all("/TaskTemplate/Networks/0/Target"), json!([null, "app_default", "app_default"]));
    assert_eq!(services[2].body["UpdateConfig"], json!({"Order": "stop-first", "Parallelism": 1}));
    for (key, cause) in [("ports: [80]", "move the key there"), ("scale: 3", "as many replicas")] {
        assert!(stack(&file.replace("a: {", &format!("a: {{{key}, "))).unwrap_err().contains(cause), "{key}");
    }
}

#[test]
fn steps_before_the_start_are_jobs_with_the_new_image() {
    let file = "services:
  db: {image: i}
  web:
    {build: ., depends_on: [db], environment: {A: 1, B: 1}, container_name: www, ports: [80], volumes: [/d], labels: {skep.userns: auto},
     pre_start: [{command: migrate now, environment: [B=2]}, {image: tool}]}";
    let services = stack(file).unwrap().services;
    let order: Vec<_> = services.iter().map(|one| format!("{} {} {}", one.stage, one.key, one.image)).collect();
    assert_eq!(order, ["0 db i", "3 web app-web:latest", "1 web-pre-start-1 app-web:latest", "2 web-pre-start-2 tool"]);
    assert_eq!(services[1].dependencies.last().unwrap().condition, Condition::Completed);
    let task = &services[2].body["TaskTemplate"];
    assert_eq!(task["ContainerSpec"]["Args"], json!(["migrate", "now"]));
    assert_eq!(task["ContainerSpec"]["Env"], json!(["A=1", "B=2"]));
    assert_eq!(task["ContainerSpec"]["Mounts"][0]["Source"], format!("app_web-{}-1", skep_types::volume::path_name("/d")));
    assert_eq!(services[2].body["Labels"]["skep.userns"], "auto");
    assert_eq!(task["Networks"][0]["Aliases"], json!(["web-pre-start-1"]));
}
