//! Packs files of this computer as an image, in which the nodes pass them on like any build.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde_json::json;
use sha2::{Digest as _, Sha256};
use skep_archive::local::{Attributes, with_slashes};
use skep_types::directory::is_placeholder;
use tar::{Builder, EntryType, Header};

use super::production::LiveFiles;
use crate::commands::protect::key::is_key_file;
use crate::output::warn;

/// Max bytes of one image. It is packed in memory, and each node of the service gets a copy.
const MAX_BYTES: u64 = 100_000_000;
/// Size of a file's header in the archive.
const HEADER_BYTES: u64 = 512;
/// Bytes of the digest of one path. It only shows people which path has changed.
const PART_BYTES: usize = 6;

/// A path of this computer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LocalPath {
    Missing,
    File,
    Directory,
    /// It is too large to be sent, or contains sockets.
    Immovable,
}

/// Finds out whether a path can be sent, without reading its files. Packing reports those that cannot be read.
pub(super) fn examine(path: &Path) -> LocalPath {
    let Ok(root) = fs::canonicalize(path) else {
        return if path.try_exists().is_ok() { LocalPath::Missing } else { LocalPath::Directory };
    };
    let mut bytes = 0;
    let mut open = vec![root];
    while let Some(path) = open.pop() {
        let Ok(meta) = fs::symlink_metadata(&path) else { continue };
        bytes += HEADER_BYTES + if meta.is_file() { meta.len() } else { 0 };
        if bytes > MAX_BYTES || !(meta.is_file() || meta.is_dir() || meta.is_symlink()) {
            return LocalPath::Immovable;
        }
        if meta.is_dir() {
            open.extend(fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path()));
        }
    }
    if path.is_file() { LocalPath::File } else { LocalPath::Directory }
}

/// An image with one layer.
#[derive(Debug)]
pub(super) struct PackedFiles {
    /// Digest of names, modes and contents. Times and owners differ between checkouts of the same files.
    pub(super) digest: String,
    /// A short digest of each path that was added, which does not depend on the other paths.
    pub(super) parts: Vec<String>,
    /// A short digest of the names and contents of the files alone, which no umask changes. `None` if there are only placeholders.
    pub(super) fingerprint: Option<String>,
    /// Number of files and directories.
    pub(super) entries: usize,
    /// ID of the image.
    pub(super) id: String,
    config: String,
    /// The files as a tar archive.
    pub(super) layer: Vec<u8>,
}

/// Collects the files of an image.
pub(super) struct Packer {
    layer: Builder<Vec<u8>>,
    content: Sha256,
    parts: Vec<Sha256>,
    fingerprint: Option<Sha256>,
    entries: usize,
    bytes: u64,
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    let cause = if error.raw_os_error().is_some() { crate::output::human::cause(error) } else { error.to_string() };
    io::Error::other(format!("{}: {cause}", path.display()))
}

impl Packer {
    pub(super) fn new() -> Self {
        Self {
            layer: Builder::new(Vec::new()),
            content: Sha256::new(),
            parts: Vec::new(),
            fingerprint: None,
            entries: 0,
            bytes: 0,
        }
    }

    /// Adds a file, or a directory with all that it contains except `live` files. Like a bind mount, this follows a symlink only at
    /// `source` itself.
    pub(super) fn add(&mut self, source: &Path, name: &Path, live: &LiveFiles) -> io::Result<()> {
        self.parts.push(Sha256::new());
        let mut open = vec![(fs::canonicalize(source).map_err(|e| with_path(source, &e))?, name.to_owned())];
        while let Some((path, name)) = open.pop() {
            let mut children = self.entry(&path, &name).map_err(|e| with_path(&path, &e))?;
            children.retain(|child| !is_key_file(&path.join(child)));
            children.retain(|child| !live.contains(&path.join(child)));
            children.sort_by(|a, b| b.cmp(a));
            open.extend(children.into_iter().map(|child| (path.join(&child), name.join(&child))));
        }
        Ok(())
    }

    /// Adds an empty directory, as Docker creates it for a missing source.
    pub(super) fn add_directory(&mut self, name: &Path) -> io::Result<()> {
        self.append(header(EntryType::Directory, 0o755), name, &[])
    }

