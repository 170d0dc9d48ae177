//! The system calls of the volumes' file server that no library wraps safely: file handles, and memory that outlives its process.

use std::ffi::CStr;
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::sync::atomic::AtomicU64;

use rustix::fs::OFlags;
use rustix::io::Errno;

pub use crate::clock::uptime;

/// Max bytes of a handle. Those of ext4, XFS, btrfs and ZFS have at most 20.
pub const HANDLE_BYTES: usize = 48;

/// The kernel's name for a file. It stays valid when the file is renamed, and needs no descriptor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(C)]
pub struct FileHandle {
    length: u32,
    kind: i32,
    bytes: [u8; HANDLE_BYTES],
}

fn last_error() -> Errno {
    Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO)
}

impl FileHandle {
    /// Returns the handle of a directory's entry, without following a symlink. An empty name means `dir` itself.
    ///
    /// # Errors
    /// `ENOTSUP` if the file system has no handles, and those of a lookup.
    #[allow(unsafe_code)]
    pub fn of(dir: impl AsFd, name: &CStr) -> Result<Self, Errno> {
        let (mut handle, mut mount) = (Self { length: HANDLE_BYTES as u32, kind: 0, bytes: [0; HANDLE_BYTES] }, 0i32);
        let (dir, flags) = (dir.as_fd().as_raw_fd(), libc::AT_EMPTY_PATH);
        // SAFETY: the handle has the layout of `file_handle` with `length` bytes after it, and all pointers outlive the call.
        let result =
            unsafe { libc::syscall(libc::SYS_name_to_handle_at, dir, name.as_ptr(), &raw mut handle, &raw mut mount, flags) };
        if result == 0 { Ok(handle) } else { Err(last_error()) }
    }

    /// Opens the file. `disk` is any file of the same mount that was not opened with `O_PATH`.
    ///
    /// # Errors
    /// `ESTALE` if the file was deleted, and those of `open`.
    #[allow(unsafe_code)]
    pub fn open(&self, disk: impl AsFd, flags: OFlags) -> Result<OwnedFd, Errno> {
        let (disk, flags) = (disk.as_fd().as_raw_fd(), (flags | OFlags::CLOEXEC).bits());
        // SAFETY: the kernel reads at most `length` bytes after the header, which both constructors limit to those of the array.
        let result = unsafe { libc::syscall(libc::SYS_open_by_handle_at, disk, std::ptr::from_ref(self), flags) };
        match i32::try_from(result) {
            // SAFETY: the call has just returned this descriptor, so nothing else owns it.
            Ok(fd) if fd >= 0 => Ok(unsafe { OwnedFd::from_raw_fd(fd) }),
            _ => Err(last_error()),
        }
    }

    /// Returns its length, type and bytes.
    #[must_use]
    pub fn to_parts(self) -> (u32, i32, [u8; HANDLE_BYTES]) {
        (self.length, self.kind, self.bytes)
    }

    /// The opposite of [`to_parts`](Self::to_parts).
    #[must_use]
    pub fn from_parts(length: u32, kind: i32, bytes: [u8; HANDLE_BYTES]) -> Self {
        Self { length: length.min(HANDLE_BYTES as u32), kind, bytes }
    }
}

/// A file in memory that processes use one after the other. Each part is handed out once.
#[derive(Debug)]
pub struct LastingMemory {
    file: std::fs::File,
    /// Start of the next part.
    next: u64,
}

/// Parts begin at multiples of this, which is the largest size of a page.
const ALIGNMENT: usize = 64 << 10;

impl LastingMemory {
    /// Takes over a file from `memfd_create`. The process that used it before must have ended, and no other one may use it.
    #[must_use]
    pub fn new(file: OwnedFd) -> Self {
        Self { file: file.into(), next: 0 }
    }

    /// True if an earlier process has used the next part.
    ///
    /// # Errors
    /// The size of the file cannot be read.
    pub fn has_more(&self) -> io::Result<bool> {
        Ok(self.file.metadata()?.len() > self.next)
    }

    /// Returns the next part as some words and some bytes, which are zero at first. It is locked into memory: the kernel fails to copy a
    /// request into a missing page of a process that is being killed.
    ///
    /// # Errors
    /// There is not enough memory.
    #[allow(unsafe_code)]
    pub fn next_part(&mut self, words: usize, bytes: usize) -> io::Result<(&'static [AtomicU64], &'static mut [u8])> {
        let length = words * size_of::<u64>() + bytes;
        let end = self.next + length.next_multiple_of(ALIGNMENT) as u64;
        if self.file.metadata()?.len() < end {
            self.file.set_len(end)?;
        }
        let (access, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED | libc::MAP_LOCKED | libc::MAP_POPULATE);
        let offset = i64::try_from(self.next).map_err(io::Error::other)?;
        // SAFETY: the kernel chooses the address, so no existing mapping changes.
        let start = unsafe { libc::mmap(std::ptr::null_mut(), length, access, flags, self.file.as_raw_fd(), offset) };
        if start == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        self.next = end;
        // SAFETY: the mapping is aligned to a page, has `length` bytes within the file, and is never removed. The two slices do not
        // overlap, any bits are valid for both, and this part of the file is not mapped again.
        Ok(unsafe {
            let rest = start.cast::<u8>().add(words * size_of::<u64>());
            (std::slice::from_raw_parts(start.cast(), words), std::slice::from_raw_parts_mut(rest, bytes))
        })
    }
}
