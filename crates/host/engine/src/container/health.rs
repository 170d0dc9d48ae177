//! Health checks: runs the check command in the container at regular intervals and updates the health status. A result
//! must never be applied to a later run of the container, and only one probe may run at a time.

use std::sync::{Arc, Weak};
use std::time::Duration;

use skep_host_api::shim::{Orphans, ShimRequest};
use skep_types::container::{ContainerState, ExecConfig};
use skep_types::health::{BUSY_CODE, BUSY_LABEL, Health, HealthConfig, HealthStatus, Probe};

use super::Container;
use super::attach::call_shim;
use crate::Engine;
use crate::error::Code;

/// Max bytes of a probe's output to keep; same limit as in Docker.
const OUTPUT: usize = 4096;
/// Max time for starting a probe. On a busy host, this may take longer than the probe itself, so it does not count towards the
/// timeout of the health check.
const START_LIMIT: Duration = Duration::from_secs(30);
/// Max time for killing a probe that exceeded its timeout.
const KILL_LIMIT: Duration = Duration::from_secs(5);

impl Engine {
    /// Starts a task that probes a running container until it ends. Does nothing if the container has no health check.
    pub(crate) fn watch_health(self: &Arc<Self>, container: &Arc<Container>) {
        let info = container.info();
        let Some(command) = super::program::health_command(&info.config) else { return };
        let Some(config) = info.config.health else { return };
        let can_be_busy = info.config.labels.contains_key(BUSY_LABEL);
        let (engine, container) = (Arc::downgrade(self), Arc::clone(container));
        let started = info.started_at;
        let mut phase = container.watch();
        let exits = phase.borrow().exits;
        tokio::spawn(async move {
            let probing = async {
                loop {
                    let starting = container.info().health.is_some_and(|h| h.status == HealthStatus::Starting);
                    let early = || starting && crate::now().since(started) < config.start_period;
                    tokio::time::sleep(config.probe_interval(early())).await;
                    if container.info().paused {
                        // Skip paused containers: they cannot respond, but are not unhealthy.
                        continue;
                    }
                    let Some(mut probe) = probe(&engine, &container, &config, &command).await else { return };
                    let Some(engine) = engine.upgrade() else { return };
                    probe.is_busy = can_be_busy && probe.exit_code == BUSY_CODE;
                    engine.metrics.checked(!probe.has_passed());
                    engine.note_health(&container, &config, probe, early());
                }
            };
            tokio::select! {
                () = probing => {}
                // The channel stays open as long as the container exists.
                _ = phase.wait_for(|p| p.removed || p.exits != exits || p.state != ContainerState::Running) => {}
            }
        });
    }

    /// Writes the latest probes to disk, for the next daemon.
    pub fn save_health(&self) {
        for container in self.containers().iter().filter(|c| c.is_running() && c.read(|info| info.health.is_some())) {
            if let Err(error) = container.update(false, |_| {}) {
                tracing::warn!(%error, "the latest results of a health check are not kept");
            }
        }
    }

    fn note_health(&self, container: &Container, config: &HealthConfig, probe: Probe, early: bool) {
        let mut changed = None;
        let was_busy = container.watch().borrow().is_busy;
        let change = |r: &mut super::ContainerRecord| {
            if r.info.state == ContainerState::Running {
                let health = r.info.health.get_or_insert_with(Health::default);
                changed = health.record(config, probe, early).then_some(health.status);
            }
        };
        // Write to disk only if the status changes. The results of single probes may be lost.
        let _ = container.note(change);
        let is_busy = container.watch().borrow().is_busy;
        if (changed.is_some() || is_busy != was_busy)
            && let Err(e) = container.update(false, |_| {})
        {
            tracing::error!(container = %container.id, error = %e, "changed health status could not be recorded");
        }
        let Some(status) = changed else { return };
        self.container_event(container, &format!("health_status: {}", status.as_str()), []);
    }
}

/// Runs one probe. Returns `None` if the container no longer runs.
async fn probe(engine: &Weak<Engine>, container: &Container, config: &HealthConfig, command: &[String]) -> Option<Probe> {
    let engine = engine.upgrade()?;
    let mut probe = Probe { start: crate::now(), exit_code: -1, ..Probe::default() };
    let exec = ExecConfig { cmd: command.to_vec(), attach_stdout: true, attach_stderr: true, ..ExecConfig::default() };
    let id = match engine.add_exec(&container.id, exec, true) {
        // The host no longer allows this program.
        Err(e) if e.code == Code::PermissionDenied => return Some(Probe { output: e.message, end: crate::now(), ..probe }),
        added => added.ok()?,
    };
    let mut output = Vec::new();
    let started = match tokio::time::timeout(START_LIMIT, engine.exec_start(&id, Orphans::Killed)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(e)) => Err(e.message),
        Err(_) => Err("timed out starting health check for container".to_owned()),
    };
    let mut stream = match started {
        Ok(stream) => stream,
        Err(output) => return Some(Probe { output, end: crate::now(), ..probe }),
    };
    let run = async {
        while let Some((_, data)) = stream.output.recv().await {
            let room = OUTPUT.saturating_sub(output.len());
            output.extend_from_slice(data.get(..room).unwrap_or(&data));
        }
        engine.execs.get(&id)
    };
    match tokio::time::timeout(config.probe_timeout(), run).await {
        Ok(Ok(info)) => probe.exit_code = info.exit_code.unwrap_or(-1),
        Ok(Err(e)) => output = e.message.into_bytes(),
        Err(_) => {
            let kill = ShimRequest::KillExec { exec: id, signal: 9 };
            // If the signal cannot be sent in time, the shim kills the probe when the container ends.
            let _ = tokio::time::timeout(KILL_LIMIT, call_shim(&container.bundle, &kill)).await;
            let limit = skep_units::duration::format(i64::try_from(config.probe_timeout().as_nanos()).unwrap_or(i64::MAX));
            let separator = if output.is_empty() { "" } else { ": " };
            let mut text = format!("Health check exceeded timeout ({limit}){separator}").into_bytes();
            text.append(&mut output);
            output = text;
        }
    }
    probe.output = String::from_utf8_lossy(&output).into_owned();
    probe.end = crate::now();
    Some(probe)
}
