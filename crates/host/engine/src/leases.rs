//! The leases of this host's volumes, and their way to the shims. A container that uses such a volume is frozen by its shim when the
//! lease ends, whatever happens to the daemon.

pub mod duty;
mod replaced;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use skep_host_api::shim::{LEASE_FILE, Response, SOCKET_FILE, ShimRequest, lease_content};
use skep_types::MoveId;
use skep_types::container::TASK_LABEL;
use skep_types::stamp::VolumeClaim;
use tokio::sync::{RwLock, RwLockReadGuard};

use self::replaced::ReplacedFiles;
use crate::Engine;
use crate::container::Container;
use crate::error::{Result, conflict, internal};
use crate::shim_client::ShimConnection;

/// Time for a shim to answer. It may be waiting for its processes to freeze.
const ANSWER: Duration = Duration::from_secs(3);
/// Time for which a start waits for a lease. After a reboot, the standby or the managers answer within a few seconds.
pub(crate) const START_WAIT: Duration = Duration::from_secs(10);
/// Time that must remain of a lease for a start, and the interval at which a start checks that.
const START_MARGIN: Duration = Duration::from_secs(1);
pub(crate) const POLL: Duration = Duration::from_millis(100);

/// Interval for logging the containers that have lost their lease.
const REPORT: Duration = Duration::from_secs(5);

/// The volumes that need a lease.
#[derive(Debug, Default)]
pub struct Leases {
    /// Their names and the end of the lease, by the id of their standby.
    all: Mutex<BTreeMap<MoveId, (Vec<String>, Duration)>>,
    /// Each container holds this from its look at `all` until it counts as running.
    starts: RwLock<()>,
    /// The volumes whose standby has just taken over.
    replaced: Mutex<ReplacedFiles>,
}

impl Leases {
    /// Sets the end of a lease. `None` if the volumes need none.
    pub fn set(&self, id: MoveId, volumes: &[String], until: Option<Duration>) {
        let mut all = crate::lock(&self.all);
        match until {
            Some(until) => all.insert(id, (volumes.to_vec(), until)),
            None => all.remove(&id),
        };
    }

    /// Returns the end of a container's lease. `None` if it needs none.
    pub(crate) fn of(&self, container: &Container) -> Option<Duration> {
        crate::lock(&self.all).values().filter(|(volumes, _)| container.uses_any(volumes)).map(|(_, until)| *until).min()
    }

    /// Waits for the containers that are starting with an earlier state of the leases.
    pub async fn wait_for_starts(&self) {
        drop(self.starts.write().await);
    }
}

/// Sends a request to the shim of a container. A container that has just ended needs none.
async fn tell(container: &Container, request: ShimRequest) -> io::Result<()> {
    let call = async { ShimConnection::open(&container.bundle).await?.call(&request).await };
    match tokio::time::timeout(ANSWER, call).await? {
        Ok(Response::Failed { message, .. }) if message.starts_with("unknown request") => {
            let text = "an earlier release has started it: restart it with skep service update --force";
            Err(io::Error::new(io::ErrorKind::Unsupported, text))
        }
        Ok(Response::Failed { .. }) => Err(io::ErrorKind::TimedOut.into()),
        Ok(_) => Ok(()),
        Err(_) if !container.bundle.join(SOCKET_FILE).exists() && container.has_exit_file() => Ok(()),
        Err(e) => Err(e),
    }
}

impl Container {
    /// Lets the shim freeze the container at most until this time, or with `None`, ends that freeze.
    ///
    /// # Errors
    /// `TimedOut` if the processes did not stop in time, or the freeze was over before.
    pub async fn hold(&self, until: Option<Duration>) -> io::Result<()> {
        tell(self, ShimRequest::Freeze { until }).await
    }

    /// Keeps users and backups from pausing, resuming or stopping the container while the guard lives.
    pub async fn exclude_operations(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.ops.lock().await
    }
}

impl Engine {
    /// Returns the running containers that use one of these volumes.
    pub fn writers(&self, volumes: &[String]) -> Vec<Arc<Container>> {
        self.containers().into_iter().filter(|container| container.has_started() && container.uses_any(volumes)).collect()
    }

    /// Returns the generation of the files in a volume.
    pub fn generation(&self, volume: &str) -> Option<u64> {
        self.volumes.get(volume).ok().map(|info| info.stamp.generation)
    }

    /// Refuses the tasks that still claim this generation of a volume, because its standby has taken over. They would otherwise start with
    /// the old files as soon as they need no lease.
    pub fn note_takeover(&self, volume: &str, generation: u64) {
        let mut replaced = crate::lock(&self.leases.replaced);
        // A user may have chosen these files again while the node was off.
        if self.generation(volume) == Some(generation) {
            replaced.add(volume.to_owned(), generation, self.runtime.uptime());
        }
    }

    /// Gives the files of a volume the stamp of a claim, before its task starts.
    pub(crate) fn claim_volume(&self, claim: &VolumeClaim) -> Result<()> {
        self.volumes.claim(claim)?;
        crate::lock(&self.leases.replaced).note_claim(claim);
        Ok(())
    }

