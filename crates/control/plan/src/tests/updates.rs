//! Tests of rolling updates and rollbacks.

use skep_types::object::UpdateStatus;

use super::*;

#[test]
fn rolling_update_replaces_slots_one_by_one() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let mut w = Testbed::new(3);
        let config = UpdateConfig { order, delay: Duration::from_secs(2), ..UpdateConfig::default() };
        w.service(4, |s| s.update = Some(config));
        w.settle();
        assert_eq!(w.update_state(), None);
        w.update(|s| s.task.container.image = "two".into());
        w.settle();
        assert_eq!(w.running().iter().filter(|t| t.revision == 2).count(), 1);
        assert_eq!((w.running().len(), w.update_state()), (4, Some(UpdateState::Updating)));
        w.pass(3);
        assert_eq!(w.running().iter().filter(|t| t.revision == 2).count(), 2);
        w.pass(60);
        assert!(w.running().len() == 4 && w.running().iter().all(|t| t.revision == 2));
        assert_eq!(w.update_state(), Some(UpdateState::Completed));
        assert_eq!(w.plan(), 0);
    }
}

impl Testbed {
    /// Lets the tasks of the second revision fail for 40 seconds.
    pub(super) fn fail_second_revision(&mut self) {
        for _ in 0..40 {
            self.plan();
            let broken: Vec<_> = self.store.tasks().filter(|t| t.revision == 2 && t.node.is_some()).cloned().collect();
            for t in broken.iter().filter(|t| !t.status.state.is_terminal() && t.desired == TaskState::Running) {
                self.report(t, TaskState::Failed);
            }
            self.run_nodes();
            self.plan();
            self.now = self.now.after(Duration::from_secs(1));
        }
    }
}

/// Regression: the update stayed in progress for ever, and nothing named the cause.
#[test]
fn update_pauses_if_another_service_has_the_host_name_for_its_rollback() {
    let mut w = Testbed::new(3);
    w.service(1, |s| {
        s.update = Some(UpdateConfig { failure_action: FailureAction::Rollback, ..UpdateConfig::default() });
        s.labels.insert("skep.host".into(), "a.test".into());
    });
    w.settle();
    let other = ServiceSpec { name: "other".into(), ..w.store.service(S).unwrap().spec.clone() };
    w.update(|s| {
        s.task.container.image = "broken".into();
        s.labels.clear();
    });
    w.service_of(ServiceId(77), other);
    w.fail_second_revision();
    let service = w.store.service(S).unwrap();
    assert_eq!((w.update_state(), service.previous_spec.is_some()), (Some(UpdateState::Paused), true));
    let message = &service.update_status.as_ref().unwrap().message;
    assert!(message.contains("cannot be rolled back: a.test/ is already used by service other"), "{message}");
}

#[test]
fn failed_update_pauses_rolls_back_or_continues() {
    for action in [FailureAction::Pause, FailureAction::Rollback, FailureAction::Continue] {
        let mut w = Testbed::new(3);
        w.service(3, |s| s.update = Some(UpdateConfig { failure_action: action, ..UpdateConfig::default() }));
        w.settle();
        w.update(|s| s.task.container.image = "broken".into());
        w.fail_second_revision();
        let old = w.running().iter().filter(|t| t.revision == 1).count();
        match action {
            FailureAction::Pause => assert_eq!((old, w.update_state()), (2, Some(UpdateState::Paused))),
            FailureAction::Rollback => {
                assert_eq!((old, w.update_state()), (3, Some(UpdateState::RollbackCompleted)));
                let s = w.store.service(S).unwrap();
                assert!(s.previous_spec.is_none() && s.spec.task.container.image.is_empty());
            }
            FailureAction::Continue => assert_eq!(old, 0),
        }
    }
}

#[test]
fn update_starts_added_slots_first() {
    let mut w = Testbed::new(3);
    let config = UpdateConfig { parallelism: 3, delay: Duration::from_secs(60), ..UpdateConfig::default() };
    w.service(3, |s| s.update = Some(config));
    w.settle();
    w.update(|s| {
        s.task.container.image = "two".into();
        s.mode = ServiceMode::Replicated { replicas: 6 };
    });
    while w.plan() > 0 {}
    // No old task is stopped until the added slots are running and their update delay has passed.
    assert_eq!(w.running().len(), 3);
    w.settle();
    assert_eq!(w.running().iter().filter(|t| t.revision == 2).count(), 3);
    w.pass(59);
    assert_eq!(w.running().iter().filter(|t| t.revision == 1).count(), 3);
    w.pass(2);
    assert_eq!(w.running().iter().filter(|t| t.revision == 2).count(), 6);
    w.pass(90);
    assert_eq!((w.running().len(), w.update_state()), (6, Some(UpdateState::Completed)));
}

