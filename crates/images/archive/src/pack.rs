//! Packs files into tar archives and reads the metadata of single paths.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{FileType, OFlags, RawMode, fgetxattr, fstat, fstatfs, major, minor, readlinkat};
use rustix::io::Errno;
use tar::{EntryType, Header};

use crate::root::{names, open_entry, open_in, os, reopen};

/// Max depth of directories: each open level costs a file descriptor, and a process may open at least 1024.
const MAX_DEPTH: usize = 900;
/// Max number of files with several names that are remembered, so that their content is packed only once.
const MAX_LINKS: usize = 1_000_000;
/// Max length of a name in the tar header itself.
const MAX_HEADER_NAME: usize = 100;
/// Max length of an extended attribute; file capabilities need less.
const MAX_XATTR: usize = 256;
/// Magic numbers of file systems that hold kernel data and no regular files: proc, sysfs, cgroup, cgroup2, devpts,
/// mqueue, securityfs, debugfs and tracefs.
const KERNEL_FILESYSTEMS: [i64; 9] =
    [0x9fa0, 0x6265_6572, 0x27_e0eb, 0x6367_7270, 0x1cd1, 0x1980_0202, 0x7363_6673, 0x6462_6720, 0x7472_6163];

/// Metadata of a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stat {
    /// Last component of the path, `/` for the root.
    pub name: String,
    /// Size in bytes.
    pub size: u64,
    /// File type and permissions as the kernel reports them.
    pub mode: u32,
    /// Time of the last content change in seconds and nanoseconds since 1970.
    pub mtime: (i64, u32),
    /// Absolute path that a symlink finally leads to; empty for other file types.
    pub link: String,
}

/// Opens what a path names and returns it with the path's last component. A symlink is followed only if the path ends
/// with a slash or `/.`.
fn item(root: &OwnedFd, path: &Path) -> io::Result<(OwnedFd, Vec<u8>)> {
    let bytes = path.as_os_str().as_bytes();
    // `a/./` names the contents of the directory, as `a/.` does.
    let whole = bytes.iter().rposition(|b| *b != b'/').map_or(&[][..], |end| &bytes[..=end]);
    let last = (whole == b"." || whole.ends_with(b"/.")).then_some(b".".as_slice());
    let follow = last.is_some() || bytes.ends_with(b"/") || bytes.is_empty();
    let name = path.file_name().map(|n| n.as_bytes().to_vec());
    match (name, path.parent()) {
        (Some(name), Some(parent)) if !follow => {
            let dir = open_in(root, parent, OFlags::PATH | OFlags::DIRECTORY)?;
            Ok((open_entry(&dir, os(&name))?, name))
        }
        (name, _) => {
            let dir = open_in(root, path, OFlags::PATH | OFlags::DIRECTORY)?;
            Ok((dir, last.map_or_else(|| name.unwrap_or_else(|| b"/".to_vec()), <[u8]>::to_vec)))
        }
    }
}

/// Returns the metadata of a path below a root.
///
/// # Errors
/// The path does not exist, or the kernel denies access.
pub fn stat(root: &OwnedFd, path: &Path) -> io::Result<Stat> {
    let (item, name) = item(root, path)?;
    let s = fstat(&item)?;
    let link = if is(s.st_mode, FileType::Symlink) { target(root, path, &item)? } else { String::new() };
    Ok(Stat {
        name: String::from_utf8_lossy(&name).into_owned(),
        size: u64::try_from(s.st_size).unwrap_or(0),
        mode: s.st_mode,
        mtime: (s.st_mtime, u32::try_from(s.st_mtime_nsec).unwrap_or(0)),
        link,
    })
}

/// Returns the path at which a process with this root would find the target of a symlink. A missing target is derived
/// from the text of the link.
fn target(root: &OwnedFd, path: &Path, item: &OwnedFd) -> io::Result<String> {
    let own = |fd: &OwnedFd| std::fs::read_link(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(fd)));
    if let (Ok(end), Ok(base)) = (open_in(root, path, OFlags::PATH).map_err(io::Error::from).and_then(|fd| own(&fd)), own(root))
    {
        let below = end.strip_prefix(&base).unwrap_or(&end);
        return Ok(Path::new("/").join(below).display().to_string());
    }
    let text = readlinkat(item, "", Vec::new())?;
    let joined = path.parent().unwrap_or(Path::new("/")).join(os(text.as_bytes()));
    let mut out = PathBuf::from("/");
    for part in joined.components() {
        match part {
            Component::Normal(name) => out.push(name),
            Component::ParentDir => drop(out.pop()),
            _ => {}
        }
    }
    Ok(out.display().to_string())
}

