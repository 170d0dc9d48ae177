//! Metadata of an archive's entry: owner, mode, times, device number and extended attributes.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;

use rustix::fs::{
    AtFlags, Gid, Mode, Timespec, Timestamps, Uid, XattrFlags, chownat, fchmod, fchown, fsetxattr, makedev, utimensat,
};
use rustix::io::Errno;
use tar::{EntryType, Header};

use crate::reader::{ArchiveEntry, number};
use crate::unpack::Extract;

/// Permissions without the set-user-ID and set-group-ID bits.
const PLAIN_MODE: u32 = 0o1777;
/// Permissions of the owner.
const OWNER_ONLY: u32 = 0o600;

/// True if an extended attribute may be set. Those that control overlayfs are left out: only `unpack` itself may set them, never an
/// image.
fn is_allowed(key: &[u8], how: &Extract) -> bool {
    if how.drop_privileges { key.starts_with(b"user.") } else { !key.starts_with(b"trusted.overlay.") }
}

/// Metadata of an entry.
pub(crate) struct Metadata {
    owner: (Uid, Gid),
    pub(crate) mode: Mode,
    pub(crate) times: Timestamps,
    /// Number of a device node.
    pub(crate) device: u64,
    xattrs: Vec<(OsString, Vec<u8>)>,
}

fn device(header: &Header) -> io::Result<u64> {
    let fields = match (header.as_gnu(), header.as_ustar()) {
        (Some(gnu), _) => (gnu.dev_major, gnu.dev_minor),
        (_, Some(ustar)) => (ustar.dev_major, ustar.dev_minor),
        _ => return Ok(0),
    };
    let major = number(&fields.0, header.device_major())?.unwrap_or(0);
    Ok(makedev(major, number(&fields.1, header.device_minor())?.unwrap_or(0)))
}

/// Parses a time of a PAX record: seconds since 1970 with an optional fraction.
fn pax_time(text: &[u8]) -> Option<Timespec> {
    let text = std::str::from_utf8(text).ok()?;
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let nanos: String = fraction.chars().chain("000000000".chars()).take(9).collect();
    let (seconds, nanos): (i64, i64) = (seconds.parse().ok()?, nanos.parse().ok()?);
    // For times before 1970, the fraction counts backwards.
    Some(if text.starts_with('-') && nanos > 0 {
        Timespec { tv_sec: seconds.saturating_sub(1), tv_nsec: 1_000_000_000 - nanos }
    } else {
        Timespec { tv_sec: seconds, tv_nsec: nanos }
    })
}

impl Metadata {
    /// Reads the metadata of an entry.
    pub(crate) fn read(entry: &ArchiveEntry, how: &Extract) -> io::Result<Self> {
        let (header, records) = (&entry.header, &entry.records);
        let raw = header.as_old();
        let id = |key: &str, field: &[u8], value| {
            let id = records.number(key)?.map_or_else(|| number(field, value), Ok)?;
            u32::try_from(id).map_err(|_| io::Error::other("owner is out of range"))
        };
        let (uid, gid) = match how.owner {
            Some(owner) => owner,
            None => (id("uid", &raw.uid, header.uid())?, id("gid", &raw.gid, header.gid())?),
        };
        let mode = number(&raw.mode, header.mode())? & if how.drop_privileges { PLAIN_MODE } else { 0o7777 };
        let is_device = matches!(entry.kind(), EntryType::Block | EntryType::Char);
        let mode = if how.drop_privileges && is_device { mode & OWNER_ONLY } else { mode };
        let seconds = i64::try_from(number(&raw.mtime, header.mtime())?).unwrap_or(0);
        let (mut time, device) = (Timespec { tv_sec: seconds, tv_nsec: 0 }, device(header)?);
        let mut xattrs = Vec::new();
        for (key, value) in records.iter() {
            if key == b"mtime" {
                time = pax_time(value).unwrap_or(time);
            }
            if let Some(key) = key.strip_prefix(b"SCHILY.xattr.")
                && is_allowed(key, how)
            {
                xattrs.push((OsString::from_vec(key.to_vec()), value.to_vec()));
            }
        }
        let times = Timestamps { last_access: time, last_modification: time };
        Ok(Self { owner: (Uid::from_raw(uid), Gid::from_raw(gid)), mode: Mode::from_raw_mode(mode), times, device, xattrs })
    }

    /// Sets the owner, then the mode, then extended attributes: a change of owner clears setuid bits and file
    /// capabilities.
    pub(crate) fn apply(&self, file: BorrowedFd<'_>) -> io::Result<()> {
        fchown(file, Some(self.owner.0), Some(self.owner.1))?;
        fchmod(file, self.mode)?;
        for (key, value) in &self.xattrs {
            match fsetxattr(file, key.as_os_str(), value, XattrFlags::empty()) {
                // Users other than root may not set them, and some file systems do not support them.
                Ok(()) | Err(Errno::NOTSUP | Errno::PERM) => {}
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    /// Sets owner and times of a symlink or a special file.
    pub(crate) fn apply_nofollow(&self, at: &OwnedFd, name: &OsStr) -> io::Result<()> {
        chownat(at, name, Some(self.owner.0), Some(self.owner.1), AtFlags::SYMLINK_NOFOLLOW)?;
        Ok(utimensat(at, name, &self.times, AtFlags::SYMLINK_NOFOLLOW)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pax_times_have_fractions() {
        let time = |text: &str| pax_time(text.as_bytes()).map(|t| (t.tv_sec, t.tv_nsec));
        assert_eq!(time("1350244992.023960108"), Some((1_350_244_992, 23_960_108)));
        assert_eq!(time("7"), Some((7, 0)));
        assert_eq!(time("-1.5"), Some((-2, 500_000_000)));
        assert_eq!(time("-9223372036854775808.5"), Some((i64::MIN, 500_000_000)));
        assert_eq!((time("soon"), time("1.-5")), (None, None));
    }
}
