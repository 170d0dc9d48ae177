//! Stores the state of the network manager: local networks, and the last data plane.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::NetError;
use crate::files::{read_with_copy, write_json, write_with_copy};

/// JSON files in `<data-root>/network`, which are replaced atomically.
#[derive(Debug)]
pub(super) struct NetworkStore {
    dir: PathBuf,
}

impl NetworkStore {
    pub(super) fn open(data_root: &Path) -> Result<Self, NetError> {
        let dir = data_root.join("network");
        fs::create_dir_all(&dir).map_err(|e| NetError::host("create directory", dir.display().to_string(), e))?;
        Ok(Self { dir })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub(super) fn load<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, NetError> {
        let path = self.dir.join(name);
        let failed = |e: io::Error| NetError::host("read", path.display().to_string(), e);
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(|e| failed(e.into())),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(failed(e)),
        }
    }

    /// Reads a file of [`NetworkStore::save_with_copy`]. If it is damaged and has no copy, it is set aside and `None` is returned, so that the
    /// daemon can manage its containers.
    pub(super) fn load_with_copy<T: DeserializeOwned + Serialize>(&self, name: &str) -> Result<Option<T>, NetError> {
        let path = self.dir.join(name);
        let failed = |e: io::Error| NetError::host("read", path.display().to_string(), e);
        match read_with_copy(&path) {
            Ok(value) => Ok(Some(value)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) if is_damage(&e) => {
                let aside = self.dir.join(format!("{name}.damaged"));
                fs::rename(&path, &aside).map_err(failed)?;
                tracing::error!(
                    file = %aside.display(), error = %e,
                    "network: the list of networks was damaged and has been set aside. Create your networks again, or restore {} from a \
                     backup and restart the daemon", path.display()
                );
                Ok(None)
            }
            Err(e) => Err(failed(e)),
        }
    }

    /// Replaces a file and its copy. Waits until the file is on disk.
    pub(super) fn save_with_copy<T: Serialize>(&self, name: &str, value: &T) -> Result<(), NetError> {
        let path = self.dir.join(name);
        write_with_copy(&path, value, true).map_err(|e| NetError::host("write", path.display().to_string(), e))
    }

    /// Replaces a file without waiting for the disk, and returns its size.
    pub(super) fn save<T: Serialize>(&self, name: &str, value: &T) -> Result<u64, NetError> {
        let path = self.dir.join(name);
        let size = write_json(&path, value, false).and_then(|()| Ok(fs::metadata(&path)?.len()));
        size.map_err(|e| NetError::host("write", path.display().to_string(), e))
    }

    /// Appends a line without waiting for the disk, and returns its size.
    pub(super) fn append_line<T: Serialize>(&self, name: &str, value: &T) -> Result<u64, NetError> {
        let path = self.dir.join(name);
        let append = || -> io::Result<u64> {
            let mut line = serde_json::to_vec(value)?;
            line.push(b'\n');
            fs::File::options().append(true).create(true).mode(0o600).open(&path)?.write_all(&line)?;
            Ok(line.len() as u64)
        };
        append().map_err(|e| NetError::host("write", path.display().to_string(), e))
    }

    /// Reads the lines of a file up to the first invalid one.
    pub(super) fn load_lines<T: DeserializeOwned>(&self, name: &str) -> Result<Vec<T>, NetError> {
        let path = self.dir.join(name);
        match fs::read(&path) {
            Ok(bytes) => Ok(bytes.split(|byte| *byte == b'\n').map_while(|line| serde_json::from_slice(line).ok()).collect()),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(e) => Err(NetError::host("read", path.display().to_string(), e)),
        }
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), NetError> {
        let path = self.dir.join(name);
        match fs::remove_file(&path) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(NetError::host("delete", path.display().to_string(), e)),
            _ => Ok(()),
        }
    }
}

/// True if a file could be read, but its content is not what was written.
fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_list_does_not_prevent_the_start() {
        let root = std::env::temp_dir().join(format!("skep-network-store-{}", std::process::id()));
        let store = NetworkStore::open(&root).expect("opened");
        let list = vec!["one".to_owned(), "two".to_owned()];
        store.save_with_copy("list.json", &list).expect("written");
        let damage = || fs::write(root.join("network/list.json"), "[\"one\", \"t").expect("damaged");
        damage();
        assert_eq!(store.load_with_copy::<Vec<String>>("list.json").expect("restored"), Some(list));
        damage();
        fs::remove_file(root.join("network/list.copy")).expect("removed");
        assert_eq!(store.load_with_copy::<Vec<String>>("list.json").expect("set aside"), None);
        assert!(root.join("network/list.json.damaged").exists() && !root.join("network/list.json").exists());
        fs::remove_dir_all(&root).expect("removed");
    }
}
