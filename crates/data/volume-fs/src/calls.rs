//! Carries out a request of the kernel. This file has those that change nothing.
//!
//! The kernel opens files without a request, so each one names a node. It caches names, attributes and contents for long, because every
//! change passes through it.

use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, PoisonError};

use fuse_abi::linux::fuse_opcode::{self, *};
use fuse_abi::linux::*;
use nix::unistd::{Gid, Uid, setfsgid, setfsuid};
use rustix::fs::{
    AtFlags, FileType, Mode, RawDir, SeekFrom, Stat, fstat, fstatvfs, getxattr, listxattr, readlinkat, seek, statat,
};
use rustix::io::Errno;
use skep_archive::{BIRTH_ATTRIBUTE, Directory};
use skep_linux::file_server::FileHandle;
use zerocopy::{FromBytes, Immutable, IntoBytes};

use crate::memory::{Answer, Slot};
use crate::mount::Mount;
use crate::nodes::{Access, path_of};
use crate::replica::Ticket;

/// Seconds for which the kernel caches names and attributes. A change below the mount becomes visible after that.
const VALID: u64 = 3600;
/// `whence` of `lseek` for the next data. The only other one that the kernel passes on is that for the next hole.
const SEEK_DATA: u32 = 3;

/// The requests that only read.
const QUERIES: [fuse_opcode; 9] =
    [FUSE_READ, FUSE_LOOKUP, FUSE_GETATTR, FUSE_GETXATTR, FUSE_READDIR, FUSE_READLINK, FUSE_LISTXATTR, FUSE_LSEEK, FUSE_STATFS];
/// The requests that change or sync files. The kernel makes all that are in neither list unnecessary when they fail with `ENOSYS`.
const CHANGES: [fuse_opcode; 15] = [
    FUSE_WRITE,
    FUSE_FSYNC,
    FUSE_FSYNCDIR,
    FUSE_SETATTR,
    FUSE_MKNOD,
    FUSE_MKDIR,
    FUSE_SYMLINK,
    FUSE_LINK,
    FUSE_UNLINK,
    FUSE_RMDIR,
    FUSE_RENAME,
    FUSE_RENAME2,
    FUSE_FALLOCATE,
    FUSE_SETXATTR,
    FUSE_REMOVEXATTR,
];

/// The user, group and umask with which a thread changes files. Setting them costs more than most calls.
#[derive(Debug, Default)]
pub(crate) struct Identity {
    owner: Option<(u32, u32)>,
    umask: Option<u32>,
}

impl Identity {
    fn become_caller(&mut self, header: &fuse_in_header) {
        // On a mount with an ID map, only requests that create files name their caller.
        let owner = if header.uid == u32::MAX { (0, 0) } else { (header.uid, header.gid) };
        if self.owner.replace(owner) != Some(owner) {
            setfsuid(Uid::from_raw(owner.0));
            setfsgid(Gid::from_raw(owner.1));
        }
    }

    pub(crate) fn set_umask(&mut self, umask: u32) {
        if self.umask.replace(umask) != Some(umask) {
            rustix::process::umask(Mode::from_raw_mode(umask));
        }
    }
}

/// A request that is being carried out.
pub(crate) struct Call<'a> {
    pub(crate) mount: &'a Mount,
    pub(crate) node: u64,
    /// The arguments that are not read yet.
    pub(crate) input: &'a [u8],
    output: &'a mut [u8],
    /// Length of the answer in `output`.
    length: usize,
    pub(crate) identity: &'a mut Identity,
    /// A previous server may have carried it out.
    pub(crate) is_repeated: bool,
    pub(crate) intent: &'a AtomicU64,
    /// Set if the answer needs the standby.
    pub(crate) sync: Option<Ticket>,
}

/// Returns the header of the request in a slot, its arguments, and the rest of the slot.
fn split(slot: &mut Slot) -> Option<(fuse_in_header, &[u8], &mut [u8])> {
    let (header, _) = fuse_in_header::read_from_prefix(slot.buffer).ok()?;
    let (request, rest) = slot.buffer.split_at_mut_checked(header.len as usize)?;
    Some((header, request.get(size_of::<fuse_in_header>()..)?, rest))
}

