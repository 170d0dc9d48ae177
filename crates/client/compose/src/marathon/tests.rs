//! Conversions, judged by the requests that the loader makes of their results.

use proptest::prelude::*;
use serde_json::{Value, json};
use skep_options::ServiceOptions;
use skep_types::spec::{ServiceMode, ServiceSpec};

use super::{convert, load};

const GROUP: &str = include_str!("../../tests/data/marathon/group.json");
const POD: &str = include_str!("../../tests/data/marathon/pod.json");
const JOBS: &str = include_str!("../../tests/data/marathon/jobs.json");

/// Returns the specs by name, each with the added field `After`, and the paths of the losses.
fn converted(text: &str) -> (Value, Vec<String>) {
    let result = convert(text.as_bytes()).unwrap();
    let mut specs = json!({});
    for mut service in load(&result.yaml).unwrap().services {
        service.body["After"] = service.dependencies.iter().map(|other| other.service.as_str()).collect();
        specs[service.name] = service.body;
    }
    (specs, result.losses.into_iter().map(|loss| loss.path).collect())
}

/// Compares values of a spec. `~` abbreviates the path to its container.
#[track_caller]
fn check(spec: &Value, expected: &Value) {
    for (path, value) in expected.as_object().unwrap() {
        let found = spec.pointer(&format!("/{}", path.replace('~', "TaskTemplate/ContainerSpec")));
        assert_eq!(found.unwrap_or(&Value::Null), value, "{path} of {spec}");
    }
}

