//! Serializes the whole store for raft snapshots. The indexes are rebuilt when a snapshot is read. The format must stay
//! readable by neighbouring releases.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use skep_options::ServiceOptions;
use skep_types::ServiceId;
use skep_types::alert::Alerts;
use skep_types::decode::Decode;
use skep_types::deploy::Deploy;
use skep_types::file::StoredFile;
use skep_types::history::ServiceHistory;
use skep_types::object::{Cluster, Network, Node, Service, Task};
use skep_types::site::{Issuer, Site};
use skep_types::spec::TaskSpec;
use skep_types::stack::StoredStack;
use skep_types::volume_set::VolumeSet;

use crate::codec::{Inline, SnapshotRecord, Unknown, Unreadable, unreadable};
use crate::timeline::RecordedEvent;
use crate::{ObjectKey, Rejection, Store};

/// The serialized form of a store.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Dump {
    applied: u64,
    cluster: Option<SnapshotRecord<Cluster>>,
    networks: Vec<SnapshotRecord<Network>>,
    nodes: Vec<SnapshotRecord<Node>>,
    services: Vec<SnapshotRecord<Service>>,
    revisions: Vec<(ServiceId, u64, SnapshotRecord<TaskSpec>)>,
    tasks: Vec<SnapshotRecord<Task>>,
    #[serde(default)]
    files: Vec<SnapshotRecord<StoredFile>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    histories: Vec<Inline<ServiceHistory>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    deploys: Vec<Inline<Deploy>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    stacks: Vec<Inline<StoredStack>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    alerts: Option<Inline<Alerts>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    issuer: Option<Inline<Issuer>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    sites: Vec<Inline<Site>>,
    /// `None` as long as the sets are derived from the services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sets: Option<Vec<SnapshotRecord<VolumeSet>>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    timeline: Vec<Inline<RecordedEvent>>,
    /// Fields that the writing release did not know.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unknown: Vec<(ObjectKey, Unknown)>,
}

impl Dump {
    /// Writes the dump as MessagePack with field names.
    ///
    /// # Errors
    /// I/O errors of `out`.
    pub fn write(&self, out: &mut dyn io::Write) -> io::Result<()> {
        skep_msgpack::write(out, self)
    }

    /// Serializes the dump into a buffer; see [`Dump::write`].
    ///
    /// # Errors
    /// Never fails in practice: all types can be serialized.
    pub fn to_vec(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.write(&mut bytes)?;
        Ok(bytes)
    }

    /// Reads a dump written by this release or a neighbouring one.
    ///
    /// # Errors
    /// [`Unreadable`].
    pub fn read(from: &mut dyn io::Read) -> Result<Self, Unreadable> {
        skep_msgpack::from_read(from).map_err(unreadable)
    }
}

/// The reason why a dump could not be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The dump contradicts itself.
    #[error(transparent)]
    Rejection(#[from] Rejection),
    /// The dump contains data that this release cannot read.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
}

/// Fields that the writer did not know: `kept` as read from the dump, `left` those that this release does not know
/// either.
struct UnknownFields {
    kept: BTreeMap<ObjectKey, Unknown>,
    left: BTreeMap<ObjectKey, Unknown>,
}

impl UnknownFields {
    fn read<T: Serialize + Decode>(
        &mut self,
        r: SnapshotRecord<T>,
        key: impl Fn(&T) -> ObjectKey,
    ) -> Result<Arc<T>, Unreadable> {
        let (object, unknown) = r.read(|o| self.kept.get(&key(o)).cloned())?;
        self.left.extend(unknown.map(|fields| (key(&object), fields)));
        Ok(object)
    }
}

