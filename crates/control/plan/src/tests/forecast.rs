//! Tests that a forecast equals the actual effect of the change.

use proptest::prelude::*;
use skep_types::forecast::{ForecastOutcome, TaskForecast};

use super::*;

/// Returns the node of every running task, by slot.
fn places(w: &Testbed) -> BTreeMap<u64, NodeId> {
    w.running().iter().map(|task| (task.slot, task.node.unwrap())).collect()
}

fn forecast(w: &Testbed, change: Op) -> Vec<TaskForecast> {
    let mut next = 1 << 64;
    let mut ids = || {
        next += 1;
        next
    };
    let before = w.store.clone();
    let effects = crate::forecast(&w.store, &[change], w.now, &mut ids).unwrap();
    assert!(before.is_same(&w.store));
    effects
}

fn drained(w: &Testbed, id: u128) -> Op {
    let mut node = (**w.store.node(NodeId(id)).unwrap()).clone();
    node.spec.availability = Availability::Drain;
    Op::PutNode(Box::new(node))
}

/// Applies the effects to the current places.
fn expected(w: &Testbed, effects: &[TaskForecast]) -> BTreeMap<u64, NodeId> {
    let mut places = places(w);
    for effect in effects {
        assert_eq!(effect.from, places.get(&effect.slot).copied(), "{effect:?}");
        match effect.outcome {
            ForecastOutcome::Runs(node) => places.insert(effect.slot, node),
            ForecastOutcome::Stops | ForecastOutcome::Waits(_) | ForecastOutcome::Idle(_) | ForecastOutcome::Standby { .. } => {
                places.remove(&effect.slot)
            }
        };
    }
    places
}

#[test]
fn forecast_of_a_drain_names_what_nodes_lack() {
    let mut w = Testbed::new(3);
    w.node(1, |node| drop(node.spec.labels.insert("disk".into(), "ssd".into())));
    w.node(3, |node| {
        node.spec.labels.insert("disk".into(), "ssd".into());
        node.description.memory = 1 << 30;
    });
    w.service(2, |spec| {
        spec.task.placement.constraints = vec!["node.labels.disk==ssd".into()];
        spec.task.resources.reserve_memory = 3 << 30;
    });
    w.settle();
    let effects = forecast(&w, drained(&w, 1));
    let reason = "host1: drained; host2: does not meet node.labels.disk==ssd: not set; \
                  host3: needs 3 GiB of memory, 1 GiB of 1 GiB not reserved";
    assert_eq!(effects.len(), 2, "{effects:?}");
    // Resources are checked first, as in Docker.
    assert!(
        effects.iter().all(|e| e.from == Some(NodeId(1)) && e.outcome == ForecastOutcome::Waits(reason.into())),
        "{effects:?}"
    );
}

#[test]
fn forecast_of_a_rolling_update_passes_time_and_shows_replaced_tasks() {
    let mut w = Testbed::new(3);
    w.service(6, |spec| spec.update = Some(UpdateConfig { delay: Duration::from_secs(600), ..UpdateConfig::default() }));
    w.settle();
    let mut service = (**w.store.service(S).unwrap()).clone();
    service.spec.task.container.image = "new".into();
    service.revision += 1;
    let task = Arc::new(service.spec.task.clone());
    let mut next = 1 << 64;
    let mut ids = || {
        next += 1;
        next
    };
    let change = [Op::PutRevision { service: S, revision: 2, spec: task }, Op::PutService(Box::new(service))];
    let effects = crate::forecast(&w.store, &change, w.now, &mut ids).unwrap();
    assert_eq!(effects.len(), 6, "{effects:?}");
    assert!(effects.iter().all(|e| matches!(e.outcome, ForecastOutcome::Runs(_))), "{effects:?}");
}

#[test]
fn forecast_contains_only_effects_of_the_change() {
    let mut w = Testbed::new(3);
    w.service(3, |_| {});
    w.settle();
    // This node has failed, and its task has not been replaced yet.
    w.node(1, |node| node.state = NodeState::Down);
    let effects = forecast(&w, drained(&w, 2));
    assert!(effects.iter().all(|e| e.from == Some(NodeId(2))), "{effects:?}");
    assert_eq!(effects.len(), 1, "{effects:?}");
}

/// Scenario U16.
#[test]
fn loss_of_a_node_among_many_simulates_only_its_tasks() {
    let mut w = Testbed::new(100);
    for id in 1..=1000 {
        let spec = ServiceSpec { name: format!("s{id}"), mode: ServiceMode::Replicated { replicas: 10 }, ..empty_spec() };
        w.service_of(ServiceId(id), spec);
    }
    w.settle();
    assert_eq!(w.store.tasks().filter(|task| task.status.state == TaskState::Running).count(), 10_000);
    let mut next = 1 << 64;
    let mut ids = || {
        next += 1;
        next
    };
    let baseline = crate::Baseline::new(&w.store, w.now, &mut ids);
    for node in (1..=100).map(NodeId) {
        let loss = [Op::NodeState { node, state: NodeState::Down, message: String::new() }];
        let effects = baseline.forecast(&loss, w.now, &mut ids).unwrap();
        let moves = |e: &&TaskForecast| e.from == Some(node) && matches!(e.outcome, ForecastOutcome::Runs(to) if to != node);
        let tasks = w.store.tasks_of_node(node).count();
        assert_eq!((effects.len(), effects.iter().filter(moves).count()), (tasks, tasks), "{node}");
        if node == NodeId(1) {
            assert_eq!(baseline.simulate(&loss, w.now, &mut ids).unwrap().changed.len(), tasks);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    /// Draining, removing and losing a node, and scaling, have exactly the effects of the forecast.
    #[test]
    fn forecast_equals_what_happens(
        nodes in 2u128..7,
        replicas in 0u64..14,
        scale in 0u64..14,
        target in 1u128..7,
        kind in 0..4,
        per_node in 0u64..4,
        in_order in any::<bool>(),
    ) {
        let mut w = Testbed::new(nodes);
        if in_order {
            w.node(1, |node| drop(node.spec.labels.insert("skep.drain".into(), "update".into())));
        }
        w.service(replicas, |spec| spec.task.placement.max_replicas = per_node);
        w.pass(60);
        let target = (target - 1) % nodes + 1;
        let change = match kind {
            0 => drained(&w, target),
            1 => Op::DeleteNode(NodeId(target)),
            2 => Op::NodeState { node: NodeId(target), state: NodeState::Down, message: String::new() },
            _ => {
                let mut service = (**w.store.service(S).unwrap()).clone();
                service.spec.mode = ServiceMode::Replicated { replicas: scale };
                Op::PutService(Box::new(service))
            }
        };
        let effects = forecast(&w, change.clone());
        let expected = expected(&w, &effects);
        w.write(vec![change]);
        w.pass(3600);
        prop_assert_eq!(places(&w), expected, "{:?}", effects);
    }
}
