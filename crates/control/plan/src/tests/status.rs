//! Tests that the status of data is never better than the truth.

use skep_options::backup::{BACKUP, SECRET, TO};
use skep_options::protect;
use skep_options::standby::COPIES;
use skep_types::backup::{BackupItem, BackupSchedule, LastBackup};
use skep_types::standby::StandbyStep;

use super::*;
use crate::backups::{after_failed_check, note_in_records};
use crate::standby::StandbyReports;
use crate::status::{Gaps, Reason, Verdict, VolumeStatus, status};

fn mount(kind: MountKind, source: &str, target: &str) -> Mount {
    Mount { kind, source: source.into(), target: target.into(), ..Mount::default() }
}

fn labels(all: &[(&str, &str)]) -> skep_types::spec::Labels {
    all.iter().map(|(label, value)| ((*label).to_owned(), (*value).to_owned())).collect()
}

impl Testbed {
    /// A database on host1 with one backup in a target.
    fn backed_up(nodes: u128, to: &str) -> Self {
        let mut w = Self::new(1);
        w.service(1, |spec| {
            spec.task.container.mounts = vec![mount(MountKind::Volume, "pg", "/data")];
            spec.labels = labels(&[(BACKUP, "@daily"), (TO, to), (SECRET, "key")]);
        });
        w.settle();
        (2..=nodes).for_each(|id| w.node(id, |_| {}));
        let last = Some(LastBackup { at: w.now, node: NodeId(1), size: 1, sent: 1 });
        let item = BackupItem { last, overdue_at: Some(Time(1000 * SECOND)), ..BackupItem::default() };
        let state = BackupSchedule { items: [("pg".to_owned(), item)].into(), ..BackupSchedule::default() };
        w.store_service(|service| service.backup = Some(Box::new(state)));
        w
    }

    fn store_service(&mut self, change: impl FnOnce(&mut Service)) {
        let mut service = Service::clone(self.store.service(S).unwrap());
        change(&mut service);
        self.write(vec![Op::PutService(Box::new(service))]);
    }

    fn volume_status(&self) -> VolumeStatus {
        status(&self.store, self.now).volumes.remove(0)
    }

    fn judgement(&self) -> (Verdict, Vec<Reason>) {
        let volume = self.volume_status();
        (volume.verdict(), volume.problems.iter().map(|problem| problem.reason).collect())
    }
}

#[test]
fn backups_on_the_holder_are_not_safe() {
    let of = |to| Testbed::backed_up(2, to).judgement();
    assert_eq!([of("s3://b"), of("node:host2")], [(Verdict::Safe, vec![]), (Verdict::Safe, vec![])]);
    assert_eq!(of("node:host1"), (Verdict::Failed, vec![Reason::BackupOnHolder]));
    let keeper = |to| Testbed::backed_up(2, to).volume_status().backup.unwrap().keeper;
    assert_eq!(["node:host2", "s3://b"].map(keeper), [Some(NodeId(2)), None]);
    assert_eq!(of("/backups"), (Verdict::AtRisk, vec![Reason::BackupUnconfirmed]));
}

#[test]
fn directory_of_the_swarm_is_safe_only_if_another_node_has_it() {
    for (nodes, since, expected) in [(1, "9", Verdict::AtRisk), (2, "9", Verdict::Safe), (2, "0", Verdict::AtRisk)] {
        let mut w = Testbed::backed_up(nodes, "/backups");
        let mut cluster = Cluster::clone(w.store.cluster().unwrap());
        cluster.spec.labels = labels(&[(protect::TO, "/backups"), (protect::SECRET, "key"), (protect::SINCE, since)]);
        w.write(vec![Op::PutCluster(Box::new(cluster))]);
        assert_eq!(w.judgement().0, expected, "{nodes} nodes, named at {since}");
    }
}

