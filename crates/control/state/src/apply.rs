//! Applies transactions: completely or not at all, and with the same result on every manager. The result depends only
//! on the arguments.

use std::sync::Arc;

use imbl::OrdMap;
use skep_options::ServiceOptions;
use skep_options::hosts;
use skep_types::alert::Alerts;
use skep_types::control::newer;
use skep_types::file::StoredFile;
use skep_types::history::ServiceHistory;
use skep_types::object::{Meta, Network, Node, Service, Task, TaskState, Version};
use skep_types::site::Issuer;
use skep_types::spec::TaskSpec;
use skep_types::volume_set::VolumeSet;
use skep_types::{FileId, NetworkId, NodeId, ServiceId, TaskId, Time};

use crate::{Change, Op, Rejection, ServiceTag, Store, Transaction};

/// Data that is needed to undo an operation, in addition to its [`Change`].
enum UndoData {
    /// None. Operations that had no effect also have no change to undo.
    Object,
    Revision((ServiceId, u64), Option<Arc<TaskSpec>>),
    History(ServiceId, Option<Arc<ServiceHistory>>),
    Alerts(Option<Arc<Alerts>>),
    Issuer(Option<Arc<Issuer>>),
}

fn set<K: Ord + Clone, V: Clone>(table: &mut OrdMap<K, V>, id: K, value: Option<V>) {
    match value {
        Some(value) => drop(table.insert(id, value)),
        None => drop(table.remove(&id)),
    }
}

/// Creates the metadata for an object that is being written.
fn stamp(old: Option<Meta>, version: Option<u64>, time: Time) -> Meta {
    Meta {
        version: version.map_or_else(|| old.map_or(Version(0), |m| m.version), Version),
        created_at: old.map_or(time, |m| m.created_at),
        updated_at: time,
    }
}

impl Store {
    /// Applies the transaction at `index` of the log and returns the changes. A rejected transaction changes only
    /// [`Store::applied`].
    ///
    /// # Errors
    /// [`Rejection`].
    pub fn apply(&mut self, index: u64, transaction: &Transaction) -> Result<Vec<Change>, Rejection> {
        self.applied = index;
        if transaction.writes_sets() {
            self.store_sets();
        }
        if let Some((key, _)) = transaction.reads.iter().find(|(key, version)| self.version(*key) != *version) {
            return Err(Rejection::Stale { key: *key });
        }
        // Changes are made in place, so data that no snapshot shares is not copied. Rejections are rare and are undone
        // operation by operation.
        let (mut changes, mut steps) = (Vec::new(), Vec::new());
        for op in &transaction.ops {
            let step = self.before(op);
            match self.write(op, Some(index), transaction.time) {
                Ok(change) => {
                    steps.push((step, change.is_some()));
                    changes.extend(change);
                }
                Err(e) => {
                    for (step, changed) in steps.into_iter().rev() {
                        self.undo(step, if changed { changes.pop() } else { None });
                    }
                    return Err(e);
                }
            }
        }
        self.follow_services(&mut changes);
        let ended = self.deploy_events(transaction);
        for (stack, deploy) in &transaction.deploys {
            set(&mut self.deploys, stack.clone(), deploy.clone());
        }
        self.write_stacks(transaction, &changes);
        self.keep_unknown(transaction);
        self.record(index, &changes, transaction, ended);
        Ok(changes)
    }

    /// Applies one operation to a draft, as the planner does. Object versions are not changed.
    ///
    /// # Errors
    /// [`Rejection`]; the draft is then unchanged.
    pub fn stage(&mut self, op: &Op, time: Time) -> Result<(), Rejection> {
        self.write(op, None, time).map(|_| ())
    }

