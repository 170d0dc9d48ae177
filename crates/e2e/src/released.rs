//! The binaries and data of earlier releases. Each folder of `crates/e2e/released` is named after the commit that wrote it.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The latest release, which must work side by side with the current version.
pub const PREVIOUS: &str = "ef26a38";

/// Returns the folder of a release.
#[must_use]
pub fn folder(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(release)
}

/// Unpacks the binary of a release into a temporary directory. Returns the directory and the binary.
///
/// # Panics
/// If it cannot be unpacked.
#[must_use]
pub fn binary(release: &str) -> (tempfile::TempDir, PathBuf) {
    let unpack = || {
        let dir = tempfile::tempdir()?;
        let program = dir.path().join("skep");
        // Only `xz` opens the file: a descriptor that another thread's child inherits would prevent its execution.
        std::fs::copy(folder(release).join("skep.xz"), program.with_extension("xz"))?;
        if !Command::new("xz").arg("--decompress").arg(program.with_extension("xz")).status()?.success() {
            return Err(std::io::Error::other("xz has failed"));
        }
        std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755))?;
        Ok((dir, program))
    };
    unpack().unwrap_or_else(|e| panic!("unpack the binary of {release}: {e}"))
}