impl Store {
    /// Serializes the store. Objects are shared, not copied.
    #[must_use]
    pub fn dump(&self) -> Dump {
        Dump {
            applied: self.applied,
            cluster: self.cluster.as_ref().map(SnapshotRecord::from),
            networks: self.networks.values().map(SnapshotRecord::from).collect(),
            nodes: self.nodes.values().map(SnapshotRecord::from).collect(),
            services: self.services.values().map(SnapshotRecord::from).collect(),
            revisions: self.revisions.iter().map(|((s, r), t)| (*s, *r, SnapshotRecord::from(t))).collect(),
            tasks: self.tasks.values().map(SnapshotRecord::from).collect(),
            files: self.files.values().map(SnapshotRecord::from).collect(),
            histories: self.histories.values().cloned().map(Inline).collect(),
            deploys: self.deploys.values().cloned().map(Inline).collect(),
            stacks: self.stacks.values().cloned().map(Inline).collect(),
            alerts: self.alerts.clone().map(Inline),
            issuer: self.issuer.clone().map(Inline),
            sites: self.sites.values().cloned().map(Inline).collect(),
            sets: self.sets.are_stored.then(|| self.sets().map(SnapshotRecord::from).collect()),
            timeline: self.timeline.since(0).into_iter().map(Inline).collect(),
            unknown: self.unknown.iter().map(|(key, fields)| (*key, (**fields).clone())).collect(),
        }
    }

    /// Rebuilds the store from a dump.
    ///
    /// # Errors
    /// [`RestoreError`].
    pub fn restore(dump: Dump) -> Result<Self, RestoreError> {
        let mut fields = UnknownFields { kept: dump.unknown.into_iter().collect(), left: BTreeMap::new() };
        let cluster = dump.cluster.map(|c| fields.read(c, |_| ObjectKey::Cluster)).transpose()?;
        let mut store = Self { applied: dump.applied, cluster, ..Self::default() };
        for n in dump.networks {
            let n = fields.read(n, |n| ObjectKey::Network(n.id))?;
            store.index.check_network(&n, store.networks.values().map(|n| (**n).clone()))?;
            store.index.add_network(&n);
            store.networks.insert(n.id, n);
        }
        for n in dump.nodes {
            let n = fields.read(n, |n| ObjectKey::Node(n.id))?;
            store.index.check_node(&n)?;
            store.index.add_node(&n);
            store.nodes.insert(n.id, n);
        }
        for x in dump.services {
            let x = fields.read(x, |x| ObjectKey::Service(x.id))?;
            let options = ServiceOptions::of(&x);
            store.index.check_service(&x, &options, |_| String::new())?;
            store.index.add_service(&x, options);
            store.services.insert(x.id, x);
        }
        for (service, revision, spec) in dump.revisions {
            let spec = fields.read(spec, |_| ObjectKey::Revision(service, revision))?;
            store.revisions.insert((service, revision), spec);
        }
        for t in dump.tasks {
            let t = fields.read(t, |t| ObjectKey::Task(t.id))?;
            store.index.check_task(&t)?;
            store.index.add_task(&t, store.revisions.get(&(t.service, t.revision)).map(|store| &**store));
            store.tasks.put(t.id, t);
        }
        for f in dump.files {
            let f = fields.read(f, |f| ObjectKey::File(f.id))?;
            store.index.check_file(&f)?;
            store.index.add_file(&f);
            store.files.insert(f.id, f);
        }
        store.sets.are_stored = dump.sets.is_some();
        for set in dump.sets.into_iter().flatten() {
            let set = fields.read(set, |set| ObjectKey::Set(set.id))?;
            store.sets.check(&set)?;
            store.sets.replace(set.id, Some(set));
        }
        store.derive_sets();
        store.histories = dump.histories.into_iter().map(|Inline(history)| (history.id, history)).collect();
        store.deploys = dump.deploys.into_iter().map(|Inline(deploy)| (deploy.stack.clone(), deploy)).collect();
        store.stacks = dump.stacks.into_iter().map(|Inline(stack)| (stack.name.clone(), stack)).collect();
        store.alerts = dump.alerts.map(|Inline(alerts)| alerts);
        store.issuer = dump.issuer.map(|Inline(issuer)| issuer);
        store.sites = dump.sites.into_iter().map(|Inline(site)| (site.name.clone(), site)).collect();
        store.timeline = dump.timeline.into_iter().map(|Inline(event)| event).collect();
        store.unknown = fields.left.into_iter().map(|(key, fields)| (key, Arc::new(fields))).collect();
        Ok(store)
    }
}
