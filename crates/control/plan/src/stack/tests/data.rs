//! Directories that become volumes, and the plans for the standbys and backups of the swarm.

use skep_options::protect;
use skep_types::OriginId;
use skep_types::directory::{DirectoryId, HostDirectory, MAX_DIRECTORIES, Unfit};
use skep_types::object::{Cluster, Node};
use skep_types::spec::ClusterSpec;
use skep_types::stack_plan::{PathFact, PlacementCause, PlannedDirectory};
use skep_types::stamp::{NodeVolume, Stamp, VolumeFiles};

use super::compose::{carry_out, goal, service, swarm, ties};
use super::*;

const PATH: &str = "/shop/data";
const MANAGER: NodeId = NodeId(1);

fn id(inode: u64) -> DirectoryId {
    DirectoryId { inode, born: 1 }
}

/// Returns a project on the manager with a database in the directory `data`, whose logs another service reads.
fn project(root: &str, found: Result<Option<DirectoryId>, Unfit>) -> StackSpec {
    let path = format!("{root}/data");
    let mut services = vec![service("db", &[&path]), service("logs", &[&format!("{path}/log")])];
    for service in &mut services {
        service.paths = [path.clone()].into();
        let mount = &mut service.spec.task.container.mounts[0];
        (mount.target, mount.bind.create_source) = ("/d".to_owned(), true);
    }
    let mut goal = goal(services, &[]);
    let facts = goal.facts.as_mut().unwrap();
    facts.project = Some(root.to_owned());
    facts.volumes.insert(path.clone(), "shop_data".to_owned());
    facts.directories.insert((path, MANAGER), found);
    goal
}

fn edit_manager(store: &mut Store, change: impl FnOnce(&mut Node)) {
    let mut node = Node::clone(store.node(MANAGER).unwrap());
    change(&mut node);
    write(store, Op::PutNode(Box::new(node)));
}

/// Returns a swarm whose manager has adopted the directory, with or without its services.
fn deployed(has_services: bool) -> Store {
    let mut store = swarm();
    let plan = deploy(&store, project("/shop", Ok(Some(id(7)))));
    edit_manager(&mut store, |node| {
        let files = Some(VolumeFiles { stamp: Stamp { origin: OriginId(1), generation: 1 }, installed: None });
        let report = node.description.volumes.get_or_insert_default();
        report.by_name.insert("shop_data".to_owned(), NodeVolume { files, ..NodeVolume::default() });
        report
            .directories
            .insert("shop_data".to_owned(), HostDirectory { path: PATH.to_owned(), id: id(7), is_on_other_disk: false });
    });
    let record = crate::volume::record_at(&store, "shop_data", MANAGER, Time(1));
    edit_manager(&mut store, |node| drop(node.volumes.insert("shop_data".to_owned(), record)));
    if has_services {
        carry_out(&mut store, &plan);
    }
    store
}

pub(super) fn set_target(store: &mut Store, to: Option<&str>) {
    let labels = to.into_iter().flat_map(|to| [(protect::TO, to), (protect::SECRET, "key")]);
    let spec = ClusterSpec {
        labels: labels.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        ..ClusterSpec::default()
    };
    let cluster = Cluster { spec, ..crate::tests::cluster() };
    write(store, Op::PutCluster(Box::new(cluster)));
}

fn sources(plan: &StackPlan) -> Vec<String> {
    let mounts = plan.services.iter().flat_map(|service| &service.spec.task.container.mounts);
    mounts.map(|mount| format!("{} {}", mount.source, mount.subpath).trim().to_owned()).collect()
}

#[test]
fn writable_directory_becomes_a_volume_without_a_tie() {
    let plan = deploy(&swarm(), project("/shop", Ok(None)));
    assert_eq!((sources(&plan), ties(&plan)), (vec!["shop_data".to_owned(), "shop_data log".to_owned()], vec![None, None]));
    let directory = PlannedDirectory { volume: "shop_data".to_owned(), node: MANAGER, path: PATH.to_owned(), has_files: false };
    assert_eq!(plan.directories, [directory]);
    let again = deploy(&deployed(true), project("/shop", Ok(Some(id(7)))));
    assert!(!again.has_services() && !again.has_objects() && again.notices.is_empty(), "{again:?}");
}

