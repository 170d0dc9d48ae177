//! Unpacks archives of containers with the calls of the standard library. Their names are untrusted, and may mean something else on this
//! system than on Linux.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use tar::EntryType;

use super::named;
use crate::local::Owner;
use crate::reader::{ArchiveEntry, ArchiveReader, number};

/// Max number of entries in an archive. Their names stay in memory.
const MAX_ENTRIES: usize = 1_000_000;
/// Names that open a device on Windows, also with an extension. `COM` and `LPT` with a digit do so, too.
const DEVICES: [&str; 6] = ["aux", "con", "conin$", "conout$", "nul", "prn"];

/// A directory that receives files of containers and images.
#[derive(Debug)]
pub struct Destination(PathBuf);

/// True if Windows stores a file under exactly this name.
fn suits_windows(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end().to_lowercase();
    let number = stem.strip_prefix("com").or_else(|| stem.strip_prefix("lpt"));
    let is_port = number.is_some_and(|number| number.parse::<char>().is_ok_and(char::is_numeric));
    let is_device = is_port || DEVICES.contains(&stem.as_str());
    !is_device && !name.ends_with(['.', ' ']) && !name.contains(|c: char| c.is_ascii_control() || r#"\:*?"<>|"#.contains(c))
}

/// Converts a name of the archive to a path below the destination.
fn local_name(name: &[u8], rename: Option<(&Path, &Path)>) -> io::Result<PathBuf> {
    let name = str::from_utf8(name).map_err(|_| io::Error::other("the name is not valid UTF-8"))?;
    let mut parts = name.split('/').filter(|part| !matches!(*part, "" | ".")).peekable();
    let mut names = Vec::new();
    if let Some((from, to)) = rename {
        // The contents of a directory have no top-level entry.
        let is_contents = from.file_name().is_none();
        if is_contents || parts.next_if(|first| Path::new(first) == from).is_some() {
            names.extend(to.to_str().filter(|to| !to.is_empty()));
        }
    }
    names.extend(parts);
    if names.iter().any(|part| *part == ".." || part.contains('/')) {
        return Err(io::Error::other("the name leaves the directory"));
    }
    if cfg!(windows) && !names.iter().all(|part| suits_windows(part)) {
        return Err(io::Error::other("Windows does not permit this name: write an archive instead of a directory"));
    }
    Ok(names.iter().collect())
}

impl Destination {
    /// Opens a directory.
    ///
    /// # Errors
    /// The path does not exist or is not a directory, or the files should keep their owner.
    pub fn open(directory: &Path, owner: Owner) -> io::Result<Self> {
        if owner == Owner::Archived {
            return Err(io::Error::other("files keep the owners of a container only on Linux: omit --archive"));
        }
        if !fs::metadata(directory)?.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        Ok(Self(directory.to_owned()))
    }

    /// Unpacks an archive. `rename` holds the name of its top-level entry and the new name, which may be empty.
    ///
    /// # Errors
    /// The archive is damaged or leaves the directory, it would replace a directory with a file or vice versa, this system cannot store one of
    /// its entries, or the disk reports an error.
    pub fn extract(&self, archive: impl Read, rename: Option<(&Path, &Path)>) -> io::Result<()> {
        let mut spellings = BTreeMap::new();
        let mut archive = ArchiveReader::new(archive);
        while let Some(entry) = archive.next_entry()? {
            if spellings.len() == MAX_ENTRIES {
                return Err(io::Error::other("too many entries in an archive"));
            }
            let shown = PathBuf::from(String::from_utf8_lossy(entry.path()).into_owned());
            let written = local_name(entry.path(), rename).and_then(|name| {
                self.check_case(&name, &mut spellings)?;
                self.write(&entry, &mut archive, &name, rename)
            });
            written.map_err(|e| named(&shown, &e))?;
        }
        Ok(())
    }

    /// Fails if the file system takes this name for that of an earlier entry. `spellings` has the earlier names by their lower case.
    fn check_case(&self, name: &Path, spellings: &mut BTreeMap<String, PathBuf>) -> io::Result<()> {
        let first = spellings.entry(name.to_string_lossy().to_lowercase()).or_insert_with(|| name.to_owned());
        if first == name || fs::symlink_metadata(self.0.join(name)).is_err() {
            return Ok(());
        }
        // A file system that distinguishes them may have both from an earlier copy.
        let listed = fs::read_dir(self.0.join(name.parent().unwrap_or(name)))?;
        if first.parent() == name.parent() && listed.flatten().any(|entry| Some(&*entry.file_name()) == name.file_name()) {
            return Ok(());
        }
        let remedy = "write an archive instead of a directory";
        Err(io::Error::other(format!(
            "the name differs only in case from {}, which it would replace: {remedy}",
            first.display()
        )))
    }

    /// Returns the path of a name, after creating the directories above it. No symlink is followed, because the archive may have made it.
    fn resolve(&self, name: &Path) -> io::Result<PathBuf> {
        let mut path = self.0.clone();
        for part in name.parent().into_iter().flatten() {
            path.push(part);
            match fs::symlink_metadata(&path) {
                Ok(meta) if meta.is_dir() => {}
                Ok(_) => return Err(io::Error::other(format!("{} is not a directory", path.display()))),
                Err(_) => fs::create_dir(&path)?,
            }
        }
        Ok(self.0.join(name))
    }

    fn write(
        &self,
        entry: &ArchiveEntry,
        content: &mut impl Read,
        name: &Path,
        rename: Option<(&Path, &Path)>,
    ) -> io::Result<()> {
        let kind = entry.kind();
        if kind.is_dir() && name.as_os_str().is_empty() {
            return Ok(());
        }
        let path = self.resolve(name)?;
        match fs::symlink_metadata(&path) {
            Ok(old) if old.is_dir() && kind.is_dir() => return Ok(()),
            Ok(old) if old.is_dir() => return Err(io::Error::other("cannot overwrite a directory with a file")),
            Ok(_) if kind.is_dir() => return Err(io::Error::other("cannot overwrite a file with a directory")),
            Ok(_) => fs::remove_file(&path)?,
            Err(_) => {}
        }
        let mode = number(&entry.header.as_old().mode, entry.header.mode())?;
        match kind {
            // The owner must be able to create its entries.
            EntryType::Directory => fs::create_dir(&path).and_then(|()| set_mode(&path, mode | 0o700)),
            EntryType::Symlink => symlink(&String::from_utf8_lossy(entry.link()), &path),
            EntryType::Link => {
                let first = self.resolve(&local_name(entry.link(), rename)?)?;
                // macOS would link the target of a symlink.
                if !fs::symlink_metadata(&first)?.is_file() {
                    return Err(io::Error::other("the target of the hard link is not a regular file"));
                }
                fs::hard_link(first, path)
            }
            EntryType::Regular | EntryType::Continuous if entry.sparse.is_none() => {
                let mut file = File::create_new(&path)?;
                if io::copy(content, &mut file)? < entry.size() {
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the archive is not complete"));
                }
                let time = number(&entry.header.as_old().mtime, entry.header.mtime())?;
                file.set_modified(UNIX_EPOCH + Duration::from_secs(time.min(u32::MAX.into())))?;
                set_mode(&path, mode)
            }
            _ => Err(io::Error::other("only Linux can unpack this type of entry: write an archive instead of a directory")),
        }
    }
}

/// Sets the permissions, without those that give privileges.
#[cfg(unix)]
fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(mode & 0o777))
}

