//! Backups of generated swarms, and their way onto other nodes.

#![allow(clippy::unwrap_used)]

use proptest::prelude::*;
use skep_options::{backup, migrations, protect};
use skep_state::{Op, Transaction};
use skep_types::deploy::StepDependency;
use skep_types::history::STACK_LABEL;
use skep_types::object::{Node, NodeState, Service};
use skep_types::recovery::{Difference, RecoveredObject, RecoveryPlan, RecoveryRequest, RecoveryStep, SwarmBackup};
use skep_types::spec::{Mount, Placement, Role, ServiceMode, ServiceSpec};
use skep_types::stack::StoredStack;
use skep_types::stamp::{NodeVolume, Stamp, VolumeFiles};
use skep_types::stored_backup::StoredBackup;
use skep_types::{ClusterId, NodeId, ServiceId};

use super::*;
use crate::constraint::fits_all;
use crate::volume::record_at;

const OLD: OriginId = OriginId(7 << 64);
const FILES: OriginId = OriginId(9 << 64);

fn commit(store: &mut Store, transaction: &Transaction) {
    store.apply(store.applied() + 1, transaction).unwrap();
}

fn put(store: &mut Store, op: Op) {
    commit(store, &Transaction::new(Time(1), vec![], vec![op]));
}

fn edit(store: &mut Store, id: NodeId, change: impl FnOnce(&mut Node)) {
    let mut node = Node::clone(store.node(id).unwrap());
    change(&mut node);
    put(store, Op::PutNode(Box::new(node)));
}

/// Returns a protected swarm with a manager and workers, whose IDs begin with `first`.
fn swarm(first: u128, nodes: u128) -> Store {
    let mut store = Store::default();
    let mut cluster = crate::tests::cluster();
    cluster.id = ClusterId(first << 64);
    cluster.spec.labels =
        [(protect::TO, "/nas"), (protect::SECRET, "key")].map(|(key, value)| (key.into(), value.into())).into();
    put(&mut store, Op::PutCluster(Box::new(cluster)));
    for id in first..first + nodes {
        let mut node = Node::new(
            NodeId(id),
            if id == first { Role::Manager } else { Role::Worker },
            skep_types::spec::Availability::Active,
        );
        node.state = NodeState::Ready;
        node.description.hostname = format!("host{id}");
        node.description.volumes = Some(Default::default());
        put(&mut store, Op::PutNode(Box::new(node)));
    }
    store
}

fn give_files(store: &mut Store, node: NodeId, name: &str, origin: OriginId) {
    let files = Some(VolumeFiles { stamp: Stamp { origin, generation: 0 }, installed: None });
    let volume = NodeVolume { files, ..NodeVolume::default() };
    edit(store, node, |node| node.description.volumes.get_or_insert_default().by_name.extend([(name.into(), volume)]));
}

fn create(store: &mut Store, spec: ServiceSpec) {
    let id = ServiceId(u128::from(store.applied()));
    put(store, Op::PutService(Box::new(Service::new(id, spec, Time(1)))));
}

/// Adds a service of the stack `shop`, with a volume of its own name on a node.
fn add(store: &mut Store, name: &str, holder: Option<NodeId>, constraints: Vec<String>) {
    let mut spec = ServiceSpec { name: name.into(), mode: ServiceMode::Replicated { replicas: 1 }, ..ServiceSpec::default() };
    spec.labels.insert(STACK_LABEL.into(), "shop".into());
    spec.task.placement.constraints = constraints;
    if let Some(holder) = holder {
        spec.task.container.mounts.push(Mount { source: name.into(), target: "/d".into(), ..Mount::default() });
        let given = [(backup::BACKUP, protect::TIMES), (backup::TO, "/nas"), (backup::SECRET, "key")];
        migrations::add(&mut spec.labels, &given.map(|(label, value)| (label.into(), value.into())).into());
        give_files(store, holder, name, FILES);
        let record = record_at(store, name, holder, Time(1));
        edit(store, holder, |node| drop(node.volumes.insert(name.into(), record)));
    }
    create(store, spec);
}

fn planned(store: &Store, saved: &SwarmBackup, replaces: bool) -> Result<RecoveryPlan, String> {
    let request = RecoveryRequest {
        target: "/nas".into(),
        access: Default::default(),
        stacks_key: Default::default(),
        origin: None,
        volume_origins: [].into(),
        until: None,
        stacks: [].into(),
        replaces,
        step: RecoveryStep::Plan,
    };
    plan(store, saved, StoredBackup { origin: OLD, ..StoredBackup::default() }, &request, NodeId(20))
}

fn store_object(store: &mut Store, object: &RecoveredObject) {
    let transaction = write(store, object, Time(1), |_| Err(())).unwrap();
    commit(store, &transaction);
}

