//! Ports on loopback and small files, which stay on their node while their services run on any.

use skep_options::standby::COPIES;
use skep_types::file_copy::{MAX_BYTES, SMALL};
use skep_types::migrations::PREVIOUS;
use skep_types::object::Node;
use skep_types::spec::{PortConfig, PublishMode};
use skep_types::stack_plan::PathFact;

use super::compose::{carry_out, goal, port, service, swarm, ties};
use super::*;

const FILE: &str = "/mnt/app.conf";

fn with_ingress() -> Store {
    let mut store = swarm();
    let spec = NetworkSpec { name: "ingress".into(), ingress: true, ..NetworkSpec::default() };
    let (subnet, gateway) = ("10.0.0.0/24".parse().unwrap(), "10.0.0.1".parse().unwrap());
    let ingress = Network { id: NetworkId(1), meta: Meta::default(), spec, subnet, gateway, vni: 4096, v6: None };
    write(&mut store, Op::PutNetwork(Box::new(ingress)));
    store
}

fn set_format(store: &mut Store, form: u32) {
    let mut node = Node::clone(store.node(NodeId(3)).unwrap());
    node.description.form = form;
    write(store, Op::PutNode(Box::new(node)));
}

fn server(addresses: &[&str]) -> StackService {
    let mut web = service("web", &["data"]);
    let at = |address: &&str| PortConfig { published: 3000, host_ip: address.parse().ok(), ..port(PublishMode::Host, None) };
    web.spec.endpoint.ports = addresses.iter().map(at).collect();
    web
}

/// Returns the tie of the first service, the node with its port, and the mode of that.
fn place(plan: &StackPlan) -> (Option<u128>, Option<u128>, PublishMode) {
    let spec = &plan.services[0].spec;
    (ties(plan)[0], spec.loopback_node().map(|node| node.0), spec.endpoint.ports[0].mode)
}

fn from_manager(mut goal: StackSpec, manager: u128) -> StackSpec {
    goal.facts.as_mut().unwrap().manager = NodeId(manager);
    goal
}

fn protected(mut goal: StackSpec) -> StackSpec {
    goal.services[0].spec.labels.insert(COPIES.to_owned(), "2".to_owned());
    goal
}

#[test]
fn port_on_loopback_stays_on_the_first_deploying_node_and_ties_nothing() {
    let mut store = with_ingress();
    let plan = deploy(&store, from_manager(goal(vec![server(&["127.0.0.1"])], &[]), 2));
    assert_eq!(place(&plan), (None, Some(2), PublishMode::Ingress));
    carry_out(&mut store, &plan);
    assert!(!deploy(&store, goal(vec![server(&["127.0.0.1"])], &[])).has_services());

    let client = service("client", &["/run/app"]);
    let plan = deploy(&store, goal(vec![server(&["127.0.0.1"]), StackService { paths: [].into(), ..client }], &[]));
    assert_eq!(ties(&plan), [None, Some(2)], "a user of the host joins the port");
}

#[test]
fn port_that_the_routing_mesh_cannot_have_ties_its_service() {
    for addresses in [&["::1"][..], &["127.0.0.1", "127.0.0.2"]] {
        assert_eq!(place(&deploy(&with_ingress(), goal(vec![server(addresses)], &[]))), (Some(1), None, PublishMode::Host));
    }
}

#[test]
fn tie_for_a_port_ends_after_the_upgrade_if_data_need_protection() {
    let (mut store, web) = (with_ingress(), || goal(vec![server(&["127.0.0.1"])], &[]));
    set_format(&mut store, PREVIOUS.objects);
    let plan = deploy(&store, from_manager(web(), 2));
    assert_eq!(place(&plan), (Some(2), None, PublishMode::Host));
    carry_out(&mut store, &plan);
    set_format(&mut store, PREVIOUS.objects + 1);
    assert!(!deploy(&store, web()).has_services());
    assert_eq!(place(&deploy(&store, protected(web()))), (None, Some(2), PublishMode::Ingress));
}

/// Returns a goal whose service reads a file of this size. The nodes with an inode have it.
fn reader(path: &str, inodes: [u64; 3], bytes: u64) -> StackSpec {
    let mut goal = goal(vec![service("web", &[path])], &[(path, inodes)]);
    goal.services[0].spec.task.container.mounts[0].read_only = true;
    for fact in goal.facts.as_mut().unwrap().paths.values_mut().flat_map(|answers| answers.values_mut()) {
        if let PathFact::Filled { size, .. } = fact {
            *size = Some(bytes);
        }
    }
    goal
}

/// Returns the tie of the first service, and the node whose file it follows.
fn source(plan: &StackPlan) -> (Option<u128>, Option<u128>) {
    (ties(plan)[0], plan.services[0].spec.task.container.copied_files().next().map(|file| file.node.0))
}

#[test]
fn only_a_small_file_of_one_node_is_copied() {
    for (path, inodes, bytes, expected) in [
        (FILE, [0, 7, 0], SMALL, (None, Some(2))),
        (FILE, [0, 7, 0], SMALL + 1, (Some(2), None)),
        (FILE, [6, 7, 8], 1, (None, None)),
        ("/var/log/auth", [0, 7, 0], 1, (Some(2), None)),
    ] {
        assert_eq!(source(&deploy(&swarm(), reader(path, inodes, bytes))), expected, "{path} {inodes:?} {bytes}");
    }
    let mut written = reader(FILE, [0, 7, 0], 1);
    written.services[0].spec.task.container.mounts[0].read_only = false;
    assert_eq!(source(&deploy(&swarm(), written)), (Some(2), None));
}

#[test]
fn copy_outlasts_its_node_and_ends_when_the_file_is_large() {
    let mut store = swarm();
    let plan = deploy(&store, reader(FILE, [0, 7, 0], 1));
    carry_out(&mut store, &plan);
    assert!(!deploy(&store, reader(FILE, [0; 3], 1)).has_services());
    assert_eq!(source(&deploy(&store, reader(FILE, [0, 7, 0], MAX_BYTES + 1))), (Some(2), None));
    write(&mut store, Op::DeleteNode(NodeId(2)));
    assert_eq!(source(&deploy(&store, reader(FILE, [0; 3], 1))), (None, Some(2)));
    assert_eq!(source(&deploy(&store, reader(FILE, [0, 0, 8], 1))), (None, Some(3)));
}

#[test]
fn tie_for_a_file_ends_after_the_upgrade_if_data_need_protection() {
    let (mut store, web) = (swarm(), || reader(FILE, [0, 7, 0], 1));
    set_format(&mut store, PREVIOUS.objects);
    let plan = deploy(&store, web());
    assert_eq!(source(&plan), (Some(2), None));
    carry_out(&mut store, &plan);
    set_format(&mut store, PREVIOUS.objects + 1);
    assert!(!deploy(&store, web()).has_services());
    assert_eq!(source(&deploy(&store, protected(web()))), (None, Some(2)));
}
