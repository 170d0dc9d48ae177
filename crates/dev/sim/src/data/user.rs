//! The user of the database: has a stack file, and changes the swarm through the calls that the command line makes.

use std::sync::Arc;
use std::time::Duration;

use skep_options::{VOLUME_SHARED, VOLUME_WAIT, backup, protect, standby};
use skep_state::Store;
use skep_types::control::{Code, ControlError, ControlRequest, ControlResponse};
use skep_types::deploy::DeployRequest;
use skep_types::file::{Bytes, FileKind, FileSpec};
use skep_types::history::STACK_LABEL;
use skep_types::moving::{MoveRequest, OrderState};
use skep_types::restore::{BackupGoal, BackupRequest};
use skep_types::spec::*;
use skep_types::stack_plan::{RestoreGoal, StackGoal, StackService, StackSpec};
use skep_types::stored_backup::Reading;

use super::ledger::protects;
use super::{Action, DATABASE, Database, REBOOT_WAIT, Scene, TICK, Target, VOLUMES};
use crate::executor::SHORT_JOB;
use crate::rng::Rng;

/// The other users of the volumes.
pub(super) const SECOND: &str = "second";
const JOB: &str = "job";
/// The stack of the database.
const STACK: &str = "shop";
/// Label of the nodes for the database.
const LABEL: &str = "db";
/// Time between two backups.
const BACKUP_INTERVAL: Duration = Duration::from_secs(20);
/// Time after which the user gives up a call, whose outcome is then unknown.
const PATIENCE: Duration = Duration::from_secs(20);
/// Time for which the user waits for the end of a cancelled deploy.
const CANCELLATION: Duration = Duration::from_secs(60);
/// Attempts for a change that other writes overtake.
const ATTEMPTS: usize = 5;

/// The user.
pub(super) struct User {
    pub(super) scene: Scene,
    /// The database in the stack file.
    file: ServiceSpec,
    /// Number of images so far.
    images: u64,
    /// Chooses among several remedies.
    pub(super) rng: Rng,
    /// The user has run `skep protect`, and no service declines it.
    pub(super) is_protected: bool,
    /// The user deploys and removes the database as a stack, and not as a single service.
    has_stack: bool,
}

fn service(name: &str, volumes: &[&str]) -> ServiceSpec {
    let mut task = TaskSpec::default();
    task.container.image = "sim:0".into();
    let mount = |name: &&str| Mount { source: (*name).into(), target: format!("/{name}"), ..Mount::default() };
    task.container.mounts = volumes.iter().map(mount).collect();
    task.restart = Some(RestartPolicy { delay: Duration::from_secs(1), ..RestartPolicy::default() });
    ServiceSpec { name: name.into(), mode: ServiceMode::Replicated { replicas: 1 }, task, ..ServiceSpec::default() }
}

fn set_standby(labels: &mut Labels, is_on: bool) {
    labels.retain(|key, _| ![standby::COPIES, standby::INTERVAL].contains(&key.as_str()));
    if is_on {
        labels.extend([(standby::COPIES, "2"), (standby::INTERVAL, "10s")].map(|(key, value)| (key.into(), value.into())));
    }
}

fn set_backups(labels: &mut Labels, is_on: bool) {
    labels.retain(|key, _| !key.starts_with(backup::BACKUP));
    if is_on {
        let times = format!("every {}s", BACKUP_INTERVAL.as_secs());
        let all = [(backup::BACKUP, &*times), (backup::TO, "/backups"), (backup::SECRET, "key"), (backup::KEEP, "7d 4w")];
        labels.extend(all.map(|(key, value)| (key.into(), value.into())));
    }
}

/// True if a call that has failed may have had an effect.
pub(super) fn is_unknown(error: &ControlError) -> bool {
    !matches!(error.code, Code::InvalidArgument | Code::FailedPrecondition | Code::NotFound)
}

