//! A container's log: settings of the log file, and forwarding to log servers.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use skep_host_api::logfiles;
use skep_host_api::shim::LogConfig;
use skep_logdriver::{LogSettings, Shipper, about, attributes, check, with_defaults};
use skep_types::container::ContainerInfo;
use skep_types::logdriver;
use tokio::time::MissedTickBehavior;

use super::Container;
use crate::Engine;
use crate::error::Result;

/// Max time for sending the last records of a container that is being removed.
const FINISH_LIMIT: Duration = Duration::from_secs(3);

/// Interval at which rotated log files are compressed.
const PACK_PERIOD: Duration = Duration::from_secs(10);

/// True if `docker logs` can read the container's log. The driver may store nothing, or reading may be disabled by an
/// option.
#[must_use]
pub fn has_readable_log(info: &ContainerInfo) -> bool {
    // The options were valid when the container was created.
    info.host.log_driver != logdriver::NONE
        && !LogSettings::read(&info.host.log_driver, &info.host.log_opts).is_ok_and(|s| s.unreadable)
}

impl Engine {
    /// Returns the container's info and log settings. Records without a log driver were written by early versions of
    /// Skep; the daemon's default driver applies.
    fn logging(&self, info: &ContainerInfo) -> Result<(ContainerInfo, LogSettings)> {
        let mut info = info.clone();
        let (driver, options) = (&mut info.host.log_driver, &mut info.host.log_opts);
        if driver.is_empty() {
            with_defaults(driver, options, &self.config.log_driver, &self.config.log_opts);
        }
        let settings = check(driver, options)?;
        Ok((info, settings))
    }

    /// Returns the log settings for the shim.
    pub(super) fn log_config(&self, info: &ContainerInfo) -> Result<Option<LogConfig>> {
        let (info, settings) = self.logging(info)?;
        if info.host.log_driver == logdriver::NONE {
            return Ok(None);
        }
        let attrs = attributes(&info, &about(&info, &self.runtime.facts())?);
        let path = PathBuf::from(&info.log_path);
        Ok(Some(LogConfig {
            path,
            max_size: settings.max_size,
            max_files: settings.max_files,
            attrs,
            packs: settings.compress,
        }))
    }

    /// Connects to the log server of a container that is about to start. On a restart (`again`), an unreachable server
    /// is not an error: the records stay in the log file until it is available.
    pub(super) async fn reach_log_server(&self, info: &ContainerInfo, again: bool) -> Result<Option<Shipper>> {
        let (info, settings) = self.logging(info)?;
        let Some(remote) = settings.remote else { return Ok(None) };
        let about = about(&info, &self.runtime.facts())?;
        Ok(Some(if again { Shipper::later(remote, about) } else { Shipper::open(remote, about).await? }))
    }

    /// Starts to send the log records of a running container.
    pub(super) async fn ship(&self, container: &Arc<Container>, shipper: Option<Shipper>) {
        let Some(shipper) = shipper else { return };
        let path = PathBuf::from(container.info().log_path);
        let source = Arc::clone(container);
        self.shippers.start(shipper, &path, move || source.is_running()).await;
    }

    /// Starts to send the log records of a container that ran before the daemon started.
    pub(crate) async fn ship_later(&self, container: &Arc<Container>) {
        match self.reach_log_server(&container.info(), true).await {
            Ok(shipper) => self.ship(container, shipper).await,
            Err(e) => tracing::warn!(container = %container.id, error = %e, "container log is not sent to its log server"),
        }
    }

    /// Periodically compresses rotated log files. Works on one file at a time, so that it uses at most one CPU. The
    /// shim does not do this: it has a single thread, which must not delay the container's output.
    pub(crate) async fn pack_logs(engine: Weak<Self>) {
        let mut tick = tokio::time::interval(PACK_PERIOD);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            let Some(logs) = engine.upgrade().map(|e| e.packed_logs()) else { return };
            for (path, keep) in logs {
                // Continue until no file is left. After an error, the next tick tries again.
                while let Ok(true) = tokio::task::spawn_blocking({
                    let path = path.clone();
                    move || logfiles::pack_one(&path, keep)
                })
                .await
                .unwrap_or(Ok(false))
                .inspect_err(|e| tracing::warn!(log = %path.display(), error = %e, "rotated log file could not be compressed"))
                {
                }
            }
        }
    }

    /// Returns the logs whose rotated files are compressed, and the number of files that each keeps.
    fn packed_logs(&self) -> Vec<(PathBuf, u32)> {
        let settings = |i: &ContainerInfo| self.logging(i).ok().filter(|(_, s)| s.compress).map(|(_, s)| s.max_files);
        self.list().into_iter().filter_map(|i| settings(&i).map(|keep| (PathBuf::from(&i.log_path), keep))).collect()
    }

    /// Waits for a limited time until the last records of a removed container have been sent.
    pub(super) async fn finish_log(&self, container: &Container) {
        self.shippers.finish(&container.id, FINISH_LIMIT).await;
    }
}
