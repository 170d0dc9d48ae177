//! Tests that services continue with restored files, or with their previous ones after each failure.

use skep_types::moving::{MoveStep, OrderState, VolumeAction, VolumeMove, VolumeReport};
use skep_types::restore::{Restore, RestoreSource};
use skep_types::stamp::ClaimedFiles;
use skep_types::stored_backup::StoredBackup;
use skep_types::{MoveId, OriginId};

use super::*;
use crate::moving::{Reports, Verdict, begin, change, judge, restore};

/// Origin of the backups. It is that of another swarm.
const ORIGIN: OriginId = OriginId(7 << 64);

fn backups(time: i64) -> Vec<StoredBackup> {
    vec![StoredBackup { volume: "pg".into(), time: Time(time), origin: ORIGIN, ..StoredBackup::default() }]
}

/// Reports of a node that has downloaded the backup of this time, and has completed its other order.
fn complete(time: i64) -> Reports {
    let report = VolumeReport { state: OrderState::Complete, backups: backups(time), ..VolumeReport::default() };
    Reports { source: Some(report.clone()), target: Some(report), command: None }
}

/// Two services that share a volume on one of three nodes.
struct Restoring {
    w: Testbed,
    holder: u128,
}

impl Restoring {
    fn new() -> Self {
        let mut w = Testbed::new(3);
        for (id, name) in [(S, "db"), (ServiceId(S.0 + 1), "archiver")] {
            let mut spec = ServiceSpec { name: name.into(), mode: ServiceMode::Replicated { replicas: 1 }, ..empty_spec() };
            spec.task.container.mounts = vec![Mount { source: "pg".into(), target: "/data".into(), ..Mount::default() }];
            spec.labels.insert("skep.volume.wait".into(), "forever".into());
            w.service_of(id, spec);
            w.settle();
        }
        let holder = w.store.volume("pg").unwrap().holder.0;
        Self { w, holder }
    }

    fn begin(&mut self, to: u128) {
        let restore = Restore { source: Some(RestoreSource::Scheduled(S)), backups: backups(5), may_be_installed: false };
        let state = restore::begin(MoveId(1), (S, 1), (NodeId(self.holder), NodeId(to)), restore, self.w.now);
        self.w.commit(begin(&self.w.store, state, self.w.now));
    }

    fn state(&self) -> VolumeMove {
        self.w.store.latest_move("pg").unwrap().1.clone()
    }

    fn apply(&mut self, verdict: Verdict) {
        if let Some(transaction) = change(&self.w.store, self.w.store.set_of("pg").unwrap(), verdict, self.w.now) {
            self.w.commit(transaction);
        }
        self.w.settle();
    }

    fn decide(&mut self, reports: &Reports) -> Verdict {
        let verdict = judge(&self.w.store, &self.state(), reports, self.w.now);
        self.apply(verdict.clone());
        verdict
    }

    fn reach(&mut self, step: MoveStep) {
        while self.state().step != step {
            assert_ne!(self.decide(&complete(5)), Verdict::Wait, "{:?}", self.state());
        }
    }

    /// Returns the node of each running task, and whether it has the restored files.
    fn running(&self) -> Vec<(u128, bool)> {
        let restored = ClaimedFiles::Installed { id: MoveId(1), origin: ORIGIN.branch(MoveId(1)) };
        let runs = |task: &&Arc<Task>| task.is_desired() && task.status.state == TaskState::Running;
        self.w.store.tasks().filter(runs).map(|task| (task.node.unwrap().0, task.claims()[0].files == restored)).collect()
    }
}

#[test]
fn all_users_stop_and_start_with_the_restored_files() {
    for offset in [0, 1] {
        let mut r = Restoring::new();
        let (holder, to) = (r.holder, (r.holder - 1 + offset) % 3 + 1);
        r.begin(to);
        assert_eq!((r.decide(&Reports::default()), r.running()), (Verdict::Wait, vec![(holder, false); 2]));
        r.reach(MoveStep::LastPass);
        assert_eq!((r.running(), restore::target_order(&r.state(), &complete(5))), (vec![], Some(VolumeAction::Install)));
        r.reach(MoveStep::Done);
        assert_eq!(r.running(), [(to, true); 2]);
        assert_eq!(r.state().restore.unwrap().source, None, "keys are not kept");
        assert_eq!(restore::target_order(&r.state(), &Reports::default()), Some(VolumeAction::Release));
    }
}

