//! Tests that tasks start only with the newest files of their volumes, whatever happens to their services and nodes.

mod disks;
mod frozen;
mod groups;
mod restored;
mod returned;
mod room;
mod split;
mod stopped;
mod together;

use skep_options::standby::COPIES;
use skep_types::alert::Alerts;
use skep_types::moving::{MoveStep, OrderState, VolumeMove, VolumeReport};
use skep_types::restore::Restore;
use skep_types::site::Site;
use skep_types::stamp::{Admission, NodeVolume, NodeVolumes, Stamp, VolumeFiles};
use skep_types::standby::{CopyAge, Standby, StandbyReport, StandbyStep, StepRequest};
use skep_types::stored_backup::StoredBackup;
use skep_types::volume_record::Remedy;
use skep_types::{MoveId, OriginId};

use super::*;
use crate::alerts::report_incidents;
use crate::moving::{self, Reports};
use crate::standby::{self, StandbyReports};

const OTHER: ServiceId = ServiceId(8);
const FOREVER: (&str, &str) = ("skep.volume.wait", "forever");
const STANDBY: (&str, &str) = (COPIES, "2");

fn spec(name: &str, volumes: &[&str], labels: &[(&str, &str)]) -> ServiceSpec {
    let mut spec = ServiceSpec { name: name.into(), mode: ServiceMode::Replicated { replicas: 1 }, ..ServiceSpec::default() };
    let mount = |name: &&str| Mount { source: (*name).into(), target: "/data".into(), ..Mount::default() };
    spec.task.container.mounts = volumes.iter().map(mount).collect();
    spec.labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    spec
}

fn files(origin: u128, generation: u64) -> NodeVolume {
    let files = VolumeFiles { stamp: Stamp { origin: OriginId(origin), generation }, installed: None };
    NodeVolume { files: Some(files), ..NodeVolume::default() }
}

/// A swarm whose nodes report their volumes, and check the claims of their tasks.
struct Swarm(Testbed);

impl Swarm {
    fn new(nodes: u128) -> Self {
        let mut w = Testbed::new(nodes);
        for id in 1..=nodes {
            w.node(id, |n| {
                n.addr = Some([10, 9, 0, id as u8].into());
                n.description.volumes = Some(NodeVolumes::default());
            });
        }
        Self(w)
    }

    /// A database with the volume `pg` on one of three nodes. Returns that node, too.
    fn database(label: (&str, &str)) -> (Self, u128) {
        let mut swarm = Self::new(3);
        swarm.create(S, spec("db", &["pg"], &[label]));
        let home = swarm.place(S);
        (swarm, home)
    }

    fn create(&mut self, id: ServiceId, spec: ServiceSpec) {
        self.0.service_of(id, spec);
        self.settle();
    }

    fn set(&mut self, node: u128, name: &str, volume: NodeVolume) {
        self.0.node(node, |n| n.description.volumes.as_mut().unwrap().by_name.extend([(name.into(), volume)]));
    }

    fn settle(&mut self) {
        self.0.settle();
        let running = self.0.store.tasks().filter(|task| task.is_desired() && task.status.state == TaskState::Running);
        for task in running.cloned().collect::<Vec<_>>() {
            let node = task.node.unwrap();
            for claim in task.claims() {
                let volume = self.0.store.node(node).unwrap().volume(&claim.name).unwrap();
                let Admission::Granted(origin) = claim.admit(&volume) else { panic!("{claim:?} starts with {volume:?}") };
                let own = volume.files.map_or(OriginId(100 + node.0), |files| files.stamp.origin);
                let stamp = Stamp { origin: origin.unwrap_or(own), generation: claim.generation };
                let files = VolumeFiles { stamp, ..volume.files.unwrap_or_default() };
                self.set(node.0, &claim.name, NodeVolume { files: Some(files), ..NodeVolume::default() });
            }
        }
        self.0.settle();
    }

    fn pass(&mut self, seconds: i64) {
        self.0.pass(seconds);
        self.settle();
    }

    fn task(&self, id: ServiceId) -> Arc<Task> {
        self.0.store.tasks_of_service(id).find(|task| task.is_desired()).unwrap().clone()
    }

    /// Returns the node on which a service runs, or 0.
    fn place(&self, id: ServiceId) -> u128 {
        let task = self.task(id);
        task.node.filter(|_| task.status.state == TaskState::Running).map_or(0, |node| node.0)
    }

