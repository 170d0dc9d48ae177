//! Tests of the messages for mistakes.
#![allow(clippy::unwrap_used)]

use skep_types::object::NodeState;
use skep_types::spec::{Availability, Mount, Role, ServiceMode, ServiceSpec};
use skep_types::{TaskId, Time};

use skep_state::Op;

use super::*;

const S: ServiceId = ServiceId(1);

fn node(id: u128) -> Node {
    let mut node = Node::new(NodeId(id), Role::Worker, Availability::Active);
    (node.state, node.description.hostname) = (NodeState::Ready, format!("node{id}"));
    node
}

/// Tables with three nodes, and tasks on the given ones that use the volume `pg`.
fn tables(nodes: &[u128], change: impl FnOnce(&mut ServiceSpec)) -> Store {
    let mut spec = ServiceSpec { name: "db".into(), mode: ServiceMode::Replicated { replicas: 1 }, ..ServiceSpec::default() };
    spec.task.container.mounts = vec![Mount { source: "pg".into(), ..Mount::default() }];
    change(&mut spec);
    let mut ops = vec![Op::PutRevision { service: S, revision: 1, spec: Arc::new(spec.task.clone()) }];
    ops.extend((1..=3).map(|id| Op::PutNode(Box::new(node(id)))));
    ops.push(Op::PutService(Box::new(Service::new(S, spec, Time(1)))));
    for (slot, id) in (1..).zip(nodes) {
        let mut task = Task { slot, node: Some(NodeId(*id)), ..Task::new(TaskId(slot.into()), S, "db") };
        task.status.state = TaskState::Running;
        ops.push(Op::PutTask(Box::new(task)));
    }
    let mut store = Store::default();
    store.apply(1, &Transaction::new(Time(1), vec![], ops)).unwrap();
    store
}

fn text(result: Result<Found, ControlError>) -> String {
    result.err().map(|e| e.message).unwrap_or_default()
}

#[test]
fn mistakes_are_explained_before_anything_moves() {
    let plain = |nodes: &[u128]| tables(nodes, |_| {});
    let refused = |store: &Store, volume: &str, from: Option<u128>, to: u128, expected: &str| {
        let text = text(find(store, volume, from.map(NodeId), &node(to), false));
        assert!(text.contains(expected), "{text}");
    };
    let found = find(&plain(&[1]), "pg", None, &node(2), false).unwrap_or_else(|e| panic!("{e}"));
    assert_eq!((found.from, found.volumes), (NodeId(1), vec!["pg".to_owned()]));
    refused(&plain(&[1]), "other", None, 2, "no running task of a service uses the volume other");
    refused(&plain(&[1]), "pg", None, 1, "pg is on node1 already");
    refused(&plain(&[1]), "pg", Some(3), 2, "no running task uses pg on this node, but on node1");
    refused(&plain(&[1, 2]), "pg", None, 3, "pg is on node1, node2: choose one with --from");
    refused(&plain(&[1, 1]), "pg", None, 3, "2 tasks on one node use the volume pg");
    assert!(find(&plain(&[1, 2]), "pg", Some(NodeId(2)), &node(3), false).is_ok());
    let pinned = tables(&[1], |s| s.task.placement.constraints = vec!["node.hostname==node1".into()]);
    let expected = "db is bound to node1 by node.hostname==node1: add --repin to bind it to node2, and change the stack file";
    refused(&pinned, "pg", None, 2, expected);
    assert!(find(&pinned, "pg", None, &node(2), true).is_ok());
    let labelled = tables(&[1], |s| s.task.placement.constraints = vec!["node.role==manager".into()]);
    refused(&labelled, "pg", None, 2, "--constraint-rm 'node.role==manager' db");
    let nfs = tables(&[1], |s| drop(s.task.container.mounts[0].volume_options.insert("type".into(), "nfs".into())));
    refused(&nfs, "pg", None, 2, "pg is on a server that all nodes reach");
}

#[test]
fn reports_of_the_nodes_are_checked() {
    let store = tables(&[1], |_| {});
    let found = find(&store, "pg", None, &node(2), false).unwrap_or_else(|e| panic!("{e}"));
    let volume = |size, users: &[&str]| FoundVolume {
        name: "pg".into(),
        size: Some(size),
        is_plain: true,
        users: users.iter().map(|user| (*user).to_owned()).collect(),
    };
    let report = |free, volumes| VolumeReport { free, volumes, ..VolumeReport::default() };
    let (source, target) = (node(1), node(2));
    let of = |here: FoundVolume, free, there: Vec<FoundVolume>, replace| {
        let (here, there) = (report(0, vec![here]), report(free, there));
        check(&found, (&source, &here), (&target, &there), replace).map_err(|e| e.message)
    };
    let refused = |result: Result<Option<u64>, String>, expected: &str| {
        let text = result.unwrap_err();
        assert!(text.contains(expected), "{text}");
    };
    let own = found.containers.first().unwrap().clone();
    assert_eq!(of(volume(100, &[&own]), 1000, vec![volume(0, &[])], false), Ok(Some(100)));
    refused(of(volume(100, &[&own, "backup"]), 1000, vec![], false), "the container backup on node1 uses pg, too");
    refused(of(volume(10_200_000_000, &[]), 8_000_000_000, vec![], false), "node2 has 8.0 GB free, pg needs 10 GB");
    refused(of(volume(100, &[]), 1000, vec![volume(2_000_000, &[])], false), "node2 has its own pg (2.0 MB): --replace");
    assert_eq!(of(volume(100, &[]), 1000, vec![volume(2, &[])], true), Ok(Some(100)));
    refused(of(volume(100, &[]), 1000, vec![volume(2, &["db.2"])], true), "which db.2 uses: choose another node");
    refused(of(FoundVolume { is_plain: false, ..volume(100, &[]) }, 1000, vec![], false), "the options of pg place its files");
}

#[test]
fn volume_moves_alone_to_the_node_with_the_other_volume_of_its_service() {
    let mut store = tables(&[1], |_| {});
    let mut spec = ServiceSpec { name: "both".into(), ..store.service(S).unwrap().spec.clone() };
    spec.task.container.mounts.push(Mount { source: "log".into(), ..Mount::default() });
    let mut ops = vec![Op::PutRevision { service: ServiceId(2), revision: 1, spec: Arc::new(spec.task.clone()) }];
    ops.push(Op::PutService(Box::new(Service::new(ServiceId(2), spec, Time(1)))));
    for (name, id) in [("pg", 1), ("log", 2)] {
        let volumes = [(name.to_owned(), skep_plan::volume::record_at(&store, name, NodeId(id), Time(1)))].into();
        ops.push(Op::PutNode(Box::new(Node { volumes, ..Node::clone(store.node(NodeId(id)).unwrap()) })));
    }
    store.apply(2, &Transaction::new(Time(2), vec![], ops)).unwrap();
    let found = find(&store, "log", None, &node(1), false).unwrap_or_else(|e| panic!("{e}"));
    assert_eq!((found.first.unwrap().service.id, found.from, found.volumes), (ServiceId(2), NodeId(2), vec!["log".to_owned()]));
}
