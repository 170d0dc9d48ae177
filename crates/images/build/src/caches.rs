//! Directories that steps share across builds (`RUN --mount=type=cache`).
//!
//! Each is a directory `NAME/data` with a description in `NAME/about.json`. It gets its name when it is complete, so a killed
//! daemon leaves no partial one.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use skep_archive::remove_tree;
use skep_dockerfile::{CacheMount, CacheSharing};
use skep_engine_api::{CacheKind, CacheRecord};
use skep_types::Time;
use skep_types::clock::now;
use skep_types::sync::lock;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

use crate::order::BuildFailure;
use crate::shared::BuilderState;
use crate::workshop::{CopyJob, ReadTree, WriteTarget, exact};

const ABOUT: &str = "about.json";
/// Prefix of the IDs of these directories among the records of the cache.
const PREFIX: &str = "mount-";

/// Description of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct CacheDescription {
    /// Name of the cache in the Dockerfile.
    id: String,
    created: Time,
    used: Time,
    uses: u64,
}

/// Users of a directory.
#[derive(Debug, Default)]
struct Lock {
    /// Held for writing by a step that does not share the directory, and while it is removed.
    users: Arc<RwLock<()>>,
    /// Held while the directory is created.
    creation: tokio::sync::Mutex<()>,
}

/// All shared directories.
#[derive(Debug)]
pub(crate) struct Caches {
    root: PathBuf,
    locks: Mutex<BTreeMap<String, Arc<Lock>>>,
    /// Sizes in bytes by name, each with the time of the last use before. Only steps change a directory, and each is a use.
    sizes: Mutex<BTreeMap<String, (Time, u64)>>,
}

/// A directory that a step uses. It is not removed meanwhile.
#[derive(Debug)]
pub(crate) struct Held {
    /// Directory to mount.
    pub(crate) path: PathBuf,
    _use: Use,
}

/// Permission to use a directory, together with others or alone.
#[derive(Debug, Default)]
struct Use {
    _shared: Option<OwnedRwLockReadGuard<()>>,
    _alone: Option<OwnedRwLockWriteGuard<()>>,
}

fn read_about(dir: &Path) -> io::Result<CacheDescription> {
    Ok(serde_json::from_slice(&std::fs::read(dir.join(ABOUT))?)?)
}

fn write_about(dir: &Path, about: &CacheDescription) -> io::Result<()> {
    let new = dir.join("about.new");
    std::fs::write(&new, serde_json::to_vec(about)?)?;
    std::fs::rename(new, dir.join(ABOUT))
}

impl Caches {
    /// Opens the directory, and deletes what a killed daemon has left of removed ones.
    pub(crate) fn open(root: PathBuf) -> io::Result<Self> {
        std::fs::create_dir_all(&root)?;
        std::fs::set_permissions(&root, std::fs::Permissions::from_mode(0o700))?;
        for entry in std::fs::read_dir(&root)?.flatten() {
            if !entry.path().join(ABOUT).exists()
                && let Err(e) = remove_tree(&entry.path())
            {
                tracing::warn!(path = %entry.path().display(), error = %e, "the rest of a removed cache was not deleted");
            }
        }
        Ok(Self { root, locks: Mutex::default(), sizes: Mutex::default() })
    }

    fn lock(&self, name: &str) -> Arc<Lock> {
        // The map is consistent even after a panic.
        let mut locks = lock(&self.locks);
        locks.retain(|_, lock| Arc::strong_count(lock) > 1 || Arc::strong_count(&lock.users) > 1);
        Arc::clone(locks.entry(name.to_owned()).or_default())
    }

    /// Returns the directory of a mount, and creates it if it does not exist. `filling` are its first files. Waits while
    /// another step uses the directory exclusively. A step that needs several directories must take them in the order of their
    /// IDs.
    pub(crate) async fn take(
        &self,
        shared: &BuilderState,
        mount: &CacheMount,
        filling: Option<(ReadTree, String)>,
    ) -> Result<Held, BuildFailure> {
        let hash = hex::encode(&Sha256::digest(mount.id.as_bytes())[..16]);
        let (name, lock, granted) = match mount.sharing {
            CacheSharing::Shared => {
                let lock = self.lock(&hash);
                let shared = Arc::clone(&lock.users).read_owned().await;
                (hash, lock, Use { _shared: Some(shared), ..Use::default() })
            }
            CacheSharing::Locked => {
                let lock = self.lock(&hash);
                let alone = Arc::clone(&lock.users).write_owned().await;
                (hash, lock, Use { _alone: Some(alone), ..Use::default() })
            }
            CacheSharing::Private => self.first_free(&hash),
        };
        let _creation = lock.creation.lock().await;
        let dir = self.root.join(&name);
        let failed = |e: io::Error| BuildFailure::new(format!("use the cache {}: {e}", mount.id));
        match read_about(&dir) {
            Ok(about) => write_about(&dir, &CacheDescription { used: now(), uses: about.uses + 1, ..about }).map_err(failed)?,
            Err(_) => self.create(shared, mount, &dir, filling).await?,
        }
        Ok(Held { path: dir.join("data"), _use: granted })
    }