#[test]
fn missing_and_old_backups_are_not_safe() {
    let mut w = Testbed::backed_up(1, "s3://b");
    w.now = Time(1000 * SECOND);
    assert_eq!(w.judgement(), (Verdict::Failed, vec![Reason::BackupOverdue]));
    w.now = Time(SECOND);
    w.store_service(|service| *service = after_failed_check(service, "pg", "the target has no backups").unwrap());
    assert_eq!(w.judgement(), (Verdict::Failed, vec![Reason::BackupUnusable]));
    w.store_service(|service| service.backup = Some(Box::default()));
    assert_eq!(w.judgement(), (Verdict::AtRisk, vec![Reason::FirstBackup]));
    w.store_service(|service| service.backup = None);
    w.node(1, |node| node.state = NodeState::Down);
    assert_eq!(w.judgement(), (Verdict::Lost, vec![Reason::HolderAway, Reason::NoBackup]));
}

#[test]
fn volume_of_a_removed_service_shows_its_backups() {
    let mut w = Testbed::backed_up(1, "s3://b");
    let writes = note_in_records(&w.store, w.store.service(S).unwrap()).into_writes();
    w.write(writes.into_iter().map(|(.., op)| op).chain([Op::DeleteService(S)]).collect());
    let backup = w.volume_status().backup.unwrap();
    assert_eq!((backup.to.as_str(), backup.is_scheduled, backup.item.last.is_some()), ("s3://b", false, true));
    assert_eq!(w.judgement(), (Verdict::Unneeded, vec![]));
}

#[test]
fn standby_counts_only_if_it_would_take_over() {
    let mut w = Testbed::backed_up(2, "s3://b");
    w.store_service(|service| {
        service.spec.labels.insert(COPIES.into(), "2".into());
    });
    assert_eq!(w.judgement(), (Verdict::AtRisk, vec![Reason::NoStandby]));
    assert!(status(&w.store, w.now).services[&S].slots[0].is_exposed());
    w.node(2, |node| node.addr = Some([10, 9, 0, 2].into()));
    w.reconcile_sets(&StandbyReports::new());
    assert_eq!(w.judgement(), (Verdict::AtRisk, vec![Reason::StandbyOutdated]));
    w.edit_sets(|set| set.standby.as_mut().unwrap().step = StandbyStep::Current);
    assert_eq!(w.judgement(), (Verdict::Safe, vec![]));
    w.node(2, |node| node.spec.availability = Availability::Drain);
    assert_eq!(w.judgement(), (Verdict::AtRisk, vec![Reason::StandbyClosed]));
    assert!(status(&w.store, w.now).services[&S].slots[0].is_exposed());
    w.node(2, |node| (node.spec.availability, node.state) = (Availability::Active, NodeState::Down));
    assert_eq!(w.judgement(), (Verdict::AtRisk, vec![Reason::StandbyBlocked]));
}

#[test]
fn data_outside_of_recorded_volumes_count() {
    let mut w = Testbed::new(1);
    w.service(2, |spec| {
        spec.task.container.mounts = vec![
            mount(MountKind::Volume, "", "/var/lib/pg"),
            mount(MountKind::Bind, "/srv/up", "/up"),
            mount(MountKind::Bind, "/var/run/docker.sock", "/socket"),
            mount(MountKind::Volume, "each", "/each"),
            mount(MountKind::Volume, "pg{{.Task.Slot}}", "/pg"),
        ];
    });
    let found = status(&w.store, w.now).services.remove(&S).unwrap().unrecorded;
    assert_eq!(
        Vec::from_iter(found.iter().map(|problem| (problem.object.as_str(), problem.reason))),
        [("/var/lib/pg", Reason::AnonymousVolume), ("/srv/up", Reason::BindMount), ("each", Reason::VolumePerNode)]
    );
}

