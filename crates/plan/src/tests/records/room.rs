//! Tests of services that share a volume, and fit on a node only one at a time.

use super::*;

/// Returns a swarm in which two services with the volume `pg` reserve 2 MiB each, and their node.
fn two_users(label: (&str, &str)) -> (Swarm, u128) {
    let mut swarm = Swarm::new(3);
    for (id, mut spec) in [(S, spec("db", &["pg"], &[label])), (OTHER, spec("archiver", &["pg"], &[]))] {
        spec.task.resources.reserve_memory = 2 << 20;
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
        let problem = |swarm: &Swarm| crate::standby::problem(&swarm.0.store, swarm.0.store.service(S).unwrap());
        assert_eq!(problem(&swarm), None);
        swarm.change_node(others[large], |n| n.description.memory = 3 << 20);
        assert!(problem(&swarm).unwrap().1.starts_with("after a failover, "));
    }
}
