//! Property tests: after random events, all invariants hold and the service converges.

use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner};

use super::*;
use crate::alerts::problems::{is_calm, task_problem};

/// Builds a random spec that covers every mode and the placement, update and restart options.
pub(super) fn spec(dice: &[u8; 8]) -> impl Fn(&mut ServiceSpec) {
    let dice = *dice;
    move |s| {
        s.mode = match dice[0] % 8 {
            0 => ServiceMode::Global,
            1 => {
                ServiceMode::ReplicatedJob { max_concurrent: u64::from(dice[1] % 4), total_completions: u64::from(dice[1] % 9) }
            }
            2 => ServiceMode::GlobalJob,
            _ => ServiceMode::Replicated { replicas: u64::from(dice[1] % 9) },
        };
        if dice[2] & 16 != 0 {
            s.labels.insert("skep.restart.backoff".into(), "40s".into());
        }
        if dice[2] & 32 != 0 {
            s.labels.insert("skep.update.deadline".into(), "20s".into());
        }
        s.task.resources.reserve_nano_cpus = u64::from(dice[2] % 4) * 500_000_000;
        s.task.placement.max_replicas = if s.mode.is_global() { 0 } else { u64::from(dice[3] % 4) };
        if dice[3] & 16 != 0 {
            s.task.placement.constraints = vec!["node.labels.disk != hdd".into()];
        }
        if dice[3] & 32 != 0 {
            s.task.placement.preferences = vec!["node.labels.disk".into()];
        }
        if dice[4].is_multiple_of(4) {
            s.endpoint.ports = vec![PortConfig { mode: PublishMode::Host, ..port(9000) }];
        } else if dice[4] % 4 == 1 {
            s.endpoint.ports = vec![port(0)];
        }
        if dice[7] & 64 != 0 {
            s.task.container.mounts = vec![Mount { source: "data".into(), ..Mount::default() }];
            let wait = ["forever", "0", "30s", "2m"][usize::from(dice[7] % 4)];
            s.labels.insert("skep.volume.wait".into(), wait.into());
        }
        s.task.restart = Some(RestartPolicy {
            condition: [RestartCondition::Any, RestartCondition::Any, RestartCondition::OnFailure, RestartCondition::None]
                [usize::from(dice[5] % 4)],
            delay: Duration::from_secs(u64::from(dice[5] % 7)),
            max_attempts: u64::from(dice[5] / 64),
            window: Duration::from_secs(u64::from(dice[5] % 3) * 10),
        });
        if !s.mode.is_job() {
            s.update = Some(UpdateConfig {
                parallelism: u64::from(dice[6] % 4),
                delay: Duration::from_secs(u64::from(dice[6] % 3)),
                failure_action: [FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback]
                    [usize::from(dice[6] % 3)],
                monitor: Duration::from_secs(u64::from(dice[7] % 6)),
                max_failure_ratio: f32::from(dice[7] % 3) / 2.0,
                order: if dice[7] & 8 != 0 { UpdateOrder::StartFirst } else { UpdateOrder::StopFirst },
            });
        }
    }
}

pub(super) fn happen(w: &mut Testbed, (kind, i, node): (u8, u8, u128)) {
    match kind % 12 {
        0 => w.node(node, |n| n.state = NodeState::Down),
        1 | 2 => w.node(node, |n| n.state = NodeState::Ready),
        3 => {
            let to = [Availability::Active, Availability::Drain, Availability::Pause, Availability::Active][usize::from(i % 4)];
            let drain = ["update", "at-once"][usize::from(i / 4 % 2)];
            w.node(node, |n| {
                n.spec.availability = to;
                n.spec.labels.insert("skep.drain".into(), drain.into());
            });
        }
        4 => w.node(node, |n| drop(n.spec.labels.insert("disk".into(), ["ssd", "hdd"][usize::from(i % 2)].into()))),
        5 => w.update(|s| match &mut s.mode {
            ServiceMode::Replicated { replicas } => *replicas = u64::from(i % 12),
            ServiceMode::ReplicatedJob { total_completions, .. } => *total_completions = u64::from(i % 12),
            _ => s.labels = [("n".to_owned(), i.to_string())].into(),
        }),
        6 => w.update(|s| s.task.force_update += 1),
        7 | 8 => {
            let r = w.running();
            let ready = |t: &&Arc<Task>| w.store.node(t.node.unwrap()).is_some_and(|n| n.state == NodeState::Ready);
            let state = [TaskState::Failed, TaskState::Complete][usize::from(i % 2)];
            if let Some(t) = r.iter().filter(ready).nth(usize::from(i) % 5).cloned() {
                w.report(&t, state);
            }
        }
        9 if i < 40 => w.write(vec![Op::DeleteNode(NodeId(node))]),
        _ => w.pass(i64::from(i % 20)),
    }
    w.plan();
    check_calm(w);
    if !i.is_multiple_of(3) {
        w.run_nodes();
    }
}

