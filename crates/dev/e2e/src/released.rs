//! Earlier releases. Each folder of `crates/dev/e2e/released` has the data that one commit wrote.

use std::path::{Path, PathBuf};

/// Returns the folder of a release.
#[must_use]
pub fn folder(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(release)
}

/// Returns the program of the previous release, which must work side by side with this version. `SKEP_PREVIOUS` has its path.
#[must_use]
pub fn previous() -> Option<PathBuf> {
    std::env::var_os("SKEP_PREVIOUS").filter(|path| !path.is_empty()).map(PathBuf::from)
}
