//! Tests of the list of images that no registry has.

#![allow(clippy::unwrap_used)]

use skep_state::{Op, Transaction};
use skep_types::moving::{MoveStep, VolumeMove};
use skep_types::object::Task;
use skep_types::spec::{Availability, Role, ServiceSpec};
use skep_types::{MoveId, ServiceId, TaskId, Time};
use skep_wire::ImageFetcher;

use super::*;

const BUILDER: NodeId = NodeId(1);
const WORKER: NodeId = NodeId(2);

/// A manager and a worker.
fn tables() -> Store {
    let node = |id, role| {
        let mut node = Node::new(id, role, Availability::Active);
        node.state = NodeState::Ready;
        Op::PutNode(Box::new(node))
    };
    let mut store = Store::default();
    let nodes = vec![node(BUILDER, Role::Manager), node(WORKER, Role::Worker)];
    store.apply(1, &Transaction::new(Time(1), vec![], nodes)).unwrap();
    store
}

fn held(id: &str, names: &[&str], named: i64) -> HeldImage {
    let names = names.iter().map(|name| format!("docker.io/library/{name}")).collect();
    HeldImage { id: id.to_owned(), names, named: Time(named), size: 1, ..HeldImage::default() }
}

fn spec(image: &str, force_update: u64) -> TaskSpec {
    let mut task = TaskSpec { force_update, ..TaskSpec::default() };
    image.clone_into(&mut task.container.image);
    task
}

/// Returns the ID of the image that a service gets with a new spec.
fn pinned(images: &Images, store: &Store, old: Option<&Service>, mut task: TaskSpec) -> Option<String> {
    images.pin(store, old, &mut task);
    task.image_pin.map(|pin| pin.id)
}

fn service(images: &Images, store: &Store, image: &str) -> Service {
    let mut task = spec(image, 0);
    images.pin(store, None, &mut task);
    Service::new(ServiceId(1), ServiceSpec { task, ..ServiceSpec::default() }, Time(1))
}

#[test]
fn service_keeps_its_build_until_its_image_changes_or_an_update_is_forced() {
    let (store, images) = (tables(), Images::default());
    images.take(&store, vec![(BUILDER, vec![held("old", &["api:1"], 1)])]);
    let old = service(&images, &store, "api:1");
    assert_eq!(old.spec.task.image_pin.as_ref().map(|pin| (pin.id.as_str(), pin.node)), Some(("old", BUILDER)));
    images.take(&store, vec![(BUILDER, vec![held("new", &["api:1", "api:2"], 2)])]);
    let after = |image: &str, force| pinned(&images, &store, Some(&old), spec(image, force));
    assert_eq!(after("api:1", 0).as_deref(), Some("old"), "scaling");
    assert_eq!(after("api:1", 1).as_deref(), Some("new"), "forced");
    assert_eq!(after("api:2", 0).as_deref(), Some("new"));
    assert_eq!(after("nginx:1", 0), None, "only registries have it");
}

#[test]
fn service_with_a_digest_keeps_its_image_without_reports() {
    let (mut store, images) = (tables(), Images::default());
    let digest = format!("api:1@sha256:{}", "0".repeat(64));
    images.take(&store, vec![(BUILDER, vec![held("one", &[&digest.replace(":1@", "@")], 1)])]);
    let old = service(&images, &store, &digest);
    assert_eq!(old.spec.task.image_pin.as_ref().map(|pin| pin.id.as_str()), Some("one"));
    let images = Images::default();
    assert_eq!(pinned(&images, &store, Some(&old), spec(&digest, 1)).as_deref(), Some("one"));
    // After an update to another image, the service returns to this one.
    let revision = Op::PutRevision { service: old.id, revision: 1, spec: Arc::new(old.spec.task.clone()) };
    let other = Service::new(old.id, ServiceSpec { task: spec("api:2", 0), ..old.spec }, Time(1));
    store.apply(2, &Transaction::new(Time(2), vec![], vec![revision, Op::PutService(Box::new(other.clone()))])).unwrap();
    assert_eq!(pinned(&images, &store, Some(&other), spec(&digest, 0)).as_deref(), Some("one"));
}

