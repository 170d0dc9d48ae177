//! The load of this host's tasks for the managers. The executor may take long to read it while the host is busy, so this
//! happens in a separate task.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_types::clock::Clock;
use skep_types::load::{LoadReport, MAX_REPORTED, TaskLoad};
use skep_types::session::AgentMessage;
use skep_types::{ServiceId, TaskId, Time};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::Executor;

/// Interval of the readings.
const INTERVAL: Duration = Duration::from_secs(10);

/// A port with new connections is reported again after this time.
const REPEAT: Duration = Duration::from_secs(5);

/// The latest readings. Sessions with managers that support them are its receivers.
pub(crate) type LatestLoads = watch::Sender<Vec<(TaskId, TaskLoad)>>;

/// Reads the load regularly while a session needs it, until the future is dropped.
pub(crate) async fn follow(latest: LatestLoads, executor: Arc<dyn Executor>, clock: Arc<dyn Clock>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if latest.receiver_count() == 0 {
            continue;
        }
        let at = clock.now();
        let loads = executor.loads().await;
        if !loads.is_empty() {
            latest.send_replace(loads.into_iter().map(|(task, load)| (task, TaskLoad { at, ..load })).collect());
        }
    }
}

/// The latest published ports with new connections.
pub(crate) type LatestPorts = watch::Sender<Vec<u16>>;

/// Follows new connections to published ports, until the future is dropped. A port with many of them is reported every few seconds.
pub(crate) async fn follow_ports(latest: LatestPorts, executor: Arc<dyn Executor>) {
    let mut reported: BTreeMap<u16, Instant> = BTreeMap::new();
    loop {
        let ports = executor.connected_ports().await;
        let now = Instant::now();
        reported.retain(|_, at| now - *at < REPEAT);
        let new: Vec<u16> = ports.into_iter().filter(|port| reported.insert(*port, now).is_none()).take(MAX_REPORTED).collect();
        if !new.is_empty() {
            latest.send_replace(new);
        }
        // The executor may return again at once.
        tokio::task::yield_now().await;
    }
}

/// The latest services without tasks for which requests to their host names wait.
pub(crate) type LatestServices = watch::Sender<Vec<ServiceId>>;

/// Follows requests that wait for a task, until the future is dropped. They are reported until the task runs, so a report that does not
/// arrive is not repeated here.
pub(crate) async fn follow_services(latest: LatestServices, executor: Arc<dyn Executor>) {
    loop {
        let mut services = executor.requested_services().await;
        services.truncate(MAX_REPORTED);
        latest.send_replace(services);
        // The executor may return again at once.
        tokio::task::yield_now().await;
    }
}

/// Returns the messages that contain these readings.
pub(crate) fn messages(loads: &[(TaskId, TaskLoad)], sent: Time) -> impl Iterator<Item = AgentMessage> {
    loads
        .chunks(MAX_REPORTED)
        .map(move |tasks| AgentMessage::Load(LoadReport { sent, tasks: tasks.to_vec(), ..LoadReport::default() }))
}
