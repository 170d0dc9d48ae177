//! Checks the dependencies between the workspace's crates.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// The crates of this workspace that each crate may depend on. Everything else is forbidden.
const MAY_USE: &[(&str, &[&str])] = &[
    ("units", &[]),
    ("types", &["units", "msgpack"]),
    ("options", &["types", "units"]),
    ("msgpack", &[]),
    ("state", &["options", "types", "msgpack"]),
    ("plan", &["options", "types", "units", "state"]),
    ("task", &["types"]),
    ("netplan", &["types"]),
    ("raft", &["msgpack"]),
    ("pki", &["tls", "types"]),
    ("tls", &[]),
    ("wire", &["types", "msgpack", "pki", "tls"]),
    ("entry", &["tls", "types", "msgpack"]),
    ("archive", &[]),
    ("backup", &["types", "units", "archive"]),
    ("dockerfile", &["types", "units"]),
    ("explain", &["own-api", "options", "units", "types", "plan"]),
    ("build", &["types", "units", "archive", "dockerfile", "engine-api", "host-api", "image"]),
    ("buildkit", &["types", "archive", "build", "dockerfile", "engine-api", "host-api"]),
    ("image", &["tls", "types", "units", "archive", "dockerfile", "engine-api"]),
    ("host-api", &["types", "archive", "netplan"]),
    ("linux", &["libcgroups", "types", "archive", "dockerfile", "host-api", "netplan"]),
    ("engine-api", &["types", "host-api"]),
    ("engine", &["http", "logdriver", "types", "units", "archive", "task", "netplan", "engine-api", "host-api", "journal"]),
    ("journal", &["types", "msgpack", "archive"]),
    ("volume-fs", &["types", "msgpack", "archive", "task", "journal", "linux"]),
    (
        "volume-data",
        &["http", "journal", "options", "types", "archive", "backup", "task", "engine", "engine-api", "host-api", "tls"],
    ),
    ("agent", &["types", "task", "wire"]),
    ("runner", &["types", "agent", "engine-api"]),
    ("manager", &["options", "types", "units", "msgpack", "state", "plan", "raft", "pki", "wire"]),
    ("node", &["types", "agent", "manager", "wire", "pki"]),
    ("outbound", &["http", "types", "units", "node", "pki"]),
    ("swarm-host", &["api", "engine-api", "msgpack", "node", "options", "runner", "state", "types"]),
    ("compose", &["options", "types", "units"]),
    ("api", &["own-api", "options", "types", "archive", "engine-api", "units", "explain", "http", "tls"]),
    ("cli", &["own-api", "options", "types", "units", "archive", "compose", "dockerfile", "ui", "explain", "pki", "tls"]),
    ("http", &["tls", "types"]),
    ("logdriver", &["host-api", "http", "types", "units"]),
    ("migrate", &["archive", "cli"]),
    ("install", &["own-api", "archive", "cli", "explain", "types", "units"]),
    ("own-api", &["types"]),
    ("ui", &["types", "units"]),
    ("rust-criu", &[]),
    ("libcgroups", &[]),
    ("playground", &["types", "netplan", "engine", "host-api", "linux", "image", "cli"]),
    (
        "sim",
        &[
            "options", "types", "msgpack", "backup", "state", "plan", "task", "netplan", "raft", "pki", "wire", "manager",
            "agent",
        ],
    ),
    (
        "fuzz",
        &[
            "types",
            "units",
            "msgpack",
            "archive",
            "backup",
            "build",
            "compose",
            "dockerfile",
            "api",
            "cli",
            "engine",
            "engine-api",
            "entry",
            "options",
            "outbound",
        ],
    ),
    ("workspace-hack", &["libcgroups"]),
    ("xtask", &[]),
];
/// Crates that connect the others or test the whole product.
const MAY_USE_ALL: &[&str] = &["skep", "testkit", "e2e", "bench"];
/// Crates that are not released: only tests and each other may depend on them.
const NOT_SHIPPED: &[&str] = &["testkit", "e2e", "sim", "bench", "fuzz", "xtask"];
/// Crates whose functions must return the same result for the same arguments.
pub(super) const PURE: &[&str] = &["units", "options", "state", "plan", "task", "netplan", "dockerfile"];
/// External crates that pure crates and `types` may use: data structures, encodings and digests, without clocks, randomness or
/// I/O.
const PURE_MAY_USE: &[&str] = &["serde", "compact_str", "thiserror", "imbl", "rmpv", "encoding_rs", "sha2"];

