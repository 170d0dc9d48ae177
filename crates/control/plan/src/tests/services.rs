//! Tests of replicated services, restarts and allocation.

use super::*;

#[test]
fn service_is_planned_in_one_transaction() {
    let mut w = Testbed::new(3);
    w.service(6, |s| s.endpoint.ports = vec![port(0)]);
    assert!(w.plan() <= 2);
    assert_eq!(w.store.service(S).unwrap().ports[0].published, 30_000);
    let tasks: Vec<_> = w.store.tasks().cloned().collect();
    assert!(tasks.iter().all(|t| t.status.state == TaskState::Assigned && t.networks.len() == 1));
    w.settle();
    assert_eq!(w.per_node(), [2, 2, 2]);
    assert_eq!(w.running().iter().map(|t| t.slot).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6]);
    assert!(w.store.nodes().all(|n| n.ingress_addr.is_some()));
    assert_eq!(w.plan(), 0);
    assert_eq!(w.wake, None);
}

#[test]
fn scaling_keeps_balance_and_reuses_slots() {
    let mut w = Testbed::new(3);
    w.service(7, |_| {});
    w.settle();
    w.update(|s| s.mode = ServiceMode::Replicated { replicas: 3 });
    w.settle();
    assert_eq!(w.per_node(), [1, 1, 1]);
    assert_eq!(w.store.tasks().count(), 3);
    w.update(|s| s.mode = ServiceMode::Replicated { replicas: 0 });
    w.settle();
    assert_eq!(w.store.tasks().count(), 0);
    w.update(|s| s.mode = ServiceMode::Replicated { replicas: 2 });
    w.settle();
    assert_eq!(w.running().iter().map(|t| t.slot).collect::<Vec<_>>(), [1, 2]);
    w.write(vec![Op::DeleteService(S)]);
    w.settle();
    assert_eq!((w.store.tasks().count(), w.store.revisions(S).count()), (0, 0));
}

#[test]
fn failed_task_is_replaced_after_delay_and_history_is_kept() {
    let mut w = Testbed::new(1);
    w.service(1, |_| {});
    w.settle();
    for _ in 0..8 {
        let t = w.running()[0].clone();
        w.report(&t, TaskState::Failed);
        let died = w.now;
        w.settle();
        assert!(w.running().is_empty());
        assert_eq!(w.wake, Some(died.after(Duration::from_secs(5))));
        w.pass(6);
        assert_ne!(w.running()[0].id, t.id);
    }
    assert_eq!(w.store.tasks().count(), 5);
}

#[test]
fn restart_attempts_and_condition_none_are_respected() {
    let mut w = Testbed::new(1);
    w.service(1, |s| s.task.restart = Some(RestartPolicy { max_attempts: 2, delay: Duration::ZERO, ..Default::default() }));
    w.settle();
    for _ in 0..3 {
        let t = w.running()[0].clone();
        w.report(&t, TaskState::Failed);
        w.pass(100);
    }
    assert!(w.running().is_empty());
    assert_eq!(w.store.tasks().count(), 3);
    let mut w = Testbed::new(1);
    w.service(1, |s| s.task.restart = Some(RestartPolicy { condition: RestartCondition::None, ..Default::default() }));
    w.settle();
    let t = w.running()[0].clone();
    w.report(&t, TaskState::Complete);
    w.pass(100);
    assert_eq!((w.running().len(), w.store.tasks().count()), (0, 1));
}

#[test]
fn tasks_of_down_and_drained_nodes_are_replaced_at_once() {
    let mut w = Testbed::new(3);
    w.service(6, |_| {});
    w.settle();
    w.node(1, |n| n.state = NodeState::Down);
    assert_eq!(w.plan(), 1);
    assert!(w.store.tasks().filter(|t| t.is_desired()).all(|t| t.desired == TaskState::Running && t.node != Some(NodeId(1))));
    w.settle();
    assert_eq!(w.per_node(), [3, 3]);
    w.node(1, |n| n.state = NodeState::Ready);
    w.settle();
    assert_eq!(w.per_node(), [3, 3]);
    w.node(2, |n| n.spec.availability = Availability::Drain);
    w.settle();
    assert_eq!(w.per_node(), [3, 3]);
    assert!(w.running().iter().all(|t| t.node != Some(NodeId(2))));
    w.write(vec![Op::DeleteNode(NodeId(3))]);
    w.settle();
    assert_eq!(w.per_node(), [6]);
    assert!(w.store.tasks_of_node(NodeId(3)).all(|t| t.status.state == TaskState::Orphaned));
}

