//! Decides whether each task of a service would survive the loss of its node.

use std::time::Duration;

use skep_options::standby::{COPIES, INTERVAL, interval, is_wanted, span};
use skep_state::Store;
use skep_types::history::STACK_LABEL;
use skep_types::journal::PeriodicCause;
use skep_types::object::{NodeState, Service, TaskState};
use skep_types::spec::Availability;
use skep_types::standby::{Standby, StandbyStep};
use skep_types::volume_set::VolumeSet;
use skep_types::{NodeId, Time};

use super::{Problem, Reason};
use crate::moving::desired_task;
use crate::placement::{lack_of_room, lasting_refusal};
use crate::sets::Users;
use crate::standby::{
    JournalRestart, ends_quorum, is_moving, is_void, manual_cause, may_keep, needs_consent, needs_node, obstacle, restart_for,
};
use crate::volume;

/// The standbys that a service should have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StandbyRequest {
    /// Neither a label nor the swarm requests any.
    #[default]
    Unset,
    /// A label declines them.
    Declined,
    /// One for each slot, whose copy should not exceed this age.
    Wanted(Duration),
}

impl StandbyRequest {
    pub(super) fn of(service: &Service) -> Self {
        match service.label(COPIES) {
            _ if is_wanted(service) => Self::Wanted(interval(&service.spec.labels)),
            Some(_) => Self::Declined,
            None => Self::Unset,
        }
    }

    /// True if the service should have standbys.
    #[must_use]
    pub fn is_wanted(self) -> bool {
        matches!(self, Self::Wanted(_))
    }
}

/// A slot that has or should have a standby.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SlotStatus {
    /// Number of the slot.
    pub slot: u64,
    /// The standby of its volumes.
    pub standby: Option<Standby>,
    /// The reason why the task could not continue on the node with the copy.
    pub obstacle: Option<String>,
    /// The loss of the node with the copy also ends the quorum, which freezes the task.
    pub ends_quorum: bool,
    /// The volumes and nodes with other files that prevent a standby there, because a failover would replace them.
    pub unrelated: Vec<(String, NodeId)>,
    /// Its problems, the most serious one first.
    pub problems: Vec<Problem>,
}

impl SlotStatus {
    /// Returns its problem of one kind.
    #[must_use]
    pub fn problem(&self, reason: Reason) -> Option<&Problem> {
        self.problems.iter().find(|problem| problem.reason == reason)
    }

    /// True if the copy of its standby is complete, and is being updated.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.standby.as_ref().is_some_and(|standby| standby.step == StandbyStep::Current && standby.error.is_none())
    }

    /// True if it needs a standby now, and has none on a node that could run the task.
    #[must_use]
    pub fn is_exposed(&self) -> bool {
        (self.obstacle.is_some() && self.manual_cause().is_none()) || self.problem(Reason::NoStandby).is_some()
    }

    /// Returns the reason why its standby takes over only on request. Its data are still safe.
    #[must_use]
    pub fn manual_cause(&self) -> Option<&str> {
        self.standby.as_ref().filter(|standby| standby.is_manual).and(self.obstacle.as_deref())
    }

    pub(super) fn copies(&self, volume: &str) -> bool {
        self.standby.iter().flat_map(|standby| &standby.volumes).any(|name| name == volume)
    }
}

/// Returns the slots of a service that have or should have a standby.
pub(super) fn slots(store: &Store, service: &Service) -> Vec<SlotStatus> {
    if !is_wanted(service) {
        return Vec::new();
    }
    let mut numbers = crate::standby::slots(store, service);
    numbers.extend(store.sets_of_service(service).into_iter().filter(|(_, set)| set.standby.is_some()).map(|(slot, _)| slot));
    // After a move, the former one remains until the leader next looks at it.
    let valid = |set: &VolumeSet| set.standby.clone().filter(|standby| !is_void(store, set, &Users::of(store, set), standby));
    let judge = |slot| match store.sets_of_slot(service, slot).into_iter().find_map(|set| valid(set)) {
        Some(standby) => with_standby(store, service, Standby { slot, ..standby }),
        None => without_standby(store, service, slot),
    };
    numbers.into_iter().map(judge).collect()
}