#[test]
fn unschedulable_added_slots_delay_update_for_monitor_period_only() {
    let mut w = Testbed::new(3);
    w.service(3, |s| s.task.placement.max_replicas = 1);
    w.settle();
    w.update(|s| {
        s.task.container.image = "two".into();
        s.mode = ServiceMode::Replicated { replicas: 5 };
    });
    w.pass(60);
    assert_eq!(w.running().iter().filter(|t| t.revision == 2).count(), 3);
    assert_eq!(w.update_state(), Some(UpdateState::Completed));
}

/// Starts a start-first update and returns its new tasks.
fn begin_start_first(w: &mut Testbed, parallelism: u64, mode: Option<ServiceMode>) -> Vec<Arc<Task>> {
    let config = UpdateConfig { order: UpdateOrder::StartFirst, parallelism, ..UpdateConfig::default() };
    w.service(4, |s| {
        s.update = Some(config);
        if let Some(m) = mode {
            s.mode = m;
        }
    });
    w.settle();
    w.update(|s| s.task.container.image = "two".into());
    while w.plan() > 0 {}
    w.store.tasks().filter(|t| t.revision == 2 && t.node.is_some()).cloned().collect()
}

fn most_in_a_place(w: &Testbed) -> usize {
    let mut places = std::collections::BTreeMap::<_, usize>::new();
    w.running().iter().for_each(|t| *places.entry(t.slot_key()).or_default() += 1);
    places.into_values().max().unwrap_or(0)
}

#[test]
fn paused_start_first_update_keeps_one_task_per_slot() {
    let mut w = Testbed::new(3);
    let new = begin_start_first(&mut w, 2, None);
    assert_eq!(new.len(), 2);
    w.report(&new[0], TaskState::Failed);
    while w.plan() > 0 {}
    assert_eq!(w.update_state(), Some(UpdateState::Paused));
    w.report(&new[1], TaskState::Running);
    w.settle();
    assert_eq!((w.running().len(), most_in_a_place(&w)), (4, 1));
}

#[test]
fn replaced_global_task_stops_on_paused_node() {
    let mut w = Testbed::new(3);
    let new = begin_start_first(&mut w, 1, Some(ServiceMode::Global));
    assert_eq!(new.len(), 1);
    let Some(NodeId(node)) = new[0].node else { panic!("it was placed") };
    w.node(node, |n| n.spec.availability = Availability::Pause);
    w.pass(60);
    assert_eq!((w.running().len(), most_in_a_place(&w)), (3, 1));
}

/// Tasks left behind by a superseded update are removed even if the next update skips the node.
#[test]
fn superseded_update_leaves_one_global_task_on_paused_node() {
    let mut w = Testbed::new(3);
    let new = begin_start_first(&mut w, 1, Some(ServiceMode::Global));
    let node = new[0].node.unwrap();
    w.update(|s| s.task.container.env = vec!["C=2".into()]);
    w.node(node.0, |n| n.spec.availability = Availability::Pause);
    w.report(&new[0], TaskState::Running);
    for _ in 0..4 {
        w.settle();
        w.pass(60_000);
    }
    assert_eq!(w.update_state(), Some(UpdateState::Completed));
    let there: Vec<_> = w.running().into_iter().filter(|t| t.node == Some(node)).collect();
    assert_eq!(there.len(), 1, "{there:?}");
    assert_eq!(there[0].id, new[0].id);
}

