//! `docker load` and `docker save`: image archives in Docker's format and as OCI layouts.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use skep_archive::{ArchiveReader, Compression, decompress};
use skep_dockerfile::{Platform, or_default};
use skep_engine_api::TransferPool;
use skep_types::host::Progress;
use skep_types::reference::{Reference, valid_digest};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::mpsc;

use crate::collect::Lease;
use crate::config::{
    DOCKER_CONFIG, DOCKER_LAYER, DOCKER_LAYER_GZIP, DOCKER_LAYER_ZSTD, DOCKER_MANIFEST, Descriptor, ImageConfig, ImageManifest,
    Index,
};
use crate::error::{ImageError, Result};
use crate::intake::{Intake, ReceivedBlob};
use crate::layers::read_bounded;
use crate::layout::is_selected;
use crate::store::ImageStore;

/// Max memory in bytes for the list of an archive's files: enough for about 100,000 files, or a thousand images.
const MAX_LISTED: usize = 32 << 20;
/// Memory in bytes that each entry of the list takes besides its names.
const ENTRY: usize = 256;
/// Max size in bytes of a JSON document in an archive. Registries do not accept larger ones, and the parsed values can take
/// twenty times the memory.
const MAX_DOCUMENT: u64 = 4 << 20;
/// Max number of layers that are hashed and unpacked while the next one arrives: enough to keep the processors of usual hosts
/// busy. Each takes a few megabytes of memory.
const MAX_ARRIVING: usize = 4;
/// Size in bytes of the header of a tar archive.
const HEADER: u64 = 512;

/// Entry of Docker's `manifest.json`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct SavedImage {
    pub(crate) config: String,
    #[serde(default)]
    pub(crate) repo_tags: Option<Vec<String>>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) layers: Vec<String>,
}

/// Files of an archive: digest and size by path.
struct Contents(BTreeMap<String, (String, u64)>);

impl Contents {
    fn get(&self, path: &str) -> Result<&(String, u64)> {
        let missing = || ImageError::invalid("archive", format!("{path} is missing"));
        self.0.get(&normal(Path::new(path)).unwrap_or_default()).ok_or_else(missing)
    }
}

/// Adapts an asynchronous stream for a thread that may block.
pub(crate) struct Blocking {
    runtime: tokio::runtime::Handle,
    inner: Pin<Box<dyn AsyncRead + Send>>,
    /// Error that followed the bytes of the last call.
    failed: Option<io::Error>,
}

impl Blocking {
    /// Must be called in the runtime of the stream.
    pub(crate) fn new(inner: Pin<Box<dyn AsyncRead + Send>>) -> Self {
        Self { runtime: tokio::runtime::Handle::current(), inner, failed: None }
    }
}

impl Read for Blocking {
    /// Waits for the first bytes, and returns all that are available: the change to the runtime is slow.
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let Self { runtime, inner, failed } = self;
        if let Some(error) = failed.take() {
            return Err(error);
        }
        let mut buf = ReadBuf::new(buf);
        runtime.block_on(std::future::poll_fn(|cx| {
            while buf.remaining() > 0 {
                let before = buf.filled().len();
                match inner.as_mut().poll_read(cx, &mut buf) {
                    Poll::Ready(Ok(())) if buf.filled().len() > before => {}
                    Poll::Pending if before > 0 => break,
                    Poll::Ready(Err(error)) if before > 0 => {
                        *failed = Some(error);
                        break;
                    }
                    other => return other,
                }
            }
            Poll::Ready(Ok(()))
        }))?;
        Ok(buf.filled().len())
    }
}

