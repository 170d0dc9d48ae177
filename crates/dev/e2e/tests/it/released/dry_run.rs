//! `host upgrade --dry-run` of this version, on the specs that the previous release has stored.

use std::path::Path;
use std::process::Command;

use skep_e2e::Run;
use skep_e2e::testbed::{Testbed, binary};

/// Services without tasks. The name of each says which change concerns it.
const PROJECT: &str = "name: old
x-idle: &idle {image: 'ws:1', pull_policy: never, scale: 0}
services:
  plain: {<<: *idle, restart: always, ports: ['8091:8000']}
  worker: {<<: *idle}
  retries: {<<: *idle, restart: 'on-failure:3'}
  hidden: {<<: *idle, ports: ['8092:8000'], networks: [closed]}
  onhost: {<<: *idle, restart: always, network_mode: host, deploy: {labels: {com.skep.shared-path: /x}}}
networks: {closed: {internal: true}}
";

/// Deploys a stack with the previous release, checks the report, and removes the stack. The swarm also has the service `web`, which
/// publishes a port and has no network.
pub(super) fn check(bed: &Testbed, old: &Path) {
    let socket = format!("unix://{}", bed.host("manager").socket(&bed.playground.place).display());
    let run = |program: &Path, line: &str| {
        Run::of(Command::new(program).env("DOCKER_HOST", &socket).args(line.split(' ')).current_dir(bed.scratch())).ok()
    };
    std::fs::write(bed.scratch().join("compose.yaml"), PROJECT).expect("written");
    run(old, "up");
    let specs = || bed.d("manager", "service inspect --format {{.Version.Index}} web old_worker").ok();
    let before = specs();
    let report = run(&binary(), "host upgrade --dry-run");
    assert_eq!(specs(), before);

    let named: Vec<(&str, &str)> = (report.lines().zip(report.lines().skip(1)))
        .filter_map(|(change, next)| Some((change, next.strip_prefix("    Services: ")?)))
        .collect();
    let expected = [
        ("default bridge", "web"),
        ("restart attempts", "old_retries"),
        ("ends with its host", "old_retries"),
        ("new tasks first", "old_worker"),
        ("is its end", "old_worker"),
        ("only `internal`", "old_hidden"),
    ];
    assert_eq!(named.len(), expected.len(), "{report}");
    for ((change, services), (words, expected)) in named.into_iter().zip(expected) {
        assert!(change.contains(words) && services == expected, "{words}: {report}");
    }
    for words in ["  worker2 (0.2.0): ", "100 MiB", "old_onhost: unknown service label", "skep up --dry-run"] {
        assert_eq!(report.matches(words).count(), 1, "{words}: {report}");
    }
    run(old, "down");
}
