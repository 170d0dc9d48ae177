//! Sends the orders of a restore. `skep_plan::moving::restore` decides, and [`crate::moving`] stores each step.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use skep_plan::moving::{Reports, restore};
use skep_state::Store;
use skep_types::backoff::Backoff;
use skep_types::control::{Code, ControlError};
use skep_types::moving::{MoveStep, OrderState, VolumeAction, VolumeMove, VolumeOrder, VolumeReport};
use skep_types::object::NodeState;
use skep_types::restore::{Restore, RestoreSource};
use skep_types::stored_backup::{FetchOrder, Reading, StoredBackup};
use skep_types::{MoveId, NodeId};
use tokio::time::Instant;

use crate::control::{backup_access, backup_keeper};
use crate::links::VolumeClient;
use crate::moving::{client, send};
use crate::shared::Shared;

/// First and longest interval between two queries. A list takes milliseconds, a download can take hours.
pub(crate) const POLL: Backoff = Backoff { first: Duration::from_millis(10), max: Duration::from_millis(100) };

/// The orders that let a node read backups.
pub(crate) struct Download {
    pub(crate) order: FetchOrder,
    /// Name of the service, under which another node keeps its backups.
    service: String,
}

impl Download {
    /// Creates the orders for a source.
    ///
    /// # Errors
    /// Returns a text that names what is missing.
    pub(crate) fn new(store: &Store, source: &RestoreSource) -> Result<Self, String> {
        let direct = |order| Ok(Self { order, service: String::new() });
        let service = match source {
            RestoreSource::Kept(id) => return direct(FetchOrder { kept: id.clone(), ..FetchOrder::default() }),
            RestoreSource::Target { location, access } => {
                return direct(FetchOrder { from: location.clone(), access: (**access).clone(), ..FetchOrder::default() });
            }
            RestoreSource::Scheduled(id) => store.service(*id).ok_or("the service with the backups was removed")?,
        };
        let service_name = service.spec.name.clone();
        let settings =
            store.options(service.id).backup.clone()?.ok_or_else(|| format!("{service_name} has no scheduled backups"))?;
        let address = |id: NodeId, addr: Option<Ipv4Addr>, is_ready: bool| {
            let down = || format!("{}, which has the backups, is down", store.node_name(id));
            addr.filter(|_| is_ready).map(|addr| (id, addr)).ok_or_else(down)
        };
        let keeper = backup_keeper(store, &settings)?;
        let node = keeper.map(|node| address(node.id, node.dial_addr(), node.state != NodeState::Down)).transpose()?;
        let access = backup_access(store, &settings)?;
        Ok(Self { order: FetchOrder { from: settings.to, node, access, ..FetchOrder::default() }, service: service_name })
    }

    /// Returns the node that keeps the backups, with the order that lets `reader` reach them.
    pub(crate) fn keeper(&self, reader: NodeId) -> Option<(NodeId, VolumeAction)> {
        Some((self.order.node?.0, VolumeAction::KeepBackup { from: reader, service: self.service.clone() }))
    }
}

/// Connections that stay open for the orders about some volumes.
pub(crate) struct Orders<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) clients: &'a mut BTreeMap<NodeId, VolumeClient>,
    pub(crate) id: MoveId,
    pub(crate) volumes: &'a [String],
}