/// Carries out the request in a slot, and answers it.
pub(crate) fn serve(mount: &Mount, slot: &mut Slot, identity: &mut Identity, is_repeated: bool) {
    let state = slot.state;
    let Some((header, input, output)) = split(slot) else { return };
    let (node, intent) = (header.nodeid, state.intent());
    let mut call = Call { mount, node, input, output, length: 0, identity, is_repeated, intent, sync: None };
    let find = |all: &[fuse_opcode]| all.iter().copied().find(|opcode| *opcode as u32 == header.opcode);
    if let Some(opcode) = find(&CHANGES) {
        call.identity.become_caller(&header);
        let changing = mount.changes.read().unwrap_or_else(PoisonError::into_inner);
        let result = call.change(opcode, changing);
        let answer = Answer::new(&header, result.map(|()| &call.output[..call.length]), call.sync.is_some());
        state.answered(&answer);
        deliver(mount, answer, call.sync.flatten());
    } else if let Some(opcode) = find(&QUERIES) {
        let result = call.query(opcode);
        mount.reply(header.unique, result.map(|()| &call.output[..call.length]));
    } else if let Some(opcode) = find(&[FUSE_FORGET, FUSE_BATCH_FORGET]) {
        // Repeating it would free nodes that the kernel still uses.
        state.clear();
        call.forget(opcode);
    } else {
        mount.reply(header.unique, Err(Errno::NOSYS));
    }
}

/// Sends the answer to a change.
pub(crate) fn deliver(mount: &Mount, answer: Answer, ticket: Ticket) {
    if answer.is_durable { mount.end_sync(answer, ticket) } else { mount.reply(answer.unique, answer.result()) }
}

/// Lets the request in a slot fail.
pub(crate) fn refuse(mount: &Mount, slot: &mut Slot) {
    split(slot).into_iter().for_each(|(header, ..)| mount.reply(header.unique, Err(Errno::IO)));
}

#[allow(clippy::unnecessary_cast, reason = "the types of the fields differ between processors")]
fn attributes(stat: &Stat) -> fuse_attr {
    fuse_attr {
        ino: stat.st_ino,
        size: stat.st_size as u64,
        blocks: stat.st_blocks as u64,
        atime: stat.st_atime as u64,
        mtime: stat.st_mtime as u64,
        ctime: stat.st_ctime as u64,
        atimensec: stat.st_atime_nsec as u32,
        mtimensec: stat.st_mtime_nsec as u32,
        ctimensec: stat.st_ctime_nsec as u32,
        mode: stat.st_mode,
        nlink: stat.st_nlink as u32,
        uid: stat.st_uid,
        gid: stat.st_gid,
        rdev: stat.st_rdev as u32,
        blksize: stat.st_blksize as u32,
        flags: 0,
    }
}

impl<'a> Call<'a> {
    pub(crate) fn take<T: FromBytes>(&mut self) -> Result<T, Errno> {
        let (value, rest) = T::read_from_prefix(self.input).map_err(|_short| Errno::INVAL)?;
        self.input = rest;
        Ok(value)
    }

