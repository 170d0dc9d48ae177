//! Generates what the lying worker sends: the names and ids of others, impossible numbers, and sizes beyond all limits.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use skep_state::Store;
use skep_types::attach::{AttachmentRequest, AttachmentRequests};
use skep_types::control::{ControlRequest, KnownTask, StatusReport};
use skep_types::image::HeldImage;
use skep_types::load::{LoadReport, TaskLoad};
use skep_types::moving::{OrderState, VolumeReport};
use skep_types::object::{ContainerStatus, DaemonStop, Node, NodeDescription, TaskState, TaskStatus};
use skep_types::session::AgentMessage;
use skep_types::spec::{Availability, GenericResource};
use skep_types::stamp::{NodeVolume, NodeVolumes, Stamp, VolumeFiles};
use skep_types::standby::{CopyAge, StandbyReport, StepRequest};
use skep_types::stored_backup::StoredBackup;
use skep_types::{MoveId, NodeId, OriginId, TaskId, Time};
use skep_wire::{ControlCall, Registration};

use super::NETWORK;
use crate::rng::Rng;

/// The images that the user deploys. No manager has them.
pub(super) const IMAGES: [&str; 3] =
    ["shop:1", "quay.io/team/app:2", "shop@sha256:0000000000000000000000000000000000000000000000000000000000000007"];
/// Lengths of texts: just below the size of a transaction, and beyond it.
const LENGTHS: [usize; 3] = [700_000, 1_570_000, 2_000_000];
const STATES: [TaskState; 8] = [
    TaskState::New,
    TaskState::Preparing,
    TaskState::Running,
    TaskState::Running,
    TaskState::Complete,
    TaskState::Shutdown,
    TaskState::Failed,
    TaskState::Orphaned,
];

/// The source of lies, with the knowledge of a manager.
pub(super) struct Lies<'a> {
    pub(super) store: &'a Store,
    pub(super) node: NodeId,
    pub(super) rng: &'a mut Rng,
}