impl ImageStore {
    /// Loads images from an archive of `docker save` or from an OCI layout, compressed or not. Returns the names of the
    /// images; images without a name are returned by ID. With platforms, images for others are left out.
    ///
    /// # Errors
    /// The archive has neither format, its content does not match its own description, or it has no image for the platforms.
    pub fn load<'a>(
        self: &'a Arc<Self>,
        archive: Pin<Box<dyn AsyncRead + Send>>,
        platforms: Vec<Platform>,
        progress: &'a mpsc::Sender<Progress>,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let (store, archive) = (self.clone(), Blocking::new(archive));
            let loaded = TransferPool::ImageIn.spawn(move || store.load_for(archive, &platforms)).await;
            let names = loaded.map_err(|e| ImageError::io("load", "archive", io::Error::other(e)))??;
            for name in &names {
                let what = if name.starts_with("sha256:") { "Loaded image ID: " } else { "Loaded image: " };
                let step = Progress { stream: Some(format!("{what}{name}\n")), ..Progress::default() };
                // The client may have disconnected.
                let _ = progress.send(step).await;
            }
            Ok(names)
        })
    }

    /// Like [`ImageStore::load`], but reads from a blocking reader.
    ///
    /// # Errors
    /// As for [`ImageStore::load`].
    pub fn load_from(self: &Arc<Self>, archive: impl Read + Send) -> Result<Vec<String>> {
        self.load_for(archive, &[])
    }

    pub(crate) fn load_for(self: &Arc<Self>, archive: impl Read + Send, platforms: &[Platform]) -> Result<Vec<String>> {
        let lease = Arc::new(self.lease());
        let loaded = self.load_all(archive, platforms, &lease);
        // Deletes the files that belong to no image.
        Lease::end_shared(lease);
        loaded
    }

    fn load_all(&self, archive: impl Read + Send, platforms: &[Platform], lease: &Arc<Lease>) -> Result<Vec<String>> {
        let contents = self.store_files(archive, lease)?;
        let has = |path: &str| contents.0.contains_key(path);
        let saved: Vec<SavedImage> =
            if has("manifest.json") { self.parse(&contents, "manifest.json", lease)? } else { Vec::new() };
        let layout: Option<Index> = if has("index.json") { Some(self.parse(&contents, "index.json", lease)?) } else { None };
        let mut names = Vec::new();
        match layout {
            Some(layout) if saved.is_empty() || self.is_complete(&layout, &saved) => {
                for entry in &layout.manifests {
                    names.extend(self.load_entry(entry, platforms, lease)?);
                }
            }
            _ if has("manifest.json") => {
                for entry in &saved {
                    names.extend(self.load_saved(&contents, entry, platforms, lease)?);
                }
            }
            _ => return Err(ImageError::invalid("archive", "neither manifest.json nor index.json is in it")),
        }
        if names.is_empty() && !platforms.is_empty() {
            return Err(ImageError::no_platform(platforms.first()));
        }
        Ok(names)
    }

    /// Stores every file of the archive as a blob.
    fn store_files(&self, mut archive: impl Read + Send, lease: &Arc<Lease>) -> Result<Contents> {
        let failed = |e: io::Error| ImageError::io("read", "archive", e);
        let mut head = Vec::new();
        (&mut archive).take(Compression::MAX_MAGIC).read_to_end(&mut head).map_err(failed)?;
        // Decompressors of these formats take much memory, so no others run beside them.
        let is_heavy = matches!(Compression::of(&head), Compression::Xz | Compression::Zstd);
        let mut archive = ArchiveReader::new(decompress(io::Cursor::new(head).chain(archive)).map_err(failed)?);
        let (mut contents, mut links) = (BTreeMap::new(), Vec::new());
        // Layers are hashed and unpacked while the next ones arrive.
        let mut arriving: VecDeque<(String, Intake)> = VecDeque::new();
        let finish = |contents: &mut BTreeMap<_, _>, (name, intake): (String, Intake)| {
            let ReceivedBlob { digest, size, .. } = intake.finish(declared_digest(&name).as_deref())?;
            contents.insert(name, (digest, size));
            Ok::<_, ImageError>(())
        };
        let (mut is_first, mut listed) = (true, 0);
        loop {
            let entry = match archive.next_entry() {
                Ok(Some(entry)) => entry,
                Ok(None) => break,
                Err(e) if is_first => {
                    return Err(ImageError::invalid("archive", format!("it was not made by 'docker save': {e}")));
                }
                Err(e) => return Err(failed(e)),
            };
            is_first = false;
            listed += entry.path().len() + entry.link().len() + ENTRY;
            if listed > MAX_LISTED {
                return Err(ImageError::invalid("archive", "too many entries"));
            }
            let path = Path::new(OsStr::from_bytes(entry.path()));
            let Some(name) = normal(path) else { continue };
            let kind = entry.kind();
            if kind.is_file() {
                if let Some(digest) = declared_digest(&name) {
                    lease.hold(&digest);
                    if self.blobs.has(&digest) {
                        // The store already has the content, so skip it in the archive.
                        let size = self.blobs.size(&digest);
                        contents.insert(name, (digest, size));
                        continue;
                    }
                }
                let mut head = Vec::new();
                (&mut archive).take(HEADER).read_to_end(&mut head).map_err(failed)?;
                let is_layer = is_archive(&head);
                if arriving.len() >= MAX_ARRIVING
                    && let Some(first) = arriving.pop_front()
                {
                    finish(&mut contents, first)?;
                }
                let intake = Intake::receive(lease, is_layer && !is_heavy, io::Cursor::new(head).chain(&mut archive));
                let arrived = (name, intake?);
                if is_layer { arriving.push_back(arrived) } else { finish(&mut contents, arrived)? }
            } else if kind.is_symlink() || kind.is_hard_link() {
                // A symlink is relative to its own directory, a hard link to the root of the archive.
                let base = path.parent().filter(|_| kind.is_symlink()).unwrap_or(Path::new(""));
                links.extend(normal(&base.join(OsStr::from_bytes(entry.link()))).map(|target| (name, target)));
            }
        }
        for arrived in arriving {
            finish(&mut contents, arrived)?;
        }
        for (name, target) in links {
            if let Some(found) = contents.get(&target).cloned() {
                contents.insert(name, found);
            }
        }
        Ok(Contents(contents))
    }

    fn parse<T: serde::de::DeserializeOwned>(&self, contents: &Contents, path: &str, lease: &Lease) -> Result<T> {
        let (digest, _) = contents.get(path)?;
        self.parse_blob(digest, path, lease)
    }

    /// Reads a document of an image that is not in the index yet.
    pub(crate) fn parse_blob<T: serde::de::DeserializeOwned>(&self, digest: &str, what: &str, lease: &Lease) -> Result<T> {
        lease.hold(digest);
        let bytes = read_bounded(self.blobs.open_blob(digest)?, MAX_DOCUMENT).map_err(|e| ImageError::io("read", what, e))?;
        serde_json::from_slice(&bytes).map_err(|e| ImageError::invalid(what, e))
    }

    /// Adds an image of Docker's format and returns its names, or its ID if it has none.
    fn load_saved(
        &self,
        contents: &Contents,
        saved: &SavedImage,
        platforms: &[Platform],
        lease: &Lease,
    ) -> Result<Vec<String>> {
        let (config, size) = contents.get(&saved.config)?.clone();
        let parsed: ImageConfig = self.parse_blob(&config, &saved.config, lease)?;
        if !is_selected(platforms, &parsed.platform()) {
            return Ok(Vec::new());
        }
        if parsed.rootfs.diff_ids.len() != saved.layers.len() {
            return Err(ImageError::invalid("archive", "configuration and manifest name different layers"));
        }
        let mut layers = Vec::new();
        for (path, diff_id) in saved.layers.iter().zip(&parsed.rootfs.diff_ids) {
            let (digest, size) = contents.get(path)?.clone();
            self.layers.add(&self.blobs, &digest, Some(diff_id), lease)?;
            layers.push(self.describe_layer(digest, size)?);
        }
        let tags = saved.repo_tags.iter().flatten();
        let names: Vec<Reference> = tags.map(|tag| Ok(Reference::parse(tag)?.with_default_tag())).collect::<Result<_>>()?;
        let id = self.finish(&ImageManifest::of(descriptor(DOCKER_CONFIG, config, size), layers), &names, lease)?;
        Ok(if names.is_empty() { vec![id] } else { names.iter().map(Reference::to_string).collect() })
    }

    /// Describes a layer with the media type that follows from its compression.
    pub(crate) fn describe_layer(&self, digest: String, size: u64) -> Result<Descriptor> {
        let media_type = match self.blobs.compression(&digest)? {
            Compression::Gzip => DOCKER_LAYER_GZIP,
            Compression::Zstd => DOCKER_LAYER_ZSTD,
            _ => DOCKER_LAYER,
        };
        Ok(descriptor(media_type, digest, size))
    }

    /// Stores a manifest that Skep created, names the image and returns its ID.
    pub(crate) fn finish(&self, manifest: &ImageManifest, names: &[Reference], lease: &Lease) -> Result<String> {
        let bytes = serde_json::to_vec(manifest).map_err(|e| ImageError::invalid("manifest", e))?;
        let digest = self.blobs.put(&bytes, lease)?;
        self.adopt(manifest, &digest, DOCKER_MANIFEST, names, None)
    }
}

