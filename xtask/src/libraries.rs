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

/// The directory with one folder `PACKAGE/HASH` for each unit that cargo compiles.
const UNITS: &str = "build";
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
        if !self.is_cached() || names(&self.built.join(UNITS)).iter().any(|package| package.starts_with("skep-")) {
            return Ok(());
        }
        // Libraries of two builds do not link with each other, so those of xtask are replaced too.
        cache::empty(&self.built.join(UNITS))?;
        call(Command::new("cp").args(["--archive", UNITS]).arg(&self.built).current_dir(&self.cached)).map(drop)
    }

    /// Replaces the cached copy if it lacks a library of the target directory.
    pub(crate) fn save(&self) -> Result<(), String> {
        let _locks = self.lock()?;
        let units = self.units(&self.built);
        if self.is_cached() && units.is_subset(&self.units(&self.cached)) {
            return Ok(());
        }
        cache::empty(&self.cached)?;
        call(Command::new("cp").args(["--archive", "--parents"]).args(units).arg(&self.cached).current_dir(&self.built))?;
        write(&self.cached.join(KEY), &self.key)
    }

    /// Returns the folders of all units of libraries, relative to the directory of a profile.
    fn units(&self, profile: &Path) -> BTreeSet<PathBuf> {
        let libraries = names(&profile.join(UNITS)).into_iter().filter(|name| self.workspace.package(name).is_none());
        let folders = libraries.map(|name| Path::new(UNITS).join(name));
        folders.flat_map(|folder| names(&profile.join(&folder)).into_iter().map(move |hash| folder.join(hash))).collect()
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
        let kept = ["build/md-5/a1/fingerprint/lib", "build/md-5/a1/out/libmd5-a1.rlib", "build/md-5/c3/run/output"];
        let own = ["build/skep-plan/b2/fingerprint/lib", "build/skep-plan/b2/out/libskep_plan-b2.rlib"];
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
