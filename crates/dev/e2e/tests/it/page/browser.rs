//! Runs the page's own tests, in `crates/server/ui/web/test`: each screen in a browser, with synthetic tables.

use std::path::{Path, PathBuf};
use std::process::Command;

use skep_e2e::Run;
use skep_testkit::skip;

/// Max time for the tests of one file, in milliseconds. It is shorter than the limit of nextest.
const LIMIT: u32 = 1_100_000;

/// Returns a command that runs `node` in the page's folder, or `None` if the machine has no browser or Node.
pub(crate) fn node() -> Option<Command> {
    let web = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../server/ui/web");
    let installed = web.join("node_modules/playwright-core").exists() && Path::new("/usr/bin/chromium").exists();
    if !installed {
        skip("needs Chromium and the page's packages, which `cargo xtask test` installs");
        return None;
    }
    // Without the variable, this is the system's own Node.
    let folder = std::env::var_os("SKEP_NODE").map(PathBuf::from).unwrap_or_default();
    let mut command = Command::new(folder.join("node"));
    command.current_dir(web);
    Some(command)
}

fn run(file: &str) {
    let Some(mut node) = node() else { return };
    let output = Run::of(node.arg("--test").arg(format!("--test-timeout={LIMIT}")).arg(format!("test/{file}.test.mjs"))).ok();
    // Figures, for people to read.
    for line in output.lines().filter(|line| line.contains(" ms ")) {
        println!("{}", line.trim_start_matches("# "));
    }
}

#[test]
fn functions_of_the_page() {
    run("core");
    run("details");
}

#[test]
fn screens_with_lists_and_the_map() {
    run("screens");
}

#[test]
fn screens_with_details_and_actions() {
    run("details-screens");
}

#[test]
fn screens_with_host_names_volumes_and_jobs() {
    run("features");
}

mod long {
    use super::*;

    #[test]
    fn page_is_fast_with_ten_thousand_tasks() {
        run("speed");
    }
}
