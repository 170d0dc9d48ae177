//! The requests that change or sync files. Each change gets its record before its answer, so the journal has the order that programs see.
//!
//! A repeated request finds its own effect, if the previous server has made it: the kernel keeps other calls on the same names waiting.

use std::ffi::CStr;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::Ordering;
use std::sync::{Arc, RwLockReadGuard};

use fuse_abi::linux::fuse_opcode::{self, *};
use fuse_abi::linux::*;
use rustix::fs::{
    AtFlags, CWD, FallocateFlags, FileType, Gid, Mode, OFlags, RenameFlags, Stat, Timespec, Timestamps, UTIME_NOW, UTIME_OMIT,
    Uid, XattrFlags, chmod, chownat, fallocate, fdatasync, fstat, fsync, ftruncate, linkat, mkdirat, mknodat, openat,
    removexattr, renameat_with, setxattr, statat, symlinkat, syncfs, unlinkat, utimensat,
};
use rustix::io::Errno;
use skep_archive::mounts::SYNC_ATTRIBUTE;
use skep_archive::pass::describe_entry;
use skep_journal::record::{Change, Draft, FileKey, Modified, Naming, Record, description};
use skep_linux::file_server::FileHandle;
use skep_types::file::Bytes;

use crate::calls::Call;
use crate::mount::Mount;
use crate::nodes::{Access, path_of};

/// Returns the frame of a change that is made now.
pub(crate) fn draft(change: Change, modified: Vec<(FileKey, Modified)>, data: &[u8]) -> io::Result<Draft> {
    Draft::new(&Record { time: skep_types::clock::now(), change, modified }, data)
}

fn kind(stat: &Stat) -> FileType {
    FileType::from_raw_mode(stat.st_mode)
}

/// Names the files of one volume in records.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Keys(u16);

impl Keys {
    /// Returns `None` for a file that the standby lacks: a deleted one, or a socket, which is useless without its process.
    pub(crate) fn of(self, file: &Stat) -> Option<FileKey> {
        (file.st_nlink > 0 && kind(file) != FileType::Socket).then(|| self.any(file))
    }

    fn any(self, file: &Stat) -> FileKey {
        FileKey::new(self.0, (file.st_dev, file.st_ino))
    }

    fn naming(self, dir: &Stat, name: &CStr, file: Option<&Stat>) -> Naming {
        Naming(self.any(dir), Bytes(name.to_bytes().into()), file.and_then(|file| self.of(file)))
    }

    fn draft(self, change: Change, modified: &[&Stat], data: &[u8]) -> io::Result<Option<Draft>> {
        let times = modified.iter().map(|file| (self.any(file), (file.st_mtime, file.st_mtime_nsec as u32)));
        draft(change, times.collect(), data).map(Some)
    }

    /// Returns the frame with the owner, mode, attributes and time of a file.
    pub(crate) fn describe(self, item: &OwnedFd) -> io::Result<Option<Draft>> {
        let stat = fstat(item)?;
        let Some(key) = self.of(&stat) else { return Ok(None) };
        self.draft(Change::Describe(key), &[&stat], &description(describe_entry(item, &stat)?)?)
    }
}

impl Mount {
    /// Adds the record of a change that was made. If that fails, the journal and the history end, because they would lack the change.
    pub(crate) fn record(&self, describe: impl FnOnce(Keys) -> io::Result<Option<Draft>>) {
        let journal = self.journal();
        if journal.is_none() && self.history().is_none() {
            return;
        }
        let mut described = describe(Keys(journal.as_ref().map_or(0, |journal| journal.volume)));
        self.change_history(|spool| match &mut described {
            Ok(draft) => draft.iter_mut().try_for_each(|draft| spool.append(draft)),
            Err(error) => Err(io::Error::other(error.to_string())),
        });
        if let Some(journal) = journal {
            journal.add(described);
        }
    }

    /// Adds a record with which the standby checks its copy.
    pub(crate) fn record_comparison(&self, describe: impl FnOnce(Keys) -> io::Result<Option<Draft>>) {
        if let Some(journal) = self.journal() {
            journal.add(describe(Keys(journal.volume)));
        }
    }

