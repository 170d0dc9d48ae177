//! Tests on generated swarms: the edits that agents get lead to the complete data planes, and they are small.

use skep_options::hosts;
use skep_state::{Op, Transaction};
use skep_types::edits::EDITS_FORMAT;
use skep_types::object::*;
use skep_types::session::ManagerMessage;
use skep_types::spec::*;
use skep_types::wireguard::{self, PublicKey};
use skep_types::{Ipv4Net, Time};

use super::super::agent_view::AgentView;
use super::super::news::Dispatched;
use super::super::tests::network;
use super::*;
use crate::tables::TableUpdate;

fn addr(network: u32, host: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits((10 << 24) + (network << 16) + host)
}

/// Returns an ID of the usual length.
fn id(n: u32) -> u128 {
    u128::MAX - u128::from(n)
}

fn node(n: u32, key: u8) -> Op {
    let mut node = Node::new(NodeId(id(n)), Role::Worker, Availability::Active);
    node.addr = Some(addr(100 + u32::from(key), n));
    node.ingress_addr = Some(addr(1, 1_000 + n));
    node.description.wireguard = Some(PublicKey([key; 32]));
    Op::PutNode(Box::new(node))
}

/// Service 0 is only on the ingress network, service 1 also on network 2, and the others only on the network with their number.
fn networks_of(service: u32) -> Vec<u32> {
    match service {
        0 => vec![1],
        1 => vec![1, 2],
        other => vec![other],
    }
}

fn service(n: u32, variant: u32) -> Op {
    let mut spec = ServiceSpec { name: format!("s{n}-{}", variant % 2), mode: ServiceMode::Global, ..ServiceSpec::default() };
    let attach =
        |target: u32| NetworkAttachmentSpec { target: NetworkId(target.into()), aliases: vec![], driver_opts: Labels::new() };
    spec.task.networks = networks_of(n).into_iter().filter(|network| *network > 1).map(attach).collect();
    if n < 2 && variant > 1 {
        spec.labels = [(hosts::HOST.to_owned(), format!("h{variant}.test")), (hosts::PORT.to_owned(), "80".to_owned())].into();
    }
    let (protocol, mode, published) = (Protocol::Tcp, PublishMode::Ingress, 8_000 + variant as u16);
    let port = (n < 2).then(|| PortConfig { name: String::new(), protocol, target: 80, published, mode, host_ip: None });
    Op::PutService(Box::new(Service { ports: port.into_iter().collect(), ..Service::new(ServiceId(n.into()), spec, Time(1)) }))
}

fn task(n: u32, service: u32, node: u32, host: u32, state: TaskState) -> Op {
    let attach = |network: u32| Attachment { network: NetworkId(network.into()), addr: Ipv4Net::new(addr(network, host), 16) };
    Op::PutTask(Box::new(Task {
        node: Some(NodeId(id(node))),
        desired: TaskState::Running,
        status: TaskStatus { state, ..TaskStatus::default() },
        networks: networks_of(service).into_iter().map(attach).collect(),
        ..Task::new(TaskId(id(n)), ServiceId(service.into()), "s")
    }))
}

/// Tables, and the data plane that each agent has built from its messages.
#[derive(Default)]
struct Swarm {
    store: Store,
    dispatched: Dispatched,
    agents: BTreeMap<NodeId, (AgentView, DataPlane)>,
}

impl Swarm {
    fn new(nodes: u32) -> Self {
        let mut swarm = Self::default();
        let networks = (1..5).map(|n| network(n, &format!("n{n}"), &format!("10.{n}.0.0/16"), n == 1));
        swarm.apply(networks.chain((0..nodes).map(|n| node(n, 0))).collect());
        swarm
    }

    /// Applies the valid operations as one update. Returns the number of woken sessions, and the bytes of their data planes.
    fn apply(&mut self, ops: Vec<Op>) -> (usize, usize) {
        let apply = |op| self.store.apply(self.store.applied() + 1, &Transaction::new(Time(0), vec![], vec![op])).ok();
        let update = TableUpdate::Changes(ops.into_iter().filter_map(apply).map(Arc::new).collect());
        let sorted = self.dispatched.update(&update, &Arc::new(self.store.clone()));
        self.agents.retain(|node, _| self.store.node(*node).is_some());
        let (mut woken, mut bytes) = (0, 0);
        for node in self.store.nodes().map(|n| n.id).filter(|id| sorted.for_all.is_some() || sorted.by_node.contains_key(id)) {
            woken += 1;
            let fresh =
                || (AgentView::new(node, Role::Worker, vec![], 0, vec![]).with_edits(EDITS_FORMAT), DataPlane::default());
            let (agent, plane) = self.agents.entry(node).or_insert_with(fresh);
            let Some(message) = agent.read(&mut self.dispatched).plane else { continue };
            let encoded = skep_msgpack::to_vec(&message).unwrap();
            bytes += encoded.len();
            *plane = match skep_msgpack::from_slice(&encoded).unwrap() {
                ManagerMessage::Edits(edits, digest) => edits.apply(plane, digest).expect("the edits fit"),
                other => panic!("{other:?}"),
            };
        }
        (woken, bytes)
    }

