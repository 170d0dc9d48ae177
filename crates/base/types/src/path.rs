//! Paths in containers, as Docker writes them, and the paths of hosts that have no data.

use std::path::Path;

/// Directories that describe or control a node. Each task gets those of its own node.
const SYSTEM: [&str; 9] =
    ["/dev", "/etc/localtime", "/etc/machine-id", "/etc/timezone", "/lib/modules", "/proc", "/run", "/sys", "/var/run"];

/// True for the usual name of a Unix socket.
#[must_use]
pub fn is_socket(path: &Path) -> bool {
    path.extension().is_some_and(|end| end == "sock")
}

/// True for the socket of the Engine API, which each node has.
#[must_use]
pub fn is_engine_socket(path: &Path) -> bool {
    ["/run/docker.sock", "/var/run/docker.sock", "/run/skep/docker.sock"].iter().any(|socket| path == Path::new(socket))
}

/// True for a path through which the programs of one host communicate. It is gone after a reboot.
#[must_use]
pub fn is_runtime(path: &Path) -> bool {
    is_system(path) && path.parent().is_some_and(|parent| parent.starts_with("/run") || parent.starts_with("/var/run"))
}

/// True for a path that describes or controls a host.
#[must_use]
pub fn is_system(path: &Path) -> bool {
    // Applications have their files below /usr/src, too.
    let has_kernel_headers = path == Path::new("/usr/src") || path.to_string_lossy().starts_with("/usr/src/linux-headers");
    path.parent().is_none()
        || has_kernel_headers
        || is_socket(path)
        || SYSTEM.iter().any(|system| path.starts_with(system)) && !path.starts_with("/run/media")
}

/// Removes `.`, `..` and repeated slashes from an absolute path, and a slash at its end. Returns other texts unchanged.
#[must_use]
pub fn clean(path: &str) -> String {
    if !path.starts_with('/') {
        return path.to_owned();
    }
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned_like_in_go() {
        for (path, expected) in [("/tmp/", "/tmp"), ("//", "/"), ("/a/./b//c/..", "/a/b"), ("/..", "/"), ("a/", "a/"), ("", "")]
        {
            assert_eq!(clean(path), expected);
        }
    }
}
