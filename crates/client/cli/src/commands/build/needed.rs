//! Selects the files of a context that the Dockerfile names. Contexts often have large files that no instruction uses.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use skep_archive::Choice;
use skep_dockerfile::Pattern;

/// Max number of paths after symlinks have been followed. If there are more, everything is sent.
const MAX_PATHS: usize = 1_000;
/// Max number of names in a path. A symlink to itself would make paths grow without end.
const MAX_NAMES: usize = 100;

/// The paths that a build needs, divided at slashes.
#[derive(Debug, Default)]
pub(super) struct NeededPaths {
    /// `None` means everything.
    paths: Option<Vec<Vec<Pattern>>>,
}

/// Follows the symlinks in paths of a directory. The build also follows them, so it needs their targets.
struct SymlinkTargets<'a> {
    root: &'a Path,
    /// All paths, as patterns.
    found: BTreeSet<Vec<String>>,
    /// The links themselves.
    links: BTreeSet<Vec<String>>,
    waiting: Vec<Vec<String>>,
}

/// Returns the names in a path as patterns that match nothing else.
fn literals(path: &Path) -> Vec<String> {
    path.iter().map(|name| Pattern::literal(&name.to_string_lossy())).collect()
}

impl SymlinkTargets<'_> {
    /// Follows the links in the rest of a path. `at` is its start, which has no links.
    fn follow(&mut self, at: &Path, rest: &[String]) {
        let Some((first, rest)) = rest.split_first() else { return };
        let names = if Pattern::has_wildcards(first) || first.contains('\\') {
            let Ok(pattern) = Pattern::new(first) else { return };
            let entries = std::fs::read_dir(self.root.join(at)).into_iter().flatten().flatten();
            entries.map(|e| e.file_name()).filter(|name| pattern.matches(&name.to_string_lossy())).collect()
        } else {
            vec![first.into()]
        };
        for name in names {
            let path = at.join(name);
            match std::fs::read_link(self.root.join(&path)) {
                Ok(target) => {
                    self.links.insert(literals(&path));
                    let target = resolve(at, &target);
                    self.waiting.push(target.iter().map(|name| Pattern::literal(name)).chain(rest.iter().cloned()).collect());
                }
                // An ordinary file, or a missing one, which the daemon reports.
                Err(_) if rest.is_empty() => {}
                Err(_) => self.follow(&path, rest),
            }
        }
    }
}

/// Returns the target of a link in the directory `at`. It cannot lead out of the context, as in the build.
fn resolve(at: &Path, target: &Path) -> Vec<String> {
    let mut out: Vec<String> = Vec::new();
    for part in at.join(target).components() {
        match part {
            Component::Normal(name) => out.push(name.to_string_lossy().into_owned()),
            Component::ParentDir => _ = out.pop(),
            _ => {}
        }
    }
    out
}

impl NeededPaths {
    /// Selects paths of a directory. `None` means everything.
    pub(super) fn new(root: &Path, paths: Option<BTreeSet<String>>) -> Self {
        let Some(paths) = paths else { return Self::default() };
        let waiting = paths.iter().map(|path| path.split('/').map(str::to_owned).collect()).collect();
        let mut links = SymlinkTargets { root, found: BTreeSet::new(), links: BTreeSet::new(), waiting };
        while let Some(path) = links.waiting.pop() {
            if path.is_empty() || path.len() > MAX_NAMES || links.found.len() == MAX_PATHS {
                return Self::default();
            }
            if links.found.insert(path.clone()) {
                links.follow(&PathBuf::new(), &path);
            }
        }
        let patterns = |path: &Vec<String>| path.iter().map(|part| Pattern::new(part)).collect::<Result<_, _>>();
        Self { paths: links.found.union(&links.links).map(patterns).collect::<Result<_, _>>().ok() }
    }

    /// Decides whether a path is sent. Directories above the selected paths are searched.
    pub(super) fn choose(&self, path: &Path) -> Choice {
        let Some(paths) = &self.paths else { return Choice::Take };
        let names: Vec<String> = path.iter().map(|name| name.to_string_lossy().into_owned()).collect();
        let mut choice = Choice::Skip;
        for pattern in paths {
            if pattern.iter().zip(&names).all(|(part, name)| part.matches(name)) {
                if names.len() >= pattern.len() {
                    return Choice::Take;
                }
                choice = Choice::Enter;
            }
        }
        choice
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn named_paths_and_targets_of_links_are_selected() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name);
        for name in ["a", "b/c", "out"] {
            fs::create_dir_all(at(name)).expect("creates");
        }
        symlink("../out/x", at("b/link.c")).expect("links");
        symlink("/b", at("a/b")).expect("links");
        symlink("loop/x", at("loop")).expect("links");
        let needed = |paths: &[&str]| NeededPaths::new(dir.path(), Some(paths.iter().map(|path| (*path).to_owned()).collect()));
        let choices = |paths: &[&str]| {
            let needed = needed(paths);
            let all = ["a", "a/b", "b", "b/c", "b/c/d", "b/link.c", "b/other", "out", "out/x", "out/y"];
            let chosen = |choice: Choice| all.into_iter().filter(|p| needed.choose(Path::new(p)) == choice).collect::<Vec<_>>();
            (chosen(Choice::Take).join(" "), chosen(Choice::Enter).join(" "))
        };
        let texts = |take: &str, enter: &str| (take.to_owned(), enter.to_owned());
        assert_eq!(choices(&["b/c"]), texts("b/c b/c/d", "b"));
        assert_eq!(choices(&["b/*.c"]), texts("b/link.c out/x", "b out"));
        assert_eq!(choices(&["a/b/c"]), texts("a/b b/c b/c/d", "a b"));
        assert_eq!(choices(&[]), texts("", ""));
        assert_eq!(choices(&["loop"]).0.split(' ').count(), 10, "too many links: everything is sent");
        assert_eq!(NeededPaths::new(dir.path(), None).choose(Path::new("x")), Choice::Take);
    }
}