/// Alerts skip the tasks of a calm service, so reading them must find no problem, now or later.
fn check_calm(w: &Testbed) {
    let service = w.store.service(S).unwrap();
    for now in [0, 60, 600].map(|seconds| Time(w.now.0 + seconds * SECOND)) {
        if is_calm(&w.store, service, now) {
            assert_eq!(task_problem(&w.store, service, now), None);
        }
    }
}

pub(super) fn events() -> impl Strategy<Value = Vec<(u8, u8, u128)>> {
    prop::collection::vec((any::<u8>(), any::<u8>(), 1u128..5), 1..20)
}

/// Applies random events to a service with a random spec. Checks the invariants after every step, and that the cluster
/// settles.
fn anything(dice: &[u8; 8], events: Vec<(u8, u8, u128)>) {
    let mut w = Testbed::new(4);
    w.service(0, spec(dice));
    w.plan();
    for e in events {
        happen(&mut w, e);
    }
    w.pass(600);
    w.write(vec![Op::DeleteService(S)]);
    for id in 1..=4 {
        w.node(id, |n| n.state = NodeState::Ready);
    }
    w.pass(120);
    assert_eq!((w.store.tasks().count(), w.store.revisions(S).count()), (0, 0));
    assert!((1..=4).all(|id| w.store.load(NodeId(id)) == skep_state::NodeReservations::default()));
}

/// Runs a quarter of ten thousand cases. The macro `proptest!` would give each part the seed of the environment, and so the same cases.
fn run_part(number: u64) {
    let config = ProptestConfig::with_cases(2_500);
    let first = if let RngSeed::Fixed(seed) = config.rng_seed { seed } else { 1 };
    let rng_seed = RngSeed::Fixed(first.wrapping_add(number - 1));
    let mut runner = TestRunner::new(ProptestConfig { rng_seed, failure_persistence: None, ..config });
    let result = runner.run(&(any::<[u8; 8]>(), events()), |(dice, events)| {
        anything(&dice, events);
        Ok(())
    });
    result.unwrap();
}

#[test]
fn random_events_keep_invariants_part_one() {
    run_part(1);
}

#[test]
fn random_events_keep_invariants_part_two() {
    run_part(2);
}

#[test]
fn random_events_keep_invariants_part_three() {
    run_part(3);
}

#[test]
fn random_events_keep_invariants_part_four() {
    run_part(4);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]
    /// After random changes of nodes, tasks and the spec, exactly the desired slots are running on nodes that accept tasks, and
    /// planning again changes nothing.
    #[test]
    fn service_converges_after_random_events(events in events()) {
        let mut w = Testbed::new(4);
        w.service(5, |s| {
            s.endpoint.ports = vec![port(8080)];
            s.update = Some(UpdateConfig { parallelism: 2, failure_action: FailureAction::Continue, ..UpdateConfig::default() });
        });
        for e in events {
            happen(&mut w, e);
        }
        for id in 1..=4 {
            w.node(id, |n| {
                n.state = NodeState::Ready;
                n.spec.availability = Availability::Active;
            });
        }
        w.pass(600);
        let r = w.running();
        let service = w.store.service(S).unwrap().clone();
        let slots: BTreeSet<u64> = r.iter().map(|t| t.slot).collect();
        prop_assert_eq!((r.len() as u64, slots.len() as u64), (service.spec.mode.replicas(), service.spec.mode.replicas()));
        prop_assert_eq!(w.plan(), 0);
        prop_assert_eq!(w.store.tasks().filter(|t| !t.status.state.is_terminal()).count(), r.len());
        prop_assert!(r.iter().all(|t| t.revision == service.revision));
    }
}

