//! Files that Docker Compose reads differently from `docker stack`. The expected values are those of `docker compose config` 5.5.

use std::path::Path;

use serde_json::{Value, json};
use skep_compose::{ServiceBuild, Stack, load_as_compose};

use crate::common::{Memory, options};

/// Loads the files whose names begin with `compose`.
fn up(files: &[(&str, &str)]) -> Result<(Stack, Vec<ServiceBuild>), skep_compose::FileErrors> {
    let named: Vec<&str> = files.iter().map(|(name, _)| *name).filter(|name| name.starts_with("compose")).collect();
    let memory = Memory::of(files);
    let mut project = load_as_compose(&options(&named), &memory)?;
    project.adapt("app")?;
    let builds = project.take_builds("app", Path::new("/app"))?;
    Ok((project.stack("app", &memory)?, builds))
}

/// Returns the spec of a service that has these keys in consecutive files.
fn spec(keys: &[&str]) -> Value {
    let rest = "volumes: {one: , two: , a.b: {external: true}}\nsecrets: {a: {file: a.env}, b: {file: b.env}}\nnetworks: {back: {internal: true}}";
    let texts: Vec<String> = keys.iter().map(|keys| format!("services: {{web: {{image: i, {keys}}}}}\n{rest}")).collect();
    let mut files: Vec<(&str, &str)> =
        ["compose.yml", "compose2.yml"].into_iter().zip(texts.iter().map(String::as_str)).collect();
    files.extend([("a.env", "DB=shop"), ("b.env", "URL=${API:-none}/${DB:-none}")]);
    up(&files).unwrap_or_else(|e| panic!("{keys:?}: {e}")).0.services.remove(0).body
}