    /// Adds one entry, and returns the names within it.
    fn entry(&mut self, path: &Path, name: &Path) -> io::Result<Vec<PathBuf>> {
        if is_key_file(path) {
            return Err(io::Error::other("the key of all backups is never sent: if the service needs it, use a secret"));
        }
        let meta = fs::symlink_metadata(path)?;
        self.bytes += HEADER_BYTES + if meta.is_file() { meta.len() } else { 0 };
        if self.bytes > MAX_BYTES {
            return Err(io::Error::other(format!("the files have more than {} MB", MAX_BYTES / 1_000_000)));
        }
        let attributes = Attributes::of(path, &meta)?;
        let of = |kind| {
            let mut header = header(kind, attributes.mode);
            header.set_uid(attributes.uid.into());
            header.set_gid(attributes.gid.into());
            header.set_mtime(attributes.mtime);
            header
        };
        if meta.is_dir() {
            self.append(of(EntryType::Directory), name, &[])?;
            return fs::read_dir(path)?.map(|entry| Ok(entry?.file_name().into())).collect();
        }
        if meta.is_file() {
            let content = fs::read(path)?;
            // Git for Windows converts line ends at a checkout, and Linux then looks for an interpreter such as `sh\r`.
            if cfg!(windows) && is_script_with_crlf(&content) {
                let remedy = "save it with LF, and give it eol=lf in .gitattributes";
                warn(&format!("WARNING: the script {} has CRLF line ends, so Linux cannot run it: {remedy}", path.display()));
            }
            self.append(of(EntryType::Regular), name, &content)?;
        } else if meta.is_symlink() {
            let (mut header, target) = (of(EntryType::Symlink), fs::read_link(path)?);
            let target = with_slashes(&target);
            self.identify(&header, name, target.as_os_str().as_encoded_bytes())?;
            self.layer.append_link(&mut header, name, target)?;
        } else {
            return Err(io::Error::other("sockets, pipes and devices cannot be sent"));
        }
        Ok(Vec::new())
    }

    fn append(&mut self, mut header: Header, name: &Path, content: &[u8]) -> io::Result<()> {
        self.identify(&header, name, content)?;
        header.set_size(content.len() as u64);
        self.layer.append_data(&mut header, name, content)
    }

    fn identify(&mut self, header: &Header, name: &Path, content: &[u8]) -> io::Result<()> {
        let attributes = format!("\0{} {} {}\0", header.entry_type().as_byte(), header.mode()?, content.len());
        let update = |digest: &mut Sha256, name: &Path| {
            digest.update(with_slashes(name).as_os_str().as_encoded_bytes());
            digest.update(&attributes);
            digest.update(content);
        };
        update(&mut self.content, name);
        self.entries += 1;
        if !header.entry_type().is_dir() && !name.file_name().is_some_and(|name| is_placeholder(name.as_encoded_bytes())) {
            let fingerprint = self.fingerprint.get_or_insert_default();
            fingerprint.update(with_slashes(name).as_os_str().as_encoded_bytes());
            fingerprint.update(format!("\0{}\0", content.len()));
            fingerprint.update(content);
        }
        if let Some(part) = self.parts.last_mut() {
            // The first component is the position of the path among the others.
            update(part, &name.iter().skip(1).collect::<PathBuf>());
        }
        Ok(())
    }

    pub(super) fn finish(self) -> io::Result<PackedFiles> {
        let layer = self.layer.into_inner()?;
        let digest = |bytes: &[u8]| format!("sha256:{}", hex::encode(Sha256::digest(bytes)));
        // The image is only mounted, so it fits every architecture.
        let rootfs = json!({"type": "layers", "diff_ids": [digest(&layer)]});
        let config = json!({"architecture": "amd64", "os": "linux", "config": {}, "rootfs": rootfs}).to_string();
        let short = |part: Sha256| hex::encode(&part.finalize()[..PART_BYTES]);
        Ok(PackedFiles {
            digest: hex::encode(self.content.finalize()),
            parts: self.parts.into_iter().map(short).collect(),
            fingerprint: self.fingerprint.map(short),
            entries: self.entries,
            id: digest(config.as_bytes()),
            config,
            layer,
        })
    }
}