/// The second update is paused before it reaches the slots that the first one had started.
#[test]
fn paused_update_leaves_one_task_in_slots_of_superseded_update() {
    let mut w = Testbed::new(3);
    let new = begin_start_first(&mut w, 2, None);
    assert_eq!(new.len(), 2);
    new.iter().for_each(|t| w.report(t, TaskState::Running));
    w.update(|s| {
        s.task.container.image = "broken".into();
        s.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
    });
    w.plan();
    let broken: Vec<_> = w.store.tasks().filter(|t| t.revision == 3 && t.node.is_some()).cloned().collect();
    assert!(!broken.is_empty());
    broken.iter().for_each(|t| w.report(t, TaskState::Failed));
    w.settle();
    assert_eq!(w.update_state(), Some(UpdateState::Paused));
    assert_eq!((w.running().len(), most_in_a_place(&w)), (4, 1));
}

/// Entries hold requests only until an update is complete, and only the failures of its own tasks roll it back.
#[test]
fn update_owns_the_replacement_of_an_old_task_that_crashes() {
    for (state, end) in
        [(UpdateState::Updating, UpdateState::Completed), (UpdateState::RollbackStarted, UpdateState::RollbackCompleted)]
    {
        let mut w = Testbed::new(1);
        w.service(1, |_| {});
        w.settle();
        let old = w.running().remove(0);
        w.update(|s| s.task.container.image = "other".into());
        let mut service = (**w.store.service(S).unwrap()).clone();
        service.update_status =
            Some(UpdateStatus { state, started_at: w.now, completed_at: None, message: String::new(), slots: 1 });
        w.write(vec![Op::PutService(Box::new(service))]);
        w.report(&old, TaskState::Failed);
        w.plan();
        assert_eq!(w.update_state(), Some(state));
        w.settle();
        assert_eq!(w.running().len(), 1, "the restart delay is for the version that has crashed");
        w.pass(60);
        assert_eq!(w.update_state(), Some(end));
    }
}

/// A rejected task is retried once per restart delay. The update must not replace it as well.
#[test]
fn update_does_not_replace_task_waiting_for_restart_delay() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let mut w = Testbed::new(2);
        let action = FailureAction::Continue;
        w.service(2, |s| s.update = Some(UpdateConfig { order, failure_action: action, ..UpdateConfig::default() }));
        w.settle();
        w.update(|s| s.task.container.image = "missing".into());
        let (end, mut rejected) = (Time(w.now.0 + 60 * SECOND), 0);
        while w.now < end {
            loop {
                let planned = w.plan();
                let open = |t: &&Arc<Task>| t.node.is_some() && t.revision == 2 && !t.status.state.is_terminal();
                let tasks: Vec<_> = w.store.tasks().filter(open).cloned().collect();
                tasks.iter().for_each(|t| w.report(t, TaskState::Rejected));
                rejected += tasks.len();
                assert!(rejected < 100, "a loop without a delay");
                w.run_nodes();
                if planned == 0 && tasks.is_empty() {
                    break;
                }
            }
            w.now = w.wake.map_or(end, |at| at.clamp(Time(w.now.0 + 1), end));
        }
        assert!(rejected >= 10, "{rejected} in a minute");
    }
}

/// A host port or a node's resources become free only when the previous task has stopped, which can take longer than
/// the monitor period. Waiting for that does not count as a failure.
#[test]
fn task_waiting_for_previous_task_to_stop_has_not_failed() {
    let mut w = Testbed::new(1);
    w.service(1, |s| s.endpoint.ports = vec![PortConfig { mode: PublishMode::Host, ..port(81) }]);
    w.settle();
    let old = w.running()[0].clone();
    w.update(|s| s.task.container.image = "two".into());
    while w.plan() > 0 {}
    let waits = w.store.unplaced().next().and_then(|t| t.status.err.clone());
    assert_eq!(waits.as_deref(), Some("no suitable node (host-mode port already in use on 1 node)"));
    w.now = w.now.after(Duration::from_secs(9));
    w.plan();
    w.report(&old, TaskState::Shutdown);
    while w.plan() > 0 {}
    assert_eq!(w.update_state(), Some(UpdateState::Updating));
    w.pass(60);
    assert_eq!((w.running()[0].revision, w.update_state()), (2, Some(UpdateState::Completed)));

    // From then on the task has the monitor period to find a node.
    let old = w.running()[0].clone();
    w.update(|s| s.task.placement.constraints = vec!["node.hostname==nowhere".into()]);
    while w.plan() > 0 {}
    w.now = w.now.after(Duration::from_secs(9));
    w.plan();
    w.report(&old, TaskState::Shutdown);
    w.pass(4);
    assert_eq!(w.update_state(), Some(UpdateState::Updating));
    w.pass(2);
    assert_eq!(w.update_state(), Some(UpdateState::Paused));
}

