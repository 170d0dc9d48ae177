//! An image of the local engine, as the archive of `docker save` in a temporary file. Docker has no call for a single layer, and writes
//! the list of layers at the end of the archive.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;

use crate::app::Failure;
use crate::client::{Client, query};
use crate::output::human::cause;
use crate::platform;

/// Max size of the manifest and the configuration. Daemons accept no larger ones.
const MAX_DOCUMENT: u64 = 4 << 20;
/// Max number of entries. An image has at most 500 layers, with four entries each.
const MAX_ENTRIES: usize = 20_000;

/// A file in the archive.
#[derive(Debug, Clone)]
pub(super) struct ArchivedFile {
    archive: Arc<File>,
    position: u64,
    left: u64,
}

impl Read for ArchivedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let room = usize::try_from(self.left).map_or(buffer.len(), |left| left.min(buffer.len()));
        let length = platform::read_at(&self.archive, &mut buffer[..room], self.position)?;
        if length == 0 && room > 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the archive is not complete"));
        }
        self.position += length as u64;
        self.left -= length as u64;
        Ok(length)
    }
}

/// The parts of an image.
#[derive(Debug)]
pub(super) struct ExportedImage {
    /// The configuration, unchanged: its digest is the ID of the image.
    pub(super) config: Bytes,
    /// The layers by the digest of their uncompressed archive. They may be compressed.
    pub(super) layers: BTreeMap<String, ArchivedFile>,
}

/// Removes `.` and `..` from a path in the archive.
fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => normal.push(name),
            Component::ParentDir => drop(normal.pop()),
            _ => {}
        }
    }
    normal
}

/// Returns the files of an archive by path. Older releases of Docker store a repeated layer as a link.
fn list(archive: &Arc<File>) -> io::Result<BTreeMap<PathBuf, ArchivedFile>> {
    let (mut files, mut links) = (BTreeMap::new(), Vec::new());
    for entry in tar::Archive::new(&**archive).entries_with_seek()?.take(MAX_ENTRIES) {
        let entry = entry?;
        let (path, kind) = (normal(&entry.path()?), entry.header().entry_type());
        if kind.is_file() {
            let file = ArchivedFile { archive: Arc::clone(archive), position: entry.raw_file_position(), left: entry.size() };
            files.insert(path, file);
        } else if let Some(target) = entry.link_name()? {
            let base = if kind.is_symlink() { path.parent() } else { None };
            links.push((normal(&base.unwrap_or(Path::new("")).join(target)), path));
        }
    }
    for (target, path) in links {
        if let Some(file) = files.get(&target).cloned() {
            files.insert(path, file);
        }
    }
    Ok(files)
}

/// Creates a file without a name, which disappears with the process.
fn temporary_file(directory: &Path) -> io::Result<File> {
    let path = directory.join(format!("skep-image-{}", std::process::id()));
    let file = platform::private_file().read(true).open(&path)?;
    std::fs::remove_file(&path)?;
    Ok(file)
}

impl ExportedImage {
    /// Gets an image from an engine.
    pub(super) async fn from_engine(engine: &Client, name: &str) -> Result<Self, Failure> {
        let directory = std::env::var_os("TMPDIR")
            .filter(|dir| !dir.is_empty())
            .map_or_else(platform::large_temporary_directory, PathBuf::from);
        let failed = |e: io::Error| {
            let next = "set TMPDIR to a directory with space for the image";
            Failure::new(format!("write {name} to a temporary file in {}: {}: {next}", directory.display(), cause(&e)))
        };
        let mut file = temporary_file(&directory).map_err(failed)?;
        let mut stream = engine.open("GET", &query("/images/get", &[("names", name)]), &[]).await?;
        while let Some(chunk) = stream.next().await? {
            file.write_all(&chunk).map_err(failed)?;
        }
        Self::read(file).map_err(|e| Failure::new(format!("read the archive of {name} from {}: {e}", engine.host())))
    }

    fn read(mut archive: File) -> io::Result<Self> {
        io::Seek::rewind(&mut archive)?;
        let files = list(&Arc::new(archive))?;
        let file = |path: &str| {
            files.get(&normal(Path::new(path))).cloned().ok_or_else(|| io::Error::other(format!("{path:?} is missing")))
        };
        let document = |path: &str| {
            let (mut file, mut bytes) = (file(path)?, Vec::new());
            if file.left > MAX_DOCUMENT {
                return Err(io::Error::other(format!("{path} has more than {MAX_DOCUMENT} bytes")));
            }
            file.read_to_end(&mut bytes)?;
            Ok((serde_json::from_slice::<Value>(&bytes)?, bytes))
        };
        let texts = |list: &Value| -> Vec<String> {
            list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
        };
        let (manifest, _) = document("manifest.json")?;
        let (parsed, config) = document(manifest[0]["Config"].as_str().unwrap_or_default())?;
        let diff_ids = texts(&parsed["rootfs"]["diff_ids"]);
        let paths = texts(&manifest[0]["Layers"]);
        if diff_ids.len() != paths.len() {
            return Err(io::Error::other("configuration and manifest name different layers"));
        }
        let layers = diff_ids.into_iter().zip(paths).map(|(diff_id, path)| Ok((diff_id, file(&path)?)));
        Ok(Self { config: config.into(), layers: layers.collect::<io::Result<_>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = r#"{"rootfs": {"diff_ids": ["sha256:a", "sha256:b"]}}"#;

    /// Reads an archive in the format of Docker 20, whose second layer is a link.
    fn read(manifest: &str) -> io::Result<ExportedImage> {
        let mut archive = tar::Builder::new(tempfile::tempfile()?);
        let mut link = tar::Header::new_gnu();
        link.set_entry_type(tar::EntryType::Symlink);
        link.set_size(0);
        archive.append_link(&mut link, "2/layer.tar", "../1/layer.tar")?;
        for (path, text) in [("1/layer.tar", "files"), ("c.json", CONFIG), ("manifest.json", manifest)] {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            archive.append_data(&mut header, path, text.as_bytes())?;
        }
        ExportedImage::read(archive.into_inner()?)
    }

    #[test]
    fn layers_are_found_by_their_uncompressed_digest() {
        let image = read(r#"[{"Config": "./c.json", "Layers": ["1/layer.tar", "2/layer.tar"]}]"#).unwrap();
        assert_eq!(image.config, CONFIG);
        for diff_id in ["sha256:a", "sha256:b"] {
            assert_eq!(io::read_to_string(image.layers[diff_id].clone()).unwrap(), "files");
        }
        for (manifest, expected) in [
            ("[]", "\"\" is missing"),
            (r#"[{"Config": "c.json", "Layers": ["1/layer.tar"]}]"#, "different layers"),
            (r#"[{"Config": "c.json", "Layers": ["1/layer.tar", "3"]}]"#, "\"3\" is missing"),
        ] {
            assert!(read(manifest).unwrap_err().to_string().contains(expected), "{manifest}");
        }
    }
}
