//! Tests that a task moves with its volumes, and returns to its node after each failure.

use skep_types::MoveId;
use skep_types::moving::{MoveStep, OrderState, PassGoal, VolumeAction, VolumeMove, VolumeReport};
use skep_types::stamp::NodeVolumes;
use skep_types::volume_record::Remedy;

use super::*;
use crate::moving::{MAX_LAST_PASS, Reports, Verdict, begin, change, judge, source_order, target_order};

const STEPS: [MoveStep; 4] = [MoveStep::Copying, MoveStep::Preparing, MoveStep::Stopping, MoveStep::LastPass];

/// A database on one of three nodes, whose volume has begun to move to another one.
struct Moving {
    w: Testbed,
    from: u128,
    to: u128,
}

fn report(state: OrderState) -> Option<VolumeReport> {
    Some(VolumeReport { state, ..VolumeReport::default() })
}

/// Reports of two nodes that have completed their orders.
fn complete() -> Reports {
    Reports { source: report(OrderState::Complete), target: report(OrderState::Complete), command: Some(Ok(())) }
}

impl Moving {
    fn new() -> Self {
        let mut w = Testbed::new(3);
        w.service(1, |s| {
            s.task.container.mounts = vec![Mount { source: "pg".into(), target: "/data".into(), ..Mount::default() }];
            // A move is not a restart.
            s.task.restart = Some(RestartPolicy { max_attempts: 1, ..RestartPolicy::default() });
        });
        w.settle();
        let from = w.running()[0].node.unwrap().0;
        let to = from % 3 + 1;
        w.node(to, |n| n.addr = Some("10.9.0.1".parse().unwrap()));
        let state = VolumeMove::new(MoveId(1), vec!["pg".into()], Some((S, 1)), (NodeId(from), NodeId(to)), w.now);
        w.commit(begin(&w.store, state, w.now));
        Self { w, from, to }
    }

    fn state(&self) -> VolumeMove {
        self.w.store.latest_move("pg").unwrap().1.clone()
    }

    /// Lets the leader decide once, and everything else follow.
    fn decide(&mut self, reports: &Reports) -> Verdict {
        let (set, state) = self.w.store.latest_move("pg").unwrap();
        let verdict = judge(&self.w.store, state, reports, self.w.now);
        if let Some(transaction) = change(&self.w.store, set, verdict.clone(), self.w.now) {
            self.w.commit(transaction);
        }
        self.w.settle();
        verdict
    }

    /// Continues until a step.
    fn reach(&mut self, step: MoveStep) {
        while self.state().step != step {
            assert_ne!(self.decide(&complete()), Verdict::Wait, "{:?}", self.state());
        }
    }

    /// Switches, and changes the target before it starts the task. Returns the error of the move.
    fn lose_target(&mut self, lose: impl FnOnce(&mut Node)) -> String {
        self.reach(MoveStep::LastPass);
        let set = self.w.store.set_of("pg").unwrap();
        self.w.commit(change(&self.w.store, set, Verdict::Enter(MoveStep::Switched), self.w.now).unwrap());
        let task = self.w.store.tasks().find(|task| task.is_desired()).unwrap().clone();
        self.w.report(&task, TaskState::Rejected);
        self.w.node(self.to, lose);
        self.w.now = self.w.now.after(Duration::from_secs(31));
        self.decide(&Reports::default());
        self.w.pass(600);
        assert_eq!((self.decide(&Reports::default()), self.place()), (Verdict::Wait, 0));
        self.state().error.unwrap()
    }

    fn first_remedy(&self) -> Remedy {
        self.w.store.tasks().find(|task| task.is_desired()).unwrap().remedies()[0].clone()
    }

    /// Returns the node of the running task, or 0.
    fn place(&self) -> u128 {
        self.w.running().first().map_or(0, |t| t.node.unwrap().0)
    }
}

#[test]
fn task_with_a_time_limit_waits_for_the_move_of_its_volumes() {
    let mut m = Moving::new();
    m.w.update(|spec| drop(spec.labels.insert(skep_options::VOLUME_WAIT.into(), "2m".into())));
    m.w.node(m.from, |node| node.spec.availability = Availability::Drain);
    m.w.settle();
    m.w.pass(600);
    assert_eq!(m.place(), 0);
    m.reach(MoveStep::Done);
    assert_eq!(m.place(), m.to);
}

#[test]
fn task_follows_its_volumes() {
    let mut m = Moving::new();
    let mut places = Vec::new();
    for step in [&STEPS[..], &[MoveStep::Switched, MoveStep::Done]].concat() {
        m.reach(step);
        places.push(m.place());
    }
    assert_eq!(places, [m.from, m.from, 0, 0, m.to, m.to]);
    assert_eq!(m.w.running()[0].left_files(), None);
    assert_eq!(m.decide(&complete()), Verdict::Confirm);
    assert!(m.state().is_confirmed);
    // The next task stays there.
    let task = m.w.running()[0].clone();
    m.w.report(&task, TaskState::Failed);
    m.w.pass(60);
    let next = m.w.store.tasks().max_by_key(|t| t.id).unwrap().clone();
    assert!(next.node.is_none_or(|node| node.0 == m.to));
}