fn without_standby(store: &Store, service: &Service, slot: u64) -> SlotStatus {
    let mut status = SlotStatus { slot, ..SlotStatus::default() };
    // Only a running task gets a standby.
    if let Some(task) = desired_task(store, service, slot).filter(|task| task.status.state == TaskState::Running) {
        // The settings of the swarm also apply before it has a second node for the service.
        let is_possible = || store.nodes().any(|node| Some(node.id) != task.node && may_keep(service, node));
        let text = format!("{} has no standby: no other node can run it and take its files", task.name());
        let problem = Problem::new(&task.name(), Reason::NoStandby, text);
        status.problems.push(problem.with_alert(service.given(COPIES).is_none() || is_possible()));
    }
    for record in store.volume_names(service, slot).iter().filter_map(|name| store.volume(name)) {
        let volume = &record.claim.name;
        for (node, files) in store.nodes_with_volume(volume) {
            if node.id != record.holder && node.accepts_tasks() && files.is_unrelated(record.claim.files.origin()) {
                status.unrelated.push((volume.clone(), node.id));
            }
        }
    }
    status
}

fn with_standby(store: &Store, service: &Service, standby: Standby) -> SlotStatus {
    let task = format!("{}.{}", service.spec.name, standby.slot);
    // During a takeover or a move, the task itself may have taken the room.
    let is_switching = is_moving(store, &standby) || matches!(standby.step, StandbyStep::TakingOver | StandbyStep::Installing);
    let is_waiting = !is_switching && needs_node(store, service, standby.slot);
    let cause = || manual_cause(store, &Users::of_standby(store, &standby), &standby, Some(service.id));
    let is_asked = is_waiting || (standby.is_manual && !is_switching);
    let obstacle = is_asked.then(|| cause().or_else(|| obstacle(store, service, standby.slot, &standby))).flatten();
    let mut problems = Vec::from_iter(of_copy(store, &task, &standby));
    problems.extend(standby.changed.as_ref().map(|path| {
        let node = store.node_name(standby.node);
        let text = format!(
            "{path} has changed since the failover, so the volume returns to {node} only after a failure, or with skep volume move. \
             Both put that change aside: save it first"
        );
        Problem::new(&task, Reason::DirectoryChanged, text).with_alert(true)
    }));
    if !standby.is_manual && standby.error.is_none() && needs_consent(store, &standby) {
        problems.extend(of_periodic(store, service, &task, &standby));
    }
    match &obstacle {
        _ if standby.is_manual => {}
        Some(obstacle) => problems.push(of_node(store, service, &task, &standby, obstacle)),
        None if is_waiting => problems.extend(of_room(store, &task, &standby)),
        None => {}
    }
    let ends_quorum = !standby.is_manual && store.node(standby.node).is_some_and(|node| ends_quorum(store, node));
    SlotStatus { slot: standby.slot, standby: Some(standby), obstacle, ends_quorum, unrelated: Vec::new(), problems }
}

/// Returns the standby of a volume that no service with a request for one mounts.
pub(super) fn of_unused(store: &Store, volume: &str) -> Option<SlotStatus> {
    let standby = crate::standby::of_volume(store, volume)?;
    Some(SlotStatus {
        obstacle: manual_cause(store, &Users::of_standby(store, standby), standby, None),
        problems: Vec::from_iter(of_copy(store, volume, standby)),
        standby: Some(standby.clone()),
        ..SlotStatus::default()
    })
}

fn of_copy(store: &Store, task: &str, standby: &Standby) -> Option<Problem> {
    let node = store.node_name(standby.node);
    let (reason, text) = match (&standby.error, standby.late) {
        (Some(error), _) => (Reason::StandbyFailed, format!("the standby on {node} is not up to date: {error}")),
        (None, Some(age)) => (Reason::StandbyLate, format!("the copy on {node} is late: it is over {} old", span(age))),
        _ if standby.step == StandbyStep::Outdated => {
            (Reason::StandbyOutdated, format!("the standby on {node} is not up to date"))
        }
        _ => return None,
    };
    let is_first_copy = reason == Reason::StandbyOutdated && standby.version <= 1;
    Some(Problem::new(task, reason, text).with_alert(!is_first_copy))
}

