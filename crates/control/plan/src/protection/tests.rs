//! The protection of services under any writes to them.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use proptest::prelude::*;
use skep_options::backup::{BACKUP, DUMP, SECRET, TO};
use skep_options::protect;
use skep_options::standby::is_wanted;
use skep_state::{Op, Transaction, VolumeChanges};
use skep_types::backup::BackupItem;
use skep_types::object::{Cluster, Node, NodeState};
use skep_types::spec::{Availability, Mount, PortConfig, Protocol, PublishMode, Role, ServiceMode};
use skep_types::stamp::{ClaimedFiles, Stamp, VolumeClaim};
use skep_types::volume_record::VolumeRecord;
use skep_types::{NodeId, OriginId, ServiceId};

use super::*;

const VOLUMES: [&str; 3] = ["one", "two", "three"];
const NOW: Time = Time(1);

fn labels(pairs: &[(&str, &str)]) -> Labels {
    pairs.iter().map(|(label, value)| ((*label).to_owned(), (*value).to_owned())).collect()
}

fn spec(id: u128, volumes: &[&str], own: &[(&str, &str)]) -> ServiceSpec {
    let mode = ServiceMode::Replicated { replicas: 1 };
    let mut spec = ServiceSpec { name: format!("s{id}"), labels: labels(own), mode, ..ServiceSpec::default() };
    spec.task.container.mounts = volumes.iter().map(|name| Mount { source: (*name).to_owned(), ..Mount::default() }).collect();
    spec
}

/// A swarm whose only node holds [`VOLUMES`].
struct Swarm(Store);

impl Swarm {
    fn new(to: Option<&str>) -> Self {
        let mut swarm = Self(Store::default());
        swarm.set_release(skep_types::object::OBJECT_FORMAT);
        let mut changes = VolumeChanges::new(&swarm.0);
        for name in VOLUMES {
            let claim = VolumeClaim {
                name: name.to_owned(),
                generation: 1,
                files: ClaimedFiles::Stamped(Stamp { origin: OriginId(1), generation: 1 }),
            };
            changes.put(VolumeRecord::new(claim, NodeId(1), NOW));
        }
        changes.into_writes().into_iter().for_each(|(_, _, op)| swarm.write(op));
        swarm.protect(to);
        swarm
    }

    fn write(&mut self, op: Op) {
        self.0.apply(self.0.applied() + 1, &Transaction::new(NOW, vec![], vec![op])).unwrap();
    }

    fn set_release(&mut self, form: u32) {
        let new = || Node::new(NodeId(1), Role::Manager, Availability::Active);
        let mut node = self.0.node(NodeId(1)).map_or_else(new, |node| Node::clone(node));
        (node.state, node.description.form) = (NodeState::Ready, form);
        self.write(Op::PutNode(Box::new(node)));
        self.settle();
    }

    fn protect(&mut self, to: Option<&str>) {
        let mut cluster: Cluster = crate::tests::cluster();
        cluster.spec.labels = to.map(|to| labels(&[(protect::TO, to), (protect::SECRET, "key")])).unwrap_or_default();
        self.write(Op::PutCluster(Box::new(cluster)));
        self.settle();
    }

    /// Stores a spec without any care for its protection, and lets the leader work.
    fn put(&mut self, id: u128, spec: ServiceSpec) -> Service {
        let old = self.0.service(ServiceId(id)).map(|old| Service::clone(old));
        let service = Service { spec: spec.clone(), ..old.unwrap_or_else(|| Service::new(ServiceId(id), spec, NOW)) };
        self.write(Op::PutService(Box::new(service)));
        self.settle();
        self.get(id)
    }

    fn get(&self, id: u128) -> Service {
        Service::clone(self.0.service(ServiceId(id)).unwrap())
    }

    /// Reconciles all services. No step may take the schedule from a volume that has one afterwards.
    fn settle(&mut self) {
        let mut seen = vec![self.saved()];
        while let Some(next) = { self.0.services().find_map(|service| reconcile(&self.0, service, NOW)) } {
            self.write(Op::PutService(Box::new(next)));
            seen.push(self.saved());
            assert!(seen.len() < 20, "the decisions do not end");
        }
        let kept = &seen[0] & &self.saved();
        assert!(seen.iter().all(|saved| kept.is_subset(saved)), "{seen:?}");
    }

    /// Returns the names in all schedules.
    fn saved(&self) -> BTreeSet<String> {
        let scheduled = self.0.services().filter(|service| service.backup.is_some());
        let all =
            scheduled.filter_map(|service| Some(backups::sources(&self.0, service, self.0.options(service.id).backup()?)));
        all.flat_map(|sources| sources.into_keys()).collect()
    }

