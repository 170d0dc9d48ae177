//! Access to a container's files through the helper (`skep_host_api::reach`): copy in and out, diff, export. A stopped
//! container cannot be started until the operation has finished.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use skep_host_api::reach::{ReachOutcome, ReachRefusal, ReachRequest, ReachWork, Root};
use skep_types::container::{MountPoint, PathStat};
use skep_types::program::{is_host, reaches_host};
use skep_types::usage::FilesystemChange;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::sync::{OwnedMutexGuard, mpsc};

use super::{Container, etc};
use crate::Engine;
use crate::error::{Code, EngineError, Result, conflict, internal, invalid, not_found};

/// Max bytes to forward at once.
const CHUNK: usize = 64 << 10;
/// Chunks buffered for a client. When the buffer is full, the helper waits.
const QUEUE: usize = 4;
/// Time after which an inactive client is disconnected. Without this limit, it could prevent a stopped container from
/// starting.
const STALLED: Duration = Duration::from_secs(60);
/// Max size of the helper's result in bytes; enough for several hundred thousand changes.
const MAX_OUTCOME: u64 = 64 << 20;
/// Max bytes of a rejected archive to read and discard. Clients that send the whole request before reading would
/// otherwise miss the error.
const MAX_LEFT: u64 = 1 << 20;

/// Chunks of an archive. The last item is an error if the archive is incomplete.
pub type ArchiveStream = mpsc::Receiver<std::io::Result<Vec<u8>>>;

/// The part of a container's files to access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FileView {
    /// The files as the container's processes see them, including volumes.
    Whole,
    /// The root filesystem without volumes.
    Own,
    /// The writable layer.
    Layer,
}

/// A running helper process.
struct Helper {
    child: Child,
    out: BufReader<ChildStdout>,
    /// Lock that prevents a stopped container from starting.
    _guard: Option<OwnedMutexGuard<()>>,
}

impl Helper {
    /// Reads the helper's answer.
    async fn answer(&mut self) -> std::io::Result<ReachOutcome> {
        let mut line = Vec::new();
        (&mut self.out).take(MAX_OUTCOME).read_until(b'\n', &mut line).await?;
        serde_json::from_slice(&line).map_err(|_| std::io::Error::other("the helper ended without a whole answer"))
    }

    /// Reads the helper's result for an operation that only reads. `path` is used in error messages.
    async fn outcome(&mut self, path: &str) -> Result<ReachOutcome> {
        self.outcome_of(&format!("look at {path} in a container")).await
    }

    /// Reads the helper's result.
    async fn outcome_of(&mut self, operation: &str) -> Result<ReachOutcome> {
        let fail = |e: &dyn std::fmt::Display| internal(operation, e);
        let outcome = self.answer().await.map_err(|e| fail(&e))?;
        let ReachOutcome::Refused { why, message } = outcome else { return Ok(outcome) };
        Err(match why {
            ReachRefusal::Missing => not_found(message),
            ReachRefusal::ReadOnly => EngineError::new(Code::PermissionDenied, message),
            ReachRefusal::Invalid => invalid(message),
            ReachRefusal::Failed => fail(&message),
        })
    }

    /// Forwards the archive to the client until it is complete or the client disconnects.
    fn pass_on(mut self) -> ArchiveStream {
        let (sender, receiver) = mpsc::channel(QUEUE);
        tokio::spawn(async move {
            loop {
                let mut chunk = vec![0; CHUNK];
                let item = match self.out.read(&mut chunk).await {
                    Ok(0) => match self.child.wait().await {
                        Ok(status) if status.success() => return,
                        _ => Err(std::io::Error::other("the archive is not whole: a file could not be read")),
                    },
                    Ok(n) => {
                        chunk.truncate(n);
                        Ok(chunk)
                    }
                    Err(e) => Err(e),
                };
                let last = item.is_err();
                match sender.send_timeout(item, STALLED).await {
                    Ok(()) if !last => {}
                    Err(mpsc::error::SendTimeoutError::Timeout(_)) => {
                        // Release the container first. The client gets the error if it reads again.
                        drop(self);
                        let _ = sender.send(Err(std::io::Error::other("the archive was not taken"))).await;
                        return;
                    }
                    _ => return,
                }
            }
        });
        receiver
    }
}

/// Replaces the text for a missing path with Docker's. `target` is the container's name in the request.
fn docker_error(error: EngineError, target: &str, path: &str) -> EngineError {
    match error.code {
        Code::NotFound => not_found(format!("Could not find the file {path} in container {target}")),
        _ => error,
    }
}

