//! Tests of scheduled backups, with tables of three nodes.

mod idle;
mod targets;

use skep_options::SCALE_MAX;
use skep_options::ServiceOptions;
use skep_options::backup::{DUMP, KEEP, SECRET, TO, ZONE};
use skep_state::{Op, Transaction, VolumeChanges};
use skep_types::backup::BackupMark;
use skep_types::object::{Node, TaskState, VolumeHome};
use skep_types::spec::{Availability, Labels, Mount, MountKind, Role, ServiceMode, ServiceSpec};
use skep_types::{NodeId, TaskId};

use super::*;
use crate::status::backup_alert as problem;

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

fn at(seconds: i64) -> Time {
    Time(seconds * 1_000_000_000)
}

fn spec(name: &str, labels: &[(&str, &str)]) -> ServiceSpec {
    let all = [(BACKUP, "0 3 * * *"), (TO, "/mnt/nas"), (SECRET, "key")];
    let labels = all.iter().chain(labels).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let mut spec =
        ServiceSpec { name: name.into(), labels, mode: ServiceMode::Replicated { replicas: 1 }, ..ServiceSpec::default() };
    spec.task.container.mounts = vec![Mount { source: format!("{name}-data"), target: "/data".into(), ..Mount::default() }];
    spec
}

/// Tables in which each service has one task on its node.
struct Tables {
    store: Store,
    next: u128,
}

impl Tables {
    fn new() -> Self {
        let mut tables = Self { store: Store::default(), next: 100 };
        for id in 1..=3 {
            let mut node = Node::new(NodeId(id), Role::Worker, Availability::Active);
            (node.state, node.description.hostname) = (NodeState::Ready, format!("node{id}"));
            tables.write(vec![Op::PutNode(Box::new(node))]);
        }
        tables
    }

    fn write(&mut self, ops: Vec<Op>) {
        let index = self.store.applied() + 1;
        self.store.apply(index, &Transaction::new(at(0), vec![], ops)).expect("valid");
    }

    fn service(&mut self, id: u128, spec: ServiceSpec, now: i64) {
        let mut service = Service::new(ServiceId(id), spec, at(now));
        revise(
            &Store::default(),
            ServiceOptions::parse(&service.spec).backup.expect("valid").as_ref(),
            None,
            &mut service,
            Vec::new(),
            at(now),
        );
        let revision = Arc::new(service.spec.task.clone());
        let mut task = Task { slot: 1, node: Some(NodeId(id)), revision: 1, ..Task::new(TaskId(id), ServiceId(id), "s") };
        (task.status.state, task.desired) = (TaskState::Running, TaskState::Running);
        self.write(vec![
            Op::PutRevision { service: ServiceId(id), revision: 1, spec: revision },
            Op::PutService(Box::new(service)),
            Op::PutTask(Box::new(task)),
        ]);
    }

    /// Adds a service that has its target from the swarm.
    fn protected(&mut self, now: i64) {
        self.service(1, spec("db", &[]), now);
        let mut service = Service::clone(self.store.service(ServiceId(1)).expect("exists"));
        service.protection.get_or_insert_default().labels.extend(service.spec.labels.remove_entry(TO));
        self.write(vec![Op::PutService(Box::new(service))]);
    }

    /// Lets a leader decide everything that is pending.
    fn decide(&mut self, now: i64) {
        for id in pending(&self.store, at(now)) {
            let service = Arc::clone(self.store.service(id).expect("exists"));
            let next = &mut self.next;
            let mut ids = || {
                *next += 1;
                *next
            };
            if let Some(new) = advance(&self.store, &service, at(now), &mut ids) {
                self.write(vec![Op::PutService(Box::new(new))]);
            }
        }
    }

    /// Returns the nodes of all attempts.
    fn nodes(&self) -> Vec<u128> {
        attempts(&self.store).map(|(_, _, attempt)| attempt.node.0).collect()
    }

    fn end(&mut self, now: i64, result: &BackupResult) {
        let all: Vec<(Arc<Service>, MoveId)> =
            attempts(&self.store).map(|(service, _, attempt)| (Arc::clone(service), attempt.id)).collect();
        for (service, id) in all {
            let new = finish(&self.store, &service, id, result, at(now)).expect("an attempt");
            self.write(vec![Op::PutService(Box::new(new))]);
        }
    }

