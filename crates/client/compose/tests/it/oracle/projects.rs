//! Generates projects with an override file, an included project, `extends` and files of variables.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::json;

/// The variables of the user's shell.
pub(super) const ENVIRONMENT: [(&str, &str); 3] = [("HOME", "/home/me"), ("SHELLS", "shell"), ("EMPTY", "")];
const NAMES: [&str; 5] = ["A", "B", "C", "SHELLS", "EMPTY"];
/// Values in files of variables.
const VALUES: [&str; 16] = [
    "one",
    "two words",
    "",
    "${A}",
    "$B",
    "${C:-else}",
    "${EMPTY-unset}",
    "${A:+set}",
    "${UNSET:-${B}}",
    "'$A'",
    "\"x $C\"",
    "\"#hash\"",
    "a#b",
    "a # comment",
    "$$A",
    "\"a\\tb\"",
];
/// Words of commands.
const WORDS: [&str; 20] = [
    "run",
    "--flag=1",
    "#general",
    "a#b",
    "'a b'",
    "\"a b\"",
    "\"x\\ty\"",
    "x\\ y",
    "'x\\ny'",
    "\"\\\"q\\\"\"",
    "\"\"",
    "${A}",
    "$$HOME",
    "'echo $(date) $UNSET'",
    "`a b`",
    "$$(a b)",
    "&&",
    "2>log",
    "end;",
    "\"a; b | c\"",
];
/// Keys of services with their values. Several files give a key different ones.
const KEYS: &[(&str, &[&str])] = &[
    ("entrypoint", &["[sh, -c]", "''", "[]", "null", "tini --", "!reset null"]),
    (
        "environment",
        &["{A: env, N: 1.50, T: true}", "[B=env, C]", "{C: , H: 0x10}", "['D=${B:-d}', 'E=a=b', 'A=']", "!override {O: o}"],
    ),
    (
        "env_file",
        &[
            "a.env",
            "[a.env, b.env]",
            "[b.env, a.env]",
            "[{path: no.env, required: false}, b.env]",
            "[{path: a.env, format: raw}]",
        ],
    ),
    ("labels", &["{a: 1, b: '${C}'}", "[a=2, c]", "{c: }"]),
    (
        "ports",
        &[
            "['80:80']",
            "[8080]",
            "['80:80/udp', '90-92:90-92']",
            "['127.0.0.1:81:80', '[::1]:81:80']",
            "[{target: 80, published: '80'}]",
            "!reset []",
        ],
    ),
    (
        "volumes",
        &[
            "['one:/data/']",
            "['two:/data']",
            "['./x:/x:ro', './x:/x:ro']",
            "['one:/d:rwz']",
            "['~/h:/x', /anonymous]",
            "['two:/d:ro,rw']",
            "['ex.ternal:/e:nocopy']",
            "[{type: bind, source: ../y, target: /x}]",
        ],
    ),
    ("tmpfs", &["/t", "['/t:size=1m']", "['/t:size=10%', /u]"]),
    (
        "secrets",
        &[
            "[first]",
            "[{source: second, target: /run/secrets/first}]",
            "[second, first]",
            "[{source: first, target: other, mode: 0400}]",
        ],
    ),
    ("devices", &["['/dev/a:/dev/x']", "['/dev/b:/dev/x:r']", "[/dev/c]"]),
    ("dns", &["1.1.1.1", "'${UNSET}'", "[8.8.8.8, 1.1.1.1]"]),
    ("extra_hosts", &["['a:1.1.1.1']", "{a: 2.2.2.2}", "['b=::1']"]),
    ("cap_add", &["[NET_ADMIN]", "[SYS_TIME, NET_ADMIN]"]),
    ("networks", &["[back]", "{back: {aliases: [x]}}", "{back: {aliases: [y]}, default: }"]),
    (
        "healthcheck",
        &["{test: 'true', interval: 90s}", "{test: [CMD, a], retries: '${UNSET:-3}'}", "{disable: true}", "{timeout: 1.5s}"],
    ),
    ("logging", &["{driver: local, options: {max-size: 1m}}", "{options: {max-file: 3}}", "{driver: json-file}"]),
    ("ulimits", &["{nofile: 100}", "{nofile: {soft: 1, hard: 2}}", "{memlock: -1}"]),
    ("sysctls", &["{net.core.somaxconn: 1}", "[net.core.somaxconn=2]"]),
    ("platform", &["'${UNSET:-}'", "amd64", "linux/arm64/v8"]),
    ("memswap_limit", &["-1", "2g"]),
    ("shm_size", &["1gb", "1024", "'1.5m'"]),
    ("restart", &["'no'", "no", "always", "'on-failure:3'", "'${UNSET}'"]),
    ("user", &["'${UNSET}'", "'1:1'"]),
    ("read_only", &["true", "'${UNSET:-false}'"]),
    (
        "deploy",
        &[
            "{replicas: 2}",
            "{restart_policy: {condition: unless-stopped}}",
            "{resources: {limits: {cpus: 0.5, memory: 1G}}}",
            "{labels: [a=b]}",
        ],
    ),
    (
        "build",
        &[
            ".",
            "{context: app, args: [A, UNSET]}",
            "{context: ., args: {B: b}, no_cache_filter: [x]}",
            "{context: ., dockerfile: other}",
        ],
    ),
    ("depends_on", &["[db]", "{db: {condition: service_healthy}}", "{db: {condition: service_started, restart: true}}"]),
];
const OBJECTS: &str = "volumes: {one: , two: {name: named}, ex.ternal: {external: true}}
networks: {back: }
secrets: {first: {file: a.env}, second: {environment: SHELLS}}
";