#[test]
fn restore_on_a_drained_holder_waits_for_no_task() {
    let mut r = Restoring::new();
    r.w.node(r.holder, |node| node.spec.availability = Availability::Drain);
    r.w.pass(60);
    r.begin(r.holder);
    r.reach(MoveStep::Done);
    r.w.node(r.holder, |node| node.spec.availability = Availability::Active);
    r.w.pass(60);
    assert_eq!(r.running(), [(r.holder, true); 2]);
}

#[test]
fn restore_on_a_node_without_room_stops_no_task_and_waits_for_none() {
    let mut r = Restoring::new();
    r.w.update(|spec| spec.task.resources.reserve_memory = 2 << 20);
    r.w.pass(60);
    let to = r.holder % 3 + 1;
    r.w.node(to, |node| node.description.memory = 1 << 20);
    r.begin(to);
    assert!(matches!(r.decide(&complete(5)), Verdict::Cancel(text) if text.starts_with("db cannot run on")));
    assert_eq!(r.running(), [(r.holder, false); 2]);
    r.w.node(r.holder, |node| node.state = NodeState::Down);
    r.w.pass(600);
    r.begin(to);
    r.reach(MoveStep::Done);
    assert_eq!(r.running(), [(to, true)]);
}

#[test]
fn restore_needs_no_holder() {
    let mut r = Restoring::new();
    r.w.node(r.holder, |node| node.state = NodeState::Down);
    r.w.pass(600);
    let to = r.holder % 3 + 1;
    r.begin(to);
    r.reach(MoveStep::Done);
    assert_eq!(r.running(), [(to, true); 2]);
}

#[test]
fn no_task_starts_until_a_cancelled_restore_is_rolled_back() {
    for step in [MoveStep::Copying, MoveStep::Stopping, MoveStep::LastPass] {
        let mut r = Restoring::new();
        r.begin(r.holder);
        r.reach(step);
        r.apply(Verdict::Cancel("a user cancelled it".into()));
        if step == MoveStep::LastPass {
            assert_eq!(restore::target_order(&r.state(), &Reports::default()), Some(VolumeAction::Discard));
            r.w.pass(2 * 86_400);
            assert_eq!((r.decide(&Reports::default()), r.running()), (Verdict::Wait, vec![]));
        }
        assert_eq!(r.decide(&complete(5)), Verdict::Confirm);
        assert_eq!(r.running(), [(r.holder, false); 2], "{step:?}");
    }
}

#[test]
fn another_backup_than_the_confirmed_one_is_not_installed() {
    let mut r = Restoring::new();
    r.begin(r.holder);
    r.reach(MoveStep::LastPass);
    assert_eq!(restore::target_order(&r.state(), &complete(4)), None);
    assert_eq!(r.decide(&complete(4)), Verdict::Cancel("the chosen backup was deleted meanwhile".into()));
}

#[test]
fn restore_on_another_node_creates_no_empty_bind_mount() {
    let mut r = Restoring::new();
    let (from, to) = (r.holder, r.holder % 3 + 1);
    r.w.update(|spec| {
        let mut bind = Mount { kind: MountKind::Bind, source: "/srv/media".into(), target: "/m".into(), ..Mount::default() };
        bind.bind.create_source = true;
        spec.task.container.mounts.push(bind);
        spec.task.placement.constraints = vec![Placement::tie_to(NodeId(from))];
    });
    r.w.pass(60);
    r.begin(to);
    r.w.edit_sets(|set| set.volume_move.as_mut().unwrap().repin = true);
    r.reach(MoveStep::Switched);
    let task = &r.w.store.service(S).unwrap().spec.task;
    assert_eq!((task.placement.tie(), task.container.mounts[1].bind.create_source), (Some(NodeId(to)), false));
}
