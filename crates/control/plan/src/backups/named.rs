//! Compares the known backups with a target that a user has just named. It may be empty, or have an older state.

use std::collections::{BTreeMap, BTreeSet};

use skep_options::backup::Backup;
use skep_state::{ObjectKey, Op, ServiceTag, Store, Transaction};
use skep_types::Time;
use skep_types::backup::{BackupItem, LastBackup};
use skep_types::object::{Cluster, Node, Service};
use skep_types::stored_backup::BackupInfo;
use skep_types::volume_record::RecordedBackups;

use super::sources;

/// The result of a search in a target.
#[derive(Debug)]
pub struct TargetContent {
    /// The target, as in the label `skep.backup.to`.
    pub to: String,
    /// The newest backup under each name. `None` if the search has failed.
    pub newest: Option<BTreeMap<String, BackupInfo>>,
}

fn settings_for<'a>(store: &'a Store, service: &Service, to: &str) -> Option<&'a Backup> {
    store.options(service.id).backup().filter(|settings| settings.to == to)
}

/// Returns the names of the backups that the swarm has made in a target, or has tried to make.
#[must_use]
pub fn names_in(store: &Store, to: &str) -> BTreeSet<String> {
    let services = store.services_with(ServiceTag::Backups).filter(|service| settings_for(store, service, to).is_some());
    let items = services.filter_map(|service| service.backup.as_deref()).flat_map(|state| state.items.keys());
    let volumes = store.volumes().map(|record| &record.claim.name);
    items.chain(volumes.filter(|name| store.recorded_backup(name).is_some_and(|known| known.to == to))).cloned().collect()
}

impl TargetContent {
    /// Returns the latest backup that is left: the known one, an earlier one, or none.
    fn left_of(&self, name: &str, last: LastBackup) -> Option<LastBackup> {
        let Some(newest) = &self.newest else { return Some(last) };
        let found = newest.get(name).filter(|found| !found.is_damaged)?;
        let is_earlier = found.time.unix_seconds() < last.at.unix_seconds();
        Some(if is_earlier { LastBackup { at: found.time, size: found.size, sent: found.sent, ..last } } else { last })
    }

    /// Returns the service without the backups that the target lacks, and with new ones due. After a failed search, all are due. `None` if
    /// nothing changes.
    #[must_use]
    pub fn correct_service(&self, store: &Store, service: &Service, now: Time) -> Option<Service> {
        let settings = settings_for(store, service, &self.to)?;
        let sources = sources(store, service, settings);
        let mut state = service.backup.clone()?;
        for (name, item) in &mut state.items {
            let last = item.last.and_then(|last| self.left_of(name, last));
            if last != item.last || last.is_none() {
                let overdue_at = settings.overdue(&state.zone, now);
                let BackupItem { due, attempt, together, is_manual, .. } = std::mem::take(item);
                *item = BackupItem { due, is_manual, attempt, together, last, overdue_at, ..BackupItem::default() };
            } else if self.newest.is_some() {
                continue;
            }
            if sources.contains_key(name) {
                (item.due, item.failures, item.retry_at) = (item.due.or(Some(now)), 0, None);
            }
        }
        Some(Service { backup: Some(state), ..service.clone() }).filter(|new| new != service)
    }

    fn correct(&self, backups: &mut RecordedBackups) {
        backups.retain(|name, known| {
            known.to != self.to || self.left_of(name, known.last).inspect(|left| known.last = *left).is_some()
        });
    }

    /// Returns the transaction that corrects the backups beside the records of volumes, from which new services would inherit them.
    #[must_use]
    pub fn correct_records(&self, store: &Store, now: Time) -> Transaction {
        let mut transaction = Transaction::new(now, Vec::new(), Vec::new());
        for old in store.nodes().filter(|node| !node.backups.is_empty()) {
            let mut node = Node::clone(old);
            self.correct(&mut node.backups);
            if node.backups != old.backups {
                transaction.reads.push((ObjectKey::Node(node.id), node.meta.version));
                transaction.ops.push(Op::PutNode(Box::new(node)));
            }
        }
        if let Some(old) = store.cluster() {
            let mut cluster = Cluster::clone(old);
            cluster.lost_holders.values_mut().for_each(|holder| self.correct(&mut holder.backups));
            if cluster != **old {
                transaction.reads.push((ObjectKey::Cluster, old.meta.version));
                transaction.ops.push(Op::PutCluster(Box::new(cluster)));
            }
        }
        transaction
    }
}