#[test]
fn crash_loop_of_ten_days_keeps_history_bounded() {
    let mut w = Testbed::new(2);
    w.service(2, |s| s.task.restart = Some(RestartPolicy { delay: Duration::from_secs(60), ..Default::default() }));
    w.settle();
    let end = Time(w.now.0 + 10 * 24 * 3600 * SECOND);
    let mut restarts = 0;
    while w.now < end {
        for t in w.running() {
            w.report(&t, TaskState::Failed);
            restarts += 1;
        }
        w.settle();
        let next = w.wake.unwrap();
        assert!(next > w.now && w.due.len() < 10, "{:?}", w.due);
        w.now = next;
        w.settle();
        assert!(w.store.tasks().count() <= 2 * 5 + 2, "{}", w.store.tasks().count());
    }
    assert!(restarts > 28_000, "{restarts}");
    assert_eq!(w.store.revisions(S).count(), 1);
}

/// Regression: when a task of an update finds a node, the remaining ones get more time, which no event had triggered.
#[test]
fn placed_task_extends_time_of_waiting_tasks() {
    anything(&[131, 54, 0, 0, 180, 0, 109, 13], vec![(180, 0, 4), (137, 51, 1), (78, 0, 1), (93, 43, 1), (121, 0, 4)]);
    anything(&[3, 0, 0, 37, 0, 152, 64, 184], vec![(125, 52, 1), (219, 93, 1), (186, 0, 1), (9, 104, 1), (255, 7, 1)]);
    anything(&[123, 83, 0, 0, 52, 0, 0, 8], vec![(192, 1, 4), (30, 0, 1), (192, 0, 3), (57, 42, 1), (73, 0, 4)]);
}

/// Regression: a slot whose new task was running could wait behind others, because slots were started and searched in
/// different orders.
#[test]
fn old_task_stops_once_new_one_runs() {
    anything(&[3, 205, 28, 35, 41, 92, 6, 8], vec![(1, 1, 1), (79, 15, 1), (9, 41, 1), (19, 43, 1), (186, 0, 1)]);
}

/// A scale-down keeps a replica that shares its node's volume with one that is removed.
#[test]
fn kept_replica_runs_beside_a_removed_one() {
    anything(
        &[83, 0, 0, 90, 1, 0, 0, 80],
        vec![(245, 181, 1), (89, 5, 1), (57, 41, 1), (126, 13, 1), (19, 13, 1), (17, 169, 1)],
    );
}

/// The first replica is placed on a node that is down, so only the second one leaves files.
#[test]
fn further_replica_keeps_its_home_beside_a_first_one_that_never_ran() {
    let mut w = Testbed::new(4);
    w.service(0, spec(&[67, 163, 0, 0, 0, 123, 0, 64]));
    w.plan();
    for event in [(12, 0, 1), (245, 134, 1), (137, 60, 1), (54, 0, 1)] {
        happen(&mut w, event);
    }
    w.pass(600);
    assert_eq!(w.store.volume("data").map(|record| record.holder), Some(NodeId(1)));
    assert_eq!(w.store.service(S).unwrap().volume_nodes, [(2, NodeId(2))]);
}

#[test]
fn record_passes_to_the_kept_replica_when_the_removed_ones_are_deleted() {
    anything(&[155, 82, 0, 2, 1, 159, 0, 64], vec![(41, 5, 1), (159, 233, 1), (209, 157, 1)]);
}

/// The update begins with the last slot, because the replacement for its drained node is still starting.
#[test]
fn old_task_on_a_drained_node_stops_once_the_new_one_runs() {
    anything(&[3, 0, 60, 28, 57, 128, 37, 152], vec![(29, 101, 1), (9, 40, 1), (171, 185, 1), (181, 69, 1), (90, 0, 1)]);
}

#[test]
fn update_continues_when_it_takes_the_room_of_an_added_replica() {
    anything(
        &[67, 61, 11, 42, 1, 2, 30, 12],
        vec![(127, 1, 1), (127, 189, 1), (151, 0, 1), (234, 141, 1), (187, 27, 1), (61, 150, 1), (31, 31, 1), (89, 11, 1)],
    );
}