impl Orders<'_> {
    /// Sends an order.
    ///
    /// # Errors
    /// [`Code::FailedPrecondition`] if the node has answered that it cannot follow it.
    pub(crate) async fn send(&mut self, node: NodeId, action: VolumeAction) -> Result<VolumeReport, ControlError> {
        let client = self.clients.remove(&node).map_or_else(|| client(self.shared, node), Ok)?;
        let report = send(&client, VolumeOrder { id: self.id, volumes: self.volumes.to_vec(), action }).await?;
        self.clients.insert(node, client);
        Ok(report)
    }

    /// Like [`send`](Self::send). Returns `None` if the node does not answer.
    async fn report(&mut self, node: NodeId, action: VolumeAction) -> Option<VolumeReport> {
        match self.send(node, action).await {
            Ok(report) => Some(report),
            Err(error) if error.code == Code::FailedPrecondition => Some(VolumeReport::from(OrderState::Failed(error.message))),
            Err(error) => {
                tracing::debug!(%node, %error, "volumes: no answer to an order");
                None
            }
        }
    }

    /// Sends the order that a step has for a node, if any.
    pub(crate) async fn for_step(&mut self, node: NodeId, action: Option<VolumeAction>) -> Option<VolumeReport> {
        let action = action?;
        // A removed node has nothing to confirm.
        let is_removed = self.shared.store().node(node).is_none();
        if is_removed { Some(VolumeReport::from(OrderState::Complete)) } else { self.report(node, action).await }
    }
}

/// Sends the orders of the current step.
pub(crate) async fn ask(mut orders: Orders<'_>, state: &VolumeMove, restore: &Restore, reports: &mut Reports) {
    if matches!(state.step, MoveStep::Copying | MoveStep::LastPass) {
        reports.source = download(&mut orders, state, restore).await;
    }
    reports.target = orders.for_step(state.to, restore::target_order(state, reports)).await;
    if state.step.is_final() {
        // The loop of the moves asks again soon only if both reports are there.
        reports.source.clone_from(&reports.target);
    }
}

/// Orders the download, or queries its state.
async fn download(orders: &mut Orders<'_>, state: &VolumeMove, restore: &Restore) -> Option<VolumeReport> {
    let download = Download::new(&orders.shared.store(), restore.source.as_ref()?);
    let mut download = match download {
        Ok(download) => download,
        Err(text) => return Some(VolumeReport::from(OrderState::Failed(text))),
    };
    download.order.until = StoredBackup::time_of(&restore.backups);
    download.order.origins = restore.backups.iter().map(|backup| (backup.volume.clone(), backup.origin)).collect();
    let keeper = download.keeper(state.to);
    if let Some((node, action)) = keeper.clone() {
        let report = orders.report(node, action).await?;
        if report.state != OrderState::Complete {
            return Some(report);
        }
    }
    let report = orders.report(state.to, VolumeAction::Fetch(Box::new(download.order))).await?;
    // Without these orders, a node forgets the work after an hour. The target would repeat its failure until then.
    match &report.state {
        OrderState::Failed(_) => drop(orders.report(state.to, VolumeAction::Release).await),
        OrderState::Working => return Some(report),
        OrderState::Complete | OrderState::Impossible(_) => {}
    }
    if let Some((node, _)) = keeper.filter(|(node, _)| *node != state.to) {
        orders.report(node, VolumeAction::Release).await;
    }
    Some(report)
}

/// Lets a node read backups, and waits for the result. Returns the text of an error.
pub(crate) async fn read_on(
    shared: &Shared,
    node: NodeId,
    id: MoveId,
    volumes: Vec<String>,
    (fetch, reading): (FetchOrder, Reading),
    limit: Option<Duration>,
) -> Result<VolumeReport, String> {
    let begun = Instant::now();
    let client = client(shared, node).map_err(|error| error.message)?;
    let order = |action| send(&client, VolumeOrder { id, volumes: volumes.clone(), action });
    let mut pause = POLL.first;
    let result = loop {
        let report =
            order(VolumeAction::Read(Box::new(fetch.clone()), reading.clone())).await.map_err(|error| error.message)?;
        match report.state {
            OrderState::Complete => break Ok(report),
            OrderState::Failed(text) | OrderState::Impossible(text) => break Err(text),
            OrderState::Working if limit.is_some_and(|limit| begun.elapsed() > limit) => {
                break Err(format!("{} does not answer", fetch.from));
            }
            OrderState::Working => tokio::time::sleep(pause).await,
        }
        pause = POLL.after(pause);
    };
    // Without this order, the node forgets the work after an hour.
    let _ = order(VolumeAction::Release).await;
    result
}
