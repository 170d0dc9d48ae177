//! Finds files with passwords and private keys among those that a build gets.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use skep_archive::Choice;

/// Max entries to look at, from the top of the context downwards. Such files are rarely deep in a tree.
const MAX_ENTRIES: usize = 10_000;
/// Max files to name.
const MAX_FOUND: usize = 5;
/// Bytes of a file that are searched for a key. It may follow a chain of certificates.
const MAX_READ: u64 = 32 << 10;
/// Directories of other people's code, whose keys are for tests.
const FOREIGN: [&str; 5] = [".git", ".venv", "node_modules", "vendor", "venv"];
/// Ends of the names of `.env` files without real values.
const TEMPLATES: [&str; 6] = [".defaults", ".dist", ".example", ".sample", ".template", ".test"];

/// True for a file with passwords or a private key.
pub(crate) fn is_private(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if name == ".env" || name.starts_with(".env.") {
        return !TEMPLATES.iter().any(|end| name.ends_with(end));
    }
    if !name.starts_with("id_") && path.extension().is_none_or(|end| end != "key" && end != "pem") {
        return false;
    }
    let mut start = Vec::new();
    // The build reports files that cannot be read.
    let _ = File::open(path).and_then(|file| file.take(MAX_READ).read_to_end(&mut start));
    let (start, _) = skep_units::encoding::decode_lossy(&start);
    ["PRIVATE KEY-----", "SKEP_BACKUP_KEY="].iter().any(|mark| start.contains(mark))
}

/// Returns the private files below `root` that `choose` takes, relative to it.
pub(crate) fn find(root: &Path, choose: impl Fn(&Path, bool) -> Choice, is_private: &dyn Fn(&Path) -> bool) -> Vec<PathBuf> {
    let mut directories = VecDeque::from([PathBuf::new()]);
    let mut found = Vec::new();
    let mut left = MAX_ENTRIES;
    while let Some(directory) = directories.pop_front() {
        for entry in fs::read_dir(root.join(&directory)).into_iter().flatten().flatten() {
            if left == 0 || found.len() == MAX_FOUND {
                return found;
            }
            left -= 1;
            let path = directory.join(entry.file_name());
            let name = entry.file_name().to_string_lossy().into_owned();
            let Ok(kind) = entry.file_type() else { continue };
            match choose(&path, kind.is_dir()) {
                Choice::Take | Choice::Enter if kind.is_dir() && !FOREIGN.contains(&name.as_str()) => {
                    directories.push_back(path)
                }
                Choice::Take if kind.is_file() && is_private(&entry.path()) => found.push(path),
                _ => {}
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn only_real_keys_and_values_that_are_sent_count() {
        let (dir, key) = (tempfile::tempdir().expect("a directory"), "-----BEGIN OPENSSH PRIVATE KEY-----\n");
        for (name, text) in [
            (".env", "A=1"),
            (".env.production", "A=1"),
            (".env.example", "A="),
            ("deploy/id_ed25519", key),
            ("deploy/id_ed25519.pub", "ssh-ed25519 AAAA"),
            ("deploy/ca.pem", "-----BEGIN CERTIFICATE-----"),
            ("node_modules/x/test.key", key),
            ("ignored/tls.key", key),
            ("skep-recovery.key", "SKEP_BACKUP_KEY=1"),
        ] {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent")).and_then(|()| fs::write(&path, text)).expect("written");
        }
        let found =
            find(dir.path(), |path, _| if path == Path::new("ignored") { Choice::Skip } else { Choice::Take }, &is_private);
        let expected = [".env", ".env.production", "deploy/id_ed25519", "skep-recovery.key"].map(PathBuf::from);
        assert_eq!(BTreeSet::from_iter(found), expected.into());
    }
}
