//! Archives that consist of several parts: chosen files of directories, and files that exist only in memory.

use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use tar::{EntryType, Header};

use crate::choice::Select;
use crate::pack::Packer;
use crate::root::open_root;
use crate::walk::{Sink, TreeEntry, walk};

/// A tar archive under construction.
pub struct Bundle<W: Write>(Packer<W>);

impl<W: Write> std::fmt::Debug for Bundle<W> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Bundle")
    }
}

/// Returns the metadata of something that is not a file of this host.
fn header(kind: EntryType, mode: u32) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

/// Receives the files of a directory. Their names begin with `prefix`.
struct Part<'a, W: Write> {
    packer: &'a mut Packer<W>,
    prefix: &'a str,
}

impl<W: Write> Part<'_, W> {
    fn add(&mut self, entry: &TreeEntry<'_>) -> io::Result<()> {
        let name = [self.prefix.as_bytes(), entry.path.as_os_str().as_bytes()].concat();
        let named = |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", entry.path.display()));
        self.packer.one(entry.item, &name).map_err(named)
    }
}

impl<W: Write> Sink for Part<'_, W> {
    type Dir = ();

    fn dir(&mut self, (): &(), entry: &TreeEntry<'_>) -> io::Result<()> {
        self.add(entry)
    }

    fn other(&mut self, (): &(), entry: &TreeEntry<'_>) -> io::Result<()> {
        self.add(entry)
    }

    fn leave(&mut self, (): (), _: &TreeEntry<'_>) -> io::Result<()> {
        Ok(())
    }
}

impl<W: Write> Bundle<W> {
    /// Starts an archive.
    pub fn new(out: W) -> Self {
        Self(Packer::new(out))
    }

    /// Adds the chosen contents of a directory. In the archive, they are in the directory `prefix`, such as `context/`.
    ///
    /// # Errors
    /// A file cannot be read, or the writer fails.
    pub fn directory(&mut self, dir: OwnedFd, prefix: &str, select: Select<'_>) -> io::Result<()> {
        self.folder(prefix)?;
        walk(&mut Part { packer: &mut self.0, prefix }, (), dir, select)
    }

    /// Like [`Bundle::directory`], for a path.
    ///
    /// # Errors
    /// A file cannot be read, or the writer fails.
    pub fn directory_at(&mut self, dir: &Path, prefix: &str, select: Select<'_>) -> io::Result<()> {
        self.directory(open_root(dir)?, prefix, select)
    }

    /// Adds an empty directory with the permissions 755. Its name ends with a slash.
    ///
    /// # Errors
    /// The writer fails.
    pub fn folder(&mut self, name: &str) -> io::Result<()> {
        self.0.bytes(header(EntryType::Directory, 0o755), name.as_bytes(), &[])
    }

    /// Adds a file with the permissions 644.
    ///
    /// # Errors
    /// The writer fails.
    pub fn file(&mut self, name: &str, data: &[u8]) -> io::Result<()> {
        self.0.bytes(header(EntryType::Regular, 0o644), name.as_bytes(), data)
    }

    /// Ends the archive.
    ///
    /// # Errors
    /// The writer fails.
    pub fn finish(self) -> io::Result<()> {
        self.0.finish()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::choice::Choice;

    #[test]
    fn bundle_has_only_the_chosen_files() {
        let dir = std::env::temp_dir().join(format!("skep-bundle-{}", std::process::id()));
        fs::create_dir_all(dir.join("a/b")).expect("directories");
        fs::write(dir.join("a/b/in"), "x").expect("a file");
        fs::write(dir.join("a/out"), "y").expect("a file");
        let mut out = Vec::new();
        let mut bundle = Bundle::new(&mut out);
        let select = |path: &Path, _: bool| match path.to_str() {
            Some("a") => Choice::Enter,
            Some("a/out") => Choice::Skip,
            _ => Choice::Take,
        };
        bundle.directory(open_root(&dir).expect("opens"), "context/", &select).expect("packs");
        bundle.file("Dockerfile", b"FROM scratch").expect("packs");
        bundle.finish().expect("ends");
        fs::remove_dir_all(&dir).expect("cleans up");
        let mut archive = tar::Archive::new(&out[..]);
        let names = archive.entries().expect("reads").map(|entry| {
            let entry = entry.expect("an entry");
            (entry.path().expect("a path").display().to_string(), entry.size())
        });
        let expected = [("context/", 0), ("context/a/", 0), ("context/a/b/", 0), ("context/a/b/in", 1), ("Dockerfile", 12)];
        assert_eq!(names.collect::<Vec<_>>(), expected.map(|(name, size)| (name.to_owned(), size)));
    }
}