    fn makers(&self) -> Vec<u128> {
        self.0.services().filter(|service| service.backup.is_some()).map(|service| service.id.0).collect()
    }
}

const OWN: [&[(&str, &str)]; 6] = [&[], &[], &[(BACKUP, "@hourly")], &[(BACKUP, "off")], &[(DUMP, "dump")], &[(COPIES, "1")]];

proptest! {
    #[test]
    fn volume_keeps_what_any_of_its_services_has_not_declined(
        writes in prop::collection::vec((1..=4u128, prop::sample::subsequence(&VOLUMES[..], 0..=2), 0..OWN.len()), 1..12),
    ) {
        let mut swarm = Swarm::new(Some("/nas"));
        for (id, volumes, own) in writes {
            if volumes.is_empty() {
                swarm.write(Op::DeleteService(ServiceId(id)));
                swarm.settle();
            } else {
                swarm.put(id, spec(id, &volumes, OWN[own]));
            }
            for name in VOLUMES {
                let users = crate::volume::users(&swarm.0, name);
                let any = |test: &dyn Fn(&Labels) -> bool| users.iter().any(|user| test(&user.service.spec.labels));
                let is_saved = swarm.saved().contains(name);
                prop_assert!(is_saved || !any(&|own| !backup::is_off(own) && !own.contains_key(DUMP)), "{name} has no backups");
                prop_assert!(!is_saved || any(&|own| !backup::is_off(own)), "{name} has backups");
                prop_assert_eq!(users.iter().any(|user| is_wanted(&user.service)), any(&|own| !own.contains_key(COPIES)));
            }
        }
    }
}

#[test]
fn settings_fill_in_what_labels_leave_open_and_stay_out_of_the_spec() {
    let mut swarm = Swarm::new(Some("/nas"));
    let cases: [(&[(&str, &str)], &str); 4] = [
        (&[], "skep.backup skep.backup.keep skep.backup.secret skep.backup.to skep.volume.copies"),
        (&[(TO, "/own")], "skep.backup skep.backup.secret skep.volume.copies"),
        (&[(BACKUP, "off"), (COPIES, "1")], ""),
        (&[(EXPIRES, "2030-01-01T00:00:00Z")], ""),
    ];
    for (own, expected) in cases {
        let service = swarm.put(1, spec(1, &["one"], own));
        let given = service.protection.map(|given| Vec::from_iter(given.labels.into_keys()).join(" "));
        assert_eq!((given.unwrap_or_default().as_str(), service.spec.labels), (expected, labels(own)));
    }
}

#[test]
fn one_service_backs_up_shared_volumes_and_passes_on_what_it_knows() {
    let mut swarm = Swarm::new(Some("/nas"));
    let mut first = swarm.put(2, spec(2, &["one", "two"], &[]));
    swarm.put(3, spec(3, &["two"], &[]));
    assert_eq!(swarm.makers(), [2]);
    let damaged = BackupItem { has_failed_check: true, ..BackupItem::default() };
    first.backup.as_mut().unwrap().items.insert("two".to_owned(), damaged);
    swarm.write(Op::PutService(Box::new(first)));
    let next = swarm.put(1, spec(1, &["one"], &[]));
    assert_eq!(swarm.makers(), [1]);
    assert!(next.backup.unwrap().items["two"].has_failed_check);
}

#[test]
fn weaker_backups_of_one_service_leave_those_of_the_others() {
    let cases = [
        ((BACKUP, "@hourly"), vec![1]),
        ((TO, "/own"), vec![1]),
        ((BACKUP, "@weekly"), vec![1, 2]),
        ((BACKUP, "0 3 * * 1-5"), vec![1, 2]),
        ((backup::KEEP, "1d"), vec![1, 2]),
    ];
    for (own, makers) in cases {
        let mut swarm = Swarm::new(Some("/nas"));
        swarm.put(1, spec(1, &["one"], &[own]));
        swarm.put(2, spec(2, &["one"], &[]));
        assert_eq!(swarm.makers(), makers, "{own:?}");
    }
}

