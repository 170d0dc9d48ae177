//! The writable layer of a container: the files that differ from its image.
//!
//! Docker's storage drivers keep layers in different forms, and its API returns none of them. While a container runs, and for
//! drivers other than `overlay2`, the layer is therefore put together from the list of changed paths and an export of the whole
//! file system. Otherwise [`Own`] reads its directory, which has the same form in Skep.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, PipeWriter, Read, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use serde_json::Value;
use skep_archive::TreeChangeKind;
use tar::{Archive, Builder, Entry, EntryType, Header};

use super::inventory::text;
use super::tree::{self, DirectoryContent, FileProperties, FileTree, NodeDigest};

/// Kind of a deleted file in the list of changes.
const DELETED: u64 = 2;
/// Kind of a changed file.
const MODIFIED: u64 = 0;
/// Kind of a new file.
const ADDED: u64 = 1;
/// Prefix of the names that mark deleted files in a layer.
const WHITEOUT: &[u8] = b".wh.";
const XATTR: &str = "SCHILY.xattr.";

/// Paths of a writable layer, relative to the root.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LayerChanges {
    /// New and changed files. The value is true for directories that may differ only in their time.
    present: BTreeMap<PathBuf, bool>,
    deleted: BTreeSet<PathBuf>,
}

impl LayerChanges {
    /// Reads the response to `/containers/ID/changes`.
    pub(super) fn read(changes: &Value, container: &Value) -> Self {
        let changes = changes.as_array().into_iter().flatten();
        Self::new(changes.map(|change| (PathBuf::from(text(&change["Path"])), change["Kind"].as_u64())), container)
    }

    /// Paths below the container's mounts are omitted.
    fn new(changes: impl Iterator<Item = (PathBuf, Option<u64>)>, container: &Value) -> Self {
        let relative = |path: &str| PathBuf::from(path.trim_start_matches('/'));
        let tmpfs = container["HostConfig"]["Tmpfs"].as_object().into_iter().flatten().map(|(path, _)| path.as_str());
        let mounts = container["Mounts"].as_array().into_iter().flatten().map(|mount| text(&mount["Destination"]));
        let mounts: Vec<PathBuf> = mounts.chain(tmpfs).map(relative).collect();
        let mut out = Self::default();
        for (path, kind) in changes {
            let path = path.strip_prefix("/").unwrap_or(&path).to_owned();
            if mounts.iter().any(|mount| path.starts_with(mount)) {
                continue;
            }
            if kind == Some(DELETED) {
                out.deleted.insert(path);
            } else {
                // The parent of a mount exists in both engines, but each lists it only after the container has started.
                let is_parent = mounts.iter().any(|mount| mount.starts_with(&path));
                out.present.insert(path, kind == Some(MODIFIED) || is_parent);
            }
        }
        out.add_parents();
        out
    }

    /// Adds the directories above the changes, which a layer contains with their owner and mode.
    fn add_parents(&mut self) {
        let parents: BTreeSet<PathBuf> = self
            .present
            .keys()
            .chain(&self.deleted)
            .flat_map(|path| path.ancestors().skip(1))
            .filter(|parent| !parent.as_os_str().is_empty())
            .map(Path::to_owned)
            .collect();
        for parent in parents {
            self.present.entry(parent).or_insert(true);
        }
    }

    /// Returns the entry of a path. Docker replaces each byte of a name that is not UTF-8.
    fn find(&self, path: &Path) -> Option<&bool> {
        let replaced = || {
            let chunks = path.as_os_str().as_bytes().utf8_chunks();
            let chunks = chunks.map(|chunk| format!("{}{}", chunk.valid(), "\u{FFFD}".repeat(chunk.invalid().len())));
            PathBuf::from(chunks.collect::<String>())
        };
        self.present.get(path).or_else(|| self.present.get(&replaced()))
    }

    /// True if the container's files are those of its image.
    pub(super) fn is_empty(&self) -> bool {
        self.present.is_empty() && self.deleted.is_empty()
    }
}

/// The files of a writable layer.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct WritableLayer {
    /// New, changed and deleted files.
    files: FileTree,
    /// Directories that may be the same as in the image.
    parents: FileTree,
    /// Unchanged files to which the layer has hard links. The layer is complete only if it contains them.
    linked: BTreeSet<PathBuf>,
}