    /// Returns the state of a file after its change. Without that, the change has no record, so the journal ends.
    fn changed(&self, file: &OwnedFd) -> Result<Stat, Errno> {
        fstat(file).inspect_err(|error| self.record(|_| Err((*error).into())))
    }
}

/// Clears the bits that a change by another user than root takes from a file. Returns whether it had any.
fn drop_privileges(item: &OwnedFd, mode: u32) -> Result<bool, Errno> {
    let mode = Mode::from_raw_mode(mode);
    let kept = mode - if mode.contains(Mode::XGRP) { Mode::SUID | Mode::SGID } else { Mode::SUID };
    if kept == mode { Ok(false) } else { chmod(path_of(item), kept).map(|()| true) }
}

/// The arguments for a new file.
enum New<'a> {
    Node { mode: u32, device: u32 },
    Directory(u32),
    Symlink(&'a CStr),
}

impl Call<'_> {
    /// Carries out a request. `changing` is released before the slow part of a sync.
    pub(crate) fn change(&mut self, opcode: fuse_opcode, changing: RwLockReadGuard<'_, ()>) -> Result<(), Errno> {
        match opcode {
            FUSE_WRITE => {
                let (file, flags) = self.write()?;
                drop(changing);
                // For all other writes with such flags, the kernel sends a request to sync.
                let is_durable = flags.contains(OFlags::DIRECT) && flags.intersects(OFlags::SYNC);
                if is_durable {
                    self.sync(|| if flags.contains(OFlags::SYNC) { fsync(file) } else { fdatasync(file) })
                } else {
                    Ok(())
                }
            }
            FUSE_FSYNC | FUSE_FSYNCDIR => {
                drop(changing);
                let (fuse_fsync_in { fsync_flags, .. }, file) = (self.take()?, self.open(Access::Read)?);
                self.sync(|| if fsync_flags & FUSE_FSYNC_FDATASYNC == 0 { fsync(file) } else { fdatasync(file) })
            }
            FUSE_SETXATTR => {
                let (request, name, mount) = (self.take()?, self.take_name()?, self.mount);
                if name.to_bytes() != SYNC_ATTRIBUTE.as_bytes() {
                    return self.set_attribute(name, Some(request));
                }
                drop(changing);
                self.sync(|| syncfs(&mount.below))
            }
            FUSE_REMOVEXATTR => self.take_name().and_then(|name| self.set_attribute(name, None)),
            FUSE_SETATTR => self.set_metadata(),
            FUSE_FALLOCATE => self.allocate(),
            FUSE_MKNOD => {
                let fuse_mknod_in { mode, rdev, umask, .. } = self.take()?;
                self.identity.set_umask(umask);
                self.take_name().and_then(|name| self.create(name, &New::Node { mode, device: rdev }))
            }
            FUSE_MKDIR => {
                let fuse_mkdir_in { mode, umask } = self.take()?;
                self.identity.set_umask(umask);
                self.take_name().and_then(|name| self.create(name, &New::Directory(mode)))
            }
            FUSE_SYMLINK => {
                let (name, target) = (self.take_name()?, self.take_name()?);
                self.create(name, &New::Symlink(target))
            }
            FUSE_LINK => self.link(),
            FUSE_UNLINK => self.remove(AtFlags::empty()),
            FUSE_RMDIR => self.remove(AtFlags::REMOVEDIR),
            FUSE_RENAME => self.take().and_then(|fuse_rename_in { newdir }| self.rename(newdir, RenameFlags::empty())),
            _ => self
                .take()
                .and_then(|fuse_rename2_in { newdir, flags, .. }| self.rename(newdir, RenameFlags::from_bits_retain(flags))),
        }
    }

    /// Treats an error as success if the previous server can have caused it.
    fn unless_done(&self, sign: Errno, result: Result<(), Errno>) -> Result<(), Errno> {
        if self.is_repeated && result == Err(sign) { Ok(()) } else { result }
    }

    fn sync(&mut self, local: impl FnOnce() -> Result<(), Errno>) -> Result<(), Errno> {
        self.sync = Some(self.mount.begin_sync());
        local()
    }

    /// Writes to a file. Returns it, and the flags with which the program has opened it.
    fn write(&mut self) -> Result<(Arc<OwnedFd>, OFlags), Errno> {
        let (fuse_write_in { offset, size, write_flags, flags, .. }, mount) = (self.take()?, self.mount);
        let (data, file) = (self.input.get(..size as usize).ok_or(Errno::INVAL)?, self.open(Access::Write)?);
        let _order = mount.lock_node(self.node);
        let written = rustix::io::pwrite(&file, data, offset)?;
        let stat = mount.changed(&file)?;
        mount.watchers.mark(&stat, offset, written as u64);
        mount.record(|keys| {
            keys.of(&stat).map_or(Ok(None), |key| keys.draft(Change::Write(key, offset), &[&stat], &data[..written]))
        });
        if write_flags & FUSE_WRITE_KILL_SUIDGID != 0 && drop_privileges(&file, stat.st_mode)? {
            mount.record(|keys| keys.describe(&file));
        }
        self.put(&fuse_write_out { size: written as u32, padding: 0 });
        Ok((file, OFlags::from_bits_retain(flags)))
    }

    /// Changes the size of a file, or turns a range of it into zeros. A failure may have made a part of the change.
    fn resize(&self, hole: Option<(u64, u64)>, change: impl FnOnce(&OwnedFd) -> Result<(), Errno>) -> Result<(), Errno> {
        let (file, mount) = (self.open(Access::Write)?, self.mount);
        let before = fstat(&file)?.st_size.cast_unsigned();
        let result = change(&file);
        let stat = mount.changed(&file)?;
        let (size, hole) = (stat.st_size.cast_unsigned(), hole.filter(|_hole| result.is_ok()));
        for (offset, length) in hole.into_iter().chain((size < before).then(|| (size, before - size))) {
            mount.watchers.mark(&stat, offset, length);
        }
        mount.record(|keys| {
            keys.of(&stat).map_or(Ok(None), |file| keys.draft(Change::Resize { file, size, hole }, &[&stat], &[]))
        });
        result
    }

    fn allocate(&mut self) -> Result<(), Errno> {
        let fuse_fallocate_in { offset, length, mode, .. } = self.take()?;
        let (flags, zeros) = (FallocateFlags::from_bits_retain(mode), FallocateFlags::PUNCH_HOLE | FallocateFlags::ZERO_RANGE);
        if !(zeros | FallocateFlags::KEEP_SIZE).contains(flags) {
            return Err(Errno::NOTSUP);
        }
        let _order = self.mount.lock_node(self.node);
        self.resize(flags.intersects(zeros).then_some((offset, length)), |file| fallocate(file, flags, offset, length))
    }

    fn set_metadata(&mut self) -> Result<(), Errno> {
        let (request, item, mount): (fuse_setattr_in, _, _) = (self.take()?, self.open(Access::Path)?, self.mount);
        let has = |flag: u32| request.valid & flag != 0;
        let time = |flag, now, seconds: u64, nanoseconds: u32| Timespec {
            tv_sec: seconds.cast_signed(),
            tv_nsec: match (has(flag), has(now)) {
                (_, true) => UTIME_NOW,
                (true, _) => nanoseconds.into(),
                _ => UTIME_OMIT,
            },
        };
        let _order = mount.lock_node(self.node);
        let change = || {
            // A request without values stands for a change of the owner to the same one, which also clears privileges.
            if has(FATTR_UID | FATTR_GID) || request.valid == 0 {
                let (uid, gid) =
                    (has(FATTR_UID).then(|| Uid::from_raw(request.uid)), has(FATTR_GID).then(|| Gid::from_raw(request.gid)));
                chownat(&item, "", uid, gid, AtFlags::EMPTY_PATH)?;
            }
            if has(FATTR_MODE) {
                chmod(path_of(&item), Mode::from_raw_mode(request.mode))?;
            }
            // Programs often truncate a new file, after which ext4 would write it when it is closed.
            let is_empty =
                has(FATTR_SIZE) && request.size == 0 && fstat(&item).is_ok_and(|old| (old.st_size, old.st_blocks) == (0, 0));
            if has(FATTR_SIZE) && !is_empty {
                self.resize(None, |file| ftruncate(file, request.size))?;
            }
            if has(FATTR_KILL_SUIDGID) {
                drop_privileges(&item, fstat(&item)?.st_mode)?;
            }
            let last_access = time(FATTR_ATIME, FATTR_ATIME_NOW, request.atime, request.atimensec);
            let mut last_modification = time(FATTR_MTIME, FATTR_MTIME_NOW, request.mtime, request.mtimensec);
            if is_empty && !has(FATTR_MTIME) {
                last_modification.tv_nsec = UTIME_NOW;
            }
            utimensat(CWD, path_of(&item), &Timestamps { last_access, last_modification }, AtFlags::empty())
        };
        let result = change();
        mount.record(|keys| keys.describe(&item));
        self.put_attributes(&result.and_then(|()| fstat(&item))?);
        Ok(())
    }

    /// Sets an extended attribute, or removes it if there is no request with a value.
    fn set_attribute(&mut self, name: &CStr, request: Option<fuse_setxattr_in>) -> Result<(), Errno> {
        let (item, _order) = (self.open(Access::Path)?, self.mount.lock_node(self.node));
        let path = path_of(&item);
        // The kernel has not checked whether it exists, so the error of a repeated request may be the right answer.
        if self.intent.load(Ordering::Acquire) == 0 {
            let own_error = if rustix::fs::getxattr_query(&path, name).is_ok() { Errno::NODATA } else { Errno::EXIST };
            self.intent.store(own_error.raw_os_error() as u64, Ordering::Release);
        }
        let own_error = Errno::from_raw_os_error(self.intent.load(Ordering::Acquire) as i32);
        let change = || {
            let Some(fuse_setxattr_in { size, flags, setxattr_flags, .. }) = request else {
                return self.unless_done(own_error, removexattr(&path, name));
            };
            let value = self.input.get(..size as usize).ok_or(Errno::INVAL)?;
            self.unless_done(own_error, setxattr(&path, name, value, XattrFlags::from_bits_retain(flags)))?;
            if setxattr_flags & FUSE_SETXATTR_ACL_KILL_SGID != 0 && name == c"system.posix_acl_access" {
                chmod(&path, Mode::from_raw_mode(fstat(&item)?.st_mode) - Mode::SGID)?;
            }
            Ok(())
        };
        let result = change();
        self.mount.record(|keys| keys.describe(&item));
        result
    }

    fn create(&mut self, name: &CStr, new: &New<'_>) -> Result<(), Errno> {
        let (dir, mount) = (self.open(Access::Path)?, self.mount);
        let mut opened = None;
        let made = match *new {
            New::Node { mode, .. } if FileType::from_raw_mode(mode) == FileType::RegularFile => {
                let flags = OFlags::CREATE | OFlags::EXCL | OFlags::RDWR | OFlags::NOATIME | OFlags::CLOEXEC;
                openat(&dir, name, flags, Mode::from_raw_mode(mode)).map(|file| opened = Some((file, Access::Write)))
            }
            New::Node { mode, device } => {
                mknodat(&dir, name, FileType::from_raw_mode(mode), Mode::from_raw_mode(mode), device.into())
            }
            New::Directory(mode) => mkdirat(&dir, name, Mode::from_raw_mode(mode)),
            New::Symlink(target) => symlinkat(target, &dir, name),
        };
        self.unless_done(Errno::EXIST, made)?;
        let open = || openat(&dir, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty());
        let found = opened.map_or_else(|| open().map(|item| (item, Access::Path)), Ok);
        let (item, access) = found.inspect_err(|error| mount.record(|_| Err((*error).into())))?;
        let stat = mount.changed(&item)?;
        mount.record(|keys| {
            let parent = fstat(&dir)?;
            if keys.of(&stat).is_none() {
                return keys.draft(Change::Names(Vec::new()), &[&parent], &[]);
            }
            let data = description(describe_entry(&item, &stat)?)?;
            keys.draft(Change::Create(keys.naming(&parent, name, Some(&stat))), &[&parent, &stat], &data)
        });
        let node = self.put_entry(FileHandle::of(&item, c"")?, &stat)?;
        mount.nodes.keep_open(node, Arc::new(item), access);
        Ok(())
    }

    fn link(&mut self) -> Result<(), Errno> {
        let (fuse_link_in { oldnodeid }, name, dir) = (self.take()?, self.take_name()?, self.open(Access::Path)?);
        let item = self.mount.nodes.open_node(oldnodeid, Access::Path)?;
        self.unless_done(Errno::EXIST, linkat(&item, "", &dir, name, AtFlags::EMPTY_PATH))?;
        let stat = self.mount.changed(&item)?;
        self.mount.record(|keys| {
            let parent = fstat(&dir)?;
            keys.draft(Change::Names(vec![keys.naming(&parent, name, Some(&stat))]), &[&parent], &[])
        });
        self.put_entry(FileHandle::of(&item, c"")?, &stat).map(drop)
    }

    /// Prepares the removal of a name, if it exists. Programs can keep using its file. Returns the state of that file, and its node.
    fn outlive(&self, dir: &OwnedFd, name: &CStr) -> Result<Option<(Stat, u64)>, Errno> {
        match FileHandle::of(dir, name) {
            Err(Errno::NOENT) => Ok(None),
            handle => Ok(Some((statat(dir, name, AtFlags::SYMLINK_NOFOLLOW)?, self.mount.nodes.pin(handle?)?.unwrap_or(0)))),
        }
    }

    /// Notes that a file has lost a name. Another file may get its inode.
    fn mark_removed(&self, file: Option<&(Stat, u64)>) {
        if let Some((stat, _)) = file.filter(|(stat, _)| stat.st_nlink == 1) {
            self.mount.watchers.mark(stat, 0, stat.st_size.cast_unsigned());
        }
    }

    fn remove(&mut self, flags: AtFlags) -> Result<(), Errno> {
        let (name, dir) = (self.take_name()?, self.open(Access::Path)?);
        let removed = self.outlive(&dir, name)?;
        let _order = removed.as_ref().map(|(_, node)| self.mount.lock_node(*node));
        self.unless_done(Errno::NOENT, unlinkat(&dir, name, flags))?;
        self.mark_removed(removed.as_ref());
        self.mount.record(|keys| {
            let parent = fstat(&dir)?;
            keys.draft(Change::Names(vec![keys.naming(&parent, name, None)]), &[&parent], &[])
        });
        Ok(())
    }

    fn rename(&mut self, new_node: u64, flags: RenameFlags) -> Result<(), Errno> {
        if !(RenameFlags::NOREPLACE | RenameFlags::EXCHANGE).contains(flags) {
            return Err(Errno::INVAL);
        }
        let (old, new, from) = (self.take_name()?, self.take_name()?, self.open(Access::Path)?);
        let to = self.mount.nodes.open_node(new_node, Access::Path)?;
        let find = |dir: &OwnedFd, name| match statat(dir, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => Ok(None),
            found => found.map(Some),
        };
        // A second exchange would undo the first one.
        let moved = find(&from, old)?.map_or(0, |stat| stat.st_ino);
        let intended = self.intent.load(Ordering::Acquire);
        if intended != 0 && intended != moved {
            return Ok(());
        }
        self.intent.store(moved, Ordering::Release);
        let replaced = if flags.is_empty() { self.outlive(&to, new)? } else { None };
        let _order = replaced.as_ref().map(|(_, node)| self.mount.lock_node(*node));
        renameat_with(&from, old, &to, new, flags)?;
        self.mark_removed(replaced.as_ref());
        self.mount.record(|keys| {
            let (left, entered) = (fstat(&from)?, fstat(&to)?);
            let names =
                [keys.naming(&left, old, find(&from, old)?.as_ref()), keys.naming(&entered, new, find(&to, new)?.as_ref())];
            keys.draft(Change::Names(names.into()), &[&left, &entered], &[])
        });
        Ok(())
    }
}