#[test]
fn writable_file_is_the_only_entry_of_a_volume_that_keeps_its_name_without_the_file() {
    let with = |fact: PathFact| {
        let mut goal = project("/shop", Ok(Some(id(7))));
        goal.services.truncate(1);
        let facts = goal.facts.as_mut().unwrap();
        facts.volumes.insert(PATH.to_owned(), "shop_data-0123abcd".to_owned());
        facts.paths.insert(PATH.to_owned(), [(MANAGER, fact)].into());
        goal
    };
    let mut store = swarm();
    let plan = deploy(&store, with(PathFact::Filled { inode: 1, changed: (1, 1), size: Some(0) }));
    let name = "shop_data-0123abcd.file";
    assert_eq!((sources(&plan), ties(&plan), plan.directories[0].has_files), (vec![format!("{name} data")], vec![None], false));
    let record = crate::volume::record_at(&store, name, MANAGER, Time(1));
    edit_manager(&mut store, |node| drop(node.volumes.insert(name.to_owned(), record)));
    assert_eq!(sources(&deploy(&store, with(PathFact::Missing))), sources(&plan));
    assert_eq!(sources(&deploy(&store, with(PathFact::Empty))), ["shop_data-0123abcd"], "a directory has taken its place");
}

#[test]
fn project_is_a_volume_unless_it_contains_the_backups() {
    let mut goal = project("/shop", Ok(Some(id(7))));
    goal.facts.as_mut().unwrap().project = Some(PATH.to_owned());
    let mut store = swarm();
    assert_eq!(ties(&deploy(&store, goal.clone())), [None; 2]);
    set_target(&mut store, Some("/shop/data/backups"));
    assert_eq!(deploy(&store, goal).placements[0].1, PlacementCause::Bind(PATH.to_owned(), Unfit::OfHost));
}

#[test]
fn unfit_directory_keeps_its_tie_and_is_named() {
    let plan = deploy(&swarm(), project("/shop", Err(Unfit::FileSystem)));
    assert_eq!((ties(&plan), plan.directories.len()), (vec![Some(1), Some(1)], 0));
    assert_eq!(plan.placements[0].1, PlacementCause::Bind(PATH.to_owned(), Unfit::FileSystem));
    let mut other = service("other", &["/shop/data/log"]).spec;
    other.labels.clear();
    let mut store = swarm();
    write(&mut store, Op::PutService(Box::new(Service::new(ServiceId(9), other, Time(1)))));
    let plan = deploy(&store, project("/shop", Ok(Some(id(7)))));
    assert_eq!(plan.placements[0].1, PlacementCause::Bind(PATH.to_owned(), Unfit::OtherUser));
}

#[test]
fn deployed_bind_mount_stays_until_the_swarm_is_protected() {
    let mut store = swarm();
    let bound = deploy(&store, project("/shop", Err(Unfit::Node)));
    carry_out(&mut store, &bound);
    assert!(!deploy(&store, project("/shop", Ok(Some(id(7))))).has_services());
    set_target(&mut store, Some("s3://b"));
    let plan = deploy(&store, project("/shop", Ok(Some(id(7)))));
    assert_eq!((ties(&plan), plan.directories.len(), plan.questions), (vec![None, None], 1, vec![]));
}

/// Returns a project whose volume `bound` has the options that bind the directory `data`.
fn bound_project(found: Option<DirectoryId>) -> StackSpec {
    let mut goal = project("/shop", Ok(found));
    goal.services.truncate(1);
    let options = [("type", "none"), ("o", "bind"), ("device", PATH)].map(|(key, value)| (key.to_owned(), value.to_owned()));
    goal.services[0].spec.task.container.mounts = vec![Mount { volume_options: options.into(), ..volume("bound", "/d") }];
    goal
}

