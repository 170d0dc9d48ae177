//! Tables of a backup are restored on hosts whose volumes have moved since.

use super::*;
use crate::volume::{needed_on, open_choices, open_choices_for_previous, record_at};

/// Labels of a required volume, and of one whose task waits for two minutes.
const LABELS: [(&str, &str); 2] = [FOREVER, ("other", "label")];

fn restored(label: (&str, &str), prepare: fn(&Store, Time) -> Transaction) -> (Swarm, u128) {
    let (mut swarm, home) = Swarm::database(label);
    swarm.commit(Some(prepare(&swarm.0.store, Time(1))));
    (swarm, home)
}

/// Restores the present tables as a manager does: all nodes are down until they connect.
fn restore(swarm: &mut Swarm) {
    swarm.pass(10);
    for id in 1..=3 {
        swarm.0.node(id, |node| node.state = NodeState::Down);
    }
    swarm.commit(Some(open_choices(&swarm.0.store, swarm.0.now)));
    swarm.pass(10);
}

fn connect(swarm: &mut Swarm, nodes: &[u128]) {
    for id in nodes {
        swarm.change_node(*id, |node| node.state = NodeState::Ready);
    }
}

/// Returns restored tables without services, to which these nodes have returned.
fn restored_without_services(nodes: &[u128]) -> Swarm {
    let mut swarm = Swarm::new(3);
    restore(&mut swarm);
    connect(&mut swarm, nodes);
    swarm
}

fn forget(swarm: &mut Swarm, node: u128) {
    swarm.0.write(vec![Op::DeleteNode(NodeId(node))]);
    swarm.settle();
}

fn choose(swarm: &mut Swarm, node: u128) {
    let mut choice = Transaction::new(swarm.0.now, Vec::new(), Vec::new());
    let mut changes = skep_state::VolumeChanges::new(&swarm.0.store);
    assert!(changes.put(record_at(&swarm.0.store, "pg", NodeId(node), swarm.0.now)));
    changes.add_to(&mut choice);
    swarm.commit(Some(choice));
    swarm.pass(10);
}

/// Returns the first task without a node, or else any.
fn waiting(swarm: &Swarm) -> Arc<Task> {
    swarm.0.store.tasks_of_service(S).filter(|task| task.is_desired()).min_by_key(|task| task.node).unwrap().clone()
}

fn offered(swarm: &Swarm) -> Vec<(u128, bool)> {
    let node = |remedy: &Remedy| match remedy {
        Remedy::Use { node, empty, .. } => (node.0, *empty),
        other => panic!("{other:?}"),
    };
    waiting(swarm).remedies().iter().map(node).collect()
}

#[test]
fn task_waits_for_a_choice_and_the_newest_files_come_first() {
    for label in LABELS {
        let (mut swarm, home) = restored(label, open_choices);
        swarm.pass(3600);
        assert_eq!((swarm.place(S), offered(&swarm)), (0, vec![(home, false)]), "{label:?}");

        let (second, third) = (home % 3 + 1, (home + 1) % 3 + 1);
        swarm.set(second, "pg", files(100 + home, 2));
        swarm.set(third, "pg", files(100 + home, 3));
        swarm.pass(10);
        assert_eq!(offered(&swarm), [(third, false), (second, false), (home, false)], "{label:?}");

        let is_newest = |remedy: &Remedy| matches!(remedy, Remedy::Use { is_newest: true, .. });
        assert_eq!(swarm.task(S).remedies().iter().map(is_newest).collect::<Vec<_>>(), [true, false, false]);

        choose(&mut swarm, third);
        assert_eq!(swarm.place(S), third, "{label:?}");
    }
}

#[test]
fn constraint_does_not_hide_the_newest_files() {
    let mut swarm = Swarm::new(3);
    let mut pinned = spec("db", &["pg"], &[FOREVER]);
    pinned.task.placement.constraints = vec![format!("node.id=={}", NodeId(1))];
    swarm.create(S, pinned);
    swarm.commit(Some(open_choices(&swarm.0.store, Time(1))));
    swarm.set(2, "pg", files(101, 2));
    swarm.pass(10);
    let task = swarm.task(S);
    assert!(matches!(task.remedies(), [Remedy::RemoveConstraint { .. }, ..]), "{:?}", task.remedies());
}