/// Packs a path below a root. The names in the archive begin with the path's last component, as `docker cp` expects.
///
/// # Errors
/// The path does not exist or cannot be read, or the writer fails.
pub fn pack(root: &OwnedFd, path: &Path, out: impl Write) -> io::Result<()> {
    let (item, name) = item(root, path)?;
    // The root gets an empty prefix, so that the names below it begin with a slash.
    tree(item, if name == b"/" { Vec::new() } else { name }, out)
}

/// Like [`pack`], but the names begin with `name` instead of the path's last component.
///
/// # Errors
/// As [`pack`].
pub fn pack_as(root: &OwnedFd, path: &Path, name: &[u8], out: impl Write) -> io::Result<()> {
    tree(item(root, path)?.0, name.to_vec(), out)
}

/// Packs everything below a root under names relative to it.
///
/// # Errors
/// As [`pack`].
pub fn pack_all(root: &OwnedFd, out: impl Write) -> io::Result<()> {
    let mut packer = Packer::new(out);
    for name in names(root)? {
        match open_entry(root, os(&name)) {
            Ok(entry) => packer.tree(entry, name)?,
            // Removed since the directory was read.
            Err(Errno::NOENT) => {}
            Err(e) => return Err(e.into()),
        }
    }
    packer.finish()
}

fn tree(item: OwnedFd, name: Vec<u8>, out: impl Write) -> io::Result<()> {
    let mut packer = Packer::new(out);
    packer.tree(item, name)?;
    packer.finish()
}

/// True if the mode has this file type.
pub(crate) fn is(mode: u32, kind: FileType) -> bool {
    FileType::from_raw_mode(mode as RawMode) == kind
}

fn named(path: &[u8], e: io::Error) -> io::Error {
    io::Error::new(e.kind(), format!("{}: {e}", String::from_utf8_lossy(path)))
}

/// A directory whose entries are being packed.
pub(crate) struct Level {
    pub(crate) dir: OwnedFd,
    /// Path in the archive.
    path: Vec<u8>,
    /// Entries that are still missing.
    pub(crate) names: std::vec::IntoIter<Vec<u8>>,
}

impl Level {
    pub(crate) fn new(dir: OwnedFd, path: Vec<u8>) -> io::Result<Self> {
        Ok(Self { names: names(&dir)?.into_iter(), dir, path })
    }

    /// Returns the path of an entry. An empty path is the top of the archive.
    pub(crate) fn join(&self, name: &[u8]) -> Vec<u8> {
        if self.path.is_empty() { name.to_vec() } else { [self.path.as_slice(), b"/", name].concat() }
    }
}

/// A tar archive under construction.
pub(crate) struct Packer<W: Write> {
    out: tar::Builder<W>,
    links: BTreeMap<(u64, u64), Vec<u8>>,
    /// Size of all packed files in bytes.
    pub(crate) content: u64,
}

impl<W: Write> Packer<W> {
    pub(crate) fn new(out: W) -> Self {
        Self { out: tar::Builder::new(out), links: BTreeMap::new(), content: 0 }
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.out.finish()?;
        self.out.get_mut().flush()
    }

    /// Packs an entry and everything below it. The tree can be deep, and this thread may have a small stack.
    fn tree(&mut self, item: OwnedFd, name: Vec<u8>) -> io::Result<()> {
        let mut levels: Vec<Level> = self.enter(item, name)?.into_iter().collect();
        while let Some(level) = levels.last_mut() {
            let Some(below) = level.names.next() else {
                levels.pop();
                continue;
            };
            // An empty path is the root, so the names below it begin with a slash.
            let full = [level.path.as_slice(), b"/", &below].concat();
            match open_entry(&level.dir, os(&below)) {
                Ok(_) if levels.len() > MAX_DEPTH => {
                    return Err(named(&full, io::Error::other("directories are nested too deeply")));
                }
                Ok(entry) => levels.extend(self.enter(entry, full)?),
                // Removed since the directory was read.
                Err(Errno::NOENT) => {}
                Err(e) => return Err(named(&full, e.into())),
            }
        }
        Ok(())
    }

    /// Packs an entry. Returns a directory, whose contents must follow.
    fn enter(&mut self, item: OwnedFd, name: Vec<u8>) -> io::Result<Option<Level>> {
        let kernel = fstatfs(&item).is_ok_and(|f| KERNEL_FILESYSTEMS.contains(&f.f_type));
        let mode = fstat(&item)?.st_mode;
        if kernel && is(mode, FileType::RegularFile) {
            let why = io::Error::other("files of kernel file systems such as /proc cannot be copied");
            return Err(named(&name, why));
        }
        self.one(&item, &name).map_err(|e| named(&name, e))?;
        if !is(mode, FileType::Directory) || kernel {
            return Ok(None);
        }
        Level::new(item, name.clone()).map(Some).map_err(|e| named(&name, e))
    }

