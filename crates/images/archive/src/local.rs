//! Files of the client's computer, which may run Linux, macOS or Windows.
//!
//! On Linux, these are the calls of the daemon. The other systems have the same interface on the standard library (`portable`).

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
#[cfg_attr(target_os = "linux", allow(unused, unreachable_pub, reason = "Linux only runs its tests"))]
mod portable;

use std::borrow::Cow;
use std::fs::Metadata;
use std::io;
use std::path::{MAIN_SEPARATOR, Path};

#[cfg(target_os = "linux")]
pub use linux::{Bundle, Destination, pack_as};
#[cfg(not(target_os = "linux"))]
pub use portable::{Bundle, Destination, pack_as};

/// The owner of unpacked files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    /// The user of this process. Programs do not get the rights of this user.
    Caller,
    /// The owner in the archive. Only Linux supports this.
    Archived,
}

/// Returns a path as Linux writes it. Only Windows has another separator.
#[must_use]
pub fn with_slashes(path: &Path) -> Cow<'_, Path> {
    if MAIN_SEPARATOR == '/' { path.into() } else { Cow::Owned(path.to_string_lossy().replace(MAIN_SEPARATOR, "/").into()) }
}

/// Owner, mode and time that a file gets in a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attributes {
    /// Its owner.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
    /// Its permissions.
    pub mode: u32,
    /// Time of its last change in seconds since 1970.
    pub mtime: u64,
}

impl Attributes {
    /// Returns the attributes of the file with this path and metadata.
    ///
    /// # Errors
    /// On Windows, the file cannot be read.
    pub fn of(path: &Path, meta: &Metadata) -> io::Result<Self> {
        let since_1970 = meta.modified()?.duration_since(std::time::UNIX_EPOCH);
        let (uid, gid) = owner(meta);
        Ok(Self { uid, gid, mode: mode(path, meta)?, mtime: since_1970.map_or(0, |time| time.as_secs()) })
    }
}

#[cfg(target_os = "linux")]
fn owner(meta: &Metadata) -> (u32, u32) {
    use std::os::unix::fs::MetadataExt;
    (meta.uid(), meta.gid())
}

/// Returns root: the users of this system mean nothing in a container.
#[cfg(not(target_os = "linux"))]
fn owner(_: &Metadata) -> (u32, u32) {
    (0, 0)
}

#[cfg(unix)]
fn mode(_: &Path, meta: &Metadata) -> io::Result<u32> {
    Ok(std::os::unix::fs::MetadataExt::mode(meta) & 0o7777)
}

/// Returns the mode that Git would most likely give the file on Linux, so that colleagues on both systems send the same files.
#[cfg(windows)]
fn mode(path: &Path, meta: &Metadata) -> io::Result<u32> {
    use std::io::Read;
    if !meta.is_file() {
        return Ok(if meta.is_symlink() { 0o777 } else { 0o755 });
    }
    let mut start = Vec::new();
    std::fs::File::open(path)?.take(4).read_to_end(&mut start)?;
    Ok(if start.starts_with(b"#!") || start == b"\x7fELF" { 0o755 } else { 0o644 })
}
