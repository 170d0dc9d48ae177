//! Tests of a database whose two volumes are on different nodes, and of remedies that must work in such a state.

use skep_types::volume_record::VolumeRecord;

use super::*;

/// Returns a swarm in which `tables` is on node 1 and `wal` on node 2, without a service.
fn split() -> Swarm {
    let mut swarm = Swarm::new(3);
    for (node, volume) in [(1, "tables"), (2, "wal")] {
        let id = ServiceId(20 + node);
        swarm.create(id, on(node, spec(volume, &[volume], &[])));
        swarm.remove(id);
    }
    swarm
}

fn on(node: u128, mut spec: ServiceSpec) -> ServiceSpec {
    spec.task.placement.constraints = vec![format!("node.hostname==host{node}")];
    spec
}

fn moved(volume: &str, node: u128, replace: bool) -> Remedy {
    Remedy::Move { volume: volume.into(), node: NodeId(node), replace }
}

#[test]
fn lost_volume_is_not_offered_for_a_move() {
    let mut swarm = split();
    swarm.set(1, "tables", NodeVolume::default());
    swarm.create(S, spec("db", &["tables", "wal"], &[FOREVER]));
    assert_eq!(
        swarm.task(S).remedies(),
        [Remedy::Use { volume: "tables".into(), node: NodeId(2), empty: true, is_newest: false }]
    );
}

#[test]
fn volume_that_no_task_has_created_is_not_offered_for_a_move() {
    let mut swarm = split();
    swarm.create(S, on(3, spec("db", &["wal", "new"], &[FOREVER])));
    let mut changes = skep_state::VolumeChanges::new(&swarm.0.store);
    changes.put(crate::volume::record_at(&swarm.0.store, "new", NodeId(2), swarm.0.now));
    let mut transaction = Transaction::new(swarm.0.now, Vec::new(), Vec::new());
    changes.add_to(&mut transaction);
    swarm.commit(Some(transaction));
    assert!(matches!(swarm.task(S).remedies(), [Remedy::RemoveConstraint { .. }]), "{:?}", swarm.task(S).remedies());
}

#[test]
fn move_ends_although_the_task_waits_for_a_second_one() {
    let mut swarm = split();
    swarm.create(S, on(3, spec("db", &["tables", "wal"], &[FOREVER])));
    assert_eq!(swarm.task(S).remedies(), [moved("tables", 3, false)]);
    assert_eq!(swarm.move_to(3, &["tables"], S), [0; 5]);
    assert_eq!(swarm.task(S).remedies(), [moved("wal", 3, false)]);
    assert_eq!(swarm.move_to(3, &["wal"], S).last(), Some(&3));
}

#[test]
fn unprotected_task_that_gives_up_one_volume_keeps_the_other() {
    let mut swarm = split();
    swarm.create(OTHER, on(2, spec("busy", &[], &[])));
    swarm.change_node(1, |node| node.state = NodeState::Down);
    swarm.create(S, spec("db", &["tables", "wal"], &[("skep.volume.wait", "2m")]));
    swarm.pass(600);
    assert_eq!(swarm.place(S), 2);
}

#[test]
fn standby_avoids_the_node_where_another_service_has_a_volume_of_its_name() {
    let mut swarm = Swarm::new(3);
    swarm.create(OTHER, on(2, spec("other", &["pg"], &[])));
    swarm.create(S, on(1, spec("db", &["pg"], &[])));
    assert!(swarm.0.store.volume("pg").unwrap().apart.contains(&S));
    swarm.0.update(|db| {
        db.task.placement.constraints = vec!["node.hostname!=host3".into()];
        db.labels = spec("", &[], &[STANDBY]).labels;
    });
    swarm.follow_standbys(&StandbyReports::new());
    assert_eq!(swarm.0.standbys(), []);

    swarm.0.update(|db| db.task.placement.constraints.clear());
    swarm.settle();
    assert_eq!(swarm.protect(), 3);
    swarm.0.node(3, |node| node.spec.availability = Availability::Pause);
    let mut changes = skep_state::VolumeChanges::new(&swarm.0.store);
    changes.put(VolumeRecord { holder: NodeId(3), ..swarm.0.store.volume("pg").unwrap().clone() });
    let mut transaction = Transaction::new(swarm.0.now, Vec::new(), Vec::new());
    changes.add_to(&mut transaction);
    swarm.commit(Some(transaction));
    swarm.follow_standbys(&StandbyReports::new());
    assert_eq!(swarm.0.standbys(), []);
}

#[test]
fn move_to_a_node_without_reports_replaces_what_it_may_have() {
    let mut swarm = Swarm::new(2);
    swarm.create(S, on(1, spec("db", &["pg"], &[FOREVER])));
    swarm.0.update(|spec| spec.task.placement.constraints.clear());
    swarm.change_node(2, |node| node.description.volumes = None);
    swarm.change_node(1, |node| node.spec.availability = Availability::Drain);
    assert_eq!(swarm.task(S).remedies(), [moved("pg", 2, true), Remedy::Activate(NodeId(1))]);
}

