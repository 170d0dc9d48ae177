//! Tests that fields of a newer release survive an older one.

#![allow(clippy::unwrap_used)]
use super::*;
use crate::{Dump, Rejection};
use skep_types::net::V6Range;
use skep_types::object::{Meta, Network, Node, Service};
use skep_types::spec::{
    Availability, EndpointSpec, NetworkSpec, PortConfig, Protocol, PublishMode, Role, ServiceMode, ServiceSpec, TaskSpec,
};
use skep_types::stamp::{ClaimedFiles, VolumeClaim};
use skep_types::volume_record::VolumeRecord;
use skep_types::{NetworkId, NodeId, ServiceId, Time};

fn node() -> Node {
    Node::new(NodeId(1), Role::Worker, Availability::Active)
}

fn service() -> Service {
    let port = |target| PortConfig {
        name: String::new(),
        protocol: Protocol::Tcp,
        target,
        published: target,
        mode: PublishMode::Ingress,
        host_ip: None,
    };
    let spec = ServiceSpec {
        name: "web".into(),
        endpoint: EndpointSpec { ports: vec![port(80), port(81)], ..EndpointSpec::default() },
        ..ServiceSpec::default()
    };
    Service { revision: 3, ..Service::new(ServiceId(2), spec, Time(0)) }
}

fn at<'a>(tree: &'a mut Value, path: &[&str]) -> &'a mut Value {
    path.iter().fold(tree, |tree, name| match tree {
        Value::Array(list) => &mut list[name.parse::<usize>().unwrap()],
        Value::Map(map) => {
            let i = map.iter().position(|(k, _)| k.as_str() == Some(name)).unwrap_or_else(|| panic!("no {name}"));
            &mut map[i].1
        }
        other => panic!("{name} in {other}"),
    })
}

/// Adds a field that no release knows.
fn grow(tree: &mut Value, path: &[&str], value: i64) {
    let Value::Map(map) = at(tree, path) else { panic!("{path:?} is no map") };
    map.push((Value::from("of_the_future"), Value::Map(vec![(Value::from("x"), Value::from(value))])));
}

/// The previous format of a network, written before IPv6 was supported.
#[test]
fn network_of_older_release_has_no_ipv6() {
    let spec = NetworkSpec { name: "old".into(), ipv6: true, ..NetworkSpec::default() };
    let subnet = "10.0.1.0/24".parse().unwrap();
    let (id, meta, gateway) = (NetworkId(3), Meta::default(), "10.0.1.1".parse().unwrap());
    let v6 = Some(V6Range { subnet: "fd00::/64".parse().unwrap(), gateway: "fd00::1".parse().unwrap() });
    let op = Op::PutNetwork(Box::new(Network { id, meta, spec, subnet, gateway, vni: 4097, v6 }));
    let mut t = tree(&encode(&Transaction::new(Time(5), vec![], vec![op])).unwrap()).unwrap();
    let drop = |t: &mut Value, path: &[&str], names: &[&str]| {
        let Value::Map(map) = at(t, path) else { panic!("{path:?} is no map") };
        map.retain(|(k, _)| !names.contains(&k.as_str().unwrap()));
    };
    drop(&mut t, &["ops", "0", "PutNetwork"], &["v6"]);
    drop(&mut t, &["ops", "0", "PutNetwork", "spec"], &["ipv6", "subnet6", "gateway6"]);
    let (old, _) = decode::<Transaction>(&bytes(&t).unwrap()).unwrap();
    let mut store = Store::default();
    store.apply(1, &old).unwrap();
    let network = store.network(NetworkId(3)).unwrap();
    assert_eq!((network.v6, network.spec.ipv6, network.spec.subnet6), (None, false, None));
    assert_eq!(network.with_v6("10.0.1.2/24".parse().unwrap()).len(), 1);
}

/// A transaction as a newer release would write it: a node, and a service with new fields at its root, in its task and
/// in one of its ports.
fn newer() -> Vec<u8> {
    let spec = Arc::new(TaskSpec::default());
    let revision = Op::PutRevision { service: ServiceId(2), revision: 3, spec };
    let ops = vec![Op::PutNode(Box::new(node())), Op::PutService(Box::new(service())), revision];
    let mut t = tree(&encode(&Transaction::new(Time(5), vec![], ops)).unwrap()).unwrap();
    grow(&mut t, &["ops", "0", "PutNode"], 1);
    grow(&mut t, &["ops", "1", "PutService"], 2);
    grow(&mut t, &["ops", "1", "PutService", "spec", "task"], 3);
    grow(&mut t, &["ops", "1", "PutService", "spec", "endpoint", "ports", "1"], 4);
    grow(&mut t, &["ops", "2", "PutRevision", "spec"], 5);
    bytes(&t).unwrap()
}