    fn write(&mut self, op: &Op, version: Option<u64>, time: Time) -> Result<Option<Change>, Rejection> {
        match op {
            Op::PutCluster(cluster) => {
                let mut cluster = (**cluster).clone();
                cluster.meta = stamp(self.cluster.as_ref().map(|o| o.meta), version, time);
                let new = Arc::new(cluster);
                let old = self.cluster.replace(new.clone());
                Ok(Some(Change::Cluster { old, new }))
            }
            Op::PutNode(node) => self.put_node((**node).clone(), version, time).map(Some),
            Op::PutService(service) => self.put_service((**service).clone(), version, time).map(Some),
            Op::PutTask(task) => self.put_task((**task).clone(), version, time).map(Some),
            Op::PutNetwork(network) => self.put_network((**network).clone(), version, time).map(Some),
            Op::PutFile(file) => self.put_file((**file).clone(), version, time).map(Some),
            Op::PutRevision { service, revision, spec } => {
                self.set_revision((*service, *revision), Some(spec.clone()));
                Ok(None)
            }
            Op::DeleteRevision { service, revision } => {
                self.set_revision((*service, *revision), None);
                Ok(None)
            }
            Op::PutHistory(history) => {
                set(&mut self.histories, history.id, Some(Arc::new((**history).clone())));
                Ok(None)
            }
            Op::DeleteHistory(id) => {
                set(&mut self.histories, *id, None);
                Ok(None)
            }
            Op::PutAlerts(alerts) => {
                self.alerts = Some(Arc::new((**alerts).clone()));
                Ok(None)
            }
            Op::PutIssuer(issuer) => {
                self.issuer = Some(Arc::new((**issuer).clone()));
                Ok(None)
            }
            Op::PutSite(site) => {
                let new = Arc::new((**site).clone());
                let old = self.sites.insert(new.name.clone(), new.clone());
                Ok(Some(Change::Site { old, new: Some(new) }))
            }
            Op::DeleteSite(name) => Ok(self.sites.remove(name).map(|old| Change::Site { old: Some(old), new: None })),
            Op::PutSet(set) => {
                self.sets.check(set)?;
                let meta = stamp(self.set(set.id).map(|o| o.meta), version, time);
                let new = Some(Arc::new(VolumeSet { meta, ..(**set).clone() }));
                Ok(Some(Change::Set { old: self.sets.replace(set.id, new.clone()), new }))
            }
            Op::DeleteSet(id) => Ok(self.sets.replace(*id, None).map(|old| Change::Set { old: Some(old), new: None })),
            Op::DeleteNode(id) => Ok(self.delete_node(*id)),
            Op::DeleteService(id) => Ok(self.delete_service(*id)),
            Op::DeleteTask(id) => Ok(self.delete_task(*id)),
            Op::DeleteNetwork(id) => self.delete_network(*id),
            Op::DeleteFile(id) => self.delete_file(*id),
            Op::Status { node, report } => {
                let Some(old) = self.tasks.get(&report.task) else { return Ok(None) };
                if old.node != Some(*node) || !newer(&report.status, &old.status) {
                    return Ok(None);
                }
                let task = Task { status: report.status.clone(), ..(**old).clone() };
                self.put_task(task, version, time).map(Some)
            }
            Op::NodeState { node, state, message } => {
                let Some(old) = self.nodes.get(node) else { return Ok(None) };
                if old.state == *state && old.message == *message {
                    return Ok(None);
                }
                let node = Node { state: *state, message: message.clone(), ..(**old).clone() };
                self.put_node(node, version, time).map(Some)
            }
        }
    }

    fn put_node(&mut self, mut node: Node, version: Option<u64>, time: Time) -> Result<Change, Rejection> {
        let (id, old) = (node.id, self.nodes.get(&node.id).cloned());
        node.meta = stamp(old.as_ref().map(|o| o.meta), version, time);
        node.state_since = old.as_ref().filter(|old| old.state == node.state).map_or(time, |old| old.state_since);
        self.index.check_node(&node)?;
        if let Some(old) = &old {
            self.index.remove_node(old);
        }
        self.index.add_node(&node);
        let new = Arc::new(node);
        self.nodes.insert(id, new.clone());
        Ok(Change::Node { id, old, new: Some(new) })
    }

    fn delete_node(&mut self, id: NodeId) -> Option<Change> {
        let old = self.nodes.remove(&id)?;
        self.index.remove_node(&old);
        Some(Change::Node { id, old: Some(old), new: None })
    }

    fn put_service(&mut self, mut service: Service, version: Option<u64>, time: Time) -> Result<Change, Rejection> {
        if self.sets.are_stored {
            // Its proposer may have read it before that.
            service = service.without_set_state();
        }
        let (id, old) = (service.id, self.services.get(&service.id).cloned());
        service.meta = stamp(old.as_ref().map(|o| o.meta), version, time);
        let services = &self.services;
        let name_of = |id| services.get(&id).map(|s| s.spec.name.clone()).unwrap_or_default();
        let options = ServiceOptions::of(&service);
        self.index.check_service(&service, &options, name_of)?;
        if let Some(old) = &old {
            self.index.remove_service(old);
        }
        self.index.add_service(&service, options);
        let new = Arc::new(service);
        self.services.insert(id, new.clone());
        Ok(Change::Service { id, old, new: Some(new) })
    }

