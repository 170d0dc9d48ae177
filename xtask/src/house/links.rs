//! Checks that links between the pages of the documentation lead somewhere, and that the modules named there exist.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use crate::workspace::{crate_dir, read};

/// Pages at the top of the repository.
const TOP: [&str; 5] = ["README.md", "CHANGELOG.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "SECURITY.md"];
/// Directories with further pages.
const DIRECTORIES: [&str; 2] = ["docs", "examples"];

/// Returns findings about all pages.
pub(super) fn check(root: &Path) -> Result<Vec<String>, String> {
    let mut pages = BTreeMap::new();
    for page in TOP {
        pages.insert(PathBuf::from(page), read(&root.join(page))?);
    }
    let mut dirs = Vec::from(DIRECTORIES.map(PathBuf::from));
    while let Some(dir) = dirs.pop() {
        let fail = |e: std::io::Error| format!("list {}: {e}", dir.display());
        for entry in std::fs::read_dir(root.join(&dir)).map_err(fail)? {
            let entry = entry.map_err(fail)?;
            let name = dir.join(entry.file_name());
            if entry.file_type().map_err(fail)?.is_dir() {
                dirs.push(name);
            } else if name.extension().is_some_and(|e| e == "md") {
                pages.insert(name, read(&entry.path())?);
            }
        }
    }
    let mut findings = Vec::new();
    for (name, text) in &pages {
        for (number, line) in prose(text) {
            let at = format!("{}:{number}", name.display());
            let broken = links(line).filter_map(|link| broken(root, &pages, name, link));
            findings.extend(broken.map(|why| format!("{at}: {why}")));
            let missing = spans(line).filter(|path| !exists(root, path));
            findings.extend(missing.map(|path| format!("{at}: the module {path} does not exist")));
        }
    }
    Ok(findings)
}

/// Returns the numbered lines of a page that are not in a block of code.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// Returns the targets of a line's links within the repository.
fn links(line: &str) -> impl Iterator<Item = &str> {
    line.split("](").skip(1).filter_map(|rest| rest.split(')').next()).filter(|link| !link.contains("://"))
}

/// Returns the reason why a link on a page leads nowhere.
fn broken(root: &Path, pages: &BTreeMap<PathBuf, String>, page: &Path, link: &str) -> Option<String> {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let mut target = if file.is_empty() { page.to_owned() } else { PathBuf::new() };
    for part in page.parent().unwrap_or(Path::new("")).join(file).components().filter(|_| !file.is_empty()) {
        if part == Component::ParentDir {
            target.pop();
        } else {
            target.push(part);
        }
    }
    if !root.join(&target).exists() {
        return Some(format!("the link {link} leads to a missing file"));
    }
    let text = pages.get(&target).filter(|_| !anchor.is_empty())?;
    let mut headings = prose(text).filter(|(_, line)| line.starts_with('#'));
    let is_found = headings.any(|(_, line)| anchor_of(line.trim_start_matches('#').trim()) == anchor);
    (!is_found).then(|| format!("the link {link} leads to a missing heading"))
}

/// Returns the anchor that GitHub gives to a heading.
pub(crate) fn anchor_of(heading: &str) -> String {
    let kept = heading.to_lowercase().chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c)).collect::<String>();
    kept.replace(' ', "-")
}

/// Returns the paths of modules and items in a line, such as `plan::draft`.
fn spans(line: &str) -> impl Iterator<Item = &str> {
    let is_path = |text: &&str| {
        text.contains("::") && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == ':') && !text.ends_with(':')
    };
    line.split('`').skip(1).step_by(2).filter(is_path)
}

/// True if a module, or an item in it, exists. Paths that do not begin with a crate of this workspace count as existing.
fn exists(root: &Path, path: &str) -> bool {
    let mut parts = path.split("::").peekable();
    let name = parts.next().unwrap_or_default();
    let Some(dir) = crate_dir(root, &name.strip_prefix("skep_").unwrap_or(name).replace('_', "-")) else { return true };
    let mut dir = dir.join("src");
    let mut file = dir.join("lib.rs");
    while let Some(part) = parts.peek() {
        dir.push(part);
        let files = [dir.with_extension("rs"), dir.join("mod.rs")];
        let Some(found) = files.into_iter().find(|file| file.exists()) else { break };
        file = found;
        parts.next();
    }
    let text = std::fs::read_to_string(&file).unwrap_or_default();
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    parts.all(|item| text.split(|c| !is_word(c)).any(|word| word == item))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_headings_are_compared() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let page = "# `daemon.json`, key by key\n```sh\n# no heading\n```\n".to_owned();
        let pages = BTreeMap::from([(PathBuf::from("docs/from-docker.md"), page)]);
        let from = Path::new("docs/internals/README.md");
        let result = |link| broken(&root, &pages, from, link);
        assert_eq!(result("../from-docker.md#daemonjson-key-by-key"), None);
        assert!(result("../from-docker.md#no-heading").is_some_and(|why| why.contains("missing heading")));
        assert!(result("from-docker.md").is_some_and(|why| why.contains("missing file")));
        let found: Vec<&str> = links("[a](b.md#c), [d](https://example.com) and [e](f.md)").collect();
        assert_eq!(found, ["b.md#c", "f.md"]);
    }

    #[test]
    fn modules_are_looked_up() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let found: Vec<&str> = spans("see `plan::draft` and `skep why`, `--log-opt a::b`").collect();
        assert_eq!(found, ["plan::draft"]);
        assert!(exists(&root, "plan::draft") && exists(&root, "plan::draft::Draft") && exists(&root, "tokio::spawn"));
        assert!(!exists(&root, "plan::nonsense") && !exists(&root, "plan::draft::Nonsense"));
    }
}