    fn change_node(&mut self, id: u128, change: impl FnOnce(&mut Node)) {
        self.0.node(id, change);
        self.settle();
    }

    fn remove(&mut self, id: ServiceId) {
        self.0.write(vec![Op::DeleteService(id)]);
        self.settle();
    }

    fn commit(&mut self, transaction: Option<Transaction>) {
        if let Some(transaction) = transaction {
            self.0.commit(transaction);
        }
        self.settle();
    }

    fn install(&mut self, node: u128, id: MoveId, volumes: &[String]) {
        for name in volumes {
            let files = VolumeFiles { stamp: Stamp { origin: OriginId(999), generation: 0 }, installed: Some(id) };
            self.set(node, name, NodeVolume { files: Some(files), ..NodeVolume::default() });
        }
    }

    /// Carries out a move that awaits the task of `S`. Returns the places of `watched` after each step.
    fn move_to(&mut self, to: u128, volumes: &[&str], watched: ServiceId) -> Vec<u128> {
        let (id, volumes) = (MoveId(self.0.index.into()), volumes.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        let from = self.0.store.volume(&volumes[0]).unwrap().holder;
        let state = VolumeMove::new(id, volumes.clone(), Some((S, 1)), (from, NodeId(to)), self.0.now);
        self.0.commit(moving::begin(&self.0.store, state, self.0.now));
        let done = Some(VolumeReport { state: OrderState::Complete, ..VolumeReport::default() });
        let reports = Reports { source: done.clone(), target: done, command: Some(Ok(())) };
        let mut places = Vec::new();
        for step in [MoveStep::Preparing, MoveStep::Stopping, MoveStep::LastPass, MoveStep::Switched, MoveStep::Done] {
            if step == MoveStep::Switched {
                self.install(to, id, &volumes);
            }
            let (store, now) = (self.0.store.clone(), self.0.now);
            let (set, state) = store.open_move(id).unwrap();
            let verdict = moving::judge(&store, state, &reports, now);
            assert_eq!(verdict, moving::Verdict::Enter(step));
            self.commit(moving::change(&store, set, verdict, now));
            places.push(self.place(watched));
        }
        places
    }

    fn standby(&self) -> Standby {
        self.0.standbys().remove(0)
    }

    fn follow_standbys(&mut self, reports: &StandbyReports) {
        self.0.reconcile_sets(reports);
        self.settle();
    }

    fn request(&mut self, request: StepRequest, missing: u64) {
        let standby = self.standby();
        let node = if request == StepRequest::MarkCurrent { standby.primary } else { standby.node };
        if request == StepRequest::Switch {
            self.install(node.0, standby.id, &standby.volumes);
        }
        let copy = Some(CopyAge { age: Duration::from_secs(missing), missing: Duration::from_secs(missing), size: None });
        let report = StandbyReport {
            id: standby.id,
            version: standby.version,
            request: Some(request),
            copy,
            ..StandbyReport::default()
        };
        self.follow_standbys(&[(node, vec![report])].into());
    }

    /// Gives `S` a current standby, and returns its node.
    fn protect(&mut self) -> u128 {
        self.follow_standbys(&StandbyReports::new());
        self.request(StepRequest::MarkCurrent, 0);
        self.standby().node.0
    }

    fn fail_over(&mut self, missing: u64) {
        self.follow_standbys(&StandbyReports::new());
        self.request(StepRequest::TakeOver, missing);
        self.request(StepRequest::Switch, missing);
    }

    /// Returns the lines of the alert about all incidents so far.
    fn incidents(&self) -> Vec<String> {
        let mut alerts = Alerts { incidents_after: Some(0), ..Alerts::default() };
        report_incidents(&mut alerts, &self.0.store, self.0.now);
        let lines = alerts.message.take().map(|message| message.lines).unwrap_or_default();
        report_incidents(&mut alerts, &self.0.store, self.0.now);
        assert_eq!(alerts.message, None, "each is reported once");
        lines.into_iter().map(|line| line.text).collect()
    }

    fn events(&self, action: &str) -> Vec<BTreeMap<String, String>> {
        self.0.store.timeline(0).into_iter().filter(|event| event.action == action).map(|event| event.attributes).collect()
    }
}

#[test]
fn service_that_is_created_again_finds_its_files() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    swarm.remove(S);
    let mut busy = spec("busy", &[], &[]);
    (busy.mode, busy.task.placement.constraints) =
        (ServiceMode::Replicated { replicas: 3 }, vec![format!("node.hostname==host{home}")]);
    swarm.create(ServiceId(9), busy);
    swarm.create(OTHER, spec("db", &["pg"], &[]));
    assert_eq!(swarm.place(OTHER), home);
}

