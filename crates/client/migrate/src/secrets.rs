//! The data of Docker's secrets. Its API does not reveal them, but root can read them in the containers that use them.
//!
//! Docker mounts each secret into a container from a file system in memory, where its name is the ID of the secret. The mounts of
//! all processes therefore show where each secret is. Its data goes from there into the request to Skep, and nowhere else.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rustix::fs::{OFlags, fstat, major, minor};
use skep_archive::mounts::{self, MountEntry};

use super::tree::at;

/// Max size of a secret in Docker.
const MAX_SIZE: u64 = 500 << 10;
/// Length of the IDs in a swarm.
const ID_LENGTH: usize = 25;

/// Place of a secret in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SecretPlace {
    process: String,
    path: PathBuf,
    /// Numbers of the file system, as in the list of mounts.
    device: String,
}

/// Finds secrets in a process's list of mounts.
pub(super) fn in_mounts(mounts: Vec<MountEntry>, process: &str) -> impl Iterator<Item = (String, SecretPlace)> {
    mounts.into_iter().filter(|mount| mount.kind == "tmpfs").filter_map(|mount| {
        let id = mount.root.to_str()?.strip_prefix('/')?;
        let is_id = id.len() == ID_LENGTH && id.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
        is_id.then(|| (id.to_owned(), SecretPlace { process: process.to_owned(), path: mount.point, device: mount.device }))
    })
}

/// Returns the places of all secrets that containers on this host use, by ID.
pub(super) fn places() -> BTreeMap<String, Vec<SecretPlace>> {
    let mut found: BTreeMap<String, Vec<SecretPlace>> = BTreeMap::new();
    for process in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
        let process = process.file_name().to_string_lossy().into_owned();
        if process.bytes().all(|byte| byte.is_ascii_digit())
            // A process may have ended since.
            && let Ok(mounts) = mounts::of(&process)
        {
            for (id, place) in in_mounts(mounts, &process) {
                found.entry(id).or_default().push(place);
            }
        }
    }
    found
}

impl SecretPlace {
    /// Reads the secret.
    pub(super) fn read(&self) -> io::Result<Vec<u8>> {
        let root = Path::new("/proc").join(&self.process).join("root");
        let read = || {
            let file = skep_archive::open_in(skep_archive::open_root(&root)?, &self.path, OFlags::RDONLY | OFlags::NOFOLLOW)?;
            let device = fstat(&file)?.st_dev;
            if format!("{}:{}", major(device), minor(device)) != self.device {
                return Err(io::Error::other("the container has ended"));
            }
            let mut data = Vec::new();
            File::from(file).take(MAX_SIZE).read_to_end(&mut data)?;
            Ok(data)
        };
        read().map_err(|e| at(&self.path, e))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_found_in_the_mounts_of_a_container() {
        let mounts = "190 1 0:50 / / rw master:1 - overlay overlay rw\n\
                      213 191 0:59 /15wkhkx5784ouyay3u174ssie /run/secrets/pw ro,relatime master:8 - tmpfs tmpfs ro\n\
                      214 191 0:59 /25wkhkx5784ouyay3u174ssie /run/a\\040b ro - tmpfs tmpfs ro\n\
                      215 191 8:1 /35wkhkx5784ouyay3u174ssie /data rw - ext4 /dev/sda rw\n\
                      216 191 0:60 /short /data rw - tmpfs tmpfs rw\nodd\n";
        let place = |path: &str| SecretPlace { process: "7".to_owned(), path: path.into(), device: "0:59".to_owned() };
        let found: Vec<_> = in_mounts(mounts::parse(mounts.as_bytes()), "7").collect();
        let expected = [("15wkhkx5784ouyay3u174ssie", "/run/secrets/pw"), ("25wkhkx5784ouyay3u174ssie", "/run/a b")];
        assert_eq!(found, expected.map(|(id, path)| (id.to_owned(), place(path))));
    }

    #[test]
    fn other_file_in_place_of_a_secret_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("secret");
        std::fs::write(&path, "text").unwrap();
        let device = fstat(File::open(&path).unwrap()).unwrap().st_dev;
        let device = format!("{}:{}", major(device), minor(device));
        let place = |device: &str| SecretPlace { process: "self".to_owned(), path: path.clone(), device: device.to_owned() };
        assert_eq!(place(&device).read().unwrap(), b"text");
        assert!(place("0:0").read().unwrap_err().to_string().ends_with("the container has ended"));
    }
}