#[test]
fn task_does_not_start_empty_where_its_former_files_were_pruned() {
    for prepare in [open_choices, open_choices_for_previous] {
        for label in LABELS {
            let (mut swarm, home) = restored(label, prepare);
            swarm.set(home, "pg", NodeVolume { discarded: files(100 + home, 1).files, ..NodeVolume::default() });
            swarm.pass(3600);
            assert_eq!(swarm.place(S), 0, "{label:?}");
        }
    }
}

#[test]
fn task_whose_files_do_not_matter_keeps_running() {
    for prepare in [open_choices, open_choices_for_previous] {
        let (swarm, home) = restored(("skep.volume.wait", "0"), prepare);
        assert_eq!(swarm.place(S), home);
    }
}

#[test]
fn empty_start_is_offered_only_when_no_node_is_still_to_return() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    restore(&mut swarm);
    connect(&mut swarm, &[home % 3 + 1, (home + 1) % 3 + 1]);
    assert_eq!(offered(&swarm), []);
    let reason = swarm.task(S).status.err.clone().unwrap();
    assert!(reason.contains(&format!("Not back since the restore: host{home}.")), "{reason}");
    forget(&mut swarm, home);
    assert!(matches!(offered(&swarm)[..], [(_, true)]));
}

#[test]
fn volume_from_after_the_backup_does_not_start_with_the_files_of_a_former_holder() {
    for (label, is_known) in [(LABELS[0], true), (LABELS[0], false), (LABELS[1], true), (LABELS[1], false)] {
        let mut swarm = restored_without_services(&[1, 3]);
        if !is_known {
            forget(&mut swarm, 2);
        }
        swarm.set(1, "pg", files(7, 1));
        swarm.create(S, spec("db", &["pg"], &[label]));
        swarm.pass(3600);
        assert_eq!((swarm.place(S), offered(&swarm)), (0, vec![(1, false)]), "{label:?} {is_known}");
        assert!(needed_on(&swarm.0.store, NodeId(1)).contains_key("pg"), "a prune keeps required files");

        let id = if is_known { 2 } else { 4 };
        swarm.change_node(id, |node| (node.state, node.description.volumes) = (NodeState::Ready, Some(NodeVolumes::default())));
        swarm.set(id, "pg", files(7, 2));
        swarm.pass(10);
        assert_eq!(offered(&swarm), [(id, false), (1, false)]);
        choose(&mut swarm, id);
        assert_eq!(swarm.place(S), id);
    }
}

#[test]
fn volume_from_after_the_backup_does_not_start_empty_while_its_node_is_down() {
    for former in [NodeVolume::default(), NodeVolume { discarded: files(7, 1).files, ..NodeVolume::default() }] {
        let mut swarm = restored_without_services(&[1, 3]);
        swarm.set(1, "pg", former);
        swarm.create(S, spec("db", &["pg"], &[FOREVER]));
        swarm.pass(3600);
        assert!(swarm.place(S) == 0 && matches!(offered(&swarm)[..], [(_, true)]));
        swarm.set(2, "pg", files(7, 2));
        connect(&mut swarm, &[2]);
        assert_eq!(offered(&swarm), [(2, false)]);
    }
}

#[test]
fn new_volume_starts_when_the_lost_nodes_are_removed_and_stops_if_a_host_brings_its_files() {
    let mut swarm = restored_without_services(&[1, 3]);
    swarm.create(S, spec("db", &["pg"], &[FOREVER]));
    forget(&mut swarm, 2);
    let home = swarm.place(S);
    assert_ne!(home, 0);
    swarm.change_node(4, |node| node.description.volumes = Some(NodeVolumes::default()));
    swarm.set(4, "pg", files(7, 1));
    swarm.pass(10);
    assert_eq!((swarm.place(S), offered(&swarm)), (0, vec![(4, false), (home, false)]));
    choose(&mut swarm, home);
    assert_eq!(swarm.place(S), home);
}