#[test]
fn newest_of_the_request_and_the_reports_is_used() {
    let (store, images) = (tables(), Images::default());
    images.take(&store, vec![(BUILDER, vec![held("reported", &["api:1"], 5)])]);
    for (named, expected) in [(4, "reported"), (6, "requested")] {
        let mut task = spec("api:1", 0);
        task.image_pin = Some(ImagePin::new("requested".to_owned(), BUILDER, Time(named)));
        assert_eq!(pinned(&images, &store, None, task).as_deref(), Some(expected));
    }
}

#[test]
fn names_that_a_worker_reports_select_no_image() {
    let (mut store, images) = (tables(), Images::default());
    let by_digest = format!("api@sha256:{}", "0".repeat(64));
    let lies = vec![held("lie", &["api:1", "redis:7", &by_digest], 9), held("docker.io/library/nginx:1", &[], 9)];
    images.take(&store, vec![(BUILDER, vec![held("built", &["api:1"], 1)]), (WORKER, lies)]);
    assert_eq!(pinned(&images, &store, None, spec("api:1", 0)).as_deref(), Some("built"));
    for image in ["redis:7", "nginx:1", &by_digest] {
        assert_eq!(pinned(&images, &store, None, spec(image, 0)), None, "{image}");
    }
    let demoted = Node { role: Role::Worker, ..(**store.node(BUILDER).unwrap()).clone() };
    store.apply(2, &Transaction::new(Time(2), vec![], vec![Op::PutNode(Box::new(demoted))])).unwrap();
    assert_eq!(pinned(&images, &store, None, spec("api:1", 0)), None);
}

#[test]
fn list_of_an_agent_fits_into_a_presence_report() {
    let (store, images) = (tables(), Images::default());
    images.receive(&store, WORKER, vec![held("large", &[&"a".repeat(MAX_LIST_BYTES)], 1), held("one", &["api:1"], 1)]);
    assert_eq!(images.next_lists(7, &[(WORKER, 0)]), [(WORKER, vec![held("one", &["api:1"], 1)])]);
}

#[test]
fn each_leader_gets_all_lists_once() {
    let (store, images) = (tables(), Images::default());
    images.receive(&store, WORKER, vec![held("one", &["api:1"], 1)]);
    assert!(images.next_lists(7, &[]).is_empty(), "the node has moved to another manager");
    let lists = images.next_lists(7, &[(WORKER, 0)]);
    assert_eq!(lists.len(), 1);
    // A new list arrives before the leader has confirmed the old one.
    images.receive(&store, WORKER, vec![held("two", &["api:1"], 2)]);
    images.reported(7, &lists);
    let lists = images.next_lists(7, &[(WORKER, 0)]);
    assert_eq!(lists[0].1[0].id, "two");
    images.reported(7, &lists);
    assert!(images.next_lists(7, &[(WORKER, 0)]).is_empty());
    assert_eq!(images.next_lists(8, &[(WORKER, 0)]).len(), 1, "a new leader");
}

#[test]
fn holders_include_the_builder_that_has_not_reported_yet() {
    let (store, images) = (tables(), Images::default());
    let find = |node| {
        let found = images.find(&store, &FindImages { target: "one".to_owned(), node, fetcher: None });
        found.into_iter().map(|holder| holder.node).collect::<Vec<_>>()
    };
    assert_eq!(find(Some(BUILDER)), [BUILDER]);
    images.take(&store, vec![(WORKER, vec![held("one", &["api:1"], 1)])]);
    assert_eq!((find(Some(WORKER)), find(None)), (vec![WORKER], vec![WORKER]));
    assert_eq!(find(Some(BUILDER)), [WORKER, BUILDER]);
}

