//! Connects the passes over a volume to what the kernel knows about its writes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use skep_archive::pass::{DirectWriters, Inode, TreeSender};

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

impl Engine {
    /// Lets the passes of a sender notice asynchronous writes, and read only written blocks if the disk with the directory permits that.
    /// Blocks.
    pub fn watch_writes(self: &Arc<Self>, sender: TreeSender, dir: &Path) -> TreeSender {
        let sender = sender.written_by(Arc::new(Writers { engine: Arc::downgrade(self), dir: dir.to_owned() }));
        match self.runtime.watch_writes(dir.parent().filter(|_parent| dir.is_file()).unwrap_or(dir)) {
            Ok(disk) => sender.watching(disk),
            Err(error) => {
                tracing::info!(dir = %dir.display(), %error, "volumes: changed files are read completely, because their disk cannot be watched");
                sender
            }
        }
    }
}