fn replacement(stacks: &[&str]) -> RecoveredObject {
    RecoveredObject::Replacement {
        origin: OLD,
        webhook: None,
        zone: None,
        keys: Vec::new(),
        stacks: stacks.iter().map(|name| (*name).to_owned()).collect(),
    }
}

proptest! {
    #[test]
    fn each_service_can_run_with_its_files_and_a_repetition_changes_nothing(
        services in prop::collection::vec((7..10_u128, any::<bool>(), 0..6_usize), 1..8),
        nodes in 1..5_u128,
    ) {
        let mut old = swarm(7, 3);
        (7..10).for_each(|id| edit(&mut old, NodeId(id), |node| drop(node.spec.labels.insert("zone".into(), id.to_string()))));
        for (number, (node, has_volume, constraint)) in services.iter().enumerate() {
            let role = if *node == 7 { "manager" } else { "worker" };
            let all = [Placement::tie_to(NodeId(*node)), format!("node.hostname == host{node}"), format!("node.labels.zone=={node}"), format!("node.role=={role}")];
            add(&mut old, &format!("s{number}"), has_volume.then_some(NodeId(*node)), all.get(*constraint).cloned().into_iter().collect());
        }
        let saved = save(&old);
        let mut new = swarm(20, nodes);
        let first = planned(&new, &saved, true).unwrap();
        first.objects.iter().for_each(|object| store_object(&mut new, object));
        prop_assert!(is_rehearsal(&new));
        prop_assert_eq!(first.volumes.len(), services.iter().filter(|service| service.1).count());
        for (name, volume) in &first.volumes {
            // An interruption does not change the nodes of the other volumes.
            prop_assert_eq!(planned(&new, &saved, true).unwrap().volumes[name].node, volume.node);
            give_files(&mut new, volume.node, name, FILES.branch(skep_types::MoveId(1)));
        }
        for service in planned(&new, &saved, true).unwrap().stacks.remove("shop").unwrap() {
            let holder = first.volumes.get(&service.spec.name).map(|volume| volume.node);
            let suits = |node: &Node| fits_all(&service.spec.task.placement.constraints, node) && holder.is_none_or(|id| id == node.id);
            prop_assert!(new.nodes().any(|node| suits(node)), "{:?}", service.spec.task.placement);
            create(&mut new, service.spec);
        }
        let again = planned(&new, &saved, true).unwrap();
        prop_assert!(again.volumes.is_empty() && again.stacks["shop"].is_empty() && again.differences.is_empty());
        prop_assert!(nodes < 3 || first.differences.is_empty(), "{:?}", first.differences);
        store_object(&mut new, &replacement(&["shop"]));
        prop_assert!(!is_rehearsal(&new) && origin(&new).is_related(OLD) && origin(&new) != OLD);
    }
}

#[test]
fn other_files_are_never_taken_for_the_backup() {
    let mut old = swarm(7, 1);
    add(&mut old, "db", Some(NodeId(7)), Vec::new());
    let saved = save(&old);
    assert!(planned(&old, &saved, false).unwrap_err().starts_with("a rehearsal would stop the backups"));
    let mut new = swarm(20, 1);
    give_files(&mut new, NodeId(20), "db", OriginId(1));
    assert_eq!(planned(&new, &saved, true).unwrap().differences, [("db".to_owned(), Difference::OtherFiles("host20".into()))]);
    let record = record_at(&new, "db", NodeId(20), Time(1));
    edit(&mut new, NodeId(20), |node| drop(node.volumes.insert("db".into(), record)));
    create(&mut new, old.service_by_name("db").unwrap().spec.clone());
    assert!(planned(&new, &saved, true).unwrap_err().starts_with("services use other files under the name db"));
    // The target has no backup of it, so the recovery has started it empty.
    store_object(&mut new, &RecoveredObject::Rehearsal { origin: OLD, is_trial: false });
    assert!(planned(&new, &saved, true).is_ok());
}

#[test]
fn empty_volume_without_a_saved_origin_counts_once_it_is_restored() {
    let mut old = swarm(7, 1);
    add(&mut old, "db", Some(NodeId(7)), Vec::new());
    let mut saved = save(&old);
    saved.volumes.get_mut("db").unwrap().origin = None;
    let is_missing = |installed| {
        let files = Some(VolumeFiles { stamp: Stamp { origin: FILES, generation: 0 }, installed });
        let volume = NodeVolume { files, is_empty: true, ..NodeVolume::default() };
        let mut new = swarm(20, 1);
        edit(&mut new, NodeId(20), |node| {
            node.description.volumes.get_or_insert_default().by_name.insert("db".into(), volume);
        });
        planned(&new, &saved, true).unwrap().volumes.contains_key("db")
    };
    assert!(is_missing(None), "the name alone is not enough");
    assert!(!is_missing(Some(skep_types::MoveId(1))));
}