fn stored() -> Store {
    let mut store = Store::default();
    store.apply(7, &Transaction::decode(&newer()).unwrap()).unwrap();
    store
}

/// Returns an object as a release that knows the fields would read it.
fn seen<T: Serialize>(object: &T, fields: Option<&Arc<Unknown>>) -> Value {
    let mut all = tree(&encode(object).unwrap()).unwrap();
    fields.unwrap().add_to(&mut all);
    all
}

#[test]
fn changed_object_keeps_unknown_fields() {
    let store = stored();
    assert_eq!(store.unknown.len(), 3);
    let mut service = (**store.service(ServiceId(2)).unwrap()).clone();
    service.spec.mode = ServiceMode::Replicated { replicas: 9 };
    let edit = Transaction::new(Time(6), vec![], vec![Op::PutService(Box::new(service.clone()))]);
    let decoded = Transaction::decode(&store.encode(&edit).unwrap()).unwrap();
    assert_eq!(decoded.ops, edit.ops);
    // A newer release reads the same bytes: its fields are in place, next to the edited value.
    let carried: BTreeMap<ObjectKey, Arc<Unknown>> = decoded.unknown.iter().map(|(k, u)| (*k, Arc::new(u.clone()))).collect();
    let mut whole = seen(&service, carried.get(&ObjectKey::Service(ServiceId(2))));
    for (path, value) in [(&[][..], 2), (&["spec", "task"], 3), (&["spec", "endpoint", "ports", "1"], 4)] {
        assert_eq!(at(at(&mut whole, path), &["of_the_future", "x"]).as_i64(), Some(value), "{path:?}");
    }
    assert_eq!(at(&mut whole, &["spec", "mode", "Replicated", "replicas"]).as_i64(), Some(9));
    // The fields are also kept in the store that applies the transaction.
    let mut after = store.clone();
    after.apply(8, &decoded).unwrap();
    assert_eq!(after.unknown, store.unknown);
}

#[test]
fn removed_part_of_an_object_takes_its_unknown_fields_along() {
    let holder = |names: &[&str]| {
        let record = |name: &&str| {
            let claim = VolumeClaim { name: (*name).to_owned(), generation: 1, files: ClaimedFiles::Any };
            (claim.name.clone(), VolumeRecord::new(claim, NodeId(1), Time(1)))
        };
        let node = Node { volumes: names.iter().map(record).collect(), ..node() };
        Transaction::new(Time(5), vec![], vec![Op::PutNode(Box::new(node))])
    };
    let mut newer = tree(&encode(&holder(&["a", "b"])).unwrap()).unwrap();
    for path in [&[][..], &["volumes", "a"], &["volumes", "b"]] {
        grow(at(&mut newer, &["ops", "0", "PutNode"]), path, 1);
    }
    let mut store = Store::default();
    store.apply(7, &Transaction::decode(&bytes(&newer).unwrap()).unwrap()).unwrap();
    for names in [&["b"][..], &[]] {
        let decoded = Transaction::decode(&store.encode(&holder(names)).unwrap()).unwrap();
        assert_eq!(decoded.ops, holder(names).ops);
        assert_eq!(decoded.unknown[0].1.0.to_string().matches("of_the_future").count(), 1 + names.len());
    }
}

#[test]
fn unknown_fields_are_dropped_when_overwritten_or_deleted() {
    let mut store = stored();
    // The proposer knows the fields and left them out.
    let plain = encode(&Transaction::new(Time(6), vec![], vec![Op::PutNode(Box::new(node()))])).unwrap();
    store.apply(8, &Transaction::decode(&plain).unwrap()).unwrap();
    assert!(!store.unknown.contains_key(&ObjectKey::Node(NodeId(1))));
    let gone = vec![Op::DeleteService(ServiceId(2)), Op::DeleteRevision { service: ServiceId(2), revision: 3 }];
    store.apply(9, &Transaction::new(Time(7), vec![], gone)).unwrap();
    assert!(store.unknown.is_empty());
}