#[test]
fn bound_volume_keeps_its_name_and_is_protected_in_its_directory() {
    let mut store = swarm();
    let plan = deploy(&store, bound_project(Some(id(7))));
    assert_eq!((ties(&plan), plan.directories.len()), (vec![Some(1)], 0), "without protection");
    set_target(&mut store, Some("s3://b"));
    assert_eq!(ties(&deploy(&store, bound_project(None))), [Some(1)], "a missing directory is not created");
    let plan = deploy(&store, bound_project(Some(id(7))));
    let spec = &plan.services[0].spec;
    assert_eq!((ties(&plan), &*plan.directories[0].volume), (vec![None], "bound"));
    assert_eq!(spec.task.container.mounts, [volume("bound", "/d")]);
    let options = protection::options(&store, spec);
    assert!(options.backup().is_some() && options.standby().is_some());
}

#[test]
fn deployed_bound_volume_gets_the_name_of_its_directory_without_a_question() {
    let mut store = swarm();
    let plan = deploy(&store, bound_project(Some(id(7))));
    carry_out(&mut store, &plan);
    edit_manager(&mut store, |node| {
        let volume = NodeVolume { files: Some(VolumeFiles::default()), has_options: true, ..NodeVolume::default() };
        node.description.volumes.get_or_insert_default().by_name.insert("bound".to_owned(), volume);
    });
    set_target(&mut store, Some("s3://b"));
    let plan = deploy(&store, bound_project(Some(id(7))));
    assert_eq!((ties(&plan), &*plan.directories[0].volume, &plan.questions), (vec![None], "shop_data", &vec![]));
}

#[test]
fn node_with_too_many_directories_is_named_as_the_cause() {
    let mut store = swarm();
    edit_manager(&mut store, |node| {
        let directory =
            |number| (format!("old{number}"), HostDirectory { path: format!("/old/{number}"), ..HostDirectory::default() });
        node.description.volumes.get_or_insert_default().directories = (0..MAX_DIRECTORIES).map(directory).collect();
    });
    let plan = deploy(&store, project("/shop", Ok(Some(id(7)))));
    assert_eq!(plan.placements[0].1, PlacementCause::Bind(PATH.to_owned(), Unfit::TooMany));
}

#[test]
fn other_directory_is_used_only_with_consent() {
    let store = deployed(true);
    for found in [None, Some(id(8))] {
        let plan = deploy(&store, project("/shop", Ok(found)));
        assert_eq!(
            (plan.directories.len(), plan.questions),
            (1, vec![("db".to_owned(), Question::OtherDirectory(PATH.to_owned()))])
        );
        let plan = deploy(&deployed(false), project("/shop", Ok(found)));
        assert_eq!((plan.questions, plan.notices), (vec![], vec![("db".to_owned(), Notice::OtherDirectory(PATH.to_owned()))]));
    }
    let release = deploy(&store, project("/next", Ok(None)));
    assert!(!release.has_objects() && !release.has_services(), "{release:?}");
    assert!(matches!(&release.questions[..], [(_, Question::EarlierDirectory { used, .. })] if used == PATH));
    let moved = deploy(&store, project("/next", Ok(Some(id(7)))));
    assert_eq!((&*moved.directories[0].path, moved.has_services(), moved.questions), ("/next/data", false, vec![]));
}

#[test]
fn directory_that_restored_tables_lack_is_left_to_the_user() {
    let mut store = deployed(false);
    edit_manager(&mut store, |node| node.volumes.clear());
    write(&mut store, Op::PutCluster(Box::new(Cluster { restored_at: Some(Time(1)), ..crate::tests::cluster() })));
    let plan = deploy(&store, project("/shop", Ok(Some(id(7)))));
    assert_eq!((plan.directories.len(), ties(&plan)), (0, vec![None, None]));
}

