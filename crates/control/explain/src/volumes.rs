//! Volumes whose files stay behind when the tasks of a node move elsewhere. A database then starts with an empty volume.

use std::collections::BTreeSet;

use skep_options::volume::recorded_names;
use skep_own_api::forecast::TaskEffect;
use skep_plan::status::ServiceStatus;
use skep_types::control::TaskView;
use skep_types::moving::MoveStep;
use skep_types::object::{Node, NodeState, Service};
use skep_types::reason::Wait;
use skep_types::spec::{Availability, ContainerSpec, ServiceSpec};
use skep_types::standby::StandbyStep;
use skep_types::volume::on_node;
use skep_types::volume_record::{MAX_SLOT, Remedy, VolumeRecord, slot_name};

use crate::Swarm;
use crate::scale::{DAY, clock};

/// Max tasks whose other files are named.
const MAX_TASKS: usize = 5;

/// Returns the state of a node if a user has closed it for tasks.
pub(crate) fn closed_state(node: &Node) -> Option<&'static str> {
    match node.spec.availability {
        Availability::Drain => Some("drained"),
        Availability::Pause => Some("paused"),
        Availability::Active => None,
    }
}

/// Returns what follows the wait of a task, and how to change it.
pub(crate) fn next_step(wait: Wait, service: &str) -> String {
    let (effect, value) = match wait == Wait::VolumesOrTimeout {
        true => ("Then it starts elsewhere with an empty volume. To prevent this", "forever"),
        false => ("To start it elsewhere with an empty volume instead", "0"),
    };
    format!("    {effect}: skep service update --label-add skep.volume.wait={value} {service}")
}

/// Returns the line with a command that ends the wait of a task.
pub(crate) fn remedy(remedy: &Remedy, service: &Service, swarm: &Swarm<'_>) -> Option<String> {
    let line = match remedy {
        // The move has a line of its own.
        Remedy::Follow { .. } if service.volume_move.as_ref().is_some_and(|state| !state.step.is_final()) => return None,
        Remedy::Follow { volume, node } => {
            format!("The managers move {volume} to {}, and the task starts there.", swarm.name(*node))
        }
        Remedy::Activate(node) => format!("To let {0} run it: skep node update --availability active {0}", swarm.name(*node)),
        Remedy::Move { volume, node, replace } => {
            let (aside, flag) = if *replace { (", and put its own files aside for a day", " --replace") } else { ("", "") };
            format!("To move the files to {0}{aside}: skep volume move{flag} {volume} {0}", swarm.name(*node))
        }
        Remedy::UseStandby { volume, node } => format!(
            "To continue with the copy on {0}, without the later changes, switch the former node off and run: skep volume use {volume} \
             {0} --accept-age any",
            swarm.name(*node)
        ),
        Remedy::Restore { volume, node } => {
            format!("To continue on {0} with the last backup: skep volume restore --node {0} {volume}", swarm.name(*node))
        }
        Remedy::Use { volume, node, empty, is_newest } => {
            let node = swarm.name(*node);
            if *empty {
                format!("To start on {node} with empty volumes where it has none: skep volume use --empty {volume} {node}")
            } else if *is_newest {
                format!("To continue with the newest files in the swarm, on {node}: skep volume use {volume} {node}")
            } else {
                format!("To continue with the files that {node} has, which may be old: skep volume use {volume} {node}")
            }
        }
        Remedy::RemoveConstraint { service, constraint } => {
            let constraint = constraint.replace('\'', "'\\''");
            format!("To remove the constraint that is in the way: skep service update --constraint-rm '{constraint}' {service}")
        }
    };
    Some(format!("    {line}"))
}

/// Returns the way to backups that the managers do not know, because the service was created after them. A user must see it before the
/// remedies that give up the files.
pub(crate) fn earlier_backups(remedies: &[Remedy], status: &ServiceStatus) -> Option<String> {
    let [Remedy::Use { volume, .. }, ..] = remedies else { return None };
    status.saves_files.then(|| {
        format!(
            "    Earlier backups may exist. skep volume backups {volume} lists them, and skep volume restore {volume} uses the last one."
        )
    })
}