#[test]
fn rejected_transaction_stores_no_unknown_fields() {
    let mut store = Store::default();
    let mut t = Transaction::decode(&newer()).unwrap();
    t.reads.push((ObjectKey::Node(NodeId(1)), skep_types::object::Version(4)));
    assert!(matches!(store.apply(7, &t), Err(Rejection::Stale { .. })));
    assert!(store.unknown.is_empty());
}

#[test]
fn snapshots_keep_unknown_fields() {
    let store = stored();
    let written = encode(&store.dump()).unwrap();
    let again = Store::restore(skep_msgpack::from_slice::<Dump>(&written).unwrap()).unwrap();
    assert_eq!((again.unknown.clone(), encode(&again.dump()).unwrap()), (store.unknown.clone(), written));
    // A newer release writes the fields inside its objects. They are recognised there as well.
    let inside = seen(&node(), store.unknown.get(&ObjectKey::Node(NodeId(1))));
    let record = Value::Binary(bytes(&inside).unwrap());
    let mut dump = tree(&encode(&stored().dump()).unwrap()).unwrap();
    *at(&mut dump, &["nodes", "0"]) = record;
    let Value::Map(fields) = &mut dump else { panic!("no map") };
    fields.retain(|(k, _)| k.as_str() != Some("unknown"));
    let read = Store::restore(skep_msgpack::from_slice::<Dump>(&bytes(&dump).unwrap()).unwrap()).unwrap();
    assert_eq!(read.unknown.get(&ObjectKey::Node(NodeId(1))), store.unknown.get(&ObjectKey::Node(NodeId(1))));
}

#[test]
fn fields_kept_by_older_release_are_read_by_newer_one() {
    // An older release did not know the field `renew`.
    let mut whole = tree(&encode(&Node { renew: true, ..node() }).unwrap()).unwrap();
    let Value::Map(fields) = &mut whole else { panic!("no map") };
    let renew = fields.iter().position(|(k, _)| k.as_str() == Some("renew")).unwrap();
    let renew = Unknown(Value::Map(vec![fields.remove(renew)]));
    let kept = tree(&encode(&vec![(ObjectKey::Node(NodeId(1)), renew)]).unwrap()).unwrap();
    let keep = |tree: &mut Value| {
        let Value::Map(fields) = tree else { panic!("no map") };
        fields.push((Value::from("unknown"), kept.clone()));
        bytes(tree).unwrap()
    };
    let plain = Transaction::new(Time(5), vec![], vec![Op::PutNode(Box::new(node()))]);
    let mut written = tree(&encode(&plain).unwrap()).unwrap();
    *at(&mut written, &["ops", "0", "PutNode"]) = whole.clone();
    let read = Transaction::decode(&keep(&mut written)).unwrap();
    assert_eq!(read.ops, [Op::PutNode(Box::new(Node { renew: true, ..node() }))]);
    assert!(read.unknown.is_empty());
    // The same in a snapshot written by the older release.
    let mut store = Store::default();
    store.apply(7, &plain).unwrap();
    let mut written = tree(&encode(&store.dump()).unwrap()).unwrap();
    *at(&mut written, &["nodes", "0"]) = Value::Binary(bytes(&whole).unwrap());
    let read = Store::restore(skep_msgpack::from_slice::<Dump>(&keep(&mut written)).unwrap()).unwrap();
    assert!(read.node(NodeId(1)).unwrap().renew);
    assert!(read.unknown.is_empty());
}

#[test]
fn unknown_fields_are_not_added_to_list_of_different_length() {
    let store = stored();
    let mut service = (**store.service(ServiceId(2)).unwrap()).clone();
    service.spec.endpoint.ports.remove(0);
    let mut whole = seen(&service, store.unknown.get(&ObjectKey::Service(ServiceId(2))));
    assert!(!at(&mut whole, &["spec", "endpoint", "ports", "0"]).to_string().contains("of_the_future"));
}

#[test]
fn address_of_a_port_keeps_its_stored_form() {
    for (address, stored) in
        [("127.0.0.1", Value::Array([127, 0, 0, 1].map(Value::from).into())), ("::1", Value::from("::1")), ("", Value::Nil)]
    {
        let mut port = service().spec.endpoint.ports.remove(0);
        port.host_ip = address.parse().ok();
        let bytes = skep_msgpack::to_vec(&port).unwrap();
        assert_eq!(*at(&mut tree(&bytes).unwrap(), &["host_ip"]), stored);
        assert_eq!(skep_msgpack::from_slice::<PortConfig>(&bytes).unwrap(), port);
    }
}
