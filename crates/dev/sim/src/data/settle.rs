//! Waits until the database runs again after an action, and follows the advice for a task that waits.

use std::sync::Arc;
use std::time::Duration;

use skep_plan::constraint::fits_all;
use skep_state::Store;
use skep_types::control::{Code, ControlError, ControlRequest};
use skep_types::deploy::Deploy;
use skep_types::moving::{MoveRequest, MoveStep, VolumeMove};
use skep_types::object::{Node, NodeState, Service, Task, TaskState};
use skep_types::spec::Availability;
use skep_types::volume::on_node;
use skep_types::volume_record::Remedy;
use skep_types::{NodeId, Time};

use super::user::{SECOND, User, is_unknown};
use super::{DATABASE, TICK, Then, VOLUMES};
use crate::check::Invariant;

/// Time for which all must be well before the next action.
const STEADY: Duration = Duration::from_secs(2);
/// Time after the start of an outage in which the managers notice it, and a lease ends.
const NOTICE: Duration = Duration::from_secs(6);
/// Time for which a task waits before the user follows the advice. A takeover is faster.
const HESITATION: Duration = Duration::from_secs(20);
/// Max time without an outage and without a command until the database runs. An unprotected task waits for two minutes.
const LIMIT: Duration = Duration::from_secs(200);
/// Time after an outage from which a failed command is not its consequence.
const RECOVERY: Duration = Duration::from_secs(15);
/// The age of a standby's copy that `skep why` suggests to accept.
const ANY_AGE: Duration = Duration::from_secs(8760 * 3600);
/// Max commands for one wait. There can be two reasons: a constraint and a lost node, for example.
const MAX_COMMANDS: usize = 3;

/// The state of the services.
enum State {
    /// Each one runs and writes, or should not run.
    Well,
    /// No node meets the user's constraints.
    Impossible,
    /// A task waits with a reason.
    Waiting(Arc<Task>),
    /// Anything else, with a description.
    Changing(String),
}

impl User {
    fn state_of(&self, store: &Store, service: &Service) -> State {
        let (name, now) = (&service.spec.name, self.scene.world.now());
        let tasks: Vec<&Arc<Task>> = store.tasks_of_service(service.id).filter(|task| task.is_desired()).collect();
        let has_advice = tasks.iter().any(|task| !task.remedies().is_empty());
        // The command has ended with the error of such a move.
        let needs_user = |state: &VolumeMove| state.step == MoveStep::Switched && state.error.is_some() && has_advice;
        if let Some((_, state)) = store.moves().find(|(_, state)| !state.step.is_final() && !needs_user(state)) {
            return State::Changing(format!("the move of {name} is in the step {:?}", state.step));
        }
        let writes = |task: &Task| self.scene.ledger().written.get(&task.id).is_some_and(|time| now.since(*time) <= TICK);
        let is_well = |task: &&Arc<Task>| task.status.state == TaskState::Running && writes(task);
        if tasks.len() as u64 == service.spec.mode.replicas() && tasks.iter().all(is_well) {
            return State::Well;
        }
        let constraints = &service.spec.task.placement.constraints;
        if !has_advice && !store.nodes().any(|node| node.accepts_tasks() && fits_all(constraints, node)) {
            return State::Impossible;
        }
        let waiting = tasks.iter().filter(|task| task.status.state < TaskState::Assigned && task.status.err.is_some());
        // `skep why` prints the advice for all of them. One that an update has not reached yet may have none.
        match waiting.min_by_key(|task| task.remedies().is_empty()) {
            Some(task) => State::Waiting(Arc::clone(task)),
            None => {
                let describe =
                    |task: &&Arc<Task>| format!("{:?}, desired {:?}, {:?}", task.status.state, task.desired, task.status.err);
                State::Changing(format!("the tasks of {name} are {:?}", tasks.iter().map(describe).collect::<Vec<_>>()))
            }
        }
    }

