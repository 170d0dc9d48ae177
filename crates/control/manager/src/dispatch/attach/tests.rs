//! Tests of attachment lists.

#![allow(clippy::unwrap_used)]
use skep_types::NetworkId;
use skep_types::net::V6Range;
use skep_types::object::Meta;
use skep_types::spec::{Availability, NetworkSpec, Role};

use super::*;

const NODE: NodeId = NodeId(1);

/// Two nodes, an attachable network and a network for tasks only. Each network has five free addresses.
fn tables() -> Store {
    let mut store = Store::default();
    let network = |id: u8, name: &str, attachable| {
        let subnet = Ipv4Net::new(Ipv4Addr::new(10, 0, id, 0), 29);
        let spec = NetworkSpec { name: name.into(), attachable, ..NetworkSpec::default() };
        let v6 = attachable.then(|| V6Range { subnet: "fd00:5::/64".parse().unwrap(), gateway: "fd00:5::1".parse().unwrap() });
        let (meta, gateway, id) = (Meta::default(), subnet.nth(1).unwrap(), u128::from(id));
        Op::PutNetwork(Box::new(Network { id: NetworkId(id), meta, spec, subnet, gateway, vni: 4096 + id as u32, v6 }))
    };
    let node = |n: u128| Op::PutNode(Box::new(Node::new(NodeId(n), Role::Worker, Availability::Active)));
    write(&mut store, vec![network(1, "open", true), network(2, "closed", false), node(1), node(2)]);
    store
}

fn write(store: &mut Store, ops: Vec<Op>) {
    store.apply(store.applied() + 1, &Transaction::new(Time(0), vec![], ops)).unwrap();
}

fn desired(container: char, network: &str) -> AttachmentRequest {
    let container = container.to_string().repeat(64);
    AttachmentRequest { names: vec![container[..4].to_owned()], container, network: network.into(), addr: None, addr6: None }
}

/// Processes a list, writes the result and returns the answers.
fn ask(store: &mut Store, node: NodeId, number: u64, desired: Vec<AttachmentRequest>) -> Vec<Result<String, String>> {
    let (_, ops, answer) = decide(store, &store.node(node).unwrap().clone(), &AttachmentRequests { number, desired }, Time(0));
    write(store, ops);
    match answer {
        AttachmentResponse::Given { given, .. } => {
            given.into_iter().map(|g| g.map(|h| h.addr.to_string()).map_err(|e| e.message)).collect()
        }
        AttachmentResponse::Late { noted } => vec![Err(format!("late: {noted}"))],
    }
}

#[test]
fn list_keeps_named_attachments_and_releases_others() {
    let mut s = tables();
    let first = ask(&mut s, NODE, 1, vec![desired('a', "open"), desired('b', "open")]);
    assert_eq!(first, [Ok("10.0.1.2/29".into()), Ok("10.0.1.3/29".into())]);
    assert_eq!(ask(&mut s, NodeId(2), 1, vec![desired('c', "open")]), [Ok("10.0.1.4/29".into())]);
    // The existing attachment keeps its address although a new one comes first; the new one gets the released address.
    let next = ask(&mut s, NODE, 2, vec![desired('d', "open"), desired('b', &NetworkId(1).to_string())]);
    assert_eq!(next, [Ok("10.0.1.2/29".into()), Ok("10.0.1.3/29".into())]);
    assert_eq!(s.attached(NetworkId(1)).count(), 3);
    // A container that requests a network by name and by id is attached once.
    let twice = ask(&mut s, NODE, 3, vec![desired('d', &NetworkId(1).to_string()), desired('d', "open"), desired('b', "open")]);
    assert_eq!(twice, [Ok("10.0.1.2/29".into()), Ok("10.0.1.2/29".into()), Ok("10.0.1.3/29".into())]);
    assert_eq!(s.attached(NetworkId(1)).count(), 3);
    write(&mut s, vec![Op::DeleteNode(NODE)]);
    assert_eq!(s.attached(NetworkId(1)).count(), 1);
}

#[test]
fn outdated_list_changes_nothing() {
    let mut s = tables();
    let _ = ask(&mut s, NODE, 5, vec![desired('a', "open")]);
    let before = s.node(NODE).unwrap().attached.clone();
    for number in [4, 5] {
        assert_eq!(ask(&mut s, NODE, number, vec![]), [Err("late: 5".into())]);
    }
    assert_eq!(s.node(NODE).unwrap().attached, before);
}

