//! Tests of options that Docker does not have (growing restart delay, update deadline, drain in update order) and of
//! drivers.

use super::*;

fn label(key: &str, value: &str) -> Labels {
    [(key.to_owned(), value.to_owned())].into()
}

/// Returns the creation time of the newest task and the time from which it may run, in seconds.
fn newest(w: &Testbed) -> (i64, i64) {
    let t = w.store.tasks_of_service(S).max_by_key(|t| (t.meta.created_at, t.id)).unwrap();
    let at = t.not_before.map_or(0, |at| at.0 / SECOND);
    (t.meta.created_at.0 / SECOND, at)
}

#[test]
fn restart_backoff_doubles_up_to_maximum() {
    let mut w = Testbed::new(2);
    w.service(1, |s| {
        s.labels = label("skep.restart.backoff", "1m");
        s.task.restart = Some(RestartPolicy { delay: Duration::from_secs(5), ..RestartPolicy::default() });
    });
    w.settle();
    let mut delays = vec![];
    for round in 0..8 {
        let t = w.running().pop().unwrap();
        if round == 6 {
            // The task ran for longer than the maximum delay, so this was not a crash.
            w.pass(61);
        }
        w.report(&t, TaskState::Failed);
        w.plan();
        let (made, due) = newest(&w);
        delays.push(due - made);
        // A new leader has only the tables.
        w.dirty = Dirty::all();
        w.due.clear();
        w.pass(due - made);
        assert_eq!(w.running().len(), 1, "after {delays:?}");
    }
    assert_eq!(delays, [5, 10, 20, 40, 60, 60, 5, 10]);
}

#[test]
fn restart_delay_is_constant_without_backoff_label() {
    let mut w = Testbed::new(2);
    w.service(1, |s| s.task.restart = Some(RestartPolicy { delay: Duration::from_secs(5), ..RestartPolicy::default() }));
    w.settle();
    for _ in 0..4 {
        let t = w.running().pop().unwrap();
        w.report(&t, TaskState::Failed);
        w.plan();
        let (made, due) = newest(&w);
        assert_eq!(due - made, 5);
        w.pass(5);
    }
}

/// A task that is prepared during its restart delay can fail, for example if its image is missing. It must not be
/// replaced before the delay is over.
#[test]
fn task_rejected_during_restart_delay_is_not_replaced_early() {
    let mut w = Testbed::new(2);
    w.service(1, |s| s.task.restart = Some(RestartPolicy { delay: Duration::from_secs(5), ..RestartPolicy::default() }));
    while w.plan() > 0 {}
    let newest = |w: &Testbed| w.store.tasks_of_service(S).max_by_key(|t| (t.meta.created_at, t.id)).unwrap().clone();
    w.report(&newest(&w), TaskState::Rejected);
    while w.plan() > 0 {}
    for round in 0..3 {
        let next = newest(&w);
        assert_eq!(next.not_before.map(|at| at.since(w.now).as_secs()), Some(5), "round {round}");
        w.now = w.now.after(Duration::from_secs(1));
        w.report(&next, TaskState::Rejected);
        while w.plan() > 0 {}
        assert_eq!(newest(&w).id, next.id, "another one before the delay was over");
        // A new leader makes the same decision.
        w.dirty = Dirty::all();
        assert_eq!(w.plan(), 0);
        w.now = next.not_before.unwrap();
        w.dirty = Dirty::all();
        while w.plan() > 0 {}
        assert_ne!(newest(&w).id, next.id, "none when it was over");
    }
}

/// The same for the replacement of a task on a drained node.
#[test]
fn rejected_replacement_of_drained_task_waits_for_restart_delay() {
    let mut w = Testbed::new(2);
    w.service(1, |s| {
        s.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
        s.task.restart = Some(RestartPolicy { delay: Duration::from_secs(5), ..RestartPolicy::default() });
    });
    w.settle();
    let at = w.running()[0].node.unwrap().0;
    drain(&mut w, at, "update");
    for _ in 0..4 {
        while w.plan() > 0 {}
        let new = w.store.tasks().find(|t| t.takes_over && t.is_desired()).cloned().unwrap();
        if !new.status.state.is_terminal() {
            w.report(&new, TaskState::Rejected);
        }
    }
    while w.plan() > 0 {}
    let made = w.store.tasks_of_service(S).filter(|t| t.takes_over).count();
    assert_eq!((made, w.running().len()), (2, 1), "one at once, one more that waits");
    w.pass(5);
    assert_eq!(most_in_one_place(&w), 1);
}

