//! The Git commit of a project, for the history of its stack.

use std::path::Path;
use std::process::{Command, Stdio};

/// Digits of a commit that the history shows.
const DIGITS: usize = 12;

/// Returns the short ID of the commit, with `-dirty` if tracked files differ from it. Empty without Git or a repository.
pub(super) fn of(directory: &Path) -> String {
    let mut git = Command::new("git");
    // Under sudo, Git would otherwise leave an index that its owner cannot write.
    git.args(["--no-optional-locks", "-c", "core.fsmonitor=false"]);
    git.args(["status", "--porcelain=v2", "--branch", "--no-ahead-behind", "--untracked-files=no"]);
    let output = git.current_dir(directory).stdin(Stdio::null()).output();
    output.ok().and_then(|output| read(&String::from_utf8_lossy(&output.stdout))).unwrap_or_default()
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