#[test]
fn workers_may_read_only_the_images_of_their_tasks() {
    let (mut store, images) = (tables(), Images::default());
    images.take(&store, vec![(BUILDER, vec![held("one", &["api:1"], 1), held("two", &["api:2"], 1)])]);
    let service = service(&images, &store, "api:1");
    let task = Task { node: Some(WORKER), ..Task::new(TaskId(1), service.id, "api") };
    let revision = Op::PutRevision { service: service.id, revision: 1, spec: Arc::new(service.spec.task.clone()) };
    let ops = vec![revision, Op::PutService(Box::new(service)), Op::PutTask(Box::new(task.clone()))];
    store.apply(2, &Transaction::new(Time(2), vec![], ops)).unwrap();
    assert!(needs(&store, WORKER, "one"));
    assert!(!needs(&store, WORKER, "two") && !needs(&store, BUILDER, "one"));
    let stopped = Task { desired: TaskState::Shutdown, ..task };
    store.apply(3, &Transaction::new(Time(3), vec![], vec![Op::PutTask(Box::new(stopped))])).unwrap();
    assert!(!needs(&store, WORKER, "one"));
}

#[test]
fn target_of_a_volume_may_read_the_image_of_its_task() {
    let (mut store, images) = (tables(), Images::default());
    images.take(&store, vec![(BUILDER, vec![held("one", &["api:1"], 1), held("two", &["api:2"], 1)])]);
    let service = service(&images, &store, "api:1");
    let revision =
        Op::PutRevision { service: service.id, revision: service.revision, spec: Arc::new(service.spec.task.clone()) };
    for (index, step, may_read) in [(2, MoveStep::Copying, true), (3, MoveStep::Cancelled, false)] {
        let state = VolumeMove {
            step,
            ..VolumeMove::new(MoveId(1), vec!["data".to_owned()], Some((service.id, 1)), (BUILDER, WORKER), Time(1))
        };
        let mut begun = moving::begin(&store, state, Time(1));
        begun.ops.extend([revision.clone(), Op::PutService(Box::new(service.clone()))]);
        store.apply(index, &begun).unwrap();
        assert_eq!(needs(&store, WORKER, "one"), may_read, "{step:?}");
        assert!(!needs(&store, WORKER, "two"));
    }
}

#[test]
fn large_images_come_from_nodes_that_run_them_or_fetch_them() {
    let (mut store, images) = (tables(), Images::default());
    let digest = format!("sha256:{}", "0".repeat(64));
    let nodes = [BUILDER, WORKER].map(|id| {
        let mut node = (**store.node(id).unwrap()).clone();
        node.addr = Some(std::net::Ipv4Addr::LOCALHOST);
        Op::PutNode(Box::new(node))
    });
    store.apply(2, &Transaction::new(Time(2), vec![], nodes.into())).unwrap();
    let assign = |store: &Store, node, digest: &str, failed: &[NodeId]| {
        let fetcher = ImageFetcher { node, failed: failed.to_vec() };
        images.assign(store, digest, &fetcher, Time(3)).into_iter().map(|holder| holder.node).collect::<Vec<_>>()
    };
    assert_eq!(assign(&store, WORKER, &digest, &[]), [], "the registry");
    assert_eq!(assign(&store, BUILDER, &digest, &[]), [WORKER]);
    assert_eq!(assign(&store, BUILDER, "sha256:1", &[]), [], "another image");

    // A running task shows that its node has the image, also if the leader has changed since.
    let task = spec(&format!("quay.io/web:1@{digest}"), 0);
    let service = Service::new(ServiceId(1), ServiceSpec { task, ..ServiceSpec::default() }, Time(1));
    let mut task = Task { node: Some(BUILDER), ..Task::new(TaskId(1), service.id, "web") };
    task.status.state = TaskState::Running;
    let revision = Op::PutRevision { service: service.id, revision: 1, spec: Arc::new(service.spec.task.clone()) };
    let ops = vec![revision, Op::PutService(Box::new(service)), Op::PutTask(Box::new(task))];
    store.apply(3, &Transaction::new(Time(3), vec![], ops)).unwrap();
    assert!(needs(&store, BUILDER, &digest) && !needs(&store, WORKER, &digest));
    assert_eq!(assign(&store, WORKER, &digest, &[]), [BUILDER]);
    assert_eq!(assign(&store, WORKER, &digest, &[BUILDER]), []);
}