/// Tasks without a suitable node stay below the allowed failure ratio, so the update continues with the other slots.
#[test]
fn update_continues_past_unschedulable_slots() {
    for action in [FailureAction::Pause, FailureAction::Continue] {
        let mut w = Testbed::new(2);
        let config = UpdateConfig {
            order: UpdateOrder::StartFirst,
            failure_action: action,
            max_failure_ratio: 0.5,
            ..UpdateConfig::default()
        };
        w.service(4, |s| s.update = Some(config));
        w.settle();
        w.update(|s| s.task.placement.constraints = vec!["node.hostname==nowhere".into()]);
        w.pass(60);
        let begun: BTreeSet<_> = w.store.tasks().filter(|t| t.revision == 2).map(|t| t.slot_key()).collect();
        match action {
            FailureAction::Pause => assert_eq!((begun.len(), w.update_state()), (3, Some(UpdateState::Paused))),
            _ => assert_eq!(begun.len(), 4),
        }
        assert_eq!(w.running().len(), 4, "nothing is taken away");
    }
}

/// With start-first, the old task of another slot can hold the port until it has stopped.
#[test]
fn task_waiting_for_port_of_another_slot_has_not_failed() {
    for stops in [true, false] {
        let mut w = Testbed::new(3);
        let config = UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() };
        w.service(2, |s| {
            s.update = Some(config);
            s.endpoint.ports = vec![PortConfig { mode: PublishMode::Host, ..port(81) }];
        });
        w.settle();
        w.update(|s| s.task.container.image = "two".into());
        while w.plan() > 0 {}
        let first = w.store.tasks().find(|t| t.revision == 2).cloned().unwrap();
        w.report(&first, TaskState::Running);
        while w.plan() > 0 {}
        let old = w.store.tasks_of_slot(S, first.slot_key()).find(|t| t.revision == 1).cloned().unwrap();
        assert_eq!(old.desired, TaskState::Shutdown);
        assert_eq!(w.store.unplaced().count(), 1, "the second place waits for the port of the first");
        let mut pass = |seconds: u64| {
            for _ in 0..seconds {
                w.now = w.now.after(Duration::from_secs(1));
                w.plan();
            }
            w.update_state()
        };
        assert_eq!(pass(40), Some(UpdateState::Updating));
        if stops {
            w.report(&old, TaskState::Shutdown);
            w.pass(60);
            assert_eq!((w.running().len(), w.update_state()), (2, Some(UpdateState::Completed)));
        } else {
            assert_eq!(pass(90), Some(UpdateState::Paused), "not for ever");
        }
    }
}

/// As in Docker, a start-first update waits while other services use the resources that it needs for a while. If the old tasks
/// of the service itself use them, it would wait forever.
#[test]
fn start_first_update_waits_until_other_services_make_room() {
    let other = ServiceId(8);
    for (own, others, result) in [(3, 5, UpdateState::Updating), (6, 2, UpdateState::Paused)] {
        let mut w = Testbed::new(1);
        let reserve = |memory: u64| skep_types::spec::Resources { reserve_memory: memory << 30, ..Resources::default() };
        w.node(1, |n| n.description.memory = 10 << 30);
        let mut spec = ServiceSpec { name: "other".into(), mode: ServiceMode::Replicated { replicas: 1 }, ..empty_spec() };
        spec.task.resources = reserve(others);
        w.service_of(other, spec);
        w.service(1, |s| {
            s.task.resources = reserve(own);
            s.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
        });
        w.settle();
        w.update(|s| s.task.container.image = "two".into());
        w.pass(300);
        assert_eq!((w.running()[0].revision, w.update_state()), (1, Some(result)));
        if result == UpdateState::Updating {
            w.write(vec![Op::DeleteService(other)]);
            w.pass(60);
            assert_eq!((w.running()[0].revision, w.update_state()), (2, Some(UpdateState::Completed)));
        }
    }
}