    /// Ends all attempts with success.
    fn complete(&mut self, now: i64) {
        let stored = |volume: String| StoredBackup { volume, size: 10, sent: 1, ..StoredBackup::default() };
        self.end(now, &BackupResult::Complete(self.names().into_iter().map(stored).collect()));
    }

    /// Returns the backups that are being made.
    fn names(&self) -> Vec<String> {
        let of = |(service, name, _): (&Arc<Service>, &String, _)| {
            [vec![name.clone()], service.backup.as_ref().expect("backups").items[name].together.clone()].concat()
        };
        attempts(&self.store).flat_map(of).collect()
    }

    fn record(&mut self, name: &str, node: u128) {
        let mut changes = VolumeChanges::new(&self.store);
        assert!(changes.put(volume::record_at(&self.store, name, NodeId(node), at(0))));
        let ops = changes.into_writes().into_iter().map(|(_, _, op)| op).collect();
        self.write(ops);
    }

    /// Changes the number of tasks as autoscaling does, without a new spec from a user. Only 0 removes the task.
    fn scale(&mut self, id: u128, replicas: u64) {
        let mut service = Service::clone(self.store.service(ServiceId(id)).expect("exists"));
        service.spec.mode = ServiceMode::Replicated { replicas };
        let task = self.store.task(TaskId(id)).map(|task| Op::DeleteTask(task.id));
        self.write(task.into_iter().chain([Op::PutService(Box::new(service))]).collect());
    }

    fn item(&self, id: u128) -> BackupItem {
        let state = self.store.service(ServiceId(id)).and_then(|service| service.backup.clone()).expect("backups");
        state.items.values().next().cloned().unwrap_or_default()
    }

    /// Requests the backup `db-data`, or its state.
    fn request(&mut self, mark: Option<BackupMark>, now: i64) -> Result<Requested, String> {
        match request(&self.store, self.store.service(ServiceId(1)).expect("exists"), "db-data", mark, at(now))? {
            Requested::Due(service, mark) => {
                self.write(vec![Op::PutService(service)]);
                Ok(Requested::Waiting(mark))
            }
            other => Ok(other),
        }
    }

    /// Returns the mark of a request that has no result yet.
    fn waiting(&mut self, mark: Option<BackupMark>, now: i64) -> BackupMark {
        match self.request(mark, now) {
            Ok(Requested::Waiting(mark)) => mark,
            other => panic!("{other:?}"),
        }
    }

    fn problem(&self, id: u128) -> Option<String> {
        problem(&self.store, self.store.service(ServiceId(id)).expect("exists")).map(|(_, text)| text)
    }
}

fn with_volumes(mut spec: ServiceSpec, names: &[&str]) -> ServiceSpec {
    let mount = |name: &&str| Mount { source: (*name).into(), target: format!("/{name}"), ..Mount::default() };
    spec.task.container.mounts = names.iter().map(mount).collect();
    spec
}

#[test]
fn volumes_of_a_task_and_of_its_companions_are_backed_up_at_one_moment() {
    let mut tables = Tables::new();
    tables.service(1, with_volumes(spec("db", &[]), &["data", "wal"]), 0);
    tables.service(2, with_volumes(ServiceSpec { labels: Labels::new(), ..spec("archiver", &[]) }, &["wal", "old"]), 0);
    ["data", "wal", "old"].into_iter().for_each(|name| tables.record(name, 1));
    tables.decide(3 * HOUR);
    assert_eq!((tables.nodes(), tables.names()), (vec![1], ["data", "old", "wal"].map(String::from).into()));
    tables.end(3 * HOUR, &BackupResult::Failed("full".into()));
    tables.decide(3 * HOUR + 59);
    assert_eq!(tables.nodes(), [], "no volume is tried on its own");
    tables.decide(3 * HOUR + 60);
    tables.complete(3 * HOUR + 61);
    assert!(pending(&tables.store, at(4 * HOUR)).is_empty() && tables.problem(1).is_none());
}

#[test]
fn first_backup_of_a_task_that_has_just_started_is_repeated_once() {
    // The task runs from second 0.
    for (first, manual, expected) in [(2, None, &[2, 300][..]), (301, None, &[301]), (2, Some(60), &[2, 60, 300])] {
        let mut tables = Tables::new();
        tables.protected(first);
        let mut times = Vec::new();
        for now in first..HOUR {
            if manual == Some(now) {
                tables.waiting(None, now);
            }
            tables.decide(now);
            times.extend(tables.nodes().first().map(|_| now));
            tables.complete(now);
        }
        assert_eq!(times, expected);
        tables.decide(3 * HOUR);
        assert_eq!(tables.nodes(), [1]);
    }
}