#[test]
fn containers_get_the_values_of_compose() {
    let cases: &[(&[&str], &str, Value)] = &[
        (&["env_file: [a.env, b.env], environment: [API=api]"], "/Env/2", json!("URL=api/shop")),
        (&[r#"command: 'bot #general "x\ty" `a b`'"#], "/Args", json!(["bot", "#general", "x\ty", "`a b`"])),
        (&["command: 'serve 2>log'"], "/Args", json!(["serve"])),
        (&[r#"command: "sh -c 'echo $(date) $UNSET'""#], "/Args/2", json!("echo $(date) ")),
        (&["entrypoint: '', command: a b"], "/Command", json!(["a", "b"])),
        (&["volumes: ['one:/data/']", "volumes: ['two:/data']"], "/Mounts/1", Value::Null),
        (&["volumes: ['one:/d', 'two:/d:rwz']"], "/Mounts/0/Source", json!("app_two")),
        (&["volumes: ['a.b:/d']"], "/Mounts/0/Source", json!("a.b")),
        (&["secrets: [a]", "secrets: [{source: b, target: /run/secrets/a}]"], "/Secrets/0/SecretName", json!("app_b")),
        (&["tmpfs: '/t:size=1k'", "tmpfs: '/t:size=2k'"], "/Mounts/0/TmpfsOptions/SizeBytes", json!(2048)),
        (&["devices: ['/dev/a:/x']", "devices: ['/dev/b:/x']"], "/HostConfig/Devices/0/PathOnHost", json!("/dev/b")),
        (&["dns: !reset []", "dns: 1.1.1.1"], "/DNSConfig/Nameservers", json!(["1.1.1.1"])),
        (&["dns: '${UNSET}', platform: '${UNSET:-}', memswap_limit: -1"], "/DNSConfig", Value::Null),
    ];
    for (keys, path, expected) in cases {
        assert_eq!(spec(keys)["TaskTemplate"]["ContainerSpec"].pointer(path).unwrap_or(&Value::Null), expected, "{keys:?}");
    }
    let task = &spec(&["platform: amd64, deploy: {restart_policy: {condition: unless-stopped}}"])["TaskTemplate"];
    assert_eq!([&task["Placement"]["Platforms"][0]["OS"], &task["RestartPolicy"]["Condition"]], ["linux", "any"]);
}

#[test]
fn operator_within_a_word_does_not_cut_off_a_password() {
    assert_eq!(
        spec(&["command: '--pass a&b;c --save'"])["TaskTemplate"]["ContainerSpec"]["Args"],
        json!(["--pass", "a&b;c", "--save"])
    );
}

#[test]
fn only_services_with_a_route_to_the_outside_publish_ports() {
    assert!(spec(&["ports: [80], networks: [back]"])["EndpointSpec"]["Ports"].is_null());
    assert!(spec(&["ports: [80], networks: [back, default]"])["EndpointSpec"]["Ports"].is_array());
}

#[test]
fn included_project_keeps_its_directory_and_variables_and_can_be_changed() {
    let part = "services: {web: {build: {args: [V=$V]}, environment: [V], env_file: a.env, secrets: [s]}}\nsecrets: {s: {environment: V}}";
    let main = "include: [sub/part.yml]\nservices: {web: {environment: [B=main]}}";
    let (stack, builds) =
        up(&[("compose.yml", main), ("sub/part.yml", part), ("sub/.env", "V=sub"), ("sub/a.env", "A=$V")]).expect("valid");
    assert_eq!(stack.services[0].body["TaskTemplate"]["ContainerSpec"]["Env"], json!(["A=sub", "B=main", "V=sub"]));
    assert_eq!(stack.secrets[0].data.as_ref().map(|data| &data.bytes[..]), Some(&b"sub"[..]));
    assert!(builds[0].context == "/app/sub" && builds[0].options.contains(&"V=sub".to_owned()), "{builds:?}");
}

#[test]
fn variables_of_an_included_project_fill_only_lists_in_environment() {
    let files = |keys: &str| {
        let part = format!("services: {{web: {{image: i, {keys}}}, zero: {{image: i, environment: {{Z: z}}}}}}");
        let texts = [
            ("compose.yml", "include: [sub/part.yml]"),
            ("sub/part.yml", &part),
            ("sub/.env", "V=sub"),
            ("sub/a.env", "A=${V:-none}/$TAG"),
        ];
        Memory::of(&texts)
    };
    let load = |keys: &str| load_as_compose(&options(&["compose.yml"]), &files(keys)).expect("valid");
    let cases = [
        ("environment: [V, TAG]", json!(["TAG=1.2", "V=sub"]), false),
        ("environment: {V: , TAG: }", json!(["TAG=1.2", "V"]), true),
        ("environment: {V: }, extends: zero", json!(["V=sub", "Z=z"]), false),
        ("env_file: a.env", json!(["A=none/1.2"]), false),
    ];
    for (keys, expected, warns) in cases {
        let project = load(keys);
        let stack = project.stack("app", &files(keys)).expect("valid");
        assert_eq!(stack.services[0].body["TaskTemplate"]["ContainerSpec"]["Env"], expected, "{keys}");
        assert_eq!(project.warnings().iter().any(|warning| warning.path == "services.web.environment.V"), warns, "{keys}");
    }
    let mut project = load("build: {args: [V, TAG]}");
    assert!(project.warnings().iter().any(|warning| warning.path == "services.web.build.args.V"));
    let options = project.take_builds("app", Path::new("/app")).expect("valid").remove(0).options.join(" ");
    assert!(options.contains("TAG=1.2") && !options.contains("V="), "{options}");
}

#[test]
fn options_of_bridges_keep_their_effect_or_are_refused_with_their_line() {
    let network = |keys: &str| {
        let keys = keys.replace('~', "com.docker.network.");
        let file =
            format!("services: {{web: {{image: i}}}}\nnetworks: {{default: {{{keys}}}, unused: {{driver_opts: {{a: b}}}}}}");
        up(&[("compose.yml", &file)]).map(|(mut stack, _)| stack.networks.remove(0).body).map_err(|e| e.to_string())
    };
    let accepted = [
        ("driver: bridge, driver_opts: {~enable_ipv6: 'false'}", false),
        ("driver_opts: {~enable_ipv6: 1, ~enable_ipv4: 'true'}", true),
        ("enable_ipv6: false, driver_opts: {~enable_ipv6: 'true'}", false),
        ("enable_ipv6: false, ipam: {config: [{subnet: 'fd00::/64'}]}", false),
        ("driver_opts: {~bridge.enable_icc: 'true', ~bridge.host_binding_ipv4: 0.0.0.0, ~bridge.name: br0}", false),
    ];
    for (keys, has_ipv6) in accepted {
        let body = network(keys).unwrap_or_else(|e| panic!("{keys}: {e}"));
        assert_eq!(body["EnableIPv6"] == true, has_ipv6, "{keys}");
        assert!(body["Driver"] == "overlay" && body["Options"].is_null() && body["IPAM"]["Config"].is_null(), "{body}");
    }
    assert!(network("driver_opts: {~driver.mtu: 1400, encrypted: ''}").is_ok());
    for option in
        ["~bridge.enable_icc: 'false'", "~host_ipv4: 192.0.2.1", "~enable_ipv4: 'false'", "~enable_ipv6: maybe", "mtu: 1"]
    {
        let error = network(&format!("driver_opts: {{{option}}}")).expect_err(option);
        assert!(error.contains("compose.yml:2:") && error.contains("networks.default"), "{error}");
    }
}

#[test]
fn small_files_that_expand_too_far_are_refused() {
    let many = |count, line: &dyn Fn(usize) -> String| (1..=count).map(line).collect::<String>();
    let networks = many(2000, &|n| format!("n{n}, "));
    let cases = [
        (many(200, &|n| format!("  s{n}: {{image: i, ports: ['1-65535:1-65535']}}\n")), "exceed 400000 values"),
        ("  s1: {image: i, ports: ['40000-50000:40000-50000/udp']}".to_owned(), "compose.yml:3:26: services.s1.ports"),
        (format!("  s1: {{image: i, pre_start: [{}]}}", "command: a, ".repeat(990)), "exceed 400000 values"),
        (
            many(800, &|n| format!("  s{n}: {{image: i, volumes: [/{n}], volumes_from: [s{}]}}\n", n - 1)),
            "exceed 400000 values",
        ),
        (
            format!("  a: {{networks: [{networks}]}}\n  b: {{links: [{}]}}", many(5000, &|n| format!("'a:{n}', "))),
            "exceed 400000 values",
        ),
        (many(900, &|n| format!("  s{n}: {{image: i, env_file: large.env}}\n")), "exceed 400000 values"),
        (many(9000, &|n| format!("  s{n}: {{depends_on: [s{}]}}\n", n - 1)), "a stack can have 1000 services"),
    ];
    let large = many(50_000, &|n| format!("V{n}=\n"));
    for (services, expected) in cases {
        let file = format!("services:\n  s0: {{image: i}}\n{services}");
        let error = up(&[("compose.yml", &file), ("large.env", &large)]).err().map(|e| e.to_string()).unwrap_or_default();
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let apps: Vec<Value> = (0..1000).map(|n| json!({"id": format!("a{n}"), "cmd": "a"})).collect();
    for group in [
        json!({"id": "g", "dependencies": vec!["/x"; 10_000], "apps": apps}),
        json!({"id": "/a".repeat(150_000), "apps": apps}),
    ] {
        let errors = skep_compose::marathon::convert(group.to_string().as_bytes()).err().unwrap_or_default();
        assert!(errors.iter().any(|error| error.to_string().contains("more than")), "{errors:?}");
    }
}
