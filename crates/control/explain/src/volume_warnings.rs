//! Warnings for a new spec of a service that separates it from the files of a volume. Unlike the explanations, they are based on the
//! managers' objects, which contain the records.

use std::collections::BTreeSet;
use std::time::Duration;

use skep_options::ServiceOptions;
use skep_options::standby::{MAX_AGE, is_wanted, span};
use skep_options::volume::{is_required, recorded_names, slot_volumes};
use skep_plan::constraint::fits_all;
use skep_plan::volume::is_namesake;
use skep_types::object::{Node, Service};
use skep_types::volume_record::{MAX_SLOT, slot_numbers};

/// Max warnings of one kind.
const MAX_WARNINGS: usize = 3;
/// Time from the failure of a node until its lease has ended, and the managers have decided.
const TAKEOVER: Duration = Duration::from_secs(15);

/// Returns the volumes with records that the tasks of a service use. `filled` are the slots in which it has tasks.
#[must_use]
pub fn used_volumes(service: &Service, filled: impl IntoIterator<Item = u64>) -> BTreeSet<String> {
    let mode = &service.spec.mode;
    let slots = if mode.is_job() { [0].into() } else { slot_numbers(mode.replicas().clamp(1, MAX_SLOT), filled) };
    slots.into_iter().flat_map(|slot| recorded_names(service, &service.spec.task.container, slot)).collect()
}

/// Returns the warnings for a service that was created or updated. `all` are all services, and `filled` gives the slots in which one
/// of them has tasks.
#[must_use]
pub fn volume_warnings(
    service: &Service,
    all: &[&Service],
    nodes: &[&Node],
    filled: impl Fn(&Service) -> Vec<u64>,
) -> Vec<String> {
    let (name, own) = (&service.spec.name, used_volumes(service, filled(service)));
    let others: Vec<(&Service, BTreeSet<String>)> =
        all.iter().filter(|other| other.id != service.id).map(|other| (*other, used_volumes(other, filled(other)))).collect();
    let excluded = nodes.iter().filter(|node| !fits_all(&service.spec.task.placement.constraints, node));
    let held = excluded.flat_map(|node| node.volumes.values().map(move |record| (&node.description.hostname, record)));
    let left = held.filter(|(_, record)| own.contains(&record.claim.name) && !record.apart.contains(&service.id));
    let left = left.take(MAX_WARNINGS).map(|(host, record)| {
        let volume = &record.claim.name;
        let sharing = others.iter().filter(|(_, names)| names.contains(volume)).map(|(other, _)| *other);
        let is_namesake = is_namesake(service, &Vec::from_iter(sharing), nodes.iter().copied());
        let effect = if is_required(service) && !is_namesake {
            format!("{name} waits until the files have moved to another node")
        } else {
            format!("{name} starts elsewhere without these files. To return to them, change the constraints again")
        };
        format!("the constraints of {name} exclude {host}, which has the volume {volume}: {effect}")
    });
    // A standby copies the files of one node, so tasks with their own files on several nodes cannot follow it.
    let pairs = others.iter().flat_map(|(other, names)| [(service, &own, *other), (*other, names, service)]);
    let split = pairs.filter(|(first, ..)| is_wanted(first)).filter_map(|(first, copied, second)| {
        let following = recorded_names(second, &second.spec.task.container, 1);
        let volume = slot_volumes(second, 1).into_iter().find(|name| copied.contains(name) && !following.contains(name))?;
        let (first, second) = (&first.spec.name, &second.spec.name);
        Some(format!(
            "{second} has several tasks, each with the volume {volume} of its own node: they do not follow {first} to its standby. Give \
             {second} one task, or another volume"
        ))
    });
    left.chain(split.take(MAX_WARNINGS)).chain(short_max_age(service)).collect()
}