#[test]
fn volume_on_a_drained_node_gets_its_first_backup_at_once() {
    for (availability, expected) in [(Availability::Active, &[][..]), (Availability::Drain, &[1])] {
        let mut tables = Tables::new();
        tables.protected(0);
        tables.record("db-data", 1);
        let mut node = Node::clone(tables.store.node(NodeId(1)).expect("exists"));
        node.spec.availability = availability;
        tables.write(vec![Op::PutNode(Box::new(node)), Op::DeleteTask(TaskId(1))]);
        tables.decide(MINUTE);
        assert_eq!(tables.nodes(), expected);
    }
}

#[test]
fn backup_reads_the_recorded_files_and_not_those_of_a_task() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 0);
    tables.record("db-data", 2);
    tables.decide(3 * HOUR);
    assert_eq!(tables.nodes(), [2]);
    let service = tables.store.service(ServiceId(1)).expect("exists");
    let found = sources(&tables.store, service, &ServiceOptions::parse(&service.spec).backup.expect("valid").expect("backups"));
    assert_eq!(found["db-data"].claim.as_ref(), tables.store.volume("db-data").map(|record| &record.claim));
}

#[test]
fn next_service_of_a_volume_knows_its_latest_backup_in_the_same_target() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 0);
    tables.record("db-data", 1);
    tables.decide(3 * HOUR);
    tables.complete(3 * HOUR);
    let changes = note_in_records(&tables.store, tables.store.service(ServiceId(1)).expect("exists"));
    tables.write(changes.into_writes().into_iter().map(|(_, _, op)| op).collect());
    // Neither the end of the service nor a new generation changes the record's backup.
    tables.write(vec![Op::DeleteTask(TaskId(1)), Op::DeleteService(ServiceId(1))]);
    tables.record("db-data", 2);
    let inherited = |target| {
        let mut service = Service::new(ServiceId(2), spec("db", &[(TO, target)]), at(30 * DAY));
        let settings = ServiceOptions::parse(&service.spec).backup.expect("valid");
        revise(&tables.store, settings.as_ref(), None, &mut service, Vec::new(), at(30 * DAY));
        service.backup.expect("backups").items.remove("db-data")
    };
    let item = inherited("/mnt/nas").expect("known");
    assert_eq!(item.last.map(|last| last.at), Some(at(3 * HOUR)));
    assert!(item.overdue_at > Some(at(30 * DAY)), "{item:?}");
    assert_eq!(inherited("/mnt/other"), None);
}

#[test]
fn error_output_of_a_dump_is_kept() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[(DUMP, "pg_dump")]), 0);
    tables.decide(3 * HOUR);
    let stored = StoredBackup { volume: "db.dump".into(), errors: "skipped a table".into(), ..StoredBackup::default() };
    tables.end(3 * HOUR, &BackupResult::Complete(vec![stored]));
    assert_eq!(tables.item(1).warning.as_deref(), Some("its command has printed: skipped a table"));
}

#[test]
fn each_due_time_gives_one_backup_whoever_leads() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 0);
    tables.decide(3 * HOUR - 1);
    assert_eq!(tables.nodes(), []);
    // Each call could be that of another leader.
    for delay in [0, 1, 2, 600] {
        tables.decide(3 * HOUR + delay);
        assert_eq!((tables.nodes(), tables.next), (vec![1], 101));
    }
    tables.complete(4 * HOUR);
    let last = tables.item(1).last.expect("a backup");
    assert_eq!((last.at, last.node, last.size, last.sent), (at(3 * HOUR), NodeId(1), 10, 1));
    tables.decide(5 * HOUR);
    assert_eq!(tables.nodes(), []);
    // After an outage of three days, there is one backup.
    tables.decide(4 * DAY);
    assert_eq!(tables.nodes(), [1]);
    tables.complete(4 * DAY + 1);
    tables.decide(4 * DAY + 2);
    assert_eq!(tables.nodes(), []);
    assert!(pending(&tables.store, at(4 * DAY + 3)).is_empty());
}