impl User {
    pub(super) fn new(scene: Scene, database: Database, seed: u64) -> Self {
        let mut file = service(DATABASE, &VOLUMES);
        set_standby(&mut file.labels, matches!(database, Database::WithStandby | Database::InDirectory));
        set_backups(&mut file.labels, matches!(database, Database::BackedUp | Database::BackedUpWithShortWait));
        let label = match database {
            Database::WaitsForReboot => Some((VOLUME_WAIT, REBOOT_WAIT)),
            Database::BackedUpWithShortWait => Some((VOLUME_WAIT, "1m")),
            _ => None,
        };
        file.labels.extend(label.map(|(key, value)| (key.into(), value.into())));
        let has_stack = seed.is_multiple_of(2);
        file.labels.extend(has_stack.then(|| (STACK_LABEL.into(), STACK.into())));
        Self { scene, file, images: 0, rng: Rng::new(seed), is_protected: seed.is_multiple_of(3), has_stack }
    }

    /// Returns the tables of the leader.
    pub(super) fn store(&self) -> Option<Arc<Store>> {
        self.scene.world.leader().map(|leader| leader.store())
    }

    pub(super) async fn call(&self, request: ControlRequest) -> Result<(), ControlError> {
        self.ask(request).await.map(drop)
    }

    async fn ask(&self, request: ControlRequest) -> Result<ControlResponse, ControlError> {
        let unavailable = |text: &str| ControlError::new(Code::Unavailable, text);
        let leader = self.scene.world.leader().ok_or_else(|| unavailable("there is no leader"))?;
        let answer = tokio::time::timeout(PATIENCE, leader.call(request)).await.map_err(|_| unavailable("no answer"))?;
        answer.inspect_err(|error| tracing::info!(error = error.message, "sim: a call has failed"))
    }

    /// Makes a call that names the version of an object, again if the object has changed meanwhile.
    async fn call_latest(&self, request: impl Fn(&Store) -> Option<ControlRequest>) -> Result<(), ControlError> {
        let mut result = Ok(());
        for _ in 0..ATTEMPTS {
            let request = self.store().and_then(|store| request(&store));
            result = self.call(request.ok_or_else(|| ControlError::new(Code::NotFound, "no leader or no such object"))?).await;
            if !result.as_ref().is_err_and(|error| error.message.contains("update out of sequence")) {
                break;
            }
        }
        result
    }

    /// Makes a call with which the user accepts the loss of rows.
    pub(super) async fn accept_loss(&self, call: impl Future<Output = Result<(), ControlError>>) -> Result<(), ControlError> {
        let before = std::mem::replace(&mut self.scene.ledger().accepted, VOLUMES.into());
        call.await.inspect_err(|error| {
            if !is_unknown(error) {
                self.scene.ledger().accepted.retain(|name| before.contains(name));
            }
        })
    }

    /// Changes a service, but not the stack file.
    pub(super) async fn update(&self, name: &str, change: impl Fn(&mut ServiceSpec)) -> Result<(), ControlError> {
        self.call_latest(|store| {
            let service = store.service_by_name(name)?;
            let mut spec = Box::new(service.spec.clone());
            change(&mut spec);
            Some(ControlRequest::UpdateService { target: name.into(), version: service.meta.version, spec, rollback: false })
        })
        .await
    }

    /// Changes the database and the stack file.
    async fn edit(&mut self, change: impl Fn(&mut ServiceSpec)) -> Result<(), ControlError> {
        self.update(DATABASE, &change).await.inspect(|()| change(&mut self.file))
    }

    pub(super) async fn update_node(&self, host: usize, change: impl Fn(&mut NodeSpec)) -> Result<(), ControlError> {
        self.call_latest(|store| {
            let node = store.node(self.scene.world.hosts[host].node()?)?;
            let mut spec = node.spec.clone();
            change(&mut spec);
            Some(ControlRequest::UpdateNode { target: node.id.to_string(), version: node.meta.version, spec })
        })
        .await
    }

    fn has(&self, service: &str) -> bool {
        self.store().is_some_and(|store| store.service_by_name(service).is_some())
    }

    async fn create(&self, spec: ServiceSpec) -> Result<(), ControlError> {
        self.call(ControlRequest::CreateService { spec: Box::new(spec) }).await
    }

