//! Rejects the names of `skep.*` labels as literals outside of `options`, so that a constant leads to each of their readers.

use std::path::Path;

use super::guards::{is_test, shipped};
use crate::workspace::read;

/// The generated page of all labels.
const PAGE: &str = "docs/reference/labels.md";
/// Crates that write the names: their owner, `types` below it, and those that only test.
const MAY_SPELL: [&str; 3] = ["crates/base/options/", "crates/base/types/", "crates/dev/"];

/// Returns the names in the generated page of all labels, in quotes.
pub(super) fn literals(root: &Path) -> Result<Vec<String>, String> {
    let page = read(&root.join(PAGE))?;
    let names = page.lines().filter_map(|line| line.strip_prefix("| ")?.split('`').nth(1));
    let all: Vec<String> = names.filter(|name| name.starts_with("skep.")).map(|name| format!("{name:?}")).collect();
    if all.is_empty() { Err(format!("{PAGE} lists no labels: run `cargo xtask tables`")) } else { Ok(all) }
}

/// Returns findings about one file. `name` is its path relative to the workspace.
pub(super) fn check(literals: &[String], name: &str, text: &str) -> Vec<String> {
    if is_test(name) || !name.starts_with("crates/") || MAY_SPELL.iter().any(|dir| name.starts_with(dir)) {
        return Vec::new();
    }
    let lines = shipped(text).filter(|(_, line)| line.contains("\"skep.") && !line.trim_start().starts_with("//"));
    let found = lines.filter_map(|(number, line)| Some((number, literals.iter().find(|literal| line.contains(*literal))?)));
    found.map(|(number, literal)| format!("{name}:{number}: use the constant of `skep_options` for {literal}")).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_shipped_literals_are_reported() {
        let count = |name, text| super::check(&["\"skep.host\"".to_owned()], name, text).len();
        assert_eq!(count("crates/client/cli/src/a.rs", "labels[\"skep.host\"]\n#[cfg(test)]\nlabels[\"skep.host\"]"), 1);
        assert_eq!(count("crates/client/cli/src/a.rs", "fail(\"skep.host is missing\")"), 0);
        assert_eq!(count("crates/base/options/src/a.rs", "labels[\"skep.host\"]"), 0);
    }
}
