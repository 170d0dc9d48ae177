//! Tells the nodes where the changes of their volumes go, and stores what follows from their reports. `skep_plan::backups` decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use skep_plan::backups::{HistoryGroup, histories, with_reports};
use skep_state::Store;
use skep_types::moving::VolumeAction;
use skep_types::object::NodeState;
use skep_types::volume_history::HistoryOrder;
use skep_types::{MoveId, NodeId};
use tokio::time::Instant;

use crate::control::backup_access;
use crate::links::VolumeClient;
use crate::restore::Orders;
use crate::shared::Shared;

/// Interval at which the leader looks for changed orders, and at which it asks for reports.
const INTERVAL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(5));

/// The last exchange with a node.
struct Contact {
    node: NodeId,
    at: Instant,
    /// The orders that it has confirmed.
    orders: Option<Vec<HistoryOrder>>,
    clients: BTreeMap<NodeId, VolumeClient>,
}

/// The groups of a node, and their orders. The keys reach only this node.
type Work = (Vec<HistoryGroup>, Vec<HistoryOrder>);

fn work(store: &Store, groups: Vec<HistoryGroup>) -> Work {
    let order = |group: HistoryGroup| {
        let settings = store.options(group.service.id).backup()?;
        // The next backup reports a secret that is unusable.
        let (to, access) = (settings.to.clone(), backup_access(store, settings).ok()?);
        let order =
            HistoryOrder { volumes: group.volumes.iter().cloned().collect(), to, access, keeps_mounts: group.keeps_mounts };
        Some((group, order))
    };
    groups.into_iter().filter_map(order).unzip()
}

/// Keeps the histories while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let (mut wanted, mut seen) = (BTreeMap::<NodeId, Work>::new(), None);
    // A node has `None` during an exchange.
    let (mut contacts, mut exchanges) = (BTreeMap::<NodeId, Option<Contact>>::new(), FuturesUnordered::new());
    loop {
        let store = shared.store();
        if seen.replace(store.applied()) != Some(store.applied()) {
            wanted = histories(&store).into_iter().map(|(node, groups)| (node, work(&store, groups))).collect();
            contacts.retain(|node, contact| contact.is_none() || store.node(*node).is_some());
            for node in contacts.keys() {
                wanted.entry(*node).or_default();
            }
        }
        for (node, work) in
            wanted.iter().filter(|(node, _)| store.node(**node).is_some_and(|node| node.state == NodeState::Ready))
        {
            let new = || Some(Contact { node: *node, at: Instant::now(), orders: None, clients: BTreeMap::new() });
            let is_due = |contact: &mut Contact| {
                contact.orders.as_ref() != Some(&work.1) || (!work.1.is_empty() && contact.at.elapsed() >= INTERVAL.1)
            };
            exchanges.extend(
                contacts
                    .entry(*node)
                    .or_insert_with(new)
                    .take_if(is_due)
                    .map(|contact| exchange(shared, contact, work.clone())),
            );
        }
        drop(store);
        let next = shared.next_turn(INTERVAL.0);
        while let Ok(Some(contact)) = tokio::time::timeout_at(next, exchanges.next()).await {
            contacts.insert(contact.node, Some(contact));
        }
        tokio::time::sleep_until(next).await;
    }
}

/// Sends a node its orders, and stores what its reports change.
async fn exchange(shared: &Shared, mut contact: Contact, (groups, orders): Work) -> Contact {
    let mut sending = Orders { shared, clients: &mut contact.clients, id: MoveId::default(), volumes: &[] };
    contact.at = Instant::now();
    let reports = match sending.send(contact.node, VolumeAction::Histories(orders.clone())).await {
        Ok(report) => report.histories,
        Err(error) => {
            tracing::debug!(node = %contact.node, %error, "backups: no answer about the histories");
            return Contact { orders: None, ..contact };
        }
    };
    for group in &groups {
        let id = group.service.id;
        if with_reports(&group.service, group, &reports, shared.clock.now()).is_some()
            && let Err(error) = shared.change_service(id, |service, _, now| with_reports(service, group, &reports, now)).await
        {
            tracing::warn!(%error, service = %id, "backups: cannot store the state of a history; trying again");
        }
    }
    Contact { orders: Some(orders), ..contact }
}
