//! The client of the classic build API: it has sent all files in one archive.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use async_trait::async_trait;
use rustix::fs::{AtFlags, OFlags, unlinkat};
use skep_archive::{Extract, decompress, extract, open_in, open_root, pack_all};
use skep_dockerfile::Ignore;
use skep_engine_api::{AgentConnection, BuildEvent, TransferPool, Upload};
use skep_image::Chunks;
use skep_types::host::RegistryAuth;
use skep_types::sync::lock;
use tokio::io::AsyncReadExt;
use tokio::sync::{mpsc, watch};

use crate::client::{BuildClient, ContextSelection, FileSink};
use crate::order::BuildFailure;
use crate::scratch::Scratch;
use crate::workshop;

/// Size of the pieces in bytes in which a thread gets the archive.
const PIECE: usize = 256 << 10;
/// Pieces that wait for the thread.
const PIECES: usize = 4;
/// File with the patterns of files that are not a part of the context. Clients always send it.
const IGNORE_FILE: &str = ".dockerignore";

/// Size of the pieces in bytes in which the files of a result are sent.
const SENT_PIECE: usize = 32 << 10;
/// Folder of the main context in archives with several contexts.
const MAIN_FOLDER: &str = "context";
/// Folder of the Dockerfile in archives with several contexts.
pub const DOCKERFILE_FOLDER: &str = "dockerfile";

/// A client that has sent its files.
pub(crate) struct UploadClient {
    /// The files, until the build takes them.
    pub(crate) files: Mutex<Option<Scratch>>,
    /// Path of the Dockerfile.
    pub(crate) dockerfile: String,
    /// Credentials by registry.
    pub(crate) credentials: BTreeMap<String, RegistryAuth>,
    /// Secrets by ID.
    pub(crate) secrets: BTreeMap<String, Vec<u8>>,
    /// The archive has a folder for each context.
    pub(crate) has_folders: bool,
    /// Takes the files of the result, if the client can receive them.
    pub(crate) events: Option<mpsc::Sender<BuildEvent>>,
}

/// Sends an archive as events.
struct Pieces(mpsc::Sender<BuildEvent>);

impl Write for Pieces {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(BuildEvent::Files(piece.to_vec()));
        sent.map(|()| piece.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Passes an archive on to a thread that may block, in large pieces. Clients send it in very small ones.
fn blocking(mut archive: Upload) -> Chunks {
    let (sender, receiver) = mpsc::channel(PIECES);
    tokio::spawn(async move {
        loop {
            let mut piece = Vec::with_capacity(PIECE);
            let read = (&mut archive).take(PIECE as u64).read_to_end(&mut piece).await;
            let is_last = !matches!(read, Ok(PIECE));
            // The archive may be invalid. The rest is not read then.
            if sender.send(read.map(|_| piece)).await.is_err() || is_last {
                return;
            }
        }
    });
    Chunks::new(receiver)
}

/// Unpacks the client's archive, compressed or not. All files belong to root, as in Docker.
pub(crate) async fn unpack(archive: Upload, to: PathBuf) -> Result<(), BuildFailure> {
    let archive = blocking(archive);
    let work = move || -> io::Result<()> {
        let how = Extract { owner: Some((0, 0)), ..Extract::default() };
        extract(decompress(archive)?, &open_root(&to)?, Path::new(""), how)?;
        Ok(())
    };
    let done = TransferPool::BuildIn.spawn(work).await.unwrap_or_else(|e| Err(io::Error::other(e)));
    done.map_err(|e| BuildFailure::invalid(format!("unpack the build context: {e}")))
}

impl UploadClient {
    /// Returns the directory with the files of a context.
    fn files(&self, context: &str) -> Result<PathBuf, BuildFailure> {
        let missing = || BuildFailure::invalid(format!("the client has no build context {context:?}"));
        let files = lock(&self.files);
        let root = files.as_ref().map(|files| files.path().to_owned()).ok_or_else(missing)?;
        if !self.has_folders {
            return if context.is_empty() { Ok(root) } else { Err(missing()) };
        }
        let folder = root.join(if context.is_empty() { MAIN_FOLDER } else { context });
        // Neither the name of a folder nor a symlink must lead out of the archive.
        let is_inside = context.bytes().all(|b| b.is_ascii_alphanumeric());
        let is_folder = is_inside && folder.symlink_metadata().is_ok_and(|found| found.is_dir());
        if is_folder { Ok(folder) } else { Err(missing()) }
    }
}

#[async_trait]
impl BuildClient for UploadClient {
    async fn read(&self, context: &str, path: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
        workshop::read(self.files(context)?, path).await
    }

    async fn fetch(
        &self,
        context: &str,
        selection: &ContextSelection,
        to: &Path,
        _: &watch::Sender<u64>,
    ) -> Result<(), BuildFailure> {
        let failed = |e: io::Error| BuildFailure::new(format!("take the files of the build context: {e}"));
        // The client itself has left out the ignored files, except those that it needs for the build.
        std::fs::rename(self.files(context)?, to).map_err(failed)?;
        let ignore = Ignore::new(&selection.excluded)?;
        for path in [IGNORE_FILE, self.dockerfile.as_str()].into_iter().filter(|path| ignore.ignores(path)) {
            let path = Path::new(path);
            let root = open_root(to).map_err(|e| failed(e.into()))?;
            // The Dockerfile may be in a directory that is a symlink.
            let parent = open_in(&root, path.parent().unwrap_or(Path::new("")), OFlags::PATH | OFlags::DIRECTORY);
            if let (Ok(parent), Some(name)) = (parent, path.file_name()) {
                // A remote Dockerfile is not in the context.
                let _ = unlinkat(&parent, name, AtFlags::empty());
            }
        }
        Ok(())
    }

    async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
        Ok(self.secrets.get(id).cloned())
    }

    async fn ssh(&self, _: &str) -> Result<Option<Box<dyn AgentConnection>>, BuildFailure> {
        Ok(None)
    }

    async fn credentials(&self, registry: &str) -> Result<RegistryAuth, BuildFailure> {
        Ok(self.credentials.get(registry).cloned().unwrap_or_default())
    }

    async fn send(&self, from: &Path, _: FileSink, _: usize) -> Result<(), BuildFailure> {
        let Some(events) = self.events.clone() else {
            return Err(BuildFailure::invalid("this API cannot send files to the client: use BuildKit's protocol"));
        };
        let from = from.to_owned();
        let work = move || pack_all(&open_root(&from)?, BufWriter::with_capacity(SENT_PIECE, Pieces(events)));
        let done = TransferPool::BuildOut.spawn(work).await.unwrap_or_else(|e| Err(io::Error::other(e)));
        done.map_err(|e| BuildFailure::new(format!("send the files of the result: {e}")))
    }
}