#[test]
fn no_task_runs_while_its_files_are_between_two_nodes() {
    for step in [MoveStep::Stopping, MoveStep::LastPass] {
        let mut m = Moving::new();
        m.reach(step);
        m.w.update(|s| s.task.container.image = "new".into());
        m.w.pass(600);
        assert_eq!(m.place(), 0, "{step:?}");
        m.w.node(m.to, |n| n.state = NodeState::Down);
        m.w.pass(600);
        assert_eq!(m.place(), 0, "{step:?}");
    }
}

#[test]
fn each_failure_before_the_switch_returns_the_task_to_its_node() {
    let failed = |text: &str| Reports { target: report(OrderState::Failed(text.into())), ..complete() };
    let full = Reports { source: report(OrderState::Impossible("no space".into())), ..complete() };
    type Failure<'a> = (&'a str, &'a dyn Fn(&mut Moving));
    let failures: [Failure<'_>; 6] = [
        ("no space", &|m| drop(m.decide(&full))),
        ("disk error", &|m| {
            for attempt in 1..=3 {
                assert_eq!(matches!(m.decide(&failed("disk error")), Verdict::Repeat(_)), attempt < 3);
            }
        }),
        ("no longer accepts tasks", &|m| {
            m.w.node(m.to, |n| n.state = NodeState::Down);
            m.decide(&complete());
        }),
        ("is down", &|m| {
            m.w.node(m.from, |n| n.state = NodeState::Down);
            m.decide(&complete());
            m.w.node(m.from, |n| n.state = NodeState::Ready);
        }),
        ("no longer uses the volume", &|m| {
            m.w.update(|s| s.task.container.mounts[0].source = "other".into());
            m.decide(&complete());
        }),
        ("exclude", &|m| {
            let constraint = format!("node.hostname!=host{}", m.to);
            m.w.update(|s| s.task.placement.constraints = vec![constraint]);
            m.decide(&complete());
        }),
    ];
    for step in STEPS {
        for (reason, fail) in failures {
            let mut m = Moving::new();
            m.reach(step);
            fail(&mut m);
            let state = m.state();
            assert_eq!(state.step, MoveStep::Cancelled, "{step:?} {reason}");
            assert!(state.error.unwrap().contains(reason), "{step:?} {reason}");
            m.w.pass(60);
            // With another volume, any node is suitable.
            assert!(m.place() == m.from || reason.contains("uses the volume") && m.place() != 0, "{step:?} {reason}");
        }
    }
}

#[test]
fn target_that_is_lost_after_the_switch_stalls_the_move_until_it_returns() {
    let mut m = Moving::new();
    m.w.update(|s| s.task.restart = None);
    let error = m.lose_target(|n| n.state = NodeState::Down);
    assert!(error.contains("which is down") && error.ends_with(&format!("skep volume use pg host{}", m.from)), "{error}");
    m.w.node(m.to, |n| n.state = NodeState::Ready);
    m.w.pass(60);
    m.reach(MoveStep::Done);
    assert_eq!((m.place(), m.state().error), (m.to, None));
}

#[test]
fn way_back_to_a_drained_source_begins_with_its_activation() {
    let mut m = Moving::new();
    m.w.update(|s| s.task.restart = None);
    m.reach(MoveStep::LastPass);
    m.w.node(m.from, |n| n.spec.availability = Availability::Drain);
    let error = m.lose_target(|n| n.state = NodeState::Down);
    assert!(error.contains("skep why"), "{error}");
    assert_eq!(m.first_remedy(), Remedy::Activate(NodeId(m.from)));
}

#[test]
fn task_gets_remedies_if_the_target_loses_the_files_after_the_switch() {
    let mut m = Moving::new();
    m.w.update(|s| s.task.restart = None);
    let error = m.lose_target(|n| {
        (n.description.volumes, n.description.disk_error) = (Some(NodeVolumes::default()), "Input/output error".into());
    });
    assert!(error.contains("has lost the files"), "{error}");
    assert!(matches!(m.first_remedy(), Remedy::Use { node, .. } if node.0 != m.to), "{:?}", m.first_remedy());
}

#[test]
fn constraints_follow_the_volumes_if_requested() {
    for is_cancelled in [false, true] {
        let mut m = Moving::new();
        let (from, to) = (m.from, m.to);
        let bound = |node: u128| vec![format!("node.hostname==host{node}"), "node.role==worker".to_owned()];
        m.w.update(|s| s.task.placement.constraints = bound(from));
        m.w.settle();
        m.w.edit_sets(|set| set.volume_move.as_mut().unwrap().repin = true);
        let constraints = |m: &Moving| m.w.store.service(S).unwrap().spec.task.placement.constraints.clone();
        m.reach(MoveStep::Preparing);
        assert_eq!((constraints(&m), m.place()), (bound(from), from));
        m.reach(MoveStep::LastPass);
        assert_eq!(constraints(&m), bound(to));
        if is_cancelled {
            m.decide(&Reports { source: report(OrderState::Impossible("no space".into())), ..complete() });
            m.w.pass(60);
            assert_eq!((constraints(&m), m.place()), (bound(from), from));
        } else {
            m.reach(MoveStep::Done);
            m.w.pass(600);
            assert_eq!((constraints(&m), m.place()), (bound(to), to));
        }
    }
}

