//! Images of a stopped Docker with the storage driver `overlay2`.
//!
//! Docker keeps the files of a layer unpacked, and next to them all other data of the layer's archive. Together, they reproduce
//! the archive byte for byte. The image therefore has the same ID in Skep.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustix::fs::OFlags;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tar::Header;

use super::super::inventory::text;
use super::super::tree::at;
use super::{names, read_json};

/// Size of a block in an archive.
const BLOCK: u64 = 512;
/// Polynomial of CRC-64/ISO, with the lowest bit first.
const POLYNOMIAL: u64 = 0xD800_0000_0000_0000;
/// Type of a part that stands for the content of a file. The others contain headers.
const CONTENT: u8 = 1;
/// Bytes that are copied at once.
const PIECE: usize = 256 << 10;

/// Part of a layer's archive.
#[derive(Deserialize)]
struct ArchivePart {
    #[serde(rename = "type")]
    kind: u8,
    /// Name of the file, or its bytes if they are not UTF-8.
    #[serde(default)]
    name: String,
    #[serde(default)]
    name_raw: Option<String>,
    #[serde(default)]
    size: u64,
    /// Headers and padding, or the checksum of the file's content.
    payload: Option<String>,
}

impl ArchivePart {
    fn payload(&self) -> io::Result<Vec<u8>> {
        STANDARD.decode(self.payload.as_deref().unwrap_or_default()).map_err(io::Error::other)
    }

    fn path(&self) -> io::Result<PathBuf> {
        let raw = self.name_raw.as_ref().map(|name| STANDARD.decode(name)).transpose().map_err(io::Error::other)?;
        Ok(std::ffi::OsStr::from_bytes(raw.as_deref().unwrap_or(self.name.as_bytes())).into())
    }
}

/// Computes the checksum that reveals damaged files.
struct Checksum {
    table: [u64; 256],
    sum: u64,
}

impl Checksum {
    fn new() -> Self {
        let entry =
            |byte: usize| (0..8).fold(byte as u64, |sum, _| if sum & 1 == 1 { (sum >> 1) ^ POLYNOMIAL } else { sum >> 1 });
        Self { table: std::array::from_fn(entry), sum: !0 }
    }

    fn add(&mut self, data: &[u8]) {
        for byte in data {
            let index = self.sum.to_le_bytes()[0] ^ byte;
            self.sum = self.table[usize::from(index)] ^ (self.sum >> 8);
        }
    }

    /// Returns the checksum and starts a new one.
    fn take(&mut self) -> [u8; 8] {
        (!std::mem::replace(&mut self.sum, !0)).to_be_bytes()
    }
}

/// A layer of an image.
struct StoppedLayer {
    /// Digest of its archive.
    digest: String,
    files: PathBuf,
    /// Compressed list of [`ArchivePart`].
    parts: PathBuf,
}

impl StoppedLayer {
    fn parts(&self) -> io::Result<impl Iterator<Item = io::Result<ArchivePart>>> {
        let list = BufReader::new(skep_archive::decompress(File::open(&self.parts)?)?);
        Ok(list.split(b'\n').map(|line| Ok(serde_json::from_slice(&line?)?)))
    }

    /// Returns the size of the archive.
    fn size(&self) -> io::Result<u64> {
        self.parts()?.try_fold(0, |size, part| {
            let part = part?;
            Ok(size + if part.kind == CONTENT { part.size } else { part.payload()?.len() as u64 })
        })
    }

    fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let root = skep_archive::open_root(&self.files)?;
        let (mut checksum, mut piece) = (Checksum::new(), vec![0; PIECE]);
        for part in self.parts()? {
            let part = part?;
            if part.kind != CONTENT {
                out.write_all(&part.payload()?)?;
            } else if part.size > 0 {
                let path = part.path()?;
                let damaged = |why: String| {
                    io::Error::new(io::ErrorKind::InvalidData, format!("{}: {why}", self.files.join(&path).display()))
                };
                let file = open(&root, &path).map_err(|e| damaged(e.to_string()))?;
                let mut content = file.take(part.size);
                loop {
                    let length = content.read(&mut piece).map_err(|e| damaged(e.to_string()))?;
                    if length == 0 {
                        break;
                    }
                    checksum.add(&piece[..length]);
                    out.write_all(&piece[..length])?;
                }
                if content.limit() > 0 || checksum.take().as_slice() != part.payload()?.as_slice() {
                    return Err(damaged("its content has changed since Docker stored it".to_owned()));
                }
            }
        }
        Ok(())
    }
}

fn open(root: &OwnedFd, path: &Path) -> io::Result<File> {
    Ok(skep_archive::open_in(root, path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW)?.into())
}

/// Returns the digest without its algorithm.
fn hex(digest: &str) -> &str {
    digest.trim_start_matches("sha256:")
}

/// The images below `image/overlay2`.
pub(super) struct StoppedImages {
    /// Docker's data.
    pub(super) root: PathBuf,
}