    fn delete_service(&mut self, id: ServiceId) -> Option<Change> {
        let old = self.services.remove(&id)?;
        self.index.remove_service(&old);
        Some(Change::Service { id, old: Some(old), new: None })
    }

    fn put_task(&mut self, mut task: Task, version: Option<u64>, time: Time) -> Result<Change, Rejection> {
        let (id, old) = (task.id, self.tasks.get(&task.id).cloned());
        task.meta = stamp(old.as_ref().map(|o| o.meta), version, time);
        if let Some(old) = &old {
            let moved = old.node.is_some() && task.node != old.node;
            let other = (task.service, task.revision, task.pinned) != (old.service, old.revision, old.pinned);
            if task.status.state < old.status.state || task.desired < old.desired || moved || other {
                return Err(Rejection::Backwards { task: id });
            }
        }
        if task.running_since.is_none() && task.status.state == TaskState::Running {
            task.running_since = Some(time);
        }
        self.index.check_task(&task)?;
        // The revision of a task never changes, so the old and the new value have the same spec.
        let spec = self.revisions.get(&(task.service, task.revision)).map(|s| &**s);
        self.index.replace_task(old.as_deref(), Some(&task), spec);
        let new = Arc::new(task);
        self.tasks.put(id, new.clone());
        Ok(Change::Task { id, old, new: Some(new) })
    }

    fn delete_task(&mut self, id: TaskId) -> Option<Change> {
        let old = self.tasks.get(&id).cloned()?;
        self.tasks.remove(&id);
        self.index.remove_task(&old, self.revisions.get(&(old.service, old.revision)).map(|s| &**s));
        Some(Change::Task { id, old: Some(old), new: None })
    }

    fn put_network(&mut self, mut network: Network, version: Option<u64>, time: Time) -> Result<Change, Rejection> {
        let (id, old) = (network.id, self.networks.get(&network.id).cloned());
        network.meta = stamp(old.as_ref().map(|o| o.meta), version, time);
        self.index.check_network(&network, self.networks.values().map(|n| (**n).clone()))?;
        if let Some(old) = &old {
            self.index.remove_network(old);
        }
        self.index.add_network(&network);
        let new = Arc::new(network);
        self.networks.insert(id, new.clone());
        Ok(Change::Network { id, old, new: Some(new) })
    }

    fn delete_network(&mut self, id: NetworkId) -> Result<Option<Change>, Rejection> {
        self.check_unused(ServiceTag::Network(id), |s| s.spec.task.networks.iter().any(|n| n.target == id))?;
        if let Some((node, held)) = self.attached(id).next() {
            return Err(Rejection::Attached { node, container: held.container.chars().take(12).collect() });
        }
        let Some(old) = self.networks.remove(&id) else { return Ok(None) };
        self.index.remove_network(&old);
        Ok(Some(Change::Network { id, old: Some(old), new: None }))
    }

    fn put_file(&mut self, mut file: StoredFile, version: Option<u64>, time: Time) -> Result<Change, Rejection> {
        let (id, old) = (file.id, self.files.get(&file.id).cloned());
        file.meta = stamp(old.as_ref().map(|o| o.meta), version, time);
        self.index.check_file(&file)?;
        if let Some(old) = &old {
            self.index.remove_file(old);
        }
        self.index.add_file(&file);
        let new = Arc::new(file);
        self.files.insert(id, new.clone());
        Ok(Change::File { id, old, new: Some(new) })
    }

    fn delete_file(&mut self, id: FileId) -> Result<Option<Change>, Rejection> {
        self.check_unused(ServiceTag::File(id), |_| true)?;
        if let Some(file) = self.files.get(&id).cloned() {
            let tag = ServiceTag::FileName(file.spec.name.clone());
            self.check_unused(tag, |s| hosts::uses_file(&s.spec, file.spec.kind, &file.spec.name))?;
        }
        let Some(old) = self.files.remove(&id) else { return Ok(None) };
        self.index.remove_file(&old);
        Ok(Some(Change::File { id, old: Some(old), new: None }))
    }