/// Directory of the blobs in an OCI layout.
pub(crate) const BLOBS: &str = "blobs/sha256/";

/// Returns the header of a regular file that every user may read.
pub(crate) fn header(size: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

pub(crate) fn descriptor(media_type: &str, digest: String, size: u64) -> Descriptor {
    Descriptor { media_type: media_type.to_owned(), size, digest, platform: None, annotations: BTreeMap::new() }
}

impl ImageManifest {
    /// Creates a manifest in Docker's format.
    pub(crate) fn of(config: Descriptor, layers: Vec<Descriptor>) -> Self {
        Self { schema_version: 2, media_type: DOCKER_MANIFEST.to_owned(), config, layers }
    }
}

/// Returns the digest that the name of a file in an OCI layout declares.
fn declared_digest(name: &str) -> Option<String> {
    let digest = format!("sha256:{}", name.strip_prefix(BLOBS)?);
    valid_digest(&digest).then_some(digest)
}

/// True if a file that begins with these bytes may be a layer.
fn is_archive(head: &[u8]) -> bool {
    Compression::of(head) != Compression::None || head.get(257..262) == Some(b"ustar")
}

/// Normalises a path inside an archive. Returns `None` if it leads outside.
fn normal(path: &Path) -> Option<String> {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => parts.push(name.to_str()?),
            Component::ParentDir => {
                parts.pop()?;
            }
            _ => {}
        }
    }
    Some(parts.join("/"))
}
