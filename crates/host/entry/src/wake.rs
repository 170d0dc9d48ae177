//! Requests to services that have no task while they have no work. The first one starts the service, and all wait for its task.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_types::ServiceId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::serving::{Serving, Site};

/// Max time to wait for a task if the route has no time limit. A client that is told to come again is better off than one that waits for
/// a task that cannot start.
const LIMIT: Duration = Duration::from_secs(60);
/// Interval at which the daemon learns again which services are needed. A report can get lost, for example while the managers elect a
/// leader.
const REPEAT: Duration = Duration::from_secs(1);
/// Min time between reports, so that clients cannot flood the managers.
const PAUSE: Duration = Duration::from_millis(100);

/// Services without tasks, with the number of requests that wait for each.
#[derive(Debug, Default)]
pub(crate) struct Wanted(watch::Sender<BTreeMap<ServiceId, usize>>);

/// Counts a request until it is dropped.
struct Waiting<'a> {
    wanted: &'a Wanted,
    service: ServiceId,
}

impl Wanted {
    /// Returns a receiver that is notified of the first request for each service.
    pub(crate) fn subscribe(&self) -> watch::Receiver<BTreeMap<ServiceId, usize>> {
        self.0.subscribe()
    }

    fn begin(&self, service: ServiceId) -> Waiting<'_> {
        self.0.send_if_modified(|all| {
            let count = all.entry(service).or_default();
            *count += 1;
            *count == 1
        });
        Waiting { wanted: self, service }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.wanted.0.send_if_modified(|all| {
            match all.get_mut(&self.service) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(all.remove(&self.service)),
            }
            false
        });
    }
}

/// Waits until the daemon should learn which services are needed. `last` is the time of the previous report.
pub(crate) async fn next_report(wanted: &mut watch::Receiver<BTreeMap<ServiceId, usize>>, last: Instant) {
    let is_needed = !wanted.borrow().is_empty();
    tokio::select! {
        // The sender lives longer than the reports.
        _ = wanted.changed() => tokio::time::sleep_until(last + PAUSE).await,
        () = tokio::time::sleep_until(last + REPEAT), if is_needed => {}
    }
}

/// Starts the service of a route if it has no task, and waits until it has one. Returns the route with the task. `None` if the service
/// does not start, or if there was no reason to wait.
pub(crate) async fn started(serving: &Serving, site: &Site) -> Option<Arc<Site>> {
    let service = site.rules.wakes.filter(|_| !site.has_tasks())?;
    let mut changes = serving.changes();
    let _waiting = serving.wanted.begin(service);
    let limit = site.rules.timeout.map_or(LIMIT, Duration::from_millis);
    let started = async {
        loop {
            // Without this route, or if a user has stopped the service, there is nothing to wait for.
            let site = serving.latest(site).filter(|site| site.has_tasks() || site.rules.wakes.is_some())?;
            if site.has_tasks() {
                return Some(site);
            }
            changes.changed().await.ok()?;
        }
    };
    tokio::time::timeout(limit, started).await.ok().flatten()
}