    /// Sends the current leases to the containers that use one of these volumes.
    ///
    /// # Errors
    /// 500 if a shim does not answer.
    pub async fn renew_leases(&self, volumes: &[String]) -> Result<()> {
        self.send_leases(self.writers(volumes)).await
    }

    /// Like [`renew_leases`](Self::renew_leases) for containers that know that they need one. Only the shims of frozen ones are woken.
    ///
    /// # Errors
    /// 500 if a shim does not answer.
    pub async fn extend_leases(&self, volumes: &[String]) -> Result<()> {
        let write = |container: &Container| {
            let content = lease_content(self.leases.of(container)?);
            File::options()
                .write(true)
                .open(container.bundle.join(LEASE_FILE))
                .and_then(|mut file| file.write_all(&content))
                .ok()
        };
        self.send_leases(self.writers(volumes).into_iter().filter(|container| write(container).is_none()).collect()).await
    }

    /// Lets the containers that use one of these volumes get their stop signal at a time, unless they get another lease before.
    ///
    /// # Errors
    /// 500 if a shim does not answer.
    pub async fn stop_later(&self, volumes: &[String], at: Duration) -> Result<()> {
        for container in self.writers(volumes) {
            let told = tell(&container, ShimRequest::KillAt { signal: container.stop_signal(), at }).await;
            told.map_err(|e| internal(&format!("plan the stop of container {}", container.info().name), e))?;
        }
        Ok(())
    }

    async fn send_leases(&self, containers: Vec<Arc<Container>>) -> Result<()> {
        let renew = async |container: Arc<Container>| {
            let request = ShimRequest::Lease { until: self.leases.of(&container), is_paused: container.is_paused() };
            let needs_lease = matches!(request, ShimRequest::Lease { until: Some(_), .. });
            match tell(&container, request).await {
                Err(e) if needs_lease || e.kind() != io::ErrorKind::Unsupported => {
                    Err(internal(&format!("give container {} its lease", container.info().name), e))
                }
                _ => Ok(()),
            }
        };
        join_all(containers.into_iter().map(renew)).await.into_iter().collect()
    }

    /// Ends the freeze for a copy that these volumes' containers may still be in. Those without a lease stay frozen.
    pub async fn end_holds(&self, volumes: &[String]) {
        // This fails for a container that is not held. Otherwise its shim ends the hold a few seconds later.
        join_all(self.writers(volumes).iter().map(|container| container.hold(None))).await;
    }

    /// True if a container must stay frozen, because its lease has ended.
    pub(crate) fn is_fenced(&self, container: &Container) -> bool {
        self.leases.of(container).is_some_and(|until| until <= self.runtime.uptime())
    }

    /// Explains why a running container is frozen, if its lease has ended.
    pub(crate) fn fence_notice(&self, container: &Container) -> Option<String> {
        (container.is_running() && self.is_fenced(container)).then(|| {
            format!(
                "Container {} is frozen, because the standby of its volumes may have taken over. It continues or stops when this \
                 node reaches the standby or a manager",
                container.info().name
            )
        })
    }

    pub(crate) fn fence_notices(&self) -> Vec<String> {
        self.containers().iter().filter_map(|container| self.fence_notice(container)).collect()
    }

    /// Logs each container that loses its lease, until the engine is dropped. No manager may be there to report it.
    pub(crate) async fn report_fences(engine: Weak<Self>) {
        let mut reported = Vec::new();
        loop {
            tokio::time::sleep(REPORT).await;
            let Some(notices) = engine.upgrade().map(|engine| engine.fence_notices()) else { return };
            notices.iter().filter(|notice| !reported.contains(*notice)).for_each(|notice| tracing::warn!("{notice}"));
            reported = notices;
        }
    }

    /// Gives a created container its lease, if it needs one. The caller holds the guard until the container counts as running.
    ///
    /// # Errors
    /// 409 if the standby of its volumes grants no lease, 500 if the shim does not answer.
    pub(crate) async fn lease_for_start(
        &self,
        container: &Container,
        shim: &mut ShimConnection,
    ) -> Result<Option<RwLockReadGuard<'_, ()>>> {
        if !container.has_volumes() {
            return Ok(None);
        }
        let limit = self.runtime.uptime() + START_WAIT;
        loop {
            let guard = self.leases.starts.read().await;
            let now = self.runtime.uptime();
            let replaced = crate::lock(&self.leases.replaced).names(now);
            if container.uses_any(&replaced) && container.info().config.labels.contains_key(TASK_LABEL) {
                return Err(conflict("the standby of its volumes has taken over"));
            }
            match self.leases.of(container) {
                None => return Ok(Some(guard)),
                Some(until) if until > now + START_MARGIN => {
                    let sent = shim.call(&ShimRequest::Lease { until: Some(until), is_paused: false }).await;
                    return sent.map(|_| Some(guard)).map_err(|e| internal("give a container its lease", e));
                }
                Some(_) if now >= limit => {
                    return Err(conflict(
                        "its volume has a standby that may have taken over: it can start when this node reaches the standby or a manager",
                    ));
                }
                Some(_) => drop(guard),
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