/// Runs an update of four replicas whose new tasks are assigned but never start.
fn stuck(action: FailureAction, ratio: f32, deadline: Option<&str>) -> Testbed {
    let mut w = Testbed::new(3);
    w.service(4, |s| {
        s.labels = deadline.map(|d| label("skep.update.deadline", d)).unwrap_or_default();
        s.update = Some(UpdateConfig { failure_action: action, max_failure_ratio: ratio, ..UpdateConfig::default() });
    });
    w.settle();
    w.update(|s| s.task.container.image = "never ready".into());
    let end = Time(w.now.0 + 200 * SECOND);
    while w.now < end {
        w.plan();
        let all: Vec<_> = w.store.tasks().filter(|t| !t.status.state.is_terminal()).cloned().collect();
        for t in all {
            if t.desired > TaskState::Complete {
                w.report(&t, TaskState::Shutdown);
            } else if t.revision == 1 && t.desired == TaskState::Running && t.status.state == TaskState::Assigned {
                w.report(&t, TaskState::Running);
            }
        }
        w.plan();
        w.now = w.due.first().map_or(end, |(at, _)| *at).max(Time(w.now.0 + 1)).min(end);
    }
    w
}

#[test]
fn stalled_update_applies_failure_action() {
    let w = stuck(FailureAction::Pause, 0.0, None);
    assert_eq!(w.update_state(), Some(UpdateState::Updating));
    // Without any progress the update fails regardless of the failure ratio.
    for ratio in [0.0, 0.5] {
        let w = stuck(FailureAction::Pause, ratio, Some("90s"));
        assert_eq!((w.running().len(), w.update_state()), (3, Some(UpdateState::Paused)));
        let status = w.store.service(S).unwrap().update_status.clone().unwrap();
        assert_eq!(status.message, "update paused due to no progress within 90s");
    }
    let w = stuck(FailureAction::Rollback, 0.0, Some("90s"));
    assert_eq!((w.running().len(), w.update_state()), (4, Some(UpdateState::RollbackCompleted)));
    // With the action `continue` all slots are tried in turn.
    let w = stuck(FailureAction::Continue, 0.0, Some("90s"));
    assert_eq!((w.running().len(), w.update_state()), (1, Some(UpdateState::Updating)));
}

#[test]
fn progressing_update_is_not_stopped_by_deadline() {
    let mut w = Testbed::new(3);
    w.service(6, |s| {
        s.labels = label("skep.update.deadline", "10s");
        s.update = Some(UpdateConfig { delay: Duration::from_secs(60), ..UpdateConfig::default() });
    });
    w.settle();
    w.update(|s| s.task.container.image = "two".into());
    w.pass(600);
    assert_eq!(w.update_state(), Some(UpdateState::Completed));
}

/// Runs a drain in update order step by step. Returns the minimum number of running and the maximum number of live
/// tasks.
fn follow(w: &mut Testbed, replicas: usize) -> (usize, usize) {
    let (mut fewest, mut most) = (replicas, replicas);
    for _ in 0..200 {
        let before = (w.index, w.now);
        w.plan();
        // Each node advances each of its tasks by one step.
        let all: Vec<_> = w.store.tasks().filter(|t| !t.status.state.is_terminal() && t.node.is_some()).cloned().collect();
        most = most.max(all.iter().filter(|t| t.is_desired()).count());
        for t in all {
            if t.desired > TaskState::Complete {
                w.report(&t, TaskState::Shutdown);
            } else if t.desired == TaskState::Running && t.status.state == TaskState::Assigned {
                w.report(&t, TaskState::Starting);
            } else if t.desired == TaskState::Running && t.status.state == TaskState::Starting {
                w.report(&t, TaskState::Running);
            }
            w.plan();
            fewest = fewest.min(w.running().len());
        }
        if before == (w.index, w.now) {
            return (fewest, most);
        }
        w.now = Time(w.now.0 + SECOND / 10);
    }
    panic!("does not come to rest: {:?}", w.store.tasks().collect::<Vec<_>>());
}

fn drain(w: &mut Testbed, node: u128, how: &str) {
    w.node(node, |n| {
        n.spec.availability = Availability::Drain;
        n.spec.labels = label("skep.drain", how);
    });
}

fn on(w: &Testbed, node: u128) -> usize {
    w.running().iter().filter(|t| t.node == Some(NodeId(node))).count()
}

#[test]
fn drain_in_update_order_respects_parallelism() {
    use UpdateOrder::{StartFirst, StopFirst};
    for (order, parallelism, how, fewest, most) in [
        (StartFirst, 1, "update", 9, 10),
        (StartFirst, 2, "update", 9, 11),
        (StopFirst, 1, "update", 8, 9),
        (StopFirst, 0, "update", 6, 9),
        (StartFirst, 1, "at-once", 6, 9),
    ] {
        let mut w = Testbed::new(3);
        w.service(9, |s| s.update = Some(UpdateConfig { order, parallelism, ..UpdateConfig::default() }));
        w.settle();
        assert_eq!(on(&w, 2), 3);
        drain(&mut w, 2, how);
        let seen = follow(&mut w, 9);
        assert_eq!(seen, (fewest, most), "{order:?} {parallelism} {how}");
        assert_eq!((w.running().len(), on(&w, 2), most_in_one_place(&w)), (9, 0, 1));
        assert!(w.store.tasks().all(|t| !t.takes_over));
    }
}