/// A crate of this workspace with its dependencies, without those of its tests.
#[derive(Debug, Default)]
pub(super) struct Crate {
    name: String,
    ours: BTreeSet<String>,
    others: BTreeSet<String>,
}

/// Removes the prefix `skep-`, which the tables above leave out.
fn short(name: &str) -> &str {
    name.strip_prefix("skep-").unwrap_or(name)
}

/// Reads the packages of `cargo metadata --no-deps`.
pub(super) fn crates(packages: &[Value]) -> Vec<Crate> {
    let names: BTreeSet<&str> = packages.iter().filter_map(|p| p["name"].as_str()).collect();
    let read = |package: &Value| {
        let mut made = Crate { name: short(package["name"].as_str().unwrap_or_default()).to_owned(), ..Crate::default() };
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            let name = dependency["name"].as_str().unwrap_or_default();
            if dependency["kind"] == "dev" || name == super::builds::HACK {
                continue;
            }
            if names.contains(name) {
                made.ours.insert(short(name).to_owned());
            } else if dependency["kind"] != "build" {
                made.others.insert(name.to_owned());
            }
        }
        made
    };
    packages.iter().map(read).collect()
}

/// Returns a finding for each forbidden dependency.
pub(super) fn check(crates: &[Crate]) -> Vec<String> {
    let table: BTreeMap<&str, &[&str]> = MAY_USE.iter().copied().collect();
    let mut findings = Vec::new();
    for one in crates {
        let name = one.name.as_str();
        for used in &one.ours {
            if NOT_SHIPPED.contains(&used.as_str()) && !NOT_SHIPPED.contains(&name) {
                findings
                    .push(format!("crate {name} depends on {used}, which is not released: only dev-dependencies may use it"));
            } else if let Some(allowed) = table.get(name)
                && !allowed.contains(&used.as_str())
            {
                let may = if allowed.is_empty() { "none of ours".to_owned() } else { allowed.join(", ") };
                findings.push(format!("crate {name} depends on {used}: it may use {may}"));
            }
        }
        if !table.contains_key(name) && !MAY_USE_ALL.contains(&name) {
            findings.push(format!("crate {name} is missing in the table MAY_USE (xtask/src/house/edges.rs)"));
        }
        if PURE.contains(&name) || name == "types" {
            for used in one.others.iter().filter(|u| !PURE_MAY_USE.contains(&u.as_str())) {
                findings
                    .push(format!("crate {name} depends on {used}: it is pure and may use {} only", PURE_MAY_USE.join(", ")));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn findings(name: &str, dependencies: &[(&str, Option<&str>)]) -> Vec<String> {
        let all = ["skep-types", "skep-state", "skep-plan", "skep-engine", "skep-testkit", "skep"];
        let listed: Vec<Value> = dependencies.iter().map(|(n, kind)| json!({"name": n, "kind": kind})).collect();
        let mut packages = vec![json!({"name": name, "dependencies": listed})];
        packages.extend(all.iter().filter(|n| **n != name).map(|n| json!({"name": n, "dependencies": []})));
        check(&crates(&packages))
    }

    #[test]
    fn allowed_dependencies_pass() {
        assert_eq!(findings("skep-plan", &[("skep-types", None), ("skep-state", None), ("serde", None)]), Vec::<String>::new());
        assert_eq!(findings("skep", &[("skep-engine", None), ("tokio", None)]), Vec::<String>::new());
    }

    #[test]
    fn forbidden_dependencies_are_reported() {
        assert!(findings("skep-plan", &[("skep-engine", None)])[0].contains("plan depends on engine"));
        assert!(findings("skep-msgpack", &[("skep-state", None)])[0].contains("none of ours"));
        assert!(findings("skep", &[("skep-testkit", None)])[0].contains("is not released"));
    }

    #[test]
    fn pure_crates_reject_io_dependencies() {
        assert!(findings("skep-plan", &[("tokio", None)])[0].contains("pure"));
        assert!(findings("skep-types", &[("getrandom", None)])[0].contains("pure"));
    }

    #[test]
    fn dev_dependencies_are_unrestricted() {
        assert_eq!(findings("skep-plan", &[("tokio", Some("dev")), ("skep-testkit", Some("dev"))]), Vec::<String>::new());
    }

    #[test]
    fn unknown_crates_are_reported() {
        assert!(findings("skep-novelty", &[])[0].contains("MAY_USE"));
    }
}