#[test]
fn a_target_has_one_writer() {
    let mut tables = Tables::new();
    tables.service(1, spec("a", &[]), 0);
    tables.service(2, spec("b", &[(TO, "/mnt/nas/")]), 0);
    tables.service(3, spec("c", &[(TO, "s3://bucket/c")]), 0);
    tables.decide(3 * HOUR);
    tables.decide(3 * HOUR + 1);
    assert_eq!(tables.nodes(), [1, 3]);
    tables.complete(3 * HOUR + 2);
    tables.decide(3 * HOUR + 3);
    assert_eq!(tables.nodes(), [2]);
}

#[test]
fn stored_failure_has_its_cause_and_no_control_characters() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 0);
    tables.decide(3 * HOUR);
    tables.end(3 * HOUR, &BackupResult::Failed(format!("node1: {}\n\x1b[31mno access", "x".repeat(400))));
    let problem = tables.problem(1).unwrap_or_default();
    assert!(problem.contains("failed: node1: x") && problem.ends_with("x  [31mno access"), "{problem}");
}

#[test]
fn failed_backup_is_repeated_and_reported() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 0);
    let mut now = 3 * HOUR;
    for delay in [60, 600] {
        tables.decide(now);
        assert_eq!(tables.nodes(), [1]);
        tables.end(now, &BackupResult::Failed("node1: no space".into()));
        assert_eq!(tables.problem(1).as_deref(), Some("the backup of db-data failed: node1: no space"));
        tables.decide(now + delay - 1);
        assert_eq!(tables.nodes(), []);
        now += delay;
    }
    tables.decide(now);
    tables.end(now, &BackupResult::Failed("node1: no space".into()));
    tables.decide(now + HOUR);
    assert_eq!(tables.nodes(), [], "the next attempt is that of the next day");
    tables.decide(DAY + 3 * HOUR);
    tables.end(DAY + 3 * HOUR, &BackupResult::Impossible("invalid".into()));
    tables.decide(DAY + 4 * HOUR);
    assert_eq!(tables.nodes(), []);
    tables.decide(2 * DAY + 3 * HOUR);
    tables.complete(2 * DAY + 3 * HOUR);
    assert_eq!((tables.problem(1), tables.item(1).failures), (None, 0));
}

#[test]
fn backup_older_than_two_periods_is_a_problem() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 0);
    tables.decide(3 * HOUR);
    tables.complete(3 * HOUR);
    let mut node = (**tables.store.node(NodeId(1)).expect("exists")).clone();
    node.state = NodeState::Down;
    tables.write(vec![Op::PutNode(Box::new(node.clone()))]);
    tables.decide(2 * DAY + 3 * HOUR - 1);
    assert_eq!((tables.nodes(), tables.problem(1)), (vec![], None), "no node has the files");
    tables.decide(2 * DAY + 3 * HOUR);
    assert_eq!(tables.problem(1).as_deref(), Some("the last backup of db-data is from 1970-01-01 03:00:00 UTC"));
    // The backup is made when the node returns, also without a running task.
    node.state = NodeState::Ready;
    let mut task = (**tables.store.task(TaskId(1)).expect("exists")).clone();
    let home = VolumeHome::new(NodeId(1), at(0));
    (task.node, task.home, task.status.state) = (None, Some(Box::new(home)), TaskState::Pending);
    tables.write(vec![Op::PutNode(Box::new(node)), Op::DeleteTask(TaskId(1))]);
    task.id = TaskId(9);
    tables.write(vec![Op::PutTask(Box::new(task))]);
    tables.decide(2 * DAY + 4 * HOUR);
    assert_eq!(tables.nodes(), [1]);
    tables.complete(2 * DAY + 5 * HOUR);
    assert_eq!(tables.problem(1), None);
}

#[test]
fn new_target_begins_without_backups() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 0);
    tables.decide(3 * HOUR);
    let old = Arc::clone(tables.store.service(ServiceId(1)).expect("exists"));
    let revised = |labels: &[(&str, &str)]| {
        let mut new = Service { spec: spec("db", labels), ..(*old).clone() };
        revise(
            &tables.store,
            ServiceOptions::parse(&new.spec).backup.expect("valid").as_ref(),
            Some(&old),
            &mut new,
            Vec::new(),
            at(4 * HOUR),
        );
        new.backup.expect("backups")
    };
    assert_eq!(revised(&[]).items, old.backup.clone().expect("backups").items);
    assert!(revised(&[(KEEP, "7d")]).items.values().all(|item| item.attempt.is_some()));
    assert!(revised(&[(TO, "s3://other")]).items.is_empty());
    let weekly = revised(&[(BACKUP, "@weekly")]);
    assert_eq!(weekly.next.map(|next| next.at), Some(at(3 * DAY)), "a Sunday");
}