#[test]
fn files_that_a_user_has_removed_or_recovered_need_no_choice() {
    let old = files(7, 2).files;
    let backup = Some(VolumeFiles { installed: Some(MoveId(1)), ..old.unwrap() });
    for files_now in [None, backup] {
        let mut swarm = restored_without_services(&[1, 2, 3]);
        swarm.set(1, "pg", files(7, 1));
        swarm.set(2, "pg", NodeVolume { files: files_now, discarded: old, ..NodeVolume::default() });
        swarm.create(S, spec("db", &["pg"], &[FOREVER]));
        assert_eq!(swarm.place(S), 2, "{files_now:?}");
    }
    // A recovery does not wait for lost nodes.
    let mut swarm = restored_without_services(&[1, 3]);
    swarm.install(3, MoveId(1), &["pg".to_owned()]);
    swarm.create(S, spec("db", &["pg"], &[FOREVER]));
    assert_eq!(swarm.place(S), 3);
}

#[test]
fn later_volume_whose_files_do_not_matter_needs_no_choice() {
    let mut swarm = restored_without_services(&[1, 3]);
    swarm.set(3, "pg", files(7, 1));
    swarm.create(S, spec("db", &["pg"], &[("skep.volume.wait", "0")]));
    assert_eq!(swarm.place(S), 3);
}

/// Returns two replicas that have their own files in `pg`, their nodes, and the third node.
fn replicas(label: (&str, &str)) -> (Swarm, [u128; 3]) {
    let mut swarm = Swarm::new(3);
    swarm.create(S, ServiceSpec { mode: ServiceMode::Replicated { replicas: 2 }, ..spec("db", &["pg"], &[label]) });
    let [first, second] = places(&swarm)[..] else { panic!("two replicas") };
    [first, second].into_iter().for_each(|node| swarm.set(node, "pg", files(node, 0)));
    (swarm, [first, second, 6 - first - second])
}

fn places(swarm: &Swarm) -> Vec<u128> {
    swarm.0.running().iter().map(|task| task.node.unwrap().0).collect()
}

#[test]
fn replica_that_has_moved_since_the_backup_does_not_start_empty() {
    for (label, is_removed) in [(LABELS[0], false), (LABELS[0], true), (LABELS[1], false), (LABELS[1], true)] {
        let (mut swarm, [first, second, third]) = replicas(label);
        restore(&mut swarm);
        connect(&mut swarm, &[second]);
        if is_removed {
            forget(&mut swarm, first);
        } else {
            swarm.set(first, "pg", NodeVolume::default());
            connect(&mut swarm, &[first]);
        }
        swarm.pass(3600);
        assert_eq!((places(&swarm), offered(&swarm)), (vec![second], vec![]), "{label:?} {is_removed}");

        swarm.install(third, MoveId(1), &["pg".to_owned()]);
        connect(&mut swarm, &[third]);
        assert_eq!(offered(&swarm), [(third, false)]);
        let home = VolumeHome { is_chosen: true, ..VolumeHome::new(NodeId(third), swarm.0.now) };
        swarm.0.write(vec![Op::PutTask(Box::new(Task { home: Some(Box::new(home)), ..Task::clone(&waiting(&swarm)) }))]);
        swarm.pass(10);
        assert_eq!(places(&swarm), [third, second]);
    }
}

#[test]
fn replica_returns_to_its_files_however_late_its_node_connects() {
    let (mut swarm, [first, second, third]) = replicas(LABELS[1]);
    restore(&mut swarm);
    connect(&mut swarm, &[second, third]);
    swarm.pass(3600);
    connect(&mut swarm, &[first]);
    swarm.pass(10);
    assert_eq!(places(&swarm), [first, second]);
}

/// These are the rules of replicas, which a restore neither causes nor changes.
#[test]
fn replicas_leave_their_files_without_any_restore() {
    let (mut swarm, [first, second, third]) = replicas(LABELS[1]);
    swarm.change_node(first, |node| node.state = NodeState::Down);
    swarm.pass(180);
    assert_eq!(places(&swarm), [third, second], "after two minutes");

    let (mut swarm, [first, ..]) = replicas(FOREVER);
    let mut again = swarm.0.store.service(S).unwrap().spec.clone();
    swarm.remove(S);
    let mut busy = spec("busy", &[], &[]);
    (busy.mode, busy.task.placement.constraints) =
        (ServiceMode::Replicated { replicas: 3 }, vec![format!("node.hostname==host{first}")]);
    swarm.create(ServiceId(9), busy);
    again.name = "again".into();
    swarm.create(OTHER, again);
    let nodes: Vec<_> = swarm.0.store.tasks_of_service(OTHER).map(|task| task.node.unwrap().0).collect();
    assert!(!nodes.contains(&first), "a service that is created again does not know their nodes: {nodes:?}");
}
