//! Tests of rebalancing: after a node has returned, on request, and what prevents it.

use super::*;
use crate::rebalance::check_label;

fn enabled(spec: &mut ServiceSpec) {
    spec.labels.insert("skep.rebalance".to_owned(), "on".to_owned());
}

fn with_order(order: UpdateOrder) -> Option<UpdateConfig> {
    Some(UpdateConfig { order, parallelism: 3, ..UpdateConfig::default() })
}

/// A service with six tasks on two nodes, while the third one is down.
fn without_third_node(change: impl FnOnce(&mut ServiceSpec)) -> Testbed {
    let mut w = Testbed::new(3);
    w.node(3, |n| n.state = NodeState::Down);
    w.service(6, change);
    w.settle();
    assert_eq!(w.per_node(), [3, 3]);
    w
}

impl Testbed {
    /// Lets the nodes work in small steps. Returns the lowest number of running tasks.
    fn settle_in_steps(&mut self) -> usize {
        let mut least = usize::MAX;
        for _ in 0..100 {
            let before = self.index;
            self.plan();
            least = least.min(self.running().len());
            self.run_nodes();
            if self.index == before {
                return least;
            }
        }
        panic!("tasks keep moving");
    }

    fn request_rebalancing(&mut self) {
        let service = Service { rebalance: Some(self.now), ..Service::clone(self.store.service(S).unwrap()) };
        self.write(vec![Op::PutService(Box::new(service))]);
    }
}

#[test]
fn tasks_move_to_a_returned_node_one_at_a_time() {
    for (order, least) in [(UpdateOrder::StartFirst, 6), (UpdateOrder::StopFirst, 5)] {
        let mut w = without_third_node(|spec| {
            enabled(spec);
            spec.update = with_order(order);
        });
        w.node(3, |n| n.state = NodeState::Ready);
        assert_eq!(w.settle_in_steps(), least, "{order:?}");
        assert_eq!(w.per_node(), [2, 2, 2], "{order:?}");
        let before = w.index;
        w.pass(3600);
        assert_eq!(w.index, before, "{order:?}: nothing moves back");
    }
}

#[test]
fn tasks_stay_without_the_label() {
    let mut w = without_third_node(|_| {});
    w.node(3, |n| n.state = NodeState::Ready);
    w.settle();
    assert_eq!(w.per_node(), [3, 3]);
    w.request_rebalancing();
    w.settle();
    assert_eq!((w.per_node(), w.store.service(S).unwrap().rebalance), (vec![2, 2, 2], None));
    // Already spread evenly.
    w.request_rebalancing();
    w.settle();
    assert_eq!((w.per_node(), w.store.service(S).unwrap().rebalance), (vec![2, 2, 2], None));
}

#[test]
fn node_that_lost_its_tasks_waits_for_new_ones() {
    let mut w = Testbed::new(2);
    w.service(4, enabled);
    w.settle();
    w.node(2, |n| n.state = NodeState::Down);
    w.settle();
    assert_eq!(w.per_node(), [4]);
    w.now = Time(w.now.0 + 60 * SECOND);
    w.node(2, |n| n.state = NodeState::Ready);
    w.pass(4 * 60);
    assert_eq!(w.per_node(), [4], "it may fail again");
    w.pass(2 * 60);
    assert_eq!(w.per_node(), [2, 2]);
}

#[test]
fn failed_move_is_not_repeated_at_once() {
    let mut w = without_third_node(|spec| {
        enabled(spec);
        spec.update = with_order(UpdateOrder::StartFirst);
    });
    w.node(3, |n| n.state = NodeState::Ready);
    w.plan();
    let moved = w.store.tasks_of_service(S).find(|t| t.takes_over).cloned().unwrap();
    assert_eq!(moved.node, Some(NodeId(3)));
    w.report(&moved, TaskState::Rejected);
    w.pass(4 * 60);
    assert_eq!(w.per_node(), [3, 3]);
    w.pass(2 * 60);
    assert_eq!(w.per_node(), [2, 2, 2]);
}

#[test]
fn tasks_stay_during_updates_and_on_unsuitable_nodes() {
    let mut w = without_third_node(|spec| {
        enabled(spec);
        spec.task.placement.constraints = vec!["node.hostname!=host3".to_owned()];
    });
    w.node(3, |n| n.state = NodeState::Ready);
    w.settle();
    assert_eq!(w.per_node(), [3, 3]);

    let mut w = without_third_node(enabled);
    let mut service = Service::clone(w.store.service(S).unwrap());
    let update = |state| UpdateStatus { state, started_at: Time(1), completed_at: None, message: String::new(), slots: 1 };
    service.update_status = Some(update(UpdateState::Paused));
    w.write(vec![Op::PutService(Box::new(service.clone()))]);
    w.node(3, |n| n.state = NodeState::Ready);
    w.settle();
    assert_eq!(w.per_node(), [3, 3], "a moved task would run the new version");
    service.update_status = None;
    w.write(vec![Op::PutService(Box::new(service))]);
    w.settle();
    assert_eq!(w.per_node(), [2, 2, 2]);
}

#[test]
fn services_whose_tasks_cannot_move_are_rejected() {
    let check = |change: &dyn Fn(&mut ServiceSpec)| {
        let mut spec = empty_spec();
        enabled(&mut spec);
        change(&mut spec);
        check_label(&spec)
    };
    let mount = |source: &str, kind| Mount { kind, source: source.to_owned(), target: "/data".to_owned(), ..Mount::default() };
    assert_eq!(check(&|_| {}), Ok(()));
    assert_eq!(
        check(&|spec| spec.mode = ServiceMode::Global),
        Err("label skep.rebalance=on: only replicated services can be rebalanced".to_owned())
    );
    let error = check(&|spec| spec.task.container.mounts = vec![mount("pg", MountKind::Volume)]).unwrap_err();
    assert!(error.contains("the files of volume pg would stay on the old node"), "{error}");
    for (source, kind, driver, nfs) in [
        ("/etc", MountKind::Bind, None, false),
        ("", MountKind::Volume, None, false),
        ("shared", MountKind::Volume, Some("ceph"), false),
        ("shared", MountKind::Volume, None, true),
    ] {
        let volume_options = if nfs { [("type".to_owned(), "nfs".to_owned())].into() } else { BTreeMap::new() };
        let mount = Mount { volume_driver: driver.map(str::to_owned), volume_options, ..mount(source, kind) };
        assert_eq!(check(&|spec| spec.task.container.mounts = vec![mount.clone()]), Ok(()), "{mount:?}");
    }
}