    fn random_op(&self, number: u32, below: &mut impl FnMut(u32) -> u32) -> Op {
        let some_task = self.store.tasks().nth(below(16) as usize).map(|task| (**task).clone());
        match (below(16), some_task) {
            (0 | 1, _) => node(below(40), below(2) as u8),
            (2, _) => Op::DeleteNode(NodeId(id(below(40)))),
            (3..=5, _) => service(below(5), below(5)),
            (6, _) => Op::DeleteService(ServiceId(below(5).into())),
            (7, _) => {
                let mut network = (**self.store.network(NetworkId(3)).unwrap()).clone();
                network.spec.options = (0..below(2)).map(|_| (wireguard::OPTION.to_owned(), String::new())).collect();
                Op::PutNetwork(Box::new(network))
            }
            (8 | 9, Some(task)) => Op::DeleteTask(task.id),
            (10, Some(task)) => Op::PutTask(Box::new(Task { desired: TaskState::Shutdown, ..task })),
            (11..=13, Some(mut task)) => {
                task.status.state = if task.status.state < TaskState::Running { TaskState::Running } else { TaskState::Failed };
                Op::PutTask(Box::new(task))
            }
            _ => task(number, below(5), below(40), 10 + below(8), [TaskState::Assigned, TaskState::Running][below(2) as usize]),
        }
    }

    /// True if packets can pass between two nodes, according to the tables.
    fn are_connected(&self, nodes: [NodeId; 2]) -> bool {
        let [a, b] = nodes.map(|node| {
            let live = self.store.tasks_of_node(node).filter(|task| !task.status.state.is_terminal());
            live.flat_map(|task| task.networks.iter().map(|a| a.network)).collect::<BTreeSet<_>>()
        });
        a.contains(&NetworkId(1)) || b.contains(&NetworkId(1)) || !a.is_disjoint(&b)
    }
}

#[test]
fn agents_have_the_complete_data_plane_and_exactly_the_peers_that_they_need() {
    let (mut large, mut routed) = (0, 0);
    for seed in 0..6u64 {
        let mut state = seed;
        let mut below = |max: u32| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as u32 % max
        };
        let mut swarm = Swarm::new(36);
        for round in 0..50 {
            let ops = (0..=below(5)).map(|n| swarm.random_op(round * 10 + n, &mut below)).collect();
            swarm.apply(ops);
            let mut complete = complete_planes(Arc::new(swarm.store.clone()));
            let is_small = swarm.agents.len() <= SMALL_SWARM;
            large += usize::from(!is_small);
            for (node, (_, plane)) in &swarm.agents {
                assert_eq!(*plane, complete(*node), "seed {seed}, round {round}");
                let needed =
                    swarm.agents.keys().filter(|other| *other != node && (is_small || swarm.are_connected([*node, **other])));
                assert!(needed.eq(plane.peers.iter().map(|peer| &peer.node)), "seed {seed}, round {round}");
                routed += plane.entry.iter().flat_map(|view| &view.routes).filter(|route| !route.backends.is_empty()).count();
            }
        }
    }
    assert!((50..290).contains(&large) && routed > 100, "{large} large swarms, {routed} routes");
}

#[test]
fn join_and_new_replica_cost_at_most_200_bytes_for_each_node() {
    let mut swarm = Swarm::new(1_000);
    assert_eq!(swarm.apply(vec![node(1_000, 0)]).0, 1, "no other node needs the new one");
    swarm.apply((0..3).map(|n| task(n, 0, n, 10 + n, TaskState::Running)).chain([service(0, 0)]).collect());
    let (woken, bytes) = swarm.apply(vec![node(1_001, 0)]);
    assert!(woken == 4 && bytes < 2_000, "{woken} sessions, {bytes} bytes");
    // The worst case: the node of the replica needs all others from now on, and they need it.
    let bytes: usize =
        [TaskState::Assigned, TaskState::Running].into_iter().map(|s| swarm.apply(vec![task(9, 0, 9, 19, s)]).1).sum();
    assert!((100_000..=200_000).contains(&bytes), "{bytes}");
    assert!(swarm.dispatched.views.edits.len() <= 2, "nodes with tasks share their edits, and so do the others");
    assert_eq!(swarm.apply(vec![service(3, 0), task(10, 3, 10, 10, TaskState::Running)]).0, 1);
}

#[test]
fn join_beside_a_published_task_on_each_node_costs_at_most_200_bytes_for_each() {
    let mut swarm = Swarm::new(200);
    swarm.apply((0..200).map(|n| task(n, 0, n, 10 + n, TaskState::Running)).chain([service(0, 0)]).collect());
    let (woken, bytes) = swarm.apply(vec![node(200, 0)]);
    assert!(woken == 201 && bytes <= 200 * 200, "{woken} sessions, {bytes} bytes");
}