#[test]
fn services_follow_their_dependencies_also_in_a_cycle() {
    let mut store = swarm(7, 1);
    ["a", "b", "c", "d"].into_iter().for_each(|name| add(&mut store, name, None, Vec::new()));
    let edge =
        |(from, to): (&str, &str)| (from.to_owned(), vec![StepDependency { service: to.into(), is_start_enough: false }]);
    let after = [("a", "d"), ("b", "c"), ("c", "b"), ("d", "removed")].map(edge).into();
    let row = StoredStack { name: "shop".into(), images: Vec::new(), pulled: Vec::new(), after, packed: Default::default() };
    commit(&mut store, &Transaction { stacks: vec![row.into()], ..Transaction::default() });
    let saved = save(&store).stacks.remove("shop").unwrap();
    let order: Vec<_> = saved.services.iter().map(|one| (one.spec.name.as_str(), one.after.len())).collect();
    assert_eq!(order, [("d", 0), ("a", 1), ("b", 0), ("c", 1)]);
}

#[test]
fn only_a_swarm_that_has_replaced_the_others_is_chosen() {
    let own = OriginId(20 << 64);
    let next = successor(OLD, ClusterId(2));
    let chosen = |origins: &[OriginId]| {
        let backup =
            |(origin, time): (&OriginId, i64)| BackupInfo { origin: *origin, time: Time(time), ..BackupInfo::default() };
        choose(&swarm(20, 1), &origins.iter().zip(1..).map(backup).collect::<Vec<_>>(), None).map_err(|found| found.len())
    };
    assert_eq!([chosen(&[OLD, OLD]), chosen(&[OLD, own]), chosen(&[own])], [Ok(OLD), Ok(OLD), Ok(own)]);
    assert_eq!(chosen(&[OLD, next, next]), Ok(next));
    assert_eq!([chosen(&[]), chosen(&[OLD, next, OLD]), chosen(&[OLD, FILES])], [Err(0), Err(2), Err(2)]);
    // The replaced swarm has power again, and its earlier backups are deleted.
    assert_eq!(chosen(&[next, OLD]), Err(2));
}

#[test]
fn service_with_its_own_target_has_valid_labels_in_a_swarm_without_settings() {
    let mut old = swarm(10, 1);
    add(&mut old, "db", Some(NodeId(10)), Vec::new());
    let mut saved = save(&old);
    let labels = &mut saved.stacks.get_mut("shop").unwrap().services[0].spec.labels;
    labels.insert(migrations::ADDED.into(), [backup::BACKUP, backup::SECRET].join(","));
    let mut new = swarm(20, 1);
    let mut cluster = skep_types::object::Cluster::clone(new.cluster().unwrap());
    cluster.spec.labels.clear();
    put(&mut new, Op::PutCluster(Box::new(cluster)));
    let plan = planned(&new, &saved, false).unwrap();
    assert_eq!(skep_options::ServiceOptions::parse(&plan.stacks["shop"][0].spec).errors().next(), None);
}

#[test]
fn service_stays_stopped_if_it_has_no_backup_and_has_not_declined_one() {
    for (label, expected) in [
        (None, [0, 1]),
        (Some((backup::BACKUP, "off")), [1, 1]),
        (Some((skep_options::VOLUME_WAIT, "0")), [1, 1]),
        (Some((skep_options::GROUP, "web")), [1, 0]),
    ] {
        let mut old = swarm(10, 1);
        add(&mut old, "db", Some(NodeId(10)), Vec::new());
        add(&mut old, "web", None, Vec::new());
        let mut saved = save(&old);
        saved.volumes.get_mut("db").unwrap().backups = skep_types::recovery::VolumeBackups::None;
        let labels = &mut saved.stacks.get_mut("shop").unwrap().services[0].spec.labels;
        migrations::take_added(labels);
        labels.extend(label.map(|(label, value)| (label.to_owned(), value.to_owned())));
        let mut plan = planned(&swarm(20, 1), &saved, true).unwrap();
        stop_empty(&saved, &mut plan);
        let replicas = |name| plan.stacks["shop"].iter().find(|one| one.spec.name == name).unwrap().spec.mode.replicas();
        assert_eq!(["db", "web"].map(replicas), expected, "{label:?}");
    }
}

#[test]
fn stacks_that_were_not_chosen_come_from_the_replaced_swarm() {
    let mut new = swarm(20, 1);
    store_object(&mut new, &replacement(&["shop"]));
    let backup = |origin, time| BackupInfo { origin, time: Time(time), ..BackupInfo::default() };
    let backups = [backup(OLD, 1), backup(origin(&new), 2)];
    assert_eq!(choose(&new, &backups, None).ok(), Some(OLD));
    add(&mut new, "db", None, Vec::new());
    store_object(&mut new, &replacement(&["shop"]));
    assert_eq!(choose(&new, &backups, None).ok(), Some(origin(&new)));
}