    pub(crate) fn take_name(&mut self) -> Result<&'a CStr, Errno> {
        let name = CStr::from_bytes_until_nul(self.input).map_err(|_short| Errno::INVAL)?;
        self.input = &self.input[name.count_bytes() + 1..];
        Ok(name)
    }

    pub(crate) fn put<T: IntoBytes + Immutable + ?Sized>(&mut self, value: &T) {
        let bytes = value.as_bytes();
        self.output[self.length..][..bytes.len()].copy_from_slice(bytes);
        self.length += bytes.len();
    }

    pub(crate) fn put_attributes(&mut self, stat: &Stat) {
        self.put(&fuse_attr_out { attr_valid: VALID, attr: attributes(stat), ..fuse_attr_out::default() });
    }

    /// Answers with a file, and returns its node.
    pub(crate) fn put_entry(&mut self, handle: FileHandle, stat: &Stat) -> Result<u64, Errno> {
        let nodeid = self.mount.nodes.add(handle)?;
        self.put(&fuse_entry_out {
            nodeid,
            entry_valid: VALID,
            attr_valid: VALID,
            attr: attributes(stat),
            ..Default::default()
        });
        Ok(nodeid)
    }

    /// Opens the node of the request.
    pub(crate) fn open(&self, access: Access) -> Result<Arc<OwnedFd>, Errno> {
        self.mount.nodes.open_node(self.node, access)
    }

    fn forget(&mut self, opcode: fuse_opcode) {
        if opcode == FUSE_FORGET {
            let count = self.take::<fuse_forget_in>().map_or(0, |request| request.nlookup);
            return self.mount.nodes.forget(self.node, count);
        }
        for _ in 0..self.take::<fuse_batch_forget_in>().map_or(0, |request| request.count) {
            self.take().into_iter().for_each(|one: fuse_forget_one| self.mount.nodes.forget(one.nodeid, one.nlookup));
        }
    }

    fn query(&mut self, opcode: fuse_opcode) -> Result<(), Errno> {
        match opcode {
            FUSE_READ => self.read()?,
            FUSE_LOOKUP => self.look_up()?,
            FUSE_GETATTR => self.put_attributes(&fstat(self.open(Access::Path)?)?),
            FUSE_READDIR => self.read_directory()?,
            FUSE_READLINK => self.put(readlinkat(self.open(Access::Path)?, "", Vec::new())?.as_bytes()),
            FUSE_GETXATTR | FUSE_LISTXATTR => self.read_attributes(opcode)?,
            FUSE_LSEEK => {
                let fuse_lseek_in { offset, whence, .. } = self.take()?;
                let target = if whence == SEEK_DATA { SeekFrom::Data(offset) } else { SeekFrom::Hole(offset) };
                self.put(&fuse_lseek_out { offset: seek(self.open(Access::Read)?, target)? });
            }
            _ => {
                let disk = fstatvfs(&self.mount.below)?;
                let st = fuse_kstatfs {
                    blocks: disk.f_blocks,
                    bfree: disk.f_bfree,
                    bavail: disk.f_bavail,
                    files: disk.f_files,
                    ffree: disk.f_ffree,
                    bsize: disk.f_bsize as u32,
                    namelen: disk.f_namemax as u32,
                    frsize: disk.f_frsize as u32,
                    ..fuse_kstatfs::default()
                };
                self.put(&fuse_statfs_out { st });
            }
        }
        Ok(())
    }

    fn look_up(&mut self) -> Result<(), Errno> {
        let (name, dir) = (self.take_name()?, self.open(Access::Path)?);
        // Each name in the root stands for the directory of the volume; see `setup::attach`.
        let name = if self.node == FUSE_ROOT_ID { c"." } else { name };
        match FileHandle::of(&dir, name) {
            // An entry without a node lets the kernel remember that the name is free.
            Err(Errno::NOENT) => self.put(&fuse_entry_out { entry_valid: VALID, ..fuse_entry_out::default() }),
            handle => drop(self.put_entry(handle?, &statat(&dir, name, AtFlags::SYMLINK_NOFOLLOW)?)?),
        }
        Ok(())
    }

    fn read(&mut self) -> Result<(), Errno> {
        let (fuse_read_in { offset, size, .. }, file) = (self.take()?, self.open(Access::Read)?);
        let buffer = self.output.get_mut(..size as usize).ok_or(Errno::INVAL)?;
        // The kernel takes a short answer for the end of the file.
        while self.length < buffer.len() {
            match rustix::io::pread(&file, &mut buffer[self.length..], offset + self.length as u64)? {
                0 => break,
                read => self.length += read,
            }
        }
        Ok(())
    }

    fn read_directory(&mut self) -> Result<(), Errno> {
        let fuse_read_in { offset, size, .. } = self.take()?;
        let dir = self.mount.nodes.open_again(self.node, Access::Read)?;
        seek(&dir, SeekFrom::Start(offset))?;
        let mut buffer = [MaybeUninit::uninit(); 8192];
        let mut entries = RawDir::new(&dir, &mut buffer);
        while let Some(entry) = entries.next().transpose()? {
            let name = entry.file_name().to_bytes();
            let kind = if entry.file_type() == FileType::Unknown { 0 } else { entry.file_type().as_raw_mode() >> 12 };
            let padding = name.len().next_multiple_of(8) - name.len();
            if self.length + size_of::<fuse_dirent>() + name.len() + padding > size as usize {
                break;
            }
            self.put(&[entry.ino(), entry.next_entry_cookie()]);
            self.put(&[name.len() as u32, kind]);
            self.put(name);
            self.put(&[0u8; 8][..padding]);
        }
        Ok(())
    }

    /// Returns an extended attribute or the names of all, or only the length.
    fn read_attributes(&mut self, opcode: fuse_opcode) -> Result<(), Errno> {
        let (fuse_getxattr_in { size, .. }, item) = (self.take()?, self.open(Access::Path)?);
        let name = (opcode == FUSE_GETXATTR).then(|| self.take_name()).transpose()?;
        if name.is_some_and(|name| name.to_bytes() == BIRTH_ATTRIBUTE.as_bytes()) {
            let found =
                Directory::of_daemon(path_of(&item).as_ref()).and_then(|dir| dir.identity()).map_err(|_| Errno::NODATA)?;
            match size {
                ..8 => self.put(&fuse_getxattr_out { size: 8, padding: 0 }),
                _ => self.put(&found.1),
            }
            return if (1..8).contains(&size) { Err(Errno::RANGE) } else { Ok(()) };
        }
        let buffer = self.output.get_mut(..size as usize).ok_or(Errno::RANGE)?;
        let length = match (name, size) {
            (Some(name), 0) => rustix::fs::getxattr_query(path_of(&item), name)?,
            (Some(name), _) => getxattr(path_of(&item), name, buffer)?,
            (None, 0) => rustix::fs::listxattr_query(path_of(&item))?,
            (None, _) => listxattr(path_of(&item), buffer)?,
        };
        match size {
            0 => self.put(&fuse_getxattr_out { size: length as u32, padding: 0 }),
            _ => self.length = length,
        }
        Ok(())
    }
}
