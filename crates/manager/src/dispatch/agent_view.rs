//! Tracks what an agent has received, and determines the messages that it still needs. Pure. Every change is sent
//! exactly once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_state::{Change, Store};
use skep_types::control::{Assignment, KnownTask};
use skep_types::dataplane::{DataPlane, SharedPart};
use skep_types::entry::EntryView;
use skep_types::file::{FileSpec, SecretDriverResponse, StoredFile};
use skep_types::object::{Node, TaskState};
use skep_types::session::ManagerMessage;
use skep_types::spec::{PortConfig, Role};
use skep_types::{FileId, NodeId, ServiceId, TaskId};

use super::{assignments, dataplane, progress};
use crate::rotation::CertificateMessages;
use crate::tables::TableUpdate;

/// The fields of an assignment whose changes are sent.
type SentFields = (TaskState, Vec<PortConfig>);

fn key(a: &Assignment) -> SentFields {
    (a.task.desired, a.ports.clone())
}

/// The state of one agent as known from the messages sent to it.
pub(crate) struct AgentView {
    node: NodeId,
    tasks: BTreeMap<TaskId, SentFields>,
    /// The tasks that the agent knows from an earlier session, with the state that it last observed.
    known: Vec<KnownTask>,
    /// Digest of the agent's data plane.
    plane: u64,
    /// Host names and certificates in the last data plane.
    entry: Option<SharedPart<EntryView>>,
    /// Secrets and configs that the agent has.
    files: BTreeSet<FileId>,
    /// Secrets requested from drivers for the agent's tasks. Each is requested only once, whatever the result.
    requested: BTreeSet<(TaskId, FileId)>,
    /// The requests that have not been sent to drivers yet.
    pending: Vec<(TaskId, FileId)>,
    managers: Vec<(NodeId, String)>,
    role: Role,
    certificates: CertificateMessages,
    /// The last change that removed a task of this agent from load balancing, until the agent was notified that all
    /// nodes have applied it.
    pub(crate) drain: Option<u64>,
}

impl AgentView {
    /// Creates the view of an agent that already has the tasks `known`, a data plane with the digest `plane`, and
    /// `files`.
    pub(crate) fn new(node: NodeId, role: Role, known: Vec<KnownTask>, plane: u64, files: Vec<FileId>) -> Self {
        let tasks = known.iter().map(|k| (k.task, (k.desired, k.ports.clone()))).collect();
        let files = files.into_iter().collect();
        let (requested, pending) = (BTreeSet::new(), Vec::new());
        let certificates = CertificateMessages::default();
        Self {
            node,
            tasks,
            known,
            plane,
            entry: None,
            files,
            requested,
            pending,
            managers: Vec::new(),
            role,
            certificates,
            drain: None,
        }
    }

    /// Returns the first messages of a session. `planes` builds the agent's data plane, which must be at least as new
    /// as `store`. The data plane is sent before the tasks that need it.
    pub(crate) fn initial_messages(&mut self, store: &Store, planes: &dyn Fn() -> DataPlane) -> Vec<ManagerMessage> {
        let mut out = self.managers(store);
        let plane = self.plane(planes);
        let (new, old) = self.files(store);
        out.extend(new);
        out.extend(plane);
        out.push(ManagerMessage::Follow { index: store.applied() });
        out.extend(old);
        let all = assignments::of_node(store, self.node);
        if self.known.is_empty() {
            self.tasks = all.iter().map(|a| (a.task.id, key(a))).collect();
            out.push(ManagerMessage::Complete { assignments: all });
        } else {
            // The managers may have lost reports, for example after restoring a backup. Sending the assignment makes
            // the agent report again.
            let ahead: BTreeMap<TaskId, TaskState> = self.known.drain(..).map(|k| (k.task, k.state)).collect();
            let lost = |a: &Assignment| ahead.get(&a.task.id).is_some_and(|state| *state > a.task.status.state);
            let now: BTreeMap<TaskId, SentFields> = all.iter().map(|a| (a.task.id, key(a))).collect();
            let remove = self.tasks.keys().filter(|t| !now.contains_key(t)).copied().collect();
            let put = all.into_iter().filter(|a| lost(a) || self.tasks.get(&a.task.id) != now.get(&a.task.id)).collect();
            self.tasks = now;
            // Sent even if empty, to mark the end of the initial state.
            out.push(ManagerMessage::Changes { put, remove });
        }
        out.extend(self.role(store));
        out.extend(self.certificates(store));
        out
    }

