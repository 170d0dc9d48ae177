//! Finds the commands that end the wait of a task for its required volumes. Each must work in the present state of the swarm, because an
//! operator who is paged runs it as it is.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use skep_state::Store;
use skep_types::NodeId;
use skep_types::object::{Node, NodeState, Task};
use skep_types::spec::Availability;
use skep_types::standby::{Standby, StandbyStep};
use skep_types::volume_record::Remedy;

use super::filter::Group;
use super::home::Cause;
use crate::constraint::fits_all;
use crate::sets::Users;
use crate::volume::{
    Ties, User, absent_nodes, has_files, has_intact, has_newest, has_unrelated_files, is_held, is_unconfirmed, starts_empty_on,
    tied,
};
use crate::{group, moving, standby};

/// Max nodes whose files are offered.
const MAX_CHOICES: usize = 3;

/// A task that waits, with everything that is tied to it.
struct Waiting<'a> {
    store: &'a Store,
    group: &'a Group,
    ties: Ties,
    /// The volume that commands name.
    volume: String,
}

/// Returns the remedies for a task that waits for these volumes on a node, best first. There are none if the managers end the wait.
pub(super) fn remedies(store: &Store, group: &Group, names: &BTreeSet<String>, id: NodeId, cause: &Cause) -> Vec<Remedy> {
    let volume = match cause {
        Cause::Missing(volume) | Cause::Unclear(volume, _) | Cause::Unreported(volume) | Cause::Left(volume) => Some(volume),
        _ => names.iter().find(|name| is_held(store, name, id)).or(names.first()),
    };
    let Some(volume) = volume.cloned() else { return Vec::new() };
    let waiting = Waiting { store, group, ties: tied(store, names.iter().cloned()), volume };
    let holder = store.node(id).filter(|node| node.state == NodeState::Ready);
    let mut found = match (cause, holder) {
        (Cause::Moving, _) => Vec::new(),
        (Cause::Unclear(name, nodes), _) => {
            let has_order = store.volume(name).is_some() || is_unconfirmed(store, name);
            let newer = nodes.first().filter(|first| has_order && !is_held(store, name, **first));
            let mut all = newer.and_then(|id| store.node(*id)).map(|node| waiting.admit(node)).unwrap_or_default();
            let nodes =
                nodes.iter().filter_map(|id| store.node(*id)).filter(|node| waiting.can_run(node) && waiting.ties.fit(node));
            let found: Vec<Remedy> = nodes.take(MAX_CHOICES).map(|node| waiting.use_files(node)).collect();
            all.extend(if found.is_empty() { waiting.without_holder(id) } else { found });
            all
        }
        (Cause::Split(places), _) => waiting.join(places),
        (Cause::Left(_), _) => waiting.for_replica(),
        (Cause::Missing(_) | Cause::Unreported(_), _) | (_, None) => waiting.without_holder(id),
        (Cause::Excluded | Cause::Unavailable, Some(holder)) => waiting.with_holder(holder, *cause == Cause::Excluded),
    };
    // All nodes are down right after a restore, and one of them has the files. The reason of the task names those that still are.
    if (matches!(cause, Cause::Left(_)) || is_unconfirmed(store, &waiting.volume)) && !absent_nodes(store).is_empty() {
        found.retain(|remedy| !matches!(remedy, Remedy::Use { empty: true, .. }));
    }
    found
}

/// True unless a node reports that it has no files of these volumes.
pub(crate) fn may_have_files(node: &Node, volumes: &BTreeSet<String>) -> bool {
    volumes.iter().any(|name| node.volume(name).is_none_or(|volume| has_files(&volume)))
}

