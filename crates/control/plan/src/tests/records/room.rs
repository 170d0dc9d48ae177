//! Tests of services that share a volume, and fit on a node only one at a time.

use skep_types::forecast::ForecastOutcome;

use super::*;

/// Returns a swarm in which two services with the volume `pg` reserve 2 MiB each, and their node.
fn two_users(label: (&str, &str)) -> (Swarm, u128) {
    let mut swarm = Swarm::new(3);
    for (id, mut spec) in [(S, spec("db", &["pg"], &[label])), (OTHER, spec("archiver", &["pg"], &[label]))] {
        spec.task.resources.reserve_memory = 2 << 20;
        spec.task.placement.constraints = vec![format!("node.labels.without!={}", spec.name)];
        swarm.create(id, spec);
    }
    let home = swarm.place(S);
    (swarm, home)
}

#[test]
fn files_follow_a_constraint_to_a_node_with_room_for_all_users() {
    for (small, large) in [(0, 1), (1, 0)] {
        let (mut swarm, home) = two_users(FOREVER);
        let others: Vec<u128> = (1..=3).filter(|id| *id != home).collect();
        swarm.change_node(others[small], |n| n.description.memory = 3 << 20);
        swarm.0.update(|s| s.task.placement.constraints = vec![format!("node.hostname!=host{home}")]);
        swarm.pass(600);
        assert_eq!(moving::wanted(&swarm.0.store), [("pg".to_owned(), NodeId(others[large]))].into());
    }
}

#[test]
fn standby_has_room_for_all_users_or_is_a_problem() {
    for (small, large) in [(0, 1), (1, 0)] {
        let (mut swarm, home) = two_users(STANDBY);
        let others: Vec<u128> = (1..=3).filter(|id| *id != home).collect();
        swarm.change_node(others[small], |n| n.description.memory = 3 << 20);
        assert_eq!(swarm.protect(), others[large]);
        let problem = |swarm: &Swarm| crate::status::standby_alert(&swarm.0.store, swarm.0.store.service(S).unwrap());
        assert_eq!(problem(&swarm), None);
        swarm.change_node(others[large], |n| n.description.memory = 3 << 20);
        assert!(problem(&swarm).unwrap().1.starts_with("after a failover, "));
    }
}

fn exclude_archiver(node: &mut Node) {
    node.spec.labels.insert("without".into(), "archiver".into());
}

#[test]
fn only_a_loss_takes_shared_files_to_a_standby_that_suits_some_users() {
    for change in [exclude_archiver, |node: &mut Node| node.description.memory = 3 << 20] {
        let (mut swarm, home) = two_users(STANDBY);
        let next = swarm.protect();
        swarm.change_node(next, change);
        swarm.change_node(home, |n| n.spec.availability = Availability::Drain);
        swarm.pass(60);
        swarm.follow_standbys(&StandbyReports::new());
        assert_eq!(swarm.standby().step, StandbyStep::Current);
        let rows = crate::standbys_of(&swarm.0.store, swarm.0.store.node(NodeId(home)).unwrap());
        assert!(matches!(rows[0].outcome, ForecastOutcome::Standby { obstacle: Some(_), .. }), "{rows:?}");
        let third = Remedy::Move { volume: "pg".into(), node: NodeId(6 - home - next), replace: false };
        assert!(swarm.task(S).remedies().contains(&third), "{:?}", swarm.task(S).remedies());
        swarm.change_node(home, |n| n.state = NodeState::Down);
        swarm.pass(600);
        swarm.fail_over(1);
        assert_eq!(swarm.0.store.volume("pg").unwrap().holder, NodeId(next));
    }
}

#[test]
fn standby_leaves_a_node_that_another_user_excludes() {
    let (mut swarm, home) = two_users(STANDBY);
    let next = swarm.protect();
    swarm.change_node(next, exclude_archiver);
    swarm.follow_standbys(&StandbyReports::new());
    assert_eq!(swarm.protect(), 6 - home - next);
}