impl WritableLayer {
    /// Adds the files to the changes without which the layer would be incomplete. Returns true if there are any.
    pub(super) fn complete(&self, changes: &mut LayerChanges) -> bool {
        changes.present.extend(self.linked.iter().map(|path| (path.clone(), false)));
        changes.add_parents();
        !self.linked.is_empty()
    }

    /// Describes the first difference, or returns `None` if the layers are equal.
    pub(super) fn compare(docker: &Self, skep: &Self) -> Option<String> {
        let common = |one: &FileTree, other: &FileTree| -> FileTree {
            one.iter().filter(|(path, _)| other.contains_key(*path)).map(|(path, node)| (path.clone(), node.clone())).collect()
        };
        let parents = tree::compare(&common(&docker.parents, &skep.parents), &common(&skep.parents, &docker.parents));
        tree::compare(&docker.files, &skep.files).or(parents)
    }
}

/// The directories of a container's file system.
#[derive(Debug, Clone)]
pub(super) struct Own {
    /// The writable layer, in the form of overlayfs.
    pub(super) upper: PathBuf,
    /// The layers below, top first.
    lower: Vec<PathBuf>,
    /// The container in the format of `inspect`.
    container: Value,
}

impl Own {
    /// Returns the directories of a container, or `None` if its storage driver has no such directories.
    pub(super) fn of(container: &Value) -> Option<Self> {
        let data = &container["GraphDriver"]["Data"];
        let upper = PathBuf::from(text(&data["UpperDir"]));
        let lower = text(&data["LowerDir"]).split(':').map(PathBuf::from).collect();
        upper.is_dir().then(|| Self { upper, lower, container: container.clone() })
    }

    /// Lists the paths, with the exact bytes of their names, which the API does not return.
    pub(super) fn changes(&self) -> io::Result<LayerChanges> {
        let found = skep_archive::changes(&self.upper, &self.lower)?.into_iter().map(|change| {
            let kind = match change.kind {
                TreeChangeKind::Modified => MODIFIED,
                TreeChangeKind::Added => ADDED,
                TreeChangeKind::Deleted => DELETED,
            };
            (change.path, Some(kind))
        });
        Ok(LayerChanges::new(found, &self.container))
    }

    /// Reads the properties of the files.
    pub(super) fn read(&self) -> io::Result<WritableLayer> {
        let changes = self.changes()?;
        let mut layer = WritableLayer::default();
        for (path, node) in tree::read(&self.upper, DirectoryContent::Layer)? {
            match changes.present.get(&path) {
                Some(true) if node.kind == 'd' => drop(layer.parents.insert(path, node)),
                // Sockets are useless without the process that listens.
                Some(_) if node.kind != 's' => drop(layer.files.insert(path, node)),
                _ => {}
            }
        }
        layer.files.extend(changes.deleted.into_iter().map(|path| (path, FileProperties::deleted())));
        Ok(layer)
    }
}

/// Reads the changed files from an export of the container's file system. Writes them to `out` as an archive in the
/// format of image layers.
///
/// # Errors
/// The archive is damaged, or `out` cannot be written.
pub(super) fn extract(export: impl Read, changes: &LayerChanges, out: impl Write) -> io::Result<WritableLayer> {
    let (mut archive, mut out) = (Archive::new(export), Builder::new(out));
    let mut layer = WritableLayer::default();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path: PathBuf = entry.path()?.components().filter(|part| matches!(part, std::path::Component::Normal(_))).collect();
        let Some(is_parent) = changes.find(&path) else { continue };
        let Some(node) = copy(&mut entry, &path, &mut layer, &mut out).map_err(|e| tree::at(&path, e))? else { continue };
        let list = if *is_parent && node.kind == 'd' { &mut layer.parents } else { &mut layer.files };
        list.insert(path, node);
    }
    for path in &changes.deleted {
        let name = [WHITEOUT, path.file_name().unwrap_or_default().as_bytes()].concat();
        let marker = path.with_file_name(OsString::from_vec(name));
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::Regular);
        header.set_size(0);
        append(&mut out, header, &marker, None, &BTreeMap::new(), io::empty())?;
        layer.files.insert(path.clone(), FileProperties::deleted());
    }
    out.into_inner()?.flush()?;
    // Read the rest of the stream, so that its writer does not fail.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    Ok(layer)
}