#[test]
fn service_that_is_created_again_waits_for_the_task_of_the_removed_one() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    swarm.0.write(vec![Op::DeleteService(S)]);
    swarm.0.service_of(OTHER, spec("db", &["pg"], &[]));
    swarm.0.plan();
    assert_eq!(swarm.task(OTHER).desired, TaskState::Ready);
    swarm.settle();
    assert_eq!(swarm.place(OTHER), home);
}

#[test]
fn files_from_before_a_failover_are_not_used_again() {
    let (mut swarm, home) = Swarm::database(STANDBY);
    let other = swarm.protect();
    swarm.change_node(home, |n| n.state = NodeState::Down);
    swarm.fail_over(3);
    swarm.change_node(home, |n| n.state = NodeState::Ready);
    swarm.remove(S);
    swarm.create(OTHER, spec("db", &["pg"], &[STANDBY]));
    assert_eq!((swarm.place(OTHER), swarm.task(OTHER).left_files().unwrap().0), (other, NodeId(home)));
    let lost = format!("service db: its standby on host{other} has taken over from host{home}: up to 3s of changes are lost");
    assert_eq!(swarm.incidents(), [lost]);
    let event = &swarm.events("failover")[0];
    assert_eq!((&event["from"], &event["to"]), (&format!("host{home}"), &format!("host{other}")));
}

#[test]
fn service_with_backups_waits_for_its_node() {
    let (mut swarm, home) = Swarm::database(("skep.backup", "0 3 * * *"));
    swarm.change_node(home, |n| n.state = NodeState::Down);
    swarm.pass(3600);
    assert_eq!(swarm.place(S), 0);
    assert!(matches!(swarm.task(S).remedies(), [Remedy::Use { empty: true, .. }]));
}

#[test]
fn protected_files_follow_a_constraint() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    let other = home % 3 + 1;
    swarm.0.update(|s| s.task.placement.constraints = vec![format!("node.hostname==host{other}")]);
    swarm.pass(600);
    assert_eq!((swarm.place(S), swarm.0.update_state()), (0, Some(UpdateState::Updating)));
    assert_eq!(moving::wanted(&swarm.0.store), [("pg".to_owned(), NodeId(other))].into());
    assert_eq!(swarm.move_to(other, &["pg"], S), [0, 0, 0, other, other]);
    assert_eq!(swarm.0.store.volume("pg").unwrap().claim.files.origin(), Some(OriginId(100 + home)));
    assert!(swarm.events("other-files").is_empty());
}

#[test]
fn unrelated_files_are_never_replaced_automatically() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    let (other, third) = (home % 3 + 1, (home + 1) % 3 + 1);
    swarm.set(other, "pg", files(55, 0));
    swarm.0.update(|s| drop(s.labels.insert(COPIES.into(), "2".into())));
    assert_eq!(swarm.protect(), third);
    swarm.0.update(|s| s.task.placement.constraints = vec![format!("node.hostname==host{other}")]);
    swarm.settle();
    assert!(moving::wanted(&swarm.0.store).is_empty());
    assert_eq!(swarm.task(S).remedies()[0], Remedy::Move { volume: "pg".into(), node: NodeId(other), replace: true });
}

#[test]
fn standby_takes_over_from_a_drained_or_excluded_node_with_all_changes() {
    for is_drained in [true, false] {
        let (mut swarm, home) = Swarm::database(STANDBY);
        let other = swarm.protect();
        match is_drained {
            true => swarm.0.node(home, |n| n.spec.availability = Availability::Drain),
            false => swarm.0.update(|s| s.task.placement.constraints = vec![format!("node.hostname!=host{home}")]),
        }
        swarm.settle();
        assert!(swarm.place(S) == 0 && swarm.task(S).remedies().is_empty());
        swarm.follow_standbys(&StandbyReports::new());
        swarm.request(StepRequest::TakeOver, 2);
        assert_eq!(swarm.standby().step, StandbyStep::TakingOver);
        swarm.fail_over(0);
        assert_eq!((swarm.place(S), swarm.incidents().len()), (other, 0));
    }
}