#[test]
fn clock_that_was_ahead_does_not_prevent_backups() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 365 * DAY);
    tables.decide(DAY);
    tables.decide(DAY + 3 * HOUR);
    assert_eq!(tables.nodes(), [1]);
}

#[test]
fn each_volume_and_the_output_of_a_command_have_a_name() {
    let mut tables = Tables::new();
    let mut with_slots = spec("db", &[]);
    with_slots.task.container.mounts = ["pg-{{.Task.Slot}}", "wal-{{.Node.Hostname}}", "", "nfs"]
        .map(|source| Mount { source: source.into(), target: format!("/{source}"), ..Mount::default() })
        .into();
    with_slots.task.container.mounts[3].volume_options = [("type".to_owned(), "nfs".to_owned())].into();
    tables.service(1, with_slots, 0);
    tables.service(2, spec("cache", &[(DUMP, "dump")]), 0);
    let names = |id| {
        let service = tables.store.service(ServiceId(id)).expect("exists");
        let settings = ServiceOptions::parse(&service.spec).backup.expect("valid").expect("backups");
        sources(&tables.store, service, &settings).into_keys().collect::<Vec<_>>()
    };
    assert_eq!((names(1), names(2)), (vec!["pg-1".into(), "wal-node1".into()], vec!["cache.dump".to_owned()]));
}

#[test]
fn wrong_labels_are_named() {
    let error = |spec: &ServiceSpec| ServiceOptions::parse(spec).backup.expect_err("wrong");
    for (key, value, expected) in [
        (BACKUP, "61 * * * *", "label skep.backup=61 * * * *: invalid minute 61"),
        (TO, "nas", "label skep.backup.to=nas: the value must be the absolute path"),
        (TO, "s3://", "label skep.backup.to=s3:: the value must be"),
        (TO, "", "label skep.backup has no effect without skep.backup.to"),
        (SECRET, "", "label skep.backup has no effect without skep.backup.secret"),
        (KEEP, "7x", "label skep.backup.keep=7x: invalid retention"),
    ] {
        let error = error(&spec("db", &[(key, value)]));
        assert!(error.starts_with(expected), "{error}");
    }
    let mut other = spec("db", &[]);
    other.labels.remove(BACKUP);
    assert!(error(&other).starts_with("label skep.backup.secret has no effect without skep.backup:"));
    other.labels.clear();
    assert_eq!(ServiceOptions::parse(&other).backup, Ok(None));
    let job = ServiceSpec { mode: ServiceMode::GlobalJob, ..spec("db", &[(DUMP, "pg_dump")]) };
    assert!(error(&job).contains("a job has no container for this command"));
    let mut bound = spec("db", &[]);
    bound.task.container.mounts[0].kind = MountKind::Bind;
    assert!(error(&bound).contains("no named volume"));
    bound.labels.insert(DUMP.into(), "pg_dump".into());
    bound.labels.insert(ZONE.into(), "Europe/Berlin".into());
    assert_eq!(
        ServiceOptions::parse(&bound).backup.map(|s| s.and_then(|s| s.zone().map(str::to_owned))),
        Ok(Some("Europe/Berlin".into()))
    );
}

#[test]
fn tasks_with_equal_names_of_volumes_need_one_node() {
    let read = |change: &dyn Fn(&mut ServiceSpec)| {
        let mut spec = spec("db", &[]);
        change(&mut spec);
        ServiceOptions::parse(&spec).backup.map(drop)
    };
    let two = ServiceMode::Replicated { replicas: 2 };
    let rejected =
        "label skep.backup: tasks on several nodes have their own files in db-data: call the volume db-data-{{.Task.Slot}}";
    let changes: [&dyn Fn(&mut ServiceSpec); 3] =
        [&|spec| spec.mode = ServiceMode::Replicated { replicas: 2 }, &|spec| spec.mode = ServiceMode::Global, &|spec| {
            drop(spec.labels.insert(SCALE_MAX.into(), "3".into()))
        }];
    for change in changes {
        assert!(read(change).is_err_and(|e| e.starts_with(rejected)));
    }
    let pinned = |spec: &mut ServiceSpec| {
        spec.mode = two.clone();
        spec.task.placement.constraints = vec!["node.hostname == node1".into()];
    };
    let named = |spec: &mut ServiceSpec| {
        spec.mode = two.clone();
        spec.task.container.mounts[0].source = "db-{{.Task.Slot}}".into();
    };
    assert_eq!((read(&pinned), read(&named)), (Ok(()), Ok(())));
    assert_eq!(read(&|spec| drop(spec.labels.insert(SCALE_MAX.into(), "1".into()))), Ok(()), "it only sleeps");
}

