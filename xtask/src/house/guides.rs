//! Keeps guides short: a guide does one task, and its rare cases belong to `docs/reference`.

use std::path::Path;

use crate::workspace::read;

/// Max words of a guide, as `wc -w` counts them. About 800 fit on two screens.
const MAX_WORDS: usize = 900;
/// Pages directly in `docs` that are not guides.
const OTHERS: [&str; 4] = ["README.md", "benchmarks.md", "concepts.md", "troubleshooting.md"];

/// Returns a finding for each guide that is too long.
pub(super) fn check(root: &Path) -> Result<Vec<String>, String> {
    let fail = |e: std::io::Error| format!("list docs: {e}");
    let mut findings = Vec::new();
    for entry in std::fs::read_dir(root.join("docs")).map_err(fail)? {
        let entry = entry.map_err(fail)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.path().extension().is_none_or(|e| e != "md") || OTHERS.contains(&name.as_str()) {
            continue;
        }
        let words = read(&entry.path())?.split_whitespace().count();
        if words > MAX_WORDS {
            findings.push(format!(
                "docs/{name}: {words} words, but a guide may have {MAX_WORDS}: move rare cases to docs/reference"
            ));
        }
    }
    findings.sort();
    Ok(findings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::write;

    #[test]
    fn only_guides_above_the_limit_are_reported() {
        let root = tempfile::tempdir().unwrap();
        for (page, words) in
            [("full.md", 900), ("long.md", 901), ("concepts.md", 901), ("reference/long.md", 901), ("a.png", 901)]
        {
            write(&root.path().join("docs").join(page), &"word\n".repeat(words)).unwrap();
        }
        let findings = check(root.path()).unwrap();
        assert!(matches!(&findings[..], [one] if one.starts_with("docs/long.md: 901 words")), "{findings:?}");
    }
}