    /// Returns the messages for an agent after changes of the tables.
    pub(crate) fn changes(
        &mut self,
        store: &Store,
        update: &TableUpdate,
        planes: &dyn Fn() -> DataPlane,
    ) -> Vec<ManagerMessage> {
        let changes = match update {
            TableUpdate::Changes(c) => c,
            TableUpdate::Restart => {
                let mut out = self.managers(store);
                let plane = self.plane(planes);
                let (new, old) = self.files(store);
                out.extend(new);
                out.extend(plane);
                out.push(self.follow(store, true));
                out.extend(old);
                out.extend(self.all_task_changes(store));
                out.extend(self.role(store));
                out.extend(self.certificates(store));
                return out;
            }
        };
        let (mut tasks, mut services) = (Vec::new(), Vec::<ServiceId>::new());
        let (mut plane, mut nodes, mut certificates) = (false, false, false);
        let mut drained = None;
        for c in changes.iter().flat_map(|c| c.iter()) {
            plane |= dataplane::affected(c);
            if let Some(own) = progress::confirmation(c, self.node) {
                drained = Some(drained.unwrap_or(false) || own);
            }
            match c {
                Change::Task { id, old, new } => {
                    if old.iter().chain(new).any(|t| t.node == Some(self.node)) {
                        tasks.push(*id);
                    }
                }
                Change::Service { id, .. } => services.push(*id),
                Change::Node { id, old, new } => {
                    nodes |= visible_fields(old.as_deref()) != visible_fields(new.as_deref());
                    if *id == self.node {
                        certificates = true;
                        // Its labels may decide whether it has an entry.
                        plane |= store.cluster().is_some_and(|cluster| !cluster.entry_nodes.is_empty());
                    }
                }
                Change::Cluster { .. } => certificates = true,
                Change::Network { .. } | Change::File { .. } | Change::Site { .. } => {}
            }
        }
        for s in services {
            // The ports of a service may have changed, which are part of its tasks' assignments.
            tasks.extend(store.tasks_of_service(s).filter(|t| t.node == Some(self.node)).map(|t| t.id));
        }
        let mut out = Vec::new();
        if nodes {
            out.extend(self.managers(store));
        }
        let mut needs_files = !tasks.is_empty();
        let mut message = None;
        if plane {
            let before = self.entry_files();
            message = self.plane(planes);
            let now = self.entry_files();
            needs_files |= before != now || now.iter().any(|file| !self.files.contains(file));
        }
        let (new, old) = if needs_files { self.files(store) } else { Default::default() };
        out.extend(new);
        out.extend(message);
        // Sent before the tasks, so that a task to be stopped knows which change to wait for.
        out.extend(drained.map(|own| self.follow(store, own)));
        out.extend(old);
        out.extend(self.task_changes(store, tasks));
        if nodes {
            out.extend(self.role(store));
        }
        if certificates {
            out.extend(self.certificates(store));
        }
        out
    }

    /// Asks the agent to confirm the changes. With `own`, a task of this agent waits until all nodes have confirmed.
    fn follow(&mut self, store: &Store, own: bool) -> ManagerMessage {
        let index = store.applied();
        if own {
            self.drain = Some(index);
        }
        ManagerMessage::Follow { index }
    }

    fn all_task_changes(&mut self, store: &Store) -> Option<ManagerMessage> {
        let ids = self.tasks.keys().copied().chain(store.tasks_of_node(self.node).map(|t| t.id)).collect();
        self.task_changes(store, ids)
    }

    /// Returns the differences for these tasks, some of which may be deleted or belong to other nodes.
    fn task_changes(&mut self, store: &Store, mut ids: Vec<TaskId>) -> Option<ManagerMessage> {
        ids.sort_unstable();
        ids.dedup();
        let (mut put, mut remove) = (Vec::new(), Vec::new());
        for id in ids {
            match assignments::of_task(store, self.node, id) {
                Some(a) => {
                    let k = key(&a);
                    if self.tasks.get(&id) != Some(&k) {
                        self.tasks.insert(id, k);
                        put.push(a);
                    }
                }
                None => {
                    if self.tasks.remove(&id).is_some() {
                        remove.push(id);
                    }
                }
            }
        }
        (!put.is_empty() || !remove.is_empty()).then_some(ManagerMessage::Changes { put, remove })
    }

