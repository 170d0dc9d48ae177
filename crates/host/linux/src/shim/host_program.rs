//! Finds the file of a `host:` program, and checks that the host allows it.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde_json::Value;
use skep_host_api::shim::FailureReason;
use skep_types::program::covers;

use super::workload::{find, search_path};
use super::{ShimError, ShimStartError};

/// An allowed file of the host.
#[derive(Debug, Clone)]
pub(super) struct HostProgram {
    /// Path without symlinks.
    path: PathBuf,
    /// Device and inode.
    identity: (u64, u64),
}

fn identity(path: &Path) -> Result<(u64, u64), String> {
    path.metadata().map(|file| (file.dev(), file.ino())).map_err(|e| format!("exec: {}: {e}", path.display()))
}

impl HostProgram {
    /// Finds the program of an OCI process whose user has been resolved from `user`. Must run outside of the container.
    pub(super) fn of(process: &Value, user: &str, cwd: &str, allowed: &[String]) -> Result<Self, ShimStartError> {
        if process["user"]["gid"] == 0 && process["user"]["uid"] != 0 && !user.contains(':') {
            let text = format!("the user {user} would have the group of root: use {user}:GROUP, also in host-programs");
            return Err(ShimStartError::new(FailureReason::UnknownUser, ShimError(text)));
        }
        let name = process["args"][0].as_str().unwrap_or_default();
        let name = if name.contains('/') { Path::new("/").join(cwd).join(name) } else { PathBuf::from(name) };
        let env = process["env"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let found = find(&name.to_string_lossy(), search_path(env)).and_then(|file| Self::allowed(&file, allowed));
        found.map_err(|message| ShimStartError { reason: FailureReason::from_text(&message), message })
    }

    /// Both the name and the file behind it must be allowed. The name matters, because programs such as busybox act on it.
    fn allowed(name: &Path, allowed: &[String]) -> Result<Self, String> {
        let refuse = |file: &Path| {
            let (file, allowed) = (file.display(), allowed.join(", "));
            format!("exec: {name:?}: permission denied: this host does not allow the host program {file}, only {allowed}")
        };
        if !allowed.iter().any(|entry| covers(entry, &name.to_string_lossy())) {
            return Err(refuse(name));
        }
        let path = name.canonicalize().map_err(|e| format!("exec: {name:?}: {e}"))?;
        let includes = |entry: &String| match entry.strip_suffix('*') {
            Some(directory) => std::fs::canonicalize(directory).is_ok_and(|directory| path.starts_with(directory)),
            None => name == Path::new(entry) || path == Path::new(entry),
        };
        if !allowed.iter().any(includes) {
            return Err(refuse(&path));
        }
        Ok(Self { identity: identity(&path)?, path })
    }

    /// Returns the path, if it leads to the same file in the container.
    pub(super) fn inside(&self) -> Result<PathBuf, String> {
        if identity(&self.path) == Ok(self.identity) {
            return Ok(self.path.clone());
        }
        Err(format!("exec: {:?}: permission denied: a mount hides this program of the host", self.path))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn symlinks_lead_only_to_allowed_files() {
        let scratch = tempfile::tempdir().unwrap();
        let at = |path: &str| scratch.path().join(path);
        std::fs::create_dir(at("opt")).unwrap();
        for file in ["opt/run", "other"] {
            std::fs::write(at(file), "").unwrap();
        }
        for (link, target) in [("opt/current", "run"), ("opt/out", "../other"), ("in", "opt")] {
            symlink(target, at(link)).unwrap();
        }
        let allows = |entry, name| HostProgram::allowed(&at(name), &[at(entry).display().to_string()]).is_ok();
        assert!(allows("opt/*", "opt/current") && allows("in/*", "in/run") && allows("opt/out", "opt/out"));
        assert!(!allows("opt/*", "opt/out") && !allows("opt/*", "opt/../other") && !allows("opt/*", "in/run"));
    }
}
