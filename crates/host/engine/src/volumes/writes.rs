//! Connects the passes over a volume to what the kernel knows about its writes.

use std::collections::BTreeSet;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use skep_archive::pass::{DirectWriters, DiskWrites, Extent, Inode, TreeSender, WORDS};
use skep_journal::control::{Client, Request, Response, written_position};

use super::FilesPath;
use crate::Engine;
use crate::container::Container;

/// The containers that mount a directory, or a part of it.
#[derive(Debug)]
struct Writers {
    engine: Weak<Engine>,
    dir: PathBuf,
}

impl DirectWriters for Writers {
    fn files(&self) -> BTreeSet<Inode> {
        let Some(engine) = self.engine.upgrade() else { return BTreeSet::new() };
        let mounts =
            |container: &Container| container.info().mounts.iter().any(|mount| Path::new(&mount.source).starts_with(&self.dir));
        let writers = engine.containers().into_iter().filter(|container| container.has_started() && mounts(container));
        writers.flat_map(|container| engine.runtime.direct_files(&engine.cgroup(&container))).collect()
    }
}

/// The writes to a mounted volume, as its server reports them.
#[derive(Debug)]
struct MountWrites {
    /// `None` after the mount or its server has ended. All files then count as written.
    client: Mutex<Option<Client>>,
    /// The mount point, if each pass needs the pages that programs have mapped.
    mount: Option<PathBuf>,
    taken: Mutex<Vec<(usize, u64)>>,
}

impl DiskWrites for MountWrites {
    fn settle(&self) -> bool {
        let flushed = self.mount.iter().try_for_each(|path| Ok::<_, io::Error>(rustix::fs::syncfs(File::open(path)?)?));
        let mut client = crate::lock(&self.client);
        match client.as_ref().map(|client| client.call(&Request::TakeWritten)) {
            Some(Ok(Response::Written(words))) if flushed.is_ok() => crate::lock(&self.taken).extend(words),
            _ => *client = None,
        }
        client.is_some()
    }

    fn take(&self) -> Vec<u64> {
        let mut words = vec![if crate::lock(&self.client).is_some() { 0 } else { u64::MAX }; WORDS];
        crate::lock(&self.taken).drain(..).for_each(|(index, word)| words[index % WORDS] |= word);
        words
    }

    fn extents(&self, file: &File) -> Vec<Extent> {
        let extent =
            |found: Metadata| Extent { start: 0, position: written_position((found.dev(), found.ino())), length: found.len() };
        file.metadata().into_iter().map(extent).collect()
    }
}

impl Engine {
    /// Lets the passes of a sender notice asynchronous writes, and read only written blocks if the disk with the directory permits that.
    /// Blocks.
    pub fn watch_writes(self: &Arc<Self>, sender: TreeSender, dir: &FilesPath) -> TreeSender {
        let watched = match dir.mounted() {
            Some(volume) => self.watch_mount(volume, self.volumes.get(volume).ok().map(|info| info.mountpoint.into())),
            None => self.runtime.watch_writes(dir.parent().filter(|_parent| dir.is_file()).unwrap_or(dir)),
        };
        let sender = sender.written_by(Arc::new(Writers { engine: Arc::downgrade(self), dir: dir.to_path_buf() }));
        match watched {
            Ok(disk) => sender.watching(disk),
            Err(error) => {
                tracing::info!(dir = %dir.display(), %error, "volumes: changed files are read completely, because their disk cannot be watched");
                sender
            }
        }
    }

    /// Returns the writes to a mounted volume. With `mount`, each pass first writes the mapped pages there. Blocks.
    ///
    /// # Errors
    /// The volume is not mounted.
    pub fn watch_mount(&self, volume: &str, mount: Option<PathBuf>) -> io::Result<Box<dyn DiskWrites>> {
        let client = self.volumes.mounts.connect()?;
        client.call(&Request::Watch(volume.to_owned()))?;
        Ok(Box::new(MountWrites { client: Mutex::new(Some(client)), mount, taken: Mutex::default() }))
    }
}