impl StoppedImages {
    fn store(&self) -> PathBuf {
        self.root.join("image/overlay2")
    }

    fn config(&self, id: &str) -> PathBuf {
        self.store().join("imagedb/content/sha256").join(hex(id))
    }

    /// Lists the images in the format of `/images/json`: all images with tags, and those without tags that are not the parent
    /// of another image.
    pub(super) fn list(&self) -> io::Result<Vec<Value>> {
        let mut tags: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let known = read_json(&self.store().join("repositories.json"))?;
        let repositories = known["Repositories"].as_object().into_iter().flatten();
        let known = repositories.filter_map(|(_, known)| known.as_object()).flatten();
        for (name, id) in known.filter(|(name, _)| !name.contains('@')) {
            tags.entry(text(id).to_owned()).or_default().push(name.clone());
        }
        let (mut ids, mut parents) = (BTreeSet::new(), BTreeSet::new());
        for name in names(&self.store().join("imagedb/content/sha256"))? {
            let parent = self.store().join("imagedb/metadata/sha256").join(&name).join("parent");
            parents.extend(std::fs::read_to_string(parent));
            ids.insert(format!("sha256:{name}"));
        }
        // Also list tags whose image is missing, so that they are reported.
        ids.retain(|id| !parents.contains(id));
        ids.extend(tags.keys().cloned());
        Ok(ids.into_iter().map(|id| json!({"RepoTags": tags.remove(&id).unwrap_or_default(), "Id": id})).collect())
    }

    /// Returns the layers of an image, lowest first.
    fn layers(&self, id: &str) -> io::Result<Vec<StoppedLayer>> {
        let config = read_json(&self.config(id))?;
        let mut chain = String::new();
        let layer = |digest: &Value| -> io::Result<StoppedLayer> {
            let digest = text(digest).to_owned();
            chain = match chain.as_str() {
                "" => digest.clone(),
                below => format!("sha256:{}", hex_digest(format!("{below} {digest}").as_bytes())),
            };
            let entry = self.store().join("layerdb/sha256").join(hex(&chain));
            let cache = entry.join("cache-id");
            let cache = std::fs::read_to_string(&cache).map_err(|e| at(&cache, e))?;
            let files = self.root.join("overlay2").join(cache).join("diff");
            let parts = entry.join("tar-split.json.gz");
            for path in [&files, &parts] {
                std::fs::metadata(path).map_err(|e| at(path, e))?;
            }
            Ok(StoppedLayer { digest, files, parts })
        };
        config["rootfs"]["diff_ids"].as_array().into_iter().flatten().map(layer).collect()
    }

    /// Returns the reason why an image cannot be read.
    pub(super) fn problem(&self, id: &str) -> Option<io::Error> {
        let config = self.config(id);
        let is_intact = std::fs::read(&config).map(|content| hex_digest(&content) == hex(id));
        match is_intact {
            Ok(true) => self.layers(id).err(),
            Ok(false) => Some(io::Error::other(format!("{}: its content has changed", config.display()))),
            Err(e) => Some(at(&config, e)),
        }
    }

    /// Writes images with their tags in the format of `docker save`.
    pub(super) fn save(&self, images: &[(String, Vec<String>)], out: &mut impl Write) -> io::Result<()> {
        let (mut manifest, mut written) = (Vec::new(), BTreeSet::new());
        for (id, tags) in images {
            let layers = self.layers(id)?;
            for layer in &layers {
                if written.insert(layer.digest.clone()) {
                    let size = layer.size().map_err(|e| at(&layer.parts, e))?;
                    entry(out, &blob(&layer.digest), size, |out| layer.write(out))?;
                }
            }
            if written.insert(id.clone()) {
                let config = std::fs::read(self.config(id))?;
                entry(out, &blob(id), config.len() as u64, |out| out.write_all(&config))?;
            }
            let layers: Vec<String> = layers.iter().map(|layer| blob(&layer.digest)).collect();
            manifest.push(json!({"Config": blob(id), "RepoTags": tags, "Layers": layers}));
        }
        let manifest = serde_json::to_vec(&manifest)?;
        entry(out, "manifest.json", manifest.len() as u64, |out| out.write_all(&manifest))?;
        out.write_all(&[0; 2 * BLOCK as usize])?;
        out.flush()
    }
}

fn hex_digest(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
}

/// Returns the name of a file in the archive. Skep skips content that it already has.
fn blob(digest: &str) -> String {
    format!("blobs/sha256/{}", hex(digest))
}

/// Writes an entry of the archive.
fn entry<W: Write>(out: &mut W, name: &str, size: u64, write: impl FnOnce(&mut W) -> io::Result<()>) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_path(name)?;
    header.set_size(size);
    header.set_mode(0o644);
    header.set_cksum();
    out.write_all(header.as_bytes())?;
    write(out)?;
    let padding = size.next_multiple_of(BLOCK) - size;
    io::copy(&mut io::repeat(0).take(padding), out).map(drop)
}