impl Engine {
    async fn helper(&self, container: &Arc<Container>, view: FileView, work: ReachWork) -> Result<(Helper, ChildStdin)> {
        let guard = Arc::clone(&container.ops).lock_owned().await;
        let record = container.record();
        if is_host(&record.info.config.image) {
            // The helper has the rights of root, which the host may not have allowed.
            let text = format!("container {} has the files of its host: use exec to read or change them", record.info.name);
            return Err(EngineError::new(Code::PermissionDenied, text));
        }
        let (lower, upper) = (record.lower, container.upper());
        let (bundle, rootfs) = (container.bundle.clone(), container.dir.join("rootfs"));
        let running = container.is_running();
        let has_userns = record.info.ids.is_some();
        let root = match view {
            FileView::Layer => Root::Layer { lower, upper },
            FileView::Whole if running => Root::Running { bundle, has_userns },
            FileView::Own if running => Root::Own { bundle, rootfs, has_userns },
            _ => {
                let info = &record.info;
                let mut mounts: Vec<MountPoint> = match view {
                    FileView::Whole => info.mounts.iter().cloned().chain(etc::mounts(&container.etc(), info)).collect(),
                    FileView::Own | FileView::Layer => Vec::new(),
                };
                if let Some(driven) = mounts.iter().find(|m| !m.driver.is_empty()) {
                    let (name, volume, driver) = (&record.info.name, &driven.name, &driven.driver);
                    return Err(conflict(format!(
                        "container {name} has the volume {volume} of the driver {driver}, which is mounted for containers that run: \
                         start it first"
                    )));
                }
                let filesystems = self.filesystems(&mounts, &container.id).await?;
                let (trees, parts) = self.provided(container, &mut mounts)?;
                let readonly = info.host.readonly_rootfs;
                let directory = info.config.working_dir.clone();
                let work = container.dir.join("work");
                Root::Stopped { lower, upper, work, rootfs, mounts, filesystems, trees, parts, readonly, directory }
            }
        };
        self.start_helper(ReachRequest { root, work }, (!running).then_some(guard)).await
    }

    async fn start_helper(&self, plan: ReachRequest, guard: Option<OwnedMutexGuard<()>>) -> Result<(Helper, ChildStdin)> {
        let fail = |e: std::io::Error| internal("start the helper that looks into containers", e);
        let mut child = self.runtime.reach().map_err(fail)?;
        let (stdin, stdout) = (child.stdin.take(), child.stdout.take());
        let (mut stdin, stdout) = stdin.zip(stdout).ok_or_else(|| fail(std::io::Error::other("the helper has no pipes")))?;
        let plan = serde_json::to_vec(&plan).map_err(|e| fail(e.into()))?;
        let length = u32::try_from(plan.len()).map_err(|e| fail(std::io::Error::other(e)))?;
        stdin.write_all(&length.to_le_bytes()).await.map_err(fail)?;
        stdin.write_all(&plan).await.map_err(fail)?;
        Ok((Helper { child, out: BufReader::new(stdout), _guard: guard }, stdin))
    }

    /// Performs an operation on files of a build. A rejection by the helper is a result, not an error.
    ///
    /// # Errors
    /// The helper did not answer.
    #[boxed]
    pub async fn reach(&self, plan: ReachRequest) -> Result<ReachOutcome> {
        let (mut helper, _) = self.start_helper(plan, None).await?;
        let answer = helper.answer().await.map_err(|e| internal("read the answer of the helper for files", e));
        // The helper's mounts disappear with it.
        let _ = helper.child.wait().await;
        answer
    }

    /// Returns the metadata of a path in a container.
    ///
    /// # Errors
    /// 404 if the container or the path does not exist, 500.
    #[boxed]
    pub async fn path_stat(&self, target: &str, path: &str) -> Result<PathStat> {
        let container = self.find(target)?;
        let path = absolute(path)?;
        let (mut helper, _) = self.helper(&container, FileView::Whole, ReachWork::Stat { path: path.clone() }).await?;
        match helper.outcome(&path).await.map_err(|e| docker_error(e, target, &path))? {
            ReachOutcome::Stat(stat) => Ok(stat),
            other => Err(internal("look at a path", format!("the helper answered {other:?}"))),
        }
    }

    /// Returns a file or directory of a container as an archive, with its metadata.
    ///
    /// # Errors
    /// 400 for special files, 404 if the container or the path does not exist, 500.
    #[boxed]
    pub async fn copy_out(&self, target: &str, path: &str) -> Result<(PathStat, ArchiveStream)> {
        let container = self.find(target)?;
        let path = absolute(path)?;
        let (mut helper, _) = self.helper(&container, FileView::Whole, ReachWork::Read { path: path.clone() }).await?;
        let stat = match helper.outcome(&path).await.map_err(|e| docker_error(e, target, &path))? {
            ReachOutcome::Stat(stat) => stat,
            other => return Err(internal("copy out of a container", format!("the helper answered {other:?}"))),
        };
        self.container_event(&container, "archive-path", [("path".to_owned(), path)]);
        Ok((stat, helper.pass_on()))
    }