#[test]
fn tasks_of_down_node_are_replaced_after_its_delay() {
    let mut w = Testbed::new(3);
    w.service(6, |_| {});
    w.settle();
    let at = w.now.after(Duration::from_secs(10));
    w.node(1, |n| (n.state, n.replace_at) = (NodeState::Down, Some(at)));
    w.pass(9);
    assert_eq!(w.per_node(), [2, 2, 2]);
    w.pass(2);
    assert_eq!(w.per_node(), [3, 3]);
    // An operator who drains a node does not want to wait.
    let at = w.now.after(Duration::from_secs(10));
    w.node(2, |n| (n.state, n.replace_at, n.spec.availability) = (NodeState::Down, Some(at), Availability::Drain));
    w.settle();
    assert_eq!(w.per_node(), [6]);
}

#[test]
fn busy_node_keeps_its_tasks_and_gets_no_new_ones() {
    let mut w = Testbed::new(2);
    w.service(4, |_| {});
    w.settle();
    w.node(1, |n| n.busy = true);
    w.settle();
    assert_eq!(w.per_node(), [2, 2]);
    w.update(|s| s.mode = ServiceMode::Replicated { replicas: 6 });
    w.settle();
    assert_eq!(w.per_node(), [2, 4]);
}

#[test]
fn unschedulable_task_shows_reason_and_is_retried() {
    let mut w = Testbed::new(3);
    w.node(3, |n| n.spec.availability = Availability::Pause);
    w.node(2, |n| drop(n.spec.labels.insert("disk".into(), "hdd".into())));
    w.service(1, |s| s.task.placement.constraints = vec!["node.labels.disk == SSD".into()]);
    w.settle();
    let t = w.store.tasks().next().unwrap().clone();
    let err = "no suitable node (scheduling constraints not satisfied on 2 nodes; 1 node not available for new tasks)";
    assert_eq!(t.status.err.as_deref(), Some(err));
    w.node(1, |n| drop(n.spec.labels.insert("disk".into(), "ssd".into())));
    w.settle();
    assert_eq!(w.running()[0].node, Some(NodeId(1)));
    let mut w = Testbed::new(2);
    w.service(9, |s| s.task.resources.reserve_memory = 2 << 30);
    w.settle();
    assert_eq!(w.per_node(), [4, 4]);
    assert!(
        w.store.unplaced().all(|t| t.status.err.as_deref() == Some("no suitable node (insufficient resources on 2 nodes)"))
    );
}

#[test]
fn ingress_network_has_addresses_for_every_node() {
    let empty = skep_state::Store::default();
    let (usual, chosen) = ([net("10.0.0.0/8")], [net("20.20.0.0/16")]);
    assert_eq!(allocate::ingress_subnet(&empty, &usual, 24).unwrap(), net("198.18.0.0/15"));
    assert_eq!(allocate::subnet(&empty, &usual, 24).unwrap(), net("10.0.1.0/24"), "as in Docker");
    // A pool that the user has chosen also contains the ingress network.
    assert_eq!(allocate::ingress_subnet(&empty, &chosen, 24).unwrap(), net("20.20.0.0/24"));
    assert_eq!(allocate::subnet(&empty, &chosen, 24).unwrap(), net("20.20.0.0/24"));
    assert_eq!(allocate::ingress_subnet(&empty, &usual, 20).unwrap(), net("10.0.0.0/20"));
}

