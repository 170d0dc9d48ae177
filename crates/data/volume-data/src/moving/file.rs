//! Reads a small file of this host for tasks on other nodes; see [`skep_types::file_copy`].

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;

use skep_engine::error::{Result, internal};
use skep_types::file_copy::{FileContent, MAX_BYTES};

/// Follows symlinks, as a bind mount does. Blocks.
pub(super) fn read(path: &str) -> Result<FileContent> {
    let read = || {
        // Opening a pipe would block.
        let meta = fs::metadata(path)?;
        if !meta.is_file() || meta.len() > MAX_BYTES {
            return Err(io::Error::other(format!("not a regular file of at most {MAX_BYTES} bytes")));
        }
        let mut data = Vec::new();
        File::open(path)?.take(MAX_BYTES).read_to_end(&mut data)?;
        Ok(FileContent { data: data.into(), uid: meta.uid(), gid: meta.gid(), mode: meta.mode() & 0o777 })
    };
    read().map_err(|e| internal(&format!("read {path}"), e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_regular_files_are_read() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().to_str().unwrap();
        fs::write(path, "key").unwrap();
        assert_eq!(read(path).map(|found| (found.data.0.to_vec(), found.mode)).ok(), Some((b"key".to_vec(), 0o600)));
        file.as_file().set_len(MAX_BYTES + 1).unwrap();
        assert!(read(path).is_err() && read("/dev/null").is_err());
    }
}
