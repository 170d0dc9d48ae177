//! Small files with a copy beside them. The copy replaces a damaged file, and its blocks take the next version if the disk is full.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

/// Returns the path of a file's copy.
#[must_use]
pub fn copy_of(path: &Path) -> PathBuf {
    path.with_extension("copy")
}

/// Writes a file that need not survive a crash. It is neither emptied nor replaced, because ext4 would then write it to the disk at once.
///
/// # Errors
/// When the disk reports an error.
pub fn overwrite(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::options().write(true).create(true).truncate(false).open(path)?;
    file.write_all(bytes)?;
    file.set_len(bytes.len() as u64)
}

/// Replaces a file by calling `replace`, and then its copy. A version that is no larger than the last one needs no free space.
///
/// # Errors
/// Those of `replace`. The old file is kept.
pub fn write(path: &Path, bytes: &[u8], replace: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let copy = copy_of(path);
    let fits = || copy.metadata().is_ok_and(|file| file.blocks() * 512 >= bytes.len() as u64);
    match replace() {
        Err(full) if matches!(full.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) && fits() => {
            if exchange(&copy, path, bytes).is_err() {
                // File systems such as btrfs never overwrite a block. The next attempt gets the space.
                let _ = fs::remove_file(&copy);
                return Err(full);
            }
        }
        result => result?,
    }
    write_copy(&copy, bytes);
    Ok(())
}

fn exchange(copy: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    overwrite(copy, bytes)?;
    File::open(copy)?.sync_all()?;
    renameat_with(CWD, copy, CWD, path, RenameFlags::EXCHANGE)?;
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

/// Never synced: the file itself is on disk by then, or need not be. An outdated copy would be worse than none.
fn write_copy(copy: &Path, bytes: &[u8]) {
    if overwrite(copy, bytes).is_err() {
        let _ = fs::remove_file(copy);
    }
}

/// Updates the copy of an intact file with these bytes. After a power failure or an upgrade, it may be outdated or missing.
pub fn refresh_copy(path: &Path, bytes: &[u8]) {
    let copy = copy_of(path);
    if !fs::read(&copy).is_ok_and(|stored| stored == bytes) {
        write_copy(&copy, bytes);
    }
}
