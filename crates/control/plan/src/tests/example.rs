//! Checks the example in the documentation of this crate.

use super::*;

/// Describes an operation for the example.
fn shown(store: &Store, op: &Op) -> String {
    let host = |id: Option<NodeId>| store.node(id.unwrap()).unwrap().description.hostname.clone();
    match op {
        Op::PutNode(node) => format!("PutNode  {:<6} ingress address {}", host(Some(node.id)), node.ingress_addr.unwrap()),
        Op::PutTask(task) => {
            let name = format!("web.{}", task.slot);
            let addresses: Vec<String> = task.networks.iter().map(|n| n.addr.addr.to_string()).collect();
            let (state, desired) = (task.status.state, task.desired);
            format!("PutTask  {name:<6} {state:?} to {}, {}, desired state {desired:?}", host(task.node), addresses.join(", "))
        }
        other => format!("{other:?}"),
    }
}

#[test]
fn example_in_the_documentation_is_the_output_of_the_planner() {
    let mut w = Testbed::new(2);
    w.service(3, |spec| spec.endpoint.ports = vec![port(8080)]);
    let mut ids = || {
        w.next += 1;
        w.next
    };
    let transaction = plan(&w.store, &w.dirty, &w.readings, w.now, &mut ids).transaction.unwrap();
    let example: String = transaction.ops.iter().map(|op| format!("//! {}\n", shown(&w.store, op))).collect();
    assert!(include_str!("../lib.rs").contains(&example), "the example must be:\n{example}");
}
