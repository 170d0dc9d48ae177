//! Downloads, and contexts on other servers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use sha2::{Digest, Sha256};
use skep_host_api::reach::FileSelection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::address::{GitAddress, decode};
use crate::client::BuildClient;
use crate::git::{Checkout, Repository};
use crate::order::BuildFailure;
use crate::report::StepReport;
use crate::scratch::Scratch;
use crate::shared::BuilderState;
use crate::workshop::{CopyJob, ReadTree, WriteTarget, exact};

/// Size of the pieces in bytes in which a file is downloaded.
const PIECE: usize = 128 << 10;
/// Bytes between two reports of a download's progress.
const REPORT: u64 = 1 << 20;
/// Name of a downloaded file whose address has none, as in BuildKit.
const UNNAMED: &str = "__unnamed__";

/// A downloaded file.
#[derive(Debug)]
pub(crate) struct Download {
    /// The file is in the subdirectory `files`.
    pub(crate) scratch: Scratch,
    /// Name of the file.
    pub(crate) name: String,
    /// Digest of the content (`sha256:…`).
    pub(crate) digest: String,
    /// Time of the last change in seconds since 1970, if the server has sent it.
    pub(crate) time: Option<i64>,
}

/// Downloads a file. Only its owner may read it, as in Docker. It has the time of its last change on the server, or else that of 1970:
/// with the time of the download, each build would have another layer.
pub(crate) async fn download(
    shared: &BuilderState,
    client: &Arc<dyn BuildClient>,
    report: &StepReport,
    url: &str,
) -> Result<Download, BuildFailure> {
    let replaced = client.permit(url).await?;
    let url = replaced.as_deref().unwrap_or(url);
    let failed = |e: std::io::Error| BuildFailure::new(format!("download {url}: {e}"));
    let scratch = shared.scratches.make()?;
    let name = file_name(url);
    let incoming = shared.workshop.download(url).await?;
    let mut source = incoming.content;
    let mut options = tokio::fs::OpenOptions::new();
    let mut file =
        options.create_new(true).write(true).mode(0o600).open(scratch.sub("files")?.join(&name)).await.map_err(failed)?;
    let mut hash = Sha256::new();
    let mut piece = vec![0; PIECE];
    let mut size = 0u64;
    let mut reported = 0;
    loop {
        let read = source.read(&mut piece).await.map_err(failed)?;
        if read == 0 {
            break;
        }
        hash.update(&piece[..read]);
        file.write_all(&piece[..read]).await.map_err(failed)?;
        size += read as u64;
        if size - reported >= REPORT {
            reported = size;
            report.transferred(&name, size, 0).await;
        }
    }
    file.flush().await.map_err(failed)?;
    // Times before 1970 are mistakes of the server.
    let since = incoming.modified.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let time = since.and_then(|since| i64::try_from(since.as_secs()).ok());
    let since = Duration::from_secs(since.unwrap_or_default().as_secs());
    file.into_std().await.set_modified(UNIX_EPOCH + since).map_err(failed)?;
    report.transferred(&name, size, size).await;
    let digest = hex::encode(hash.finalize());
    Ok(Download { scratch, name, digest: format!("sha256:{digest}"), time })
}

/// Returns the last component of the path of an address.
fn file_name(url: &str) -> String {
    let path = url.split_once("://").map_or(url, |(_, rest)| rest);
    let path = path.split(['?', '#']).next().unwrap_or_default();
    let name = path.split_once('/').and_then(|(_, path)| path.rsplit('/').next()).unwrap_or_default();
    let name = decode(name);
    // An encoded slash must not lead to another directory.
    if matches!(name.as_str(), "" | "." | "..") || name.contains(['/', '\0']) { UNNAMED.to_owned() } else { name }
}

/// Fetches a context: a repository, an archive, or a single Dockerfile. `keep_git` keeps the folder `.git`.
pub(crate) async fn context(
    shared: &BuilderState,
    client: &Arc<dyn BuildClient>,
    report: &StepReport,
    url: &str,
    keep_git: bool,
) -> Result<Checkout, BuildFailure> {
    if let Some(address) = GitAddress::parse(url)? {
        let repository = Repository::open(address, shared, client).await?;
        let commit = repository.commit().await?;
        return repository.fetch(shared, &commit, keep_git).await;
    }
    if !url.starts_with("http://") && !url.starts_with("https://") {
        return Err(BuildFailure::invalid(format!("the build context {url} is neither a Git repository nor an HTTP address")));
    }
    let Download { scratch: download, name, time, digest } = download(shared, client, report, url).await?;
    let from = download.path().join("files");
    // A file that is not an archive is the Dockerfile.
    tokio::fs::rename(from.join(&name), from.join("Dockerfile"))
        .await
        .map_err(|e| BuildFailure::new(format!("rename the file from {url}: {e}")))?;
    let scratch = shared.scratches.make()?;
    let (files, mounts) = (scratch.sub("files")?, scratch.sub("mounts")?);
    let selection = FileSelection { unpack: true, ..exact("Dockerfile") };
    let sources = vec![(ReadTree::Directory(from), selection)];
    let job = CopyJob { sources, target: "/".to_owned(), owner: "0:0".to_owned(), ..CopyJob::default() };
    shared.workshop.copy(job, WriteTarget::Directory(files.clone()), mounts).await?;
    let names: Vec<_> =
        std::fs::read_dir(files).into_iter().flatten().flatten().map(|entry| entry.file_name()).take(2).collect();
    Ok(Checkout { is_dockerfile: names == ["Dockerfile"], digest: Some(digest), ..Checkout::new(scratch, time) })
}

/// Returns the time of the file below a directory that was changed last, in seconds since 1970.
pub(crate) fn latest(root: &Path) -> std::io::Result<Option<i64>> {
    let (mut latest, mut waiting): (Option<SystemTime>, Vec<PathBuf>) = (None, vec![root.to_owned()]);
    while let Some(path) = waiting.pop() {
        let metadata = path.symlink_metadata()?;
        if metadata.is_dir() {
            for entry in std::fs::read_dir(&path)? {
                waiting.push(entry?.path());
            }
        } else if metadata.is_file() {
            latest = latest.max(Some(metadata.modified()?));
        }
    }
    let since = latest.map(|time| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
    Ok(since.and_then(|seconds| i64::try_from(seconds).ok()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn downloads_are_named_after_the_path() {
        for (url, name) in [
            ("https://a.org/x/b%20c.txt?v=1#top", "b c.txt"),
            ("http://a.org", "__unnamed__"),
            ("http://a.org/", "__unnamed__"),
            ("http://a.org/%2e%2e", "__unnamed__"),
            ("http://a.org/x%2Fy", "__unnamed__"),
            ("http://a.org/100%", "100%"),
        ] {
            assert_eq!(file_name(url), name, "{url}");
        }
    }
}
