//! The files that the kernel knows by a number. A file in memory has a row for each, from which the next server continues.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex};

use fuse_abi::linux::FUSE_ROOT_ID;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use skep_linux::file_server::{FileHandle, HANDLE_BYTES};
use skep_types::sync::lock;
use zerocopy::{FromBytes, Immutable, IntoBytes};

use crate::keeper::{Keeper, Key};

/// Max descriptors of a mount that stay open for further calls.
const MAX_OPEN: usize = 256;
/// The items of the keeper from this number on are deleted files, by their nodes.
const FIRST_PIN: u64 = 16;

/// The calls that a descriptor permits. Later ones include the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    Path,
    Read,
    Write,
}

/// Returns a path that leads to the file of a descriptor, for calls that do not accept `O_PATH`.
pub(crate) fn path_of(fd: &OwnedFd) -> String {
    format!("/proc/self/fd/{}", fd.as_raw_fd())
}

#[derive(Debug, FromBytes, IntoBytes, Immutable)]
#[repr(C)]
struct Row {
    /// 0 if the number is free.
    lookups: u64,
    length: u32,
    kind: i32,
    handle: [u8; HANDLE_BYTES],
}

#[derive(Debug)]
struct Node {
    handle: FileHandle,
    /// The number of answers with this node that the kernel has not taken back.
    lookups: u64,
    open: Option<(Arc<OwnedFd>, Access)>,
    /// Keeps a deleted file alive. The kernel does not report whether a program has it open.
    pin: Option<Arc<OwnedFd>>,
}

#[derive(Debug, Default)]
struct Table {
    nodes: Vec<Option<Node>>,
    by_handle: HashMap<FileHandle, u64>,
    free: Vec<u64>,
    /// The nodes whose descriptors are closed next.
    opened: VecDeque<u64>,
}

impl Table {
    fn get(&mut self, id: u64) -> Result<&mut Node, Errno> {
        self.nodes.get_mut(id as usize).and_then(Option::as_mut).ok_or(Errno::STALE)
    }
}

/// The nodes of a mount.
#[derive(Debug)]
pub(crate) struct Nodes {
    table: Mutex<Table>,
    rows: File,
    /// The directory below the mount.
    below: Arc<OwnedFd>,
    keeper: Arc<Keeper>,
    mount: u64,
}

impl Nodes {
    /// Reads the rows of a mount. A new one has none.
    pub(crate) fn open(mount: u64, rows: &OwnedFd, below: Arc<OwnedFd>, keeper: Arc<Keeper>) -> io::Result<Self> {
        let mut table = Table::default();
        let bytes = std::fs::read(path_of(rows))?;
        for (id, row) in (0..).zip(bytes.chunks(size_of::<Row>()).flat_map(Row::read_from_bytes)) {
            let (handle, key) = (FileHandle::from_parts(row.length, row.kind, row.handle), [mount, FIRST_PIN + id]);
            if row.lookups == 0 {
                keeper.release(key);
                table.free.extend((id > FUSE_ROOT_ID).then_some(id));
            } else if id != FUSE_ROOT_ID {
                table.by_handle.insert(handle, id);
            }
            table.nodes.push((row.lookups > 0).then(|| Node {
                handle,
                lookups: row.lookups,
                open: None,
                pin: keeper.get(key),
            }));
        }
        let is_new = table.nodes.is_empty();
        table.nodes.resize_with(table.nodes.len().max(FUSE_ROOT_ID as usize), || None);
        let nodes = Self { table: Mutex::new(table), rows: rows.try_clone()?.into(), below, keeper, mount };
        if is_new {
            nodes.add(FileHandle::of(&nodes.below, c"")?)?;
            // The directory gets a second node, which is the one that programs see.
            lock(&nodes.table).by_handle.clear();
        }
        Ok(nodes)
    }

    fn pin_key(&self, id: u64) -> Key {
        [self.mount, FIRST_PIN + id]
    }

