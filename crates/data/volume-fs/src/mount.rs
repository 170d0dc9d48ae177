//! A mounted volume: everything that its requests need.

use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, MutexGuard, RwLock};

use fuse_abi::linux::fuse_out_header;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use skep_journal::spool::Spool;
use skep_types::journal::SyncRule;
use skep_types::sync::lock;
use zerocopy::IntoBytes;

use crate::delay::Delay;
use crate::gate::Gate;
use crate::keeper::Keeper;
use crate::memory::Memory;
use crate::nodes::{Nodes, path_of};
use crate::replica::Replica;
use crate::watch::Watchers;

/// The items that the keeper holds for each mount: `/dev/fuse`, the directory below, and the files with the rows and the settings.
pub(crate) const DEVICE: u64 = 0;
pub(crate) const BELOW: u64 = 1;
pub(crate) const ROWS: u64 = 2;
pub(crate) const SETTINGS: u64 = 3;

/// Number of the locks for the contents of files.
const STRIPES: usize = 32;

/// The values of a mount that the next server needs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) volume: String,
    /// Device number of the mount.
    pub(crate) number: u64,
    pub(crate) rule: SyncRule,
}

impl Settings {
    /// Writes them at once: they are shorter than a page.
    pub(crate) fn store(&self, file: &OwnedFd) -> io::Result<()> {
        std::fs::File::from(file.try_clone()?).write_all_at(&skep_msgpack::to_vec(self).map_err(io::Error::other)?, 0)
    }
}

/// The parts of the server that all mounts use.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) keeper: Arc<Keeper>,
    pub(crate) memory: &'static Memory,
    /// The epoll set of all mounts.
    pub(crate) events: Arc<OwnedFd>,
}

/// A mounted volume.
#[derive(Debug)]
pub(crate) struct Mount {
    /// Its number in the keys of the keeper.
    pub(crate) id: u64,
    pub(crate) volume: String,
    /// Its device number.
    pub(crate) number: u64,
    pub(crate) device: Arc<OwnedFd>,
    pub(crate) below: Arc<OwnedFd>,
    pub(crate) settings: Arc<OwnedFd>,
    /// Keeps users from unmounting it. Containers and the host would then see different files.
    pub(crate) busy: Mutex<Option<OwnedFd>>,
    pub(crate) nodes: Nodes,
    pub(crate) gate: Gate,
    pub(crate) replica: Mutex<Replica>,
    pub(crate) spool: Mutex<Option<Spool>>,
    pub(crate) delay: Arc<Delay>,
    pub(crate) watchers: Watchers,
    pub(crate) memory: &'static Memory,
    /// Shared from the start of a change until it has its record. Its exclusive holder sees the files as the journal has them.
    pub(crate) changes: RwLock<()>,
    /// Gives the changes of one file the same order on the disk and in the journal. The kernel does that for names.
    stripes: [Mutex<()>; STRIPES],
}

impl Mount {
    /// Opens the mount whose descriptors the keeper holds. Its gate has a hold.
    pub(crate) fn open(id: u64, shared: &Shared) -> io::Result<Arc<Self>> {
        let item = |item| shared.keeper.get([id, item]).ok_or(io::ErrorKind::NotFound);
        let (device, below, rows, settings) = (item(DEVICE)?, item(BELOW)?, item(ROWS)?, item(SETTINGS)?);
        let Settings { volume, number, rule } =
            skep_msgpack::from_slice(&std::fs::read(path_of(&settings))?).map_err(io::Error::other)?;
        Ok(Arc::new(Self {
            id,
            volume,
            number,
            nodes: Nodes::open(id, &rows, Arc::clone(&below), Arc::clone(&shared.keeper))?,
            gate: Gate::new(Arc::clone(&shared.events), Arc::clone(&device), id)?,
            device,
            below,
            settings,
            busy: Mutex::default(),
            replica: Mutex::new(Replica::new(rule)),
            spool: Mutex::default(),
            delay: Arc::default(),
            watchers: Watchers::default(),
            memory: shared.memory,
            changes: RwLock::default(),
            stripes: Default::default(),
        }))
    }

    /// Locks the content and the attributes of a node.
    pub(crate) fn lock_node(&self, node: u64) -> MutexGuard<'_, ()> {
        lock(&self.stripes[node as usize % STRIPES])
    }

    pub(crate) fn reply(&self, unique: u64, result: Result<&[u8], Errno>) {
        reply(&self.device, unique, result);
    }
}

/// Answers a request of the kernel.
pub(crate) fn reply(device: &OwnedFd, unique: u64, result: Result<&[u8], Errno>) {
    let (content, error) = result.map_or_else(|errno| (&[][..], -errno.raw_os_error()), |content| (content, 0));
    let header = fuse_out_header { len: (size_of::<fuse_out_header>() + content.len()) as u32, error, unique };
    // This fails if the previous server has answered already, or the mount is gone.
    let _ = rustix::io::writev(device, &[IoSlice::new(header.as_bytes()), IoSlice::new(content)]);
}