impl Waiting<'_> {
    fn can_run(&self, node: &Node) -> bool {
        node.accepts_tasks()
            && node.has_working_disks(&self.ties.volumes)
            && self.group.first_failing(self.store, node).is_none()
    }

    /// The nodes that could run the task, those that suit all users first.
    fn nodes(&self) -> Vec<&Arc<Node>> {
        let ranked = self.store.ranked().filter_map(|(_, id)| self.store.node(id));
        let mut nodes: Vec<&Arc<Node>> = ranked.filter(|node| self.can_run(node)).collect();
        // A choice applies to all tied volumes, so another node would also give up those that are intact.
        let holds_any = |node: &Node| self.ties.held_by(self.store, node.id).iter().any(|name| has_intact(self.store, name));
        nodes.sort_by_cached_key(|node| (!self.ties.fit(node), !holds_any(node), standby::keeps_backups(&self.ties, node)));
        nodes
    }

    fn standby(&self) -> Option<&Standby> {
        standby::of_volume(self.store, &self.volume)
    }

    fn use_files(&self, node: &Node) -> Remedy {
        let lacks = |name: &String| node.volume(name).is_some_and(|volume| volume.files.is_none());
        let is_newest = has_newest(self.store, node, &self.volume);
        Remedy::Use { volume: self.volume.clone(), node: node.id, empty: self.ties.volumes.iter().any(lacks), is_newest }
    }

    fn start_empty(&self, node: &Node) -> Remedy {
        Remedy::Use { volume: self.volume.clone(), node: node.id, empty: true, is_newest: false }
    }

    /// Returns the remedies for a replica that has lost track of its files: those that no other replica uses, or else none.
    fn for_replica(&self) -> Vec<Remedy> {
        let place = |task: &Arc<Task>| task.node.or(task.home.as_ref().map(|home| home.node));
        let tasks = self.store.tasks_of_service(self.group.service).filter(|task| task.is_desired());
        let taken: BTreeSet<NodeId> = tasks.filter_map(place).collect();
        // A directory that was reported as empty may have been written since.
        let (with_files, without): (Vec<_>, Vec<_>) =
            self.nodes().into_iter().partition(|node| node.volume(&self.volume).is_some_and(|volume| volume.files.is_some()));
        let spare: Vec<Remedy> = with_files
            .iter()
            .filter(|node| !taken.contains(&node.id))
            .take(MAX_CHOICES)
            .map(|node| self.use_files(node))
            .collect();
        if spare.is_empty() {
            without.first().or(with_files.first()).map(|node| self.start_empty(node)).into_iter().collect()
        } else {
            spare
        }
    }

    /// Returns the move of the tied volumes from their holder to a node, if it is possible.
    fn move_to(&self, volume: &str, holder: &Node, node: &Node) -> Option<Remedy> {
        let volumes = self.ties.held_by(self.store, holder.id);
        let has_options = |name: &String| [holder, node].iter().any(|n| n.volume(name).is_some_and(|v| v.has_options));
        let is_possible = volumes.contains(volume)
            && holder.id != node.id
            && holder.state == NodeState::Ready
            && self.can_run(node)
            && self.ties.fit(node)
            && volumes.iter().all(|name| has_intact(self.store, name))
            && !volumes.iter().any(has_options);
        let replace = may_have_files(node, &volumes);
        is_possible.then(|| Remedy::Move { volume: volume.to_owned(), node: node.id, replace })
    }

    /// Returns the constraints that exclude a node: those of the task's own service, or else those of the other users.
    fn constraints(&self, node: &Node) -> Vec<Remedy> {
        let mut users: Vec<_> = self.ties.users.iter().collect();
        users.sort_by_key(|user| user.service.id != self.group.service);
        let of = |user: &&User| {
            Some(Remedy::RemoveConstraint { service: user.service.spec.name.clone(), constraint: user.excludes(node)?.clone() })
        };
        users.iter().find_map(of).into_iter().collect()
    }

    /// Returns what must change before the files of a node can be chosen.
    fn admit(&self, node: &Node) -> Vec<Remedy> {
        let activate = (node.spec.availability != Availability::Active).then_some(Remedy::Activate(node.id));
        self.constraints(node).into_iter().chain(activate).collect()
    }

    /// Returns the remedies while the holder has the files, but cannot run the task.
    fn with_holder(&self, holder: &Node, is_excluded: bool) -> Vec<Remedy> {
        if self.standby().is_some_and(|standby| standby::hands_over(self.store, standby)) {
            return Vec::new();
        }
        let volumes = self.ties.held_by(self.store, holder.id);
        let is_taken = |node: &Node| volumes.iter().any(|name| has_unrelated_files(self.store, node, name));
        let mut nodes = self.nodes();
        // Such a node remains the last choice, because the refusal of the move names the cause.
        let is_full = |node: &Node| super::lack_of_room(self.store, &self.ties.users, node).is_some();
        nodes.sort_by_cached_key(|node| (is_full(node), is_taken(node), may_have_files(node, &volumes)));
        let target = nodes.into_iter().find_map(|node| Some((node, self.move_to(&self.volume, holder, node)?)));
        // The former files of such a node may be all that is left of these changes.
        let has_lost_changes = |node: &Node| {
            let mut failovers = volumes.iter().filter_map(|name| self.store.set_of(name)).flat_map(|set| &set.failovers);
            may_have_files(node, &volumes) && failovers.any(|failover| failover.from == node.id && failover.may_have_lost())
        };
        let mut found = Vec::new();
        match target {
            Some((node, _))
                if is_excluded && !is_taken(node) && !has_lost_changes(node) && !moving::has_failed(self.store, &volumes) =>
            {
                return vec![Remedy::Follow { volume: self.volume.clone(), node: node.id }];
            }
            Some((_, by_hand)) => found.push(by_hand),
            None => {}
        }
        if is_excluded {
            found.extend(self.constraints(holder));
        } else if holder.spec.availability != Availability::Active {
            found.push(Remedy::Activate(holder.id));
        }
        found
    }

    /// Returns the remedies if the files of a node are out of reach. Each of them loses the latest changes.
    fn without_holder(&self, holder: NodeId) -> Vec<Remedy> {
        let (volume, nodes) = (&self.volume, self.nodes());
        let mut found = Vec::new();
        let can_continue = |standby: &&Standby| {
            let users = Users::of_standby(self.store, standby);
            match standby.is_manual || users.first().is_some_and(|user| user.service.tie().is_some()) {
                true => self.store.node(standby.node).is_some_and(|node| standby::could_continue(self.store, &users, node)),
                false => nodes.iter().any(|node| node.id == standby.node),
            }
        };
        if let Some(standby) = self.standby().filter(can_continue) {
            match standby.step {
                StandbyStep::Current if !standby.is_manual => return found,
                StandbyStep::Installing => return found,
                StandbyStep::TakingOver if standby.error.is_none() => return found,
                // Its first copy is not complete.
                StandbyStep::Outdated if standby.version == 1 => {}
                _ => found.push(Remedy::UseStandby { volume: volume.clone(), node: standby.node }),
            }
        }
        let last_backup = |user: &User| user.service.backup.as_ref()?.items.get(volume)?.last;
        if self.ties.users.iter().any(|user| last_backup(user).is_some()) {
            found.extend(nodes.first().map(|node| Remedy::Restore { volume: volume.clone(), node: node.id }));
        }
        let files = |node: &Node| node.volume(volume).filter(has_files).and_then(|volume| volume.files);
        let (mut older, empty): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| files(node).is_some());
        older.sort_by_key(|node| Reverse(files(node).map(|files| files.stamp.generation)));
        found.extend(older.into_iter().take(MAX_CHOICES).map(|node| self.use_files(node)));
        found.extend(empty.first().map(|node| self.start_empty(node)));
        // The source of a move has every change up to the switch, which no backup has.
        let source = moving::just_left(self.store, volume, holder);
        found.sort_by_key(|remedy| !matches!(remedy, Remedy::Use { node, empty: false, .. } if Some(*node) == source));
        // A drain or a constraint is the usual reason for a move.
        let source = source.and_then(|id| self.store.node(id)).filter(|node| node.state == NodeState::Ready);
        found.splice(0..0, source.into_iter().flat_map(|node| self.admit(node)));
        if found.is_empty() { self.make_room(holder) } else { found }
    }

    /// Returns what lets another node run the task at all.
    fn make_room(&self, holder: NodeId) -> Vec<Remedy> {
        let constraints = &self.group.needs.spec.placement.constraints;
        let ready = || self.store.nodes().filter(|node| node.state == NodeState::Ready);
        if let Some(node) = ready().find(|node| node.spec.availability != Availability::Active && fits_all(constraints, node)) {
            return vec![Remedy::Activate(node.id)];
        }
        let excluded = ready().find(|node| node.id != holder && !fits_all(constraints, node));
        excluded.map(|node| self.constraints(node)).unwrap_or_default()
    }

    /// Returns the remedies for two volumes on different nodes.
    fn join(&self, [(first, here), (second, there)]: &[(String, NodeId); 2]) -> Vec<Remedy> {
        let ready = |id: &NodeId| self.store.node(*id).filter(|node| node.state == NodeState::Ready);
        let (Some(here), Some(there)) = (ready(here), ready(there)) else {
            return self.without_holder(if ready(here).is_some() { *there } else { *here });
        };
        let mut found: Vec<Remedy> =
            [self.move_to(second, there, here), self.move_to(first, here, there)].into_iter().flatten().collect();
        // The main service of a new group may create its volumes before the managers know those of the members.
        if let Some(Remedy::Move { volume, node, replace: false }) = found.first()
            && self.store.service(self.group.service).is_some_and(|service| group::is_grouped(self.store, service))
            && !moving::has_failed(self.store, &self.ties.volumes)
        {
            return vec![Remedy::Follow { volume: volume.clone(), node: *node }];
        }
        if found.is_empty() {
            // Neither node can run the task, so both volumes move to a third one.
            let can_follow =
                |node: &&Arc<Node>| self.move_to(second, there, node).is_some() || starts_empty_on(self.store, second, node.id);
            found.extend(self.nodes().into_iter().filter(can_follow).find_map(|node| self.move_to(first, here, node)));
        }
        if found.is_empty() {
            found.extend(self.admit(there));
        }
        if found.is_empty() { self.without_holder(here.id) } else { found }
    }
}