    fn store(&self, id: u64, handle: FileHandle, lookups: u64) -> Result<(), Errno> {
        let (length, kind, handle) = handle.to_parts();
        let row = Row { lookups, length, kind, handle };
        self.rows.write_all_at(row.as_bytes(), id * size_of::<Row>() as u64).map_err(|_full| Errno::NOMEM)
    }

    /// Counts an answer with a file, and returns its node.
    pub(crate) fn add(&self, handle: FileHandle) -> Result<u64, Errno> {
        let mut table = lock(&self.table);
        if let Some(id) = table.by_handle.get(&handle).copied() {
            let node = table.get(id)?;
            self.store(id, handle, node.lookups + 1)?;
            node.lookups += 1;
            return Ok(id);
        }
        let id = table.free.last().copied().unwrap_or(table.nodes.len() as u64);
        self.store(id, handle, 1)?;
        if table.free.pop().is_none() {
            table.nodes.push(None);
        }
        table.nodes[id as usize] = Some(Node { handle, lookups: 1, open: None, pin: None });
        table.by_handle.insert(handle, id);
        Ok(id)
    }

    /// Takes back some answers. After the last one, a deleted file is freed.
    pub(crate) fn forget(&self, id: u64, count: u64) {
        let mut table = lock(&self.table);
        let Some(node) = table.get(id).ok().filter(|_node| id != FUSE_ROOT_ID) else { return };
        node.lookups = node.lookups.saturating_sub(count);
        // The row exists, so this needs no memory.
        let _ = self.store(id, node.handle, node.lookups);
        let Some(node) = table.nodes[id as usize].take_if(|node| node.lookups == 0) else { return };
        table.by_handle.remove(&node.handle);
        table.free.push(id);
        if node.pin.is_some() {
            self.keeper.release(self.pin_key(id));
        }
        // Closing a large deleted file takes long.
        drop(table);
    }

    /// Keeps a descriptor of a node for further calls.
    pub(crate) fn keep_open(&self, id: u64, fd: Arc<OwnedFd>, access: Access) {
        let mut table = lock(&self.table);
        let Ok(node) = table.get(id) else { return };
        if node.open.replace((fd, access)).is_none() {
            table.opened.push_back(id);
        }
        if table.opened.len() > MAX_OPEN
            && let Some(oldest) = table.opened.pop_front()
            && let Ok(node) = table.get(oldest)
        {
            node.open = None;
        }
    }

    /// Returns a descriptor of a node. Only regular files and directories may be opened for more than [`Access::Path`].
    pub(crate) fn open_node(&self, id: u64, access: Access) -> Result<Arc<OwnedFd>, Errno> {
        if let Some((fd, _)) = lock(&self.table).get(id)?.open.as_ref().filter(|(_, has)| *has >= access) {
            return Ok(Arc::clone(fd));
        }
        let fd = Arc::new(self.open_again(id, access)?);
        self.keep_open(id, Arc::clone(&fd), access);
        Ok(fd)
    }

    /// Returns a descriptor that no other call uses.
    pub(crate) fn open_again(&self, id: u64, access: Access) -> Result<OwnedFd, Errno> {
        let flags = match access {
            Access::Path => OFlags::PATH,
            Access::Read => OFlags::RDONLY | OFlags::NOATIME,
            Access::Write => OFlags::RDWR | OFlags::NOATIME,
        };
        let handle = lock(&self.table).get(id)?.handle;
        handle.open(&self.below, flags).or_else(|error| {
            let pin = lock(&self.table).get(id)?.pin.clone().ok_or(error)?;
            rustix::fs::open(path_of(&pin), flags | OFlags::CLOEXEC, Mode::empty())
        })
    }

    /// Keeps a file alive that is about to lose a name. Returns its node, if the kernel knows it.
    pub(crate) fn pin(&self, handle: FileHandle) -> Result<Option<u64>, Errno> {
        let Some(id) = lock(&self.table).by_handle.get(&handle).copied() else { return Ok(None) };
        let fd = self.open_node(id, Access::Path)?;
        if let Ok(node @ Node { pin: None, .. }) = lock(&self.table).get(id) {
            node.pin = Some(self.keeper.hold(self.pin_key(id), fd));
        }
        Ok(Some(id))
    }
}