#[test]
fn start_first_update_that_waits_for_a_paused_node_has_remedies() {
    let mut db = spec("db", &["pg"], &[]);
    db.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
    let mut swarm = Swarm::new(2);
    swarm.create(S, db);
    let home = swarm.place(S);
    swarm.change_node(home, |node| node.spec.availability = Availability::Pause);
    swarm.0.update(|spec| spec.task.container.image = "next".into());
    swarm.pass(600);
    let next = swarm.0.store.tasks_of_service(S).find(|task| task.node.is_none()).unwrap();
    assert_eq!(next.remedies(), [moved("pg", 3 - home, false), Remedy::Activate(NodeId(home))]);
}

#[test]
fn own_files_that_move_to_the_holder_become_the_recorded_ones() {
    let mut swarm = Swarm::new(2);
    swarm.create(OTHER, on(1, spec("second", &["wal"], &[])));
    swarm.create(S, on(2, spec("db", &["tables", "wal"], &[])));
    swarm.set(2, "wal", files(7, 0));
    swarm.remove(OTHER);
    swarm.0.update(|spec| spec.task.placement.constraints.clear());
    assert_eq!(swarm.move_to(1, &["tables", "wal"], S).last(), Some(&1));
    let record = swarm.0.store.volume("wal").unwrap();
    assert_eq!((record.claim.files.origin(), record.apart.len()), (Some(OriginId(7)), 0));
}

#[test]
fn other_files_are_no_longer_offered_after_their_removal() {
    let (mut swarm, home) = Swarm::database(("skep.volume.wait", "1m"));
    swarm.change_node(home, |node| node.spec.availability = Availability::Drain);
    swarm.pass(600);
    assert_eq!(swarm.task(S).left_files().map(|(node, _)| node), Some(NodeId(home)));
    swarm.set(home, "pg", NodeVolume { discarded: files(100 + home, 1).files, ..NodeVolume::default() });
    swarm.settle();
    assert_eq!(swarm.task(S).left_files(), None);
}

#[test]
fn scaling_down_keeps_the_task_with_the_recorded_files() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    let scale = |swarm: &mut Swarm, replicas| {
        swarm.0.update(|spec| spec.mode = ServiceMode::Replicated { replicas });
        swarm.settle();
    };
    scale(&mut swarm, 3);
    // Its successor waits without a node.
    swarm.change_node(home, |node| node.state = NodeState::Down);
    swarm.pass(60);
    scale(&mut swarm, 2);
    scale(&mut swarm, 1);
    swarm.change_node(home, |node| node.state = NodeState::Ready);
    swarm.pass(60);
    assert_eq!((swarm.place(S), swarm.0.store.volume("pg").unwrap().holder), (home, NodeId(home)));
}

#[test]
fn files_of_a_second_replica_never_become_the_recorded_ones() {
    for counts in [&[2, 1][..], &[2, 0, 1], &[3, 2, 1]] {
        let (mut swarm, home) = Swarm::database(FOREVER);
        let record = swarm.0.store.volume("pg").unwrap().clone();
        for &replicas in counts {
            swarm.0.update(|spec| spec.mode = ServiceMode::Replicated { replicas });
            swarm.pass(10);
            for other in (1..=3).filter(|node| *node != home) {
                swarm.set(other, "pg", files(other, 0));
            }
        }
        swarm.pass(10);
        assert_eq!((swarm.place(S), swarm.0.store.volume("pg")), (home, Some(&record)), "{counts:?}");
    }
}

#[test]
fn old_copy_does_not_hide_that_a_removed_volume_starts_empty() {
    let mut swarm = Swarm::new(2);
    swarm.set(1, "pg", files(7, 1));
    assert!(!volume::starts_empty(&swarm.0.store, "pg"));
    swarm.set(2, "pg", NodeVolume { discarded: files(7, 2).files, ..NodeVolume::default() });
    assert!(volume::starts_empty(&swarm.0.store, "pg"));
}

#[test]
fn removed_volume_starts_empty_beside_the_others_unless_an_old_copy_is_there() {
    for (with_copy, remedies) in [(3, vec![]), (2, vec![moved("wal", 3, false)])] {
        let mut swarm = split();
        swarm.set(with_copy, "pg", files(7, 1));
        swarm.set(1, "pg", NodeVolume { discarded: files(7, 2).files, ..NodeVolume::default() });
        swarm.change_node(1, |node| node.spec.availability = Availability::Drain);
        swarm.create(S, spec("db", &["pg", "wal"], &[FOREVER]));
        assert_eq!(swarm.task(S).remedies(), remedies);
        let place = if remedies.is_empty() { swarm.place(S) } else { swarm.move_to(3, &["wal"], S).pop().unwrap() };
        assert_eq!(place, 5 - with_copy);
    }
}

#[test]
fn standby_that_a_move_has_left_behind_is_not_shown() {
    let (mut swarm, _) = Swarm::database(STANDBY);
    let other = swarm.protect();
    let is_current = |swarm: &Swarm| crate::status::status(&swarm.0.store, swarm.0.now).services[&S].slots[0].is_current();
    assert!(is_current(&swarm));
    swarm.move_to(other, &["pg"], S);
    assert!(!is_current(&swarm));
}