/// Returns the way to the copy of a standby that has ended, for example because a volume was added. Only its node knows about it, and it is usually
/// newer than the last backup.
pub(crate) fn kept_copy(remedies: &[Remedy], status: &ServiceStatus) -> Option<String> {
    let [Remedy::Restore { volume, .. } | Remedy::Use { volume, .. }, ..] = remedies else { return None };
    let steps: Vec<StandbyStep> = status.slots.iter().flat_map(|slot| &slot.standby).map(|standby| standby.step).collect();
    (status.request.is_wanted() && (steps.is_empty() || steps.contains(&StandbyStep::Outdated))).then(|| {
        format!(
            "    A standby that has ended keeps its copy for a day. If skep volume ls --swarm lists one, skep volume restore --kept ID \
             {volume} uses it."
        )
    })
}

/// Describes a move of a service's volumes that is in progress, or that was cancelled during the last day.
pub(crate) fn moving(service: &Service, runs: bool, swarm: &Swarm<'_>) -> Option<String> {
    let state = service.volume_move.as_ref()?;
    let (volumes, from, to) = (state.volumes.join(", "), swarm.name(state.from), swarm.name(state.to));
    let error = state.error.as_deref().unwrap_or_default();
    let is_restore = state.restore.is_some();
    let current = match state.step {
        MoveStep::Done => return None,
        MoveStep::Cancelled => {
            let is_recent = swarm.now.since(state.since) < DAY;
            let what = if is_restore { "was not restored on" } else { "did not move to" };
            return is_recent.then(|| format!("  {volumes} {what} {to} at {}: {error}", clock(state.since, swarm.now)));
        }
        MoveStep::Copying | MoveStep::Preparing if runs => "its task keeps running",
        MoveStep::Copying | MoveStep::Preparing => "its files are being copied",
        MoveStep::Stopping | MoveStep::LastPass if is_restore => "its task is stopped for the restore",
        MoveStep::Stopping | MoveStep::LastPass => "its task is stopped for the last changes",
        MoveStep::Switched => "its task starts there",
    };
    let failure = if error.is_empty() { String::new() } else { format!(". Trying again after an error: {error}") };
    let what = if is_restore { "being restored on".to_owned() } else { format!("moving from {from} to") };
    Some(format!("  {volumes} is {what} {to}; {current}{failure}"))
}

/// Names the running tasks whose volumes also have files on another node, because an earlier task ran there.
pub(crate) fn other_files<'a>(service: &Service, tasks: impl Iterator<Item = &'a TaskView>, swarm: &Swarm<'_>) -> Vec<String> {
    let of = |TaskView { task, spec, .. }: &TaskView| {
        let (left, since) = task.left_files()?;
        let other = swarm.node(left)?;
        // Going back would lose far more changes than the failover has.
        if swarm.now.since(since) >= DAY && service.failovers.iter().any(|one| (one.from, one.slot) == (left, task.slot)) {
            return None;
        }
        let node = other.name();
        let mut volumes = slot_volumes(service, &spec.as_ref()?.container, task.slot);
        let when = match other.state {
            NodeState::Down => format!(", once {node} is back"),
            _ if !other.has_working_disks(&volumes) => format!(", once the disk of {node} works"),
            _ => String::new(),
        };
        let is_absent = |name: &mut String| !name.contains("{{") && other.volume(name).is_some_and(|one| one.files.is_none());
        let absent: Vec<String> = volumes.extract_if(.., is_absent).collect();
        let (own, since) = (swarm.name(task.node), clock(since, swarm.now));
        let pin = service.spec.task.placement.pin();
        let repin = if pin.is_some() { " --repin" } else { "" };
        Some([
            format!(
                "  {} runs on {own}. Other files of {} are on {node}, unused since {since}.",
                task.name(),
                volumes.join(", ")
            ),
            match absent.is_empty() {
                true if pin.is_some() => {
                    format!("    To look into those{when}: skep volume copy --node {node} {} NEW_VOLUME", volumes.first()?)
                }
                true => format!("    To go back to those{when}: skep volume use {} {node}", volumes.first()?),
                false => format!("    The task cannot go back to those, because {node} lacks {}", absent.join(", ")),
            },
            format!("    To take the present files there{when}: skep volume move --replace{repin} {} {node}", volumes.first()?),
        ])
    };
    tasks.filter_map(of).take(MAX_TASKS).flatten().collect()
}

