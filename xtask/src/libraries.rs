//! Copies compiled libraries between a target directory and the cache, so that a fresh clone compiles only the workspace.
//!
//! Clones cannot simply share a target directory: cargo compares the times of source files, and would take the crates of one clone for
//! those of another. Libraries from the registry never change, and cargo checks their settings itself.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::build::BuildProfile;
use crate::cache;
use crate::workspace::{Workspace, call, read, write};

/// The directory with one entry `PACKAGE-HASH` for each unit that cargo compiles.
const UNITS: &str = ".fingerprint";
/// The directories with files of units.
const PARTS: [&str; 3] = ["build", "deps", UNITS];
/// The file that names the versions of a copy. It is written last.
const KEY: &str = "key";

/// The libraries of one profile.
pub(crate) struct Libraries<'a> {
    workspace: &'a Workspace,
    built: PathBuf,
    cached: PathBuf,
    /// Changes with the compiler and the libraries, so that old versions do not pile up.
    key: String,
}

impl<'a> Libraries<'a> {
    pub(crate) fn of(workspace: &'a Workspace, target: &Path, profile: BuildProfile) -> Result<Self, String> {
        let locked = read(&workspace.root.join("Cargo.lock"))?;
        let versions: Vec<&str> = locked.lines().filter(|line| line.starts_with("checksum")).collect();
        let key = cache::key((versions, read(&workspace.root.join("rust-toolchain.toml"))?));
        let cached = cache::path(&format!("libraries-{}", profile.name()))?;
        Ok(Self { workspace, built: target.join(profile.directory()), cached, key })
    }

    fn is_cached(&self) -> bool {
        read(&self.cached.join(KEY)).is_ok_and(|key| key == self.key)
    }

    /// Fills a target directory in which no crate of Skep has been built.
    pub(crate) fn restore(&self) -> Result<(), String> {
        fs::create_dir_all(&self.built).map_err(|e| format!("create {}: {e}", self.built.display()))?;
        let _locks = self.lock()?;
        if !self.is_cached() || names(&self.built.join(UNITS)).iter().any(|unit| unit.starts_with("skep-")) {
            return Ok(());
        }
        // Libraries of two builds do not link with each other, so those of xtask are replaced too.
        PARTS.iter().try_for_each(|part| cache::empty(&self.built.join(part)))?;
        call(Command::new("cp").arg("--archive").args(PARTS).arg(&self.built).current_dir(&self.cached)).map(drop)
    }

    /// Replaces the cached copy if it lacks a library of the target directory.
    pub(crate) fn save(&self) -> Result<(), String> {
        let _locks = self.lock()?;
        let is_library = |unit: &String| unit.rsplit_once('-').is_some_and(|(name, _)| self.workspace.package(name).is_none());
        let units: BTreeSet<String> = names(&self.built.join(UNITS)).into_iter().filter(is_library).collect();
        if self.is_cached() && units.is_subset(&names(&self.cached.join(UNITS))) {
            return Ok(());
        }
        let hashes: BTreeSet<&str> = units.iter().filter_map(|unit| hash(unit)).collect();
        let mut copy = Command::new("cp");
        copy.args(["--archive", "--parents"]).current_dir(&self.built);
        for part in PARTS {
            let files =
                names(&self.built.join(part)).into_iter().filter(|file| hash(file).is_some_and(|of| hashes.contains(of)));
            copy.args(files.map(|file| format!("{part}/{file}")));
        }
        cache::empty(&self.cached)?;
        call(copy.arg(&self.cached))?;
        write(&self.cached.join(KEY), &self.key)
    }

    /// Keeps cargo out of the target directory, and other clones out of the copy.
    fn lock(&self) -> Result<[fs::File; 2], String> {
        Ok([cache::lock_file(&self.built.join(".cargo-lock"))?, cache::lock_file(&self.cached.with_extension("lock"))?])
    }
}

/// Lists a directory. A missing one is empty.
fn names(dir: &Path) -> BTreeSet<String> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

/// Returns the hash of the unit that a file belongs to.
fn hash(file: &str) -> Option<&str> {
    Some(file.split('.').next()?.rsplit_once('-')?.1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fresh_clone_gets_the_libraries_and_no_crate_of_the_workspace() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let workspace = Workspace { root: at(""), target: at(""), packages: vec![json!({"name": "skep-plan"})] };
        let of = |clone, key: &str| Libraries { workspace: &workspace, built: at(clone), cached: at("cache"), key: key.into() };
        let kept = [".fingerprint/md-5-a1/lib", "build/md-5-a1/output", "deps/libmd5-a1.rlib"];
        let own = [".fingerprint/skep-plan-b2/lib", "deps/libskep_plan-b2.rlib"];
        kept.iter().chain(&own).for_each(|file| write(&at("first").join(file), "").unwrap());
        of("first", "1").save().unwrap();
        for (clone, key) in [("first", "1"), ("fresh", "1"), ("newer", "2")] {
            of(clone, key).restore().unwrap();
        }
        let count = |clone, files: &[&str]| files.iter().filter(|file| at(clone).join(file).exists()).count();
        assert_eq!(
            ["first", "fresh", "newer"].map(|clone| (count(clone, &kept), count(clone, &own))),
            [(3, 2), (3, 0), (0, 0)]
        );
    }
}
