//! Tests of a host that joins again as a new node, with its volumes.

use super::*;

/// Lets the holder leave. Returns the node on which the database runs after a node has appeared with files like the holder's.
fn place_after(joins_earlier: bool, change: impl FnOnce(&mut NodeVolume)) -> u128 {
    let (mut swarm, home) = Swarm::database(FOREVER);
    let mut volume = swarm.0.store.node(NodeId(home)).unwrap().volume("pg").unwrap();
    change(&mut volume);
    let join = |swarm: &mut Swarm| {
        swarm.0.node(9, |node| node.description.volumes = Some(NodeVolumes::default()));
        swarm.pass(1);
    };
    if joins_earlier {
        join(&mut swarm);
    }
    swarm.change_node(home, |node| (node.state, node.message) = (NodeState::Down, Node::LEFT.to_owned()));
    swarm.pass(1);
    join(&mut swarm);
    swarm.set(9, "pg", volume);
    swarm.pass(60);
    swarm.place(S)
}

#[test]
fn only_a_later_node_with_the_recorded_files_takes_the_place_of_a_holder_that_has_left() {
    assert_eq!(place_after(false, |_volume| {}), 9);
    assert_eq!(place_after(true, |_volume| {}), 0, "a clone has older content");
    assert_eq!(place_after(false, |volume| volume.files.as_mut().unwrap().stamp.generation -= 1), 0);
    assert_eq!(place_after(false, |volume| volume.files.as_mut().unwrap().stamp.origin = OriginId(77)), 0);
}

#[test]
fn returned_files_are_preferred_to_a_standby_that_has_not_installed_its_copy() {
    for is_installing in [false, true] {
        let (mut swarm, home) = Swarm::database(STANDBY);
        let other = swarm.protect();
        let volume = swarm.0.store.node(NodeId(home)).unwrap().volume("pg").unwrap();
        swarm.change_node(home, |node| (node.state, node.message) = (NodeState::Down, Node::LEFT.to_owned()));
        swarm.follow_standbys(&StandbyReports::new());
        if is_installing {
            swarm.request(StepRequest::TakeOver, 3);
        }
        swarm.pass(1);
        swarm.0.node(9, |node| node.description.volumes = Some(NodeVolumes::default()));
        swarm.set(9, "pg", volume);
        swarm.settle();
        swarm.request(if is_installing { StepRequest::Switch } else { StepRequest::TakeOver }, 3);
        swarm.pass(60);
        assert_eq!(swarm.place(S), if is_installing { other } else { 9 });
    }
}