#[test]
fn subnet_allocation_and_constraint_errors() {
    let w = Testbed::new(0);
    assert_eq!(allocate::subnet(&w.store, &[net("10.0.0.0/8")], 24).unwrap(), net("10.0.1.0/24"));
    assert!(allocate::subnet(&w.store, &[net("10.0.0.0/24")], 24).is_err());
    // The first pool is full, so the next one is used.
    let pools = [net("10.0.0.0/24"), net("172.30.0.0/16")];
    assert_eq!(allocate::subnet(&w.store, &pools, 24).unwrap(), net("172.30.0.0/24"));
    assert_eq!(allocate::vni(&w.store), Ok(4097));
    let first = allocate::subnet6(&w.store, ClusterId(7)).unwrap();
    assert_eq!((first.prefix, first.addr.octets()[0]), (64, 0xfd));
    assert_ne!(allocate::subnet6(&w.store, ClusterId(7 << 100)).unwrap(), first, "each swarm has a range of its own");
    let of = |subnet6: Option<&str>, gateway6: Option<&str>| {
        let subnet6 = subnet6.map(|s| s.parse().unwrap());
        let spec = NetworkSpec { subnet6, gateway6: gateway6.map(|g| g.parse().unwrap()), ..NetworkSpec::default() };
        allocate::side6(&w.store, ClusterId(7), &spec, net("10.9.0.0/24"))
    };
    assert_eq!(of(None, None).unwrap().subnet, first);
    assert_eq!(of(Some("fd00::5/120"), None).unwrap().gateway.to_string(), "fd00::1");
    assert!(of(Some("fd00::/121"), None).unwrap_err().contains("is too small"));
    assert!(of(Some("fd00::/64"), Some("fd00:0:0:1::1")).unwrap_err().contains("no matching subnet for gateway"));
    for (text, err) in [
        ("node.role=manager", "constraint expected one operator from ==, !="),
        ("node..role ü==x", "key 'node..role ü' is invalid"),
        ("node.role==", "value '' is invalid"),
        ("node.hostname==!host1", "value '!host1' is invalid"),
        ("node.labels.a==b==c", "value 'b==c' is invalid"),
        ("node.labels.a!=<b", "value '<b' is invalid"),
        ("1a==x", "key '1a' is invalid"),
        ("a==x", "key 'a' is invalid"),
    ] {
        assert_eq!(constraint::Constraint::parse(text).unwrap_err(), err);
    }
}

#[test]
fn attached_addresses_are_released_after_node_was_down_for_a_day() {
    use skep_types::attach::{HeldAddress, HeldAddresses};
    let mut w = Testbed::new(2);
    w.plan();
    let subnet = "10.7.0.0/24".parse().unwrap();
    let (spec, meta) = (w.store.ingress().unwrap().spec.clone(), Meta::default());
    let spec = NetworkSpec { name: "open".into(), ingress: false, attachable: true, ..spec };
    let network = Network { id: NetworkId(70), meta, spec, subnet, gateway: "10.7.0.1".parse().unwrap(), vni: 4100, v6: None };
    w.write(vec![Op::PutNetwork(Box::new(network))]);
    let addr = "10.7.0.2/24".parse().unwrap();
    let held = HeldAddress {
        container: "c".repeat(64),
        network: NetworkId(70),
        addr,
        names: vec!["c".into()],
        each_host: None,
        addr6: None,
    };
    w.node(2, |n| {
        n.state = NodeState::Down;
        n.attached = HeldAddresses { number: 3, held: vec![held] };
    });
    w.plan();
    w.now = Time(w.now.0 + 23 * 3600 * SECOND);
    w.plan();
    assert_eq!(w.store.attached(NetworkId(70)).count(), 1);
    w.now = Time(w.now.0 + 2 * 3600 * SECOND);
    w.plan();
    assert_eq!(w.store.attached(NetworkId(70)).count(), 0);
    // The list number is kept, so that an older list is still ignored.
    assert_eq!(w.store.node(NodeId(2)).unwrap().attached.number, 3);
}

#[test]
fn rejected_task_is_retried_once_per_restart_delay() {
    let job = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    for mode in [ServiceMode::Replicated { replicas: 1 }, ServiceMode::Global, job, ServiceMode::GlobalJob] {
        let mut w = Testbed::new(1);
        w.service(1, |s| s.mode = mode.clone());
        let (end, mut rejected) = (Time(w.now.0 + 60 * SECOND), 0);
        while w.now < end {
            // The task is rejected while it is being prepared, which happens during the restart delay.
            loop {
                let planned = w.plan();
                let open = |t: &&Arc<Task>| t.node.is_some() && !t.status.state.is_terminal();
                let tasks: Vec<_> = w.store.tasks().filter(open).cloned().collect();
                tasks.iter().for_each(|t| w.report(t, TaskState::Rejected));
                rejected += tasks.len();
                assert!(rejected < 100, "a loop without a delay");
                if planned == 0 && tasks.is_empty() {
                    break;
                }
            }
            w.now = w.wake.map_or(end, |at| at.clamp(Time(w.now.0 + 1), end));
        }
        assert!((12..=14).contains(&rejected), "{rejected} in a minute: {mode:?}");
        // A new spec takes effect immediately.
        w.update(|s| s.task.container.image = "other".into());
        w.plan();
        let revision = w.store.service(S).unwrap().revision;
        let fresh = w.store.tasks().any(|t| !t.status.state.is_terminal() && t.revision == revision);
        assert!(fresh, "{mode:?}");
    }
}

