//! Pausing and resuming containers with the cgroup freezer. A paused container still counts as running.

use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;

use super::Container;
use crate::Engine;
use crate::error::{Result, conflict, internal};

/// Max time for which an exec waits for the end of a pause that no user has asked for. That for a copy usually takes less than a second.
const READ_LIMIT: Duration = Duration::from_secs(10);
/// Interval at which it checks.
const READ_POLL: Duration = Duration::from_millis(20);

impl Engine {
    /// Pauses all processes of a container.
    ///
    /// # Errors
    /// 404, 409 if the container is not running or already paused, 500 when the kernel refuses.
    #[boxed]
    pub async fn pause(&self, target: &str) -> Result<()> {
        self.pause_with(target, false).await
    }

    /// Pauses a container while the engine reads its files. If the daemon ends before it calls [`Engine::unpause`], the next
    /// daemon resumes the container.
    ///
    /// # Errors
    /// The errors of [`Engine::pause`].
    #[boxed]
    pub async fn pause_to_read(&self, target: &str) -> Result<()> {
        self.pause_with(target, true).await
    }

    /// Waits while the engine reads the files of a container. Users cannot know when a backup or a standby does that.
    pub(crate) async fn await_read(&self, target: &str) {
        let Ok(container) = self.find(target) else { return };
        let end = tokio::time::Instant::now() + READ_LIMIT;
        while container.read(|info| info.paused) && container.record().paused_to_read && tokio::time::Instant::now() < end {
            tokio::time::sleep(READ_POLL).await;
        }
    }

    async fn pause_with(&self, target: &str, to_read: bool) -> Result<()> {
        let container = self.find(target)?;
        let _guard = container.ops.lock().await;
        if !container.is_running() {
            return Err(conflict(format!("container {} is not running", container.id)));
        }
        if container.info().paused {
            return Err(conflict(format!("container {} is already paused", container.id)));
        }
        if to_read {
            // Recorded first: after a crash, nothing else distinguishes this pause from that of a user.
            container.update(false, |r| r.paused_to_read = true)?;
        }
        self.freeze(&container, true).inspect_err(|_| _ = container.note(|r| r.paused_to_read = false))?;
        self.container_event(&container, "pause", []);
        Ok(())
    }

    /// Resumes a paused container.
    ///
    /// # Errors
    /// 404, 409 if the container is not paused, 500 when the kernel refuses.
    #[boxed]
    pub async fn unpause(&self, target: &str) -> Result<()> {
        let container = self.find(target)?;
        let _guard = container.ops.lock().await;
        if !container.info().paused {
            return Err(conflict(format!("Container {} is not paused", container.id)));
        }
        self.freeze(&container, false)?;
        self.container_event(&container, "unpause", []);
        Ok(())
    }

    fn freeze(&self, container: &Container, frozen: bool) -> Result<()> {
        let word = if frozen { "pause" } else { "unpause" };
        // Without a lease, the container stays frozen until its shim gets the next one.
        // After a restart of the daemon, only the file shows that the shim still has one.
        if frozen || !self.is_fenced(container) || container.bundle.join(skep_host_api::shim::LEASE_FILE).exists() {
            let changed = self.runtime.freeze(&self.cgroup(container), frozen);
            changed.map_err(|e| internal(&format!("{word} container {}", container.id), e))?;
        }
        container.update(false, |r| {
            r.info.paused = frozen;
            r.paused_to_read &= frozen;
        })
    }

    /// Resumes a paused container, so that it can react to a signal.
    pub(super) fn thaw(&self, container: &Container) {
        if container.info().paused
            && let Err(e) = self.freeze(container, false)
        {
            tracing::warn!(container = %container.id, error = %e, "paused container could not be resumed after a signal");
        }
    }

    /// Reads the freezer state of an adopted container. The previous daemon may have ended before it recorded a change, or while it
    /// kept the container paused itself.
    pub(crate) fn note_pause(&self, container: &Arc<Container>) {
        if container.record().paused_to_read {
            match self.freeze(container, false) {
                Ok(()) => {
                    tracing::info!(container = %container.id, "container resumed: the daemon ended while it read its files")
                }
                Err(e) => {
                    tracing::warn!(container = %container.id, error = %e, "container paused by the previous daemon could not be resumed")
                }
            }
        }
        let paused = self.runtime.is_frozen(&self.cgroup(container));
        // The shim freezes containers with a lease, too.
        if paused != container.info().paused && !(paused && crate::leases::duty::is_primary_of(&self.volumes, container)) {
            // If writing fails, the next change writes the record again.
            let _ = container.update(false, |r| r.info.paused = paused);
        }
    }
}

impl Container {
    /// Rejects an operation that is not possible while the container is paused. `target` is the container's name in the
    /// request.
    pub(super) fn must_not_be_paused(&self, target: &str, before: &str) -> Result<()> {
        if self.info().paused {
            return Err(conflict(format!("Container {target} is paused, unpause the container before {before}")));
        }
        Ok(())
    }
}