#[test]
fn standby_begins_after_a_constraint_was_removed() {
    let mut swarm = Swarm::new(2);
    let mut db = spec("db", &["pg"], &[]);
    db.task.placement.constraints = vec!["node.hostname==host1".into()];
    swarm.create(S, db);
    let task = swarm.task(S).id;
    swarm.0.update(|s| (s.task.placement.constraints, s.labels) = (Vec::new(), spec("", &[], &[STANDBY]).labels));
    swarm.settle();
    assert_eq!((swarm.protect(), swarm.task(S).id), (2, task));
}

#[test]
fn standby_avoids_the_only_manager() {
    for manager in 1..=3 {
        let (mut swarm, home) = Swarm::database(STANDBY);
        swarm.change_node(manager, |n| n.role = Role::Manager);
        assert!(manager == home || swarm.protect() != manager);
    }
}

#[test]
fn users_of_a_volume_run_move_and_fail_over_together() {
    let (mut swarm, home) = Swarm::database(STANDBY);
    swarm.create(OTHER, spec("worker", &["pg", "queue"], &[]));
    assert_eq!(swarm.place(OTHER), home);
    let other = home % 3 + 1;
    assert_eq!(swarm.move_to(other, &["pg", "queue"], OTHER), [home, 0, 0, other, other]);
    assert_eq!(swarm.place(S), other);
    let next = swarm.protect();
    assert_eq!(swarm.standby().volumes, ["pg", "queue"]);
    swarm.change_node(other, |n| n.state = NodeState::Down);
    swarm.pass(600);
    assert_eq!(swarm.place(OTHER), 0, "it shares the protection of the database");
    swarm.fail_over(1);
    assert_eq!((swarm.place(S), swarm.place(OTHER)), (next, next));
}

#[test]
fn job_runs_where_its_volume_has_moved_to() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    swarm.move_to(home % 3 + 1, &["pg"], S);
    let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    swarm.create(OTHER, ServiceSpec { mode, ..spec("dump", &["pg"], &[]) });
    assert_eq!(swarm.place(OTHER), home % 3 + 1);
}

#[test]
fn volume_of_a_slot_moves() {
    let mut swarm = Swarm::new(3);
    swarm.create(S, ServiceSpec { mode: ServiceMode::Replicated { replicas: 2 }, ..spec("db", &["pg-{{.Task.Slot}}"], &[]) });
    let (home, second) = (swarm.place(S), swarm.0.running()[1].id);
    assert_eq!(swarm.move_to(home % 3 + 1, &["pg-1"], S).last(), Some(&(home % 3 + 1)));
    assert_eq!(swarm.0.running()[1].id, second);
}

#[test]
fn task_waits_if_its_files_are_lost_but_not_if_a_user_has_removed_them() {
    for is_removed in [false, true] {
        let (mut swarm, home) = Swarm::database(FOREVER);
        let old = swarm.0.store.node(NodeId(home)).unwrap().volume("pg").unwrap().files;
        swarm.remove(S);
        swarm.set(home, "pg", NodeVolume { discarded: old.filter(|_| is_removed), ..NodeVolume::default() });
        swarm.settle();
        assert_eq!(swarm.0.store.volume("pg").is_none(), is_removed);
        swarm.create(OTHER, spec("db", &["pg"], &[FOREVER]));
        assert_eq!(swarm.place(OTHER) != 0, is_removed);
    }
}

#[test]
fn start_without_the_newest_files_is_an_event() {
    let (mut swarm, home) = Swarm::database(("skep.volume.wait", "1m"));
    swarm.change_node(home, |n| n.state = NodeState::Down);
    swarm.pass(60);
    let [event] = &swarm.events("other-files")[..] else { panic!("{:?}", swarm.events("other-files")) };
    assert_eq!((&*event["volume"], &event["from"], &*event["accepted"]), ("pg", &format!("host{home}"), "false"));
    assert_eq!(swarm.0.store.volume("pg").unwrap().holder, NodeId(swarm.place(S)));
    assert!(swarm.incidents()[0].contains(&format!("without the files that host{home} had in pg")));
}

#[test]
fn files_of_earlier_releases_are_found_or_a_user_chooses() {
    let mut swarm = Swarm::new(3);
    swarm.set(3, "pg", files(0, 0));
    swarm.create(S, spec("db", &["pg"], &[FOREVER]));
    assert_eq!(swarm.place(S), 3);
    [1, 2].into_iter().for_each(|node| swarm.set(node, "old", files(0, 0)));
    swarm.create(OTHER, spec("old", &["old"], &[FOREVER]));
    let choice = |node| Remedy::Use { volume: "old".into(), node: NodeId(node), empty: false, is_newest: false };
    assert_eq!(swarm.task(OTHER).remedies(), [choice(1), choice(2)]);
}