#[test]
fn invalid_attachments_fail_individually() {
    let mut s = tables();
    let at = |c, last| AttachmentRequest { addr: Some(Ipv4Addr::new(10, 0, 1, last)), ..desired(c, "open") };
    let bad = AttachmentRequest { container: "short".into(), ..desired('x', "open") };
    let all =
        vec![at('a', 5), desired('b', "closed"), desired('c', "nosuch"), at('d', 5), at('e', 200), at('f', 7), bad, at('a', 5)];
    let given = ask(&mut s, NODE, 1, all);
    let failed = "attaching to network failed, make sure your network options are correct and check manager logs: ";
    let texts: Vec<String> = given.into_iter().map(|g| g.unwrap_or_else(|e| e.replace(failed, "… "))).collect();
    let closed = "rpc error: code = PermissionDenied desc = network closed not manually attachable";
    assert_eq!(
        texts,
        [
            "10.0.1.5/29".to_owned(),
            format!("Could not attach to network closed: {closed}"),
            "network nosuch not found".into(),
            "… address already in use: 10.0.1.5 on network open".into(),
            "… no configured subnet contains IP address 10.0.1.200".into(),
            "… no configured subnet contains IP address 10.0.1.7".into(),
            "… a container must have an id, and up to 32 names of up to 253 bytes, with at most 256 KiB of names on its node"
                .into(),
            "10.0.1.5/29".into(),
        ]
    );
    assert_eq!(s.attached(NetworkId(1)).count(), 1);
}

#[test]
fn requested_ipv6_address_implies_ipv4_address() {
    let mut s = tables();
    let at = |c, six: &str| AttachmentRequest { addr6: Some(six.parse().unwrap()), ..desired(c, "open") };
    let both = |c, last, six: &str| AttachmentRequest { addr: Some(Ipv4Addr::new(10, 0, 1, last)), ..at(c, six) };
    let all = vec![at('a', "fd00:5::5"), at('b', "fd00:5::5"), both('d', 3, "fd00:5::4"), both('e', 4, "fd00:5::4")];
    let texts: Vec<String> = ask(&mut s, NODE, 1, all.clone()).into_iter().map(|g| g.unwrap_or_else(|e| e)).collect();
    assert_eq!((texts[0].as_str(), texts[3].as_str()), ("10.0.1.5/29", "10.0.1.4/29"));
    assert!(texts[1].ends_with("address already in use: 10.0.1.5 on network open"), "{}", texts[1]);
    assert!(texts[2].ends_with("fd00:5::4 is paired with 10.0.1.4 on this network, not with 10.0.1.3"), "{}", texts[2]);
    // Repeating the request returns the existing attachment.
    assert_eq!(ask(&mut s, NODE, 2, all)[0].as_deref(), Ok("10.0.1.5/29"));

    for number in [3, 4] {
        assert_eq!(ask(&mut s, NODE, number, vec![both('c', 6, "fd00:5::100")]), [Ok("10.0.1.6/29".into())]);
    }
    let taken = ask(&mut s, NodeId(2), 1, vec![at('f', "fd00:5::100")]).remove(0).unwrap_err();
    assert!(taken.ends_with("address already in use: fd00:5::100 on network open"), "{taken}");
}

#[test]
fn released_addresses_of_full_network_are_reused() {
    let mut s = tables();
    let all = ['a', 'b', 'c', 'd', 'e', 'f'];
    let given = ask(&mut s, NODE, 1, all.iter().map(|c| desired(*c, "open")).collect());
    assert_eq!(given.iter().filter(|g| g.is_ok()).count(), 5);
    assert!(given[5].as_ref().is_err_and(|e| e.contains("could not find an available IP")), "{given:?}");
    let rest = all[1..].iter().map(|c| desired(*c, "open")).collect();
    assert!(ask(&mut s, NODE, 2, rest).iter().all(Result::is_ok));
    // A network with attached containers cannot be removed.
    let e = s.apply(99, &Transaction::new(Time(0), vec![], vec![Op::DeleteNetwork(NetworkId(1))])).unwrap_err();
    assert!(e.to_string().starts_with("in use by container ffffffffffff on node "), "{e}");
}

#[test]
fn names_of_all_containers_leave_room_in_the_node_object() {
    let large = AttachmentRequest { names: vec!["a".repeat(MAX_NAME_LENGTH); MAX_NAMES], ..desired('a', "open") };
    let mut list = AttachmentRequests { number: 1, desired: vec![large; MAX_REQUESTS + 1] };
    limit_requests(&mut list);
    assert_eq!(list.desired.len(), MAX_REQUESTS);
    assert!(list.desired.iter().flat_map(|desired| &desired.names).map(String::len).sum::<usize>() <= MAX_NAME_BYTES);
    let answers = ask(&mut tables(), NODE, 1, list.desired);
    assert!(answers[0].is_ok() && answers[MAX_REQUESTS - 1].as_ref().is_err_and(|e| e.contains("256 KiB of names")));
}