#[test]
fn addresses_come_from_the_ranges_of_all_subnets() {
    let mut w = Testbed::new(1);
    let more = FurtherSubnet {
        subnet: net("10.9.1.0/28"),
        gateway: None,
        ip_range: Some(net("10.9.1.8/30")),
        auxiliary: [("nas".to_owned(), "10.9.1.9".parse().unwrap())].into(),
    };
    let spec = NetworkSpec { name: "two".into(), more_subnets: vec![more], ..NetworkSpec::default() };
    let (subnet, gateway) = (net("10.9.0.0/29"), "10.9.0.1".parse().unwrap());
    let network = Network { id: NetworkId(9), meta: Meta::default(), spec, subnet, gateway, vni: 4100, v6: None };
    w.write(vec![Op::PutNetwork(Box::new(network))]);
    w.service(8, |s| {
        s.task.networks = vec![NetworkAttachmentSpec { target: NetworkId(9), aliases: vec![], driver_opts: Labels::new() }];
    });
    w.settle();
    // The service itself has the first address.
    let mut found: Vec<_> = w.running().iter().flat_map(|t| &t.networks).map(|a| a.addr).collect();
    found.sort_unstable();
    let expected = ["10.9.0.3/29", "10.9.0.4/29", "10.9.0.5/29", "10.9.0.6/29", "10.9.1.8/28", "10.9.1.10/28", "10.9.1.11/28"];
    assert_eq!(found, expected.map(net));
    let error = w.store.tasks().find_map(|t| t.status.err.clone()).unwrap();
    assert!(error.contains(" on network two (10.9.0.0/29, 10.9.1.0/28); "), "{error}");
}

#[test]
fn ipv6_range_limits_the_paired_ipv4_addresses() {
    let spec = NetworkSpec {
        name: "dual".into(),
        ipv6: true,
        ip_range: Some(net("10.9.0.64/26")),
        subnet6: "fd00:9::/64".parse().ok(),
        ip_range6: "fd00:9::700/126".parse().ok(),
        auxiliary6: [("nas".to_owned(), "fd00:9::701".parse().unwrap())].into(),
        ..NetworkSpec::default()
    };
    let (subnet, gateway) = (net("10.9.0.0/24"), "10.9.0.1".parse().unwrap());
    let mut store = skep_state::Store::default();
    let v6 = allocate::side6(&store, ClusterId(7), &spec, subnet).unwrap();
    let network = Network { id: NetworkId(9), meta: Meta::default(), spec, subnet, gateway, vni: 4100, v6: Some(v6) };
    let pairing = network.pairing().unwrap();
    let mut from = None;
    let mut found = Vec::new();
    store.stage(&Op::PutNetwork(Box::new(network.clone())), Time(1)).unwrap();
    while let Some(addr) = store.free_address(&network, from).map(|net| net.addr) {
        found.push((addr.to_string(), pairing.to_v6(addr).unwrap().to_string()));
        from = std::net::Ipv4Addr::from(u32::from(addr) + 1).into();
    }
    let expected = [("10.9.0.64", "fd00:9::700"), ("10.9.0.66", "fd00:9::702"), ("10.9.0.67", "fd00:9::703")];
    assert_eq!(found, expected.map(|(four, six)| (four.to_owned(), six.to_owned())));
}

#[test]
fn full_network_is_named_in_error() {
    let mut w = Testbed::new(1);
    let spec = NetworkSpec { name: "tiny".into(), ..NetworkSpec::default() };
    let (subnet, gateway) = (net("10.9.0.0/30"), "10.9.0.1".parse().unwrap());
    let tiny = Network { id: NetworkId(9), meta: Meta::default(), spec, subnet, gateway, vni: 5000, v6: None };
    w.write(vec![Op::PutNetwork(Box::new(tiny))]);
    w.service(2, |s| {
        s.endpoint.mode = EndpointMode::Dnsrr;
        s.task.networks = vec![NetworkAttachmentSpec { target: NetworkId(9), aliases: vec![], driver_opts: Labels::new() }];
    });
    w.settle();
    let waits: Vec<_> = w.store.unplaced().filter_map(|t| t.status.err.clone()).collect();
    let [reason] = waits.as_slice() else { panic!("{waits:?}") };
    assert!(reason.starts_with("could not find an available IP while allocating an address on network tiny (10.9.0.0/30)"));
    assert!(reason.contains("--subnet"), "{reason}");
}

