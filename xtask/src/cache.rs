//! The cache outside the clone: downloads, compiled libraries, the previous release, and the results of long jobs. Removing it only costs
//! time.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

/// Returns the path of an entry of the cache.
pub(crate) fn path(name: &str) -> Result<PathBuf, String> {
    let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let of_user = || variable("XDG_CACHE_HOME").or_else(|| Some(std::env::home_dir()?.join(".cache")));
    let dir = variable("SKEP_CACHE").or_else(|| Some(of_user()?.join("skep-dev")));
    let dir = dir.ok_or("find the cache: there is no home directory: set SKEP_CACHE")?;
    let created = fs::create_dir_all(&dir).and_then(|()| dir.canonicalize());
    Ok(created.map_err(|e| format!("create the cache {}: {e}: set SKEP_CACHE to another directory", dir.display()))?.join(name))
}

/// Waits until no other clone changes an entry. The lock ends with the result.
pub(crate) fn lock(name: &str) -> Result<File, String> {
    lock_file(&path(&format!("{name}.lock"))?)
}

/// Creates and locks a file.
pub(crate) fn lock_file(path: &Path) -> Result<File, String> {
    let file = File::options().create(true).append(true).open(path);
    file.and_then(|file| file.lock().map(|()| file)).map_err(|e| format!("lock {}: {e}", path.display()))
}

/// Returns a short name for the inputs of an entry.
pub(crate) fn key(inputs: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    inputs.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// Creates a directory, or removes its contents.
pub(crate) fn empty(dir: &Path) -> Result<(), String> {
    let removed = if dir.exists() { fs::remove_dir_all(dir) } else { Ok(()) };
    removed.and_then(|()| fs::create_dir_all(dir)).map_err(|e| format!("empty {}: {e}", dir.display()))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use crate::workspace::call;

    #[test]
    fn checkout_has_exactly_the_commit_and_keeps_the_build() {
        let dir = tempfile::tempdir().unwrap();
        let shell = |line: &str| {
            let mut command = Command::new("bash");
            command.args(["-euc", line]).current_dir(dir.path()).env("SKEP_CACHE", "../cache");
            call(command.env("CHECKOUT", concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/checkout")))
        };
        let commit = "git add --all; git -c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit -qm files";
        shell(&format!("git init -q a; cd a; echo /target >.gitignore; echo 1 | tee same changed damaged removed; {commit}"))
            .unwrap();
        let build = "mkdir target/debug; touch -d @1 same changed target/debug/built target/report stray; echo 0 >damaged";
        shell(&format!(r#"cd a; "$CHECKOUT" sh -c '{build}; git status'"#)).unwrap();

        shell(&format!("git clone -q a b; cd b; rm removed; echo 2 >changed; {commit}")).unwrap();
        let output = |line: &str| shell(&format!(r#"cd b; "$CHECKOUT" sh -c '{line}' | tail -n +2 | xargs"#)).unwrap();
        assert_eq!(output("find * -type f; cat changed damaged").trim(), "changed damaged same target/debug/built 2 1");
        assert_eq!(output("find * -type f ! -newermt @1").trim(), "same target/debug/built");
        assert!(shell(r#"cd b; "$CHECKOUT" false"#).is_err());
    }
}