#[test]
fn damage_that_a_check_finds_in_the_last_backup_is_stored() {
    let mut service = Service::new(ServiceId(1), spec("db", &[]), at(0));
    revise(
        &Store::default(),
        ServiceOptions::parse(&service.spec).backup.expect("valid").as_ref(),
        None,
        &mut service,
        Vec::new(),
        at(0),
    );
    let last = Some(LastBackup { at: at(DAY), node: NodeId(1), size: 1, sent: 1 });
    let item = BackupItem { last, unchanged: Some(1), ..BackupItem::default() };
    service.backup.as_mut().expect("scheduled").items.insert("db-data".into(), item);
    let backup = |time, damage: &str| BackupInfo {
        volume: "db-data".into(),
        time: at(time),
        damage: damage.into(),
        ..BackupInfo::default()
    };
    let check = |found: &[BackupInfo]| Some(after_check(&service, "db-data", found)?.backup?.items["db-data"].clone());
    assert_eq!(check(&[backup(HOUR, "a pack is missing"), backup(DAY, "")]), None);
    let lost = after_check(&service, "db-data", &[backup(HOUR, "")]).expect("changed");
    let alert = problem(&Store::default(), &lost).expect("a problem").1;
    assert!(alert.starts_with("the last backup of db-data cannot be restored: a check has not found it"), "{alert}");
    assert_eq!(problem(&Store::default(), &after_check(&lost, "db-data", &[backup(DAY, "")]).expect("changed")), None);
    let item = check(&[backup(HOUR, ""), backup(DAY, "a pack is missing")]).expect("changed");
    assert!(item.unchanged.is_none() && item.warning.is_some_and(|text| text.contains("damaged")));
    let checked = with_check(&service, "db-data", &[backup(HOUR, "a pack is missing"), backup(DAY, "")], at(2 * DAY));
    let stored = checked.and_then(|service| service.backup?.items["db-data"].check);
    assert_eq!(stored, Some(BackupCheck { at: at(2 * DAY), backups: 2, damaged: 1 }));
    assert_eq!(with_check(&service, "db-data", &[], at(2 * DAY)), None);
}

#[test]
fn requested_backup_is_not_one_that_began_earlier() {
    let mut tables = Tables::new();
    tables.service(1, with_volumes(spec("db", &[]), &["archive", "db-data"]), 0);
    tables.decide(3 * HOUR);
    let mark = tables.waiting(None, 3 * HOUR + 1);
    assert_eq!(tables.waiting(Some(mark), 3 * HOUR + 2), mark);
    tables.complete(3 * HOUR + 3);
    // The next leader has a slower clock.
    let now = 3 * HOUR - MINUTE;
    let mark = tables.waiting(Some(mark), now);
    tables.decide(now);
    assert_eq!(tables.waiting(Some(mark), now), mark);
    tables.complete(now + 1);
    let last = LastBackup { at: at(now), node: NodeId(1), size: 10, sent: 1 };
    assert_eq!(
        tables.request(Some(mark), now + 1),
        Ok(Requested::Complete(vec![("archive".into(), last), ("db-data".into(), last)]))
    );
}

#[test]
fn requested_backup_reports_its_own_failure_and_a_lost_node() {
    let mut tables = Tables::new();
    tables.service(1, spec("db", &[]), 0);
    for (now, error) in [(1, "full"), (2, "still full")] {
        let mark = tables.waiting(None, now);
        assert_eq!(tables.waiting(Some(mark), now), mark);
        tables.decide(now);
        tables.end(now, &BackupResult::Failed(error.into()));
        assert_eq!(tables.request(Some(mark), now), Err(error.to_owned()));
    }
    let mark = tables.waiting(None, 3);
    let node = Node { state: NodeState::Down, ..Node::clone(tables.store.node(NodeId(1)).expect("exists")) };
    tables.write(vec![Op::PutNode(Box::new(node))]);
    for mark in [None, Some(mark)] {
        assert_eq!(tables.request(mark, 4), Err("its node node1 is down: see skep why db".to_owned()));
    }
}