/// Tasks that a paused update has started count as in flight for the next update.
#[test]
fn tasks_of_paused_update_count_as_in_flight() {
    let mut w = Testbed::new(3);
    let config = UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() };
    w.service(3, |s| {
        s.update = Some(config);
        s.endpoint.ports = vec![PortConfig { mode: PublishMode::Host, ..port(81) }];
    });
    w.settle();
    w.update(|s| s.task.container.image = "two".into());
    w.pass(10);
    assert_eq!(w.update_state(), Some(UpdateState::Paused));
    w.update(|s| s.mode = ServiceMode::Replicated { replicas: 2 });
    while w.plan() > 0 {}
    let under_way = |w: &Testbed| {
        w.store.tasks().filter(|t| t.revision == 2 && t.is_desired() && t.status.state < TaskState::Running).count()
    };
    assert_eq!(under_way(&w), 1, "one at a time");
    let surplus = w.store.tasks().find(|t| t.desired == TaskState::Remove).cloned().unwrap();
    w.now = w.now.after(Duration::from_secs(9));
    w.plan();
    w.report(&surplus, TaskState::Shutdown);
    while w.plan() > 0 {}
    assert_eq!((under_way(&w), w.update_state()), (1, Some(UpdateState::Updating)));
    w.pass(60);
    assert_eq!((w.running().len(), w.update_state()), (2, Some(UpdateState::Completed)));
    assert!(w.running().iter().all(|t| t.revision == 2));
}

#[test]
fn ingress_port_changes_do_not_replace_tasks() {
    let with = |ports: &[PortConfig]| EndpointSpec { ports: ports.to_vec(), ..EndpointSpec::default() };
    let host = PortConfig { mode: PublishMode::Host, ..port(90) };
    let one = with(&[port(80), host.clone()]);
    assert!(endpoints_compatible(&one, &with(&[port(81), port(82), host.clone()])));
    assert!(!endpoints_compatible(&one, &with(&[port(80)])), "a port of its node is the task's own");
    assert!(!endpoints_compatible(&one, &with(&[host])), "without any it has no address in the mesh");
    assert!(!endpoints_compatible(&with(&[]), &EndpointSpec { mode: EndpointMode::Dnsrr, ..with(&[]) }));
}

#[test]
fn revision_restored_by_concurrent_rollback_is_not_deleted() {
    let mut w = Testbed::new(1);
    w.service(0, |_| {});
    w.settle();
    let first = (**w.store.service(S).unwrap()).clone();
    w.update(|s| s.task.container.image = "two".into());
    let mut ids = || panic!("no task is wanted");
    let forgets = plan(&w.store, &w.dirty, &w.readings, w.now, &mut ids).transaction.unwrap();
    assert!(forgets.ops.iter().any(|op| matches!(op, Op::DeleteRevision { revision: 1, .. })), "{forgets:?}");
    let spec = Arc::new(first.spec.task.clone());
    w.write(vec![Op::PutService(Box::new(first)), Op::PutRevision { service: S, revision: 1, spec }]);
    assert!(w.store.apply(w.index + 1, &forgets).is_err());
    assert!(w.store.revision(S, 1).is_some());
}

#[test]
fn start_first_update_keeps_one_task_if_its_constraint_is_removed_again() {
    let mut w = Testbed::new(2);
    w.service(1, |s| {
        s.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
        s.task.placement.constraints = vec!["node.hostname==host1".into()];
    });
    w.settle();
    w.update(|s| s.task.placement.constraints = vec!["node.hostname==none".into()]);
    w.settle();
    w.update(|s| s.task.placement.constraints.clear());
    w.settle();
    w.pass(60);
    assert_eq!(w.running().len(), 1);
}

#[test]
fn ports_that_change_together_with_a_constraint_reach_the_task() {
    let host = |published| vec![PortConfig { mode: PublishMode::Host, ..port(published) }];
    for (before, after, is_replaced) in [
        (host(81), host(82), true),
        (host(81), vec![port(81)], true),
        (vec![port(81)], host(81), true),
        (host(81), host(81), false),
    ] {
        let mut w = Testbed::new(1);
        w.service(1, |s| s.endpoint.ports = before);
        w.settle();
        let old = w.running()[0].id;
        w.update(|s| (s.endpoint.ports, s.task.placement.constraints) = (after, vec!["node.hostname==host1".into()]));
        w.settle();
        w.pass(60);
        assert_eq!(w.running()[0].id != old, is_replaced);
    }
}
