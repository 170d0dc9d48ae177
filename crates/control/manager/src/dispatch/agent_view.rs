//! Tracks what an agent has received, and determines the messages that it still needs. Pure. Every change is sent
//! exactly once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_state::Store;
use skep_types::control::{Assignment, KnownTask};
use skep_types::dataplane::DataPlane;
use skep_types::edits::EDITS_FORMAT;
use skep_types::file::{FileSpec, SecretDriverResponse, StoredFile};
use skep_types::object::TaskState;
use skep_types::session::ManagerMessage;
use skep_types::spec::{PortConfig, Role};
use skep_types::{FileId, NodeId, TaskId};

use super::assignments;
use super::news::{Dispatched, News};
use crate::rotation::CertificateMessages;

/// The fields of an assignment whose changes are sent.
type SentFields = (TaskState, Vec<PortConfig>);

fn key(a: &Assignment) -> SentFields {
    (a.task.desired, a.ports.clone())
}

/// One version of the tables, with the shared parts that a node needs of it.
pub(super) struct Current {
    pub(super) store: Arc<Store>,
    /// The message that brings the agent's data plane to this version, unless it is the same.
    pub(super) plane: Option<ManagerMessage>,
    entry_files: Arc<Vec<FileId>>,
    managers: Arc<[(NodeId, String)]>,
}

/// The state of one agent as known from the messages sent to it.
pub(crate) struct AgentView {
    node: NodeId,
    tasks: BTreeMap<TaskId, SentFields>,
    /// The tasks that the agent knows from an earlier session, with the state that it last observed.
    known: Vec<KnownTask>,
    /// Digest of the agent's data plane.
    digest: u64,
    /// The agent's data plane, as the base of the next edits.
    plane: Option<DataPlane>,
    supports_edits: bool,
    /// The certificates and other files of the agent's entry.
    entry_files: Arc<Vec<FileId>>,
    /// Secrets and configs that the agent has.
    files: BTreeSet<FileId>,
    /// Secrets requested from drivers for the agent's tasks. Each is requested only once, whatever the result.
    requested: BTreeSet<(TaskId, FileId)>,
    /// The requests that have not been sent to drivers yet.
    pending: Vec<(TaskId, FileId)>,
    managers: Arc<[(NodeId, String)]>,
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
            digest: plane,
            plane: None,
            supports_edits: false,
            entry_files: Arc::default(),
            files,
            requested,
            pending,
            managers: Arc::default(),
            role,
            certificates,
            drain: None,
        }
    }

    /// Sets the version of edits that the agent supports.
    pub(super) fn with_edits(self, format: u32) -> Self {
        // A new node starts from the empty data plane, because peers are much shorter in edits.
        let plane = (self.digest == 0).then(DataPlane::default);
        Self { supports_edits: format == EDITS_FORMAT, plane, ..self }
    }

    /// Reads what all sessions share. The result must be turned into messages, because its data plane counts as sent.
    pub(super) fn read(&mut self, dispatched: &mut Dispatched) -> Current {
        let views = &mut dispatched.views;
        let plane = views.of_node(self.node);
        let own = plane.clone().without_own_peer();
        let digest = own.digest();
        let message = match &self.plane {
            _ if digest == self.digest => None,
            Some(sent) if self.supports_edits => Some(ManagerMessage::Edits(views.edits(sent, &plane), digest)),
            _ => Some(ManagerMessage::DataPlane(Box::new(own))),
        };
        let entry_files = if plane.entry.is_some() { views.entry_files() } else { Arc::default() };
        self.plane = Some(plane);
        self.digest = digest;
        Current { store: views.store.clone(), plane: message, entry_files, managers: dispatched.managers.clone() }
    }

    /// Returns the first messages of a session. The data plane is sent before the tasks that need it.
    pub(super) fn initial_messages(&mut self, current: Current) -> Vec<ManagerMessage> {
        let Current { ref store, plane, entry_files, managers } = current;
        let mut out = self.managers(managers);
        self.entry_files = entry_files;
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
    pub(super) fn changes(&mut self, current: Current, news: News) -> Vec<ManagerMessage> {
        let Current { ref store, plane, entry_files, managers } = current;
        let mut out = self.managers(managers);
        let needs_files = news.all_tasks || !news.tasks.is_empty() || self.entry_files != entry_files;
        self.entry_files = entry_files;
        let (new, old) = if needs_files { self.files(store) } else { Default::default() };
        out.extend(new);
        out.extend(plane);
        if news.confirms {
            // Sent before the tasks, so that a task to be stopped knows which change to wait for.
            out.push(self.follow(store, news.drains));
        }
        out.extend(old);
        out.extend(if news.all_tasks { self.all_task_changes(store) } else { self.task_changes(store, news.tasks) });
        out.extend(self.role(store));
        out.extend(self.certificates(store));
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
    fn task_changes(&mut self, store: &Store, ids: BTreeSet<TaskId>) -> Option<ManagerMessage> {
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

    /// Returns the messages with secrets and configs that the node's tasks and its entry need, each in its own message because
    /// they may be large, and the message that removes those that nothing needs any more. The first ones precede the data plane,
    /// so that the entry has all files that it names; the other one follows.
    fn files(&mut self, store: &Store) -> (Vec<ManagerMessage>, Option<ManagerMessage>) {
        if !store.has_files() && self.files.is_empty() {
            return (Vec::new(), None);
        }
        let assignments::NeededFiles { kept: mut needed, driven } = assignments::files_of_node(store, self.node);
        needed.extend(self.entry_files.iter());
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

    /// Returns the message for the agent after a driver's answer.
    pub(crate) fn secret(
        &mut self,
        store: &Store,
        (task, file): (TaskId, FileId),
        answer: Result<SecretDriverResponse, String>,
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
            Err(why) => Some(ManagerMessage::FileRefused { task, file, why }),
        }
    }

    fn managers(&mut self, managers: Arc<[(NodeId, String)]>) -> Vec<ManagerMessage> {
        if self.managers == managers {
            return Vec::new();
        }
        self.managers = managers;
        vec![ManagerMessage::Managers(self.managers.to_vec())]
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