    /// The certificates and other files of the agent's entry.
    fn entry_files(&self) -> Vec<FileId> {
        self.entry.iter().flat_map(|view| view.files()).collect()
    }

    /// Returns the messages with secrets and configs that the node's tasks and its entry need, each in its own message because
    /// they may be large, and the message that removes those that nothing needs any more. The first ones precede the data plane,
    /// so that the entry has all files that it names; the other one follows.
    fn files(&mut self, store: &Store) -> (Vec<ManagerMessage>, Option<ManagerMessage>) {
        if !store.has_files() && self.files.is_empty() {
            return (Vec::new(), None);
        }
        let assignments::NeededFiles { kept: mut needed, driven } = assignments::files_of_node(store, self.node);
        // The data plane can be newer than `store`. The next change then contains the missing file.
        needed.extend(self.entry_files().into_iter().filter(|id| store.file(*id).is_some()));
        let new = needed.iter().filter(|id| !self.files.contains(id)).filter_map(|id| store.file(*id));
        let new: Vec<ManagerMessage> = new.map(|f| ManagerMessage::File(f.clone())).collect();
        self.requested.retain(|pair| driven.contains_key(pair));
        for ((task, file), starts) in driven {
            let has: Vec<FileId> =
                [file, StoredFile::id_for(file, task)].into_iter().filter(|id| self.files.contains(id)).collect();
            if has.is_empty() && starts && self.requested.insert((task, file)) {
                self.pending.push((task, file));
            }
            needed.extend(has);
        }
        let old: Vec<FileId> = self.files.difference(&needed).copied().collect();
        self.files = needed;
        (new, (!old.is_empty()).then_some(ManagerMessage::ForgetFiles(old)))
    }

    /// Takes the secrets that must now be requested from drivers.
    pub(crate) fn take_secret_requests(&mut self) -> Vec<(TaskId, FileId)> {
        std::mem::take(&mut self.pending)
    }

    /// Returns the message for the agent after a driver's answer. `refusals` is true if the agent supports error
    /// messages.
    pub(crate) fn secret(
        &mut self,
        store: &Store,
        (task, file): (TaskId, FileId),
        answer: Result<SecretDriverResponse, String>,
        refusals: bool,
    ) -> Option<ManagerMessage> {
        if !self.requested.contains(&(task, file)) {
            // The task has ended in the meantime.
            return None;
        }
        let stored = store.file(file)?;
        match answer {
            Ok(SecretDriverResponse { data, once }) => {
                let id = if once { StoredFile::id_for(file, task) } else { file };
                let new = self.files.insert(id);
                let spec = FileSpec { data, ..stored.spec.clone() };
                new.then(|| ManagerMessage::File(Arc::new(StoredFile { id, spec, ..(**stored).clone() })))
            }
            Err(why) => refusals.then_some(ManagerMessage::FileRefused { task, file, why }),
        }
    }

    fn managers(&mut self, store: &Store) -> Vec<ManagerMessage> {
        let managers: Vec<_> = store.nodes().filter_map(|n| n.manager.as_ref().map(|m| (n.id, m.addr.clone()))).collect();
        if self.managers == managers {
            return Vec::new();
        }
        self.managers.clone_from(&managers);
        vec![ManagerMessage::Managers(managers)]
    }

    fn plane(&mut self, planes: &dyn Fn() -> DataPlane) -> Option<ManagerMessage> {
        let plane = planes();
        self.entry.clone_from(&plane.entry);
        let digest = plane.digest();
        if std::mem::replace(&mut self.plane, digest) == digest {
            return None;
        }
        Some(ManagerMessage::DataPlane(Box::new(plane)))
    }

    fn certificates(&mut self, store: &Store) -> Vec<ManagerMessage> {
        let now = CertificateMessages::of(store, self.node);
        let out = now.since(&self.certificates);
        self.certificates = now;
        out
    }

    fn role(&mut self, store: &Store) -> Option<ManagerMessage> {
        let role = store.node(self.node)?.role;
        (std::mem::replace(&mut self.role, role) != role).then_some(ManagerMessage::RoleChanged { role })
    }
}

/// The fields of a node that agents receive in addition to the data plane.
fn visible_fields(n: Option<&Node>) -> Option<(Role, Option<&str>)> {
    n.map(|n| (n.role, n.manager.as_ref().map(|m| m.addr.as_str())))
}