fn one<'a>(random: &mut StdRng, all: &[&'a str]) -> &'a str {
    all.choose(random).expect("a choice")
}

fn variables(random: &mut StdRng) -> String {
    (0..random.random_range(1..4)).map(|_| [one(random, &NAMES), "=", one(random, &VALUES), "\n"].concat()).collect()
}

/// Returns the lines of a service with some of the keys.
fn service(random: &mut StdRng, name: &str, keys: &[&(&str, &[&str])]) -> String {
    let mut text = format!("  {name}:\n    image: i\n");
    for (key, values) in keys {
        if random.random_bool(0.6) {
            text += &format!("    {key}: {}\n", one(random, values));
        }
    }
    if random.random_bool(0.3) {
        let words: Vec<&str> = (0..3).map(|_| one(random, &WORDS)).collect();
        text += &format!("    command: {}\n", json!(format!("app {}", words.join(" "))));
    }
    text
}

/// Returns the names and contents of the files.
pub(super) fn generate(seed: u64) -> Vec<(&'static str, String)> {
    let random = &mut StdRng::seed_from_u64(seed);
    let keys: Vec<_> =
        KEYS.iter().filter(|(key, _)| random.random_bool(if key.starts_with("env") { 0.5 } else { 0.15 })).collect();
    let mut main = format!("{OBJECTS}services:\n  db: {{image: i}}\n{}", service(random, "web", &keys));
    main += one(random, &["", "", "    extends: {file: sub/base.yaml, service: base}\n", "    extends: local.base\n"]);
    main += &service(random, "local.base", &keys);
    if random.random_bool(0.3) {
        main += &service(random, "part", &keys);
    }
    main += one(random, &["", "include: [sub/part.yaml]\n", "include: [{path: sub/part.yaml, env_file: [a.env, b.env]}]\n"]);
    let mut files = vec![("compose.yaml", main)];
    for (file, name) in [("compose.override.yaml", "web"), ("sub/base.yaml", "base"), ("sub/part.yaml", "part")] {
        files.push((file, format!("services:\n{}", service(random, name, &keys))));
    }
    files.extend([".env", "a.env", "b.env", "sub/.env", "sub/a.env", "sub/b.env"].map(|name| (name, variables(random))));
    files
}
