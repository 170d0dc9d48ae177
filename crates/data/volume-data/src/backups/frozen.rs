//! Containers that are frozen while the last changes of their volumes are read.
//!
//! Three things resume them: the end of the pass, a time limit, and the next daemon if this one is killed
//! ([`Engine::pause_to_read`](skep_engine::Engine)).

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use skep_backup::Counters;
use skep_engine::Engine;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// Max time for which containers are frozen. A database without an answer for longer is a failure.
pub(super) const LIMIT: Duration = Duration::from_secs(30);

pub(super) struct Frozen {
    engine: Arc<Engine>,
    volumes: Vec<String>,
    containers: BTreeSet<String>,
    /// Resumes the containers after [`LIMIT`].
    timer: JoinHandle<()>,
    is_late: Arc<AtomicBool>,
    runtime: Handle,
}

/// Returns the IDs of the containers that can write to any of the volumes.
fn writers(engine: &Engine, volumes: &[String]) -> BTreeSet<String> {
    let runs = |id: &String| engine.find(id).is_ok_and(|container| container.is_running() && !container.info().paused);
    volumes.iter().flat_map(|volume| engine.volume_users(volume)).filter(runs).collect()
}

async fn thaw(engine: &Arc<Engine>, containers: &BTreeSet<String>) {
    for id in containers {
        // It may have ended, or a user may have resumed or paused it.
        if engine.find(id).is_ok_and(|container| container.record().paused_to_read)
            && let Err(e) = engine.unpause(id).await
        {
            tracing::warn!(container = id, error = %e, "cannot resume the container after a backup of its volume");
        }
    }
}

impl Frozen {
    /// Freezes the containers that use any of the volumes. Blocks.
    pub(super) fn freeze(
        engine: &Arc<Engine>,
        volumes: Vec<String>,
        counters: &Arc<Counters>,
        runtime: &Handle,
    ) -> io::Result<Self> {
        let containers = writers(engine, &volumes);
        let late = Arc::clone(engine);
        let ids = containers.clone();
        let cancelled = Arc::clone(counters);
        // Begins first, so that it also covers a panic.
        let is_late = Arc::new(AtomicBool::new(false));
        let over = Arc::clone(&is_late);
        let timer = runtime.spawn(async move {
            tokio::time::sleep(LIMIT).await;
            over.store(true, Ordering::Relaxed);
            cancelled.is_cancelled.store(true, Ordering::Relaxed);
            thaw(&late, &ids).await;
        });
        let frozen = Self { engine: Arc::clone(engine), volumes, containers, timer, is_late, runtime: runtime.clone() };
        for id in &frozen.containers {
            if let Err(e) = runtime.block_on(engine.pause_to_read(id))
                && writers(engine, &frozen.volumes).contains(id)
            {
                let error = io::Error::other(format!("freeze container {id}: {e}"));
                let _ = frozen.thaw();
                return Err(error);
            }
        }
        Ok(frozen)
    }

    /// Resumes the containers.
    ///
    /// # Errors
    /// They were resumed too early, or another one has started meanwhile. The files may be a mixture of several moments.
    pub(super) fn thaw(self) -> io::Result<()> {
        let new = writers(&self.engine, &self.volumes);
        self.timer.abort();
        let is_late = self.is_late.load(Ordering::Relaxed);
        self.runtime.block_on(thaw(&self.engine, &self.containers));
        if is_late {
            let text =
                format!("reading the last changes took longer than {} s: try again when fewer files change", LIMIT.as_secs());
            return Err(io::Error::other(text));
        }
        match new.first() {
            Some(id) => Err(io::Error::other(format!("container {id} has begun to use the volume meanwhile: try again"))),
            None => Ok(()),
        }
    }
}
