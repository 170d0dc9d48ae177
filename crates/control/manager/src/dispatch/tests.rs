//! Tests of a node's assignments and data plane.

#![allow(clippy::unwrap_used)]
use std::collections::BTreeMap;
use std::sync::Arc;

use skep_state::{Op, Store, Transaction};
use skep_types::control::StatusReport;
use skep_types::file::*;
use skep_types::object::*;
use skep_types::session::ManagerMessage;
use skep_types::spec::*;
use skep_types::{FileId, Ipv4Net, NetworkId, NodeId, ServiceId, TaskId, Time};

use super::agent_view::AgentView;
use super::assignments;
use super::news::{Dispatched, News};
use super::views::Views;
use crate::tables::TableUpdate;

fn net(t: &str) -> Ipv4Net {
    t.parse().unwrap()
}

pub(super) fn network(id: u128, name: &str, subnet: &str, ingress: bool) -> Op {
    let subnet = net(subnet);
    let spec = NetworkSpec { name: name.into(), ingress, ..NetworkSpec::default() };
    let (id, meta, gateway, vni) = (NetworkId(id), Meta::default(), subnet.nth(1).unwrap(), 4095 + id as u32);
    Op::PutNetwork(Box::new(Network { id, meta, spec, subnet, gateway, vni, v6: None }))
}

fn task(id: u128, node: u128) -> Op {
    let attach = |n: u128, a: String| Attachment { network: NetworkId(n), addr: net(&a) };
    Op::PutTask(Box::new(Task {
        slot: id as u64,
        node: Some(NodeId(node)),
        status: TaskStatus { state: TaskState::Assigned, ..TaskStatus::default() },
        networks: vec![attach(1, format!("10.0.0.{}/24", 10 + id)), attach(2, format!("10.0.1.{}/24", 10 + id))],
        ..Task::new(TaskId(id), ServiceId(1), "web")
    }))
}

/// Applies operations, and checks that updated views equal newly built ones. Returns the news for node 1.
pub(super) fn apply(store: &mut Store, kept: &mut Dispatched, ops: Vec<Op>) -> News {
    let n = store.applied() + 1;
    let changes = store.apply(n, &Transaction::new(Time(0), vec![], ops)).unwrap();
    let mut sorted = kept.update(&TableUpdate::Changes(vec![changes.into()]), &Arc::new(store.clone()));
    for node in (1..4).map(NodeId) {
        assert_eq!(kept.views.of_node(node), Views::new(Arc::new(store.clone())).of_node(node));
    }
    let mut news = sorted.by_node.remove(&NodeId(1)).unwrap_or_default();
    news.add(&sorted.for_all.unwrap_or_default());
    news
}

pub(super) fn first_messages(agent: &mut AgentView, store: &Store) -> Vec<ManagerMessage> {
    let current = agent.read(&mut Dispatched { views: Views::new(Arc::new(store.clone())), ..Dispatched::default() });
    agent.initial_messages(current)
}

/// Applies operations, and returns the messages for the agent of node 1.
pub(super) fn messages_after(
    agent: &mut AgentView,
    store: &mut Store,
    kept: &mut Dispatched,
    ops: Vec<Op>,
) -> Vec<ManagerMessage> {
    let news = apply(store, kept, ops);
    let current = agent.read(kept);
    agent.changes(current, news)
}

