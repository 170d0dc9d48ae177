//! Replaces the content of a directory without replacing the directory, which may be a mount point or the working directory of a user.

use std::io;
use std::path::PathBuf;

use rustix::fs::{AtFlags, Gid, Mode, Statx, StatxFlags, Uid, fstat, getxattr, renameat, statx};

use super::{Directory, set_mode, set_owner};
use crate::remove_entry;
use crate::root::os;

/// The extended attribute in which the mount of a volume shows when a directory was created. FUSE has no field for that before Linux 6.6.
pub const BIRTH_ATTRIBUTE: &str = "trusted.skep.born";

/// The owner, the group and the mode of a directory.
pub type Access = (u32, u32, u32);

impl Directory {
    /// Returns its owner, group and mode.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn access(&self) -> io::Result<Access> {
        let own = fstat(&self.fd)?;
        Ok((own.st_uid, own.st_gid, Mode::from_raw_mode(own.st_mode).as_raw_mode()))
    }

    /// Sets its owner, group and mode.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn set_access(&self, (uid, gid, mode): Access) -> io::Result<()> {
        // The largest number means no change to the kernel.
        let valid = |id: u32| (id != u32::MAX).then_some(id);
        set_owner(&self.fd, (valid(uid).map(Uid::from_raw), valid(gid).map(Gid::from_raw)))?;
        set_mode(&self.fd, Mode::from_raw_mode(mode))
    }

    fn describe(&self) -> io::Result<Statx> {
        Ok(statx(&self.fd, "", AtFlags::EMPTY_PATH, StatxFlags::INO | StatxFlags::BTIME | StatxFlags::MNT_ID)?)
    }

    /// Returns the number of the inode, and the time of its creation in nanoseconds since 1970, or 0.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn identity(&self) -> io::Result<(u64, u64)> {
        let found = self.describe()?;
        let has_time = StatxFlags::from_bits_retain(found.stx_mask).contains(StatxFlags::BTIME);
        let seconds = u64::try_from(found.stx_btime.tv_sec).unwrap_or(0);
        let born = seconds.saturating_mul(1_000_000_000).saturating_add(found.stx_btime.tv_nsec.into());
        let reported = || {
            let mut bytes = [0; 8];
            getxattr(super::path_of(&self.fd), BIRTH_ATTRIBUTE, &mut bytes[..]).map_or(0, |_| u64::from_ne_bytes(bytes))
        };
        Ok((found.stx_ino, if has_time { born } else { reported() }))
    }

    /// Returns the path without symlinks at which the directory is now.
    ///
    /// # Errors
    /// `/proc` is not mounted.
    pub fn real_path(&self) -> io::Result<PathBuf> {
        std::fs::read_link(super::path_of(&self.fd))
    }

    /// True if entries can be renamed between two directories.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn has_mount_of(&self, other: &Self) -> io::Result<bool> {
        let place = |found: Statx| (found.stx_mnt_id, found.stx_dev_major, found.stx_dev_minor);
        Ok(place(self.describe()?) == place(other.describe()?))
    }

    /// Moves all entries to a directory on the same mount, and gives it the owner and mode of this one. One [around](Self::around) a file
    /// gets only that file. Can be repeated.
    ///
    /// # Errors
    /// Those of the disk. Some entries may have moved.
    pub fn move_contents(&self, to: &Self) -> io::Result<()> {
        if to.only.is_none() {
            to.set_access(self.access()?)?;
        }
        for name in self.names()?.into_iter().filter(|name| to.shows(name)) {
            renameat(&self.fd, os(&name), &to.fd, os(&name))?;
        }
        to.sync().and_then(|()| self.sync())
    }

    /// Deletes all entries.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn clear(&self) -> io::Result<()> {
        self.names()?.iter().try_for_each(|name| remove_entry(&self.fd, os(name)))?;
        self.sync()
    }
}