    fn state(&self) -> State {
        let Some(store) = self.store() else { return State::Changing("there is no leader".into()) };
        let is_restoring = |deploy: &Arc<Deploy>| deploy.operation.is_some() && !deploy.record.state.is_final();
        let has_work = |deploy: &Arc<Deploy>| skep_plan::deploy::restore::current(deploy).is_some();
        let is_stopped = store.service_by_name(DATABASE).is_some_and(|service| service.spec.mode.is_stopped());
        if store.deploys().any(|deploy| has_work(deploy) || (is_stopped && is_restoring(deploy))) {
            return State::Changing("the stack is being restored".into());
        }
        let services = [DATABASE, SECOND].into_iter().filter_map(|name| store.service_by_name(name));
        services
            .map(|service| self.state_of(&store, service))
            .find(|state| !matches!(state, State::Well))
            .or_else(|| self.stale_report(&store).map(State::Changing))
            .or_else(|| self.lost_protection(&store).map(State::Changing))
            .unwrap_or(State::Well)
    }

    /// Names a service that runs without the standby that the swarm gives.
    fn lost_protection(&self, store: &Store) -> Option<String> {
        let services = [DATABASE, SECOND].into_iter().filter_map(|name| store.service_by_name(name));
        let is_exposed = |service: &&Arc<Service>| {
            let is_recorded = |name: &str| store.volume(name).is_some_and(|record| !record.apart.contains(&service.id));
            service.spec.mode.replicas() > 0
                && on_node(&service.spec.task.container).all(is_recorded)
                && store.options(service.id).standby().is_none()
        };
        services.filter(is_exposed).find(|_| self.is_protected).map(|service| format!("{} has no standby", service.spec.name))
    }

    /// Names a node of which the managers expect other volumes than it has. Their advice would name files that are gone.
    fn stale_report(&self, store: &Store) -> Option<String> {
        let world = &self.scene.world;
        let is_stale = |node: &&Arc<Node>| {
            let Some(host) = world.host_of(node.id).filter(|_host| node.state == NodeState::Ready) else { return false };
            let disks = world.disks.lock();
            let differs = |name: &&str| {
                node.volume(name).is_some_and(|volume| volume.files.is_some() != disks.hosts[host].volumes.contains_key(*name))
            };
            VOLUMES.iter().any(differs)
        };
        store.nodes().find(is_stale).map(|node| format!("the managers have an old report of {}", node.description.hostname))
    }

    /// Runs the command that `skep why` prints for a remedy.
    async fn follow(&self, remedy: Remedy) -> Result<(), ControlError> {
        let choose = |volume, node: NodeId, accept_age, empty| {
            self.accept_loss(self.call(ControlRequest::UseVolume { volume, node: node.to_string(), accept_age, empty }))
        };
        match remedy {
            Remedy::Follow { .. } => Ok(()),
            Remedy::Restore { volume, node } => self.restore(volume, node.to_string()).await,
            Remedy::Activate(node) => {
                let host = self.scene.world.host_of(node).ok_or_else(|| ControlError::new(Code::NotFound, "no such node"))?;
                self.update_node(host, |spec| spec.availability = Availability::Active).await
            }
            Remedy::Move { volume, node, replace } => {
                let begin = MoveRequest::Begin { volume, node: node.to_string(), from: String::new(), replace, repin: false };
                self.call(ControlRequest::MoveVolume(begin)).await
            }
            Remedy::UseStandby { volume, node } => choose(volume, node, Some(ANY_AGE), false).await,
            Remedy::Use { volume, node, empty, .. } => choose(volume, node, None, empty).await,
            Remedy::RemoveConstraint { service, constraint } => {
                self.update(&service, |spec| spec.task.placement.constraints.retain(|other| *other != constraint)).await
            }
        }
    }

