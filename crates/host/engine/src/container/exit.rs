//! End of a container's process: its exit status, and the release of its resources.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use skep_host_api::shim::{EXIT_FILE, Exit, Response, ShimRequest};
use skep_types::Time;
use skep_types::container::ContainerState;
use skep_types::health::HealthStatus;

use super::Container;
use super::lifecycle::{Intent, restart_delay};
use crate::Engine;
use crate::files::read_json;
use crate::shim_client::{Frame, ShimConnection};

/// Exit code if the shim was killed, so that the real code is unknown.
const UNKNOWN: i32 = 137;
/// Min time between two `oom` events of a container, so that they do not push other events out of the history.
const OOM_PAUSE: Duration = Duration::from_secs(1);

impl Engine {
    /// Kills the shim and all processes of a container.
    pub(super) async fn kill_processes(&self, container: &Container) {
        self.kill_group(&container.id, &container.bundle, self.cgroup(container)).await;
    }

    /// Kills the shim that runs a bundle and all processes in a cgroup.
    pub(crate) async fn kill_group(&self, id: &str, bundle: &Path, cgroup: String) {
        let (runtime, bundle) = (Arc::clone(&self.runtime), bundle.to_owned());
        // A panic has already been logged.
        let _ = tokio::task::spawn_blocking(move || runtime.clear(&bundle, &cgroup)).await;
        // The runtime library does not create a container while its state exists.
        let _ = skep_archive::remove_tree(&self.config.exec_root.join("rt").join(&id[..24]));
    }

    /// Kills the remaining processes of an interrupted or failed start, and releases its resources.
    pub(super) async fn clear(self: &Arc<Self>, container: &Container) {
        self.kill_processes(container).await;
        self.release(container).await;
        self.release_addresses(container);
    }

    /// Releases the resources that a container has only while it runs.
    async fn release(self: &Arc<Self>, container: &Container) {
        if let Err(e) = self.detach_networks(container).await {
            tracing::warn!(container = %container.id, error = %e, "network of a container could not be removed completely");
        }
        self.unmount_plugin_volumes(&container.id);
        let _ = skep_archive::remove_tree(&container.bundle);
    }

    /// Publishes the event `oom` whenever a running container reaches its memory limit. Returns if the container has no limit or
    /// cannot be watched: its exit then causes the event.
    async fn report_oom(&self, container: &Container) {
        if container.read(|info| info.host.memory == 0) {
            return;
        }
        let Ok(mut watch) = self.runtime.watch_oom(&self.cgroup(container)) else { return };
        while watch.next().await.is_ok() {
            container.note(|r| r.info.oom_killed = true);
            self.container_event(container, "oom", []);
            tokio::time::sleep(OOM_PAUSE).await;
        }
    }

    /// Follows the running process of a container, and returns its exit status.
    pub(super) async fn follow(self: Arc<Self>, container: Arc<Container>, connection: ShimConnection) -> Exit {
        let mut exit = std::pin::pin!(wait_exit(&container, connection));
        tokio::select! {
            biased;
            exit = &mut exit => exit,
            () = self.report_oom(&container) => exit.await,
        }
    }

    /// Records the exit of a container and releases its resources. Returns the delay before the next start of its restart policy.
    pub(super) async fn record_exit(
        self: &Arc<Self>,
        container: &Arc<Container>,
        exit: Exit,
        state: ContainerState,
        intent: Option<Intent>,
    ) -> Duration {
        if exit.at == 0 {
            // The shim was killed, but processes of the container may still be running.
            self.kill_processes(container).await;
        }
        let guard = container.ops.lock().await;
        let before = container.record();
        let at = if exit.at > 0 { Time(exit.at) } else { crate::now() };
        let ran = at.since(before.info.started_at);
        self.release(container).await;
        let stored = container.update(false, |r| {
            r.intent = intent;
            r.is_interrupted = exit.is_interrupted || self.closing.load(Ordering::Relaxed);
            r.info.state = state;
            r.info.exit_code = exit.code;
            r.info.oom_killed = exit.oom;
            r.info.finished_at = at;
            r.info.pid = 0;
            r.info.paused = false;
            if let Some(health) = &mut r.info.health {
                // Docker also reports a stopped container as unhealthy.
                health.status = HealthStatus::Unhealthy;
            }
            r.sandbox = None;
        });
        if let Err(e) = stored {
            tracing::error!(container = %container.id, error = %e, "exit of a container could not be recorded");
        }
        if intent != Some(Intent::Start) {
            self.release_addresses(container);
        }
        self.execs.forget_unstarted(&container.id);
        drop(guard);
        if intent != Some(Intent::Start) {
            self.unmount_unused().await;
        }
        self.publish_disconnected(&before).await;
        if exit.oom && !before.info.oom_killed {
            self.container_event(container, "oom", []);
        }
        let attributes =
            [("exitCode".to_owned(), exit.code.to_string()), ("execDuration".to_owned(), ran.as_secs().to_string())];
        let restarting = (intent == Some(Intent::Start)).then(|| ("restarting".to_owned(), "true".to_owned()));
        self.container_event(container, "die", attributes.into_iter().chain(restarting));
        container.count_exit();
        restart_delay(ran, before.info.restart_count)
    }
}

/// Waits until the process has ended and returns its exit status.
pub(super) async fn wait_exit(container: &Container, mut connection: ShimConnection) -> Exit {
    if connection.send(&ShimRequest::Wait).await.is_ok() {
        while let Ok(frame) = connection.next().await {
            if let Frame::Message(Response::Exited(exit)) = frame {
                return exit;
            }
        }
    }
    found_exit(container)
}

/// Reads the exit status that the shim recorded. If there is none, the shim was killed and the exit code is unknown.
pub(super) fn found_exit(container: &Container) -> Exit {
    let pid = container.info().pid;
    read_json::<Exit>(&container.dir.join(EXIT_FILE)).ok().filter(|e| e.pid == pid).unwrap_or(Exit {
        code: UNKNOWN,
        pid,
        is_interrupted: true,
        ..Exit::default()
    })
}
