//! Files that a client describes as a graph of sources: to read single files, or as a context.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use rustix::fs::OFlags;
use skep_archive::{open_in, open_root};
use skep_dockerfile::BaseReference;
use skep_host_api::reach::FileSelection;
use tokio::sync::watch;

use crate::address::GitAddress;
use crate::builder::Builder;
use crate::client::{BuildClient, ContextSelection};
use crate::contexts::files;
use crate::git::Repository;
use crate::images::resolve;
use crate::order::BuildFailure;
use crate::remote::download;
use crate::report::Reporter;
use crate::report::StepReport;
use crate::scratch::Scratch;
use crate::shared::BuilderState;
use crate::workshop::{CopyJob, ReadTree, WriteTarget};

/// Where files come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PieceOrigin {
    /// No files.
    Empty,
    /// A download.
    File {
        /// Address.
        url: String,
        /// Name of the file; empty means that of the address.
        name: String,
        /// Expected digest (`sha256:…`); may be empty.
        checksum: String,
    },
    /// A part of a Git repository.
    Repository(GitAddress),
    /// A directory of the client.
    Client {
        /// Name under which the client offers it.
        name: String,
        /// The files to send.
        selected: ContextSelection,
    },
    /// An image.
    Image(BaseReference),
    /// Files of other origins, which are copied onto the first.
    Copies(Box<PieceOrigin>, Vec<CopyPiece>),
}

/// Files to copy from an origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyPiece {
    /// The origin.
    pub from: PieceOrigin,
    /// The files. Of a directory, the contents are copied.
    pub selection: FileSelection,
    /// Absolute target.
    pub target: String,
    /// A directory is copied itself, not only its contents.
    pub whole: bool,
}

/// Files that were gathered. They are removed when this value is dropped.
#[derive(Debug)]
pub struct Gathered(Scratch);

impl Gathered {
    /// Returns the directory with the files. Its symbolic links may lead anywhere.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        files(&self.0)
    }
}

/// Data that all origins of a graph need.
pub(crate) struct Gatherer<'a> {
    pub(crate) shared: &'a BuilderState,
    pub(crate) client: &'a Arc<dyn BuildClient>,
    pub(crate) reporter: &'a Reporter,
    pub(crate) report: &'a StepReport,
}

impl Builder {
    /// Downloads the files of a graph.
    ///
    /// # Errors
    /// A source is not available, or the daemon stops.
    pub async fn gather(
        &self,
        origin: &PieceOrigin,
        client: &Arc<dyn BuildClient>,
        reporter: &Reporter,
    ) -> Result<Gathered, BuildFailure> {
        let shared = &self.shared;
        let report = StepReport::internal(reporter, &shared.numbers, "[internal] load remote files").await;
        let gatherer = Gatherer { shared, client, reporter, report: &report };
        let gathered = tokio::select! {
            gathered = gatherer.gather(origin) => gathered,
            stopped = shared.closing() => Err(stopped),
        };
        report.end(false, gathered).await.map(Gathered)
    }
}

impl Gatherer<'_> {
    /// Returns a directory with the files in its subdirectory `files`.
    pub(crate) fn gather<'a>(&'a self, origin: &'a PieceOrigin) -> BoxFuture<'a, Result<Scratch, BuildFailure>> {
        Box::pin(async move {
            match origin {
                PieceOrigin::Empty => self.empty(),
                PieceOrigin::File { url, name, checksum } => self.file(url, name, checksum).await,
                PieceOrigin::Repository(address) => {
                    let repository = Repository::open(address.clone(), self.shared, self.client).await?;
                    let commit = repository.commit().await?;
                    Ok(repository.fetch(self.shared, &commit, false).await?.scratch)
                }
                PieceOrigin::Client { name, selected } => {
                    let scratch = self.empty()?;
                    self.client.fetch(name, selected, &files(&scratch), &watch::Sender::new(0)).await?;
                    Ok(scratch)
                }
                PieceOrigin::Image(base) => {
                    let image = resolve(self.shared, self.client, self.reporter, base, false).await?;
                    let scratch = self.empty()?;
                    self.copy(ReadTree::Layers(image.layers), FileSelection::default(), "/", &scratch).await?;
                    Ok(scratch)
                }
                PieceOrigin::Copies(base, pieces) => {
                    let scratch = self.gather(base).await?;
                    for CopyPiece { from, selection, target, whole } in pieces {
                        let from = self.gather(from).await?;
                        let name = Some(&selection.pattern).filter(|path| *whole && is_directory(&files(&from), path));
                        let name = name.and_then(|path| Path::new(path).file_name()?.to_str());
                        let target = name.map_or(target.clone(), |name| format!("{}/{name}/", target.trim_end_matches('/')));
                        self.copy(ReadTree::Directory(files(&from)), selection.clone(), &target, &scratch).await?;
                    }
                    Ok(scratch)
                }
            }
        })
    }

    fn empty(&self) -> Result<Scratch, BuildFailure> {
        let scratch = self.shared.scratches.make()?;
        scratch.sub("files")?;
        Ok(scratch)
    }

    async fn file(&self, url: &str, name: &str, checksum: &str) -> Result<Scratch, BuildFailure> {
        let found = download(self.shared, self.client, self.report, url).await?;
        if !checksum.is_empty() && found.digest != checksum {
            return Err(BuildFailure::new(format!(
                "digest mismatch sha256 for {url}: {} (expected: {checksum})",
                found.digest
            )));
        }
        if !name.is_empty() && name != found.name {
            let dir = files(&found.scratch);
            let renamed = std::fs::rename(dir.join(&found.name), dir.join(name));
            renamed.map_err(|e| BuildFailure::new(format!("rename the file from {url}: {e}")))?;
        }
        Ok(found.scratch)
    }

    async fn copy(&self, tree: ReadTree, selection: FileSelection, target: &str, to: &Scratch) -> Result<(), BuildFailure> {
        let mounts = self.shared.scratches.make()?;
        let job = CopyJob { sources: vec![(tree, selection)], target: target.to_owned(), ..CopyJob::default() };
        self.shared.workshop.copy(job, WriteTarget::Directory(files(to)), mounts.path().to_owned()).await
    }
}

/// True if a path names a directory. It cannot leave the root, not even through a symbolic link.
fn is_directory(root: &Path, path: &str) -> bool {
    open_root(root).and_then(|root| open_in(root, Path::new(path), OFlags::PATH | OFlags::DIRECTORY)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_are_found_inside_the_root_only() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::create_dir_all(dir.path().join("a/b")).expect("created");
        std::fs::write(dir.path().join("file"), "").expect("written");
        std::os::unix::fs::symlink("/etc", dir.path().join("out")).expect("linked");
        std::os::unix::fs::symlink("/a", dir.path().join("in")).expect("linked");
        let found: Vec<_> = ["/", "a/b", "in/b", "file", "out", "../..", "x"].map(|path| is_directory(dir.path(), path)).into();
        assert_eq!(found, [true, true, true, false, false, true, false]);
    }
}