    /// Follows one of the remedies of a waiting task. Returns a description, or `None` if it needs no command.
    async fn follow_advice(&mut self, task: &Task) -> Option<Result<String, String>> {
        let remedies: Vec<&Remedy> = task.remedies().iter().filter(|remedy| !matches!(remedy, Remedy::Follow { .. })).collect();
        let remedy = *remedies.get(self.rng.below(remedies.len()))?;
        let text = format!("{remedy:?} for \"{}\"", task.status.err.as_deref().unwrap_or_default());
        tracing::info!(text, "sim: following advice");
        Some(match self.follow(remedy.clone()).await {
            Err(error) if !is_unknown(&error) => Err(format!("{text} is refused: {}", error.message)),
            _ => Ok(text),
        })
    }

    /// Waits as a step demands.
    pub(super) async fn settle(&mut self, then: Then) {
        if let Then::Hurry(ms) = then {
            return tokio::time::sleep(Duration::from_millis(ms)).await;
        }
        let world = self.scene.world.clone();
        let begin = world.now();
        // The last time at which something was not well, at which no task waited, and at which the user has acted.
        let (mut unwell, mut moving, mut acted) = (begin, begin, begin);
        let mut commands: Vec<String> = Vec::new();
        while world.check.violation().is_none() {
            tokio::time::sleep(TICK).await;
            let (now, calm_from) = (world.now(), self.scene.ledger().sound_from());
            let (is_calm, state) = (now.since(calm_from) >= RECOVERY, self.state());
            let may_act = now.since(moving.max(acted)) >= HESITATION && (is_calm || then == Then::Insist);
            let text = match state {
                State::Well if now.since(unwell) >= STEADY && (calm_from < begin || now.since(begin) >= NOTICE) => {
                    return self.forget_acceptance();
                }
                State::Well => continue,
                State::Impossible => {
                    if now > calm_from && now.since(moving.max(acted)) >= NOTICE {
                        // The next round tries again.
                        let _ = self.unconstrain().await;
                        (acted, commands) = (now, Vec::new());
                    }
                    "no node is suitable".to_owned()
                }
                State::Waiting(task) => {
                    if may_act && let Some(result) = self.follow_advice(&task).await {
                        self.scene.ledger().counts.remedies += 1;
                        acted = world.now();
                        match result {
                            _ if !is_calm => {}
                            Ok(command) => commands.push(command),
                            Err(text) => world.check.broken(Invariant::Advice, text),
                        }
                        if commands.len() > MAX_COMMANDS {
                            world.check.broken(Invariant::Advice, format!("{} still waits after {commands:?}", task.name()));
                        }
                    }
                    format!("{} is {:?}, with the remedies {:?}", task.name(), task.status.err, task.remedies())
                }
                State::Changing(text) => {
                    moving = now;
                    text
                }
            };
            unwell = now;
            if now.since(calm_from.max(acted)) > LIMIT {
                world.check.broken(Invariant::Advice, format!("after {LIMIT:?} without a fault, {text}"));
            }
        }
    }

    /// Ends the effect of commands that have accepted a loss, if the database runs again.
    fn forget_acceptance(&self) {
        let runs = |store: Arc<Store>| store.service_by_name(DATABASE).is_some_and(|service| service.spec.mode.replicas() > 0);
        if self.store().is_some_and(runs) {
            self.scene.ledger().forget_acceptance(self.scene.world.now());
        }
    }

    /// Waits for the end of all outages. The database of the stack file then has to run.
    pub(super) async fn finish(&mut self) {
        let calm_from: Time = self.scene.ledger().sound_from();
        tokio::time::sleep(calm_from.after(RECOVERY).since(self.scene.world.now())).await;
        self.settle(Then::Wait).await;
        let deployed = self.deploy().await.map_err(|error| format!("the last deploy has failed: {}", error.message));
        self.scene.world.check.check(Invariant::Convergence, deployed);
        self.settle(Then::Wait).await;
    }
}