#[test]
fn volume_is_left_out_by_its_own_label() {
    let mut swarm = Swarm::new(Some("/nas"));
    let mut cached = spec(1, &["one", "two"], &[]);
    cached.task.container.mounts[1].volume_labels = labels(&[(BACKUP, "off")]);
    swarm.put(1, cached.clone());
    swarm.put(2, spec(2, &["two"], &[]));
    assert_eq!(Vec::from_iter(swarm.saved()), ["one"]);
    let ties = crate::volume::tied(&swarm.0, ["one".to_owned()]);
    let stays = |to| crate::moving::restore::left_behind(&swarm.0, &ties, (NodeId(1), NodeId(to)));
    assert!(stays(1).is_none() && stays(2).is_some_and(|reason| reason.starts_with("two has no backups")));
    cached.task.container.mounts.remove(0);
    assert_eq!(swarm.put(1, cached).protection.unwrap().no_backups, None);
}

#[test]
fn job_has_backups_unless_a_service_decides_about_its_volume() {
    let mut swarm = Swarm::new(Some("/nas"));
    let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    swarm.put(1, ServiceSpec { mode, ..spec(1, &["one"], &[]) });
    assert_eq!(Vec::from_iter(swarm.saved()), ["one"]);
    swarm.put(2, spec(2, &["one"], &[]));
    assert_eq!(swarm.makers(), [2]);
    swarm.put(2, spec(2, &["one"], &[(BACKUP, "off")]));
    assert!(swarm.saved().is_empty());
}

#[test]
fn each_lack_names_its_cause() {
    let loopback = PortConfig {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published: 3000,
        mode: PublishMode::Host,
        host_ip: Some([127, 0, 0, 1].into()),
    };
    let mut specs = [(); 4].map(|()| spec(1, &["one"], &[]));
    specs[0].endpoint.ports.push(loopback);
    specs[1].task.container.mounts.push(Mount { kind: MountKind::Bind, source: "/srv/conf".to_owned(), ..Mount::default() });
    specs[2].task.placement.constraints.push("node.hostname==a".to_owned());
    specs[3].mode = ServiceMode::Replicated { replicas: 2 };
    let causes = ["the port 127.0.0.1:3000", "/srv/conf", "node.hostname==a", "their own files in one"];
    for (spec, cause) in specs.into_iter().zip(causes) {
        let has_many = spec.mode.replicas() > 1;
        let given = Swarm::new(Some("/nas")).put(1, spec).protection.unwrap();
        let text = if has_many { &given.no_standby } else { &given.tie };
        assert!(text.as_ref().is_some_and(|text| text.contains(cause)), "{given:?}");
        assert_eq!(given.labels.contains_key(COPIES), !has_many);
        assert_eq!((given.no_backups.is_some(), given.labels.contains_key(BACKUP)), (has_many, !has_many));
    }
}

#[test]
fn only_requested_backups_outlast_the_settings() {
    let mut swarm = Swarm::new(Some("/nas"));
    swarm.put(1, spec(1, &["one"], &[]));
    swarm.put(2, spec(2, &["two"], &[(BACKUP, "@hourly")]));
    swarm.protect(Some("/new"));
    assert_eq!([1, 2].map(|id| swarm.0.options(ServiceId(id)).backup().unwrap().to.clone()), ["/new", "/new"]);
    swarm.protect(None);
    assert_eq!((swarm.makers(), swarm.get(1).protection), (vec![2], None));
    let kept = swarm.put(2, spec(2, &["two"], &[(BACKUP, "@daily")]));
    assert_eq!((kept.label(TO), kept.label(SECRET), is_wanted(&kept)), (Some("/new"), Some("key"), false));
}

#[test]
fn labels_of_the_previous_release_stay_as_long_as_one_of_its_managers() {
    let mut swarm = Swarm::new(Some("/nas"));
    swarm.set_release(PREVIOUS.objects);
    let mut old = spec(1, &["one"], &[]);
    // A user has changed the times with `service update`.
    migrations::add(&mut old.labels, &labels(&[(BACKUP, "@hourly"), (TO, "/nas"), (SECRET, "key"), (COPIES, "2")]));
    swarm.put(1, old);
    swarm.put(2, spec(2, &["two"], &[]));
    swarm.protect(Some("/new"));
    for id in [1, 2] {
        let read_by_it = ServiceOptions::parse(&swarm.get(id).spec);
        assert!(read_by_it.standby().is_some() && read_by_it.backup().unwrap().to == "/new");
    }
    let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    assert_eq!(swarm.put(3, ServiceSpec { mode, ..spec(3, &["three"], &[]) }).spec.labels, Labels::new());
    let before = swarm.get(1).backup;
    swarm.set_release(skep_types::object::OBJECT_FORMAT);
    assert_eq!([1, 2].map(|id| swarm.get(id).spec.labels), [labels(&[(BACKUP, "@hourly")]), Labels::new()]);
    assert_eq!(swarm.get(1).backup, before);
}