#[test]
fn records_follow_what_version_0_1_has_done() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    let (old, other) = (swarm.task(S), home % 3 + 1);
    swarm.0.now = swarm.0.now.after(Duration::from_secs(1));
    let stopped = Task { desired: TaskState::Shutdown, ..(*old).clone() };
    let moved = Task { id: TaskId(1), node: Some(NodeId(other)), volumes: None, ..(*old).clone() };
    swarm.0.write(vec![Op::PutTask(Box::new(stopped)), Op::PutTask(Box::new(moved))]);
    swarm.set(other, "pg", files(0, 0));
    swarm.settle();
    assert_eq!((swarm.task(S).id, swarm.0.store.volume("pg").unwrap().holder), (TaskId(1), NodeId(other)));
}

#[test]
fn services_that_are_bound_to_different_nodes_keep_their_own_files() {
    let mut swarm = Swarm::new(2);
    for (id, node) in [(S, 1), (OTHER, 2)] {
        let mut spec = spec(&format!("db{node}"), &["data"], &[]);
        spec.task.placement.constraints = vec![format!("node.hostname==host{node}")];
        swarm.create(id, spec);
    }
    for id in [S, OTHER] {
        swarm.0.report(&swarm.task(id), TaskState::Failed);
        swarm.pass(60);
    }
    assert_eq!((swarm.place(S), swarm.place(OTHER), swarm.events("other-files").len()), (1, 2, 1));
}

#[test]
fn task_waits_if_another_node_has_newer_files_than_the_tables_know() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    swarm.set(home % 3 + 1, "pg", files(100 + home, 5));
    swarm.0.report(&swarm.task(S), TaskState::Failed);
    swarm.pass(60);
    assert_eq!(
        swarm.task(S).remedies()[0],
        Remedy::Use { volume: "pg".into(), node: NodeId(home % 3 + 1), empty: false, is_newest: true }
    );
}

#[test]
fn automatic_rollback_is_an_incident() {
    let mut db = spec("db", &[], &[]);
    db.update = Some(UpdateConfig { failure_action: FailureAction::Rollback, ..UpdateConfig::default() });
    let mut swarm = Swarm::new(1);
    swarm.create(S, db);
    swarm.0.update(|s| s.task.container.image = "new".into());
    swarm.settle();
    swarm.0.report(&swarm.task(S), TaskState::Failed);
    swarm.pass(60);
    let [line] = &swarm.incidents()[..] else { panic!("{:?}", swarm.incidents()) };
    assert!(line.starts_with("service db: update rolled back due to failure"), "{line}");
}

#[test]
fn failed_order_for_a_certificate_is_a_problem() {
    let mut swarm = Swarm::new(1);
    swarm.create(S, spec("web", &[], &[("skep.host", "a.example.com"), ("skep.host.port", "80")]));
    let site = Site { name: "a.example.com".into(), failures: 1, error: "too many requests".into(), ..Site::default() };
    swarm.0.write(vec![Op::PutSite(Box::new(site))]);
    let problems = crate::alerts::problems(&swarm.0.store, &Default::default(), swarm.0.now);
    assert_eq!(problems[0].text, "service web: the certificate for a.example.com is not issued: too many requests");
}

#[test]
fn files_of_an_upgraded_node_are_recorded_while_their_task_runs() {
    let mut swarm = Swarm::new(1);
    swarm.0.node(1, |n| n.description.volumes = None);
    swarm.0.service_of(S, spec("db", &["pg"], &[FOREVER]));
    swarm.0.settle();
    let by_name = [("pg".to_owned(), files(0, 0))].into();
    swarm.0.node(1, |n| n.description.volumes = Some(NodeVolumes { by_name, ..NodeVolumes::default() }));
    swarm.0.settle();
    assert_eq!(swarm.0.store.volume("pg").unwrap().claim.admit(&NodeVolume::default()), Admission::Refused);
}