#[test]
fn node_receives_its_tasks_and_their_networks() {
    let mut store = Store::default();
    let port = PortConfig {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published: 8080,
        mode: PublishMode::Ingress,
        host_ip: None,
    };
    let networks =
        vec![NetworkAttachmentSpec { target: NetworkId(2), aliases: vec!["w".into()], driver_opts: BTreeMap::new() }];
    let spec = ServiceSpec {
        name: "web".into(),
        mode: ServiceMode::Replicated { replicas: 2 },
        task: TaskSpec { networks, ..TaskSpec::default() },
        endpoint: EndpointSpec { mode: EndpointMode::Vip, ports: vec![port.clone()] },
        ..ServiceSpec::default()
    };
    let revision = Op::PutRevision { service: ServiceId(1), revision: 1, spec: Arc::new(spec.task.clone()) };
    let service = Service {
        ports: vec![port.clone()],
        vips: vec![VirtualIp { network: NetworkId(2), addr: net("10.0.1.2/24") }],
        ..Service::new(ServiceId(1), spec, Time(1))
    };
    let running = Op::Status {
        node: NodeId(2),
        report: StatusReport { task: TaskId(2), status: TaskStatus { state: TaskState::Running, ..TaskStatus::default() } },
    };
    let ops = vec![
        network(1, "ingress", "10.0.0.0/24", true),
        network(2, "back", "10.0.1.0/24", false),
        revision,
        Op::PutService(Box::new(service)),
        task(1, 1),
        task(2, 2),
        running,
    ];
    let mut kept = Dispatched::default();
    apply(&mut store, &mut kept, ops);

    let mine = assignments::of_node(&store, NodeId(1));
    assert_eq!(mine.len(), 1);
    assert_eq!(mine[0].networks[1].aliases, ["web", "w"]);
    assert!(mine[0].networks[0].ingress);
    assert_eq!(mine[0].ports, [port], "the node routes to its task before others do");

    let plane = kept.views.of_node(NodeId(1));
    assert_eq!(plane.networks.len(), 1);
    assert_eq!(plane.networks[0].endpoints.len(), 2);
    assert_eq!(plane.networks[0].services.first().unwrap().vip, Some("10.0.1.2".parse().unwrap()));
    assert_eq!(
        plane.networks[0].services.first().unwrap().backends,
        ["10.0.1.12".parse::<std::net::Ipv4Addr>().unwrap()].into()
    );
    let mesh = plane.ingress.unwrap();
    assert_eq!(mesh.ports.first().unwrap().backends.len(), 1);
    // A node without tasks has no overlay networks, but the ingress network.
    let plane = kept.views.of_node(NodeId(3));
    assert!(plane.networks.is_empty() && plane.ingress.is_some());

    // A task that is being stopped is no longer a backend but still reachable.
    let mut t = (**store.task(TaskId(2)).unwrap()).clone();
    t.desired = TaskState::Shutdown;
    apply(&mut store, &mut kept, vec![Op::PutTask(Box::new(t))]);
    let plane = kept.views.of_node(NodeId(1));
    assert!(plane.networks[0].services.first().unwrap().backends.is_empty());
    assert_eq!(plane.networks[0].endpoints.len(), 2);

    // Every kind of change updates the cache.
    apply(&mut store, &mut kept, vec![task(3, 3)]);
    let mut t = (**store.task(TaskId(3)).unwrap()).clone();
    t.status.container = Some(ContainerStatus { id: "c".repeat(64), ..ContainerStatus::default() });
    let mut s = (**store.service(ServiceId(1)).unwrap()).clone();
    s.spec.name = "other".into();
    s.ports[0].published = 9090;
    apply(&mut store, &mut kept, vec![Op::PutTask(Box::new(t))]);
    apply(&mut store, &mut kept, vec![Op::PutService(Box::new(s))]);
    apply(&mut store, &mut kept, vec![network(3, "more", "10.0.2.0/24", false)]);
    let mut t = (**store.task(TaskId(1)).unwrap()).clone();
    t.status.state = TaskState::Failed;
    apply(&mut store, &mut kept, vec![Op::PutTask(Box::new(t))]);
    apply(&mut store, &mut kept, vec![Op::DeleteTask(TaskId(2))]);
    apply(&mut store, &mut kept, vec![Op::DeleteService(ServiceId(1))]);
}

#[test]
fn node_receives_files_once_and_before_its_tasks() {
    let mut store = Store::default();
    let mut kept = Dispatched::default();
    let file = |id: u128| {
        let (name, data) = (format!("f{id}"), vec![1].into());
        let spec = FileSpec { kind: FileKind::Secret, name, labels: Labels::new(), data, template: false, driver: None };
        Op::PutFile(Box::new(StoredFile { id: FileId(id), meta: Meta::default(), spec }))
    };
    let of = |id: u128| FileRef {
        kind: FileKind::Secret,
        id: FileId(id),
        name: format!("f{id}"),
        target: "t".into(),
        uid: 0,
        gid: 0,
        mode: 0o444,
    };
    let container = ContainerSpec { files: vec![of(1)], ..ContainerSpec::default() };
    let spec = Arc::new(TaskSpec { container, ..TaskSpec::default() });
    let revision = Op::PutRevision { service: ServiceId(1), revision: 1, spec };
    let node = |id| Op::PutNode(Box::new(Node::new(NodeId(id), Role::Worker, Availability::Active)));
    apply(&mut store, &mut kept, vec![file(1), file(2), revision, node(1), node(2), task(1, 1)]);
    let told = |all: Vec<ManagerMessage>| {
        let words = |m: &ManagerMessage| match m {
            ManagerMessage::File(f) => Some(format!("file {}", { f.id.0 })),
            ManagerMessage::ForgetFiles(ids) => Some(format!("forget {}", { ids[0].0 })),
            ManagerMessage::Changes { put, .. } => Some(format!("put {}", put.len())),
            _ => None,
        };
        all.iter().filter_map(words).collect::<Vec<_>>()
    };
    let begin = |t: &mut AgentView| -> Vec<FileId> {
        let all = first_messages(t, &store);
        all.iter().filter_map(|m| if let ManagerMessage::File(f) = m { Some(f.id) } else { None }).collect()
    };
    let fresh = |n: u128, has: Vec<FileId>| AgentView::new(NodeId(n), Role::Worker, vec![], 0, has);
    assert_eq!(begin(&mut fresh(1, vec![])), [FileId(1)]);
    // The file is not sent to an agent that has it, nor to a node without a task that needs it.
    assert!(begin(&mut fresh(1, vec![FileId(1)])).is_empty());
    assert!(begin(&mut fresh(2, vec![])).is_empty());
    let mut t = fresh(1, vec![]);
    begin(&mut t);
    let mut done = (**store.task(TaskId(1)).unwrap()).clone();
    done.status.state = TaskState::Failed;
    let mut next = |ops: Vec<Op>| told(messages_after(&mut t, &mut store, &mut kept, ops));
    assert_eq!(next(vec![Op::PutTask(Box::new(done))]), ["forget 1"]);
    assert_eq!(next(vec![task(2, 1)]), ["file 1", "put 1"]);
    assert_eq!(next(vec![task(3, 1)]), ["put 1"]);
}