#[test]
fn tasks_stop_only_if_all_of_them_have_room_on_the_target() {
    for (mebibytes, lack) in [(4, None), (3, Some("beside the tasks that move with it (needs 2")), (1, Some("(needs 2"))] {
        let mut m = Moving::new();
        let bound = vec![format!("node.hostname==host{}", m.from)];
        m.w.update(|s| {
            s.task.resources.reserve_memory = 2 << 20;
            s.task.placement.constraints = bound;
        });
        m.w.pass(60);
        let other = ServiceSpec { name: "archiver".into(), ..m.w.store.service(S).unwrap().spec.clone() };
        m.w.edit_sets(|set| set.volume_move.as_mut().unwrap().repin = true);
        m.w.service_of(ServiceId(S.0 + 1), other);
        m.reach(MoveStep::Preparing);
        let before = m.w.running();
        m.w.node(m.to, |n| n.description.memory = mebibytes << 20);
        match (m.decide(&complete()), lack) {
            (Verdict::Cancel(text), Some(lack)) => assert!(text.contains(lack) && m.w.running() == before, "{text}"),
            (Verdict::Enter(MoveStep::Stopping), None) => m.reach(MoveStep::Done),
            other => panic!("{mebibytes} MiB: {other:?}"),
        }
    }
}

#[test]
fn move_outlasts_its_service_and_holds_the_next_one() {
    for step in STEPS {
        let mut m = Moving::new();
        m.reach(step);
        let spec = m.w.store.service(S).unwrap().spec.clone();
        m.w.write(vec![Op::DeleteService(S)]);
        m.w.settle();
        m.reach(MoveStep::LastPass);
        let next = ServiceId(S.0 + 1);
        let place = |m: &Moving| m.w.store.tasks_of_service(next).find(|task| task.status.state == TaskState::Running)?.node;
        m.w.service_of(next, spec);
        m.w.pass(10);
        assert_eq!(place(&m), None, "{step:?}");
        m.reach(MoveStep::Done);
        m.w.pass(10);
        assert_eq!((place(&m), m.w.store.volume("pg").unwrap().holder), (Some(NodeId(m.to)), NodeId(m.to)), "{step:?}");
    }
}

#[test]
fn last_pass_has_a_time_limit() {
    let mut m = Moving::new();
    m.reach(MoveStep::LastPass);
    let working = Reports { source: report(OrderState::Working), ..complete() };
    assert_eq!(m.decide(&working), Verdict::Wait);
    m.w.now = m.w.now.after(MAX_LAST_PASS + Duration::from_secs(1));
    assert!(matches!(m.decide(&working), Verdict::Cancel(_)));
    assert_eq!(m.place(), m.from);
}

#[test]
fn service_stops_only_after_its_command() {
    let mut m = Moving::new();
    m.reach(MoveStep::Preparing);
    assert_eq!(m.decide(&Reports { command: None, ..complete() }), Verdict::Wait);
    let refused = Reports { command: Some(Err("no such file".into())), ..complete() };
    assert!(matches!(m.decide(&refused), Verdict::Cancel(text) if text.contains("skep.volume.before")));
}

#[test]
fn files_are_used_only_after_the_last_pass() {
    let mut m = Moving::new();
    let orders = |m: &Moving, reports: &Reports| {
        let state = m.state();
        (source_order(&m.w.store, &state, reports), target_order(&m.w.store, &state, reports))
    };
    let goal = |order| match order {
        Some(VolumeAction::Send { goal, .. }) => Some(goal),
        _ => None,
    };
    let (source, target) = orders(&m, &Reports::default());
    assert!(source.is_none() && matches!(target, Some(VolumeAction::Receive { .. })));
    for (step, expected) in STEPS.into_iter().zip([Some(PassGoal::Copy), Some(PassGoal::Command), None, Some(PassGoal::Last)]) {
        m.reach(step);
        assert_eq!(goal(orders(&m, &complete()).0), expected, "{step:?}");
    }
    let working = Reports { source: report(OrderState::Working), ..complete() };
    assert!(matches!(orders(&m, &working).1, Some(VolumeAction::Receive { .. })));
    assert_eq!(orders(&m, &complete()).1, Some(VolumeAction::Install));
    m.reach(MoveStep::Done);
    assert_eq!(orders(&m, &complete()), (Some(VolumeAction::Retire), Some(VolumeAction::Release)));
}