/// Leaves the permissions that the file has inherited from its directory.
#[cfg(windows)]
fn set_mode(_: &Path, _: u32) -> io::Result<()> {
    Ok(())
}

#[cfg(unix)]
fn symlink(target: &str, path: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(target, path)
}

#[cfg(windows)]
fn symlink(target: &str, path: &Path) -> io::Result<()> {
    // Windows would log in to another computer for a target such as `//host/share`.
    if target.starts_with("//") || target.contains(['\\', ':']) {
        return Err(io::Error::other("the symlink means something else on Windows: write an archive instead of a directory"));
    }
    std::os::windows::fs::symlink_file(target.replace('/', "\\"), path).map_err(|e| {
        io::Error::new(
            e.kind(),
            format!("create a symlink: {e}: turn on Developer Mode, or write an archive instead of a directory"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Unpacks entries of name, type, and content or target into the directory `to`.
    fn extract(dir: &Path, entries: &[(&str, EntryType, &str)], rename: Option<(&str, &str)>) -> io::Result<()> {
        let mut archive = tar::Builder::new(Vec::new());
        for (name, kind, text) in entries {
            let mut header = tar::Header::new_gnu();
            let (content, link) = if kind.is_file() { (*text, "") } else { ("", *text) };
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
            header.set_entry_type(*kind);
            header.set_mode(0o4755);
            header.set_size(content.len() as u64);
            header.set_cksum();
            archive.append(&header, content.as_bytes())?;
        }
        fs::create_dir_all(dir.join("to"))?;
        let rename = rename.map(|(from, to)| (Path::new(from), Path::new(to)));
        Destination::open(&dir.join("to"), Owner::Caller)?.extract(&archive.into_inner()?[..], rename)
    }

    #[test]
    fn top_entry_is_renamed_and_files_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        for text in ["old", "new"] {
            let entries =
                [("a/", EntryType::Directory, ""), ("a/b/c", EntryType::Regular, text), ("a/d", EntryType::Link, "a/b/c")];
            extract(dir.path(), &entries, Some(("a", "z"))).unwrap();
            assert_eq!(fs::read_to_string(dir.path().join("to/z/d")).unwrap(), text);
        }
        extract(dir.path(), &[("./", EntryType::Directory, ""), ("./e", EntryType::Regular, "")], Some((".", "y"))).unwrap();
        assert!(dir.path().join("to/y/e").exists());
        assert!(extract(dir.path(), &[("z", EntryType::Regular, "")], None).is_err());
        assert!(Destination::open(dir.path(), Owner::Archived).is_err());
    }

    #[test]
    fn no_entry_leaves_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("secret"), "").unwrap();
        assert!(extract(dir.path(), &[("../out", EntryType::Regular, "")], None).is_err());
        assert!(extract(dir.path(), &[("link", EntryType::Link, "../secret")], None).is_err());
        // Windows refuses the symlink, or Wine makes none.
        let through_link = extract(dir.path(), &[("up", EntryType::Symlink, ".."), ("up/out", EntryType::Regular, "")], None);
        assert!(through_link.is_err() || cfg!(windows));
        assert!(!dir.path().join("out").exists());
    }

    #[test]
    fn names_that_differ_in_case_never_replace_each_other() {
        let dir = tempfile::tempdir().unwrap();
        let result =
            extract(dir.path(), &[("Makefile", EntryType::Regular, "one"), ("makefile", EntryType::Regular, "two")], None);
        assert_eq!(fs::read_to_string(dir.path().join("to/Makefile")).unwrap(), "one");
        match result {
            Ok(()) => assert_eq!(fs::read_to_string(dir.path().join("to/makefile")).unwrap(), "two"),
            Err(e) => assert!(e.to_string().contains("differs only in case from Makefile"), "{e}"),
        }
    }

    #[test]
    fn names_with_another_meaning_do_not_suit_windows() {
        assert_eq!([r"..\a", "c:", "a:stream", "NUL", "con.txt", "COM1", "a.", "a "].map(suits_windows), [false; 8]);
        assert_eq!([".env", "console", "common.h", "bär"].map(suits_windows), [true; 4]);
    }
}