#[test]
fn rehearsal_never_becomes_the_production_unnoticed() {
    let mut old = swarm(7, 1);
    add(&mut old, "db", Some(NodeId(7)), Vec::new());
    let saved = save(&old);
    let mut new = swarm(20, 1);
    give_files(&mut new, NodeId(20), "db", FILES.branch(skep_types::MoveId(1)));
    let kept = [("db".to_owned(), Difference::OtherFiles("host20".into()))];
    assert!(planned(&new, &saved, true).unwrap_err().contains("skep volume rm --node host20 db"));
    let mut survivor = swarm(20, 1);
    give_files(&mut survivor, NodeId(20), "db", FILES);
    assert_eq!(planned(&survivor, &saved, true).unwrap().differences, kept);
    planned(&new, &saved, false).unwrap().objects.iter().for_each(|object| store_object(&mut new, object));
    assert_eq!(planned(&new, &saved, true).unwrap().differences, kept);
    create(&mut new, old.service_by_name("db").unwrap().spec.clone());
    assert!(planned(&new, &saved, true).unwrap_err().starts_with("this swarm is a rehearsal"));
}

#[test]
fn rehearsal_leaves_out_a_service_on_the_network_of_the_host() {
    let mut old = swarm(7, 1);
    ["mail", "web"].into_iter().for_each(|name| add(&mut old, name, None, Vec::new()));
    let mut saved = save(&old);
    let services = &mut saved.stacks.get_mut("shop").unwrap().services;
    let host = skep_types::spec::NetworkAttachmentSpec {
        target: skep_types::NetworkId::HOST,
        aliases: Vec::new(),
        driver_opts: [].into(),
    };
    services[0].spec.task.networks.push(host);
    services[1].after.push(StepDependency { service: "mail".into(), is_start_enough: false });
    let plan = planned(&swarm(20, 1), &saved, false).unwrap();
    assert!(matches!(&plan.stacks["shop"][..], [web] if web.spec.name == "web" && web.after.is_empty()));
    assert_eq!(plan.differences, [("mail".to_owned(), Difference::Unconfined("host".into()))]);
    assert_eq!(planned(&swarm(20, 1), &saved, true).unwrap().stacks["shop"].len(), 2);
}

#[test]
fn nodes_of_a_rehearsal_neither_send_logs_nor_write_to_file_servers() {
    use skep_types::spec::MountKind;

    let mut old = swarm(7, 1);
    add(&mut old, "web", None, Vec::new());
    let mut saved = save(&old);
    let task = &mut saved.stacks.get_mut("shop").unwrap().services[0].spec.task;
    task.log_driver = Some("syslog".into());
    task.log_options.insert("syslog-address".into(), "udp://logs".into());
    let mount = |kind, source: &str| Mount { kind, source: source.into(), ..Mount::default() };
    task.container.mounts = vec![
        Mount { volume_options: [("type".into(), "nfs".into())].into(), ..mount(MountKind::Volume, "nfs") },
        Mount { volume_driver: Some("plugin".into()), ..mount(MountKind::Volume, "driven") },
        mount(MountKind::Volume, "plain"),
        mount(MountKind::Bind, "/mnt/nas/uploads"),
        mount(MountKind::Bind, "/var/run/docker.sock"),
    ];
    let task = task.clone();
    let recovered = |replaces| {
        let mut new = swarm(20, 1);
        let plan = planned(&new, &saved, replaces).unwrap();
        plan.objects.iter().for_each(|object| store_object(&mut new, object));
        (new, plan.differences.iter().filter(|(_, difference)| *difference == Difference::Empty).count())
    };
    let (successor, empty) = recovered(true);
    assert_eq!((confined(&successor, task.clone()), empty), (task.clone(), 0));

    let (rehearsal, empty) = recovered(false);
    let local = confined(&rehearsal, task);
    assert_eq!((local.log_driver.as_deref(), local.log_options.len(), empty), (Some("json-file"), 0, 2));
    let mut expected = ["nfs-rehearsal", "driven-rehearsal", "plain"].map(|name| mount(MountKind::Volume, name)).to_vec();
    expected.push(Mount { read_only: true, ..mount(MountKind::Bind, "/mnt/nas/uploads") });
    expected.push(mount(MountKind::Bind, "/var/run/docker.sock"));
    assert_eq!(local.container.mounts, expected);
    assert_eq!(confined(&rehearsal, Default::default()).log_driver.as_deref(), Some("json-file"));
}