fn most_in_one_place(w: &Testbed) -> usize {
    let mut places = BTreeMap::<_, usize>::new();
    w.running().iter().for_each(|t| *places.entry(t.slot_key()).or_default() += 1);
    places.into_values().max().unwrap_or(0)
}

#[test]
fn drained_task_runs_until_replacement_has_started() {
    let mut w = Testbed::new(2);
    w.service(2, |s| {
        s.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
        s.task.restart = Some(RestartPolicy { delay: Duration::from_secs(7), ..RestartPolicy::default() });
    });
    w.settle();
    drain(&mut w, 2, "update");
    for round in 0..5 {
        while w.plan() > 0 {}
        let new = w.store.tasks().find(|t| t.takes_over && t.is_desired()).cloned().unwrap();
        assert_eq!(new.not_before.map(|at| at.since(new.meta.created_at).as_secs()), (round > 0).then_some(7));
        w.now = new.not_before.unwrap_or(w.now);
        while w.plan() > 0 {}
        w.report(&new, TaskState::Failed);
        while w.plan() > 0 {}
        assert_eq!((w.running().len(), on(&w, 2)), (2, 1));
    }
    assert!(w.store.tasks().count() < 10);
    // The node is activated again: running tasks stay, and replacements that were being started are removed.
    w.node(2, |n| n.spec.availability = Availability::Active);
    w.pass(60);
    assert_eq!((w.running().len(), most_in_one_place(&w)), (2, 1));
}

/// Draining and activating nodes in turn can leave two tasks in a slot, neither of which is marked as a replacement.
#[test]
fn duplicate_task_on_drained_node_is_stopped() {
    let mut w = Testbed::new(2);
    w.service(1, |s| s.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() }));
    w.settle();
    let old = w.running()[0].clone();
    let here = old.node.unwrap().0;
    let twin = Task { id: TaskId(u128::MAX), node: Some(NodeId(3 - here)), ..(*old).clone() };
    w.write(vec![Op::PutTask(Box::new(twin))]);
    drain(&mut w, here, "update");
    w.pass(60);
    assert_eq!((w.running().len(), on(&w, here)), (1, 0));
}

#[test]
fn tasks_run_on_nodes_with_required_drivers() {
    let has = |names: &[(&str, &str)]| -> Vec<(String, String)> {
        names.iter().map(|(k, n)| ((*k).to_owned(), (*n).to_owned())).collect()
    };
    let volume = |driver: &str| Mount {
        kind: MountKind::Volume,
        source: "data".into(),
        target: "/data".into(),
        volume_driver: Some(driver.into()),
        ..Mount::default()
    };
    let mut w = Testbed::new(3);
    w.node(1, |n| n.description.plugins = has(&[("Log", "json-file"), ("Volume", "rexray:latest")]));
    w.node(2, |n| n.description.plugins = has(&[("Log", "json-file"), ("Log", "syslog")]));
    w.node(3, |n| n.description.plugins = has(&[("Network", "bridge")]));
    w.service(2, |s| s.task.log_driver = Some("syslog".into()));
    w.settle();
    // The third node does not report its log drivers.
    assert_eq!((on(&w, 1), on(&w, 2), on(&w, 3)), (0, 1, 1));
    w.update(|s| s.task.container.mounts = vec![volume("rexray")]);
    w.update(|s| s.task.log_driver = None);
    w.pass(60);
    assert_eq!((on(&w, 1), w.running().len()), (2, 2));
    w.update(|s| s.task.container.mounts = vec![volume("nobody")]);
    w.pass(60);
    let err = w.store.tasks().filter_map(|t| t.status.err.clone()).next();
    assert_eq!(err.as_deref(), Some("no suitable node (missing plugin on 3 nodes)"));
}

#[test]
fn tasks_with_settings_need_their_runtime() {
    let mut w = Testbed::new(3);
    w.node(3, |n| n.description.plugins = vec![("Runtime".into(), "crun".into())]);
    w.service(4, |s| s.task.container.settings.get_or_insert_default().host.privileged = true);
    w.settle();
    assert_eq!((on(&w, 1).min(on(&w, 2)).min(on(&w, 3)), w.running().len()), (1, 4));
    w.update(|s| s.task.container.settings.get_or_insert_default().host.runtime.name = "crun".into());
    w.pass(120);
    assert_eq!((on(&w, 3), w.running().len()), (4, 4));
}