#[test]
fn move_is_cancelled_if_it_would_split_the_volumes_of_a_new_service() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    swarm.move_to(home % 3 + 1, &["pg"], S);
    swarm.create(OTHER, spec("other", &["pg", "wal"], &[]));
    let store = &swarm.0.store;
    let (_, done) = store.latest_move("pg").unwrap();
    let back = VolumeMove { from: done.to, to: done.from, step: MoveStep::Copying, ..done.clone() };
    let verdict = moving::judge(store, &back, &Reports::default(), swarm.0.now);
    assert!(matches!(&verdict, moving::Verdict::Cancel(reason) if reason.contains("begun to use wal")), "{verdict:?}");
}

#[test]
fn primary_without_its_files_cannot_prevent_the_takeover() {
    let (mut swarm, home) = Swarm::database(STANDBY);
    let other = swarm.protect();
    swarm.0.report(&swarm.task(S), TaskState::Failed);
    swarm.set(home, "pg", NodeVolume::default());
    swarm.follow_standbys(&StandbyReports::new());
    let Standby { id, version, primary, .. } = swarm.standby();
    let report = StandbyReport { id, version, request: Some(StepRequest::MarkOutdated), ..StandbyReport::default() };
    swarm.follow_standbys(&[(primary, vec![report])].into());
    swarm.fail_over(3);
    swarm.pass(10);
    assert_eq!(swarm.place(S), other);
}

#[test]
fn standby_avoids_the_node_with_the_backups() {
    for keeper in 1..=3 {
        let (mut swarm, home) = Swarm::database(STANDBY);
        swarm.0.update(|s| drop(s.labels.insert("skep.backup.to".into(), format!("node:host{keeper}"))));
        assert!(keeper == home || swarm.protect() != keeper);
    }
}

#[test]
fn standby_ends_when_a_restore_replaces_the_files_of_its_primary() {
    let (mut swarm, home) = Swarm::database(STANDBY);
    swarm.protect();
    let backups = vec![StoredBackup { volume: "pg".into(), ..StoredBackup::default() }];
    let restore = Restore { source: None, backups, may_be_installed: true };
    let state = moving::restore::begin(MoveId(1), (S, 1), (NodeId(home), NodeId(home)), restore, swarm.0.now);
    let state = VolumeMove { step: MoveStep::LastPass, ..state };
    swarm.0.commit(moving::begin(&swarm.0.store, state, swarm.0.now));
    let store = swarm.0.store.clone();
    let switch = moving::change(&store, store.set_of("pg").unwrap(), moving::Verdict::Enter(MoveStep::Switched), swarm.0.now);
    swarm.0.commit(switch.unwrap());
    assert_eq!((swarm.0.standbys(), swarm.0.store.latest_move("pg").unwrap().1.step), (vec![], MoveStep::Switched));
}

#[test]
fn task_that_has_waited_names_the_files_that_it_leaves() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    swarm.change_node(home, |n| n.state = NodeState::Down);
    let store = swarm.0.store.clone();
    let (mut changes, mut choice) = (skep_state::VolumeChanges::new(&store), Transaction::new(swarm.0.now, vec![], vec![]));
    changes.put(volume::record_at(&store, "pg", NodeId(home % 3 + 1), swarm.0.now));
    changes.add_to(&mut choice);
    swarm.commit(Some(choice));
    assert_eq!(swarm.task(S).left_files().map(|(node, _)| node), Some(NodeId(home)));
}

#[test]
fn forecast_of_a_drain_names_a_target_although_other_nodes_have_former_files() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    let (other, third) = (home % 3 + 1, (home + 1) % 3 + 1);
    let target = |swarm: &Swarm| {
        let mut node = Node::clone(swarm.0.store.node(NodeId(home)).unwrap());
        node.spec.availability = Availability::Drain;
        let effects = crate::forecast(&swarm.0.store, &[Op::PutNode(Box::new(node))], swarm.0.now, &mut || 77).unwrap();
        effects[0].move_to
    };
    swarm.set(other, "pg", files(100 + home, 0));
    assert_eq!(target(&swarm), Some(NodeId(third)));
    swarm.set(third, "pg", files(100 + home, 0));
    assert!(target(&swarm).is_some());
}

#[test]
fn task_stops_when_another_node_reports_newer_files() {
    let (mut swarm, home) = Swarm::database(FOREVER);
    // The tables were restored from before a failover to this node.
    swarm.set(home % 3 + 1, "pg", files(100 + home, 5));
    swarm.pass(10);
    assert_eq!(swarm.place(S), 0);
    assert!(!swarm.task(S).remedies().is_empty());
}