    /// Returns the first directory that no other step uses.
    fn first_free(&self, hash: &str) -> (String, Arc<Lock>, Use) {
        let mut number = 0u64;
        loop {
            let name = if number == 0 { hash.to_owned() } else { format!("{hash}-{number}") };
            let lock = self.lock(&name);
            if let Ok(alone) = Arc::clone(&lock.users).try_write_owned() {
                return (name, lock, Use { _alone: Some(alone), ..Use::default() });
            }
            number += 1;
        }
    }

    async fn create(
        &self,
        shared: &BuilderState,
        mount: &CacheMount,
        dir: &Path,
        filling: Option<(ReadTree, String)>,
    ) -> Result<(), BuildFailure> {
        let failed = |e: io::Error| BuildFailure::new(format!("create the cache {}: {e}", mount.id));
        let scratch = shared.scratches.make()?;
        let new = scratch.sub("new")?;
        let data = new.join("data");
        std::fs::create_dir(&data).map_err(failed)?;
        if let Some((tree, path)) = filling {
            let selection = exact(&path);
            let job = CopyJob { sources: vec![(tree, selection)], target: "/".to_owned(), ..CopyJob::default() };
            shared.workshop.copy(job, WriteTarget::Directory(data.clone()), scratch.sub("mounts")?).await?;
        }
        let (mode, uid, gid) = mount.owner;
        chown(&data, Some(uid), Some(gid)).map_err(failed)?;
        std::fs::set_permissions(&data, std::fs::Permissions::from_mode(mode)).map_err(failed)?;
        let created = now();
        write_about(&new, &CacheDescription { id: mount.id.clone(), created, used: created, uses: 1 }).map_err(failed)?;
        // Without a description, it is the rest of a removal.
        let _ = remove_tree(dir);
        std::fs::rename(&new, dir).map_err(failed)
    }

    /// Returns all directories with their descriptions.
    fn list(&self) -> Vec<(String, CacheDescription)> {
        let entries = std::fs::read_dir(&self.root).into_iter().flatten().flatten();
        let described =
            |entry: std::fs::DirEntry| Some((entry.file_name().into_string().ok()?, read_about(&entry.path()).ok()?));
        entries.filter_map(described).collect()
    }

    /// Returns the records of all directories.
    pub(crate) async fn records(&self, shared: &BuilderState) -> Vec<CacheRecord> {
        let mut records = Vec::new();
        let listed = self.list();
        // The map is consistent even after a panic.
        let sizes = || lock(&self.sizes);
        sizes().retain(|name, _| listed.iter().any(|(other, _)| other == name));
        for (name, about) in listed {
            // A use that begins after this check has a later time than `about.used`, so its changes are noticed next time.
            let in_use = self.lock(&name).users.try_write().is_err();
            let known = sizes().get(&name).filter(|(used, _)| *used == about.used && !in_use).map(|(_, size)| *size);
            let size = match known {
                Some(size) => size,
                None => shared.workshop.size(self.root.join(&name).join("data")).await,
            };
            if !in_use {
                sizes().insert(name.clone(), (about.used, size));
            }
            records.push(CacheRecord {
                size,
                in_use,
                id: format!("{PREFIX}{name}"),
                kind: CacheKind::Mount,
                description: format!("cached mount {}", about.id),
                created: about.created,
                used: about.used,
                uses: about.uses,
                shared: false,
            });
        }
        records
    }

    /// Removes directories by the IDs of their records. Directories in use are kept.
    pub(crate) async fn remove(&self, ids: &[String]) {
        for name in ids.iter().filter_map(|id| id.strip_prefix(PREFIX)).filter(|name| !name.contains(['/', '.'])) {
            let Ok(_users) = Arc::clone(&self.lock(name).users).try_write_owned() else { continue };
            let dir = self.root.join(name);
            // First the description, so that a partly removed directory is never used.
            let _ = std::fs::remove_file(dir.join(ABOUT));
            let removed = tokio::task::spawn_blocking({
                let dir = dir.clone();
                move || remove_tree(&dir)
            });
            if let Err(e) = removed.await.unwrap_or_else(|e| Err(io::Error::other(e))) {
                tracing::warn!(path = %dir.display(), error = %e, "a cache of builds was not removed completely");
            }
        }
    }
}