fn app(fields: &str) -> String {
    format!(r#"{{"id": "a", "cmd": "run", {fields}}}"#)
}

#[test]
fn group_becomes_a_stack_and_names_each_loss() {
    let (specs, losses) = converted(GROUP);
    let web = json!({
        "After": ["shop_db-main"], "Mode/Replicated/Replicas": 10, "Labels/team": "Café",
        "~/Image": "shop:2", "~/Command": ["/bin/sh", "-c"], "~/Args": ["serve --port $PORT0 --name ${NAME:-x}"],
        "~/Env": ["EMPTY=", "PORT0=8080", "PORT=8080", "PORT_HTTP=8080", "PRICE=$5"],
        "~/Healthcheck/Test": ["CMD", "curl", "-fgsS", "http://127.0.0.1:8080/ready"], "~/Ulimits/0/Hard": 2048,
        "TaskTemplate/Resources/Limits": {"MemoryBytes": 256 << 20}, "TaskTemplate/Resources/Reservations/NanoCPUs": 250_000_000,
        "TaskTemplate/Placement/Preferences/0/Spread/SpreadDescriptor": "node.labels.rack",
        "EndpointSpec/Ports": [{"Protocol": "tcp", "TargetPort": 8080, "PublishedPort": 10080, "PublishMode": "ingress"}],
        "UpdateConfig": {"Order": "start-first", "Parallelism": 2},
    });
    check(&specs["shop_web"], &web);
    let database = json!({
        "~/Mounts/0/Source": "shop_db-main-data-{{.Task.Slot}}", "~/Mounts/0/Target": "/var/lib/db", "~/Mounts/1": null,
        "~/Secrets/0/SecretName": "shop-password", "~/Command": null, "~/Args": ["--quiet"], "EndpointSpec/Ports": null,
        "TaskTemplate/Placement": {"MaxReplicas": 1, "Constraints": ["node.labels.disk == ssd", "node.ip != 10.0.0.7"]},
        "UpdateConfig/Order": "stop-first",
    });
    check(&specs["shop_db-main"], &database);
    let web = ["container.docker.parameters[1]", "dependencies[1]", "healthChecks[0]", "labels.HAPROXY_0_VHOST", "uris"];
    let database = ["container.volumes[0].persistent", "env.PASSWORD", "secrets.first.source"];
    let expected =
        web.iter().map(|path| format!("apps[0].{path}")).chain(database.map(|path| format!("groups[0].apps[0].{path}")));
    assert_eq!(losses, expected.collect::<Vec<_>>());
}

#[test]
fn pod_becomes_a_group_with_one_network_and_shared_volumes() {
    let (specs, losses) = converted(POD);
    let both = json!({
        "Mode/Replicated/Replicas": 2, "~/Mounts/0/Source": "news_site-pages-{{.Task.Slot}}", "Labels/skep.volume.wait": "0",
    });
    specs.as_object().unwrap().values().for_each(|spec| check(spec, &both));
    check(&specs["news_site"], &json!({"EndpointSpec/Ports/0/TargetPort": 9100, "~/Mounts/0/ReadOnly": true}));
    let member = json!({
        "Labels/skep.group": "news_site", "~/HostConfig/NetworkMode": "service:news_site",
        "~/Env": ["ENDPOINT_STATS=9100", "LEVEL=debug"], "~/Healthcheck/Test": ["CMD", "nc", "-z", "127.0.0.1", "9100"],
    });
    check(&specs["news_site-writer"], &member);
    assert_eq!(losses, ["containers[1]", "containers[1].healthCheck", "scheduling.upgrade", "volumes[0]"]);
}

#[test]
fn host_network_stays_unless_the_command_takes_its_port_from_a_variable() {
    let movable = converted(r#"{"id": "a", "cmd": "serve $PORT0"}"#).0;
    check(&movable["a_a"], &json!({"~/Image": "host:", "EndpointSpec/Ports/0/TargetPort": 20000, "~/Env/0": "PORT0=20000"}));
    let fixed = converted(&app(r#""ports": [81], "requirePorts": true"#)).0;
    check(&fixed["a_a"], &json!({"TaskTemplate/Networks/0/Target": "host", "TaskTemplate/Placement/MaxReplicas": 1}));
}

#[test]
fn jobs_get_schedules_that_the_managers_accept() {
    let (specs, losses) = converted(JOBS);
    let first = json!({
        "Labels/skep.schedule": "30 3 * * *", "Labels/skep.schedule.zone": "Europe/Berlin", "Labels/skep.schedule.late": "15m0s",
        "TaskTemplate/RestartPolicy/MaxAttempts": 2,
    });
    check(&specs["stack_nightly-export"], &first);
    check(&specs["stack_report"], &json!({"Labels/skep.schedule.after": "nightly-export", "~/Command": ["/report"]}));
    assert_eq!(losses, ["[0].owner", "[0].schedule"]);
    for (interval, times) in [
        ("R/2026-02-03T04:25:00+02:00/P1D", "25 2 * * *"),
        ("R/2026-02-03T04:25:00.000Z/PT10M", "5-59/10 * * * *"),
        ("R/2026-02-03T07:25Z/PT6H", "25 1-23/6 * * *"),
        ("R/2026-02-03T04:25:00Z/P1W", "25 4 * * 2"),
        ("R/2026-05-03T04:25:00Z/P3M", "25 4 3 2-12/3 *"),
        ("R//PT1H", "0 * * * *"),
        ("R//PT1H30M", "every 1h30m0s"),
        ("R1//PT1S", "every 5s"),
    ] {
        let specs = converted(&json!({"name": "j", "command": "run", "schedule": interval}).to_string()).0;
        let paused = interval.starts_with("R1").then_some("true");
        check(&specs["stack_j"], &json!({"Labels/skep.schedule": times, "Labels/skep.schedule.pause": paused}));
        let labels = serde_json::from_value(specs["stack_j"]["Labels"].clone()).unwrap();
        let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
        assert_eq!(ServiceOptions::parse(&ServiceSpec { labels, mode, ..ServiceSpec::default() }).errors().next(), None);
    }
}

#[test]
fn files_are_read_as_people_save_them() {
    let expected = convert(GROUP.as_bytes()).unwrap();
    let windows = format!("\u{feff}{}", GROUP.replace('\n', "\r\n"));
    let edited = GROUP.replace(": 10,", ": \"10\", // \"peak\n").replace("\"--quiet\"", "\"--quiet\", /* ] */");
    for bytes in [windows.encode_utf16().flat_map(u16::to_le_bytes).collect(), windows.into_bytes(), edited.into_bytes()] {
        assert_eq!(convert(&bytes).unwrap(), expected);
    }
    let (specs, _) = converted(&format!(r#"{{"app": {}}} {POD}"#, app(r#""tasksRunning": 1"#)));
    assert!(specs.as_object().unwrap().keys().eq(["stack_a", "stack_news-site", "stack_news-site-writer"]));
}

#[test]
fn errors_name_their_place() {
    for (text, expected) in [
        (String::new(), "no application"),
        (r#"{"id": "café", "cmd": "x"}"#.to_owned(), "characters of ASCII"),
        (app(r#""mem": ${MEMORY}"#), "line 1 column 34: if this is a template"),
        (app(r#""instances": 1.5"#), "instances: must be a whole number"),
        (app(r#""env": ["A=1"]"#), "env: must be an object"),
        (app(r#""constraints": [["rack", "LIKE", "r[1-3]"]]"#), "constraints[0]: a swarm has no expressions"),
        (r#"[{"id": "a/b", "cmd": "x"}, {"id": "a-b", "cmd": "x"}]"#.to_owned(), "[1]: two services"),
        (app(r#""dependencies": ["b"]"#) + r#"{"id": "b", "cmd": "x", "dependencies": ["/a"]}"#, "dependency cycle"),
    ] {
        let error = convert(text.as_bytes()).unwrap_err()[0].to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// Returns the pointers to a value and to all its parts.
fn pointers(value: &Value, at: String) -> Vec<String> {
    let fields = value.as_object().into_iter().flatten().map(|(key, part)| (format!("{at}/{key}"), part));
    let items = value.as_array().into_iter().flatten().enumerate().map(|(index, part)| (format!("{at}/{index}"), part));
    fields.chain(items).flat_map(|(at, part)| pointers(part, at)).chain([at.clone()]).collect()
}

#[test]
fn no_added_field_is_ignored_and_no_wrong_value_panics() {
    for text in [GROUP, POD, JOBS] {
        let original: Value = serde_json::from_str(text).unwrap();
        let before = convert(text.as_bytes()).unwrap();
        for at in pointers(&original, String::new()) {
            let with = |value: Value| {
                let mut changed = original.clone();
                *changed.pointer_mut(&at).unwrap() = value;
                convert(changed.to_string().as_bytes())
            };
            for wrong in [json!(null), json!(-1), json!("é/"), json!([[1]]), json!({"a": 1})] {
                assert_ne!(with(wrong), Err(Vec::new()));
            }
            let Some(mut fields) = original.pointer(&at).and_then(Value::as_object).cloned() else { continue };
            fields.insert("novel".to_owned(), json!(0));
            let is_lost = before
                .losses
                .iter()
                .any(|loss| loss.path.replace(['.', '['], "/").replace(']', "") == at.trim_start_matches('/'));
            assert!(is_lost || with(fields.into()).as_ref() != Ok(&before), "{at}");
        }
    }
}

#[test]
fn example_in_the_manual_is_correct() {
    let page = include_str!("../../../../../docs/marathon.md");
    let block = |kind: &str| page.split("```").find_map(|part| part.strip_prefix(kind)).unwrap();
    let result = convert(block("json\n").as_bytes()).unwrap();
    assert_eq!(result.yaml, block("yaml\n"));
    assert!(result.losses.iter().map(|loss| format!("web.json: {loss}")).eq(block("text\n").lines()));
}

proptest! {
    #[test]
    fn arguments_and_variables_arrive_unchanged(text in r#"(\$\{a|[$}a0:#'"\\/*,é \n\t\]-]){0,12}"#) {
        let specs = converted(&json!({"id": "a", "args": ["run", text], "env": {"A": text}}).to_string()).0;
        check(&specs["a_a"], &json!({"~/Args": ["run", text], "~/Env": [format!("A={text}")]}));
    }
}

#[test]
fn capacities_are_rounded_within_their_limits() {
    for (healthy, over, order, parallelism) in
        [(1.0, 0.5, "start-first", 2), (0.5, 0.1, "stop-first", 2), (1.0, 0.1, "start-first", 1)]
    {
        let strategy = json!({"minimumHealthCapacity": healthy, "maximumOverCapacity": over});
        let container = json!({"docker": {"image": "web", "network": "BRIDGE"}});
        let app = json!({"id": "web", "instances": 5, "container": container, "upgradeStrategy": strategy});
        let (specs, _) = converted(&app.to_string());
        check(&specs["web_web"], &json!({"UpdateConfig": {"Order": order, "Parallelism": parallelism}}));
    }
}

#[test]
fn applications_in_the_network_of_the_host_get_different_ports() {
    let app =
        |id: &str, port: u16| json!({"id": id, "container": {"docker": {"image": "i"}}, "portDefinitions": [{"port": port}]});
    let (specs, _) = converted(&json!([app("/s/a", 0), app("/s/b", 20001), app("/s/c", 0)]).to_string());
    check(&specs["s_a"], &json!({"~/Env/0": "PORT0=20000"}));
    check(&specs["s_c"], &json!({"~/Env/0": "PORT0=20002"}));
}

#[test]
fn long_name_of_a_pod_is_not_repeated_for_its_containers() {
    let container = |name: &str| json!({"name": name, "image": {"kind": "DOCKER", "id": "i"}});
    let pod = json!({"id": "/pod-with-multiple-containers", "containers": [container("sleep1"), container("sleep2")]});
    assert!(converted(&pod.to_string()).0["pod-with-multiple-containers_sleep2"].is_object());
}