#[test]
fn addresses_come_from_ip_range_without_auxiliary_addresses() {
    let mut w = Testbed::new(1);
    let auxiliary = [("router", "10.9.0.9"), ("printer", "10.9.0.12")].map(|(n, a)| (n.to_owned(), a.parse().unwrap())).into();
    let spec = NetworkSpec { name: "part".into(), ip_range: Some(net("10.9.0.8/29")), auxiliary, ..NetworkSpec::default() };
    let (subnet, gateway) = (net("10.9.0.0/24"), "10.9.0.10".parse().unwrap());
    let part = Network { id: NetworkId(9), meta: Meta::default(), spec, subnet, gateway, vni: 5000, v6: None };
    w.write(vec![Op::PutNetwork(Box::new(part))]);
    w.service(6, |s| {
        s.endpoint.mode = EndpointMode::Dnsrr;
        s.task.networks = vec![NetworkAttachmentSpec { target: NetworkId(9), aliases: vec![], driver_opts: Labels::new() }];
    });
    w.settle();
    let mut given: Vec<u8> = w.running().iter().map(|t| t.networks[0].addr.addr.octets()[3]).collect();
    given.sort_unstable();
    assert_eq!(given, [8, 11, 13, 14, 15]);
    assert_eq!(w.store.unplaced().count(), 1, "one more than there is room for");
}

#[test]
fn swarm_scoped_host_networks_allocate_no_addresses() {
    let mut w = Testbed::new(2);
    let spec = |name: &str| {
        let each_host = Some(NodeLocalDriver { driver: "macvlan".into(), config_from: "here".into() });
        NetworkSpec { name: name.into(), each_host, ..NetworkSpec::default() }
    };
    let networks = [(8, "lan"), (9, "other")].map(|(id, name)| Network::node_local(NetworkId(id), spec(name)));
    w.write(networks.into_iter().map(|n| Op::PutNetwork(Box::new(n))).collect());
    w.service(2, |s| {
        s.endpoint.ports = vec![port(0)];
        s.task.networks = vec![NetworkAttachmentSpec { target: NetworkId(9), aliases: vec![], driver_opts: Labels::new() }];
    });
    w.settle();
    let mesh = w.store.ingress().unwrap().id;
    assert_eq!(w.store.service(S).unwrap().vips.iter().map(|v| v.network).collect::<Vec<_>>(), [mesh]);
    assert_eq!(w.running().len(), 2);
    assert!(w.running().iter().all(|t| t.networks.iter().map(|a| a.network).eq([mesh])));
}

#[test]
fn outages_neither_use_up_nor_renew_restart_attempts() {
    for end in [TaskState::Shutdown, TaskState::Failed] {
        let mut w = Testbed::new(1);
        w.service(1, |s| s.task.restart = Some(RestartPolicy { max_attempts: 2, delay: Duration::ZERO, ..Default::default() }));
        w.settle();
        for _crash in 0..3 {
            for _outage in 0..4 {
                let task = w.running()[0].clone();
                w.node(1, |n| n.state = NodeState::Down);
                w.plan();
                w.node(1, |n| n.state = NodeState::Ready);
                w.report(&task, end);
                w.pass(100);
            }
            let task = w.running()[0].clone();
            w.report(&task, TaskState::Failed);
            w.pass(100);
        }
        assert!(w.running().is_empty());
    }
}

#[test]
fn starts_that_fail_on_a_full_disk_use_up_no_attempts() {
    let mut w = Testbed::new(1);
    w.node(1, |n| n.description.has_full_disk = true);
    w.service(1, |s| s.task.restart = Some(RestartPolicy { max_attempts: 1, delay: Duration::ZERO, ..Default::default() }));
    for _ in 0..5 {
        w.plan();
        let task = w.store.tasks().find(|task| task.is_desired()).unwrap().clone();
        w.report(&task, TaskState::Rejected);
    }
    w.pass(100);
    assert_eq!(w.running().len(), 1);
}