    /// Labels the nodes, and creates the database.
    pub(super) async fn begin(&mut self) -> Result<(), String> {
        let (kind, data) = (FileKind::Secret, Bytes([b'7'; 32].into()));
        let spec = Box::new(FileSpec { kind, name: "key".into(), labels: Labels::new(), data, template: false, driver: None });
        self.call(ControlRequest::CreateFile { spec }).await.map_err(|error| error.message)?;
        self.open_nodes().await;
        self.deploy().await.map_err(|error| error.message)?;
        if self.is_protected {
            self.protect().await.map_err(|error| error.message)?;
        }
        Ok(())
    }

    async fn protect(&self) -> Result<(), ControlError> {
        let since = self.scene.world.now().unix_seconds().to_string();
        self.call_latest(|store| {
            let (version, mut spec) = (store.cluster()?.meta.version, store.cluster()?.spec.clone());
            let settings = [(protect::TO, "/backups"), (protect::SECRET, "key"), (protect::SINCE, &since)];
            spec.labels.extend(settings.map(|(label, value)| (label.into(), value.into())));
            Some(ControlRequest::UpdateCluster {
                version,
                spec,
                rotate_worker: false,
                rotate_manager: false,
                rotate_unlock: false,
            })
        })
        .await
    }

    /// Lets the managers plan the way to a goal, and starts its deploy. One that is still in progress is cancelled first.
    async fn reach(&self, goal: StackGoal) -> Result<(), ControlError> {
        let deploy = |request| self.call(ControlRequest::Deploy { stack: STACK.into(), request });
        let is_running =
            || self.store().is_some_and(|store| store.deploy(STACK).is_some_and(|last| !last.record.state.is_final()));
        let end = self.scene.world.now().after(CANCELLATION);
        if is_running() {
            // It may have ended meanwhile.
            let _ = deploy(DeployRequest::Cancel).await;
        }
        while is_running() && self.scene.world.now() < end {
            tokio::time::sleep(TICK).await;
        }
        let unavailable = || ControlError::new(Code::Unavailable, "there is no leader");
        let leader = self.scene.world.leader().ok_or_else(unavailable)?;
        let plan =
            tokio::time::timeout(PATIENCE, leader.plan_stack(STACK, &goal, false)).await.map_err(|_| unavailable())??;
        let order = plan.order();
        let is_reached = order.services.is_empty() && order.removals.is_empty() && order.operation.is_none();
        if is_reached { Ok(()) } else { deploy(DeployRequest::Start(order)).await }
    }

    pub(super) async fn deploy(&self) -> Result<(), ControlError> {
        if self.has_stack {
            let database = StackService { spec: self.file.clone(), has_replicas: true, ..StackService::default() };
            return self.reach(StackGoal::Files(StackSpec { services: vec![database], ..StackSpec::default() })).await;
        }
        match self.has(DATABASE) {
            true => self.update(DATABASE, |spec| spec.clone_from(&self.file)).await,
            false => self.create(self.file.clone()).await,
        }
    }

    /// Makes all nodes active and labelled.
    async fn open_nodes(&self) {
        for host in 0..self.scene.world.hosts.len() {
            let open = |spec: &mut NodeSpec| {
                spec.availability = Availability::Active;
                spec.labels.insert(LABEL.into(), "1".into());
            };
            // The node may have been removed.
            let _ = self.update_node(host, open).await;
        }
    }

    pub(super) async fn unconstrain(&mut self) -> Result<(), ControlError> {
        self.open_nodes().await;
        self.file.task.placement.constraints.clear();
        self.edit(|spec| spec.task.placement.constraints.clear()).await
    }

    /// Replaces the constraints of the database.
    async fn constrain(&mut self, constraint: String) -> Result<(), ControlError> {
        self.edit(|spec| spec.task.placement.constraints = vec![constraint.clone()]).await
    }

    /// Returns the id of a host's node. Its name may also be that of a node that was removed.
    fn node(&self, target: Target) -> String {
        self.scene.world.hosts[self.scene.host(target)].node().unwrap_or_default().to_string()
    }

    async fn remove_node(&self, target: Target) -> Result<(), ControlError> {
        let (host, now) = (self.scene.host(target), self.scene.world.now());
        let is_worker = self.scene.world.hosts[host].identity().is_some_and(|who| who.role == Role::Worker);
        if !is_worker || self.scene.ledger().is_out(host, now) || self.scene.ledger().calm_from() > now {
            return Ok(());
        }
        self.call(ControlRequest::RemoveNode { target: self.node(target), force: true })
            .await
            .inspect(|()| self.scene.rejoin(host))
    }

