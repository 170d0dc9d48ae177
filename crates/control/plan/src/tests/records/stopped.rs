//! Tests the homes of slots that were scaled down.

use super::*;

#[test]
fn stopped_slot_follows_its_record_when_its_last_task_is_deleted() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    let other = NodeId(home % 3 + 1);
    swarm.change_node(home, |n| n.state = NodeState::Down);
    swarm.0.update(|s| s.mode = ServiceMode::Replicated { replicas: 0 });
    swarm.settle();
    let store = swarm.0.store.clone();
    let mut changes = skep_state::VolumeChanges::new(&store);
    let mut choice = Transaction::new(swarm.0.now, vec![], vec![]);
    changes.put(volume::record_at(&store, "pg", other, swarm.0.now));
    changes.add_to(&mut choice);
    swarm.commit(Some(choice));
    assert_eq!(swarm.0.store.service(S).unwrap().volume_nodes, [(1, NodeId(home))]);
    swarm.change_node(home, |n| n.state = NodeState::Ready);
    assert_eq!(swarm.0.store.service(S).unwrap().volume_nodes, [(1, other)]);
}

#[test]
fn stopped_further_replica_follows_the_record_only_from_a_copy_of_its_files() {
    for is_copy in [false, true] {
        let (mut swarm, holder) = Swarm::database(FOREVER);
        let home = holder % 3 + 1;
        swarm.0.update(|s| s.mode = ServiceMode::Replicated { replicas: 0 });
        swarm.settle();
        swarm.set(home, "pg", files(if is_copy { 100 + holder } else { 7 }, 0));
        let service = Service { volume_nodes: vec![(2, NodeId(home))], ..Service::clone(swarm.0.store.service(S).unwrap()) };
        swarm.0.write(vec![Op::PutService(Box::new(service))]);
        swarm.0.update(|s| s.task.force_update += 1);
        swarm.settle();
        assert_eq!(swarm.0.store.service(S).unwrap().volume_nodes, [(2, NodeId(if is_copy { holder } else { home }))]);
    }
}