/// Names the volumes of which a service has other files than the other services with the same name.
pub(crate) fn own_files(service: &Service, swarm: &Swarm<'_>) -> Vec<String> {
    let line = |record: &VolumeRecord| {
        format!(
            "  It has its own files in {}. Those of the other services are on {}: to avoid confusion, give it another name with skep volume \
             copy",
            record.claim.name,
            swarm.name(record.holder)
        )
    };
    let records = swarm.nodes().flat_map(|node| node.volumes.values());
    records.filter(|record| record.apart.contains(&service.id)).take(MAX_TASKS).map(line).collect()
}

/// Returns the records that the next task of a service without tasks would not reach, because of the state of their holders.
pub(crate) fn away<'a>(service: &Service, swarm: &Swarm<'a>, is_away: impl Fn(&Node) -> bool) -> Vec<&'a VolumeRecord> {
    let container = &service.spec.task.container;
    let mut names: BTreeSet<String> = on_node(container).map(str::to_owned).collect();
    if names.is_empty() {
        return Vec::new();
    }
    let slots = (0..=service.spec.mode.replicas().clamp(1, MAX_SLOT)).chain(service.volume_nodes.iter().map(|(slot, _)| *slot));
    names.extend(slots.flat_map(|slot| recorded_names(service, container, slot)));
    let held = swarm.nodes().filter(|node| is_away(node)).flat_map(|node| node.volumes.values());
    held.chain(swarm.lost_volumes)
        .filter(|record| names.contains(&record.claim.name) && !record.apart.contains(&service.id))
        .collect()
}

/// Names the volumes that the next task of a service without tasks would not reach.
pub(crate) fn away_files(service: &Service, swarm: &Swarm<'_>) -> Vec<String> {
    let otherwise =
        if skep_options::volume_wait(&service.spec.labels).is_some() { ", or starts without its files" } else { "" };
    let line = |record: &VolumeRecord| {
        let volume = &record.claim.name;
        let Some(holder) = swarm.node(record.holder) else {
            return Some(format!(
                "  Its volume {volume} was on a node that is now removed. skep volume backups {volume} lists its backups, and skep \
                 volume ls --swarm --all its copies, of which some are kept for only a day."
            ));
        };
        let state = if holder.state == NodeState::Ready { closed_state(holder)? } else { holder.state.as_str() };
        Some(format!("  Its volume {volume} is on {}, which is {state}. The next task waits for it{otherwise}.", holder.name()))
    };
    away(service, swarm, |node| !node.accepts_tasks()).into_iter().take(MAX_TASKS).filter_map(line).collect()
}

/// Names the directories of a running service that have older files than its volumes.
pub(crate) fn left_directories(service: &Service, swarm: &Swarm<'_>) -> Vec<String> {
    let lines = |volume: &str| {
        swarm.nodes().find(|holder| holder.volumes.contains_key(volume)).filter(|holder| holder.directory(volume).is_none())?;
        let (home, path) = swarm.nodes().find_map(|home| Some((home, &home.directory(volume)?.path)))?;
        let node = home.name();
        let is_missing =
            home.description.volumes.iter().filter_map(|all| all.by_name.get(volume)).any(|old| old.files.is_none());
        let (state, option) = if is_missing { ("lacks the files of", " --replace") } else { ("has older files than", "") };
        let state = format!("  {path} on {node} {state} its volume {volume}, until that returns.");
        let remedy = (home.state == NodeState::Ready)
            .then(|| format!("    To bring it back now: skep volume move{option} {volume} {node}"));
        Some([state].into_iter().chain(remedy))
    };
    let mounted: BTreeSet<&str> = on_node(&service.spec.task.container).collect();
    mounted.into_iter().filter_map(lines).take(MAX_TASKS).flatten().collect()
}