/// Copies an entry to the archive of the layer and returns its properties. Skips a hard link whose first name is not in
/// the layer.
fn copy(
    entry: &mut Entry<'_, impl Read>,
    path: &Path,
    layer: &mut WritableLayer,
    out: &mut Builder<impl Write>,
) -> io::Result<Option<FileProperties>> {
    let mut records = BTreeMap::new();
    for record in entry.pax_extensions()?.into_iter().flatten() {
        let record = record?;
        // These are written again below, or follow from the header.
        if let Ok(key) = record.key()
            && !matches!(key, "path" | "linkpath" | "size")
        {
            records.insert(key.to_owned(), record.value_bytes().to_vec());
        }
    }
    let xattrs = records.iter().filter_map(|(key, value)| Some((key.strip_prefix(XATTR)?.as_bytes().to_vec(), value.clone())));
    let xattrs = xattrs.collect();
    let mut header = entry.header().clone();
    let link = entry.link_name_bytes().map(|name| name.into_owned());
    let owner = |id: io::Result<u64>| Ok::<_, io::Error>(u32::try_from(id?).unwrap_or(u32::MAX));
    let mut node = FileProperties {
        kind: '-',
        mode: header.mode()? & 0o7777,
        owner: (owner(header.uid())?, owner(header.gid())?),
        size: entry.size(),
        digest: [0; 32],
    };
    let mut digest = NodeDigest::new();
    node.kind = match header.entry_type() {
        EntryType::Directory => 'd',
        EntryType::Symlink => 'l',
        EntryType::Fifo => 'p',
        EntryType::Char => 'c',
        EntryType::Block => 'b',
        EntryType::Link => {
            let first: PathBuf = link.as_deref().map(|name| OsString::from_vec(name.to_vec()).into()).unwrap_or_default();
            let Some(target) = layer.files.get(&first).cloned() else {
                layer.linked.insert(first);
                return Ok(None);
            };
            append(out, header, path, link.as_deref(), &records, io::empty())?;
            return Ok(Some(target));
        }
        _ => {
            header.set_size(entry.size());
            let mut content = Hashed { inner: entry, digest };
            append(out, header, path, None, &records, &mut content)?;
            node.digest = content.digest.finish(&xattrs);
            return Ok(Some(node));
        }
    };
    match node.kind {
        'l' => digest.value(link.as_deref().unwrap_or_default()),
        'c' | 'b' => {
            let number = |part: io::Result<Option<u32>>| part.map(Option::unwrap_or_default);
            digest.value(&[number(header.device_major())?, number(header.device_minor())?].map(u32::to_le_bytes).concat());
        }
        _ => {}
    }
    node.digest = digest.finish(&xattrs);
    append(out, header, path, link.as_deref(), &records, io::empty())?;
    Ok(Some(node))
}

/// Appends an entry. Names of any length and encoding are stored in records before the header.
fn append(
    out: &mut Builder<impl Write>,
    mut header: Header,
    path: &Path,
    link: Option<&[u8]>,
    records: &BTreeMap<String, Vec<u8>>,
    content: impl Read,
) -> io::Result<()> {
    let names = [("path", Some(path.as_os_str().as_bytes())), ("linkpath", link)];
    let names = names.into_iter().filter_map(|(key, name)| Some((key, name?)));
    out.append_pax_extensions(names.chain(records.iter().map(|(key, value)| (key.as_str(), value.as_slice()))))?;
    header.set_cksum();
    out.append(&header, content)
}

/// A reader that computes the digest of the content.
struct Hashed<R> {
    inner: R,
    digest: NodeDigest,
}

impl<R: Read> Read for Hashed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.digest.value(&buffer[..length]);
        Ok(length)
    }
}

/// Receives the archive of a layer.
pub(super) enum LayerSink {
    /// The archive is only compared.
    Nothing,
    /// Another thread unpacks the archive.
    Pipe(PipeWriter),
}

impl Write for LayerSink {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        match self {
            Self::Nothing => Ok(data.len()),
            Self::Pipe(pipe) => pipe.write(data),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