#[test]
fn directory_without_a_record_is_adopted_unless_its_volume_has_moved_on() {
    for (generation, adopted) in [(0, 1), (2, 0)] {
        let mut store = deployed(false);
        edit_manager(&mut store, |node| node.volumes.clear());
        let mut other = Node::clone(store.node(NodeId(2)).unwrap());
        let files = Some(VolumeFiles { stamp: Stamp { origin: OriginId(1), generation }, installed: None });
        let report = other.description.volumes.get_or_insert_default();
        report.by_name.insert("shop_data".to_owned(), NodeVolume { files, ..NodeVolume::default() });
        write(&mut store, Op::PutNode(Box::new(other)));
        assert_eq!(deploy(&store, project("/shop", Ok(Some(id(7))))).directories.len(), adopted, "{generation}");
    }
}

#[test]
fn label_of_one_service_takes_nothing_from_the_others() {
    for (label, value) in [("skep.backup", "off"), ("skep.backup.dump", "pg_dumpall"), ("skep.volume.copies", "1")] {
        let mut services = [service("db", &["db"]), service("reader", &["db"]), service("web", &["db", "uploads"])];
        services[0].spec.labels.insert(label.to_owned(), value.to_owned());
        let mut store = swarm();
        set_target(&mut store, Some("s3://b"));
        let plan = deploy(&store, goal(services.to_vec(), &[]));
        let options = plan.services[1..].iter().map(|service| protection::options(&store, &service.spec));
        assert!(options.into_iter().all(|options| options.backup().is_some() && options.standby().is_some()), "{label}");
        assert_eq!(plan.placements, []);
    }
}

#[test]
fn loss_of_a_failover_is_a_question_and_settings_change_no_spec() {
    let mut services = ["db", "plain"].map(|name| service(name, &[name]));
    services[1].spec.task.container.mounts.clear();
    let mut store = swarm();
    set_target(&mut store, Some("s3://b"));
    let plan = deploy(&store, goal(services.to_vec(), &[]));
    carry_out(&mut store, &plan);
    let mut bound = services.clone();
    bound[0].spec.task.placement.constraints.push("node.hostname==node2".to_owned());
    let plan = deploy(&store, goal(bound.to_vec(), &[]));
    let cause = "the constraint node.hostname==node2 keeps it on its node".to_owned();
    assert_eq!(plan.placements, [("db".to_owned(), PlacementCause::ManualStandby(cause.clone()))]);
    assert_eq!(plan.questions, [("db".to_owned(), Question::Tied(cause))]);
    for to in [Some("/nas"), None] {
        set_target(&mut store, to);
        let plan = deploy(&store, goal(services.to_vec(), &[]));
        assert!(!plan.has_services() && plan.questions.is_empty(), "{plan:?}");
    }
}

#[test]
fn backups_are_searched_for_all_slots_and_all_services_that_share_volumes() {
    let mut services = vec![service("x", &["one"]), service("y", &["one", "two"]), service("q", &["q-{{.Task.Slot}}"])];
    services[2].spec.mode = ServiceMode::Replicated { replicas: 2 };
    let mut store = swarm();
    set_target(&mut store, Some("s3://b"));
    let names = |store: &Store, plan: &StackPlan| {
        let mut after = store.clone();
        carry_out(&mut after, plan);
        new_volumes(store, &after, plan).into_iter().flat_map(|new| new.names).collect::<Vec<_>>()
    };
    let plan = deploy(&store, goal(services.clone(), &[]));
    assert_eq!(names(&store, &plan), ["one", "two", "q-1", "q-2"]);
    carry_out(&mut store, &plan);
    let mut files = goal(vec![service("y", &["one", "three"])], &[]);
    files.kept = ["x".to_owned(), "q".to_owned()].into();
    assert_eq!(names(&store, &deploy(&store, files)), ["one", "three"]);
}
