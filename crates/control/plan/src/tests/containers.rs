//! Hidden jobs of the swarm socket.

use super::*;

fn container(bed: &mut Testbed, id: u128) -> Arc<Task> {
    let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 0 };
    let mut spec = ServiceSpec { name: format!("container.c{id}"), mode, ..empty_spec() };
    spec.task.is_container = true;
    bed.service_of(ServiceId(id), spec);
    bed.settle();
    bed.store.tasks_of_service(ServiceId(id)).next().unwrap().clone()
}

#[test]
fn consecutive_containers_use_all_nodes_and_leave_nothing() {
    let (mut bed, mut nodes) = (Testbed::new(3), BTreeSet::new());
    for (id, end) in (1..).zip([TaskState::Complete, TaskState::Failed, TaskState::Rejected]) {
        let task = container(&mut bed, id);
        nodes.extend(task.node);
        bed.report(&task, end);
        assert_eq!(bed.plan(), 1);
        assert_eq!(
            (bed.store.services().count(), bed.store.tasks().count(), bed.store.revisions(task.service).count()),
            (0, 0, 0)
        );
    }
    assert_eq!(nodes.len(), 3);
}

#[test]
fn container_survives_a_drain_and_a_restart_but_is_never_replaced() {
    let mut bed = Testbed::new(3);
    let task = container(&mut bed, 1);
    let (node, later) = (task.node.unwrap().0, bed.now.after(std::time::Duration::from_secs(60)));
    bed.node(node, |node| node.spec.availability = skep_types::spec::Availability::Drain);
    bed.settle();
    bed.node(node, |node| (node.state, node.replace_at) = (NodeState::Down, Some(later)));
    bed.settle();
    assert_eq!(bed.store.tasks().collect::<Vec<_>>(), [&task]);

    bed.now = later;
    bed.settle();
    assert_eq!(bed.store.services().count(), 0);
    assert_eq!(bed.store.tasks().map(|task| task.desired).collect::<Vec<_>>(), [TaskState::Remove]);
    bed.node(node, |node| (node.state, node.replace_at) = (NodeState::Ready, None));
    bed.settle();
    assert_eq!(bed.store.tasks().count(), 0);
}

#[test]
fn container_outlives_a_short_loss_of_its_node() {
    let mut bed = Testbed::new(3);
    let task = container(&mut bed, 1);
    let grace = skep_types::swarm_host::NODE_GRACE;
    for state in [NodeState::Down, NodeState::Ready, NodeState::Down] {
        bed.node(task.node.unwrap().0, |node| node.state = state);
        bed.settle();
        bed.now = bed.now.after(grace * 3 / 4);
        bed.settle();
        assert_eq!(bed.store.tasks().collect::<Vec<_>>(), [&task]);
    }
    bed.now = bed.now.after(grace / 2);
    bed.settle();
    assert_eq!(bed.store.services().count(), 0);
}

#[test]
fn container_avoids_outdated_nodes_and_is_deleted_if_abandoned() {
    let mut bed = Testbed::new(3);
    (1..=3).for_each(|id| bed.node(id, |node| (node.description.form, node.description.engine_version) = (11, "0.1.0".into())));
    assert_eq!(container(&mut bed, 1).node, None);
    bed.now = bed.now.after(std::time::Duration::from_secs(3600));
    bed.dirty = Dirty::all();
    bed.settle();
    assert_eq!((bed.store.services().count(), bed.store.tasks().count()), (0, 0));
}