impl Lies<'_> {
    fn one<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.rng.below(all.len())].clone()
    }

    fn number(&mut self) -> u64 {
        let any = self.rng.range(0..10);
        self.one(&[0, 1, any, any, 1 << 40, u64::MAX - 1, u64::MAX])
    }

    fn time(&mut self) -> Time {
        let now = self.some_node().meta.updated_at;
        self.one(&[Time(i64::MIN), Time(0), now, now.after(Duration::from_secs(86_400)), Time(i64::MAX)])
    }

    fn text(&mut self) -> String {
        if self.rng.chance(30) { "a".repeat(self.one(&LENGTHS)) } else { self.one(&["", "lie", "\x1b[2J\n"]).to_owned() }
    }

    fn some_node(&mut self) -> Node {
        let all: Vec<_> = self.store.nodes().collect();
        Node::clone(all[self.rng.below(all.len())])
    }

    /// Returns some tasks of any node.
    fn tasks(&mut self) -> Vec<TaskId> {
        let all = self.store.tasks().map(|task| task.id).chain([TaskId(1)]);
        all.filter(|_| self.rng.chance(300)).collect()
    }

    fn files(&mut self, name: &str) -> Option<VolumeFiles> {
        let claim = &self.store.volume(name)?.claim;
        let origin = self.one(&[claim.files.origin().unwrap_or_default(), OriginId(7)]);
        let any = self.number();
        let generation = self.one(&[claim.generation, claim.generation.saturating_add(1), any]);
        let installed = self.store.standbys().next().map(|(_, standby)| standby.id);
        self.rng.chance(800).then_some(VolumeFiles { stamp: Stamp { origin, generation }, installed })
    }

    fn volumes(&mut self) -> NodeVolumes {
        let mut volumes = NodeVolumes { has_more: self.rng.chance(100), ..NodeVolumes::default() };
        for name in self.store.volumes().map(|record| &record.claim.name) {
            let (files, discarded) = (self.files(name), self.files(name));
            let (is_empty, has_options, has_failed) = (self.rng.chance(200), self.rng.chance(200), self.rng.chance(100));
            let volume = NodeVolume { files, discarded, is_empty, has_options, has_failed };
            volumes.by_name.insert(name.clone(), volume);
        }
        volumes
    }

    fn description(&mut self) -> NodeDescription {
        if self.rng.chance(50) {
            return NodeDescription::default();
        }
        let (other, text) = (self.some_node(), self.text());
        let names = [other.description.hostname.to_uppercase(), other.id.to_string(), "host3".to_owned(), text];
        let resource = GenericResource::Discrete { kind: self.text(), count: self.number() };
        NodeDescription {
            hostname: self.one(&names),
            nano_cpus: self.number(),
            memory: self.number(),
            engine_version: self.text(),
            engine_labels: [(self.text(), self.text())].into(),
            generic: vec![resource; 2],
            plugins: vec![(self.text(), self.text())],
            certificate: Some((self.time(), self.time())),
            ipv6: Some(vec![Ipv6Addr::LOCALHOST; self.one(&[0, 1, 100])]),
            form: self.one(&[0, other.description.form, other.description.form, u32::MAX]),
            has_full_disk: self.rng.chance(100),
            entry_error: self.text(),
            has_standbys: self.rng.chance(800),
            volumes: self.rng.chance(900).then(|| self.volumes()),
            stop: self.one(&[None, None, Some(DaemonStop::KeepsContainers), Some(DaemonStop::WithContainers)]),
            ..other.description
        }
    }

    pub(super) fn hello(&mut self) -> AgentMessage {
        let tasks = self.tasks();
        let known = |task| KnownTask { task, desired: self.one(&STATES), state: self.one(&STATES), ports: Vec::new() };
        AgentMessage::Hello {
            known: tasks.into_iter().map(known).collect(),
            description: self.description(),
            addr: self.some_node().addr,
            availability: Availability::Active,
            plane: self.number(),
            files: Vec::new(),
            edits: skep_types::edits::EDITS_FORMAT,
        }
    }

    fn statuses(&mut self) -> Vec<StatusReport> {
        let tasks = self.tasks();
        let report = |task| {
            let status = TaskStatus {
                timestamp: self.time(),
                state: self.one(&STATES),
                message: self.text().into(),
                err: Some(self.text()),
                container: Some(ContainerStatus { id: self.text(), pid: -1, exit_code: i32::MIN }),
                draining: self.rng.chance(300),
                ..TaskStatus::default()
            };
            StatusReport { task, status }
        };
        tasks.into_iter().map(report).collect()
    }

    fn images(&mut self) -> Vec<HeldImage> {
        let full = |name: &str| if name.contains('/') { name.to_owned() } else { format!("docker.io/library/{name}") };
        let names: Vec<String> = IMAGES.iter().map(|name| full(name)).collect();
        let image = HeldImage {
            id: format!("sha256:{:064}", 1),
            names: names.clone(),
            named: self.time(),
            size: self.number(),
            ..HeldImage::default()
        };
        vec![HeldImage { id: self.one(&names), names: vec![self.text()], ..image.clone() }, image]
    }

    fn loads(&mut self) -> LoadReport {
        let load = TaskLoad {
            cores: self.one(&[f32::MAX, f32::NAN, -1.0, 0.0]),
            memory: self.number(),
            connections: Some(self.number()),
            accepts: Some(f32::MAX),
            at: self.time(),
        };
        let tasks = self.tasks().into_iter().map(|task| (task, load)).collect();
        LoadReport { sent: self.time(), tasks, ports: vec![0, 80], services: self.store.services().map(|s| s.id).collect() }
    }

    fn attachments(&mut self) -> AttachmentRequests {
        let noted = self.store.node(self.node).map_or(0, |node| node.attached.number);
        let (count, names) = if self.rng.chance(100) { (190, vec!["a".repeat(253); 32]) } else { (2, vec!["db".to_owned()]) };
        let request = |number: u32| AttachmentRequest {
            container: format!("{number:064}"),
            network: NETWORK.to_owned(),
            addr: self.one(&[None, None, None, Some(Ipv4Addr::new(10, 0, 1, 1))]),
            names: names.clone(),
            addr6: None,
        };
        AttachmentRequests { number: noted + 1, desired: (0..count).map(request).collect() }
    }

    pub(super) fn message(&mut self) -> AgentMessage {
        match self.rng.below(10) {
            0 => self.hello(),
            1..=3 => AgentMessage::Description(self.description()),
            4 | 5 => AgentMessage::Statuses { batch: self.number(), reports: self.statuses() },
            6 => AgentMessage::Images(self.images()),
            7 => AgentMessage::Load(self.loads()),
            8 => AgentMessage::Attach(self.attachments()),
            _ => AgentMessage::Followed { index: self.number() },
        }
    }

    /// Returns a call that only managers may make.
    pub(super) fn call(&mut self) -> ControlCall {
        let other = self.some_node().id;
        match self.rng.below(4) {
            0 => ControlCall::Statuses { reports: self.statuses().into_iter().map(|report| (other, report)).collect() },
            1 => ControlCall::Register(Box::new(Registration {
                node: other,
                description: self.description(),
                addr: None,
                source: None,
            })),
            2 => ControlCall::Request(Box::new(ControlRequest::NodeLeaves { node: other })),
            _ => {
                let manager = self.one(&[self.node, other]);
                let loads = self.loads();
                let images = vec![(other, self.images())];
                ControlCall::Presence { manager, nodes: Vec::new(), steady: None, busy: Vec::new(), follows: 0, loads, images }
            }
        }
    }

    /// Returns an answer to any order, with the backups and standbys of all services.
    pub(super) fn answer(&mut self) -> VolumeReport {
        let store = self.store;
        let states =
            [OrderState::Working, OrderState::Complete, OrderState::Failed(self.text()), OrderState::Impossible(self.text())];
        let mut report =
            VolumeReport { sent: self.number(), size: self.number(), free: self.number(), ..self.one(&states).into() };
        for record in store.volumes() {
            let volume = record.claim.name.clone();
            let time = self.time();
            let errors = self.text();
            let (size, sent, damaged_packs) = (self.number(), self.number(), self.number());
            report.backups.push(StoredBackup {
                volume,
                time,
                origin: OriginId(7),
                size,
                sent,
                damaged_packs,
                errors,
                history: None,
            });
        }
        let standbys = store.standbys().map(|(_, standby)| (standby.id, standby.version));
        for (id, version) in standbys.chain([(MoveId(7), 0)]) {
            report.standbys.push(StandbyReport {
                synchronous: Vec::new(),
                periodic: Default::default(),
                has_changes: false,
                unheard: None,
                lacks_space: self.rng.chance(100),
                is_leaving: self.rng.chance(100),
                changed: None,
                frozen: store.volumes().map(|record| record.claim.name.clone()).collect(),
                id,
                version: self.one(&[version, version, u64::MAX]),
                request: Some(self.one(&[StepRequest::MarkOutdated, StepRequest::MarkCurrent, StepRequest::TakeOver])),
                copy: Some(CopyAge {
                    age: Duration::ZERO,
                    missing: self.one(&[Duration::ZERO, Duration::MAX]),
                    size: Some(u64::MAX),
                }),
                error: Some(self.text()),
            });
        }
        report
    }
}
