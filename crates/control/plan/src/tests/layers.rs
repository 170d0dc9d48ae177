//! Tasks of `skep up` continue with the writable layer of the task that they replace.

use skep_types::history::COMPOSE_LABEL;

use super::*;

/// Returns a swarm with one task, and with nodes that are emptier than its own.
fn swarm(history: i64, is_compose: bool) -> Testbed {
    let mut w = Testbed::new(1);
    let mut cluster = cluster();
    cluster.spec.task_history_limit = history;
    w.write(vec![Op::PutCluster(Box::new(cluster))]);
    let mut other = ServiceSpec { name: "other".into(), ..empty_spec() };
    other.mode = ServiceMode::Replicated { replicas: 2 };
    w.service_of(ServiceId(8), other);
    w.service(1, |spec| spec.task.container.labels.extend(is_compose.then(|| (COMPOSE_LABEL.into(), "true".into()))));
    w.settle();
    w.node(2, |_| {});
    w.pass(1);
    w
}

/// Ends the task of the service, and returns its replacement before that starts.
fn end(w: &mut Testbed, state: TaskState) -> Arc<Task> {
    let desired = |w: &Testbed| w.store.tasks_of_service(S).find(|task| task.is_desired()).cloned().unwrap();
    let task = desired(w);
    w.report(&task, state);
    w.plan();
    // A rejected task keeps its slot for its delay.
    w.now = Time(w.now.0 + 6 * SECOND);
    w.plan();
    desired(w)
}

#[test]
fn layer_survives_any_number_of_crashes_with_any_history() {
    for history in [0, 1, 5] {
        let mut w = swarm(history, true);
        for _ in 0..8 {
            let before = w.running()[0].id;
            let heir = end(&mut w, TaskState::Failed);
            assert_eq!((heir.inherits, heir.node), (Some(before), Some(NodeId(1))));
            assert!(w.store.task(before).is_some(), "the node removes the container with its task");
            w.pass(1);
        }
        assert_eq!(w.store.tasks_of_service(S).count() as i64, history.max(1));
    }
}

#[test]
fn rejected_task_passes_the_layer_on_until_its_node_is_avoided() {
    let mut w = swarm(5, true);
    let first = w.running()[0].id;
    end(&mut w, TaskState::Failed);
    let heirs: Vec<_> = (0..4).map(|_| end(&mut w, TaskState::Rejected)).collect();
    assert_eq!((heirs[0].inherits, heirs[0].node), (Some(first), Some(NodeId(1))));
    assert_eq!(heirs[3].node, Some(NodeId(2)));
}

#[test]
fn task_does_not_wait_for_the_node_with_its_layer() {
    let mut w = swarm(5, true);
    w.node(1, |node| node.state = NodeState::Down);
    w.pass(1);
    assert_eq!(w.running()[0].node, Some(NodeId(2)));
}

#[test]
fn updates_and_other_services_start_with_a_new_layer() {
    let mut w = swarm(5, true);
    w.update(|spec| spec.task.container.env.push("A=1".into()));
    w.pass(60);
    assert_eq!((w.running()[0].revision, w.running()[0].inherits), (2, None));

    let heir = end(&mut swarm(5, false), TaskState::Failed);
    assert_eq!((heir.inherits, heir.node), (None, Some(NodeId(2))));
}