    fn remove_volumes(&self, host: usize) {
        for name in VOLUMES.into_iter().filter(|_| self.scene.world.hosts[host].is_up()) {
            let removed = self.scene.world.hosts[host].executor.with_disk(|disk| disk.remove(name));
            let mut ledger = self.scene.ledger();
            if removed.is_some_and(|removed| ledger.newest.get(name).is_some_and(|newest| newest.files == removed.files)) {
                ledger.accepted.insert(name);
            }
        }
    }

    /// Removes the volumes of a host that the managers do not name. That accepts no loss while a service protects them.
    async fn prune(&self, host: usize) {
        let world = &self.scene.world;
        let (Some(leader), Some(node)) = (world.leader(), world.hosts[host].node()) else { return };
        let Ok(Ok(needed)) = tokio::time::timeout(PATIENCE, leader.needed_volumes(node)).await else { return };
        let store = leader.store();
        let database = store.service_by_name(DATABASE).filter(|service| protects(&service.spec.labels));
        for name in VOLUMES.into_iter().filter(|name| world.hosts[host].is_up() && !needed.contains_key(*name)) {
            let removed = world.hosts[host].executor.with_disk(|disk| disk.remove(name));
            let mut ledger = self.scene.ledger();
            let is_newest =
                removed.is_some_and(|removed| ledger.newest.get(name).is_some_and(|newest| newest.files == removed.files));
            let is_protected = database
                .zip(store.volume(name))
                .is_some_and(|(service, record)| record.holder == node && !record.apart.contains(&service.id));
            if is_newest && !is_protected {
                ledger.accepted.insert(name);
            }
        }
    }

    /// Restores the latest backups, as `volume restore` does. An empty `node` lets the managers choose.
    pub(super) async fn restore(&self, volume: String, node: String) -> Result<(), ControlError> {
        let goal = BackupGoal::Read(Reading::Choose, None);
        let mut request =
            BackupRequest { volume, node, source: None, until: None, origin: None, is_alone: false, repin: false, goal };
        let chosen = loop {
            let ControlResponse::Backups(answer) = self.ask(ControlRequest::Backups(Box::new(request.clone()))).await? else {
                return Err(ControlError::new(Code::InvalidArgument, "unexpected answer"));
            };
            (request.node, request.goal) = (answer.node.to_string(), BackupGoal::Read(Reading::Choose, Some(answer.id)));
            match answer.report.state {
                OrderState::Working => tokio::time::sleep(TICK).await,
                OrderState::Complete => break answer.report.backups,
                OrderState::Failed(text) | OrderState::Impossible(text) => return Err(ControlError::new(Code::NotFound, text)),
            }
        };
        request.goal = BackupGoal::Restore(chosen);
        self.accept_loss(self.call(ControlRequest::Backups(Box::new(request)))).await
    }

    async fn begin_move(&self, target: Target) -> Result<(), ControlError> {
        let (volume, node) = (VOLUMES[0].to_owned(), self.node(target));
        let begin = MoveRequest::Begin { volume, node, from: String::new(), replace: true, repin: true };
        self.call(ControlRequest::MoveVolume(begin)).await
    }

    async fn run_job(&self) -> Result<(), ControlError> {
        if self.has(JOB) {
            return self.update(JOB, |spec| spec.task.force_update += 1).await;
        }
        let mut spec = service(JOB, &VOLUMES[..1]);
        spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
        spec.task.container.image = format!("{SHORT_JOB}2");
        spec.task.restart.iter_mut().for_each(|restart| restart.condition = RestartCondition::OnFailure);
        self.create(spec).await
    }