#[test]
fn edits_need_the_same_format_and_the_same_base() {
    let mut swarm = Swarm::new(3);
    let first = NodeId(id(0));
    let mut older = AgentView::new(first, Role::Worker, vec![], 0, vec![]).with_edits(0);
    let mut versions = Vec::new();
    for ops in [vec![], vec![node(3, 0)], vec![service(1, 2), task(1, 1, 0, 10, TaskState::Running)]] {
        swarm.apply(ops);
        let Some(ManagerMessage::DataPlane(plane)) = older.read(&mut swarm.dispatched).plane else { panic!("not complete") };
        versions.push(*plane);
    }
    let (edits, digest) = (PlaneEdits::between(&versions[1], &versions[2]), versions[2].digest());
    assert_eq!(edits.apply(&versions[1], digest).as_ref(), Some(&swarm.agents[&first].1));
    assert_eq!(edits.apply(&versions[0], digest), None);
    assert_eq!(
        (EDITS_FORMAT, digest),
        (5, 7_242_181_875_628_537_208),
        "another digest needs another format, or mixed swarms reconnect at each change"
    );
}

#[test]
fn slot_gets_no_requests_while_a_member_in_its_network_is_missing() {
    let mut swarm = Swarm::new(2);
    let mut settings = HostSettings::default();
    settings.host.network_mode = "service:s1-0".to_owned();
    let labels = [(skep_options::GROUP.to_owned(), "s1-0".to_owned())].into();
    let mut spec = ServiceSpec { name: "member".to_owned(), mode: ServiceMode::Global, labels, ..ServiceSpec::default() };
    spec.task.container.settings = Some(Box::new(settings));
    let revision = Op::PutRevision { service: ServiceId(9), revision: 1, spec: Arc::new(spec.task.clone()) };
    let member = Op::PutService(Box::new(Service::new(ServiceId(9), spec, Time(1))));
    swarm.apply(vec![service(1, 2), member, revision]);
    swarm.apply(vec![task(0, 1, 0, 10, TaskState::Running), task(1, 1, 1, 11, TaskState::Running)]);
    // Writes a task of the member beside a task of the main service, and returns the hosts that get requests.
    let mut put = |n: u32, lender: u32, desired: TaskState, state: TaskState| {
        let lender = swarm.store.task(TaskId(id(lender))).unwrap();
        let node = lender.node;
        let joins = [lender.container_name()].into();
        let status = TaskStatus { state, ..TaskStatus::default() };
        let task = Task { node, joins, revision: 1, desired, status, ..Task::new(TaskId(id(n)), ServiceId(9), "member") };
        swarm.apply(vec![Op::PutTask(Box::new(task))]);
        let plane = &swarm.agents[&NodeId(id(0))].1;
        assert_eq!(plane.ingress, complete_planes(Arc::new(swarm.store.clone()))(NodeId(id(0))).ingress);
        let port = plane.ingress.as_ref().unwrap().ports.iter().next().unwrap();
        let hosts: Vec<u8> = port.backends.iter().map(|backend| backend.addr.octets()[3]).collect();
        let behind_vip = &plane.networks[0].services.iter().next().unwrap().backends;
        assert_eq!(behind_vip.iter().map(|addr| addr.octets()[3]).collect::<Vec<_>>(), hosts);
        hosts
    };
    let running = TaskState::Running;
    let starting = TaskState::Starting;
    let stopped = TaskState::Shutdown;
    assert_eq!(put(2, 0, running, running), [10]);
    assert_eq!(put(3, 1, running, running), [10, 11]);
    assert_eq!(put(2, 0, stopped, running), [11], "before the member stops");
    assert_eq!(put(4, 0, running, starting), [11]);
    assert_eq!(put(4, 0, running, running), [10, 11]);
    assert_eq!(put(3, 1, stopped, running), [10]);
    assert_eq!(put(4, 0, stopped, running), [10, 11], "the member may not be the one that listens");
}

#[test]
fn port_on_loopback_opens_only_on_its_node() {
    let mut swarm = Swarm::new(3);
    for owner in [1, 2] {
        let Op::PutService(mut web) = service(0, 0) else { unreachable!() };
        web.ports[0].host_ip = Some(Ipv4Addr::LOCALHOST.into());
        web.spec.labels.insert(skep_types::stack::LOOPBACK_LABEL.to_owned(), NodeId(id(owner)).to_string());
        swarm.apply(vec![Op::PutService(web)]);
        swarm.apply(vec![task(1, 0, 0, 5, TaskState::Running)]);
        for n in 0..3 {
            let ports = &swarm.agents[&NodeId(id(n))].1.ingress.as_ref().unwrap().ports;
            let backends: Vec<_> = ports.iter().map(|port| port.backends.len()).collect();
            assert_eq!(backends, if n == owner { vec![1] } else { vec![] }, "node {n}");
        }
    }
}