    /// Unpacks an archive into a directory of a container. With `keep_kinds`, it fails instead of replacing a directory
    /// with a non-directory, or the reverse. With `to_user`, the container's user becomes the owner of all files.
    ///
    /// # Errors
    /// 400 if the archive is damaged or the path is not a directory, 403 if it is read-only, 404, 500.
    #[boxed]
    pub async fn copy_in(
        &self,
        target: &str,
        path: &str,
        keep_kinds: bool,
        to_user: bool,
        mut archive: Pin<Box<dyn AsyncRead + Send>>,
    ) -> Result<()> {
        let container = self.find(target)?;
        let path = absolute(path)?;
        let owner = Some(container.info().config.user).filter(|user| to_user && !user.is_empty());
        let work = ReachWork::Write { path: path.clone(), keep_kinds, owner };
        let (mut helper, mut stdin) = self.helper(&container, FileView::Whole, work).await?;
        let mut chunk = vec![0; CHUNK];
        loop {
            let n = match tokio::time::timeout(STALLED, archive.read(&mut chunk)).await {
                Ok(Ok(0)) => break,
                Ok(Ok(n)) => n,
                // The helper notices that the archive is incomplete, and stops.
                Ok(Err(e)) => return Err(invalid(format!("read the archive: {e}"))),
                Err(_) => return Err(invalid("the archive stopped coming")),
            };
            // The helper has stopped reading. Its result contains the reason.
            if stdin.write_all(&chunk[..n]).await.is_err() {
                break;
            }
        }
        drop(stdin);
        let outcome = helper.outcome_of("write to a container").await.map_err(|e| docker_error(e, target, &path));
        if outcome.is_err() {
            let _ = tokio::time::timeout(STALLED, tokio::io::copy(&mut archive.take(MAX_LEFT), &mut tokio::io::sink())).await;
        }
        outcome?;
        // A volume may have got its first files, and its services must start on this node.
        let mounts = container.info().mounts;
        let volumes =
            mounts.iter().filter(|mount| mount.kind == "volume").filter_map(|mount| self.volumes.get(&mount.name).ok());
        volumes.for_each(|volume| self.volumes.note_change(&volume));
        self.container_event(&container, "extract-to-dir", [("path".to_owned(), path)]);
        Ok(())
    }

    /// Lists the differences between a container's filesystem and its image.
    ///
    /// # Errors
    /// 404, 500.
    #[boxed]
    pub async fn changes(&self, target: &str) -> Result<Vec<FilesystemChange>> {
        let container = self.find(target)?;
        let (mut helper, _) = self.helper(&container, FileView::Layer, ReachWork::Changes).await?;
        match self.metrics.container("changes", helper.outcome("/")).await? {
            ReachOutcome::Changes(changes) => Ok(changes),
            other => Err(internal("compare a container with its image", format!("the helper answered {other:?}"))),
        }
    }

    /// Returns a container's root filesystem as an archive, without volumes.
    ///
    /// # Errors
    /// 404, 500.
    #[boxed]
    pub async fn export(&self, target: &str) -> Result<ArchiveStream> {
        let container = self.find(target)?;
        let archive = self.send_all(&container, FileView::Own).await?;
        self.container_event(&container, "export", []);
        Ok(archive)
    }

    /// Returns a container's writable layer as an archive in the image layer format.
    ///
    /// # Errors
    /// 404, 500.
    #[boxed]
    pub async fn layer(&self, target: &str) -> Result<ArchiveStream> {
        let container = self.find(target)?;
        if container.read(|info| reaches_host(&info.config.image)) {
            return Err(invalid(format!("cannot commit container {target}: it has no image")));
        }
        self.send_all(&container, FileView::Layer).await
    }

    /// Returns the size in bytes of the files in a container's writable layer.
    ///
    /// # Errors
    /// 404, 500.
    #[boxed]
    pub async fn written(&self, target: &str) -> Result<u64> {
        self.size_of(self.find(target)?.upper()).await
    }

    /// Returns the size in bytes of the files in a volume.
    ///
    /// # Errors
    /// 404, 500.
    #[boxed]
    pub async fn volume_size(&self, name: &str) -> Result<u64> {
        let volume = self.volumes.get(name)?;
        if volume.driver() != "local" {
            return Err(invalid(format!("the size of volume {name} is known to its driver {} alone", volume.driver())));
        }
        self.size_of(volume.mountpoint.into()).await
    }

    async fn size_of(&self, upper: std::path::PathBuf) -> Result<u64> {
        let plan = ReachRequest { root: Root::Layer { lower: Vec::new(), upper }, work: ReachWork::Size };
        let (mut helper, _) = self.start_helper(plan, None).await?;
        match helper.outcome("/").await? {
            ReachOutcome::Size(size) => Ok(size),
            other => Err(internal("count bytes", format!("the helper answered {other:?}"))),
        }
    }

    async fn send_all(&self, container: &Arc<Container>, view: FileView) -> Result<ArchiveStream> {
        let (mut helper, _) = self.helper(container, view, ReachWork::All).await?;
        helper.outcome("/").await?;
        Ok(helper.pass_on())
    }
}

/// Makes a container path absolute, as Docker does.
fn absolute(path: &str) -> Result<String> {
    if path.is_empty() {
        return Err(invalid("bad parameter: path cannot be empty"));
    }
    if path.contains('\0') {
        return Err(invalid("bad parameter: path holds a zero byte"));
    }
    Ok(if path.starts_with('/') { path.to_owned() } else { format!("/{path}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_paths_start_at_the_root() {
        assert_eq!(absolute("etc/.").expect("good"), "/etc/.");
        assert_eq!(absolute("/").expect("good"), "/");
        assert!(absolute("").is_err() && absolute("a\0b").is_err());
    }
}
