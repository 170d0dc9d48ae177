//! Hands the writable layer of a stopped container to its replacement.

use std::fs;
use std::io;
use std::path::Path;

use crate::Engine;
use crate::error::{Result, conflict, internal};

impl Engine {
    /// See [`skep_engine_api::TaskEngine::inherit_layer`].
    pub(crate) async fn inherit_layer(&self, target: &str, predecessor: &str) -> Result<()> {
        let (heir, predecessor) = (self.find(target)?, self.find(predecessor)?);
        // An heir is always the newer container, so two calls cannot lock in opposite order.
        let operations = (heir.ops.clone().lock_owned().await, predecessor.ops.clone().lock_owned().await);
        if predecessor.is_running() {
            return Err(conflict(format!("container {} is still running", predecessor.info().name)));
        }
        if heir.info().image_id != predecessor.info().image_id {
            return Ok(());
        }
        let moved = tokio::task::spawn_blocking(move || {
            let _operations = operations;
            hand_over(&predecessor.upper(), &heir.upper())
        });
        let moved = moved.await.unwrap_or_else(|panic| Err(io::Error::other(panic)));
        moved.map_err(|e| internal(&format!("give container {target} the files of its predecessor"), e))
    }
}

/// Replaces an empty directory by another one, which becomes empty. Completes an earlier call that was interrupted.
fn hand_over(from: &Path, to: &Path) -> io::Result<()> {
    if from.exists() && fs::read_dir(to)?.next().is_none() {
        fs::rename(from, to)?;
    }
    // After a power cut, the next task looks for the files in this container.
    fs::File::open(to.join(".."))?.sync_all()?;
    // A removal may have deleted the whole container, and its directory must not return.
    match fs::create_dir(from) {
        Err(e) if !matches!(e.kind(), io::ErrorKind::AlreadyExists | io::ErrorKind::NotFound) => Err(e),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_or_interrupted_handover_keeps_the_files() {
        let scratch = tempfile::tempdir().expect("a directory");
        let [from, to] = ["old", "new"].map(|name| scratch.path().join(name));
        for dir in [&from, &to] {
            fs::create_dir(dir).expect("created");
        }
        fs::write(from.join("app.db"), "orders").expect("written");
        for is_interrupted in [false, true, false] {
            hand_over(&from, &to).expect("handed over");
            assert_eq!(fs::read_to_string(to.join("app.db")).expect("read"), "orders");
            assert_eq!(fs::read_dir(&from).expect("a directory").count(), 0);
            if is_interrupted {
                fs::remove_dir(&from).expect("removed");
            }
        }
    }
}
