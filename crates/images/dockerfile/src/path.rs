//! Paths as text, in Go's notation.

/// Normalizes a path: removes `.`, `..` and repeated slashes. An empty path becomes `.`.
pub(crate) fn clean(path: &str) -> String {
    let absolute = path.starts_with('/');
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => _ = parts.pop(),
            ".." if absolute => {}
            other => parts.push(other),
        }
    }
    match (absolute, parts.is_empty()) {
        (true, _) => format!("/{}", parts.join("/")),
        (false, true) => ".".to_owned(),
        (false, false) => parts.join("/"),
    }
}

/// Returns an absolute path. A relative one starts at `directory`, which may be empty.
pub(crate) fn absolute(directory: &str, path: &str) -> String {
    if path.starts_with('/') { clean(path) } else { clean(&format!("/{directory}/{path}")) }
}

/// Returns the last component of a path, or an empty text.
pub(crate) fn base(path: &str) -> &str {
    let path = path.trim_end_matches('/');
    path.rsplit('/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned_like_in_go() {
        for (path, cleaned) in [
            ("", "."),
            ("./a//b/", "a/b"),
            ("a/../..", ".."),
            ("../../a", "../../a"),
            ("/../a/./..", "/"),
            ("a/b/../c", "a/c"),
            ("/", "/"),
        ] {
            assert_eq!(clean(path), cleaned, "{path}");
        }
    }

    #[test]
    fn relative_paths_start_at_the_directory() {
        assert_eq!(absolute("/app", "x/../y"), "/app/y");
        assert_eq!(absolute("", "x"), "/x");
        assert_eq!(absolute("/app", "/x/"), "/x");
        assert_eq!(absolute("/app", "../../.."), "/");
        assert_eq!((base("/a/b/"), base("x"), base("/")), ("b", "x", ""));
    }
}
