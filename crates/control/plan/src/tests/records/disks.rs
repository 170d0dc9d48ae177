//! Tests of nodes that stay ready while their disks fail or fill up.

use super::*;

impl Swarm {
    /// Lets the disk with `pg` fail on a node.
    fn fail_disk(&mut self, node: u128) {
        let volume = self.0.store.node(NodeId(node)).unwrap().volume("pg").unwrap();
        self.set(node, "pg", NodeVolume { has_failed: true, ..volume });
        self.0.settle();
    }

    /// Lets both nodes report. `edit` gets the report of the node with the copy, which has this age in seconds.
    fn report_copy(&mut self, age: u64, edit: impl FnOnce(&mut StandbyReport)) {
        let standby = self.standby();
        let of_primary = StandbyReport { id: standby.id, version: standby.version, ..StandbyReport::default() };
        let copy = Some(CopyAge { age: Duration::from_secs(age), ..CopyAge::default() });
        let mut of_standby = StandbyReport { copy, ..of_primary.clone() };
        edit(&mut of_standby);
        self.follow_standbys(&[(standby.primary, vec![of_primary]), (standby.node, vec![of_standby])].into());
    }
}

#[test]
fn task_waits_for_files_on_a_failed_disk_and_is_not_advised_to_use_them() {
    let (mut swarm, home) = Swarm::database(("a", "b"));
    swarm.fail_disk(home);
    let task = swarm.task(S);
    swarm.0.report(&task, TaskState::Failed);
    swarm.pass(3600);
    let task = swarm.task(S);
    let expected = format!("waiting for the files of its volume pg, whose disk on host{home} fails");
    assert_eq!(task.status.err, Some(expected));
    assert!(crate::volume::needed_on(&swarm.0.store, NodeId(home)).contains_key("pg"), "a prune keeps the files");
    assert!(matches!(task.remedies(), [Remedy::Use { node, empty: true, .. }] if node.0 != home), "{:?}", task.remedies());
}

#[test]
fn standby_takes_over_from_a_failed_disk_which_gets_no_copy() {
    let (mut swarm, home) = Swarm::database(STANDBY);
    let second = swarm.protect();
    swarm.fail_disk(home);
    let standby = swarm.standby();
    let (store, now) = (swarm.0.store.clone(), swarm.0.now);
    assert_eq!(standby::primary_state(&store, &standby, now), standby::PrimaryState::Lost);
    swarm.0.reconcile_sets(&StandbyReports::new());
    let task = swarm.task(S);
    swarm.0.report(&task, TaskState::Failed);
    swarm.request(StepRequest::TakeOver, 9);
    swarm.request(StepRequest::Switch, 9);
    swarm.pass(10);
    assert_eq!(swarm.place(S), second);
    assert_ne!(swarm.protect(), home);
}

#[test]
fn standby_leaves_a_disk_without_room_for_one_that_has_some() {
    type Change = fn(&mut NodeDescription);
    let almost_full: Change = |host| host.disk_warning = "images".into();
    // The change, whether the third node has it as well, whether the changes fit no longer, and whether the standby moves.
    let cases: [(Change, bool, bool, bool); 6] = [
        (|host| host.has_full_disk = true, false, false, true),
        (|host| host.has_full_disk = true, true, true, false),
        (|host| host.disk_error = "EIO".into(), false, false, true),
        (almost_full, false, false, false),
        (almost_full, false, true, true),
        (almost_full, true, true, false),
    ];
    for (number, (change, is_everywhere, fails, moves)) in cases.into_iter().enumerate() {
        let (mut swarm, home) = Swarm::database(STANDBY);
        let second = swarm.protect();
        for node in (1..=3).filter(|node| *node == second || (is_everywhere && *node != home)) {
            swarm.change_node(node, |node| change(&mut node.description));
        }
        swarm.report_copy(1, |report| report.lacks_space = fails);
        swarm.follow_standbys(&StandbyReports::new());
        assert_eq!(swarm.standby().node.0 != second, moves, "case {number}");
    }
}

#[test]
fn late_copy_is_reported_with_an_age_that_it_has_exceeded() {
    let (mut swarm, _) = Swarm::database(STANDBY);
    swarm.protect();
    for (age, late) in [(70, None), (80, Some(75)), (149, Some(75)), (151, Some(150)), (301, Some(300)), (3, None)] {
        swarm.report_copy(age, |_| {});
        assert_eq!((swarm.standby().late, swarm.standby().error.is_some()), (late.map(Duration::from_secs), age > 300));
        assert_eq!(crate::status::standby_alert(&swarm.0.store, swarm.0.store.service(S).unwrap()).is_some(), late.is_some());
    }
    swarm.report_copy(3, |report| report.error = Some(format!("read {}: too many directories", "a/".repeat(400))));
    assert!(swarm.standby().error.unwrap().ends_with(": too many directories"));
}

#[test]
fn replica_leaves_its_own_files_on_a_failed_disk_after_its_wait() {
    let mut swarm = Swarm::new(2);
    swarm.create(S, ServiceSpec { mode: ServiceMode::Replicated { replicas: 2 }, ..spec("web", &["cache"], &[]) });
    swarm.change_node(1, |node| node.description.disk_error = "EIO".into());
    let task = swarm.0.store.tasks_of_node(NodeId(1)).next().unwrap().clone();
    swarm.0.report(&task, TaskState::Failed);
    swarm.pass(10);
    assert!(swarm.0.store.unplaced().any(|task| task.status.err.as_ref().unwrap().contains("has a failing disk")));
    swarm.pass(200);
    assert_eq!(swarm.0.store.live_on(S, NodeId(2)), 2);
}

#[test]
fn new_tasks_go_to_a_full_disk_only_if_no_other_node_suits_them() {
    let mut swarm = Swarm::new(2);
    swarm.change_node(1, |node| node.description.has_full_disk = true);
    swarm.create(S, ServiceSpec { mode: ServiceMode::Replicated { replicas: 3 }, ..spec("web", &[], &[]) });
    assert_eq!(swarm.0.store.live_on(S, NodeId(2)), 3);
    let mut bound = spec("bound", &[], &[]);
    bound.task.placement.constraints = vec!["node.hostname==host1".into()];
    swarm.create(OTHER, bound);
    assert_eq!(swarm.place(OTHER), 1);
}