#[test]
fn secret_driver_is_asked_per_task_unless_secret_is_reusable() {
    let mut store = Store::default();
    let mut kept = Dispatched::default();
    let driver = Some(FileDriver { name: "vault".into(), options: BTreeMap::new() });
    let spec = FileSpec {
        kind: FileKind::Secret,
        name: "s".into(),
        labels: Labels::new(),
        data: Bytes::default(),
        template: false,
        driver,
    };
    let secret = Op::PutFile(Box::new(StoredFile { id: FileId(9), meta: Meta::default(), spec }));
    let named =
        FileRef { kind: FileKind::Secret, id: FileId(9), name: "s".into(), target: "s".into(), uid: 0, gid: 0, mode: 0o400 };
    let container = ContainerSpec { files: vec![named], image: "i".into(), ..ContainerSpec::default() };
    let revision =
        Op::PutRevision { service: ServiceId(1), revision: 1, spec: Arc::new(TaskSpec { container, ..TaskSpec::default() }) };
    let node = Op::PutNode(Box::new(Node::new(NodeId(1), Role::Worker, Availability::Active)));
    let in_state = |id: u128, state: TaskState| {
        let Op::PutTask(mut t) = task(id, 1) else { unreachable!("a task") };
        (t.status.state, t.desired) = (state, TaskState::Running);
        Op::PutTask(t)
    };
    let starting = |id: u128| in_state(id, TaskState::Preparing);
    let running = in_state(3, TaskState::Running);
    apply(&mut store, &mut kept, vec![secret, revision, node, starting(1), starting(2), running]);
    let mut told = AgentView::new(NodeId(1), Role::Worker, vec![], 0, vec![]);
    let first = first_messages(&mut told, &store);
    assert!(!first.iter().any(|m| matches!(m, ManagerMessage::File(_))), "secrets of drivers are not stored");
    // The third task is already running.
    let pair = |t: u128| (TaskId(t), FileId(9));
    assert_eq!(told.take_secret_requests(), [pair(1), pair(2)]);
    let answer = |once| Ok(SecretDriverResponse { data: b"x".to_vec().into(), once });
    let given = |m: Option<ManagerMessage>| match m {
        Some(ManagerMessage::File(f)) => Some(f.id),
        _ => None,
    };
    let own = StoredFile::id_for(FileId(9), TaskId(1));
    assert_eq!(given(told.secret(&store, pair(1), answer(true))), Some(own));
    let refused = told.secret(&store, pair(2), Err("sealed".into()));
    assert!(matches!(refused, Some(ManagerMessage::FileRefused { task: TaskId(2), file: FileId(9), .. })));
    // A task's own copy is removed with the task. A shared one is not requested again.
    let mut next = |told: &mut AgentView, ops: Vec<Op>| {
        let all = messages_after(told, &mut store, &mut kept, ops);
        let forgets = |m: &ManagerMessage| if let ManagerMessage::ForgetFiles(ids) = m { ids.clone() } else { vec![] };
        (all.iter().flat_map(forgets).collect::<Vec<_>>(), told.take_secret_requests(), store.clone())
    };
    let (forgotten, asks, _) = next(&mut told, vec![in_state(1, TaskState::Failed)]);
    assert_eq!((forgotten, asks), (vec![own], vec![]));
    let (_, asks, now) = next(&mut told, vec![starting(4)]);
    assert_eq!(asks, [pair(4)]);
    assert_eq!(given(told.secret(&now, pair(4), answer(false))), Some(FileId(9)));
    let (_, asks, _) = next(&mut told, vec![starting(5)]);
    assert!(asks.is_empty());
    // If the agent already has the secret, a new session does not request it.
    let mut again = AgentView::new(NodeId(1), Role::Worker, vec![], 0, vec![FileId(9)]);
    first_messages(&mut again, &now);
    assert!(again.take_secret_requests().is_empty());
}