    /// Returns the old values that the [`Change`] of `op` does not contain.
    fn before(&self, op: &Op) -> UndoData {
        match op {
            Op::PutRevision { service, revision, .. } | Op::DeleteRevision { service, revision } => {
                let key = (*service, *revision);
                UndoData::Revision(key, self.revisions.get(&key).cloned())
            }
            Op::PutHistory(history) => UndoData::History(history.id, self.histories.get(&history.id).cloned()),
            Op::DeleteHistory(id) => UndoData::History(*id, self.histories.get(id).cloned()),
            Op::PutAlerts(_) => UndoData::Alerts(self.alerts.clone()),
            Op::PutIssuer(_) => UndoData::Issuer(self.issuer.clone()),
            _ => UndoData::Object,
        }
    }

    /// Undoes the most recent operation and its change, if it made one.
    fn undo(&mut self, step: UndoData, change: Option<Change>) {
        match step {
            UndoData::Revision(key, old) => self.set_revision(key, old),
            UndoData::History(id, old) => set(&mut self.histories, id, old),
            UndoData::Alerts(old) => self.alerts = old,
            UndoData::Issuer(old) => self.issuer = old,
            UndoData::Object => {}
        }
        match change {
            None => {}
            Some(Change::Cluster { old, .. }) => self.cluster = old,
            Some(Change::Task { id, old, new }) => {
                let spec = new.iter().chain(&old).find_map(|t| self.revisions.get(&(t.service, t.revision))).cloned();
                self.index.replace_task(new.as_deref(), old.as_deref(), spec.as_deref());
                match old {
                    Some(old) => self.tasks.put(id, old),
                    None => self.tasks.remove(&id),
                }
            }
            Some(Change::Node { id, old, new }) => {
                new.iter().for_each(|n| self.index.remove_node(n));
                old.iter().for_each(|n| self.index.add_node(n));
                set(&mut self.nodes, id, old);
            }
            Some(Change::Service { id, old, new }) => {
                new.iter().for_each(|s| self.index.remove_service(s));
                old.iter().for_each(|s| self.index.add_service(s, ServiceOptions::of(s)));
                set(&mut self.services, id, old);
            }
            Some(Change::Network { id, old, new }) => {
                new.iter().for_each(|n| self.index.remove_network(n));
                old.iter().for_each(|n| self.index.add_network(n));
                set(&mut self.networks, id, old);
            }
            Some(Change::File { id, old, new }) => {
                new.iter().for_each(|f| self.index.remove_file(f));
                old.iter().for_each(|f| self.index.add_file(f));
                set(&mut self.files, id, old);
            }
            Some(Change::Set { old, new }) => {
                if let Some(id) = new.iter().chain(&old).next().map(|set| set.id) {
                    self.sets.replace(id, old);
                }
            }
            Some(Change::Site { old, new }) => {
                if let Some(name) = new.iter().chain(&old).next().map(|site| site.name.clone()) {
                    set(&mut self.sites, name, old);
                }
            }
        }
    }

    /// Rejects the removal of an object that a service uses. The service may have been created after the removal was
    /// requested.
    fn check_unused(&self, tag: ServiceTag, by: impl Fn(&Service) -> bool) -> Result<(), Rejection> {
        match self.services_with(tag).find(|s| by(s)) {
            Some(s) => Err(Rejection::InUse { by: s.id }),
            None => Ok(()),
        }
    }

    /// Replaces the task spec of a revision. Node loads are sums of reservations in these specs, so they are
    /// recalculated if the reservations differ.
    fn set_revision(&mut self, key: (ServiceId, u64), spec: Option<Arc<TaskSpec>>) {
        let (service, revision) = key;
        let old = self.revisions.get(&key).cloned();
        let takes = |s: &Option<Arc<TaskSpec>>| s.as_ref().map(|s| s.resources.clone()).unwrap_or_default();
        if self.is_in_use(service, revision) && takes(&old) != takes(&spec) {
            let tasks: Vec<Arc<Task>> = self.tasks_of_service(service).filter(|t| t.revision == revision).cloned().collect();
            tasks.iter().for_each(|t| self.index.remove_task(t, old.as_deref()));
            tasks.iter().for_each(|t| self.index.add_task(t, spec.as_deref()));
        }
        set(&mut self.revisions, key, spec);
    }
}

#[cfg(test)]
mod tests;