    /// Carries out an action. The managers may refuse it.
    pub(super) async fn act(&mut self, action: Action) {
        let (scene, volume) = (self.scene.clone(), VOLUMES[0].to_owned());
        let _ = match action {
            Action::Update => {
                self.images += 1;
                let image = format!("sim:{}", self.images);
                self.edit(|spec| spec.task.container.image.clone_from(&image)).await
            }
            Action::SwitchOrder => {
                let update = UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() };
                let update = self.file.update.is_none().then_some(update);
                self.edit(|spec| spec.update.clone_from(&update)).await
            }
            Action::RollBack => {
                self.call_latest(|store| {
                    let service = store.service_by_name(DATABASE)?;
                    let (version, spec) = (service.meta.version, Box::new(service.spec.clone()));
                    Some(ControlRequest::UpdateService { target: DATABASE.into(), version, spec, rollback: true })
                })
                .await
            }
            Action::ScaleDown => self.update(DATABASE, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 }).await,
            Action::ScaleUp => {
                self.update(DATABASE, |spec| {
                    spec.mode = ServiceMode::Replicated { replicas: 2 };
                    spec.labels.insert(VOLUME_SHARED.into(), "true".into());
                })
                .await
            }
            Action::Prune(target) => return self.prune(scene.host(target)).await,
            Action::Remove if self.has_stack => self.reach(StackGoal::Removed).await,
            Action::Remove => self.call(ControlRequest::RemoveService { target: DATABASE.into() }).await,
            Action::Deploy => self.deploy().await,
            Action::Pin(target) => self.constrain(format!("node.hostname==host{}", scene.host(target))).await,
            Action::Exclude(target) => self.constrain(format!("node.hostname!=host{}", scene.host(target))).await,
            Action::RequireLabel => self.constrain(format!("node.labels.{LABEL}==1")).await,
            Action::RemoveLabel(target) => self.update_node(scene.host(target), |spec| drop(spec.labels.remove(LABEL))).await,
            Action::Drain(target) => self.update_node(scene.host(target), |spec| spec.availability = Availability::Drain).await,
            Action::Pause(target) => self.update_node(scene.host(target), |spec| spec.availability = Availability::Pause).await,
            Action::Unconstrain => self.unconstrain().await,
            Action::RemoveNode(target) => self.remove_node(target).await,
            Action::Move(target) => self.begin_move(target).await,
            Action::MoveAndLose(target, outage, seconds) => {
                let host = scene.host(target);
                if self.begin_move(target).await.is_ok() {
                    scene.lose_at_switch(host, outage, Duration::from_secs(seconds)).await;
                }
                return;
            }
            Action::CancelMove => self.call(ControlRequest::MoveVolume(MoveRequest::Cancel { volume })).await,
            Action::Use(target) => {
                self.accept_loss(self.call(ControlRequest::UseVolume {
                    volume,
                    node: self.node(target),
                    accept_age: None,
                    empty: false,
                }))
                .await
            }
            Action::SwitchStandby => {
                let is_on = !standby::is_requested(&self.file.labels);
                self.edit(|spec| set_standby(&mut spec.labels, is_on)).await
            }
            Action::SwitchBackups => {
                let is_on = backup::first_label(&self.file.labels).is_none();
                self.edit(|spec| set_backups(&mut spec.labels, is_on)).await
            }
            Action::SwitchSecondService if self.has(SECOND) => {
                self.call(ControlRequest::RemoveService { target: SECOND.into() }).await
            }
            Action::SwitchSecondService => self.create(service(SECOND, &VOLUMES[1..])).await,
            Action::Restore => self.restore(volume, String::new()).await,
            Action::RestoreStack => self.accept_loss(self.reach(StackGoal::Restored(RestoreGoal::default()))).await,
            Action::RunJob => self.run_job().await,
            Action::RemoveVolumes(target) => return self.remove_volumes(scene.host(target)),
            Action::Crash => return scene.world.hosts[scene.host(Target::Holder)].executor.exit_one(0, 1),
            Action::Idle => return tokio::time::sleep(BACKUP_INTERVAL).await,
            Action::Lose(target, outage, seconds) => {
                return scene.lose(scene.host(target), outage, Duration::from_secs(seconds)).await;
            }
            Action::Blackout(last, seconds) => return scene.black_out(scene.host(last), Duration::from_secs(seconds)).await,
            Action::LoseQuorum(seconds) => return scene.lose_quorum(Duration::from_secs(seconds)).await,
        };
    }
}
