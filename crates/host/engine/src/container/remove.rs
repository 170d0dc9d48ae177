//! Removing containers. Removal continues after errors and reports all of them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use skep_archive::remove_tree;
use skep_types::container::ContainerState;

use super::lifecycle::Request;
use super::{Container, RECORD_FILE, docker_paths};
use crate::Engine;
use crate::error::{Code, Result, internal};

impl Engine {
    /// Removes a container. `force` also removes a running one, `volumes` also removes its anonymous volumes.
    ///
    /// # Errors
    /// 404, 409 if the container is running, or 500 with everything that could not be removed.
    pub fn remove<'a>(self: &'a Arc<Self>, target: &'a str, force: bool, volumes: bool) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let container = self.find(target)?;
            match self.metrics.container("delete", self.change(&container, Request::Remove { force, volumes })).await {
                // Another request has removed it in the meantime.
                Err(e) if e.code == Code::NotFound => Ok(()),
                result => result,
            }
        })
    }

    /// Deletes a stopped container. Returns whether it is gone, and everything that could not be removed.
    pub(super) async fn delete(self: &Arc<Self>, container: &Arc<Container>, volumes: bool) -> (bool, Result<()>) {
        let _operation = container.ops.lock().await;
        let mut failures = Vec::new();
        if let Err(e) = self.detach_networks(container).await {
            failures.push(e.to_string());
        }
        self.release_addresses(container);
        self.finish_log(container).await;
        if volumes {
            failures.extend(self.remove_anonymous_volumes(container).await);
        }
        let (dir, bundle) = (container.dir.clone(), container.bundle.clone());
        let files = tokio::task::spawn_blocking(move || {
            let _ = remove_tree(&bundle);
            delete_files(&dir)
        });
        let deleted = match files.await.unwrap_or_else(|panic| Err(io::Error::other(panic))) {
            Ok(()) => true,
            Err(e) => {
                failures.push(e.to_string());
                false
            }
        };
        if deleted {
            docker_paths::remove(&self.config.data_root, &container.id);
            self.registry_remove(&container.id);
            container.drop_pending();
            self.container_event(container, "destroy", []);
            container.mark_removed();
        } else {
            let reason = failures.join("; ");
            let stored = container.update(false, |r| {
                r.intent = None;
                r.info.state = ContainerState::Dead;
                r.info.error = reason;
            });
            failures.extend(stored.err().map(|e| e.message));
        }
        let operation = format!("remove container {}", container.id);
        (deleted, if failures.is_empty() { Ok(()) } else { Err(internal(&operation, failures.join("; "))) })
    }

    /// Removes the anonymous volumes that no other container uses. Returns the errors.
    async fn remove_anonymous_volumes(&self, container: &Container) -> Vec<String> {
        let mut failures = Vec::new();
        for mount in container.info().mounts.iter().filter(|m| m.kind == "volume") {
            let anonymous = self.volumes.get(&mount.name).is_ok_and(|v| v.anonymous);
            let mut users = self.volume_users(&mount.name);
            users.retain(|id| *id != container.id);
            if anonymous
                && users.is_empty()
                && let Err(e) = self.remove_volume(&mount.name, true, &users).await
            {
                failures.push(e.to_string());
            }
        }
        failures
    }
}

/// Deletes the directory of a container. The record goes last: until then, the next daemon completes an interrupted removal.
fn delete_files(dir: &Path) -> io::Result<()> {
    let unless_missing = |result: io::Result<()>| match result {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(io::Error::new(e.kind(), format!("{}: {e}", dir.display()))),
        _ => Ok(()),
    };
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_name() != RECORD_FILE {
            unless_missing(remove_tree(&entry.path()))?;
        }
    }
    unless_missing(remove_tree(dir))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn containers_with_files_of_any_depth_are_deleted() {
        let scratch = tempfile::tempdir().expect("a directory");
        let at = |name: &str| scratch.path().join(name);
        fs::create_dir(at("upper")).expect("created");
        // From the bottom to the top, because the whole path would be too long for the kernel.
        for _ in 0..20_000 {
            fs::create_dir(at("above")).expect("created");
            fs::rename(at("upper"), at("above/upper")).expect("moved");
            fs::rename(at("above"), at("upper")).expect("moved");
        }
        fs::write(at(RECORD_FILE), "{}").expect("written");
        delete_files(scratch.path()).expect("deleted");
        assert!(!scratch.path().exists());
    }
}