/// Says why a standby does not take over from a drained node. `row` is one of the forecast's `Standbys`.
#[must_use]
pub fn blocked_standby(row: &TaskEffect) -> Option<String> {
    let (volumes, reason) = (crate::listed(&row.volumes), row.reason.as_ref()?);
    Some(match row.to {
        Some(_) => format!("the standby of {volumes} cannot take over ({reason})"),
        None => format!("{volumes} should have a standby, but has none ({reason})"),
    })
}

/// Returns the volumes of a container whose files are on the disk of one node, each once.
pub(crate) fn slot_volumes(service: &Service, container: &ContainerSpec, slot: u64) -> Vec<String> {
    let (id, mut seen) = (service.id.to_string(), BTreeSet::new());
    on_node(container).filter(|name| seen.insert(*name)).map(|name| slot_volume(name, &id, &service.spec.name, slot)).collect()
}

/// Returns the name under which commands find a volume of a slot of the service with this ID and name. Other placeholders remain.
#[must_use]
pub fn slot_volume(name: &str, id: &str, service: &str, slot: u64) -> String {
    let spec = ServiceSpec { name: service.to_owned(), ..ServiceSpec::default() };
    let of = |place| slot_name(&spec, id, name, slot, place);
    of("a").filter(|own| of("b").as_ref() == Some(own)).unwrap_or_else(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use skep_types::control::NodeView;
    use skep_types::directory::HostDirectory;
    use skep_types::moving::VolumeMove;
    use skep_types::object::{TaskState, VolumeHome};
    use skep_types::stamp::{ClaimedFiles, NodeVolume, Stamp, VolumeClaim, VolumeFiles};
    use skep_types::standby::Failover;
    use skep_types::{MoveId, Time};

    use super::*;
    use crate::standby::tests::{current, failed_over, wanting};
    use crate::testing::*;

    fn db(volumes: &[&str]) -> Service {
        let mut db = service("db", 1);
        db.spec.task.container.mounts = volumes.iter().map(|name| volume(name)).collect();
        db
    }

    fn holder(name: &str, change: impl FnOnce(&mut VolumeRecord)) -> NodeView {
        let claim = VolumeClaim { name: "pg".to_owned(), generation: 1, files: ClaimedFiles::Any };
        let mut record = VolumeRecord::new(claim, node_id(name), Time(1));
        change(&mut record);
        node_with(name, |node| node.volumes = [("pg".to_owned(), record)].into())
    }

    #[test]
    fn files_on_another_node_are_named_with_the_way_to_them() {
        let (since, now) = (at("2020-01-01T14:04:00Z"), at("2020-01-01T14:06:00Z"));
        let lines = |db: &Service, nodes: &[NodeView], now| {
            let mut running = task(db, 1, "node1", TaskState::Running);
            running.home = Some(Box::new(VolumeHome::new(node_id("node2"), since)));
            other_files(db, views(db, &[running]).iter(), &swarm(nodes, now))
        };
        let (pg, nodes) = (db(&["pg"]), [node("node1"), node("node2")]);
        let expected = [
            "  db.1 runs on node1. Other files of pg are on node2, unused since 14:04 UTC.",
            "    To go back to those: skep volume use pg node2",
            "    To take the present files there: skep volume move --replace pg node2",
        ];
        assert_eq!(lines(&pg, &nodes, now), expected);
        let mut tied = pg.clone();
        tied.spec.task.placement.constraints.push("node.hostname==node1".to_owned());
        let advice = lines(&tied, &nodes, now);
        assert!(
            advice[1].contains("skep volume copy --node node2 pg") && advice[2].contains("--replace --repin pg"),
            "{advice:?}"
        );
        assert_eq!(lines(&pg, &nodes[..1], now), [""; 0], "the other node was removed");
        assert_eq!(
            lines(&pg, &[down("node2")], now)[1],
            "    To go back to those, once node2 is back: skep volume use pg node2"
        );
        let failing = node_with("node2", |node| {
            let files = Some(VolumeFiles { stamp: Stamp::default(), installed: None });
            let volume = NodeVolume { files, has_failed: true, ..NodeVolume::default() };
            node.description.volumes.get_or_insert_default().by_name.insert("pg".to_owned(), volume);
        });
        assert!(lines(&db(&["logs", "pg"]), &[failing], now)[2].contains("there, once the disk of node2 works: skep"));
        let files = Some(VolumeFiles { stamp: Stamp { origin: Default::default(), generation: 1 }, installed: None });
        let with_pg = node_with("node2", |node| {
            let volumes = node.description.volumes.get_or_insert_default();
            volumes.by_name.insert("pg".to_owned(), NodeVolume { files, ..NodeVolume::default() });
        });
        let partly = lines(&db(&["logs", "pg"]), &[node("node1"), with_pg], now);
        assert_eq!(partly, [expected[0], "    The task cannot go back to those, because node2 lacks logs", expected[2]]);
        let failover = Failover { from: node_id("node2"), ..failed_over("2020-01-01T14:04:00Z", 0, Duration::ZERO) };
        let moved = Service { failovers: vec![failover], ..pg.clone() };
        let count = |service, now| lines(service, &nodes, now).len();
        assert_eq!([count(&moved, now), count(&moved, now.after(DAY)), count(&pg, now.after(DAY))], [3, 0, 3]);
    }

    #[test]
    fn left_directories_and_own_files_are_named() {
        let pg = db(&["pg"]);
        let left = |state| {
            let home = node_with("node2", |node| {
                let directory = HostDirectory { path: "/srv/pg".to_owned(), ..HostDirectory::default() };
                node.description.volumes.get_or_insert_default().directories.insert("pg".to_owned(), directory);
                node.state = state;
            });
            left_directories(&pg, &swarm(&[holder("node1", |_| {}), home], Time(1)))
        };
        assert_eq!(left(NodeState::Down), ["  /srv/pg on node2 has older files than its volume pg, until that returns."]);
        assert_eq!(left(NodeState::Ready)[1], "    To bring it back now: skep volume move pg node2");
        let split = own_files(&pg, &swarm(&[holder("node2", |record| record.apart = [pg.id].into())], Time(1)));
        assert!(split[0].starts_with("  It has its own files in pg. Those of the other services are on node2"), "{split:?}");
    }

    #[test]
    fn move_is_described_until_a_day_after_its_cancellation() {
        let (nodes, since) = ([node("node1"), node("node2")], at("2020-01-01T14:04:00Z"));
        let line = |step, later| {
            let begun = VolumeMove::new(MoveId(1), vec!["pg".to_owned()], None, (node_id("node1"), node_id("node2")), since);
            let volume_move = Some(Box::new(VolumeMove { step, error: Some("full".to_owned()), ..begun }));
            moving(&Service { volume_move, ..db(&[]) }, true, &swarm(&nodes, since.after(later)))
        };
        assert_eq!(line(MoveStep::Cancelled, Duration::ZERO).as_deref(), Some("  pg did not move to node2 at 14:04 UTC: full"));
        assert_eq!((line(MoveStep::Cancelled, DAY), line(MoveStep::Done, Duration::ZERO)), (None, None));
        let copying = line(MoveStep::Copying, Duration::ZERO).unwrap_or_default();
        assert!(copying.starts_with("  pg is moving from node1 to node2; its task keeps running"));
    }

    #[test]
    fn backups_of_a_removed_service_are_named_before_older_files() {
        let (volume, node) = ("pg".to_owned(), node_id("a"));
        let restore = [Remedy::Restore { volume: volume.clone(), node }];
        let old = [Remedy::Use { volume, node, empty: false, is_newest: false }];
        let saved = ServiceStatus { saves_files: true, ..ServiceStatus::default() };
        assert!(earlier_backups(&old, &saved).unwrap_or_default().contains("skep volume restore pg"));
        assert_eq!((earlier_backups(&restore, &saved), earlier_backups(&old, &ServiceStatus::default())), (None, None));
        let mut renewed = current("a", "b");
        renewed.standby.as_mut().unwrap().step = StandbyStep::Outdated;
        assert!(kept_copy(&restore, &wanting(&[renewed])).is_some());
        assert!(kept_copy(&restore, &wanting(&[])).unwrap_or_default().contains("--kept ID pg"));
        assert_eq!(kept_copy(&restore, &saved), None);
    }
}