/// Warns about a limit that a copy can exceed before its standby may take over.
fn short_max_age(service: &Service) -> Option<String> {
    let settings = *ServiceOptions::of(service).standby()?;
    let needed = settings.times.interval.saturating_add(TAKEOVER);
    (settings.max_age < needed).then(|| {
        let name = &service.spec.name;
        format!("the standby of {name} may not take over: its copy also ages until a failure is certain. Set {MAX_AGE} to at least {}", span(needed))
    })
}

#[cfg(test)]
mod tests {
    use skep_types::spec::{Availability, Mount, Role, ServiceMode, ServiceSpec};
    use skep_types::stamp::{ClaimedFiles, VolumeClaim};
    use skep_types::volume_record::VolumeRecord;
    use skep_types::{NodeId, ServiceId, Time};

    use super::*;

    fn service(id: u128, name: &str, replicas: u64, label: (&str, &str)) -> Service {
        let mut spec =
            ServiceSpec { name: name.to_owned(), mode: ServiceMode::Replicated { replicas }, ..ServiceSpec::default() };
        spec.task.container.mounts = vec![Mount { source: "pg".to_owned(), ..Mount::default() }];
        spec.labels.insert(label.0.to_owned(), label.1.to_owned());
        Service::new(ServiceId(id), spec, Time(1))
    }

    fn holder(volume: &str) -> Node {
        let mut node = Node::new(NodeId(1), Role::Worker, Availability::Active);
        "node1".clone_into(&mut node.description.hostname);
        let claim = VolumeClaim { name: volume.to_owned(), generation: 1, files: ClaimedFiles::Any };
        node.volumes.insert(volume.to_owned(), VolumeRecord::new(claim, node.id, Time(1)));
        node
    }

    #[test]
    fn only_the_volumes_of_the_slots_that_run_are_named() {
        let mut db = service(1, "db", 2, ("skep.volume.wait", "forever"));
        "pg-{{.Task.Slot}}".clone_into(&mut db.spec.task.container.mounts[0].source);
        db.spec.task.placement.constraints = vec!["node.hostname==node2".to_owned()];
        let count = |volume| volume_warnings(&db, &[&db], &[&holder(volume)], |_| vec![1, 3]).len();
        assert_eq!(["pg-1", "pg-2", "pg-3"].map(count), [1, 0, 1]);
    }

    #[test]
    fn constraint_that_excludes_the_holder_is_named() {
        let node = holder("pg");
        for (wait, effect) in [("forever", "db waits until the files have moved"), ("2m", "db starts elsewhere without")] {
            let mut db = service(1, "db", 1, ("skep.volume.wait", wait));
            assert_eq!(volume_warnings(&db, &[&db], &[&node], |_| vec![1]), [""; 0]);
            db.spec.task.placement.constraints = vec!["node.hostname==node2".to_owned()];
            let expected = format!("the constraints of db exclude node1, which has the volume pg: {effect}");
            let protected = service(2, "other", 1, ("skep.volume.wait", "forever"));
            assert!(volume_warnings(&db, &[&db, &protected], &[&node], |_| vec![1])[0].starts_with(&expected));
        }
    }

    #[test]
    fn limit_of_the_age_must_leave_time_for_a_takeover() {
        let mut db = service(1, "db", 1, ("skep.volume.copies", "2"));
        db.spec.labels.insert(MAX_AGE.to_owned(), "65s".to_owned());
        assert!(volume_warnings(&db, &[&db], &[], |_| vec![1])[0].ends_with("to at least 1m15s"));
    }

    #[test]
    fn service_that_cannot_follow_a_standby_is_named() {
        let db = service(1, "db", 1, ("skep.volume.copies", "2"));
        for (replicas, count) in [(1, 0), (2, 1)] {
            let web = service(2, "web", replicas, ("a", "b"));
            assert_eq!([&db, &web].map(|changed| volume_warnings(changed, &[&db, &web], &[], |_| vec![1]).len()), [count; 2]);
        }
    }
}
