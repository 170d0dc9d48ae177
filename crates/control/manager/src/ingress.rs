//! Reports nodes that have no address on the ingress network because it is full. Published ports and host names
//! do not work there.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use skep_state::Store;
use skep_types::NodeId;
use skep_types::object::{Network, Node};

use crate::shared::Shared;

/// Interval at which the leader looks for such nodes.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the ingress network if all of its addresses are in use. (Every new node briefly has no address.)
pub(crate) fn full_network(store: &Store) -> Option<&Arc<Network>> {
    store.ingress().filter(|network| store.free_address(network, None).is_none())
}

/// The message of a node without an address on the full ingress network.
pub(crate) fn message(node: &Node, full: &Network) -> Option<String> {
    node.ingress_addr.is_none().then(|| {
        format!(
            "no free address on the ingress network ({}): published ports and host names do not work on this node; create \
             the ingress network again with a larger subnet",
            full.subnet
        )
    })
}

/// Logs each node without an address once.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut known: BTreeSet<NodeId> = BTreeSet::new();
    loop {
        tokio::time::sleep_until(shared.next_turn(CHECK_INTERVAL)).await;
        let store = shared.store();
        let Some(full) = full_network(&store) else {
            known.clear();
            continue;
        };
        let affected: Vec<_> = store.nodes().filter_map(|n| Some((n, message(n, full)?))).collect();
        for (node, message) in affected.iter().filter(|(n, _)| !known.contains(&n.id)) {
            tracing::warn!(node = %node.id, hostname = node.description.hostname, "{message}");
        }
        known = affected.iter().map(|(n, _)| n.id).collect();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use skep_state::{Op, Transaction};
    use skep_types::object::Meta;
    use skep_types::spec::{Availability, NetworkSpec, Role};
    use skep_types::{NetworkId, Time};

    #[test]
    fn node_without_ingress_address_is_reported_if_network_is_full() {
        let spec = NetworkSpec { name: "ingress".into(), ingress: true, ..NetworkSpec::default() };
        let (subnet, gateway) = ("10.0.0.0/30".parse().unwrap(), "10.0.0.1".parse().unwrap());
        let network = Network { id: NetworkId(1), meta: Meta::default(), spec, subnet, gateway, vni: 4096, v6: None };
        let node = |id| Node::new(NodeId(id), Role::Worker, Availability::Active);
        let mut store = Store::default();
        let write = |store: &mut Store, ops| {
            store.apply(store.applied() + 1, &Transaction::new(Time(0), vec![], ops)).unwrap();
        };
        write(&mut store, vec![Op::PutNetwork(Box::new(network)), Op::PutNode(Box::new(node(2)))]);
        assert!(full_network(&store).is_none(), "the node gets the free address soon");
        let first = Node { ingress_addr: Some("10.0.0.2".parse().unwrap()), ..node(1) };
        write(&mut store, vec![Op::PutNode(Box::new(first.clone()))]);
        let full = full_network(&store).unwrap();
        assert_eq!(message(&first, full), None);
        assert!(message(&node(2), full).unwrap().starts_with("no free address on the ingress network (10.0.0.0/30)"));
    }
}