    /// Packs a single entry; of a directory only the directory itself.
    pub(crate) fn one(&mut self, item: &OwnedFd, name: &[u8]) -> io::Result<()> {
        let s = fstat(item)?;
        let mut header = Header::new_gnu();
        header.set_mode(s.st_mode & 0o7777);
        header.set_uid(u64::from(s.st_uid));
        header.set_gid(u64::from(s.st_gid));
        header.set_mtime(u64::try_from(s.st_mtime).unwrap_or(0));
        header.set_size(0);
        let known = (s.st_dev, s.st_ino);
        match FileType::from_raw_mode(s.st_mode as RawMode) {
            FileType::Directory => {
                header.set_entry_type(EntryType::Directory);
                self.entry(header, &[name, b"/"].concat(), &[], &[])
            }
            FileType::Symlink => {
                header.set_entry_type(EntryType::Symlink);
                let to = readlinkat(item, "", Vec::new())?;
                self.entry(header, name, to.as_bytes(), &[])
            }
            FileType::RegularFile if s.st_nlink > 1 && self.links.contains_key(&known) => {
                header.set_entry_type(EntryType::Link);
                let first = self.links[&known].clone();
                self.entry(header, name, &first, &[])
            }
            FileType::RegularFile => {
                if s.st_nlink > 1 && self.links.len() < MAX_LINKS {
                    self.links.insert(known, name.to_vec());
                }
                self.file(header, item, name, u64::try_from(s.st_size).unwrap_or(0))
            }
            FileType::Fifo => {
                header.set_entry_type(EntryType::Fifo);
                self.entry(header, name, &[], &[])
            }
            kind @ (FileType::CharacterDevice | FileType::BlockDevice) => {
                header.set_entry_type(if kind == FileType::BlockDevice { EntryType::Block } else { EntryType::Char });
                header.set_device_major(major(s.st_rdev))?;
                header.set_device_minor(minor(s.st_rdev))?;
                self.entry(header, name, &[], &[])
            }
            // Sockets are skipped: they are useless without the process that listens.
            _ => Ok(()),
        }
    }

    /// Packs a file with the size that it had when it was examined, even if it changes meanwhile.
    fn file(&mut self, mut header: Header, item: &OwnedFd, name: &[u8], size: u64) -> io::Result<()> {
        let file = reopen(item)?;
        header.set_entry_type(EntryType::Regular);
        header.set_size(size);
        let mut value = [0u8; MAX_XATTR];
        let capability = fgetxattr(&file, "security.capability", &mut value[..]).ok().map(|n| value[..n].to_vec());
        let more: Vec<(&str, &[u8])> = capability.iter().map(|v| ("SCHILY.xattr.security.capability", v.as_slice())).collect();
        self.head(&mut header, name, &[], &more)?;
        self.content += size;
        let mut content = FixedSize { file, left: size };
        self.out.append(&header, &mut content)
    }

    /// Packs a file that exists in memory.
    pub(crate) fn bytes(&mut self, mut header: Header, name: &[u8], data: &[u8]) -> io::Result<()> {
        header.set_size(data.len() as u64);
        self.head(&mut header, name, &[], &[])?;
        self.out.append(&header, data)
    }

    /// Appends an entry without content.
    pub(crate) fn entry(&mut self, mut header: Header, name: &[u8], link: &[u8], more: &[(&str, &[u8])]) -> io::Result<()> {
        self.head(&mut header, name, link, more)?;
        self.out.append(&header, io::empty())
    }

    /// Writes name and link target byte for byte. Values that do not fit into the header go into a PAX record before
    /// it.
    fn head(&mut self, header: &mut Header, name: &[u8], link: &[u8], more: &[(&str, &[u8])]) -> io::Result<()> {
        let mut before: Vec<(&str, &[u8])> = more.to_vec();
        for (key, value) in [("path", name), ("linkpath", link)] {
            if value.len() > MAX_HEADER_NAME {
                before.push((key, value));
            }
        }
        if !before.is_empty() {
            self.out.append_pax_extensions(before)?;
        }
        let raw = header.as_old_mut();
        for (field, value) in [(&mut raw.name, name), (&mut raw.linkname, link)] {
            field.fill(0);
            let n = value.len().min(MAX_HEADER_NAME);
            field[..n].copy_from_slice(&value[..n]);
        }
        header.set_cksum();
        Ok(())
    }
}

/// Reads exactly as many bytes of a file as its header declares. A file that has become shorter is padded with zeros.
struct FixedSize {
    file: File,
    left: u64,
}

impl Read for FixedSize {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let room = usize::try_from(self.left).map_or(buf.len(), |left| left.min(buf.len()));
        let n = match self.file.read(&mut buf[..room])? {
            0 => {
                buf[..room].fill(0);
                room
            }
            n => n,
        };
        self.left -= n as u64;
        Ok(n)
    }
}
