//! Decides which checks a set of changed files needs. Pure.

use std::collections::BTreeSet;

use crate::test::E2E;
use crate::ui::WEB;

/// The directory of the end-to-end tests.
pub(crate) const TESTS: &str = "crates/dev/e2e/tests/it/";
/// Files that affect all crates.
const SHARED: [&str; 5] = ["Cargo.toml", "Cargo.lock", "clippy.toml", "rust-toolchain.toml", ".cargo/config.toml"];

/// Beginnings of paths, each with the beginnings of the end-to-end tests that cover it best. A row should take about a minute. The
/// first one has the smoke tests, for every change.
pub(crate) const RELATED: &[(&str, &[&str])] = &[
    ("", &["one_host::container_lifecycle", "swarm::form::swarm_init_join", "swarm::service::service_lifecycle"]),
    ("README.md", &["docs::readme"]),
    ("docs/cluster.md", &["docs::cluster"]),
    ("docs/drain.md", &["docs::cluster"]),
    ("docs/install.md", &["docs::installation"]),
    ("docs/playground.md", &["docs::playground"]),
    ("docs/reference/containers.md", &["docs::unsupported_container_options"]),
    ("docs/reference/install.md", &["docs::installation"]),
    ("docs/remote-api.md", &["docs::installation"]),
    ("docs/services.md", &["docs::services_and_stacks"]),
    ("docs/tutorial.md", &["docs::tutorial"]),
    ("packaging/", &["packages::"]),
    ("crates/host/agent/", &["swarm::tasks::", "swarm::health::"]),
    ("crates/server/api/", &["api::", "swarm::api_walk::"]),
    ("crates/data/backup/", &["swarm::backups::"]),
    ("crates/images/build/", &["builds::by_skep::"]),
    ("crates/images/buildkit/", &["buildx::"]),
    ("crates/client/cli/", &["swarm::client::"]),
    ("crates/client/cli/src/commands/up", &["swarm::up::"]),
    ("crates/client/compose/", &["swarm::stacks::"]),
    ("crates/dev/e2e/released/", &["released::"]),
    ("crates/host/engine/", &["one_host::"]),
    ("crates/host/engine/src/net", &["networks::"]),
    ("crates/host/entry/", &["swarm::requests::"]),
    ("crates/control/explain/", &["swarm::advice::"]),
    ("crates/images/image/", &["registries::"]),
    ("crates/client/install/", &["packages::"]),
    ("crates/host/linux/", &["confinement::", "run_options::"]),
    ("crates/host/logdriver/", &["swarm::logdrivers::"]),
    ("crates/control/manager/", &["swarm::form::", "swarm::refusals::"]),
    ("crates/client/migrate/", &["import::"]),
    ("crates/host/netplan/", &["networks::"]),
    ("crates/control/node/", &["swarm::form::"]),
    ("crates/control/outbound/", &["swarm::alerts::", "swarm::https::"]),
    ("crates/base/pki/", &["swarm::keys::"]),
    ("crates/control/plan/", &["swarm::placement::", "swarm::service::rolling_update"]),
    ("crates/client/playground/", &["playground::", "swarm::machine::"]),
    ("crates/host/runner/", &["swarm::options::"]),
    ("crates/skep/", &["daemon::"]),
    ("crates/server/swarm-host/", &["clients::swarm_host::guards::", "clients::swarm_host::docker::"]),
    ("crates/base/types/src/migrations.rs", &["released::"]),
    ("crates/server/ui/src/", &["page::access::"]),
    ("crates/server/ui/web/", &["page::browser::"]),
    ("crates/data/volume-data/", &["swarm::moved_volumes::", "swarm::backups::"]),
];

/// The crates and tests that `cargo xtask check` covers.
#[derive(Debug, Default)]
pub(super) struct Scope {
    /// The changed crates.
    pub(super) crates: BTreeSet<String>,
    /// The changed modules of end-to-end tests.
    pub(super) changed_tests: BTreeSet<String>,
    related_tests: BTreeSet<&'static str>,
    /// The web page has changed.
    pub(super) has_page: bool,
}

impl Scope {
    /// Returns the scope of changed files. `crates` has the name and the directory of each crate.
    pub(super) fn of(files: &[String], crates: &[(&str, String)]) -> Self {
        let mut scope = Self { related_tests: RELATED[0].1.iter().copied().collect(), ..Self::default() };
        for file in files {
            let is_changed = |dir: &str| file.starts_with(&format!("{dir}/")) || SHARED.contains(&file.as_str());
            scope.crates.extend(crates.iter().filter(|(_, dir)| is_changed(dir)).map(|(name, _)| (*name).to_owned()));
            scope.related_tests.extend(RELATED.iter().filter(|(path, _)| file.starts_with(path)).flat_map(|(_, tests)| *tests));
            scope.changed_tests.extend(module_of(file));
            scope.has_page |= file.starts_with(WEB) || file.starts_with("crates/server/ui/dist/");
        }
        scope
    }

    /// Returns the beginnings of the names of all end-to-end tests.
    pub(super) fn tests(&self) -> impl Iterator<Item = &str> {
        self.changed_tests.iter().map(String::as_str).chain(self.related_tests.iter().copied())
    }

    /// Returns the filterset for the programs of the changed crates and of the end-to-end tests.
    pub(super) fn filter(&self) -> String {
        format!("not (package(={E2E}) & kind(test)) | {}", beginning_with(self.tests()))
    }
}

/// Returns the module of end-to-end tests that a file belongs to. Scripts and data belong to the top module of their path.
fn module_of(file: &str) -> Option<String> {
    let path = file.strip_prefix(TESTS)?;
    let module = path.strip_suffix(".rs").or_else(|| path.split(['/', '.']).next())?;
    // These only list modules.
    (!matches!(module, "main" | "swarm")).then(|| format!("{}::", module.replace('/', "::")))
}

/// Returns a filterset for the tests whose names begin with one of the texts.
pub(super) fn beginning_with<'a>(names: impl Iterator<Item = &'a str>) -> String {
    format!("test(/^({})/)", names.collect::<Vec<_>>().join("|"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(file: &str) -> Scope {
        Scope::of(
            &[file.to_owned()],
            &[("build", "crates/images/build".to_owned()), ("buildkit", "crates/images/buildkit".to_owned())],
        )
    }

    #[test]
    fn changed_file_selects_its_crate_and_the_related_tests() {
        let one = scope("crates/images/buildkit/src/lib.rs");
        assert_eq!(Vec::from_iter(&one.crates), ["buildkit"]);
        assert_eq!(one.tests().collect::<Vec<_>>(), [&["buildx::"], RELATED[0].1].concat());
        assert_eq!(scope("Cargo.toml").crates.len(), 2);
        assert!(scope("docs/https.md").crates.is_empty());
        assert!(scope("crates/server/ui/web/src/main.ts").has_page && !one.has_page);
    }

    #[test]
    fn changed_test_selects_its_module() {
        for (file, module) in [("swarm/up.rs", Some("swarm::up::")), ("docs/host.sh", Some("docs::")), ("swarm.rs", None)] {
            assert_eq!(scope(&format!("{TESTS}{file}")).changed_tests.first().map(String::as_str), module);
        }
    }
}
