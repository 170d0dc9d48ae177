//! Packs files with the calls of the standard library.

use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use tar::{Builder, EntryType, Header};

use super::named;
use crate::local::{Attributes, with_slashes};
use crate::{Choice, Select};

/// Max depth of directories, as on Linux. It also limits the recursion.
const MAX_DEPTH: usize = 400;

/// Packs an absolute path. The names in the archive begin with `name`.
///
/// # Errors
/// The path does not exist or cannot be read, or the writer fails.
pub fn pack_as(path: &Path, name: &str, out: impl Write) -> io::Result<()> {
    let mut bundle = Bundle::new(out);
    let meta = fs::symlink_metadata(path)?;
    bundle.entry(path, Path::new(name), &meta).map_err(|e| named(path, &e))?;
    if meta.is_dir() {
        bundle.contents(path, Path::new(name), &|_, _| Choice::Take)?;
    }
    bundle.finish()
}

/// A tar archive under construction.
pub struct Bundle<W: Write>(Builder<W>);

impl<W: Write> std::fmt::Debug for Bundle<W> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Bundle")
    }
}

fn header(kind: EntryType, attributes: Attributes, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(attributes.mode);
    header.set_uid(attributes.uid.into());
    header.set_gid(attributes.gid.into());
    header.set_mtime(attributes.mtime);
    header.set_size(size);
    header
}

/// Returns the attributes of something that is not a file of this computer.
fn of_root(mode: u32) -> Attributes {
    Attributes { uid: 0, gid: 0, mode, mtime: 0 }
}

/// A walk through a directory.
struct Walk<'a> {
    top: &'a Path,
    /// Name of `top` in the archive.
    prefix: &'a Path,
    select: Select<'a>,
    /// Directories above the current entry that are packed only together with an entry below them.
    waiting: Vec<(PathBuf, Metadata)>,
}

impl<W: Write> Bundle<W> {
    /// Starts an archive.
    pub fn new(out: W) -> Self {
        Self(Builder::new(out))
    }

    /// Adds the chosen contents of a directory. In the archive, they are in the directory `prefix`, such as `context/`.
    ///
    /// # Errors
    /// A file cannot be read, or the writer fails.
    pub fn directory_at(&mut self, dir: &Path, prefix: &str, select: Select<'_>) -> io::Result<()> {
        self.folder(prefix)?;
        self.contents(dir, Path::new(prefix), select)
    }

    /// Adds an empty directory with the permissions 755. Its name ends with a slash.
    ///
    /// # Errors
    /// The writer fails.
    pub fn folder(&mut self, name: &str) -> io::Result<()> {
        self.0.append_data(&mut header(EntryType::Directory, of_root(0o755), 0), name, io::empty())
    }

    /// Adds a file with the permissions 644.
    ///
    /// # Errors
    /// The writer fails.
    pub fn file(&mut self, name: &str, data: &[u8]) -> io::Result<()> {
        self.0.append_data(&mut header(EntryType::Regular, of_root(0o644), data.len() as u64), name, data)
    }

    /// Ends the archive.
    ///
    /// # Errors
    /// The writer fails.
    pub fn finish(self) -> io::Result<()> {
        self.0.into_inner()?.flush()
    }

    fn contents(&mut self, top: &Path, prefix: &Path, select: Select<'_>) -> io::Result<()> {
        self.walk(&mut Walk { top, prefix, select, waiting: Vec::new() }, Path::new(""))
    }

    fn walk(&mut self, walk: &mut Walk<'_>, parent: &Path) -> io::Result<()> {
        let directory = walk.top.join(parent);
        if parent.components().count() > MAX_DEPTH {
            return Err(named(&directory, &io::Error::other("directories are nested too deeply")));
        }
        let listed = fs::read_dir(&directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut entries = listed.map_err(|e| named(&directory, &e))?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let path = parent.join(entry.file_name());
            // The size in a directory entry of Windows can be outdated.
            let meta = match fs::symlink_metadata(entry.path()) {
                Ok(meta) => meta,
                // Removed since the directory was read.
                Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
                Err(e) => return Err(named(&entry.path(), &e)),
            };
            let is_directory = meta.is_dir();
            let choice = (walk.select)(&path, is_directory);
            if choice == Choice::Skip || choice == Choice::Enter && !is_directory {
                continue;
            }
            walk.waiting.push((path.clone(), meta));
            if choice == Choice::Take {
                for (path, meta) in walk.waiting.drain(..) {
                    let file = walk.top.join(&path);
                    self.entry(&file, &walk.prefix.join(path), &meta).map_err(|e| named(&file, &e))?;
                }
            }
            if is_directory {
                self.walk(walk, &path)?;
                walk.waiting.pop();
            }
        }
        Ok(())
    }

    /// Packs a single entry; of a directory only the directory itself. Sockets, pipes and devices are skipped: they belong to this system.
    fn entry(&mut self, path: &Path, name: &Path, meta: &Metadata) -> io::Result<()> {
        let attributes = Attributes::of(path, meta)?;
        if meta.is_dir() {
            self.0.append_data(&mut header(EntryType::Directory, attributes, 0), name, io::empty())
        } else if meta.is_symlink() {
            self.0.append_link(&mut header(EntryType::Symlink, attributes, 0), name, with_slashes(&fs::read_link(path)?))
        } else if meta.is_file() {
            // The archive must have the size of the header, even if the file changes meanwhile.
            let content = File::open(path)?.chain(io::repeat(0)).take(meta.len());
            self.0.append_data(&mut header(EntryType::Regular, attributes, meta.len()), name, content)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(archive: &[u8]) -> Vec<String> {
        let describe = |entry: io::Result<tar::Entry<'_, &[u8]>>| {
            let entry = entry.unwrap();
            format!("{} {}", String::from_utf8_lossy(&entry.path_bytes()).trim_end_matches('/'), entry.size())
        };
        tar::Archive::new(archive).entries().unwrap().map(describe).collect()
    }

    #[test]
    fn bundle_has_the_chosen_files_and_only_their_directories() {
        let dir = tempfile::tempdir().unwrap();
        for path in ["a/b/in", "a/c/out", "a/out", "z"] {
            fs::create_dir_all(dir.path().join(path).parent().unwrap()).unwrap();
            fs::write(dir.path().join(path), "x\r\n").unwrap();
        }
        let select = |path: &Path, is_directory| match (is_directory, path.ends_with("out")) {
            (true, _) => Choice::Enter,
            (false, true) => Choice::Skip,
            (false, false) => Choice::Take,
        };
        let mut out = Vec::new();
        let mut bundle = Bundle::new(&mut out);
        bundle.directory_at(dir.path(), "context/", &select).unwrap();
        bundle.file("Dockerfile", b"FROM a").unwrap();
        bundle.finish().unwrap();
        assert_eq!(
            entries(&out),
            ["context 0", "context/a 0", "context/a/b 0", "context/a/b/in 3", "context/z 3", "Dockerfile 6"]
        );
        let mut out = Vec::new();
        pack_as(&dir.path().join("a").join("b"), "new", &mut out).unwrap();
        assert_eq!(entries(&out), ["new 0", "new/in 3"]);
    }
}
