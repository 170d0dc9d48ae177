//! The description of this host for the managers. The executor may take long to compute it while the host is busy, so this
//! happens in a separate task. Sessions use the latest result.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use skep_types::object::{DaemonStop, NodeDescription};
use skep_types::sync::lock;
use skep_types::underlay::{FloatingReport, HostNetwork, Reach};
use tokio::sync::watch;

use crate::lag::Lag;
use crate::{Executor, HostFacts, Uplink};

/// Interval for checking whether the description has changed.
const INTERVAL: Duration = Duration::from_secs(20);

/// The parts of the description that the executor does not know.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OwnFindings {
    pub(crate) reach: Reach,
    pub(crate) address_error: String,
    pub(crate) floating: Option<FloatingReport>,
}

pub(crate) struct Description {
    uplink: Arc<dyn Uplink>,
    host: HostFacts,
    own: Mutex<OwnFindings>,
    /// Latest result. `None` until the first one is complete.
    latest: watch::Sender<Option<NodeDescription>>,
    /// Number of requests for an immediate check.
    requests: watch::Sender<u64>,
    /// Set when the daemon stops.
    pub(crate) stop: OnceLock<DaemonStop>,
}

impl Description {
    pub(crate) fn new(uplink: Arc<dyn Uplink>, host: HostFacts) -> Self {
        Self {
            uplink,
            host,
            own: Mutex::default(),
            latest: watch::channel(None).0,
            requests: watch::channel(0).0,
            stop: OnceLock::new(),
        }
    }

    /// Keeps the description up to date until the future is dropped.
    pub(crate) async fn follow(self: Arc<Self>, executor: Arc<dyn Executor>, lag: Lag) {
        let mut requests = self.requests.subscribe();
        loop {
            let mut current = self.with_certificate(executor.describe().await);
            current.network = self.network().await;
            current.host_key = self.host.key;
            let own = lock(&self.own).clone();
            current.reach = own.reach;
            let mut warnings = lag.warnings();
            let failure = |FloatingReport { addr, error }: &FloatingReport| {
                error.as_ref().map(|why| format!("it cannot take the floating address {addr}: {why}"))
            };
            let floating_error = own.floating.as_ref().and_then(failure).unwrap_or_default();
            current.network.floating = own.floating;
            warnings.extend([own.address_error, floating_error, current.warning].into_iter().filter(|text| !text.is_empty()));
            current.warning = warnings.join("; ");
            self.latest.send_if_modified(|latest| {
                let is_new = latest.as_ref() != Some(&current);
                *latest = Some(current);
                is_new
            });
            // The sender lives as long as `self`.
            let _ = tokio::time::timeout(INTERVAL, requests.changed()).await;
        }
    }

    async fn network(&self) -> HostNetwork {
        let Some(underlay) = &self.host.underlay else { return HostNetwork::default() };
        let network = underlay.network().await.unwrap_or_else(|error| {
            tracing::warn!(error, "agent: cannot read the addresses of this host");
            self.latest.borrow().as_ref().map(|last| last.network.clone()).unwrap_or_default()
        });
        HostNetwork { is_translated: self.host.is_translated, ..network }
    }

    /// Changes the agent's own findings, and sends them if they differ.
    pub(crate) fn report(&self, change: impl FnOnce(&mut OwnFindings)) {
        let mut own = lock(&self.own);
        let before = own.clone();
        change(&mut own);
        if *own != before {
            self.refresh();
        }
    }

    /// See [`Reach::misses_most`].
    pub(crate) fn misses_most(&self) -> bool {
        lock(&self.own).reach.misses_most()
    }

    /// Requests an immediate check.
    pub(crate) fn refresh(&self) {
        self.requests.send_modify(|n| *n += 1);
    }

    /// Returns the latest description. Waits only for the first one.
    pub(crate) async fn latest(&self) -> NodeDescription {
        let mut changes = self.latest.subscribe();
        let latest = changes.wait_for(Option::is_some).await.ok().and_then(|latest| latest.clone());
        // The sender lives as long as `self`, so there always is one. Its certificate may be outdated.
        self.with_certificate(latest.unwrap_or_default())
    }

    /// Returns the changes of the description, beginning with the current one.
    pub(crate) fn changes(&self) -> watch::Receiver<Option<NodeDescription>> {
        let mut changes = self.latest.subscribe();
        changes.mark_changed();
        changes
    }

    fn with_certificate(&self, description: NodeDescription) -> NodeDescription {
        let (tls, certificate) = self.uplink.tls().unzip();
        NodeDescription { tls, certificate, stop: self.stop.get().copied(), ..description }
    }
}