fn is_script_with_crlf(content: &[u8]) -> bool {
    content.starts_with(b"#!") && content.split(|byte| *byte == b'\n').next().is_some_and(|line| line.ends_with(b"\r"))
}

fn header(kind: EntryType, mode: u32) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(0);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

impl PackedFiles {
    /// Returns the archive for `image load`.
    pub(super) fn archive(&self, tag: &str) -> io::Result<Vec<u8>> {
        let manifest = json!([{"Config": "config.json", "RepoTags": [tag], "Layers": ["layer.tar"]}]).to_string();
        let mut archive = Builder::new(Vec::new());
        for (name, content) in
            [("manifest.json", manifest.as_bytes()), ("config.json", self.config.as_bytes()), ("layer.tar", &self.layer)]
        {
            let mut header = header(EntryType::Regular, 0o644);
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, name, content)?;
        }
        archive.into_inner()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};
    use std::time::SystemTime;

    use super::*;

    fn packed(path: &Path) -> io::Result<PackedFiles> {
        let mut packer = Packer::new();
        packer.add(path, Path::new("0"), &LiveFiles::default())?;
        packer.finish()
    }

    #[test]
    fn digest_follows_names_modes_and_contents_but_not_times() {
        let dir = tempfile::tempdir().unwrap();
        let (file, digest) = (dir.path().join("a"), || packed(dir.path()).unwrap().digest);
        fs::write(&file, "1").unwrap();
        let mut seen = vec![digest()];
        fs::File::options().write(true).open(&file).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(digest(), seen[0]);
        let changes: [&dyn Fn() -> io::Result<()>; 4] = [
            &|| fs::write(&file, "2"),
            &|| fs::set_permissions(&file, fs::Permissions::from_mode(0o700)),
            &|| symlink("/etc/passwd", dir.path().join("link")),
            &|| fs::rename(&file, dir.path().join("b")),
        ];
        for change in changes {
            change().unwrap();
            assert!(!seen.contains(&digest()));
            seen.push(digest());
        }
    }

    #[test]
    fn digest_of_a_path_does_not_depend_on_the_others() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second] = ["a", "b"].map(|name| dir.path().join(name));
        fs::write(&first, "1").unwrap();
        fs::write(&second, "2").unwrap();
        let mut both = Packer::new();
        both.add(&first, Path::new("0"), &LiveFiles::default()).unwrap();
        both.add(&second, Path::new("1"), &LiveFiles::default()).unwrap();
        let parts = both.finish().unwrap().parts;
        assert_ne!(parts[0], parts[1]);
        assert_eq!(parts[1..], packed(&second).unwrap().parts);
    }

    #[test]
    fn key_of_the_backups_is_never_sent() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("tls.key"), "0123456789abcdef0123456789abcdef").unwrap();
        let without = packed(dir.path()).unwrap().digest;
        let key = dir.path().join("prod.key");
        fs::write(&key, crate::commands::protect::key::SAMPLE).unwrap();
        assert_eq!(packed(dir.path()).unwrap().digest, without);
        assert!(packed(&key).is_err() && packed(&dir.path().join("tls.key")).is_ok());
    }

    #[test]
    fn fingerprint_follows_contents_but_neither_modes_nor_placeholders() {
        let dir = tempfile::tempdir().unwrap();
        let (file, fingerprint) = (dir.path().join("a"), || packed(dir.path()).unwrap().fingerprint);
        fs::write(dir.path().join(".gitkeep"), "").unwrap();
        assert_eq!(fingerprint(), None);
        fs::write(&file, "1").unwrap();
        let first = fingerprint();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o660)).unwrap();
        assert_eq!(fingerprint(), first);
        fs::write(&file, "2").unwrap();
        assert!(first.is_some() && fingerprint() != first);
    }

    #[test]
    fn missing_and_large_files_are_named() {
        let dir = tempfile::tempdir().unwrap();
        assert!(packed(&dir.path().join("none")).unwrap_err().to_string().ends_with("none: no such file or directory"));
        fs::File::create(dir.path().join("large")).unwrap().set_len(MAX_BYTES).unwrap();
        assert!(packed(dir.path()).unwrap_err().to_string().ends_with("large: the files have more than 100 MB"));
    }
}