/// Returns the reason why a volume has no journal, in words that follow its name.
#[must_use]
pub fn periodic_cause(cause: &PeriodicCause) -> String {
    match cause {
        PeriodicCause::File => "is a single file".to_owned(),
        PeriodicCause::SharedDirectory => "is the directory of a project or of the host".to_owned(),
        PeriodicCause::AwaitsRestart => "gets its journal when its containers next start".to_owned(),
        PeriodicCause::MountFailed(error) => format!("could not be mounted ({error})"),
    }
}

/// Describes a standby that needs the consent of a user.
fn of_periodic(store: &Store, service: &Service, task: &str, standby: &Standby) -> Option<Problem> {
    let ((volume, cause), node) = (standby.at_risk().next()?, store.node_name(standby.node));
    let why = format!("{volume} {}{}", periodic_cause(cause), if cause.is_static() { ", and has changed" } else { "" });
    let text = format!("the standby on {node} takes over only with skep volume use, because it could lack commits: {why}");
    let is_shared = restart_for(store, volume) == JournalRestart::Users;
    let remedy = match service.spec.labels.get(STACK_LABEL) {
        _ if cause.is_static() => {
            format!("keep its data in a directory of their own, or accept the loss with the label {INTERVAL}=1m")
        }
        Some(stack) if is_shared => format!("skep stack stop {stack}, then skep stack start {stack}"),
        _ if is_shared => format!("scale the services that use {volume} to 0 and back"),
        _ => format!("skep service update --force {}", service.spec.name),
    };
    let remedy =
        if matches!(cause, PeriodicCause::MountFailed(_)) { format!("remove that cause, then {remedy}") } else { remedy };
    Some(Problem::new(task, Reason::StandbyPeriodic, text).with_remedy(remedy).with_alert(true))
}

/// Describes the obstacle of a standby. A node that is down has its own alert, and one that a user has closed needs none.
fn of_node(store: &Store, service: &Service, task: &str, standby: &Standby, obstacle: &str) -> Problem {
    let node = store.node_name(standby.node);
    if let Some(host) = store.node(standby.node).filter(|host| host.state != NodeState::Down) {
        if host.spec.availability != Availability::Active {
            let state = if host.spec.availability == Availability::Drain { "drained" } else { "paused" };
            let text = format!("the standby on {node} cannot take over while that node is {state}");
            let remedy = format!("skep node update --availability active {node}");
            return Problem::new(task, Reason::StandbyClosed, text).with_remedy(remedy);
        }
        let lacks = lasting_refusal(store, service, host).join(", ");
        if !lacks.is_empty() {
            let text = format!("the standby on {node} cannot run the task: {lacks}");
            return Problem::new(task, Reason::StandbyUnfit, text).with_alert(standby.step == StandbyStep::Current);
        }
    }
    Problem::new(task, Reason::StandbyBlocked, format!("the standby on {node} cannot take over ({obstacle})"))
}

/// Returns the problem that the tasks which share a standby do not fit on its node together.
fn of_room(store: &Store, task: &str, standby: &Standby) -> Option<Problem> {
    let users = volume::tied(store, standby.volumes.iter().cloned()).users;
    let text = format!("after a failover, {}", lack_of_room(store, &users, store.node(standby.node)?)?);
    Some(Problem::new(task, Reason::StandbyBlocked, text).with_alert(standby.step == StandbyStep::Current))
}

/// Returns the first problem of a service's standbys that needs an alert, and since when.
pub(crate) fn standby_alert(store: &Store, service: &Service) -> Option<(Option<Time>, String)> {
    let mut problems = slots(store, service).into_iter().flat_map(|slot| slot.problems);
    problems.find(|problem| problem.needs_alert).map(|problem| (problem.since, problem.text))
}
