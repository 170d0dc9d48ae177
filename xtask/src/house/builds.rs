//! Checks what keeps builds short: one set of features, one integration test program for each crate, and no unused dependency.

use std::collections::BTreeSet;

use serde_json::Value;

use super::source::words;
use crate::workspace::Workspace;

/// The crate that depends on all libraries.
pub(super) const HACK: &str = "skep-workspace-hack";
/// Dependencies that only select the version of another library's dependency.
const PINS: [&str; 1] = ["idna_adapter"];

fn list<'a>(package: &'a Value, key: &str) -> &'a [Value] {
    package[key].as_array().map_or(&[], Vec::as_slice)
}

/// Returns the findings of all crates. `sources` has the path and the text of each Rust file.
pub(super) fn check(workspace: &Workspace, sources: &[(String, String)]) -> Vec<String> {
    let shared = workspace.package(HACK).map_or(&[][..], |hack| list(hack, "dependencies"));
    let mut findings = Vec::new();
    let mut needed = BTreeSet::new();
    for (package, (name, dir)) in workspace.packages.iter().zip(workspace.crates()).filter(|(_, (name, _))| *name != HACK) {
        let own = sources.iter().filter(|(path, _)| path.starts_with(&format!("{dir}/")));
        let mut problems = unused(package, &own.flat_map(|(_, text)| words(text)).collect());
        // xtask starts before any library is built, and the patches are libraries themselves.
        if dir.starts_with("crates/") {
            problems.extend(second_builds(package, shared));
        }
        findings.extend(problems.iter().map(|problem| format!("crate {name} {problem}")));
        needed.extend(list(package, "dependencies").iter().map(|dependency| dependency["name"].as_str()));
    }
    let stale = shared.iter().filter(|dependency| !needed.contains(&dependency["name"].as_str()));
    findings
        .extend(stale.map(|dependency| format!("crate {HACK} lists {}, which no crate uses: remove it", dependency["name"])));
    findings
}

fn unused(package: &Value, words: &BTreeSet<&str>) -> Vec<String> {
    let names = list(package, "dependencies").iter().filter_map(|dependency| dependency["name"].as_str());
    // The library of `md-5` is `md5`.
    let is_used = |name: &str| ["_", ""].iter().any(|dash| words.contains(name.replace('-', dash).as_str()));
    let unused = names.filter(|name| *name != HACK && !PINS.contains(name) && !is_used(name));
    unused.map(|name| format!("does not use {name}: remove the dependency")).collect()
}

/// Returns the reasons why a crate causes code to be compiled or linked twice.
fn second_builds(package: &Value, shared: &[Value]) -> Vec<String> {
    let mut problems = Vec::new();
    let dependencies = list(package, "dependencies");
    let count = |kind: &str| list(package, "targets").iter().filter(|target| target["kind"][0] == kind).count();
    if count("test") > 1 {
        problems.push("has several integration test programs: make them modules of tests/it/main.rs".to_owned());
    }
    if package["features"].as_object().is_some_and(|features| !features.is_empty()) {
        problems.push("has features, so tests would not run the code that ships: remove them".to_owned());
    }
    let (section, kind) = if count("bin") > 0 { ("dependencies", None) } else { ("dev-dependencies", Some("dev")) };
    if !dependencies.iter().any(|dependency| dependency["name"] == HACK && dependency["kind"].as_str() == kind) {
        problems.push(format!("needs {HACK} in [{section}]"));
    }
    for library in dependencies.iter().filter(|dependency| dependency["path"].is_null()) {
        let is_same = |other: &Value| {
            ["name", "features", "uses_default_features"].iter().all(|key| other[key] == library[key])
                && (other["kind"] == "build") == (library["kind"] == "build")
        };
        if !shared.iter().any(is_same) {
            let name = &library["name"];
            problems.push(format!("has its own features of {name}: choose them in the root Cargo.toml, and list it in {HACK}"));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_cause_of_a_longer_build_is_reported() {
        let shared = [json!({"name": "md-5", "features": []})];
        let good =
            json!({"dependencies": [shared[0], {"name": HACK, "kind": "dev", "path": ".."}], "targets": [{"kind": ["test"]}]});
        assert_eq!(second_builds(&good, &shared), [""; 0]);
        assert_eq!(unused(&good, &["md5"].into()), [""; 0]);
        assert_eq!(unused(&good, &["sha2"].into()), ["does not use md-5: remove the dependency"]);
        let bad = json!({
            "dependencies": [{"name": "md-5", "features": ["std"]}],
            "features": {"sim": []},
            "targets": [{"kind": ["test"]}, {"kind": ["test"]}],
        });
        assert_eq!(second_builds(&bad, &shared).len(), 4);
    }
}