#[test]
fn writable_mounts_outside_of_the_backups_are_named() {
    let with = |kind, mount| Mount { volume_options: labels(&[("type", kind), ("device", "x")]), ..mount };
    let mut spec = ServiceSpec { labels: labels(&[(BACKUP, "@daily")]), ..ServiceSpec::default() };
    spec.task.container.mounts = vec![
        mount(MountKind::Volume, "pg", "/pg"),
        mount(MountKind::Bind, "/srv/uploads", "/uploads"),
        Mount { read_only: true, ..mount(MountKind::Bind, "/etc/app", "/config") },
        mount(MountKind::Bind, "/var/run/docker.sock", "/socket"),
        mount(MountKind::Volume, "", "/anonymous"),
        with("nfs", mount(MountKind::Volume, "nas", "/nas")),
        with("tmpfs", mount(MountKind::Volume, "memory", "/memory")),
        mount(MountKind::Tmpfs, "", "/tmp"),
    ];
    let mut service = Service { backup: Some(Box::default()), ..Service::new(S, spec, Time(1)) };
    let gaps = Gaps::of(&service);
    let targets: Vec<&str> = gaps.not_backed_up.iter().filter_map(|text| text.split(' ').next()).collect();
    assert_eq!((targets, gaps.awaits_first.as_deref()), (vec!["/uploads", "/anonymous", "/nas"], Some("pg")));
    assert!(gaps.not_backed_up[0].starts_with("/uploads is a bind mount of /srv/uploads"));
    let given = skep_types::protection::SwarmProtection { labels: labels(&[(TO, "/nas")]), ..Default::default() };
    assert_eq!(Gaps::of(&Service { protection: Some(Box::new(given)), ..service.clone() }).awaits_first, None);
    service.backup.as_mut().unwrap().items.insert("pg".into(), BackupItem::default());
    assert_eq!(Gaps::of(&service).awaits_first, None);
    service.spec.labels.insert(skep_options::backup::DUMP.into(), "pg_dump".into());
    assert_eq!(Gaps::of(&service).not_backed_up, [""; 0]);
}

#[test]
fn failed_backup_is_a_fault_unless_its_dump_needs_a_stopped_service() {
    let mut w = Testbed::backed_up(1, "s3://b");
    let has_failed = |w: &Testbed| status(&w.store, w.now).services[&S].has_failed();
    assert!(!has_failed(&w));
    let failure = Some(skep_types::backup::BackupFailure { at: w.now, text: "full".into() });
    w.store_service(|service| service.backup.as_mut().unwrap().items.get_mut("pg").unwrap().failure = failure);
    assert!(has_failed(&w));
    w.store_service(|service| service.spec.mode = ServiceMode::Replicated { replicas: 0 });
    assert!(has_failed(&w));
    w.store_service(|service| service.spec.labels.extend(labels(&[(skep_options::backup::DUMP, "pg_dump")])));
    assert!(!has_failed(&w));
}

#[test]
fn only_running_services_lack_a_standby_that_no_other_user_of_their_volume_has() {
    let mut w = Testbed::new(2);
    (1..=2).for_each(|id| w.node(id, |node| node.addr = Some([10, 9, 0, id as u8].into())));
    let all = [("db", "pg", "2", 1), ("dump", "pg", "2", 1), ("cache", "c", "1", 1), ("off", "o", "2", 0)];
    for (id, (name, volume, copies, replicas)) in (S.0..).zip(all) {
        let mut spec = ServiceSpec { name: name.into(), mode: ServiceMode::Replicated { replicas }, ..empty_spec() };
        (spec.labels, spec.task.resources.reserve_memory) = (labels(&[(COPIES, copies)]), 2 << 20);
        spec.task.container.mounts = vec![mount(MountKind::Volume, volume, "/data")];
        w.service_of(ServiceId(id), spec);
        w.settle();
    }
    let exposed = |w: &Testbed| -> Vec<String> {
        let services = status(&w.store, w.now).services.into_values();
        services.filter(|one| one.slots.iter().any(|slot| slot.is_exposed())).map(|one| one.name).collect()
    };
    assert_eq!(exposed(&w), ["db", "dump"]);
    w.reconcile_sets(&StandbyReports::new());
    assert_eq!(exposed(&w), [""; 0]);
    let keeper = w.standbys()[0].node;
    w.node(keeper.0, |node| node.description.memory = 1 << 20);
    assert_eq!(exposed(&w), ["db", "dump"]);
    let found = status(&w.store, w.now);
    assert!(found.services[&S].slots[0].problem(Reason::StandbyUnfit).unwrap().text.contains("needs 2"));
    w.edit_sets(|set| set.standby.as_mut().unwrap().late = Some(Duration::from_secs(150)));
    assert!(!found.services[&S].has_failed() && status(&w.store, w.now).services[&S].has_failed());
}
