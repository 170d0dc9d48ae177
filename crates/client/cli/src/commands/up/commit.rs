//! The Git commit of a project, for the history of its stack, and the files that belong to it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::branch::repository;

/// Digits of a commit that the history shows.
const DIGITS: usize = 12;

/// Returns the short ID of the commit, with `-dirty` if tracked files differ from it. Empty without Git or a repository.
pub(super) fn of(directory: &Path) -> String {
    let status = git(directory, &["status", "--porcelain=v2", "--branch", "--no-ahead-behind", "--untracked-files=no"]);
    read(&status).unwrap_or_default()
}

/// Returns the output of Git. Empty without Git or a repository.
fn git(directory: &Path, arguments: &[&str]) -> String {
    let mut git = Command::new("git");
    // Under sudo, Git would otherwise leave an index that its owner cannot write.
    git.args(["--no-optional-locks", "-c", "core.fsmonitor=false"]);
    let output = git.args(arguments).current_dir(directory).stdin(Stdio::null()).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}

/// The files of a checkout that Git tracks. Each checkout has them, so they are not private.
#[derive(Debug, Default)]
pub(super) struct TrackedFiles {
    /// The top of the checkout. `None` without one.
    pub(super) root: Option<PathBuf>,
    unchanged: BTreeSet<PathBuf>,
    changed: BTreeSet<PathBuf>,
}

impl TrackedFiles {
    /// Lists the checkout that contains a path.
    pub(super) fn at(path: &Path) -> Self {
        let real = path.canonicalize().ok();
        let Some(root) = real.as_deref().and_then(repository) else { return Self::default() };
        Self::read(root, &git(root, &["ls-files", "-z", "-t", "--cached", "--modified"]))
    }

    /// Reads a list that has each file with the tag `H`, and changed ones again with `C`.
    pub(super) fn read(root: &Path, list: &str) -> Self {
        let tagged = |tag: &str| -> BTreeSet<PathBuf> {
            list.split('\0').filter_map(|entry| entry.strip_prefix(tag)).map(|name| root.join(name)).collect()
        };
        let changed = tagged("C ");
        Self { root: Some(root.to_owned()), unchanged: &tagged("H ") - &changed, changed }
    }

    /// True for an unchanged file, and for the directories above it. The path has no symlinks.
    pub(super) fn contains(&self, path: &Path) -> bool {
        self.unchanged.range(path.to_owned()..).next().is_some_and(|next| next.starts_with(path))
    }

    /// True for a tracked file, also if it was changed, and for the files of a submodule. The path has no symlinks.
    pub(super) fn has_file(&self, path: &Path) -> bool {
        path.ancestors().any(|entry| self.unchanged.contains(entry) || self.changed.contains(entry))
    }
}

fn read(status: &str) -> Option<String> {
    let id = status.lines().find_map(|line| line.strip_prefix("# branch.oid "))?.get(..DIGITS)?;
    let is_dirty = status.lines().any(|line| !line.starts_with('#'));
    Some(format!("{id}{}", if is_dirty { "-dirty" } else { "" }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commit_is_marked_if_files_differ() {
        let clean = "# branch.oid 0123456789abcdef0123456789abcdef01234567\n# branch.head main\n";
        assert_eq!(read(clean).as_deref(), Some("0123456789ab"));
        assert_eq!(read(&format!("{clean}1 .M N... 100644 100644 100644 a b app.py\n")).as_deref(), Some("0123456789ab-dirty"));
        assert_eq!([read("# branch.oid (initial)\n"), read("")], [None, None]);
    }
}
